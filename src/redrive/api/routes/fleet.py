"""The ledger and the fleet as a whole: status, workers, why nothing happens, the doctor, the audit."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, Final

from redrive.api.authorization import Caller, Whose
from redrive.api.requests import says
from redrive.api.responses import Listed
from redrive.api.route import Row
from redrive.api.routes.pagination import Limit, Nothing, Paged, Past, page_of
from redrive.api.routes.work import Time
from redrive.doctor.diagnosis import Diagnosis
from redrive.doctor.ledger import examine_ledger
from redrive.domain.actor import Role
from redrive.domain.values import duration_us
from redrive.insight.overview import Overview
from redrive.insight.situation import Cause
from redrive.insight.why import Because, Insight
from redrive.ledger.queries.filters import HIGHEST
from redrive.ledger.records import Count, Record, StatusView, TimelineEntry
from redrive.ledger.stats.fairness import Figures
from redrive.ledger.stats.fleet import DueView, Envelopes, ListedWorker
from redrive.ledger.tables.retention import RetentionRules, RetentionView
from redrive.operations.audit import AuditFilter
from redrive.operations.audit_descriptions import Change
from redrive.operations.history import History


def show_status(caller: Caller, given: Nothing) -> StatusView:
    """Show what the ledger holds, what is due, and what is in the way."""
    return caller.app.operations.status()


@dataclass(frozen=True, slots=True)
class Kept(Record):
    """How long finished deliveries are kept, and how far that has come."""

    rules: RetentionRules | None
    """In microseconds. Null: all are kept."""
    progress: RetentionView


def show_retention(caller: Caller, given: Nothing) -> Kept:
    """Show how long the server's application keeps finished deliveries, and how far that has come."""
    return Kept(caller.app.retention, caller.app.operations.retention())


@dataclass(frozen=True, slots=True, kw_only=True)
class Window:
    """Whose work, and how far back."""

    tenant: Whose = None
    lately: Annotated[Time, says("How far back dead letters count: 3h, 7d")] = "24h"


@dataclass(frozen=True, slots=True)
class DestinationState(Record):
    """How a destination does, and what that means for its work."""

    destination: str
    """A registered one's ID, or what handlers call their own; empty for jobs without any."""
    name: str
    does: str
    """``works``, ``blocked``, ``paused``, ``disabled``, ``breaker`` or ``fails``."""
    since_at: int | None
    until_at: int | None
    why: str | None
    waits: int
    more: bool
    """So much is live that not all was looked at: more may wait."""
    dead: int


@dataclass(frozen=True, slots=True)
class Situation(Record):
    """What stops the fleet, or a tenant's work: the worst that is true."""

    cause: Cause
    due: Count
    oldest_due_us: int | None
    running: Count
    destinations: tuple[DestinationState, ...]
    """Those of which there is something to say, the worst first."""


def show_overview(caller: Caller, given: Window) -> Situation:
    """Say what stops the work, since when, and how its destinations do. For those, too, who see some tenants only."""
    found = Overview(caller.app.ledger).situation(duration_us(given.lately or "24h", "lately"), tenant=given.tenant)
    states = (
        DestinationState(
            destination=one.destination,
            name=one.name,
            does=one.does.label,
            since_at=one.since_at,
            until_at=one.until_at,
            why=one.why,
            waits=one.waits,
            more=one.more,
            dead=one.total,
        )
        for one in found.standings
    )
    return Situation(found.cause, found.due, found.oldest_due_us, found.running, tuple(states))


def show_due(caller: Caller, given: Nothing) -> DueView:
    """Say what is due now and when there is more to do: cheap, for whoever scales workers."""
    return caller.app.operations.due()


def list_workers(caller: Caller, given: Paged) -> Listed[ListedWorker]:
    """List the workers that have not said that they stopped, newest first."""
    return page_of(caller.app.operations.workers(), given, lambda one: f"{HIGHEST - one.started_at} {one.name}")


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """What nothing happens to: one of these, or everything."""

    target: Annotated[str | None, says("A delivery's ID, a destination or a tenant")] = None
    destination: Annotated[str | None, says("A destination's name or ID")] = None
    tenant: Annotated[str | None, says("A tenant; beside a destination, whose that is")] = None
    handler: str | None = None
    credential: Annotated[str | None, says("Destinations with this credential scope")] = None


def explain(caller: Caller, given: Target) -> Because:
    """Say in one sentence why nothing is happening: to a delivery, or to what waits for a destination or a tenant."""
    return Insight(caller.app.ledger).why(
        given.target,
        destination=given.destination,
        tenant=given.tenant,
        handler=given.handler,
        credential=given.credential,
    )


@dataclass(frozen=True, slots=True)
class Lately:
    """How far back."""

    window: Annotated[Time, says("1 minute to 6 hours: 5m, 1h")] = "5m"


def show_figures(caller: Caller, given: Lately) -> Figures:
    """Show how fair and how contended the service was: dwell of tenants, Jain's index, claims, gates in use."""
    return Insight(caller.app.ledger).figures(duration_us(given.window or "5m", "window"))


def list_envelopes(caller: Caller, given: Nothing) -> Envelopes:
    """List live deliveries by handler, envelope version and policy version, and who decodes them."""
    return caller.app.operations.envelopes()


@dataclass(frozen=True, slots=True, kw_only=True)
class Subject:
    """What something happened to."""

    subject: Annotated[str, says("An ID (evt_, rdr_, dst_), or a destination's name")]
    tenant: Annotated[str, says("Whose destination, where it is named")] = "default"


def show_history(caller: Caller, given: Subject) -> Listed[TimelineEntry]:
    """Show everything that happened to an event, a destination or a redrive, in order of time."""
    history, subject = History(caller.app.ledger), given.subject
    if subject.startswith("evt_"):
        return Listed(history.event(subject))
    if subject.startswith("rdr_"):
        return Listed(history.redrive(subject))
    found = caller.app.destinations.get(subject, tenant=given.tenant).destination_id
    return Listed(sorted([*history.destination(found), *history.deaths(found)], key=lambda each: each.at))


def examine(caller: Caller, given: Nothing) -> Diagnosis:
    """Find work that never ends among the newest deliveries: what gives it new attempts, and what to do."""
    return examine_ledger(caller.app.ledger)


@dataclass(frozen=True, slots=True, kw_only=True)
class Changes:
    """Which audit entries."""

    actor: str | None = None
    action: Annotated[str | None, says("gate.paused, or gate for all that begin so")] = None
    target: Annotated[str | None, says("Done to this destination, tenant, handler or delivery")] = None
    text: Annotated[str | None, says("With this in the actor, the target or the reason")] = None
    source: Annotated[str | None, says("From here: cli, api, console, library")] = None
    since: Annotated[Past, says("From this time on, or this long ago")] = None
    until: Annotated[Past, says("Before this time, or this long ago")] = None
    after: Annotated[str | None, says("What the page before gave as next")] = None
    limit: Limit = 50


def list_changes(caller: Caller, given: Changes) -> Listed[Change]:
    """List what was changed, newest first: by whom, from what to what, why, and from where."""
    filters = AuditFilter(given.actor, given.action, given.target, given.text, given.source, given.since, given.until)
    page = caller.app.audit.list(filters, after=given.after, limit=given.limit)
    return Listed(page.items, page.next)


ROUTES: Final = (
    Row("GET", "/overview", show_overview, Role.VIEWER),
    Row("GET", "/status", show_status, Role.VIEWER),
    Row("GET", "/status/due", show_due, Role.VIEWER),
    Row("GET", "/retention", show_retention, Role.VIEWER),
    Row("GET", "/workers", list_workers, Role.VIEWER),
    Row("GET", "/envelopes", list_envelopes, Role.VIEWER),
    Row("GET", "/why", explain, Role.VIEWER),
    Row("GET", "/figures", show_figures, Role.VIEWER),
    Row("GET", "/history", show_history, Role.VIEWER),
    Row("GET", "/doctor", examine, Role.VIEWER),
    Row("GET", "/audit", list_changes, Role.VIEWER),
)

"""Routes for ledger status, workers, diagnostics and the audit log."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, Final

from redrive.api.authorization import Caller, Whose
from redrive.api.requests import says
from redrive.api.responses import Listed
from redrive.api.route import Row
from redrive.api.routes.pagination import After, Limit, Nothing, Paged, Past, page_of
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
    """Get a summary of the ledger: delivery counts, due work and anything that blocks it."""
    return caller.app.operations.status()


@dataclass(frozen=True, slots=True)
class Kept(Record):
    """The settings and progress of ledger retention."""

    rules: RetentionRules | None
    progress: RetentionView


def show_retention(caller: Caller, given: Nothing) -> Kept:
    """Get the retention periods for finished deliveries and the progress of purging."""
    return Kept(caller.app.retention, caller.app.operations.retention())


@dataclass(frozen=True, slots=True, kw_only=True)
class Window:
    """The tenant and time window of an overview."""

    tenant: Whose = None
    lately: Annotated[Time, says("Time window for counting dead letters, such as `3h` or `7d`.")] = "24h"


@dataclass(frozen=True, slots=True)
class DestinationState(Record):
    """A destination's health and backlog."""

    destination: str
    name: str
    does: str
    since_at: int | None
    until_at: int | None
    why: str | None
    waits: int
    more: bool
    dead: int


@dataclass(frozen=True, slots=True)
class Situation(Record):
    """A health overview for one tenant or all tenants."""

    cause: Cause
    due: Count
    oldest_due_us: int | None
    running: Count
    destinations: tuple[DestinationState, ...]


def show_overview(caller: Caller, given: Window) -> Situation:
    """Get a health overview: the most serious problem, the backlog and the affected destinations."""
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
    """Get the amount of due work and the next due time. Cheap enough for an autoscaler to poll."""
    return caller.app.operations.due()


def list_workers(caller: Caller, given: Paged) -> Listed[ListedWorker]:
    """List workers that have not shut down, newest first."""
    return page_of(caller.app.operations.workers(), given, lambda one: f"{HIGHEST - one.started_at} {one.name}")


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """The target to explain. If no field is set, all work is explained."""

    target: Annotated[str | None, says("Delivery ID, destination or tenant to explain. Omit for all work.")] = None
    destination: Annotated[str | None, says("Name or ID of the destination to explain.")] = None
    tenant: Annotated[str | None, says("Tenant to explain, or the owner of `destination`.")] = None
    handler: Annotated[str | None, says("Handler to explain.")] = None
    credential: Annotated[str | None, says("Credential scope whose destinations to explain.")] = None


def explain(caller: Caller, given: Target) -> Because:
    """Explain why a delivery, or the work of a destination, tenant or handler, is not progressing."""
    return Insight(caller.app.ledger).why(
        given.target,
        destination=given.destination,
        tenant=given.tenant,
        handler=given.handler,
        credential=given.credential,
    )


@dataclass(frozen=True, slots=True)
class Lately:
    """The time window for statistics."""

    window: Annotated[Time, says("Time window from 1 minute to 6 hours, such as `5m` or `1h`.")] = "5m"


def show_figures(caller: Caller, given: Lately) -> Figures:
    """Get statistics on queue wait time, fairness between tenants, lock contention and limit usage."""
    return Insight(caller.app.ledger).figures(duration_us(given.window or "5m", "window"))


def list_envelopes(caller: Caller, given: Nothing) -> Envelopes:
    """Count unfinished deliveries by handler, payload version and policy version, with their worker support."""
    return caller.app.operations.envelopes()


@dataclass(frozen=True, slots=True, kw_only=True)
class Subject:
    """A request for the timeline of an event, replay or destination."""

    subject: Annotated[str, says("Event, replay or destination ID (`evt_`, `rdr_`, `dst_`), or a destination name.")]
    tenant: Annotated[str, says("Tenant that owns the destination, if `subject` is a name.")] = "default"


def show_history(caller: Caller, given: Subject) -> Listed[TimelineEntry]:
    """Get the timeline of an event, destination or replay, oldest first."""
    history, subject = History(caller.app.ledger), given.subject
    if subject.startswith("evt_"):
        return Listed(history.event(subject))
    if subject.startswith("rdr_"):
        return Listed(history.redrive(subject))
    found = caller.app.destinations.get(subject, tenant=given.tenant).destination_id
    return Listed(sorted([*history.destination(found), *history.deaths(found)], key=lambda each: each.at))


def examine(caller: Caller, given: Nothing) -> Diagnosis:
    """Check recent deliveries for retry loops, and report causes and suggested fixes."""
    return examine_ledger(caller.app.ledger)


@dataclass(frozen=True, slots=True, kw_only=True)
class Changes:
    """Filters and pagination for the audit log."""

    actor: Annotated[str | None, says("Filter by the user who performed the action.")] = None
    action: Annotated[str | None, says("Filter by action, such as `gate.paused`, or by prefix, such as `gate`.")] = None
    target: Annotated[str | None, says("Filter by affected destination, tenant, handler or delivery.")] = None
    text: Annotated[str | None, says("Text to search for in the actor, target and reason.")] = None
    source: Annotated[str | None, says("Filter by interface: `cli`, `api`, `console` or `library`.")] = None
    since: Annotated[Past, says("Inclusive start, as a timestamp or a time ago such as `3h`.")] = None
    until: Annotated[Past, says("Exclusive end, as a timestamp or a time ago such as `3h`.")] = None
    after: After = None
    limit: Limit = 50


def list_changes(caller: Caller, given: Changes) -> Listed[Change]:
    """List audit log entries, newest first."""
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

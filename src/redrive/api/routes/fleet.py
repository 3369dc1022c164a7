"""Routes for ledger status, workers, diagnostics and the audit log."""

from dataclasses import dataclass
from typing import Annotated, Final

from redrive.access import lookup
from redrive.access.audit_descriptions import AuditChange
from redrive.api.authorization import Caller, Whose
from redrive.api.requests import field_doc
from redrive.api.responses import PageResponse
from redrive.api.route import ApiRoute, service_route
from redrive.api.routes.pagination import After, EmptyRequest, Limit, Past
from redrive.api.routes.work import Time
from redrive.domain.actor import Role
from redrive.domain.values import duration_us
from redrive.health.overview import Overview
from redrive.health.situation import OverallStatus
from redrive.health.why import Insight
from redrive.ledger.queries.criteria import AuditFilter
from redrive.ledger.records import Count, Record, TimelineEntry
from redrive.operations.show.history import History
from redrive.tuning.doctor.diagnosis import Diagnosis


@dataclass(frozen=True, slots=True, kw_only=True)
class OverviewQuery:
    """The tenant and time window of an overview."""

    tenant: Whose = None
    lately: Annotated[Time, field_doc("Time window for counting dead letters, such as `3h` or `7d`.")] = "24h"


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
class OverviewResponse(Record):
    """A health overview for one tenant or all tenants."""

    cause: OverallStatus
    due: Count
    oldest_due_us: int | None
    running: Count
    destinations: tuple[DestinationState, ...]


def show_overview(caller: Caller, given: OverviewQuery) -> OverviewResponse:
    """Get a health overview: the most serious problem, the backlog and the affected destinations."""
    tenant = lookup.only_tenant(caller.actor, given.tenant)
    overview = Overview(caller.app.ledger).system_summary(duration_us(given.lately or "24h", "lately"), tenant=tenant)
    states = (
        DestinationState(
            destination=status.destination,
            name=status.name,
            does=status.does.label,
            since_at=status.since_at,
            until_at=status.until_at,
            why=status.why,
            waits=status.waits,
            more=status.more,
            dead=status.total,
        )
        for status in overview.standings
    )
    return OverviewResponse(overview.cause, overview.due, overview.oldest_due_us, overview.running, tuple(states))


@dataclass(frozen=True, slots=True, kw_only=True)
class TimelineQuery:
    """A request for the timeline of an event, replay or destination."""

    subject: Annotated[
        str, field_doc("Event, replay or destination ID (`evt_`, `rdr_`, `dst_`), or a destination name.")
    ]
    tenant: Annotated[
        str, field_doc("Tenant that owns the subject. With `default`, an ID can belong to any tenant.")
    ] = "default"


def show_history(caller: Caller, given: TimelineQuery) -> PageResponse[TimelineEntry]:
    """Get the timeline of an event, destination or replay, oldest first."""
    history, subject, tenant = caller.app.history, given.subject, given.tenant
    actor = caller.actor if tenant == "default" else caller.actor.within(tenant)
    if subject.startswith("evt_"):
        return PageResponse(history.event(subject, actor=actor))
    if subject.startswith("rdr_"):
        return PageResponse(history.redrive(subject, actor=actor))
    destination_id = caller.app.destinations.get(subject, actor=actor).destination_id
    entries = [*history.destination(destination_id, actor=actor), *history.dead_letters(destination_id, actor=actor)]
    return PageResponse(sorted(entries, key=lambda entry: entry.at))


def examine(caller: Caller, given: EmptyRequest) -> Diagnosis:
    """Check recent deliveries for retry loops, and report causes and suggested fixes."""
    return caller.app.diagnose()


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditQuery:
    """Filters and pagination for the audit log."""

    actor: Annotated[str | None, field_doc("Filter by the user who performed the action.")] = None
    action: Annotated[
        str | None, field_doc("Filter by action, such as `gate.paused`, or by prefix, such as `gate`.")
    ] = None
    target: Annotated[str | None, field_doc("Filter by affected destination, tenant, handler or delivery.")] = None
    text: Annotated[str | None, field_doc("Text to search for in the actor, target and reason.")] = None
    source: Annotated[str | None, field_doc("Filter by interface: `cli`, `api`, `console` or `library`.")] = None
    since: Annotated[Past, field_doc("Inclusive start, as a timestamp or a time ago such as `3h`.")] = None
    until: Annotated[Past, field_doc("Exclusive end, as a timestamp or a time ago such as `3h`.")] = None
    after: After = None
    limit: Limit = 50


def list_changes(caller: Caller, given: AuditQuery) -> PageResponse[AuditChange]:
    """List audit log entries, newest first."""
    filters = AuditFilter(given.actor, given.action, given.target, given.text, given.source, given.since, given.until)
    page = caller.app.audit.list(filters, after=given.after, limit=given.limit, actor=caller.actor)
    return PageResponse(page.items, page.next)


ROUTES: Final = (
    service_route("GET", "/overview", show_overview, Insight.failing_destinations),
    service_route("GET", "/history", show_history, History.destination),
    ApiRoute("GET", "/doctor", examine, Role.VIEWER),
    # Closed to restricted callers even for their own objects, because entry numbers reveal other tenants' activity.
    ApiRoute("GET", "/audit", list_changes, Role.VIEWER),
)

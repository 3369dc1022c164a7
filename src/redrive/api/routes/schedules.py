"""Routes for the paginated lists of schedules and cleanup sweeps."""

from dataclasses import dataclass
from datetime import datetime
from itertools import islice
from typing import Annotated, Final

from redrive.api.authorization import Caller
from redrive.api.requests import field_doc
from redrive.api.responses import PageResponse
from redrive.api.route import service_route
from redrive.api.routes.pagination import Limit, PageParams
from redrive.domain.values import utc_us
from redrive.jobs.schedules.service import OccurrenceView, Schedules
from redrive.ledger.times import format_iso
from redrive.sweeps.reports.report import SweepView, TenantView
from redrive.sweeps.runs.counting import TenantBacklog
from redrive.sweeps.service import Sweeps


@dataclass(frozen=True, slots=True, kw_only=True)
class OccurrenceQuery:
    """Filters and pagination for a schedule's history."""

    schedule: str
    decision: Annotated[str | None, field_doc("Filter by decision, such as `run`, `superseded` or `paused`.")] = None
    after: Annotated[datetime | None, field_doc("Pagination cursor: the `next` value of the previous page.")] = None
    limit: Limit = 20


def list_schedule_runs(caller: Caller, given: OccurrenceQuery) -> PageResponse[OccurrenceView]:
    """List a schedule's due times, newest first, each with its run or the reason it was skipped."""
    before = None if given.after is None else utc_us(given.after)
    runs = caller.app.schedules.history(
        given.schedule, decision=given.decision, limit=given.limit, before=before, actor=caller.actor
    )
    return PageResponse(runs, format_iso(runs[-1].due_at) if len(runs) == given.limit else None)


# Sweeps


@dataclass(frozen=True, slots=True, kw_only=True)
class SweepQuery(PageParams):
    """Filters and pagination for listing sweeps."""

    policy: Annotated[str | None, field_doc("Filter by cleanup policy name.")] = None


def list_sweeps(caller: Caller, given: SweepQuery) -> PageResponse[SweepView]:
    """List cleanup sweeps, newest first."""
    sweeps = caller.app.sweeps.latest(given.policy, given.limit, after=given.after, actor=caller.actor)
    return PageResponse(sweeps, sweeps[-1].id if len(sweeps) == given.limit else None)


@dataclass(frozen=True, slots=True, kw_only=True)
class SweepPlan:
    """A request to preview a sweep."""

    policy: str
    at: Annotated[datetime | None, field_doc("Time from which row ages are measured. Defaults to now.")] = None
    after: Annotated[str | None, field_doc("Pagination cursor: the `next` value of the previous page.")] = None
    limit: Annotated[int, field_doc("Maximum number of tenants to return.", minimum=1, maximum=1000)] = 1000


def preview_sweep(caller: Caller, given: SweepPlan) -> PageResponse[TenantBacklog]:
    """Count each tenant's expired rows and those under a legal hold, without deleting anything."""
    tenant_counts = list(
        islice(caller.app.sweeps.plan(given.policy, given.at, given.after, actor=caller.actor), given.limit)
    )
    return PageResponse(tenant_counts, tenant_counts[-1].tenant if len(tenant_counts) == given.limit else None)


@dataclass(frozen=True, slots=True, kw_only=True)
class SweepTenants:
    """Pagination for a sweep's tenants."""

    sweep: str
    after: Annotated[str | None, field_doc("Pagination cursor: the `next` value of the previous page.")] = None
    limit: Limit = 50


def list_sweep_tenants(caller: Caller, given: SweepTenants) -> PageResponse[TenantView]:
    """List a sweep's results by tenant."""
    tenants = list(islice(caller.app.sweeps.tenants(given.sweep, given.after, actor=caller.actor), given.limit))
    return PageResponse(tenants, tenants[-1].tenant if len(tenants) == given.limit else None)


ROUTES: Final = (
    service_route("GET", "/schedules/{schedule}/runs", list_schedule_runs, Schedules.history),
    service_route("GET", "/sweeps", list_sweeps, Sweeps.latest),
    service_route("GET", "/sweeps/preview", preview_sweep, Sweeps.plan),
    service_route("GET", "/sweeps/{sweep}/tenants", list_sweep_tenants, Sweeps.tenants),
)

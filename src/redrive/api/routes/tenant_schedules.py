"""The hand-written routes for tenants' schedules. The others are derived from ``TenantSchedules``."""

from dataclasses import dataclass
from typing import Any, Final

from redrive.api.authorization import Caller, Owner, Whose
from redrive.api.responses import PageResponse
from redrive.api.route import service_route
from redrive.api.routes.pagination import PageParams
from redrive.api.routes.schedules import OccurrenceQuery
from redrive.jobs.schedules.service import OccurrenceView
from redrive.jobs.schedules.tenant_schedules import TenantSchedules, TenantScheduleView
from redrive.ledger.times import format_iso


@dataclass(frozen=True, slots=True, kw_only=True)
class TenantScheduleQuery(PageParams):
    """Filters and pagination for listing tenants' schedules."""

    tenant: Whose = None


def list_tenant_schedules(caller: Caller, given: TenantScheduleQuery) -> PageResponse[TenantScheduleView]:
    """List the schedules that were created at run time, sorted by tenant and name."""
    schedules = caller.app.tenant_schedules
    page = schedules.list(tenant=given.tenant, after=given.after, limit=given.limit, actor=caller.actor)
    return PageResponse(page.items, page.next)


@dataclass(frozen=True, slots=True, kw_only=True)
class TenantOccurrenceQuery(OccurrenceQuery):
    """Filters and pagination for the history of a tenant's schedule."""

    tenant: Owner


def list_tenant_schedule_runs(caller: Caller, given: TenantOccurrenceQuery) -> PageResponse[OccurrenceView]:
    """List the due times of a tenant's schedule, newest first, each with its run or the reason it was skipped."""
    runs = caller.app.tenant_schedules.history(
        given.schedule,
        tenant=given.tenant,
        decision=given.decision,
        limit=given.limit,
        before=given.after,
        actor=caller.actor,
    )
    return PageResponse(runs, format_iso(runs[-1].due_at) if len(runs) == given.limit else None)


@dataclass(frozen=True, slots=True, kw_only=True)
class TenantScheduleName:
    """Identifies a tenant's schedule."""

    schedule: str
    tenant: Owner


@dataclass(frozen=True, slots=True)
class SchedulePayload:
    """The payload of a schedule's jobs."""

    payload: Any


def get_tenant_schedule_payload(caller: Caller, given: TenantScheduleName) -> SchedulePayload:
    """Get the payload of a tenant's schedule."""
    return SchedulePayload(caller.app.tenant_schedules.payload(given.schedule, tenant=given.tenant, actor=caller.actor))


ROUTES: Final = (
    service_route("GET", "/tenant-schedules", list_tenant_schedules, TenantSchedules.list),
    service_route("GET", "/tenant-schedules/{schedule}/runs", list_tenant_schedule_runs, TenantSchedules.history),
    service_route("GET", "/tenant-schedules/{schedule}/payload", get_tenant_schedule_payload, TenantSchedules.payload),
)

"""Tenants' schedules over the REST API."""

from collections.abc import Sequence
from datetime import datetime
from typing import Any

from redrive.client.destinations import _tenant_param
from redrive.client.records import decode_record
from redrive.client.remote import RemoteService, remote
from redrive.domain.actor import DEFAULT_TENANT
from redrive.jobs.schedules.service import OccurrenceView
from redrive.jobs.schedules.tenant_schedules import TenantSchedules, TenantScheduleView
from redrive.ledger.queries.search import Page
from redrive.wire.paths import format_path


class RemoteTenantSchedules(RemoteService):
    """Blocking client for :class:`~redrive.jobs.schedules.tenant_schedules.TenantSchedules`, which has the details."""

    set = remote(TenantSchedules.set)
    get = remote(TenantSchedules.get)
    run = remote(TenantSchedules.run)
    pause = remote(TenantSchedules.pause)
    resume = remote(TenantSchedules.resume)
    delete = remote(TenantSchedules.delete)

    def payload(self, name: str, *, tenant: str = DEFAULT_TENANT, actor: str = "") -> dict[str, Any]:
        """Return the payload of a tenant's schedule."""
        path = format_path("/tenant-schedules/{schedule}/payload", schedule=name)
        return dict(self._http.acting_as(actor).get(path, tenant=_tenant_param(tenant))["payload"])

    def list(
        self, *, tenant: str | None = None, after: str | None = None, limit: int = 100, actor: str = ""
    ) -> Page[TenantScheduleView]:
        """Return a page of schedules, sorted by tenant and name."""
        page = self._http.acting_as(actor).get("/tenant-schedules", tenant=tenant, after=after, limit=limit)
        return Page([decode_record(TenantScheduleView, item) for item in page["items"]], page["next"])

    def history(
        self,
        name: str,
        *,
        tenant: str = DEFAULT_TENANT,
        decision: str | None = None,
        limit: int = 100,
        before: datetime | None = None,
        actor: str = "",
    ) -> Sequence[OccurrenceView]:
        """Return the past due times of a tenant's schedule and their outcomes, newest first."""
        path = format_path("/tenant-schedules/{schedule}/runs", schedule=name)
        after = None if before is None else before.isoformat()
        page = self._http.acting_as(actor).get(
            path, tenant=_tenant_param(tenant), decision=decision, limit=limit, after=after
        )
        return [decode_record(OccurrenceView, item) for item in page["items"]]

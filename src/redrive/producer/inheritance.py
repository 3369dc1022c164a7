"""The tenant of work that is created without one."""

from __future__ import annotations

from collections.abc import Iterable
from contextvars import ContextVar
from dataclasses import replace
from typing import Final

from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.handlers import ALERT_TENANT, SWEPT_TENANT_PREFIX
from redrive.errors import InvalidInput
from redrive.process.running_job import running_job
from redrive.producer.job_spec import JobSpec

DEAD_LETTER_TENANT: Final[ContextVar[str | None]] = ContextVar("redrive_dead_letter_tenant", default=None)
"""The tenant of the dead letter whose hook is running."""


def parent_tenant() -> str | None:
    """Return the tenant of the running job or dead-letter hook, unless it is ``default`` or one of redrive's own."""
    if (job := running_job()) is None:
        tenant = DEAD_LETTER_TENANT.get()
    elif (tenant := job.tenant) != job._lease.tenant:
        return None  # a sweep's job for an ambiguous name, which may also be another customer's
    if tenant is None or tenant in (DEFAULT_TENANT, ALERT_TENANT) or tenant.startswith(SWEPT_TENANT_PREFIX):
        return None
    return tenant


def with_parent_tenant(specs: Iterable[JobSpec]) -> list[JobSpec]:
    """Fill in omitted tenants. Call this after the enqueue middleware, which may name a tenant itself."""
    jobs = list(specs)
    if not any(job.tenant is DEFAULT_TENANT for job in jobs) or (tenant := parent_tenant()) is None:
        return jobs
    return [replace(job, tenant=tenant) if job.tenant is DEFAULT_TENANT else job for job in jobs]


def require_tenant(tenant: str, action: str) -> None:
    """Refuse an omitted tenant in a tenant's job, for an action in which the tenant is too important to assume."""
    if tenant is DEFAULT_TENANT and (parent := parent_tenant()) is not None:
        raise InvalidInput(
            f"a job of tenant {parent!r} needs tenant= to {action}",
            param="tenant",
            hint='pass tenant=ctx.tenant, or tenant="default" if this belongs to no customer',
        )

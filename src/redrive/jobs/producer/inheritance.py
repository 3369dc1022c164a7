"""The tenant of work that is created without one."""

from collections.abc import Iterable
from dataclasses import replace

from redrive.domain.actor import DEFAULT_TENANT
from redrive.jobs.producer.job_spec import JobSpec
from redrive.worker.parent_tenant import parent_tenant


def with_parent_tenant(specs: Iterable[JobSpec]) -> list[JobSpec]:
    """Fill in omitted tenants. Call this after the enqueue middleware, which may name a tenant itself."""
    jobs = list(specs)
    if not any(job.tenant is DEFAULT_TENANT for job in jobs) or (tenant := parent_tenant()) is None:
        return jobs
    return [replace(job, tenant=tenant) if job.tenant is DEFAULT_TENANT else job for job in jobs]

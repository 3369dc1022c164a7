"""The tenant that the current code works for, which decides how a call without one is treated."""

from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.handlers import SWEPT_TENANT_PREFIX
from redrive.errors import InvalidInput
from redrive.process.ownership import UNKNOWN, current_owner, has_tenants, is_marked_subprocess, own_job


def parent_tenant() -> str | None:
    """Return the tenant of the running job or dead-letter hook, or None if the current code works for no customer.

    Raises:
        InvalidInput: The code may be working for a customer, but there is no telling which.
    """
    if is_marked_subprocess():
        raise InvalidInput(
            "the tenant is required in a program that a worker started, because it may be working for any tenant's job",
            param="tenant",
            hint='pass ctx.tenant to the program and use it as tenant= or --tenant, or "default" if no customer owns '
            "the work",
        )
    if not has_tenants() or (owner := current_owner()) is None:
        return None
    if owner is UNKNOWN or owner.has_ended:
        raise InvalidInput(
            "tenant= is required in a thread, process or background task, because several tenants' jobs can share it",
            param="tenant",
            hint='pass ctx.tenant along with the work and use it as tenant=, or "default" if no customer owns the work',
        )
    job = own_job()
    if owner.tenant and (owner.tenant.startswith(SWEPT_TENANT_PREFIX) or (job and job.tenant != owner.tenant)):
        raise InvalidInput(
            "tenant= is required in this sweep's job, because the swept row's tenant may not be a tenant of jobs",
            param="tenant",
            hint='pass the customer who owned the row as tenant=, or "default" if no customer owns the work',
        )
    return owner.tenant


def require_tenant(tenant: str, action: str) -> None:
    """Refuse an omitted tenant in a tenant's job, for an action in which the tenant is too important to assume."""
    if tenant is DEFAULT_TENANT and (parent := parent_tenant()) is not None:
        raise InvalidInput(
            f"a job of tenant {parent!r} needs tenant= to {action}",
            param="tenant",
            hint='pass tenant=ctx.tenant, or tenant="default" if this belongs to no customer',
        )

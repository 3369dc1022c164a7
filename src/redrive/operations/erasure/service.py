"""The operator interface to erasing tenants."""

from collections.abc import Sequence
from typing import Final

from redrive.access import lookup
from redrive.access.declaration import get, operation, post
from redrive.domain.actor import Role
from redrive.errors import NotFound
from redrive.operations.erasure.engine import TenantEraser
from redrive.operations.erasure.records import TenantErasure
from redrive.process.dry_run import current_dry_run
from redrive.sweeps.archives.known_policies import KnownPolicies
from redrive.sweeps.database.archive_tables import tables_for

_ADVANCE_S: Final = 2.0
"""Time after which :meth:`Erasures.advance` returns, which is well below the timeout of a client or proxy."""


class Erasures:
    """Previews and follows the erasures that :meth:`~redrive.Redrive.erase_tenant` starts. Methods block."""

    def __init__(self, eraser: TenantEraser, policies: KnownPolicies) -> None:
        self._eraser, self._policies = eraser, policies

    @operation(Role.ADMIN, "erase tenants", route=get("/erasures/preview", "preview_erasure"))
    def preview(self, tenant: str, *, missing_ok: bool = False, actor: str = "library") -> TenantErasure:
        """Count the records that erasing a tenant would delete, and list the data that would remain.

        Args:
            tenant: The tenant's exact name.
            missing_ok: Accept a tenant that has no data. By default, such a name is treated as a mistake.
            actor: The caller's name.

        Raises:
            NotFound: The tenant has no data, and has never been erased.
        """
        lookup.resolve_tenants(actor, tenant)
        preview = self._eraser.preview(tenant)
        traces = ("sweep_receipts", "abandoned_archive", "broker_messages")
        has_traces = any(entry.kind in traces and entry.count for entry in preview.remaining)
        if not (missing_ok or has_traces or any(preview.counts.values()) or self._eraser.status(tenant)):
            unchecked = f", but could not check {preview.waiting_for}" if preview.waiting_for else ""
            hint = "check the name and its case; to accept a tenant without data, pass `missing_ok`"
            raise NotFound(f"found no data of tenant {tenant!r}{unchecked}", param="tenant", hint=hint)
        return preview

    @operation(Role.ADMIN, "erase tenants", route=post("/erasures", "start_erasure", idempotent_with="tenant"))
    def _start(self, tenant: str, *, reason: str, missing_ok: bool = False, actor: str = "library") -> TenantErasure:
        """Revoke a tenant's access, pause its work and start deleting its data permanently. Workers finish the erasure.

        If an erasure of the tenant is already running, it is returned.

        Args:
            tenant: The tenant's exact name.
            reason: Reason to record in the audit log. It is never erased, so it must not contain personal data.
            missing_ok: Accept a tenant that has no data. By default, such a name is treated as a mistake.
            actor: Who erases the tenant.

        Raises:
            NotFound: The tenant has no data, and has never been erased.
        """
        lookup.resolve_tenants(actor, tenant)
        self._eraser.require_original()
        if not missing_ok:
            self.preview(tenant, actor=actor)
        if current_dry_run() is None:  # a worker that lacks the policies must not finish without their databases
            self._policies.remember(filter(tables_for, self._policies.configured.values()))
        return self._eraser.start(tenant, actor=actor, reason=reason)

    @operation(
        Role.ADMIN, "erase tenants", route=post("/erasures/advance", "advance_erasure", idempotent_with="tenant")
    )
    def advance(self, tenant: str, *, actor: str = "library") -> TenantErasure:
        """Continue a started erasure for about two seconds without a worker, and return its progress.

        Args:
            tenant: The tenant's exact name.
            actor: The caller's name.
        """
        lookup.resolve_tenants(actor, tenant)
        return self._eraser.run(tenant, timeout_s=_ADVANCE_S)

    @operation(Role.ADMIN, "view erasures", route=get("/erasures/status", "show_erasure"))
    def show(self, tenant: str, *, actor: str = "library") -> TenantErasure:
        """Return the progress or final report of a tenant's latest erasure.

        Args:
            tenant: The tenant's exact name.
            actor: The caller's name.
        """
        lookup.resolve_tenants(actor, tenant)
        if (erasure := self._eraser.status(tenant)) is None:
            raise NotFound(f"no erasure of tenant {tenant!r} has been started", param="tenant")
        return erasure

    @operation(Role.ADMIN, "view erasures", route=get("/erasures", "list_unfinished_erasures"))
    def unfinished(self, *, actor: str = "library") -> Sequence[TenantErasure]:
        """List the erasures that have not finished."""
        tenants = lookup.resolve_tenants(actor)
        return [erasure for erasure in self._eraser.unfinished() if tenants is None or erasure.tenant in tenants]

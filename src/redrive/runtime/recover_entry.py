"""``recover``, which the application and the API client share."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from redrive.domain.values import tenant_name
from redrive.process.argument_types import ReportsWrongTypes, require_type

if TYPE_CHECKING:
    from redrive.recovery.recovery_report import RecoveryReport


class RecoverMixin(ReportsWrongTypes):
    """Adds :meth:`recover` to a class that has the ``operations`` and ``recoveries`` services."""

    @property
    def operations(self) -> Any:
        """The local or remote service."""
        raise NotImplementedError

    @property
    def recoveries(self) -> Any:
        """The local or remote service."""
        raise NotImplementedError

    def recover(
        self,
        *,
        reason: str,
        handler: str | None = None,
        destination: str | None = None,
        tenant: str | int | None = None,
        include_retryable: bool = False,
        resume: bool = False,
        actor: str = "library",
    ) -> RecoveryReport:
        """Retry failed deliveries early and replay dead letters after a fix, as ``redrive recover`` does.

        Pass at least one filter. Workers do the work after the call returns. For previews and more filters, use
        ``recoveries``.

        Args:
            reason: Description of the fix, for the audit log.
            handler: Only the deliveries of this handler or task name.
            destination: Only the deliveries of the destination with this name or ID.
            tenant: Only the deliveries of this tenant.
            include_retryable: Include dead jobs that raised an exception that their own policy retries. They are
                excluded by default, because they may have taken effect.
            resume: Also resume the handler, tenant and destination that the filters name, and enable the destination.
            actor: User to authorize and record in the audit log.

        Raises:
            InvalidInput: No filter was passed.
            Conflict: Required evidence of a fix is missing.
            Forbidden: The replay exceeds the limits of the actor's role, or the caller is a job handler.
        """
        from redrive.ledger.queries.criteria import DeadLetterFilter
        from redrive.recovery.preview import Selection

        tenant = None if tenant is None else tenant_name(tenant)
        for name, value in {"handler": handler, "destination": destination, "tenant": tenant}.items():
            if value is not None:
                require_type(value, str, name)
        if destination:
            destination = self.operations.naming.destination_key(
                destination, tenant=tenant, handler=handler, actor=actor
            )
        filters = DeadLetterFilter(handler=handler, destination=destination, tenant=tenant)
        selection = Selection(filters, include_retryable=include_retryable)
        report: RecoveryReport = self.recoveries.start(selection, reason=reason, resume=resume, actor=actor)
        return report

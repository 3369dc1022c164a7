"""The operation ``recover``, and its preview."""

from collections.abc import Iterable
from typing import Unpack

from redrive.access.declaration import BY_EVENT_TYPE, operation, post
from redrive.domain.actor import Role
from redrive.domain.filters import SELECTORS, FilterOptions
from redrive.domain.limits import Rate
from redrive.domain.selectors import OMITTED
from redrive.operations.context import OperationHost
lazy from redrive.operations.recover.recovery import Recovery
lazy from redrive.operations.recover.report import RecoveryPreview, RecoveryReport, SeenRecovery


class RecoveryOptions(FilterOptions, total=False):
    """The options of a recovery and of its preview, in addition to the filters.

    Attributes:
        include_retryable: Include dead jobs that raised an exception that their own policy retries. They are excluded
            by default, because they may have taken effect.
        allow_in_doubt: Include every dead letter that may have taken effect. Check with the receiver first.
        generations: Maximum total replays per delivery. Exceeding the default of 3 requires the admin role.
        rate: Rate of the retries, and of the replay. Defaults to ``10/s``, or the actor's maximum if that is lower.
        resume: First resume the selected handler, tenant or destination, and enable the destination. A pause that also
            covers other work remains, and so does an endpoint's disabling by its customer.
        attended: A person has confirmed this recovery, so deliveries that failed in an earlier replay need no evidence
            of a fix.
    """

    include_retryable: bool
    allow_in_doubt: bool
    generations: int | None
    rate: Rate | str | None
    resume: bool
    attended: bool


class RecoverMixin(OperationHost):
    """Adds ``recover`` to the application."""

    @operation(
        Role.OPERATOR, "recover deliveries", BY_EVENT_TYPE, post("/recoveries", "start_recovery"), selectors=SELECTORS
    )
    def recover(
        self,
        deliveries: str | Iterable[str] = OMITTED,
        *,
        reason: str,
        seen: SeenRecovery | None = None,
        actor: str = "library",
        **options: Unpack[RecoveryOptions],
    ) -> RecoveryReport:
        """Retry failed deliveries early and replay dead letters after a fix.

        Pass IDs or at least one filter. Workers do the work after the call returns. If the replay needs approval, it is
        saved as a plan and the waiting deliveries are still retried. Every check runs before the first change. If the
        call is interrupted, recover the same selection again to finish it.

        Args:
            deliveries: One failure group (``flr_...``), which implies ``include_retryable``, or delivery IDs.
            reason: Description of the fix, for the audit log.
            seen: Result of :meth:`preview_recovery`. Later failures are then not included, and repeating the call
                returns the first result without changing anything.
            actor: User to authorize and record in the audit log.
            **options: Filters such as ``handler="mail"`` or ``since="2h"``, and the other options.

        Raises:
            InvalidInput: There are both IDs and filters, or neither, or a filter is None.
            Conflict: The selection has changed since ``seen``, or required evidence of a fix is missing.
            Forbidden: The replay exceeds the limits of the actor's role, or the caller is a job handler.
        """
        return Recovery(self._apis, deliveries, options, actor).start(reason, seen)

    @operation(
        Role.OPERATOR,
        "recover deliveries",
        BY_EVENT_TYPE,
        post("/recoveries/preview", "preview_recovery"),
        changes=False,
        selectors=SELECTORS,
    )
    def preview_recovery(
        self,
        deliveries: str | Iterable[str] = OMITTED,
        *,
        selected_at: int | None = None,
        actor: str = "library",
        **options: Unpack[RecoveryOptions],
    ) -> RecoveryPreview:
        """Report the effect of :meth:`recover` with the same arguments, without changing anything.

        Args:
            deliveries: One failure group (``flr_...``), or delivery IDs.
            selected_at: ``selected_at`` of an earlier preview, to leave out the failures since then. Defaults to now.
            actor: User whose permissions apply.

        Raises:
            Forbidden: The rate exceeds the replay rate limit of the actor's role.
            NotFound: A name in the filters is unknown.
        """
        return Recovery(self._apis, deliveries, options, actor).preview(selected_at)

"""The operation ``cancel``, and its preview."""

from collections.abc import Iterable
from typing import Literal, Unpack

from redrive.access.declaration import BY_EVENT_TYPE, operation, post
from redrive.domain.actor import Role
from redrive.domain.filters import SELECTORS, UnfinishedOptions
from redrive.domain.selectors import OMITTED, require_tenant_of_key
from redrive.operations.context import OperationHost
lazy from redrive.operations.cancel.cancellation import select_cancellation
lazy from redrive.operations.cancel.report import CancellationPreview, CancelReport, SeenCancellation


class CancelOptions(UnfinishedOptions, total=False):
    """The options of a cancellation and of its preview, in addition to the filters.

    Attributes:
        dead: Select only dead letters. ``until`` then means ``dead_until``.
        resolved: Select only dead letters, and record that the receiver confirmed that they took effect.
    """

    dead: bool
    resolved: Literal["applied"] | None


class CancelMixin(OperationHost):
    """Adds ``cancel`` to the application."""

    @operation(
        Role.OPERATOR,
        "cancel deliveries",
        BY_EVENT_TYPE,
        post("/cancellations", "cancel_deliveries"),
        selectors=(*SELECTORS, "dead"),
    )
    def cancel(
        self,
        deliveries: str | Iterable[str] = OMITTED,
        *,
        reason: str,
        seen: SeenCancellation | None = None,
        actor: str = "library",
        **options: Unpack[CancelOptions],
    ) -> CancelReport:
        """Cancel deliveries, dead letters or a replay permanently. Their history is kept.

        Pass IDs or at least one filter. IDs, ``key`` and ``event_id`` select work in any state, including its dead
        letters and corrections. Other filters select unfinished deliveries, and the dead letters that a planned,
        running or halted replay has yet to send. The other matching dead letters are counted in ``skipped``.

        A running delivery is cancelled when its attempt ends, unless the attempt succeeds. Changes are committed in
        batches, so repeat an interrupted call to finish it.

        Args:
            deliveries: One replay ID (``rdr_...``), one delivery ID, or a list of delivery IDs. A finished delivery is
                skipped in a list, and is a conflict by itself.
            reason: Explanation for the audit log.
            seen: Result of :meth:`preview_cancellation`. Work that arrived after that preview is not cancelled.
            actor: User to authorize and record in the audit log.
            **options: Filters such as ``event_type="order.paid"`` or ``until="1d"``, and the other options.

        Raises:
            InvalidInput: There are both IDs and filters, or neither, or a filter is None. Without ``seen``, also
                raised if ``key``, ``event_id``, ``lock`` or ``sequence`` matches the work of an unnamed tenant.
            NotFound: An ID, or a name in the filters, is unknown. Nothing is changed.
            Conflict: The single delivery has finished, the selection has changed since ``seen``, or closing the dead
                letters needs approval. With ``resolved``, also raised afterwards if a listed delivery is pending.
        """
        cancellation = select_cancellation(self._apis, deliveries, options, actor, seen)
        if seen is None:
            require_tenant_of_key(options, actor, lambda: cancellation.preview().summary.tenants)
        return cancellation.apply(reason)

    @operation(
        Role.OPERATOR,
        "cancel deliveries",
        BY_EVENT_TYPE,
        post("/cancellations/preview", "preview_cancellation"),
        changes=False,
        selectors=(*SELECTORS, "dead"),
    )
    def preview_cancellation(
        self, deliveries: str | Iterable[str] = OMITTED, *, actor: str = "library", **options: Unpack[CancelOptions]
    ) -> CancellationPreview:
        """Report the effect of :meth:`cancel` with the same arguments, without changing anything.

        Args:
            deliveries: One replay ID (``rdr_...``), one delivery ID, or a list of delivery IDs.
            actor: User whose permissions apply.
        """
        return select_cancellation(self._apis, deliveries, options, actor).preview()

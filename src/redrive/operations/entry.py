"""The verbs as methods, which the application and the API client share."""

from collections.abc import Iterable
from datetime import datetime, timedelta
from typing import Any, Literal, Unpack

from redrive.domain.filters import DeliveryFilterOptions, NamedTask
from redrive.domain.limits import Rate
from redrive.domain.selectors import OMITTED, refuse_missing
from redrive.errors import InvalidInput
from redrive.operations.context import VerbContext, create_context
from redrive.process.argument_types import ReportsWrongTypes
lazy from redrive.ledger.tables.replay_plans import ReplayView
lazy from redrive.operations import selection
lazy from redrive.operations.cancel import cancellation
lazy from redrive.operations.cancel.cancellation import CancelReport


class VerbsMixin(ReportsWrongTypes):
    """Adds the CLI's verbs to a class that has the management APIs."""

    def resend(
        self,
        ids: str | Iterable[str] = OMITTED,
        /,
        *,
        reason: str,
        destination: str = OMITTED,
        tenant: str | int = OMITTED,
        event_type: str = OMITTED,
        event_id: str = OMITTED,
        since: datetime | timedelta | str = OMITTED,
        until: datetime | timedelta | str = OMITTED,
        backfill: bool = False,
        include_received: bool = False,
        allow_in_doubt: bool = False,
        rate: Rate | str | None = None,
        canary: int | None = None,
        halt_at: int | None = None,
        attempts: int | None = None,
        actor: str = "library",
    ) -> ReplayView | None:
        """Send delivered events again, or backfill a new destination, as ``redrive resend`` does.

        Each event gets a new delivery with a new ``webhook-id``, so receivers process it again. Pass IDs or at least
        one filter. Workers do the work after the call returns. For a preview, use ``plans``.

        Args:
            ids: IDs of delivered webhooks, or of messages imported from a broker.
            reason: Explanation for the audit log.
            destination: Only the events of the destination with this name or ID.
            tenant: Only the events of this tenant. Another tenant's ID is not found.
            event_type: Only the events of this type.
            event_id: Only the event with this ID: the one that the publisher supplied, or ``evt_...``.
            since: Only the events delivered (in a backfill, accepted) since this time, or an age such as ``"3h"``.
            until: Only the events accepted before this time.
            backfill: Send the events that ``destination`` has not received, instead of the delivered ones.
            include_received: In a backfill, also send the events that the URL received through another destination.
            allow_in_doubt: In a backfill, also send the events that the URL may have received through another one.
            rate: Maximum rate of deliveries. Defaults to ``10/s``.
            canary: Number of deliveries to send first as a trial. See :class:`Pacing` for this and the next defaults.
            halt_at: Halt when more than this percentage of deliveries fail.
            attempts: Maximum attempts per delivery.
            actor: User to authorize and record in the audit log.

        Returns:
            The replay that sends the events, which is running or awaits approval. None if no event can be sent.

        Raises:
            InvalidInput: There are both IDs and filters, or neither, or a filter is None.
            Forbidden: The resend exceeds the limits of the actor's role.
        """
        keywords = _selectors(
            destination=destination, tenant=tenant, event_type=event_type, event_id=event_id, since=since, until=until
        )
        context, listed_ids = self._select(ids, keywords, actor)
        options = selection.check_filters("resend", keywords)
        options.update(backfill=backfill, include_received=include_received, allow_in_doubt=allow_in_doubt)
        selected, plans = selection.select_resend(context, listed_ids, options), context.backend.plans
        pacing = selection.select_pacing(
            {"rate": rate, "canary": canary, "halt_percent": halt_at, "attempts": attempts}
        )
        preview = plans.preview(selected, actor=context.actor)
        if not preview.selected:
            return None
        return plans.create(selected, reason=reason, actor=context.actor, pacing=pacing, seen=preview, start=True)

    def cancel(
        self,
        ids: str | Iterable[str] = OMITTED,
        /,
        *,
        reason: str,
        dead: bool = False,
        resolved: Literal["applied"] | None = None,
        actor: str = "library",
        **filters: Unpack[DeliveryFilterOptions],
    ) -> CancelReport:
        """Cancel deliveries, dead letters or a replay permanently, as ``redrive cancel`` does, without confirmation.

        IDs, ``key`` and ``event_id`` select work in any state, including its dead letters and corrections. Other
        filters select unfinished deliveries, and the dead letters that a running or halted replay has yet to send. The
        other matching dead letters are counted in ``skipped``. For a preview, use ``bulk`` or ``dead_letters``.

        Args:
            ids: One replay ID (``rdr_...``), or delivery IDs.
            reason: Explanation for the audit log.
            dead: Select only dead letters.
            resolved: ``applied`` records that the receiver confirmed that the dead letters took effect.
            actor: User to authorize and record in the audit log.
            **filters: Other filters, such as ``event_type="order.paid"`` or ``until="1d"``.

        Raises:
            InvalidInput: There are both IDs and filters, or neither, or a filter is None.
            Conflict: The single delivery has succeeded or been cancelled, or closing the dead letters needs approval.
        """
        keywords = _selectors(**filters)
        context, listed_ids = self._select(ids, keywords, actor)
        options = selection.check_filters("cancel", keywords, selection.STATE_FILTERS)
        options.update(dead=dead, resolved=resolved)
        return cancellation.cancel(context, listed_ids, options, reason, is_single=isinstance(ids, str))

    def _select(
        self, ids: str | Iterable[str], selectors: dict[str, Any], actor: str
    ) -> tuple[VerbContext, tuple[str, ...]]:
        """Return a call's context and IDs. Beside IDs, the tenant moves from ``selectors`` to the context."""
        if ids is OMITTED:
            return create_context(self, actor), ()
        return create_context(self, actor, selectors.pop("tenant", None)), selection.check_ids(ids)


def _selectors(**arguments: Any) -> dict[str, Any]:
    """Check a verb's selectors. Return them with None for an omitted one, and with its name for a task."""
    refuse_missing(arguments)
    selectors = {}
    for name, value in arguments.items():
        if value in ([], (), set()):
            raise InvalidInput(f"{name} must not be empty", param=name, hint="omit the argument to select any")
        selectors[name] = None if value is OMITTED else value.name if isinstance(value, NamedTask) else value
    return selectors

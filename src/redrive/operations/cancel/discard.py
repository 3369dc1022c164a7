"""Closing dead letters permanently, so that they cannot be replayed."""

from collections.abc import Sequence
from dataclasses import replace

from redrive.domain.recovery import ExclusionReason
from redrive.domain.text import plural
from redrive.errors import Conflict, InvalidInput
from redrive.ledger.queries.ambiguity import CONFIRMED
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.statements import ledger_now
from redrive.ledger.tx import Tx
from redrive.operations.bulk.report import BulkReport
from redrive.operations.bulk.run import selection_time
from redrive.operations.cancel.report import CancellationPreview, CancelReport, SeenCancellation
from redrive.operations.context import ManagementApis
from redrive.operations.dead_letters.approval import require_approval, with_approval
from redrive.operations.dead_letters.selected import DiscardPreview, change_audited, dead_between, preview_selected
from redrive.operations.dead_letters.service import DISCARDED, close_dead_letters
from redrive.operations.filtering import Target, to_filter_fields
from redrive.operations.replays.preview import Selection, non_dead_deliveries


class Discard:
    """A cancellation of only dead letters. ``applied`` records that the receiver confirmed that they took effect."""

    def __init__(
        self, services: ManagementApis, target: Target, seen: SeenCancellation | None, *, applied: bool
    ) -> None:
        self._ledger, self._rules = services.ledger, services.recovery
        self._actor, self._seen, self._applied = target.actor, seen, applied
        if target.ids:
            self._selection = Selection(deliveries=target.ids)
        else:
            self._selection = Selection(DeadLetterFilter(**to_filter_fields(services, target.filters, target.actor)))

    def preview(self) -> CancellationPreview:
        """Report the effect of :meth:`apply`."""
        selected_at = selection_time(self._ledger)
        found = self._find(selected_at)
        summary = BulkReport(
            selected_at, found.count, tenants=found.tenants, event_types=found.event_types, dead_letters=found.count
        )
        return CancellationPreview(
            selected_at,
            found.count,
            found.digest,
            summary=summary,
            needs_approval=found.needs_approval,
            approver=found.approver,
        )

    def apply(self, reason: str) -> CancelReport:
        """Close the dead letters in batches."""
        selection, actor, seen = self._selection, self._actor, self._seen
        found = self._find(None if seen is None else seen.selected_at)
        if seen is not None and seen.digest != found.digest:
            hint = "nothing was cancelled; review a new preview and try again"
            raise Conflict("the selection has changed since the preview", param="digest", hint=hint)
        require_approval(found, actor)
        kind = CONFIRMED if self._applied else DISCARDED

        def close(tx: Tx, now: int, numbers: Sequence[int]) -> int:
            return close_dead_letters(tx, numbers, (kind, now, None, str(actor), reason))

        count = change_audited(self._ledger, f"dead.{kind}", close, selection, found, None, actor=actor, reason=reason)
        if self._applied and self._ledger.read_sync(self._lists_pending_deliveries):
            raise Conflict(
                f"resolving closed {plural(count, 'dead letter')}, but other listed deliveries are still pending",
                param="deliveries",
                hint="to stop them, cancel the same IDs without `resolved`",
            )
        return CancelReport(count)

    def _find(self, selected_at: int | None) -> DiscardPreview:
        """Find the dead letters that were created by ``selected_at``, and their approval. None is unbounded."""
        selection = self._selection if selected_at is None else dead_between(self._selection, None, selected_at + 1)

        def query(tx: Tx) -> DiscardPreview:
            self._refuse_ambiguous_since(tx, selection)
            now = ledger_now(tx, self._ledger.estimate())
            return with_approval(tx, now, self._rules, preview_selected(tx, selection, self._actor))

        return self._ledger.read_sync(query)

    def _refuse_ambiguous_since(self, tx: Tx, selection: Selection) -> None:
        """Refuse to close dead letters that match ``since`` by their time of dead-lettering, but not of acceptance."""
        filters = selection.filter
        if filters.since is None:
            return
        until = min(at for at in (filters.since, filters.accepted_until) if at is not None)
        older = replace(selection, filter=filters.replace(accepted_until=until))
        if count := preview_selected(tx, older, self._actor).count:
            raise InvalidInput(
                f"`since` would also cancel {plural(count, 'dead letter')} accepted before that time",
                param="since",
                hint="to keep them, use `accepted_since`; otherwise use `dead_since`",
            )

    def _lists_pending_deliveries(self, tx: Tx) -> bool:
        return ExclusionReason.UNDER_WAY in dict(non_dead_deliveries(tx, self._selection, ()))

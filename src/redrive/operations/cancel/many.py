"""Cancelling a list of deliveries or the matches of a filter, with the work that continues them."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, override

from redrive.domain.delivery import Disposition
from redrive.domain.handlers import QUEUE_PREFIX
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.cancel import LockedDelivery, cancel, followers_first
from redrive.ledger.lifecycle.continuation import close_audited, find_continuations, find_open_dead_letters
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.statements import sql
from redrive.ledger.tables.replay_plans import DeadLetterStatus
from redrive.ledger.tx import Tx, int_array
from redrive.operations.bulk.candidates import (
    BATCH_SIZE,
    BulkCandidate,
    Deliveries,
    batches,
    describe,
    load,
    names_work,
)
from redrive.operations.bulk.report import BulkReport
from redrive.operations.bulk.run import BulkBatch, BulkRun
lazy from redrive.ledger.queries import events

_EVENT_FILTERS: Final = frozenset(
    {"tenant", "destination", "handler", "event_type", "event_types", "event_key", "redrive", "dispositions"}
    | {"since", "until", "accepted_since", "accepted_until"}
)
"""The filters that an event can match before a resend has created its delivery."""


@dataclass(slots=True)
class _CancelBatch(BulkBatch):
    dead_letters: list[DeadLetterStatus] = field(default_factory=list)
    followed: set[int] = field(default_factory=set)
    """The deliveries whose continuations were looked up."""
    continuations: dict[int, str] = field(default_factory=dict)
    """The IDs of their continuations, by seq."""


class BulkCancellation(BulkRun[_CancelBatch]):
    """Cancels deliveries in batches. Without ``may_close``, it leaves all dead letters open."""

    def __init__(
        self,
        ledger: Ledger,
        deliveries: Deliveries,
        actor: str,
        selected_at: int,
        reason: str | None = None,
        *,
        may_close: bool = True,
    ) -> None:
        super().__init__(ledger, deliveries, actor, selected_at, reason)
        self._may_close, self._names_work = may_close, names_work(self._deliveries)
        self._continuations: dict[int, str] = {}

    def run(self) -> BulkReport:
        """Cancel the selection, or preview that, and return the totals."""
        resends = self._count_unsent()  # first, because an event that is sent meanwhile is too new to be cancelled
        report = self._count(with_effects=True)
        if resends:
            report = replace(report, resends=resends, skipped={**report.skipped, "unsent": sum(resends.values())})
        return self.check_names(report)

    def _count_unsent(self) -> dict[str, int]:
        filters = self._deliveries
        if not isinstance(filters, DeliveryFilter) or not describe(filters).keys() <= _EVENT_FILTERS:
            return {}
        return self._ledger.read_sync(lambda tx: events.count_unsent(tx, self._selected_at, filters, self._actor))

    @override
    def _batches(self) -> Iterator[_CancelBatch]:
        """Process the selection, and then its continuations."""
        followed = set[int]()
        selected = batches(self._ledger, self._deliveries, self._actor, self._selected_at, with_dead=True)
        selected = followers_first(self._ledger, selected, BATCH_SIZE)
        while seqs := next(selected, None) or sorted(self._continuations.keys() - followed)[:BATCH_SIZE]:
            for batch in self._run_batch(seqs):
                followed |= batch.followed | (self._continuations.keys() & seqs)
                self._continuations |= batch.continuations
                yield batch

    @override
    def _was_selected(self, row: BulkCandidate) -> bool:
        return super()._was_selected(row) or self._continuations.get(row.seq) == row.id

    @override
    def _plan(self, tx: Tx, now: int, rows: Sequence[BulkCandidate]) -> _CancelBatch:
        """Choose the deliveries to cancel and the dead letters to close, and find their continuations."""
        batch = _CancelBatch()
        dead_letters = find_open_dead_letters(tx, [row.seq for row in rows if row.disposition == Disposition.DEAD])
        unsent = tx.rows(sql("withdrawal_unsent"), (int_array(tx, dead_letters), now)) if dead_letters else []
        only_replay = self._deliveries.redrive if isinstance(self._deliveries, DeliveryFilter) else None
        unsent_items = {seq or original for seq, original, replay in unsent if only_replay in (None, replay)}
        named = {row.seq for row in rows if self._names_work or row.seq in self._continuations}
        covered = named | {
            row.seq for row in rows if row.disposition <= Disposition.LEASED or unsent_items & {row.seq, row.id}
        }
        # A filter finds corrections and replacements by itself, but a copy can be in another queue.
        batch.followed = named | {row.seq for row in rows if row.handler.startswith(QUEUE_PREFIX)} & covered
        continuations = find_continuations(tx, batch.followed)
        if other_seqs := [seq for seqs in continuations.values() for seq in seqs]:
            batch.continuations = {row.seq: row.id for row in load(tx, other_seqs, self._actor)}
        for row in rows:
            if row.disposition == Disposition.LEASED and row.cancel_requested:
                batch.skipped["cancelling"] += 1
            elif row.disposition <= Disposition.LEASED:
                batch.changed.append(row)
            elif (dead_letter := dead_letters.get(row.seq)) is None:
                is_selected = (
                    self._ids is not None or row.seq in self._continuations or row.disposition != Disposition.DEAD
                )
                batch.skipped["finished"] += is_selected and row.seq not in continuations
            elif row.seq in covered and self._may_close and not dead_letter.succeeded_late:
                batch.changed.append(row)
                batch.dead_letters.append(dead_letter)
            elif only_replay is None:
                batch.skipped["dead"] += 1
        return batch

    @override
    def _apply(self, tx: Tx, now: int, batch: _CancelBatch, reason: str) -> None:
        close_audited(tx, now, batch.dead_letters, self._actor, reason, describe(self._deliveries))
        if unfinished := [row for row in batch.changed if row.disposition != Disposition.DEAD]:
            states = [
                LockedDelivery(row.seq, row.disposition, row.generation, row.fence, row.cancel_requested)
                for row in unfinished
            ]
            cancel(tx, now, states, self._actor, reason)
            self._audit_batch(tx, now, "deliveries.cancelled", unfinished)

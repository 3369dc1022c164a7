"""Pass the turn of each lock and sequence from one delivery to the next.

Only the delivery that has its keys' turns is claimable. All others are blocked: they are held, and do not age. Triggers
block a delivery again whenever it would become claimable, and append a wake-up for its keys after every change. Only
:func:`advance` unblocks, in one transaction at a time, so a key never has two running or claimable deliveries.

:func:`advance` never waits for a row. If another transaction has locked a delivery, its key is woken again.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Mapping
from typing import Final, NamedTuple

from redrive.domain.delivery import Disposition
from redrive.domain.ordering import is_sequence
from redrive.domain.units import SECOND
from redrive.ledger.statements import ledger_now, prefer_index_scans, sql
from redrive.ledger.tables.pools import served_route_ids
from redrive.ledger.tx import Tx, int_array

BATCH_SIZE: Final = 1000
OFFER_US: Final = 5 * SECOND
"""Time for which a due job keeps a lock without starting, if a job of another route or destination awaits it."""


class AdvanceResult(NamedTuple):
    """The result of reviewing one batch of keys."""

    reviewed: int
    """Number of wake-ups and timers that were handled. Keys that must be reviewed again do not count."""
    unblocked: int
    is_contended: bool = False
    """Whether nothing was done because another worker is advancing turns."""


class _Sequence(NamedTuple):
    key_id: int
    holder: int | None
    holder_state: int | None
    first: int | None
    is_first_blocked: bool | None
    first_due_at: int | None
    first_lock_id: int | None


class _Lock(NamedTuple):
    key_id: int
    review_at: int | None
    holder: int | None
    holder_state: int | None
    holder_due_at: int
    holder_flow: int
    holder_route: int
    first: int | None
    first_due_at: int
    is_contested: bool | None


def advance(tx: Tx, now: int, expedited: Collection[int] = ()) -> AdvanceResult:
    """Review a batch of keys, and unblock the next delivery of each.

    The holders of the locks in ``expedited`` are treated as if they had not started within :data:`OFFER_US`.
    """
    if not tx.rows(sql("order_begin"))[0][0]:
        return AdvanceResult(0, 0, is_contended=True)
    prefer_index_scans(tx, sort=False)
    woken = [row[0] for row in tx.rows(sql("order_wakeups_take"), (BATCH_SIZE,))]
    woken += [row[0] for row in tx.rows(sql("order_reviews"), (now, BATCH_SIZE))]
    review = _Review(tx, ledger_now(tx, now), expedited)
    review.lock_ids.update(key_id for key_id in woken if not is_sequence(key_id))
    review.advance_sequences({key_id for key_id in woken if is_sequence(key_id)})
    review.advance_locks()
    review.store()
    return AdvanceResult(max(0, len(woken) - len(review.postponed)), review.unblocked)


def revoke_overtaken(tx: Tx, now: int, added: Mapping[int, int]) -> None:
    """Block the unstarted holders of sequences that deliveries have rejoined. ``added`` has their key IDs by seq."""
    if added:
        tx.rows(sql("order_pause"))  # a concurrent review cannot see the added deliveries yet
        review = _Review(tx, ledger_now(tx, now), ())
        new_heads = {row.key_id for row in review.block_overtaken(set(added.values())) if row.first in added}
        tx.run(sql("order_wake"), (int_array(tx, new_heads | review.lock_ids),))


def is_due(tx: Tx, now: int) -> bool:
    """Return whether :func:`advance` has work to do."""
    return bool(tx.rows(sql("order_due"), (now,))[0][0])


def offered_locks(tx: Tx) -> list[tuple[int, int, int]]:
    """Return the ID and the holder's flow and route of locks that other jobs await while the holder has not started."""
    return [(key_id, flow, route) for key_id, flow, route in tx.rows(sql("order_reviews"), (2**63 - 1, BATCH_SIZE))]


def next_due_at(tx: Tx, now: int) -> int | None:
    """Return when a blocked job is next due while its lock's holder has not started, or None."""
    due_at: int | None = tx.rows(sql("order_next_due"), (now,))[0][0]
    return due_at


def has_outstanding(tx: Tx, now: int, route_ids: Iterable[int]) -> bool:
    """Return whether these routes have an ordered delivery that will start without an operator's action."""
    if not tx.rows(sql("order_any"))[0][0]:
        return False
    served_ids = "".join(f",{route_id}," for route_id in served_route_ids(tx, now))
    return any(tx.rows(sql("order_outstanding"), (route_id, served_ids))[0][0] for route_id in route_ids)


class _Review:
    """The changes to one batch of keys."""

    def __init__(self, tx: Tx, now: int, expedited: Collection[int]) -> None:
        self._tx = tx
        self._now = now
        self._expedited = frozenset(expedited)
        self.lock_ids = set(expedited)
        """The locks to review, to which the review of sequences adds."""
        self._turns: dict[int, tuple[int, int | None]] = {}
        """Each changed key's holder and review time."""
        self._unused_ids: list[int] = []
        self.postponed: set[int] = set()
        self.unblocked = 0

    def block_overtaken(self, key_ids: Collection[int]) -> list[_Sequence]:
        """Block the holders that no longer lead their sequences, and return the sequences in which nothing runs."""
        rows = self._tx.rows(sql("order_sequences"), (int_array(self._tx, sorted(key_ids)),)) if key_ids else []
        sequences = [row for row in map(_Sequence._make, rows) if row.holder_state != Disposition.LEASED]
        # A replay or a late commit can put a delivery ahead of the holder.
        overtaken = {
            row.key_id: row.holder
            for row in sequences
            if row.holder is not None and row.holder != row.first and row.holder_state == Disposition.WAITING
        }
        if blocked := self._change("order_block", overtaken, self._now):
            left = self._tx.rows(sql("order_leave_locks"), (int_array(self._tx, blocked),))
            self.lock_ids.update(key_id for (key_id,) in left)
        return sequences

    def advance_sequences(self, key_ids: Collection[int]) -> None:
        """Give each sequence's turn to its first delivery, unless a later one is running."""
        sequences = self.block_overtaken(key_ids)
        ready: dict[int, int] = {}
        needing_lock: dict[int, int] = {}
        for row in sequences:
            if row.first is None:
                self._unused_ids.append(row.key_id)
            elif row.key_id not in self.postponed:
                if row.first != row.holder:
                    self._turns[row.key_id] = (row.first, None)
                if row.is_first_blocked:
                    (ready if row.first_lock_id is None else needing_lock)[row.key_id] = row.first
        self.unblocked += len(self._change("order_unblock", ready, self._now))
        if joining := self._change("order_still_blocked", needing_lock):
            entries = [(row.first, row.first_lock_id, row.first_due_at) for row in sequences if row.first in joining]
            self._tx.run(sql("order_queue_add"), (json.dumps(entries),))
            self.lock_ids.update(key_id for _, key_id, _ in entries if key_id is not None)

    def advance_locks(self) -> None:
        """Offer each free lock to the job that is due first, and withdraw offers that delay other jobs."""
        if not self.lock_ids:
            return
        locks = list(map(_Lock._make, self._tx.rows(sql("order_locks"), (int_array(self._tx, sorted(self.lock_ids)),))))
        offers = {lock: offer for lock in locks if (offer := self._next_holder(lock)) is not None}
        self._change("order_block", {lock.key_id: lock.holder for lock in offers if lock.holder is not None}, self._now)
        ready = {}
        for lock, (seq, due_at) in offers.items():
            if lock.key_id not in self.postponed:
                ready[lock.key_id] = seq
                self._turns[lock.key_id] = (seq, self._review_time(due_at) if lock.is_contested else None)
        self.unblocked += len(self._change("order_unblock", ready, self._now))

    def _next_holder(self, lock: _Lock) -> tuple[int, int] | None:
        """Return the job that gets a lock and its due time, or None if the lock stays as it is."""
        if lock.holder is None:
            if lock.first is None:
                self._unused_ids.append(lock.key_id)
                return None
            return lock.first, lock.first_due_at
        review_at = None
        if lock.holder_state == Disposition.WAITING and lock.is_contested:
            if lock.holder_due_at > self._now and lock.first is not None and lock.first != lock.holder:
                return lock.first, lock.first_due_at
            review_at = self._review_time(lock.holder_due_at)
            if lock.review_at is not None:
                review_at = min(review_at, lock.review_at)
            if review_at <= self._now or lock.key_id in self._expedited:
                # The holder may be paused, throttled or without a worker, and so may the rest of its flow in its pool.
                holder_kind = (lock.key_id, lock.holder_flow, lock.holder_route)
                rivals = self._tx.rows(sql("order_rival"), holder_kind)
                if rivals and rivals[0][1] <= self._now:
                    self._tx.run(sql("order_demote"), (*holder_kind, self._now))
                    return rivals[0][0], rivals[0][1]
                review_at = rivals[0][1] if rivals else None
        if review_at != lock.review_at:
            self._turns[lock.key_id] = (lock.holder, review_at)
        return None

    def _review_time(self, due_at: int) -> int:
        return max(self._now, due_at) + OFFER_US

    def _change(self, statement: str, seqs_by_key: Mapping[int, int], *params: int) -> set[int]:
        """Run a statement on one delivery per key, and return those it affected. Postpone the other keys."""
        if not seqs_by_key:
            return set()
        seqs = int_array(self._tx, sorted(seqs_by_key.values()))
        changed = {row[0] for row in self._tx.rows(sql(statement), (seqs, *params))}
        self.postponed.update(key_id for key_id, seq in seqs_by_key.items() if seq not in changed)
        return changed

    def store(self) -> None:
        """Write the new turns, and wake the postponed keys again."""
        tx = self._tx
        if self._turns:
            tx.run(sql("order_turns_set"), (json.dumps([(key_id, *turn) for key_id, turn in self._turns.items()]),))
        if self._unused_ids:
            tx.run(sql("order_turns_delete"), (int_array(tx, self._unused_ids),))
        if self.postponed:
            tx.run(sql("order_wake"), (int_array(tx, self.postponed),))

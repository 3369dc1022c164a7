"""Pass the turn of each lock and sequence from one delivery to the next.

Only the delivery that has its keys' turns is claimable. All others are blocked: they are held, and do not age. Triggers
block a delivery again whenever it would become claimable, and append a wake-up for its keys after every change. Only
:func:`advance` unblocks, in one transaction at a time, so a key never has two running or claimable deliveries.

:func:`advance` never waits for a row. If another transaction has locked a delivery, its key is woken again.

``sql/turns.sql`` decides which delivery is next. The transaction that records an outcome also passes its turn on.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final, NamedTuple

from redrive.domain.ordering import is_sequence
from redrive.domain.units import SECOND
from redrive.ledger.statements import ledger_now, sql
from redrive.ledger.tables.pools import served_route_ids
from redrive.ledger.turn_reviews import AdvanceResult
from redrive.ledger.tx import Tx, int_array

BATCH_SIZE: Final = 1000
OFFER_US: Final = 5 * SECOND
"""Time for which a due job keeps a lock without starting, if a job of another route or destination awaits it."""


class _TurnChange(NamedTuple):
    key_id: int
    revoked: int | None
    """The unstarted delivery that loses the turn."""
    holder: int | None
    """The delivery that has the turn from now on, or None if the key is unused."""
    is_blocked: bool | None
    """Whether the holder has yet to be unblocked."""
    lock_id: int | None
    """The lock that the holder of a sequence also needs."""
    review_at: int | None
    demotes: bool | None
    """Whether the jobs with the revoked job's flow and route move to the end of the lock's queue."""


def advance(tx: Tx, now: int, expedited: Collection[int] = ()) -> AdvanceResult:
    """Review a batch of keys, and unblock the next delivery of each.

    The holders of the locks in ``expedited`` are treated as if they had not started within :data:`OFFER_US`.
    """
    if tx.dialect == "postgres":
        return AdvanceResult._make(tx.rows(sql("turns_advance"), (BATCH_SIZE, OFFER_US, int_array(tx, expedited)))[0])
    woken = [key_id for (key_id,) in tx.rows(sql("order_wakeups_take"), (BATCH_SIZE,))]
    woken += [key_id for key_id, *_ in tx.rows(sql("order_reviews"), (now, BATCH_SIZE))]
    sequence_ids = set(filter(is_sequence, woken))
    changes = _sequence_changes(tx, sequence_ids)
    lock_ids = {*woken, *expedited, *_revoke_sequences(tx, now, changes)} - sequence_ids
    joining = [
        (change.lock_id, change.holder) for change in changes if change.is_blocked and change.lock_id is not None
    ]
    tx.many(sql("turn_join_lock"), joining)
    lock_ids.update(lock_id for lock_id, _ in joining)
    changes += _review_locks(tx, now, lock_ids, expedited)
    return AdvanceResult(reviewed=len(woken), unblocked=_grant(tx, now, changes), review_at=next_review_at(tx))


def revoke_overtaken(tx: Tx, now: int, added: Mapping[int, int]) -> None:
    """Block the unstarted holders of sequences that deliveries have rejoined. ``added`` has their key IDs by seq."""
    if added:
        tx.rows(sql("order_pause"))  # a concurrent review cannot see the added deliveries yet
        changes = _sequence_changes(tx, set(added.values()))
        lock_ids = _revoke_sequences(tx, ledger_now(tx, now), changes)
        overtaken_ids = {change.key_id for change in changes if change.holder in added}
        tx.run(sql("order_wake"), (int_array(tx, overtaken_ids | lock_ids),))


def next_review_at(tx: Tx) -> int | None:
    """Return when :func:`advance` next has work to do, which may be in the past, or None."""
    review_at: int | None = tx.rows(sql("turn_next_review"))[0][0]
    return review_at


def is_due(tx: Tx, now: int) -> bool:
    """Return whether :func:`advance` has work to do."""
    review_at = next_review_at(tx)
    return review_at is not None and review_at <= now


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


def _sequence_changes(tx: Tx, key_ids: Collection[int]) -> list[_TurnChange]:
    return list(map(_TurnChange._make, tx.rows(sql("turn_sequence_changes"), (int_array(tx, key_ids),))))


def _block_revoked(tx: Tx, now: int, changes: Iterable[_TurnChange]) -> list[int]:
    """Block the deliveries that lose their turns, and return them. Skip any that another transaction has locked."""
    seqs = [change.revoked for change in changes if change.revoked is not None]
    return [seq for (seq,) in tx.rows(sql("turn_block"), (int_array(tx, seqs), now))] if seqs else []


def _revoke_sequences(tx: Tx, now: int, changes: Iterable[_TurnChange]) -> set[int]:
    """Block the holders that no longer lead their sequences, and return the locks that they no longer await."""
    seqs = _block_revoked(tx, now, changes)
    return {key_id for (key_id,) in tx.rows(sql("turn_leave_locks"), (int_array(tx, seqs),))} if seqs else set()


def _review_locks(tx: Tx, now: int, key_ids: Collection[int], expedited: Collection[int]) -> list[_TurnChange]:
    """Withdraw the offers of locks that delay other jobs, and return the locks' changes."""
    params = (int_array(tx, key_ids), now, OFFER_US, int_array(tx, expedited))
    changes = list(map(_TurnChange._make, tx.rows(sql("turn_lock_changes"), params))) if key_ids else []
    _block_revoked(tx, now, changes)
    tx.many(sql("turn_demote"), [(change.key_id, change.revoked, now) for change in changes if change.demotes])
    return changes


def _grant(tx: Tx, now: int, changes: Iterable[_TurnChange]) -> int:
    """Store the new holders, unblock those that await no further key, and return how many were unblocked."""
    ready = []
    for change in changes:
        if change.holder is None:
            tx.run(sql("turn_delete"), (change.key_id,))
            continue
        tx.run(sql("turn_set"), (change.key_id, change.holder, change.review_at))
        if change.is_blocked and change.lock_id is None:
            ready.append(change.holder)
    return len(tx.rows(sql("turn_unblock"), (int_array(tx, ready), now))) if ready else 0

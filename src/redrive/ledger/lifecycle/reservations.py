"""Keep the places of dead letters that are about to return to their sequences.

A reservation is an open dead letter's row in its sequence's queue, like that of ``on_dead="block"``, so later
deliveries keep waiting. A replay has reservations for as long as it can still send its items.
Triggers release the reservation of an item that is skipped or discarded, and restore it when a halt withdraws the item.
"""

from collections.abc import Collection
from typing import Final

from redrive.domain.release import ReplayState
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle import turns
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables.replay_plans import MAX_NUMBER, ReplayView, lock_replay
from redrive.ledger.tx import Tx, int_array

CHUNK_SIZE: Final = 2000
"""Number of a replay's items that one transaction reserves or releases."""


def reserve(tx: Tx, now: int, dead_letters: Collection[int]) -> None:
    """Keep every later delivery that has not started behind the open dead letters with these numbers."""
    if seqs := _lock_sequenced(tx, dead_letters):
        turns.revoke_overtaken(tx, now, dict(tx.rows(sql("reservations_add"), (int_array(tx, seqs),))))


def release(tx: Tx, dead_letters: Collection[int]) -> None:
    """Let sequences continue without these dead letters, unless they block when dead or a replay reserves them."""
    if seqs := _lock_sequenced(tx, dead_letters):
        key_ids = {key_id for (key_id,) in tx.rows(sql("reservations_delete"), (int_array(tx, seqs),))}
        tx.run(sql("order_wake"), (int_array(tx, key_ids),))


def _lock_sequenced(tx: Tx, dead_letters: Collection[int]) -> list[int]:
    """Lock the deliveries of the open dead letters that have a sequence, and return their seqs."""
    if not dead_letters:
        return []
    prefer_index_scans(tx)
    return [seq for (seq,) in tx.rows(sql("reservations_lock"), (int_array(tx, dead_letters),))]


def advance(tx: Tx, now: int, replay: ReplayView, *, before_start: bool = False) -> bool:
    """Reserve or release the next chunk of a locked replay's items, as its state requires. Return whether more remain.

    A plan that has not started begins to reserve only with ``before_start``.
    """
    if replay.creates_deliveries:
        return False
    ((reserved_to,),) = tx.rows(sql("reservations_extent"), (replay.number,))
    if not (replay.standing(now) in (ReplayState.PLANNED, ReplayState.RELEASING) or replay.may_resume(now)):
        return bool(reserved_to) and _release_chunk(tx, replay, reserved_to)
    if reserved_to is None:
        if replay.state is ReplayState.PLANNED and not before_start:
            return False
        prefer_index_scans(tx)
        if not tx.rows(sql("reservations_needed"), (replay.number,)):
            tx.run(sql("reservations_extend"), (replay.number, 0))
            return False
    return reserved_to not in (0, MAX_NUMBER) and _reserve_chunk(tx, now, replay, reserved_to or 0)


def settle(ledger: Ledger, replay_id: str, *, before_start: bool = False) -> None:
    """Call :func:`advance` in short transactions until nothing remains. If interrupted, a worker continues."""

    def write(tx: Tx, now: int) -> bool:
        return advance(tx, now, lock_replay(tx, replay_id), before_start=before_start)

    while ledger.transact_sync(write, "reservations"):
        pass


def _reserve_chunk(tx: Tx, now: int, replay: ReplayView, reserved_to: int) -> bool:
    prefer_index_scans(tx, sort=False)
    items = tx.rows(sql("reservations_next"), (replay.number, reserved_to, CHUNK_SIZE))
    has_more = len(items) == CHUNK_SIZE
    tx.run(sql("reservations_extend"), (replay.number, max(number for number, _ in items) if has_more else MAX_NUMBER))
    reserve(tx, now, [number for number, is_pending in items if is_pending])
    return has_more


def _release_chunk(tx: Tx, replay: ReplayView, reserved_to: int) -> bool:
    numbers = []
    if replay.state is not ReplayState.DONE:
        prefer_index_scans(tx, sort=False)
        numbers = [number for (number,) in tx.rows(sql("reservations_last"), (replay.number, reserved_to, CHUNK_SIZE))]
    has_more = len(numbers) == CHUNK_SIZE
    tx.run(sql("reservations_extend"), (replay.number, numbers[-1] - 1 if has_more else 0))
    release(tx, numbers)
    return has_more

"""Cancel deliveries, in the caller's transaction."""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from redrive.domain.delivery import Disposition, ReasonCode
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.transitions import record_transitions
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx, int_array


class LockedDelivery(NamedTuple):
    """The state of a delivery whose row the current transaction has locked."""

    seq: int
    disposition: int
    generation: int
    fence: int
    cancel_requested: int = 0


def lock_deliveries(tx: Tx, seqs: Iterable[int]) -> list[LockedDelivery]:
    """Lock deliveries in seq order, waiting for other transactions. Deleted deliveries are omitted."""
    ordered_seqs = sorted(set(seqs))
    rows = tx.rows(sql("states_lock"), (int_array(tx, ordered_seqs),)) if ordered_seqs else []
    return [LockedDelivery._make(row) for row in rows]


def followers_first(ledger: Ledger, chunks: Iterable[Sequence[int]], size: int) -> Iterator[Sequence[int]]:
    """Regroup the seqs of a cancellation that takes several transactions into chunks of at most ``size``.

    Cancelling a delivery lets the next one in its sequence start, so sequences are cancelled from their ends.
    """
    places: dict[int, int] = {}

    def read_places(seqs: Sequence[int]) -> dict[int, int]:
        rows = ledger.read_sync(lambda tx: tx.rows(sql("copy_sequence_places"), (int_array(tx, seqs),)))
        return {seq: place for seq, _, place in rows}

    for chunk in chunks:
        places |= read_places(chunk)
        if unordered := [seq for seq in chunk if seq not in places]:
            yield unordered
    ordered = sorted(places, key=lambda seq: (places[seq], seq), reverse=True)
    yield from (ordered[first : first + size] for first in range(0, len(ordered), size))


def cancel(
    tx: Tx,
    now: int,
    deliveries: Sequence[LockedDelivery],
    actor: str,
    reason: str | None,
    *,
    code: str = ReasonCode.OTHER,
) -> tuple[int, int]:
    """Cancel the waiting deliveries, and request cancellation of the running ones. Return both counts.

    Deliveries that have ended, or whose cancellation is already requested, are not changed or counted.
    """
    waiting = [row for row in deliveries if row.disposition == Disposition.WAITING]
    running = [row for row in deliveries if row.disposition == Disposition.LEASED and not row.cancel_requested]
    for rows, statement, kind in (
        (waiting, "cancel_waiting", "cancelled"),
        (running, "cancel_request", "cancel_requested"),
    ):
        tx.many(sql(statement), [(row.seq,) for row in rows])
        record_transitions(
            tx, now, [(row.seq, row.generation, row.fence) for row in rows], kind, actor, reason, code=code
        )
    return len(waiting), len(running)

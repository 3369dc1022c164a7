"""Cancel deliveries, in the caller's transaction."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from redrive.domain.delivery import Disposition, ReasonCode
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

"""Add and remove holds on waiting deliveries, in the caller's transaction."""

from collections.abc import Sequence

from redrive.domain.delivery import HoldReason
from redrive.ledger.lifecycle.transitions import record_transition, record_transitions
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables import destinations
from redrive.ledger.tx import Tx, int_array


def set_hold(
    tx: Tx, now: int, delivery: tuple[int, int, int], hold: HoldReason, category: str | None, actor: str, reason: str
) -> None:
    """Change the hold on a locked, waiting delivery, given as (seq, generation, fence), and record the change."""
    seq, generation, fence = delivery
    tx.run(sql("hold_one"), (seq, int(hold)))
    record_transition(tx, now, seq, "held" if hold else "released", generation, fence, category, actor, reason)


def hold_for_destination(tx: Tx, now: int, deliveries: Sequence[tuple[int, int, int]], actor: str, reason: str) -> None:
    """Hold locked, waiting deliveries, given as (seq, generation, fence), until their destination is enabled."""
    tx.run(sql("hold_requeued"), (int_array(tx, (seq for seq, _, _ in deliveries)),))
    record_transitions(tx, now, deliveries, "held", actor, reason)


def hold_waiting(
    tx: Tx, now: int, destination_id: str, after: int, limit: int, *, hold: bool, actor: str, reason: str
) -> tuple[int, int]:
    """Add or remove the hold on up to ``limit`` of a destination's waiting deliveries with a seq above ``after``.

    Returns the number changed and the last seq. A number below ``limit`` means that none remain.
    """
    prefer_index_scans(tx, sort=False)
    no_hold, disabled_hold = int(HoldReason.NONE), int(HoldReason.DESTINATION_DISABLED)
    changed = tx.rows(
        sql("hold_destination"),
        (destination_id, limit, disabled_hold if hold else no_hold, no_hold if hold else disabled_hold, after),
    )
    count, last_seq = len(changed), max((row[0] for row in changed), default=after)
    probe_seq = _probe_seq(tx, destination_id) if hold else None
    if any(row[0] == probe_seq for row in changed):
        tx.run(sql("hold_one"), (probe_seq, no_hold))  # the trial delivery must still be sent
        changed = [row for row in changed if row[0] != probe_seq]
    record_transitions(tx, now, changed, "held" if hold else "released", actor, reason)
    return count, last_seq


def _probe_seq(tx: Tx, destination_id: str) -> int | None:
    """Return the seq of a disabled destination's trial delivery, if any."""
    destination = destinations.find(tx, destination_id)
    return None if destination is None else destination.probe_seq

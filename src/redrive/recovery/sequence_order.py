"""Compare a replay's unreleased items with the order of their sequences."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from redrive.errors import Conflict
from redrive.ledger.statements import sql
from redrive.ledger.tables.redrives import RedriveView
from redrive.ledger.tx import Tx, int_array
from redrive.recovery.obstacles import ReleaseCandidate


def in_sequence_order(
    tx: Tx, replay_number: int, candidates: Sequence[ReleaseCandidate]
) -> tuple[list[ReleaseCandidate], int | None]:
    """Replace a batch's dead letters with as many of the earliest unreleased ones of the same sequences.

    Returns the new batch, and the lowest number of a dead letter that was displaced, or None if none was.
    Replays themselves take the order from their reservations. This function remains for callers of 0.6.0.
    """
    key_ids: dict[int, int] = dict(
        tx.rows(sql("order_sequences_of"), (int_array(tx, (row.seq for row in candidates)),))
    )
    batch = [row for row in candidates if row.seq not in key_ids]
    for key_id, count in Counter(key_ids.values()).items():
        batch += (ReleaseCandidate(*row) for row in tx.rows(sql("order_replay_items"), (replay_number, key_id, count)))
    displaced = {row.number for row in candidates} - {row.number for row in batch}
    return batch, min(displaced, default=None)


def check_group_order(tx: Tx, view: RedriveView) -> None:
    """Raise :class:`Conflict` if resuming a replay would overtake messages of a FIFO group that failed again in it.

    Those messages are new dead letters, which the replay's plan does not include.
    """
    for key_id, group in tx.rows(sql("foreign_failed_groups"), (view.number,)) if view.progress.remaining else ():
        # A copy joins its sequence only when it is released, so any remaining copy may belong to the group.
        if view.copies_messages or tx.rows(sql("order_replay_items"), (view.number, key_id, 1)):
            raise Conflict(
                f"cannot resume: messages of the FIFO group {group!r} failed again, and later ones would overtake them",
                param="id",
                hint=f"cancel the replay, then create a new plan: redrive cancel {view.id} --reason ...",
            )

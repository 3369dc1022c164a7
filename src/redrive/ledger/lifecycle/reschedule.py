"""Change the due time of waiting deliveries."""

import json
from collections.abc import Mapping

from redrive.domain.delivery import ReasonCode
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx


def reschedule(
    tx: Tx,
    now: int,
    due_times: Mapping[int, int],
    *,
    actor: str,
    reason: str | None,
    code: ReasonCode = ReasonCode.OTHER,
) -> int:
    """Move deliveries earlier or later, and return the number moved. Deliveries that are not waiting are ignored.

    ``due_times`` maps the seqs of deliveries that the caller has locked to their new times. Each move adds a
    ``rescheduled`` history entry, from which ``verify`` derives the due time. The retry budget and deadline stay the
    same.
    """
    times = json.dumps(due_times)
    if tx.dialect == "postgres":
        return tx.run(sql("reschedule"), (times, now, str(actor), reason, code.value))
    tx.run(sql("reschedule_note"), (times, now, str(actor), reason, code.value))
    return tx.run(sql("reschedule"), (times,))


def restore_place(tx: Tx, now: int, seq: int, due_at: int) -> None:
    """Put a job that has just stopped back ahead of the jobs that were due after ``due_at``, and first at its lock.

    The job gets the latest due time that does so, because the time for which it ran is not waiting time.
    """
    for (follower_due_at,) in tx.rows(sql("next_in_queue"), (seq, due_at, now)):
        reschedule(tx, now, {seq: max(due_at, follower_due_at - 1)}, actor="redrive", reason="keeps its place")
    tx.run(sql("state_make_ready"), (seq,))
    tx.run(sql("lock_queue_lead"), (seq,))

"""Ends running attempts for an operator. Their workers find the recorded outcome, and stop the handlers."""

from collections.abc import Collection
from typing import Final

from redrive.domain.delivery import AttemptCompletion, LeaseKey
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.ledger.lifecycle.close import close_one, is_current_lease, lock_state
from redrive.ledger.statements import sql
from redrive.ledger.tables.stuck import ReportedAttempt
from redrive.ledger.tx import Tx, int_array

_ERROR: Final = "InterruptedByOperator"


def interrupt_attempt(tx: Tx, now: int, attempt: ReportedAttempt, jitter: float) -> bool:
    """Record an unknown outcome with the attempt's live stack. Return False if the attempt has already ended."""
    if (row := lock_state(tx, attempt.seq)) is None:
        return False
    completion = AttemptCompletion(
        seq=attempt.seq,
        fence=attempt.fence,
        generation=row.generation,
        attempt=row.attempt,
        started_at=attempt.started_at,
        deferrals=row.deferrals,
        outcome=Outcome(
            OutcomeKind.UNKNOWN, Category.HANDLER_TIMEOUT, error=_ERROR, location=attempt.location, stack=attempt.stack
        ),
        u=jitter,
        duration_us=max(0, now - attempt.started_at),
    )
    if not is_current_lease(completion, row):
        return False
    close_one(tx, now, row.leased_by, completion, row)
    return True


def find_interrupted(tx: Tx, leases: Collection[LeaseKey]) -> set[LeaseKey]:
    """Return those of ``leases`` whose attempt an operator has ended."""
    seqs = int_array(tx, (seq for seq, _, _ in leases))
    return set(leases).intersection(map(tuple, tx.rows(sql("stuck_interrupted"), (seqs, _ERROR))))

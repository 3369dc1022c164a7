"""Decide ordinary failures from their leases, so that they can be recorded in bulk without first reading each delivery.

A lease has every input of the retry rule except two: a cancellation requested since the claim, and the ledger's time.
The statement that records a batch checks both, along with the fencing token. It skips any delivery that fails a check,
and that outcome goes through :func:`redrive.ledger.lifecycle.close.close_one`.
"""

from collections import defaultdict
from collections.abc import Sequence
from operator import itemgetter
from typing import Final, NamedTuple

from redrive.domain.decide import decide
from redrive.domain.delivery import AttemptCompletion, DeadLetterCause, DeliverySnapshot, Disposition
from redrive.domain.limits import blocks_destination
from redrive.domain.outcome import Flag, OutcomeKind
from redrive.ledger.lifecycle.dead_letter_feed import DeadLetterRef, announce_all
from redrive.ledger.lifecycle.dead_letter_log import DEAD_LETTER_LOGGER
from redrive.ledger.tables import policies

_FAILURES: Final = (OutcomeKind.RETRYABLE, OutcomeKind.PERMANENT, OutcomeKind.UNKNOWN)
_SPECIAL: Final = (Flag.TOLD_TO_WAIT | Flag.RECEIVER_DUPLICATE).value
_MAX_BIGINT: Final = 2**63 - 1


class FailureBatchKey(NamedTuple):
    """The values that all failures of a batch share, in the order of the SQL parameters."""

    outcome: str
    category: str
    status: int | None
    retry_after_us: int | None
    flags: int
    location: str | None
    ambiguous: int
    cause: str | None
    """Why the deliveries become dead letters, or None if they are retried."""
    policy_version: int
    stack: str | None = None
    """The encoded stack of the exception."""


Failure = tuple[AttemptCompletion, int]
"""An outcome and its retry delay in microseconds."""


def group_failures(closings: Sequence[AttemptCompletion]) -> dict[FailureBatchKey, list[Failure]]:
    """Group failed attempts that have the same result, so that one statement can record each group.

    Failures that need more than an update of their own delivery, such as a response that blocks the destination, are
    left out and recorded one by one. Each group is in ``seq`` order, to avoid deadlocks.
    """
    failures = sorted((c for c in closings if c.outcome.kind in _FAILURES), key=itemgetter(0))
    if not failures or len({c.seq for c in closings}) < len(closings):  # outcomes of one delivery must stay in order
        return {}
    groups: defaultdict[tuple[object, ...], list[Failure]] = defaultdict(list)
    for completion in failures:
        lease, outcome = completion.lease, completion.outcome
        if outcome.writes is not None:
            continue
        if lease is None or blocks_destination(outcome) or not 0 <= (outcome.retry_after_us or 0) <= _MAX_BIGINT:
            continue
        if (policy := policies.get_cached(lease.policy_version)) is None:
            continue  # close_one loads it
        state = DeliverySnapshot(
            Disposition.LEASED,
            lease.attempt,
            lease.max_attempts,
            lease.deadline_at,
            ambiguous=lease.ambiguous,
            generation=lease.generation,
        )
        decision = decide(state, outcome, policy, lease.started_at, completion.u)
        cause, flags = decision.cause, decision.flags._value_
        # _SPECIAL flags mark attempts that were throttled, or that the receiver reported as duplicates.
        if cause is DeadLetterCause.AGE_EXHAUSTED or flags & _SPECIAL:  # a pause may have extended the deadline
            continue
        # Raw values and a plain tuple, because this runs for every failure.
        batch_key = (
            outcome.kind._value_,
            outcome.category._value_,
            outcome.status,
            outcome.retry_after_us,
            flags,
            outcome.location,
            int(decision.ambiguous),
            None if cause is None else cause._value_,
            lease.policy_version,
            outcome.stack,
        )
        decision.copy_to(completion.receipt)  # close_one replaces it if the statement skips the delivery
        groups[batch_key].append((completion, decision.delay_us))
    return {FailureBatchKey._make(batch_key): members for batch_key, members in groups.items()}


def report_dead_letters(closings: Sequence[AttemptCompletion], cause: str, now: int) -> None:
    """Log and announce the dead letters of a committed batch."""
    for completion in closings:
        if DEAD_LETTER_LOGGER.is_silent:
            break
        assert completion.lease is not None
        category, error = completion.outcome.category, completion.outcome.error
        last_result = category if error is None else f"{category} ({error})"
        DEAD_LETTER_LOGGER.log(
            completion.delivery_id,
            completion.lease.handler,
            cause,
            last_result,
            completion.has_failure_line,
            completion.lease.tenant,
            completion.lease.destination,
        )
    announce_all(DeadLetterRef(completion.delivery_id, completion.generation, now) for completion in closings)

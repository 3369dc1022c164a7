"""The retry rule: computes a delivery's next state from the outcome of an attempt.

The ledger calls :func:`decide` with the current row and the ledger's clock, so a worker's clock or stale reads cannot
affect the result. Outcomes recorded in bulk follow the same rule (``ledger/lifecycle/failure_batches.py``).
"""

import enum
from dataclasses import dataclass, replace
from typing import Final

from redrive.domain.delivery import (
    AFTER_SUCCESS,
    DeadLetterCause,
    DeliverySnapshot,
    Disposition,
    FailureReceipt,
    HoldReason,
)
from redrive.domain.effect import may_have_taken_effect
from redrive.domain.limits import blocks_destination
from redrive.domain.outcome import SUCCESS, UNCHARGED, Category, Flag, Outcome, OutcomeKind
from redrive.domain.policy import OnUnknown, ResolvedPolicy
from redrive.domain.units import MINUTE, SECOND

OWN_FAULTS_PER_ATTEMPT: Final = 20
"""Every 20th consecutive local fault counts as an attempt, so that a persistent fault exhausts the retry budget."""

MIN_DEFERRAL: Final = SECOND
"""Minimum delay after a snooze or a ``deferred`` or ``interrupted`` outcome, in microseconds."""

OWN_FAULT_DOUBLINGS: Final = 5
"""How many times the delay doubles during a local fault (to 32 s), so that a backlog is not retried every second."""

UNCOUNTED_FAULT_DOUBLINGS: Final = 8
"""The same (to 256 s) for a local fault that never counts as an attempt, and so may last for days."""

OUTAGE_WAIT_US: Final = MINUTE
"""Time for which a job's last attempt waits after an outage, so that a small retry budget outlasts a deploy."""

# Raw values, because operations on flags are slow and an outage calls these rules for every delivery.
_TOLD_TO_WAIT: Final = Flag.TOLD_TO_WAIT.value
_RULED_OUT: Final = Flag.RULED_OUT.value
_SNOOZED: Final = Flag.SNOOZED.value
_FINAL: Final = Flag.FINAL.value


class EntryKind(enum.Enum):
    """The kind of ledger entry that records a decision."""

    ATTEMPT = "attempt"
    DEFERRAL = "deferral"
    """Execution never started, so no attempt is counted."""
    EVIDENCE = "evidence"
    """A late result, stored alongside the attempt that the reaper recorded."""


@dataclass(frozen=True, slots=True)
class Decision:
    """The change to apply to a delivery.

    Attributes:
        attempt: Attempts used in the generation after this change.
        delay_us: For WAITING, the delay from now. For ``age_exhausted``, the delay that would have passed the deadline.
        cause: Set only when this decision dead-letters the delivery, so never for EVIDENCE.
        ambiguous: Whether an attempt may have taken effect without being confirmed or ruled out.
    """

    disposition: Disposition
    entry: EntryKind
    category: Category
    attempt: int
    delay_us: int = 0
    cause: DeadLetterCause | None = None
    hold: HoldReason = HoldReason.NONE
    ambiguous: bool = False
    flags: Flag = Flag.NONE

    def copy_to(self, receipt: FailureReceipt | None) -> None:
        """Fill in a failure's receipt, if it has one."""
        if receipt is not None:
            receipt.disposition, receipt.delay_us, receipt.cause = self.disposition, self.delay_us, self.cause
            receipt.is_counted = not self.flags._value_ & _TOLD_TO_WAIT


def decide(delivery: DeliverySnapshot, outcome: Outcome, policy: ResolvedPolicy, now: int, u: float) -> Decision:
    """Return the delivery's next state after ``outcome``. Never raises.

    ``now`` is Unix time in microseconds, and ``u`` is a uniform random number in [0, 1).

    - No retry is scheduled in the past, beyond the attempt or age limit, or after a permanent failure.
    - An attempt that never started does not count, except for every 20th consecutive local fault. A local
      fault with the flag ``TOLD_TO_WAIT`` never counts.
    - A throttled attempt is recorded but does not count, unless the policy has ``count_throttled``.
    - A request that a service never started does not count, but lengthens the backoff as if it did.
    - A job that its service may still be running waits until its timeout has passed.
    - A snoozed attempt never counts, and waits for the requested time without backoff or jitter.
    - A stop at a new checkpoint is a snooze without a wait. The ledger keeps its place in the queue.
    - A failure with the flag ``FINAL`` is treated as the last attempt.
    - A pending cancellation overrides every outcome except success.
    """
    if delivery.disposition is not Disposition.LEASED:
        return _decide_late_result(delivery, outcome)
    if outcome.kind in SUCCESS:
        disposition = AFTER_SUCCESS[outcome.kind]
        return Decision(disposition, EntryKind.ATTEMPT, outcome.category, delivery.attempt, flags=outcome.flags)
    if outcome.kind in UNCHARGED and not _counts_as_attempt(delivery, outcome):
        decision = _decide_deferral(delivery, outcome)
    else:
        decision = _decide_counted_attempt(delivery, outcome, policy, u)
    if (
        outcome.is_outage
        and decision.disposition is Disposition.WAITING
        and decision.attempt + 1 == delivery.max_attempts
    ):
        wait_us = min(OUTAGE_WAIT_US, policy.cap, (delivery.deadline_at - now) // 2)
        decision = replace(decision, delay_us=max(decision.delay_us, wait_us))
    if delivery.cancel_requested:
        return replace(decision, disposition=Disposition.CANCELLED, delay_us=0, cause=None, hold=HoldReason.NONE)
    if decision.disposition is Disposition.WAITING and now + decision.delay_us >= delivery.deadline_at:
        return replace(
            decision, disposition=Disposition.DEAD, cause=DeadLetterCause.AGE_EXHAUSTED, hold=HoldReason.NONE
        )
    return decision


def _counts_as_attempt(delivery: DeliverySnapshot, outcome: Outcome) -> bool:
    """Return whether an attempt that never started uses the retry budget anyway."""
    # Only local faults ever count. A pause, or waiting for a newer worker, may legitimately take a long time.
    own_fault = outcome.kind is OutcomeKind.DEFERRED and outcome.category is Category.OWN_FAULT
    may_count = not outcome.flags._value_ & _TOLD_TO_WAIT
    return own_fault and may_count and delivery.own_faults + 1 >= OWN_FAULTS_PER_ATTEMPT


def _deferral_delay(delivery: DeliverySnapshot, outcome: Outcome) -> int:
    """Return the delay after a deferral, which doubles with each consecutive local fault."""
    if outcome.category is not Category.OWN_FAULT:
        return MIN_DEFERRAL
    is_uncounted = bool(outcome.flags._value_ & _TOLD_TO_WAIT)
    max_doublings = UNCOUNTED_FAULT_DOUBLINGS if is_uncounted else OWN_FAULT_DOUBLINGS
    earlier_faults = max(delivery.own_faults, 0)
    factor: int = 2 ** min(earlier_faults, max_doublings)
    return MIN_DEFERRAL * factor


def _decide_deferral(delivery: DeliverySnapshot, outcome: Outcome) -> Decision:
    """Reschedule a delivery whose attempt never started, without counting the attempt."""
    disabled = outcome.category is Category.DESTINATION_DISABLED
    return Decision(
        Disposition.WAITING,
        EntryKind.DEFERRAL,
        outcome.category,
        delivery.attempt - 1,
        delay_us=_deferral_delay(delivery, outcome),
        hold=HoldReason.DESTINATION_DISABLED if disabled else HoldReason.NONE,
        ambiguous=delivery.ambiguous,
    )


def _decide_counted_attempt(
    delivery: DeliverySnapshot, outcome: Outcome, policy: ResolvedPolicy, jitter_sample: float
) -> Decision:
    """Schedule a retry if the outcome and retry budget allow it, otherwise dead-letter the delivery.

    An attempt flagged ``TOLD_TO_WAIT`` does not use the retry budget. A response that asks us to slow down, such as a
    429, sets that flag unless the policy has ``count_throttled``.
    """
    # A handler that raises Retry has used its attempt, and may rely on the attempt number increasing.
    throttled = blocks_destination(outcome) and not outcome.block_destination
    flags = outcome.flags | Flag.TOLD_TO_WAIT if throttled and not policy.count_throttled else outcome.flags
    is_uncounted = bool(flags._value_ & _TOLD_TO_WAIT)
    attempts_used = delivery.attempt - 1 if is_uncounted else delivery.attempt
    is_unknown = outcome.kind is OutcomeKind.UNKNOWN
    # An earlier attempt's effect stays possible until something confirms it or rules it out.
    ambiguous = may_have_taken_effect(outcome.kind, outcome.category) or (
        delivery.ambiguous and not flags._value_ & _RULED_OUT
    )
    cause: DeadLetterCause | None = None
    if outcome.kind is OutcomeKind.PERMANENT:
        cause = DeadLetterCause.PERMANENT
    elif is_unknown and policy.on_unknown is OnUnknown.HOLD:
        cause = DeadLetterCause.AMBIGUOUS
    elif (delivery.attempt >= delivery.max_attempts or flags._value_ & _FINAL) and not is_uncounted:
        if ambiguous and policy.on_unknown is not OnUnknown.RETRY:
            cause = DeadLetterCause.AMBIGUOUS
        elif outcome.category is Category.WORKER_LOST:
            cause = DeadLetterCause.WORKER_LOST
        else:
            cause = DeadLetterCause.ATTEMPTS_EXHAUSTED
    if cause is not None:
        return Decision(
            Disposition.DEAD,
            EntryKind.ATTEMPT,
            outcome.category,
            attempts_used,
            cause=cause,
            ambiguous=ambiguous,
            flags=flags,
        )
    # A replacement lacks the attempts that the replaced jobs used, and continues their backoff.
    inherited = 0 if delivery.generation else max(0, policy.max_attempts - delivery.max_attempts)
    delay_us = policy.delay(inherited + delivery.attempt + delivery.unstarted, jitter_sample, outcome.retry_after_us)
    if outcome.may_be_running:
        delay_us = max(delay_us, outcome.retry_after_us or 0)
    if flags._value_ & _SNOOZED:
        delay_us = 0 if outcome.category is Category.SHUTDOWN else max(outcome.retry_after_us or 0, MIN_DEFERRAL)
    return Decision(
        Disposition.WAITING,
        EntryKind.ATTEMPT,
        outcome.category,
        attempts_used,
        delay_us=delay_us,
        ambiguous=ambiguous,
        flags=flags,
    )


def _decide_late_result(delivery: DeliverySnapshot, outcome: Outcome) -> Decision:
    """Decide a delivery's state when a worker reports a result after the ledger has already ended that attempt.

    The result must have the latest fencing token, which means that no newer attempt has started.
    """
    # Accept a late success while the delivery is waiting, since retrying would duplicate the effect.
    accepted = delivery.disposition is Disposition.WAITING and outcome.kind in SUCCESS
    return Decision(
        AFTER_SUCCESS[outcome.kind] if accepted else delivery.disposition,
        EntryKind.EVIDENCE,
        outcome.category,
        delivery.attempt,
        ambiguous=delivery.ambiguous and not accepted,
        flags=outcome.flags | Flag.LATE,
    )

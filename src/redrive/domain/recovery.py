"""Eligibility rules and retry budgets for replaying dead letters."""

import enum
from collections.abc import Sequence
from typing import Final, NamedTuple

from redrive.domain.effect import Ambiguity, AttemptRecord, EffectVerdict, raised_unlisted, replay_needs_no_check
from redrive.domain.handlers import runs_user_code
from redrive.domain.outcome import Flag
from redrive.domain.policy import OnUnknown, ResolvedPolicy

MAX_GENERATIONS: Final = 3
"""Maximum number of replays per delivery, unless an admin overrides it."""
DEFAULT_REPLAY_ATTEMPTS: Final = 3
"""Attempts per replay, unless the policy allows fewer. Kept low so that a repeated failure shows quickly."""
CORRECTION_KEY_PREFIX: Final = "redrive/corrected/"
"""Prefix of the key of a corrected job or event."""
CHECKPOINT_DROPPED: Final = (
    "the job has partly run: a correction drops its checkpoint and starts from the beginning, "
    "whereas a replay continues from the checkpoint"
)
"""The warning before the correction of a job that has saved a checkpoint."""


class RecoveryOption(enum.StrEnum):
    """The option without which a recovery leaves out a dead letter. The value is the end of a printed command."""

    NONE = ""
    INCLUDE_RETRYABLE = " --include-retryable"
    ALLOW_IN_DOUBT = " --allow-in-doubt"

    @classmethod
    def in_command(cls, command: str | None) -> RecoveryOption:
        """Return the option in the command of a delivery's explanation, which also reaches remote clients."""
        return next(option for option in reversed(cls) if option in (command or ""))


class ExclusionReason(enum.StrEnum):
    """The reason a delivery is excluded from a replay."""

    APPLIED = "applied"
    """The delivery took effect, so a replay would duplicate it."""
    IN_DOUBT = "in_doubt"
    """The delivery may have taken effect, and a duplicate could not be detected."""
    ELSEWHERE = "elsewhere"
    """The delivery is already in another active replay plan."""
    DESTINATION_DISABLED = "destination_disabled"
    """The delivery's destination is disabled."""
    PAUSED = "paused"
    """A pause applies to the delivery."""
    GENERATIONS_SPENT = "generations_spent"
    """The delivery has reached the maximum number of replays."""
    NO_WORKER = "no_worker"
    """Workers are running, but none supports the delivery's handler and payload version."""
    UNDER_WAY = "under_way"
    """The requested delivery is still waiting or running."""
    DELIVERED = "delivered"
    """The requested delivery has already been delivered."""
    EXPIRED = "expired"
    """The requested job had not started by its ``expires``."""
    CLOSED = "closed"
    """The requested delivery was cancelled, resolved, or deleted by ledger retention."""
    POSSIBLE_COPY = "possible_copy"
    """The message may have been imported twice. To replay it, select it by ID or by its category."""
    TASK_EXPIRED = "task_expired"
    """The imported Celery task has expired, so Celery would discard it."""
    UNKNOWN_ORIGIN = "unknown_origin"
    """The imported message failed in a queue that is unknown or not configured."""
    DESTINATION_REMOVED = "destination_removed"
    """The delivery's destination was removed."""
    NOT_DELIVERED = "not_delivered"
    """The delivery requested for a resend has not been delivered, or an earlier resend of it is a dead letter."""
    UNSUBSCRIBED = "unsubscribed"
    """The destination of a resend, or a customer's endpoint, does not subscribe to the event type."""
    ALREADY_SENT = "already_sent"
    """The destination of a backfill already has a delivery of the event."""
    ALREADY_RECEIVED = "already_received"
    """The URL of a backfill's destination has received the event through another destination, or is about to."""
    NOT_DUE = "not_due"
    """The event is delayed, and a backfill would send it early."""
    PAYLOAD_DELETED = "payload_deleted"
    """The payload of the event to resend was erased, or deleted by ledger retention."""
    IN_FLOW = "in_flow"
    """The job is part of a BullMQ flow, and a copy would run outside that flow."""
    NOT_IMPORTED = "not_imported"
    """The dead letter was not imported from a broker, so it cannot be replayed to another queue."""
    TOO_LARGE = "too_large"
    """The message's body exceeds the size limit of the queue to which it would be replayed."""
    ARGUMENTS_NOT_STORED = "arguments_not_stored"
    """The arguments of the captured Celery task could not be stored faithfully."""
    NO_CELERY_SENDER = "no_celery_sender"
    """Workers are running, but none has loaded the Celery application that can send the captured task."""
    MAY_BE_QUEUED = "may_be_queued"
    """The broker may still hold the Celery task or its last replay. To replay it anyway, select it by ID."""
    BATCH_CANCELLED = "batch_cancelled"
    """The job is a member of a batch that was cancelled."""
    DUPLICATE = "duplicate"
    """The Celery task or BullMQ job is, or was, replayed through another of its dead letters."""
    POSSIBLE_DUPLICATE = "possible_duplicate"
    """A different message with the Celery task's name and ID is, or was, replayed. To replay both, select it by ID."""
    WAS_HELD = "was_held"
    """The delivery was on hold when it became a dead letter. To replay it, select it by ID."""


class ReplayEligibility(NamedTuple):
    """The facts that determine whether a dead letter can be replayed."""

    effect: str
    """A :class:`~redrive.domain.effect.EffectVerdict`."""
    generation: int
    elsewhere: bool = False
    disabled: bool = False
    paused: bool = False
    served: bool = True
    """Whether a live worker supports the handler and payload version. Also True if no worker is running."""
    recognised: bool = True
    """Whether a duplicate can be detected. True for webhooks, which carry their ID, and for idempotent handlers."""
    obstacle: ExclusionReason | None = None
    """The reason that the delivery cannot return to its queue or destination, if any."""
    ambiguity: str | None = None
    attempts: Sequence[AttemptRecord] = ()
    """The delivery's attempts. Needed only if ``ambiguity`` is ``exception`` or ``idempotent``."""
    was_held: bool = False
    """Whether the delivery was on hold when it died, and the selection does not name its ID."""


def detects_duplicates(handler: str, ambiguity: str | None) -> bool:
    """Return ``ReplayEligibility.recognised`` for a delivery that was not imported."""
    return not runs_user_code(handler) or ambiguity == Ambiguity.IDEMPOTENT


def recovery_option(facts: ReplayEligibility, policy: ResolvedPolicy) -> RecoveryOption:
    """Return the option that a dead letter needs. Previews and printed commands both follow this rule.

    A delivery that may have taken effect needs none if its policy uses a confirm function, if its policy retries
    unknown outcomes and a duplicate is detected, or if it only stopped at checkpoints. If its policy repeats attempts,
    a job that only raised exceptions is retryable, and needs no option if ``retry_on`` lists none of them. Others need
    a manual check, because a job could charge a card twice.
    """
    if facts.effect != EffectVerdict.IN_DOUBT or policy.on_unknown is OnUnknown.CONFIRM:
        return RecoveryOption.NONE
    retries_unknown, attempts = policy.on_unknown is OnUnknown.RETRY, facts.attempts
    may_repeat = (
        retries_unknown and policy.max_attempts > 1 and not any(attempt.flags & Flag.FINAL for attempt in attempts)
    )
    if (retries_unknown and facts.recognised) or replay_needs_no_check(
        facts.ambiguity, attempts, may_repeat=may_repeat
    ):
        return RecoveryOption.NONE
    is_retryable = facts.ambiguity == Ambiguity.EXCEPTION and may_repeat and not any(map(raised_unlisted, attempts))
    return RecoveryOption.INCLUDE_RETRYABLE if is_retryable else RecoveryOption.ALLOW_IN_DOUBT


def exclusion_reason(
    facts: ReplayEligibility, policy: ResolvedPolicy, *, allow_in_doubt: bool = False, most: int = MAX_GENERATIONS
) -> ExclusionReason | None:
    """Return the reason to exclude a dead letter from a replay plan, or None if it is eligible.

    ``allow_in_doubt`` states that the user passed the :func:`recovery_option`. ``most`` is the maximum number of
    replays per delivery.
    """
    if facts.effect == EffectVerdict.APPLIED:
        return ExclusionReason.APPLIED
    if facts.elsewhere:
        return ExclusionReason.ELSEWHERE
    if facts.obstacle is not None:
        return facts.obstacle
    if facts.was_held:
        return ExclusionReason.WAS_HELD
    if not allow_in_doubt and recovery_option(facts, policy) is not RecoveryOption.NONE:
        return ExclusionReason.IN_DOUBT
    if facts.disabled:
        return ExclusionReason.DESTINATION_DISABLED
    if facts.paused:
        return ExclusionReason.PAUSED
    if facts.generation >= most:
        return ExclusionReason.GENERATIONS_SPENT
    return None if facts.served else ExclusionReason.NO_WORKER


def replay_budget(policy: ResolvedPolicy, now: int, attempts: int = DEFAULT_REPLAY_ATTEMPTS) -> tuple[int, int]:
    """Return (maximum attempts, deadline in microseconds) for a replay that starts at ``now``."""
    return min(attempts, policy.max_attempts), now + policy.max_age

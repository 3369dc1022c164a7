"""Determines from a delivery's attempts and late results whether it may already have taken effect."""

import enum
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple, Protocol

from redrive.domain.outcome import SUCCESS, Category, Flag, OutcomeKind

GATEWAY_STATUSES: Final = frozenset({502, 504, 520, 522, 524, 527, 598, 599})
"""Statuses from a gateway that may have forwarded the request: RFC 9110, Cloudflare (52x) and proxy timeouts (59x).
Cloudflare's 521, 523, 525, 526 and 530 mean that the request was not forwarded.
"""
AMBIGUOUS_STATUSES: Final = frozenset({301, 302, 303, 500, 503}) | GATEWAY_STATUSES
"""HTTP statuses that can occur after the receiver has processed the request.

- 500: the receiver may have crashed afterwards.
- 503: a router may have timed out waiting for it (Heroku's H12, Envoy).
- 301 to 303: a redirect to a result page, as after a form (RFC 9110, 15.4). 307 and 308 are excluded because they ask
  for the request to be repeated.
- Gateway statuses: older versions stored some of them as ordinary retryable failures.
"""
_UNAVAILABLE: Final = 503
AMBIGUOUS_FLAGS: Final = Flag.LATE | Flag.RECEIVER_DUPLICATE
"""Flags that make a failed attempt ambiguous: it was recorded late, or the receiver reported a duplicate."""


class EffectVerdict(enum.StrEnum):
    """Whether a delivery has taken effect. The values are public."""

    NONE = "none"
    """No attempt can have taken effect, so a replay is safe."""
    IN_DOUBT = "in_doubt"
    """An attempt may have taken effect, and this has not been confirmed or ruled out."""
    APPLIED = "applied"
    """The delivery took effect, so a replay would duplicate it."""


class Ambiguity(enum.StrEnum):
    """The reason that a delivery may have taken effect, from most to least serious. The values are public."""

    NO_RESPONSE = "no_response"
    """The result was lost, as after a timeout, a gateway error or a worker crash. The work may well have succeeded."""
    IMPORTED = "imported"
    """The message failed in another system, whose attempts are unknown."""
    EXCEPTION = "exception"
    """The handler raised an exception, possibly after a side effect."""
    ERROR_RESPONSE = "error_response"
    """The receiver reported a failure, such as HTTP 500, possibly after a side effect."""
    CHECKPOINT = "checkpoint"
    """The job stopped at a checkpoint. A replay continues from there, but a correction repeats the finished steps."""
    IDEMPOTENT = "idempotent"
    """The handler is declared idempotent, so a duplicate is harmless."""


AMBIGUITY_TEXT: Final[Mapping[str, str]] = {
    Ambiguity.NO_RESPONSE: "the result was lost, so the work may well have succeeded",
    Ambiguity.IMPORTED: "the queue's consumer may have processed the message",
    Ambiguity.EXCEPTION: "the handler may have made changes before it raised",
    Ambiguity.ERROR_RESPONSE: "the receiver returned an error, so the work probably failed but may have been done",
    Ambiguity.CHECKPOINT: "the job has partly run, and continues from its checkpoint if it runs again",
    Ambiguity.IDEMPOTENT: "the handler is idempotent, so a duplicate is harmless",
}


class AttemptRecord(NamedTuple):
    """The recorded result of one attempt."""

    generation: int
    number: int
    outcome: str
    category: str
    flags: int = 0
    status: int | None = None
    idempotent: bool = False
    """Whether the handler was declared idempotent for this attempt, and still is."""


class Effect(NamedTuple):
    """Whether a delivery took effect, and which of its attempts have an unknown outcome.

    ``open`` lists those attempts in order, as (replay generation, attempt number) pairs.
    """

    verdict: EffectVerdict
    open: tuple[tuple[int, int], ...] = ()


def may_have_taken_effect(outcome: str, category: str) -> bool:
    """Return whether a failed attempt may still have taken effect.

    This includes unhandled exceptions: the handler may have charged a card before raising. Retries use this rule.
    Replays use the stricter :func:`leaves_open`, which also treats a 500 as ambiguous.
    """
    unclassified = outcome == OutcomeKind.RETRYABLE and category == Category.HANDLER_ERROR
    return unclassified or outcome == OutcomeKind.UNKNOWN


def raised_unlisted(attempt: AttemptRecord) -> bool:
    """Return whether an exception ended the job at once, as one that ``retry_on`` does not list does."""
    return attempt.outcome == OutcomeKind.PERMANENT and attempt.category == Category.HANDLER_ERROR


class _Ending(Protocol):
    @property
    def category(self) -> str: ...
    @property
    def flags(self) -> int: ...


def stopped_at_checkpoint(attempt: _Ending) -> bool:
    """Return whether a shutdown ended the attempt at a new checkpoint, so that the job has partly run."""
    return attempt.category == Category.SHUTDOWN and bool(attempt.flags & Flag.SNOOZED)


def leaves_open(attempt: AttemptRecord) -> bool:
    """Return whether a failed attempt may have taken effect, so that replaying the delivery could duplicate it."""
    return (
        may_have_taken_effect(attempt.outcome, attempt.category)
        or raised_unlisted(attempt)
        or attempt.status in AMBIGUOUS_STATUSES
        or bool(attempt.flags & AMBIGUOUS_FLAGS)
    )


def open_attempts(attempts: Iterable[AttemptRecord]) -> list[AttemptRecord]:
    """Return the unsuccessful attempts that may have taken effect, except those that a confirm function has ruled out.

    Keep in sync with the SQL version, ``redrive.ledger.queries.filters.in_doubt``.
    """
    remaining: list[AttemptRecord] = []
    for attempt in attempts:
        if attempt.flags & Flag.RULED_OUT:
            remaining.clear()
        if leaves_open(attempt) or stopped_at_checkpoint(attempt):
            remaining.append(attempt)
    return remaining


def only_raised_unlisted(ambiguity: str | None, attempts: Iterable[AttemptRecord]) -> bool:
    """Return whether a job is in doubt only because of exceptions that ``retry_on`` does not list."""
    remaining = open_attempts(attempts) if ambiguity in (Ambiguity.EXCEPTION, Ambiguity.IDEMPOTENT) else []
    return bool(remaining) and all(
        raised_unlisted(attempt) and not attempt.flags & AMBIGUOUS_FLAGS for attempt in remaining
    )


def replay_needs_no_check(ambiguity: str | None, attempts: Iterable[AttemptRecord], *, may_repeat: bool = True) -> bool:
    """Return whether a job only stopped at checkpoints, or raised exceptions that ``retry_on`` does not list.

    The exceptions need a check unless the job ``may_repeat``, meaning that its policy runs it again after a crash.
    """
    remaining = open_attempts(attempts) if ambiguity in (Ambiguity.EXCEPTION, Ambiguity.IDEMPOTENT) else []
    failures = [attempt for attempt in remaining if leaves_open(attempt)]
    only_stopped = ambiguity == Ambiguity.CHECKPOINT or bool(remaining and not failures)
    return only_stopped or (may_repeat and only_raised_unlisted(ambiguity, failures))


def ambiguity_of(attempts: Iterable[AttemptRecord], *, imported: bool = False) -> Ambiguity | None:
    """Return the most serious reason that any of a delivery's attempts may have taken effect, or None."""
    reasons = set(map(_ambiguity_reason, open_attempts(attempts)))
    if imported:
        reasons.add(Ambiguity.IMPORTED)
    return next((reason for reason in Ambiguity if reason in reasons), None)


def is_only_unavailable(attempts: Iterable[AttemptRecord]) -> bool:
    """Return whether every attempt that may have taken effect got a plain 503, which rarely follows any processing."""
    return all(
        attempt.status == _UNAVAILABLE and _ambiguity_reason(attempt) is Ambiguity.ERROR_RESPONSE
        for attempt in attempts
        if leaves_open(attempt)
    )


def _ambiguity_reason(attempt: AttemptRecord) -> Ambiguity:
    """Classify why a failed attempt may still have taken effect."""
    if attempt.idempotent:
        return Ambiguity.IDEMPOTENT
    if attempt.outcome == OutcomeKind.UNKNOWN or attempt.status in GATEWAY_STATUSES or attempt.flags & AMBIGUOUS_FLAGS:
        return Ambiguity.NO_RESPONSE
    if stopped_at_checkpoint(attempt):
        return Ambiguity.CHECKPOINT
    return Ambiguity.EXCEPTION if attempt.status is None else Ambiguity.ERROR_RESPONSE


def assess_effect(attempts: Iterable[AttemptRecord], *, reported: bool = False, imported: bool = False) -> Effect:
    """Determine whether a delivery took effect, given its attempts in chronological order.

    ``reported`` means that a success arrived too late to change the state. A confirm function that finds no effect
    rules out all earlier attempts, but not the one that follows it. ``imported`` means that the delivery failed in
    another system, whose attempts are unknown.
    """
    history = list(attempts)
    unknown_attempts = [(attempt.generation, attempt.number) for attempt in open_attempts(history)]
    if reported or any(attempt.outcome in SUCCESS for attempt in history):
        return Effect(EffectVerdict.APPLIED)
    return (
        Effect(EffectVerdict.IN_DOUBT, tuple(unknown_attempts))
        if unknown_attempts or imported
        else Effect(EffectVerdict.NONE)
    )

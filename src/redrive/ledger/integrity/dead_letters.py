"""Pure checks of a dead letter against the attempts that it summarizes."""

from collections.abc import Iterator, Mapping, Sequence

from redrive.domain.delivery import DeadLetterCause, DeadLetterState
from redrive.domain.outcome import Flag, OutcomeKind
from redrive.ledger.tables.history import DeadLetter, DeliveryRecord, Generation, RuleViolation, StoredAttempt


def find_mismatches(
    letter: DeadLetter,
    grant: Generation,
    facts: DeliveryRecord,
    attempts: Sequence[StoredAttempt],
    said: Mapping[str, object],
    *,
    brought_back: bool,
) -> Iterator[RuleViolation]:
    """Yield the mismatches between a dead letter and the delivery history that led to it.

    ``grant`` is the retry budget of the run that failed, and ``said`` has additional expected field values.
    ``brought_back`` is true if the delivery was replayed afterwards and that replay was not undone.
    """
    expected: dict[str, object] = {
        "handler": facts.handler,
        "tenant": facts.tenant,
        "scope": facts.scope,
        "destination": facts.destination,
        "attempts": len(attempts),
        "first_at": min((attempt.started_at for attempt in attempts), default=None),
        "last_at": max((attempt.ended_at for attempt in attempts), default=None),
        "policy_version": grant.policy_version,
        **said,
    }
    for name, value in expected.items():
        if getattr(letter, name) != value:
            yield RuleViolation(
                "dead_letter", f"{name} is {getattr(letter, name)!r}, but the history implies {value!r}"
            )
    is_exhausted = count_charged_attempts(attempts) == grant.max_attempts or any(
        attempt.flags & Flag.FINAL for attempt in attempts[-1:]
    )
    is_permanent = bool(attempts) and attempts[-1].outcome == OutcomeKind.PERMANENT
    is_consistent = {
        DeadLetterCause.ATTEMPTS_EXHAUSTED: is_exhausted,
        DeadLetterCause.WORKER_LOST: is_exhausted,
        DeadLetterCause.PERMANENT: is_permanent,
        DeadLetterCause.AMBIGUOUS: bool(letter.ambiguous),
        DeadLetterCause.AGE_EXHAUSTED: not is_permanent,
        DeadLetterCause.IMPORTED: not attempts and grant.generation == 0 and bool(letter.ambiguous),
    }
    if not is_consistent.get(letter.cause, False):  # type: ignore[call-overload]
        yield RuleViolation("dead_letter", f"the attempts are inconsistent with the cause {letter.cause}")
    if letter.state == (DeadLetterState.OPEN if brought_back else DeadLetterState.REDRIVEN):
        verb = "was" if brought_back else "was not"
        yield RuleViolation("dead_letter", f"the dead letter is {letter.state}, but its delivery {verb} replayed")


def count_charged_attempts(attempts: Sequence[StoredAttempt]) -> int:
    """Count the attempts that use up the retry budget, which excludes rate-limited ones."""
    return sum(not attempt.flags & Flag.TOLD_TO_WAIT for attempt in attempts)

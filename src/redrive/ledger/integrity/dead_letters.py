"""Pure checks of a dead letter against the attempts that it summarizes."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from redrive.domain.delivery import DeadLetterCause, DeadLetterState
from redrive.domain.outcome import Flag, OutcomeKind
from redrive.ledger.tables.history import DeadLetter, DeliveryRecord, Generation, RuleViolation, StoredAttempt


def borne_out(
    letter: DeadLetter,
    grant: Generation,
    facts: DeliveryRecord,
    attempts: Sequence[StoredAttempt],
    said: Mapping[str, object],
    *,
    brought_back: bool,
) -> Iterator[RuleViolation]:
    """Yield the mismatches between a dead letter and the delivery history that led to it.

    ``said`` has additional expected field values. ``brought_back`` is true if a later generation exists and was not
    withdrawn.
    """
    want: dict[str, object] = {
        "handler": facts.handler,
        "tenant": facts.tenant,
        "scope": facts.scope,
        "destination": facts.destination,
        "attempts": len(attempts),
        "first_at": min((a.started_at for a in attempts), default=None),
        "last_at": max((a.ended_at for a in attempts), default=None),
        "policy_version": grant.policy_version,
        **said,
    }
    for name, value in want.items():
        if getattr(letter, name) != value:
            yield RuleViolation(
                "dead_letter", f"{name} is {getattr(letter, name)!r}, but the history implies {value!r}"
            )
    spent = counted(attempts) == grant.max_attempts or any(a.flags & Flag.FINAL for a in attempts[-1:])
    permanent = bool(attempts) and attempts[-1].outcome == OutcomeKind.PERMANENT
    believable = {
        DeadLetterCause.ATTEMPTS_EXHAUSTED: spent,
        DeadLetterCause.WORKER_LOST: spent,
        DeadLetterCause.PERMANENT: permanent,
        DeadLetterCause.AMBIGUOUS: bool(letter.ambiguous),
        DeadLetterCause.AGE_EXHAUSTED: not permanent,
        DeadLetterCause.IMPORTED: not attempts and grant.generation == 0 and bool(letter.ambiguous),
    }
    if not believable.get(letter.cause, False):  # type: ignore[call-overload]
        yield RuleViolation("dead_letter", f"the attempts are inconsistent with the cause {letter.cause}")
    if letter.state == (DeadLetterState.OPEN if brought_back else DeadLetterState.REDRIVEN):
        back = "was" if brought_back else "was not"
        yield RuleViolation("dead_letter", f"the dead letter is {letter.state}, but its delivery {back} replayed")


def counted(attempts: Sequence[StoredAttempt]) -> int:
    """Count the attempts that use up the retry budget, which excludes rate-limited ones."""
    return sum(not a.flags & Flag.TOLD_TO_WAIT for a in attempts)

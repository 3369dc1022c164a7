"""What a dead letter says, held against the attempts that it tells of. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from redrive.domain.delivery import Cause, DeadLetterState
from redrive.domain.outcome import Flag, OutcomeKind
from redrive.ledger.tables.history import Attempt, DeadLetter, Facts, Finding, Generation


def borne_out(
    letter: DeadLetter,
    grant: Generation,
    facts: Facts,
    attempts: Sequence[Attempt],
    said: Mapping[str, object],
    *,
    brought_back: bool,
) -> Iterator[Finding]:
    """Findings about the dead letter of one generation. ``said`` is what else is known of it; ``brought_back``: a later
    generation was attempted, or may be.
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
            yield Finding("dead_letter", f"{name} is {getattr(letter, name)!r}, the entries say {value!r}")
    spent = counted(attempts) == grant.max_attempts
    permanent = bool(attempts) and attempts[-1].outcome == OutcomeKind.PERMANENT
    believable = {
        Cause.ATTEMPTS_EXHAUSTED: spent,
        Cause.WORKER_LOST: spent,
        Cause.PERMANENT: permanent,
        Cause.AMBIGUOUS: bool(letter.ambiguous),
        Cause.AGE_EXHAUSTED: not permanent,
    }
    if not believable.get(letter.cause, False):  # type: ignore[call-overload]
        yield Finding("dead_letter", f"the attempts do not bear out the cause {letter.cause}")
    if letter.state == (DeadLetterState.OPEN if brought_back else DeadLetterState.REDRIVEN):
        back = "was" if brought_back else "was not"
        yield Finding("dead_letter", f"it is {letter.state}, and its delivery {back} brought back")


def counted(attempts: Sequence[Attempt]) -> int:
    """How many of them the budget counts: not those that were told to wait."""
    return sum(not a.flags & Flag.TOLD_TO_WAIT for a in attempts)

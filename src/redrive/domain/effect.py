"""Whether the effect of a delivery may exist already: the one rule for whoever is to do its work again.

It is read from what the attempts showed and from reports that came too late to count. Pure.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable
from typing import Final, NamedTuple

from redrive.domain.outcome import SUCCESS, Category, Flag, OutcomeKind

GATEWAY_STATUSES: Final = frozenset({502, 504, 520, 522, 524, 527, 598, 599})
"""Statuses from a gateway that may have forwarded the request: RFC 9110, Cloudflare (52x) and proxy timeouts (59x).
Cloudflare's 521, 523, 525, 526 and 530 mean that the request was not forwarded.
"""
UNSURE_STATUSES: Final = frozenset({301, 302, 303, 500, 503}) | GATEWAY_STATUSES
"""HTTP statuses that may come after a receiver has acted: 500 where it raised behind the effect, 503 from a router that
would not wait for it (Heroku's H12, Envoy), 301 to 303 where it leads on to a page, as after a form (RFC 9110, 15.4).
307 and 308 ask for the same request elsewhere. Gateway statuses are included because older releases stored some of
them as ordinary retryable failures.
"""
TELLING: Final = Flag.LATE | Flag.RECEIVER_DUPLICATE
"""Flags of a failed attempt that leave its effect open: it was recorded too late to prove anything, or the receiver had
seen the delivery before, as it said.
"""


class Verdict(enum.StrEnum):
    """What is known of an effect. Exported by value."""

    NONE = "none"
    """No attempt can have taken effect: the work may be done again."""
    IN_DOUBT = "in_doubt"
    """An attempt may have taken effect, and nobody has confirmed it or ruled it out."""
    APPLIED = "applied"
    """It is there: doing the work again does it twice."""


class Tried(NamedTuple):
    """What one attempt showed."""

    generation: int
    number: int
    outcome: str
    category: str
    flags: int = 0
    status: int | None = None


class Effect(NamedTuple):
    """A verdict, and the attempts that leave it open: (generation, number), in their order."""

    verdict: Verdict
    open: tuple[tuple[int, int], ...] = ()


def may_have_acted(outcome: str, category: str) -> bool:
    """Whether an attempt that ended so, and did not succeed, may have taken effect all the same.

    An exception that nobody classified says nothing of what its handler did before: it may have charged the card.
    Retries use this rule; redrives use the stricter :func:`leaves_open`, which also doubts a 500.
    """
    unclassified = outcome == OutcomeKind.RETRYABLE and category == Category.HANDLER_ERROR
    return unclassified or outcome == OutcomeKind.UNKNOWN


def leaves_open(attempt: Tried) -> bool:
    """Whether an attempt that did not succeed leaves open whether it took effect.

    ``redrive.ledger.queries.filters.in_doubt`` is the same in SQL.
    """
    return (
        may_have_acted(attempt.outcome, attempt.category)
        or attempt.status in UNSURE_STATUSES
        or bool(attempt.flags & TELLING)
    )


def judge(attempts: Iterable[Tried], *, reported: bool = False) -> Effect:
    """What is known of a delivery's effect after ``attempts``, in their order.

    ``reported``: a success was reported too late to count. A confirm function that finds no effect rules out all that
    was tried before; the attempt that follows it is judged for itself.
    """
    doubtful: list[tuple[int, int]] = []
    for attempt in attempts:
        if attempt.outcome in SUCCESS:
            reported = True
        if attempt.flags & Flag.RULED_OUT:
            doubtful.clear()
        if leaves_open(attempt):
            doubtful.append((attempt.generation, attempt.number))
    if reported:
        return Effect(Verdict.APPLIED)
    return Effect(Verdict.IN_DOUBT, tuple(doubtful)) if doubtful else Effect(Verdict.NONE)

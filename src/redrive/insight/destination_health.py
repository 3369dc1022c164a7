"""What a destination answered lately: since when it fails, and how its attempts ended over time."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from redrive.domain.outcome import SUCCESS, OutcomeKind
from redrive.domain.units import MINUTE
from redrive.ledger.records import Record
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

IN_A_ROW: Final = 5
"""A destination fails once so many attempts in a row have; or two, where none of those looked at succeeded."""

_DRAWN_US: Final = tuple(MINUTE * minutes for minutes in (6, 36, 180, 1_440))
"""Times that are drawn, if no longer one is needed: of 36 parts each is 10 s, 1 min, 5 min or 40 min."""


class Ended(NamedTuple):
    """One attempt, as ``overview_attempts`` has it."""

    at: int
    outcome: str
    category: str
    status: int | None
    duration_us: int
    worker: int | None


@dataclass(frozen=True, slots=True)
class Answers(Record):
    """What the last attempts at a destination showed."""

    looked: int
    """How many attempts were looked at."""
    succeeded_at: int | None
    """The last success among them."""
    failing_since_at: int | None
    """The first failure after it, where enough followed one another; None: it works."""
    last_failure_at: int | None
    category: str | None
    """Of most failures since then, with their status."""
    status: int | None
    workers: int
    """How many workers saw that."""
    most_us: int | None = None
    """95 of 100 attempts took no longer."""


@dataclass(frozen=True, slots=True)
class Slice(Record):
    """How attempts ended within a part of the time that is looked at."""

    at: int
    """Its beginning."""
    succeeded: int
    failed: int
    in_doubt: int
    median_us: int | None
    most_us: int | None
    """95 of 100 took no longer."""


def ended(tx: Tx, destination: str, deliveries: int, since: int) -> list[Ended]:
    """Attempts of a destination's newest and most recently replayed deliveries, in the order in which they ended."""
    rows = tx.rows(sql("overview_attempts"), (destination, deliveries, since))
    return sorted(map(Ended._make, rows), key=lambda one: one.at)


def answers(attempts: Sequence[Ended]) -> Answers:
    """What they show, taken together."""
    last = next((index for index in range(len(attempts) - 1, -1, -1) if attempts[index].outcome in SUCCESS), None)
    failed = attempts if last is None else attempts[last + 1 :]
    enough = len(failed) >= IN_A_ROW or (last is None and len(failed) > 1)
    most = Counter((one.category, one.status) for one in failed).most_common(1)
    category, status = most[0][0] if most else (None, None)
    return Answers(
        looked=len(attempts),
        succeeded_at=None if last is None else attempts[last].at,
        failing_since_at=failed[0].at if enough else None,
        last_failure_at=failed[-1].at if failed else None,
        category=category,
        status=status,
        workers=len({one.worker for one in failed}),
        most_us=_most(sorted(one.duration_us for one in attempts)),
    )


def drawn(attempts: Sequence[Ended], now: int, failing_since_at: int | None, most_us: int) -> int:
    """How long a time to draw: the shortest that has these attempts, or shows when they began to fail."""
    first = attempts[0].at if attempts else now - most_us
    if failing_since_at is not None:
        first = max(first, failing_since_at - (now - failing_since_at) // 2)
    return min(next((one for one in _DRAWN_US if one >= now - first), most_us), most_us)


def slices(attempts: Sequence[Ended], since: int, until: int, count: int) -> tuple[Slice, ...]:
    """The same attempts in ``count`` equal parts of the time between."""
    width = max(1, -(-(until - since) // count))
    parts: list[list[Ended]] = [[] for _ in range(count)]
    for one in attempts:
        if since <= one.at:
            parts[min((one.at - since) // width, count - 1)].append(one)
    return tuple(_slice(since + index * width, part) for index, part in enumerate(parts))


def _slice(at: int, part: Sequence[Ended]) -> Slice:
    good = sum(one.outcome in SUCCESS for one in part)
    unsure = sum(one.outcome == OutcomeKind.UNKNOWN for one in part)
    took = sorted(one.duration_us for one in part)
    return Slice(
        at=at,
        succeeded=good,
        failed=len(part) - good - unsure,
        in_doubt=unsure,
        median_us=took[len(took) // 2] if took else None,
        most_us=_most(took),
    )


def _most(took: Sequence[int]) -> int | None:
    """What 95 of 100 stay below, of times in order."""
    return took[min(len(took) - 1, len(took) * 95 // 100)] if took else None

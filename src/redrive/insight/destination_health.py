"""Destination health from recent attempts: when failures began, and outcomes over time."""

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
"""Consecutive failures that mark a destination as failing. Two are enough if the sample has no success."""

_CHART_RANGES_US: Final = tuple(MINUTE * minutes for minutes in (6, 36, 180, 1_440))
"""Preferred chart ranges. With 36 buckets, each bucket is 10 s, 1 min, 5 min or 40 min."""


class FinishedAttempt(NamedTuple):
    """A finished attempt: one row of the ``overview_attempts`` query."""

    at: int
    outcome: str
    category: str
    status: int | None
    duration_us: int
    worker: int | None


@dataclass(frozen=True, slots=True)
class ResponseSummary(Record):
    """A summary of a destination's recent attempts."""

    looked: int
    """Number of attempts in the sample."""
    succeeded_at: int | None
    """Time of the last success in the sample."""
    failing_since_at: int | None
    """Time of the first failure after the last success, or None if too few consecutive attempts failed."""
    last_failure_at: int | None
    category: str | None
    """The most common failure category since the last success. ``status`` is its HTTP status."""
    status: int | None
    workers: int
    """Number of workers that saw failures since the last success."""
    most_us: int | None = None
    """95th percentile of attempt duration, in microseconds."""


@dataclass(frozen=True, slots=True)
class TimeBucket(Record):
    """Attempt outcomes in one time bucket."""

    at: int
    """Start of the bucket."""
    succeeded: int
    failed: int
    in_doubt: int
    median_us: int | None
    most_us: int | None
    """95th percentile of attempt duration, in microseconds."""


def ended(tx: Tx, destination: str, deliveries: int, since: int) -> list[FinishedAttempt]:
    """Return the attempts of a destination's newest and most recently replayed deliveries, ordered by end time."""
    rows = tx.rows(sql("overview_attempts"), (destination, deliveries, since))
    return sorted(map(FinishedAttempt._make, rows), key=lambda one: one.at)


def answers(attempts: Sequence[FinishedAttempt]) -> ResponseSummary:
    """Summarize attempts, which must be ordered by end time."""
    last = next((index for index in range(len(attempts) - 1, -1, -1) if attempts[index].outcome in SUCCESS), None)
    failed = attempts if last is None else attempts[last + 1 :]
    enough = len(failed) >= IN_A_ROW or (last is None and len(failed) > 1)
    most = Counter((one.category, one.status) for one in failed).most_common(1)
    category, status = most[0][0] if most else (None, None)
    return ResponseSummary(
        looked=len(attempts),
        succeeded_at=None if last is None else attempts[last].at,
        failing_since_at=failed[0].at if enough else None,
        last_failure_at=failed[-1].at if failed else None,
        category=category,
        status=status,
        workers=len({one.worker for one in failed}),
        most_us=_p95(sorted(one.duration_us for one in attempts)),
    )


def drawn(attempts: Sequence[FinishedAttempt], now: int, failing_since_at: int | None, most_us: int) -> int:
    """Choose the shortest chart range, in microseconds, that covers the attempts or the start of the failures."""
    first = attempts[0].at if attempts else now - most_us
    if failing_since_at is not None:
        first = max(first, failing_since_at - (now - failing_since_at) // 2)
    return min(next((one for one in _CHART_RANGES_US if one >= now - first), most_us), most_us)


def slices(attempts: Sequence[FinishedAttempt], since: int, until: int, count: int) -> tuple[TimeBucket, ...]:
    """Group attempts into ``count`` equal buckets between ``since`` and ``until``."""
    width = max(1, -(-(until - since) // count))
    parts: list[list[FinishedAttempt]] = [[] for _ in range(count)]
    for one in attempts:
        if since <= one.at:
            parts[min((one.at - since) // width, count - 1)].append(one)
    return tuple(_slice(since + index * width, part) for index, part in enumerate(parts))


def _slice(at: int, part: Sequence[FinishedAttempt]) -> TimeBucket:
    good = sum(one.outcome in SUCCESS for one in part)
    unsure = sum(one.outcome == OutcomeKind.UNKNOWN for one in part)
    took = sorted(one.duration_us for one in part)
    return TimeBucket(
        at=at,
        succeeded=good,
        failed=len(part) - good - unsure,
        in_doubt=unsure,
        median_us=took[len(took) // 2] if took else None,
        most_us=_p95(took),
    )


def _p95(took: Sequence[int]) -> int | None:
    """Return the 95th percentile of sorted durations."""
    return took[min(len(took) - 1, len(took) * 95 // 100)] if took else None

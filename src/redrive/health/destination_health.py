"""Destination health from recent attempts: when failures began, and outcomes over time."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from redrive.domain.outcome import SUCCESS, OutcomeKind
from redrive.domain.units import MINUTE
from redrive.ledger.records import Record
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx

_CHART_RANGES_US: Final = tuple(MINUTE * minutes for minutes in (6, 36, 180, 1_440))
"""Preferred chart ranges. With 36 buckets, each bucket is 10 s, 1 min, 5 min or 40 min."""


class FinishedAttempt(NamedTuple):
    """A finished attempt: one row of the ``overview_attempts`` query."""

    at: int
    outcome: str
    category: str
    status: int | None
    duration_us: int


@dataclass(frozen=True, slots=True)
class ResponseSummary(Record):
    """A summary of a destination's recent attempts."""

    looked: int
    """Number of attempts in the sample."""
    succeeded_at: int | None
    """Time of the last success in the sample."""
    last_failure_at: int | None
    category: str | None
    """The most common failure category since the last success. ``status`` is its HTTP status."""
    status: int | None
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


def recent_attempts(tx: Tx, destination: str, deliveries: int, since: int) -> list[FinishedAttempt]:
    """Return the attempts of a destination's newest and most recently replayed deliveries, ordered by end time."""
    rows = tx.rows(sql("overview_attempts"), (destination, deliveries, since))
    return sorted(map(FinishedAttempt._make, rows), key=lambda attempt: attempt.at)


def summarize_attempts(attempts: Sequence[FinishedAttempt]) -> ResponseSummary:
    """Summarize attempts, which must be ordered by end time."""
    last_success = next(
        (index for index in range(len(attempts) - 1, -1, -1) if attempts[index].outcome in SUCCESS), None
    )
    failures = attempts if last_success is None else attempts[last_success + 1 :]
    top_failure = Counter((attempt.category, attempt.status) for attempt in failures).most_common(1)
    category, status = top_failure[0][0] if top_failure else (None, None)
    return ResponseSummary(
        looked=len(attempts),
        succeeded_at=None if last_success is None else attempts[last_success].at,
        last_failure_at=failures[-1].at if failures else None,
        category=category,
        status=status,
        most_us=_p95(sorted(attempt.duration_us for attempt in attempts)),
    )


def choose_chart_range(
    attempts: Sequence[FinishedAttempt], now: int, failing_since_at: int | None, most_us: int
) -> int:
    """Choose the shortest chart range, in microseconds, that covers the attempts or the start of the failures."""
    start_at = attempts[0].at if attempts else now - most_us
    if failing_since_at is not None:
        start_at = max(start_at, failing_since_at - (now - failing_since_at) // 2)
    return min(next((range_us for range_us in _CHART_RANGES_US if range_us >= now - start_at), most_us), most_us)


def bucket_attempts(attempts: Sequence[FinishedAttempt], since: int, until: int, count: int) -> tuple[TimeBucket, ...]:
    """Group attempts into ``count`` equal buckets between ``since`` and ``until``."""
    width_us = max(1, -(-(until - since) // count))
    buckets: list[list[FinishedAttempt]] = [[] for _ in range(count)]
    for attempt in attempts:
        if since <= attempt.at:
            buckets[min((attempt.at - since) // width_us, count - 1)].append(attempt)
    return tuple(_summarize_bucket(since + index * width_us, bucket) for index, bucket in enumerate(buckets))


def _summarize_bucket(at: int, attempts: Sequence[FinishedAttempt]) -> TimeBucket:
    success_count = sum(attempt.outcome in SUCCESS for attempt in attempts)
    unknown_count = sum(attempt.outcome == OutcomeKind.UNKNOWN for attempt in attempts)
    durations_us = sorted(attempt.duration_us for attempt in attempts)
    return TimeBucket(
        at=at,
        succeeded=success_count,
        failed=len(attempts) - success_count - unknown_count,
        in_doubt=unknown_count,
        median_us=durations_us[len(durations_us) // 2] if durations_us else None,
        most_us=_p95(durations_us),
    )


def _p95(durations_us: Sequence[int]) -> int | None:
    """Return the 95th percentile of sorted durations."""
    return durations_us[min(len(durations_us) - 1, len(durations_us) * 95 // 100)] if durations_us else None

"""Throughput, duration and errors over time, by handler. The statistics cover all tenants and event types."""

import json
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from typing import Final, NamedTuple, Self

from redrive.domain.histogram import quantile_us
from redrive.domain.units import HOUR, MINUTE
from redrive.ledger.statements import sql
from redrive.ledger.tables.handler_periods import RETENTION_US
from redrive.ledger.tx import Tx

_MAX_TREND_SLICES: Final = 30


class PeriodRange(NamedTuple):
    """Consecutive minutes or hours. The last period is still in progress."""

    start_at: int
    period_us: int
    periods: int

    @classmethod
    def ending_at(cls, now: int, window_us: int) -> Self:
        """Cover the last ``window_us`` microseconds, or as much as is kept, with the shortest stored periods."""
        period_us = MINUTE if window_us <= RETENTION_US[MINUTE] else HOUR
        periods = max(1, -(-min(window_us, RETENTION_US[period_us]) // period_us))
        return cls(now - now % period_us - (periods - 1) * period_us, period_us, periods)

    @property
    def starts(self) -> range:
        """The start time of each period."""
        return range(self.start_at, self.start_at + self.periods * self.period_us, self.period_us)

    @property
    def params(self) -> tuple[int, int, int]:
        """The leading parameters of the ``handler_periods_...`` statements."""
        return self.period_us // MINUTE, self.start_at, self.starts[-1]


@dataclass(slots=True)
class AttemptStatistics:
    """Finished attempts in some period. Snoozed attempts are not counted."""

    succeeded: int = 0
    failed: int = 0
    histogram: Counter[int] = field(default_factory=Counter)
    categories: Counter[str] = field(default_factory=Counter)
    """Failed attempts by category."""

    def add(self, other: AttemptStatistics) -> None:
        """Add the attempts of another period or worker."""
        self.succeeded += other.succeeded
        self.failed += other.failed
        self.histogram.update(other.histogram)
        self.categories.update(other.categories)

    @property
    def attempts(self) -> int:
        """The number of succeeded and failed attempts."""
        return self.succeeded + self.failed

    @property
    def median_us(self) -> int | None:
        """The estimated median duration, or None if no duration is known."""
        return quantile_us(self.histogram, 0.5)

    @property
    def p95_us(self) -> int | None:
        """The estimated 95th percentile of the durations, or None if no duration is known."""
        return quantile_us(self.histogram, 0.95)


@dataclass(slots=True)
class HandlerActivity:
    """One handler's totals over a range."""

    succeeded: int = 0
    failed: int = 0
    timed: int = 0
    """Number of attempts with a known duration. It excludes attempts whose worker was lost."""
    duration_us: int = 0
    trend: list[tuple[int, int]] = field(default_factory=list)
    """(succeeded, failed) in equal slices of the range. Empty if there were no attempts."""

    @property
    def mean_us(self) -> int | None:
        """The mean duration, or None if no duration is known."""
        return self.duration_us // self.timed if self.timed else None


def read_throughput(tx: Tx, span: PeriodRange) -> list[tuple[int, int]]:
    """Return (succeeded, failed) of all handlers together for each period."""
    counts = {row[0]: (row[1], row[2]) for row in tx.rows(sql("handler_periods_total"), span.params)}
    return [counts.get(start_at, (0, 0)) for start_at in span.starts]


def read_activity(tx: Tx, span: PeriodRange) -> dict[str, HandlerActivity]:
    """Return the totals of each handler that has attempts in the range."""
    periods_per_slice = -(-span.periods // _MAX_TREND_SLICES)
    slice_count = -(-span.periods // periods_per_slice)
    handlers = defaultdict[str, HandlerActivity](lambda: HandlerActivity(trend=[(0, 0)] * slice_count))
    rows = tx.rows(sql("handler_periods_by_handler"), (*span.params, periods_per_slice * span.period_us))
    for handler, index, succeeded, failed, timed, duration_us in rows:
        activity = handlers[handler]
        activity.succeeded += succeeded
        activity.failed += failed
        activity.timed += timed
        activity.duration_us += duration_us
        activity.trend[index] = succeeded, failed
    return dict(handlers)


def read_history(tx: Tx, span: PeriodRange, handler: str) -> tuple[AttemptStatistics, list[AttemptStatistics]]:
    """Return one handler's statistics for the whole range, and for each period."""
    total, periods = AttemptStatistics(), {start_at: AttemptStatistics() for start_at in span.starts}
    for start_at, succeeded, failed, buckets, categories in tx.rows(sql("handler_periods_of"), (*span.params, handler)):
        histogram = Counter({int(bucket): count for bucket, count in json.loads(buckets).items()})
        periods[start_at].add(AttemptStatistics(succeeded, failed, histogram, Counter(json.loads(categories))))
    for period in periods.values():
        total.add(period)
    return total, list(periods.values())

"""Counter names and histogram buckets for metrics."""

import enum
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from redrive.domain.units import SECOND


class SweepBacklog(NamedTuple):
    """How far a cleanup policy is behind."""

    overdue: int
    """Expired rows that are not under a legal hold."""
    completed_at: int | None
    """When the last complete sweep ended."""


class WorkerCounter(enum.StrEnum):
    """Counters of worker activity. The values are stored in the ledger and must never be renamed."""

    ATTEMPTS = "attempts"
    """Attempts by outcome and category."""
    DURATION = "duration"
    """Histogram of attempt durations."""
    COMPLETION = "completion"
    """Histogram of the time from becoming due to being delivered."""
    QUEUE_WAIT = "queue_wait"
    """Histogram of the time from becoming due to being claimed."""
    REPLAY_OUTCOMES = "replay_outcomes"
    """Finished deliveries of replays, by outcome."""
    RECEIVER_DUPLICATES = "receiver_duplicates"
    LEASES_EXPIRED = "leases_expired"
    REPAIRS = "repairs"
    """Lost wake-ups that were repaired, by kind."""
    DEATHS = "deaths"
    """Dead letters, on SQLite only. PostgreSQL counts dead-letter rows in the database."""


DUPLICATE_PREFIX: Final = "repeat_"
"""Prefix of the rejection counters for repeated enqueues, as in ``repeat_duplicate``."""
SUM: Final = "sum"
"""Name of the counter that stores a histogram's sum, in microseconds."""
INFINITE: Final = "+Inf"
ATTEMPT_BUCKETS_S: Final = (0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60)
COMPLETION_BUCKETS_S: Final = (1, 5, 15, 60, 300, 900, 3600, 14400, 86400, 604800)
QUEUE_WAIT_BUCKETS_S: Final = (0.01, 0.05, 0.25, 1, 5, 15, 60, 300, 900, 3600, 14400, 86400)
REPLAY_OUTCOMES: Final = ("delivered", "failed", "skipped")


def microseconds(bounds_s: Sequence[float]) -> tuple[int, ...]:
    """Convert bucket upper bounds from seconds to microseconds."""
    return tuple(round(bound * SECOND) for bound in bounds_s)


def bucket_names(bounds_s: Sequence[float]) -> tuple[str, ...]:
    """Return the bucket labels, ending with ``+Inf``."""
    return (*(f"{bound:g}" for bound in bounds_s), INFINITE)


def count_by_bucket(values: Sequence[int], bounds: Sequence[int]) -> list[int]:
    """Count sorted values into histogram buckets with these inclusive upper bounds, and a last bucket for the rest."""
    if len(values) == 1:  # common when there are many destinations
        counts = [0] * (len(bounds) + 1)
        counts[bisect_left(bounds, values[0])] = 1
        return counts
    cumulative_counts = [0, *(bisect_right(values, bound) for bound in bounds), len(values)]
    return [upper - lower for lower, upper in pairwise(cumulative_counts)]

"""Fairness and capacity calculations.

W worker slots with attempts of S seconds can start W / S attempts per second. Under a rate limit R, throughput is at
most ``min(R, W / S)`` in any scheduling order. If A deliveries arrive per second and each needs E[k] attempts, the
offered load is A E[k], and a backlog of N drains in N E[k] / (min(R, W / S) - A E[k]) seconds.
"""

import enum
import math
from collections.abc import Iterable
from dataclasses import dataclass

from redrive.domain.units import MINUTE


def jain_index(shares: Iterable[float]) -> float | None:
    """Return Jain's fairness index: 1 for equal shares, 1/n if one of n gets everything.

    ``(sum x) ** 2 / (n * sum x ** 2)`` (Jain, Chiu and Hawe, 1984). Returns None if the shares are empty or all zero.
    """
    values = [float(share) for share in shares]
    sum_of_squares = math.fsum(share * share for share in values)
    if not values or sum_of_squares <= 0:
        return None
    return min(1.0, math.fsum(values) ** 2 / (len(values) * sum_of_squares))


def expected_attempts(attempts: int, ended: int) -> float:
    """Return the mean number of attempts per finished delivery, or 1 if none has finished."""
    return max(1.0, attempts / ended) if ended > 0 else 1.0


def per_second(count: float, window_us: int) -> float:
    """Convert a count to a rate. The window is at least a minute, so that a burst does not look like sustained load."""
    return count * 1e6 / max(window_us, MINUTE)


class Bottleneck(enum.StrEnum):
    """The bottleneck that limits throughput."""

    NO_WORKER = "no_worker"
    RATE = "rate"
    CONCURRENCY = "concurrency"
    SLOTS = "slots"
    UNKNOWN = "unknown"
    """No rate limit applies, and there are no recent attempts from which to estimate duration."""


@dataclass(frozen=True, slots=True)
class Capacity:
    """Maximum attempts per second (None if unknown) and the bottleneck that determines it."""

    per_second: float | None
    bound: Bottleneck


def capacity(slots: int, attempt_us: float | None, rate: float | None, concurrency: int | None) -> Capacity:
    """Return the maximum throughput, ``min(R, W / S)``.

    Args:
        slots: Total slots of live workers.
        attempt_us: Mean attempt duration in microseconds, if known.
        rate: Strictest applicable rate limit, per second.
        concurrency: Strictest applicable concurrency limit.
    """
    if slots <= 0:
        return Capacity(0.0, Bottleneck.NO_WORKER)
    is_concurrency_bound = concurrency is not None and concurrency < slots
    effective_slots = concurrency if is_concurrency_bound and concurrency is not None else slots
    throughput = effective_slots * 1e6 / attempt_us if attempt_us is not None and attempt_us > 0 else None
    if rate is not None and (throughput is None or rate <= throughput):
        return Capacity(rate, Bottleneck.RATE)
    if throughput is None:
        return Capacity(None, Bottleneck.UNKNOWN)
    return Capacity(throughput, Bottleneck.CONCURRENCY if is_concurrency_bound else Bottleneck.SLOTS)


def drain_us(waiting: int, attempts_each: float, per_second: float | None, offered: float) -> int | None:
    """Estimate the microseconds needed to drain the backlog at the current load, or None if it never drains.

    ``per_second`` is the capacity and ``offered`` is the incoming load, both in attempts per second.
    """
    if waiting <= 0:
        return 0
    spare_per_second = (per_second or 0.0) - offered
    if spare_per_second <= 0:
        return None
    return math.ceil(waiting * attempts_each * 1e6 / spare_per_second)


def is_overloaded(capacity: Capacity, offered: float, lately: float, waiting: int) -> bool:
    """Return whether there is a backlog and load exceeds capacity, both over the window and in its last minute.

    ``offered`` and ``lately`` are those two loads, in attempts per second. Returns False after a burst has ended, if no
    worker is running, or if the capacity is unknown.
    """
    if capacity.bound in (Bottleneck.NO_WORKER, Bottleneck.UNKNOWN) or capacity.per_second is None or waiting <= 0:
        return False
    return min(offered, lately) > capacity.per_second

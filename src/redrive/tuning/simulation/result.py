"""The statistics of one simulated run."""

import math
from bisect import bisect_right
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field, fields
from typing import Any, Final, NamedTuple

from redrive.domain.fairness import capacity
from redrive.domain.units import SECOND
from redrive.tuning.simulation.fleet import Scaling
from redrive.tuning.simulation.scenario import Scenario
from redrive.tuning.simulation.workload import Workload

_POINTS: Final = 200
"""The resolution of the curves that are kept for charts."""


@dataclass(slots=True)
class Measurements:
    """Raw measurements. Times are in microseconds, and ``starts`` and ``ends`` are in chronological order."""

    starts: list[int] = field(default_factory=list)
    """When each attempt started."""
    ends: list[int] = field(default_factory=list)
    """When each delivery succeeded or was dead-lettered."""
    latencies: list[int] = field(default_factory=list)
    causes: Counter[str] = field(default_factory=Counter)
    ambiguous_dead_letters: int = 0
    unknown: int = 0
    throttled: int = 0
    admitted: int = 0
    busy: int = 0
    duplicates: int = 0
    breaker_openings: int = 0
    cold_starts: int = 0
    uptime: int = 0


class Sample(NamedTuple):
    """The number of unfinished deliveries and the total number of attempts at a point in time."""

    at: int
    backlog: int
    attempts: int


@dataclass(frozen=True, slots=True)
class SimulationResult:
    """The outcome of one policy on one fleet. ``docs/reference/tuning.md`` defines each statistic."""

    policy: str
    fleet: Scaling
    delivered: int
    p50_us: int | None
    p99_us: int | None
    attempts: int
    throttled: int
    unknown_outcomes: int
    duplicates: int
    dead_letters: int
    dead_letters_by_cause: dict[str, int]
    operator_touches: int
    breaker_openings: int
    cold_starts: int
    worker_time_us: int
    busy_time_us: int
    drain_us: int
    minimum_drain_us: int
    max_throughput: float | None
    bottleneck: str
    admitted: int = field(repr=False)
    """The number of requests that the destination did not throttle."""
    timeline: Sequence[Sample] = field(repr=False)
    successes: Sequence[tuple[int, int]] = field(repr=False)
    """Pairs of an age and the number of deliveries that succeeded within it."""

    def as_dict(self) -> dict[str, Any]:
        """Return the statistics, without the chart data, for JSON output."""
        return {
            result_field.name: getattr(self, result_field.name) for result_field in fields(self) if result_field.repr
        }


def summarize(workload: Workload, policy: str, fleet: Scaling, log: Measurements) -> SimulationResult:
    """Compute the statistics of a finished run."""
    scenario, latencies, attempts = workload.scenario, sorted(log.latencies), len(log.starts)
    slots = scenario.workers.count * scenario.workers.slots
    mean_duration = log.busy / attempts if attempts else None
    max_capacity = capacity(slots, mean_duration, lowest_rate(scenario), scenario.limits.concurrency)
    return SimulationResult(
        policy=policy,
        fleet=fleet,
        delivered=len(latencies),
        p50_us=_percentile(latencies, 50),
        p99_us=_percentile(latencies, 99),
        attempts=attempts,
        throttled=log.throttled,
        unknown_outcomes=log.unknown,
        duplicates=log.duplicates,
        dead_letters=log.causes.total(),
        dead_letters_by_cause=dict(log.causes.most_common()),
        operator_touches=log.causes.total() + log.ambiguous_dead_letters,
        breaker_openings=log.breaker_openings,
        cold_starts=log.cold_starts,
        worker_time_us=log.uptime,
        busy_time_us=log.busy,
        drain_us=log.ends[-1] - workload.arrivals[0],
        minimum_drain_us=minimum_drain(scenario, log.admitted, log.busy),
        max_throughput=max_capacity.per_second,
        bottleneck=max_capacity.bound,
        admitted=log.admitted,
        timeline=_timeline(workload.arrivals, log),
        successes=_successes(latencies),
    )


def _rates(scenario: Scenario) -> list[tuple[float, int]]:
    """Return the attempts per second and the burst of the rate limit and of the destination's quota, where set."""
    rates = []
    if rate := scenario.limits.rate:
        rates.append((rate.per_second, scenario.limits.burst or rate.default_burst))
    if quota := scenario.destination.quota:
        rates.append((quota.per_second, quota.tokens))
    return rates


def lowest_rate(scenario: Scenario) -> float | None:
    """Return R, the most attempts per second that both the rate limit and the quota allow."""
    return min((per_second for per_second, _ in _rates(scenario)), default=None)


def usable_slots(scenario: Scenario) -> int:
    """Return W, the most attempts that can run at once."""
    slots = scenario.workers.count * scenario.workers.slots
    return min(slots, scenario.limits.concurrency or slots)


def minimum_drain(scenario: Scenario, attempts: int, busy: int, slots: int | None = None, rate_scale: float = 1) -> int:
    """Return the microseconds that ``attempts`` with a total duration of ``busy`` need at maximum throughput.

    ``slots`` overrides the scenario's number of concurrent attempts, and ``rate_scale`` multiplies its rate limits.
    """
    by_rate = [(attempts - burst) * SECOND / (per_second * rate_scale) for per_second, burst in _rates(scenario)]
    return round(max([busy / (slots or usable_slots(scenario)), *by_rate]))


def _percentile(sorted_values: Sequence[int], percent: int) -> int | None:
    """Return a percentile by the nearest-rank method."""
    return sorted_values[math.ceil(len(sorted_values) * percent / 100) - 1] if sorted_values else None


def _timeline(arrivals: Sequence[int], log: Measurements) -> list[Sample]:
    """Sample the run evenly while deliveries arrive, and then at growing intervals."""
    start, end = arrivals[0], log.ends[-1]
    period = max(arrivals[-1] - start, SECOND)
    times, at = [], start
    while at < end:
        times.append(at)
        at += (at - start if at - start > period else period) // _POINTS
    times.append(end)
    return [
        Sample(at, bisect_right(arrivals, at) - bisect_right(log.ends, at), bisect_right(log.starts, at))
        for at in times
    ]


def _successes(sorted_latencies: Sequence[int]) -> list[tuple[int, int]]:
    """Return (latency, number of deliveries that succeeded within it) points, spaced evenly on a logarithmic scale."""
    if not sorted_latencies:
        return []
    ages = {
        round(sorted_latencies[0] * (sorted_latencies[-1] / sorted_latencies[0]) ** (point / _POINTS))
        for point in range(_POINTS + 1)
    }
    return [(age, bisect_right(sorted_latencies, age)) for age in sorted(ages)]

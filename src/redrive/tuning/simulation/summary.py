"""Simulation results as text, for both the terminal and the HTML report."""

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from redrive.health.capacity import rate_text
from redrive.ledger.records import format_span
from redrive.tuning.simulation.fleet import Scaling
from redrive.tuning.simulation.result import SimulationResult
from redrive.tuning.simulation.scenario import Scenario

FLEET_TITLES: Final = {Scaling.WARM: "Warm fleet", Scaling.FROM_ZERO: "Scale from zero"}


def _format_duration(us: int | None) -> str:
    return "-" if us is None else format_span(us)


def _format_throughput(result: SimulationResult) -> str:
    return "-" if result.max_throughput is None else f"{rate_text(result.max_throughput)} ({result.bottleneck})"


_ROWS: Final[dict[str, Callable[[SimulationResult], int | str]]] = {
    "Delivered": lambda result: result.delivered,
    "Dead letters": lambda result: result.dead_letters,
    "Operator touches": lambda result: result.operator_touches,
    "p50 time to success": lambda result: _format_duration(result.p50_us),
    "p99 time to success": lambda result: _format_duration(result.p99_us),
    "Attempts": lambda result: result.attempts,
    "429 responses": lambda result: result.throttled,
    "Unknown outcomes": lambda result: result.unknown_outcomes,
    "Duplicates": lambda result: result.duplicates,
    "Breaker openings": lambda result: result.breaker_openings,
    "Worker time": lambda result: format_span(result.worker_time_us),
    "Cold starts": lambda result: result.cold_starts,
    "Drain time": lambda result: format_span(result.drain_us),
    "Minimum drain time": lambda result: format_span(result.minimum_drain_us),
    "Maximum throughput": _format_throughput,
}


def describe_scenario(scenario: Scenario) -> str:
    """Describe the size of a scenario in one line."""
    workers = scenario.workers
    return (
        f"Deliveries: {scenario.deliveries:,}. Workers: {workers.count:,}. Slots per worker: {workers.slots:,}. "
        f"Seed: {scenario.seed}."
    )


def by_fleet(results: Sequence[SimulationResult]) -> dict[Scaling, list[SimulationResult]]:
    """Group results by fleet, keeping their order."""
    groups: dict[Scaling, list[SimulationResult]] = {}
    for result in results:
        groups.setdefault(result.fleet, []).append(result)
    return groups


def rows(results: Sequence[SimulationResult]) -> Iterator[list[str]]:
    """Yield one row per statistic: its name, then its value in each result."""
    for name, statistic in _ROWS.items():
        yield [name, *(f"{value:,}" if isinstance(value, int) else value for value in map(statistic, results))]

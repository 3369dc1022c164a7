"""The HTML report of ``redrive policy simulate``."""

import math
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Final

lazy from matplotlib.axes import Axes
lazy from matplotlib.figure import Figure

from redrive.domain.units import SECOND
from redrive.health.capacity import rate_text
from redrive.ledger.records import format_span
from redrive.tuning.simulation import report, summary
from redrive.tuning.simulation.report import COLOURS, GRID_COLOUR, MUTED_COLOUR, TEXT_COLOUR, Html
from redrive.tuning.simulation.result import SimulationResult, lowest_rate, minimum_drain, usable_slots
from redrive.tuning.simulation.scenario import Scenario

_MARKERS: Final = "osD^vP<X"
_DASHES: Final = ("-", "--", "-.", ":") * 2
_SCALES: Final = (0.25, 0.5, 1, 2, 4)
_MAX_SOURCE_LINES: Final = 60
"""A longer scenario is collapsed. Those that ``redrive policy tune`` saves have about a thousand lines."""


def render(scenario: Scenario, results: Sequence[SimulationResult]) -> Html:
    """Return the report as a self-contained HTML document."""
    introduction = f"{scenario.description} {summary.describe_scenario(scenario)}".strip()
    return report.page(f"Simulation: {scenario.name}", introduction, _sections(scenario, results))


def _sections(scenario: Scenario, results: Sequence[SimulationResult]) -> Iterator[Html]:
    main_results, *other_fleets = summary.by_fleet(results).values()
    yield from _statistics_section(main_results)
    yield report.paragraph(
        "These figures are simulated, not measured. Each dead letter is one operator touch, or two if someone must "
        "also check whether it took effect."
    )
    if any(result.delivered for result in main_results):
        yield report.chart(
            "Latency against attempts and operator touches",
            "Lower left is better. Latency covers only successful deliveries, so a policy that gives up early looks "
            "fast and pays in operator touches.",
            partial(_draw_trade_offs, scenario, main_results),
        )
        yield report.chart(
            "Cumulative success",
            "The share of all deliveries that succeeded within a given time. The gap below 100% is dead letters.",
            partial(_draw_successes, scenario, main_results),
        )
    yield report.chart(
        "Backlog and attempts over time",
        "After an incident, the backlog should return to its earlier level. A steep rise in attempts is extra load on "
        "the destination.",
        partial(_draw_timeline, scenario, main_results),
    )
    for cold_results in other_fleets:
        yield report.chart(
            "Warm fleet against scale from zero",
            f"A new worker takes {format_span(scenario.workers.startup)} to start. "
            "When scaling from zero, a worker stops "
            f"after {format_span(scenario.workers.linger)} without work.",
            partial(_draw_fleets, main_results, cold_results),
            height=1.1 + 0.55 * len(main_results),
        )
        yield from _statistics_section(cold_results)
    if main_results[0].attempts:
        yield report.chart(
            "Minimum drain time by slots and rate",
            f"The time that the attempts of the policy {main_results[0].policy} need at maximum throughput, "
            "without waiting "
            "for arrivals or backoff. The outlined cell is this scenario.",
            partial(_draw_capacity, scenario, main_results[0]),
            height=2.8 if lowest_rate(scenario) else 1.2,
        )
    yield report.heading("Scenario")
    source, line_count = report.code(scenario.source), len(scenario.source.splitlines())
    yield source if line_count <= _MAX_SOURCE_LINES else report.collapsed(f"TOML, {line_count:,} lines", [source])


def _statistics_section(results: Sequence[SimulationResult]) -> Iterator[Html]:
    yield report.heading(summary.FLEET_TITLES[results[0].fleet])
    yield report.table(["Policy", *(result.policy for result in results)], summary.rows(results))


def _add_legend(figure: Figure, axes: Axes) -> None:
    handles, labels = axes.get_legend_handles_labels()
    figure.legend(handles, labels, loc="outside upper left", ncols=min(6, 100 // (max(map(len, labels)) + 7)))


def _draw_trade_offs(scenario: Scenario, results: Sequence[SimulationResult], figure: Figure) -> None:
    left, right = figure.subplots(1, 2, sharey=True, gridspec_kw={"wspace": 0.06})
    latencies = [(result.p99_us or math.nan) / SECOND for result in results]
    for axes, label, costs in (
        (left, "Attempts per delivery", [result.attempts for result in results]),
        (right, "Operator touches per 1,000 deliveries", [1000 * result.operator_touches for result in results]),
    ):
        for result, cost, latency, colour, marker in zip(results, costs, latencies, COLOURS, _MARKERS, strict=False):
            name = result.policy if result.delivered else f"{result.policy} (no successes)"
            x = cost / scenario.deliveries
            axes.plot(x, latency, marker, color=colour, mfc=f"{colour}55", mew=1.6, ms=9, label=name)
        axes.set_xlabel(label)
    # Include the ideal, so that small differences look small: one attempt, no touches and no delay.
    for axes, ideal in ((left, [(1, 0), (1.1, 0)]), (right, [(0, 0), (1, 0)])):
        axes.update_datalim(ideal)
        axes.margins(0.08)
    left.set_ylabel("p99 time to success")
    report.duration_axis(left.yaxis)
    _add_legend(figure, left)


def _draw_successes(scenario: Scenario, results: Sequence[SimulationResult], figure: Figure) -> None:
    axes = figure.subplots()
    ages = [age for result in results for age, _ in result.successes]
    start, end = min(ages) / 1.5, max(ages) * 1.5
    for result, colour, dashes in zip(results, COLOURS, _DASHES, strict=False):
        points = [(start, 0), *result.successes, (end, result.delivered)]
        # Round down, so that 100% means that there are no dead letters.
        label = f"{result.policy} ({1000 * result.delivered // scenario.deliveries / 10:g}%)"
        shares = [count / scenario.deliveries for _, count in points]
        axes.step([age / SECOND for age, _ in points], shares, dashes, where="post", color=colour, label=label)
    axes.set_xscale("log")
    axes.set(xlabel="Time since arrival", ylabel="Delivered", xlim=(start / SECOND, end / SECOND), ylim=(0, 1.03))
    axes.yaxis.set_major_formatter("{x:.0%}")
    report.duration_axis(axes.xaxis)
    axes.legend(loc="lower right")


def _draw_timeline(scenario: Scenario, results: Sequence[SimulationResult], figure: Figure) -> None:
    backlog, attempts = figure.subplots(1, 2, sharex=True)
    start, end = results[0].timeline[0].at, max(result.timeline[-1].at for result in results)
    # A few stragglers can retry for days, which would squeeze the rest of the run against the axis.
    busy_times = [
        sample.at for result in results for sample in result.timeline if sample.backlog > scenario.deliveries / 100
    ]
    busy_until = max([*busy_times, *(group.at + group.over for group in scenario.arrivals)])
    axis_end = min(end, start + max(SECOND, (busy_until - start) * 3 // 2))
    for result, colour, dashes in zip(results, COLOURS, _DASHES, strict=False):
        samples = [*result.timeline, result.timeline[-1]._replace(at=end)]
        times = [sample.at / SECOND for sample in samples]
        backlog.plot(times, [sample.backlog for sample in samples], dashes, color=colour, label=result.policy)
        attempts.plot(times, [sample.attempts for sample in samples], dashes, color=colour)
    for axes, title in ((backlog, "Unfinished deliveries"), (attempts, "Total attempts")):
        for number, outage in enumerate(scenario.outages):
            period = (outage.at / SECOND, (outage.at + outage.duration) / SECOND)
            axes.axvspan(*period, color=GRID_COLOUR, alpha=0.6, lw=0, label=None if number else "outage")
        for number, kill in enumerate(scenario.terminations):
            axes.axvline(kill.at / SECOND, color=MUTED_COLOUR, lw=1, ls=":", label=None if number else "workers killed")
        axes.set_title(title)
        axes.set_xlabel("Time" if axis_end == end else f"Time (the last delivery ends at {format_span(end)})")
        axes.set_xlim(min(group.at for group in scenario.arrivals) / SECOND, axis_end / SECOND)
        axes.set_ylim(0, max(1, axes.get_ylim()[1]))
        axes.locator_params("y", integer=True, nbins=6)
        axes.yaxis.set_major_formatter("{x:,.0f}")
        report.duration_axis(axes.xaxis, 5)
    _add_legend(figure, backlog)


def _draw_fleets(warm: Sequence[SimulationResult], cold: Sequence[SimulationResult], figure: Figure) -> None:
    measures: dict[str, Callable[[SimulationResult], int | None]] = {
        "Worker time": lambda result: result.worker_time_us,
        "p50 time to success": lambda result: result.p50_us,
        "p99 time to success": lambda result: result.p99_us,
    }
    panels = figure.subplots(1, len(measures), sharey=True)
    for axes, (title, measure) in zip(panels, measures.items(), strict=True):
        for results, offset, colour in ((warm, -0.2, MUTED_COLOUR), (cold, 0.2, "#b4bcc4")):
            values = [measure(result) or 0 for result in results]
            rows, label = [row + offset for row in range(len(results))], summary.FLEET_TITLES[results[0].fleet]
            bars = axes.barh(rows, [value / SECOND for value in values], 0.38, color=colour, label=label)
            axes.bar_label(bars, [format_span(value) if value else "-" for value in values], padding=4, fontsize=9)
        axes.set(title=title, xticks=[], xlim=(0, 1.4 * axes.get_xlim()[1]))
        axes.grid(visible=False)
        axes.tick_params(length=0)
        axes.spines["bottom"].set_visible(False)
    panels[0].set_yticks(range(len(warm)), [result.policy for result in warm])
    panels[0].invert_yaxis()
    _add_legend(figure, panels[0])


def _draw_capacity(scenario: Scenario, result: SimulationResult, figure: Figure) -> None:
    axes = figure.subplots()
    rate, slots = lowest_rate(scenario), usable_slots(scenario)
    columns = sorted({math.ceil(slots * scale) for scale in (1 / 16, 1 / 8, *_SCALES)})
    scales: Sequence[float] = _SCALES if rate else (1,)
    drain = partial(minimum_drain, scenario, result.admitted, result.busy_time_us)
    grid = [[drain(count, scale) for count in columns] for scale in scales]
    shades = [[math.log1p(cell) for cell in row] for row in grid]
    low, high = min(map(min, shades)), max(map(max, shades))
    # Use only the light half of the colour map, so that the labels stay legible.
    axes.pcolormesh(shades, cmap="Blues", vmin=low - 0.3, vmax=2 * high - low, edgecolors="white", linewidth=2)
    for y, row in enumerate(grid):
        for x, cell in enumerate(row):
            axes.text(x + 0.5, y + 0.5, format_span(cell), ha="center", va="center")
    axes.bar(
        columns.index(slots) + 0.5, 1, 1, scales.index(1), fill=False, edgecolor=TEXT_COLOUR, lw=1.5, clip_on=False
    )
    axes.set_xticks([x + 0.5 for x in range(len(columns))], [f"{count:,}" for count in columns])
    rates = [rate_text(rate * scale) if rate else "unlimited" for scale in scales]
    axes.set_yticks([y + 0.5 for y in range(len(scales))], rates)
    axes.set(xlabel="Total slots (W)", ylabel="Rate (R)", frame_on=False)
    axes.tick_params(length=0)
    axes.grid(visible=False)

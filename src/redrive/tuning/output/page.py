"""The HTML report of ``redrive policy tune``."""

from collections.abc import Iterator
from functools import partial
from typing import Final

lazy from matplotlib.axes import Axes
lazy from matplotlib.figure import Figure

from redrive.domain.units import SECOND
from redrive.tuning.estimates.recovery import AGES_US, age_bracket
from redrive.tuning.estimates.tradeoff import tradeoffs
from redrive.tuning.output.finding import TuningFinding, outage_warning, overview
from redrive.tuning.simulation import report

MAX_DETAILED: Final = 10
"""Number of findings that get charts. The overview lists all of them."""
_MAX_ROWS: Final = 25
"""Number of overview rows that are visible before the rest is expanded."""
_ACCENT: Final = report.COLOURS[1]


def render(findings: list[TuningFinding]) -> report.Html:
    """Return the report for one or more findings."""
    summary = "How failed deliveries recovered, according to the ledger."
    if len(findings) == 1:
        return report.page(f"Retry budget of {findings[0].title}", summary, _details(findings[0]))
    table = overview(findings)
    parts = [report.paragraph(warning)] if (warning := outage_warning(findings)) else []
    parts.append(report.table(table.head, table.rows[:_MAX_ROWS]))
    if other_rows := table.rows[_MAX_ROWS:]:
        parts.append(report.collapsed(f"{len(other_rows):,} more", [report.table(table.head, other_rows)]))
    parts.append(report.heading("Details"))
    if len(findings) > MAX_DETAILED:
        parts.append(report.paragraph(f"These are the {MAX_DETAILED} with the most failures."))
    for finding in findings[:MAX_DETAILED]:
        parts.append(report.collapsed(f"Retry budget of {finding.title}", _details(finding)))
    return report.page("Retry budgets", summary, parts)


def _details(finding: TuningFinding) -> Iterator[report.Html]:
    yield report.paragraph(" ".join(finding.conclusion()))
    yield from (report.paragraph(f"Note: {caveat.message}") for caveat in finding.advice.caveats)
    if finding.change is not None and finding.new_max_attempts is not None:
        yield report.paragraph(finding.change.instruction)
        if finding.change.text:
            yield report.code(finding.change.text)
    if finding.recovery.recovered_incidents:
        charts = (
            (
                "Cumulative recovery",
                "The share of failed deliveries that recovered. The interval treats each incident as one observation.",
                _draw_recovery,
            ),
            (
                "Cost of each attempt cap",
                "Finished deliveries, had retries stopped at the labelled attempt. Each dead letter is one operator "
                "touch. Latency is the age of the slowest delivery that a retry recovered.",
                _draw_costs,
            ),
            ("Recovery rate by category", "The chance that an attempt succeeds, by first failure.", _draw_categories),
        )
        for title, caption, draw in charts:
            yield report.chart(f"{title}: {finding.title}", caption, partial(draw, finding))
    yield report.heading("History")
    yield report.table(("Measure", "Value"), finding.facts())
    for table in finding.tables():
        yield report.heading(table.title)
        yield report.table(table.head, table.rows)


def _format_percent_axes(axes: Axes, label: str) -> None:
    axes.set(xlabel="Attempt", ylabel=label, ylim=(-0.02, 1.04))
    axes.yaxis.set_major_formatter("{x:.0%}")
    axes.locator_params(axis="x", integer=True, min_n_ticks=1)


def _draw_recovery(finding: TuningFinding, figure: Figure) -> None:
    recovery, cap = finding.recovery, finding.new_max_attempts
    by_attempt, by_age = figure.subplots(1, 2, sharey=True)
    attempts = range(1, recovery.last_attempt + 1)
    by_attempt.plot(attempts, recovery.attempt_curve.recovered[1:], marker="o", markersize=3.5, label="Recovered")
    if intervals := [row.interval for row in recovery.by_attempt() if row.interval]:
        by_attempt.fill_between(attempts, *zip((0, 0), *intervals, strict=True), alpha=0.18, label="95% interval")
    _format_percent_axes(by_attempt, "Failed deliveries recovered")
    rows = recovery.by_age()
    age_range = slice(max(0, age_bracket(rows[0].age_us) - 1), age_bracket(rows[-1].age_us) + 2)
    by_age.step([age / SECOND for age in AGES_US[age_range]], recovery.age_curve.recovered[age_range], where="post")
    by_age.set(xscale="log", xlabel="Age")
    if cap is not None:
        by_attempt.axvline(cap, label=f"Recommended cap: {cap}", color=_ACCENT, linestyle="--", linewidth=1.3)
    report.duration_axis(by_age.xaxis)
    figure.legend(loc="outside lower center", ncols=4)


def _draw_costs(finding: TuningFinding, figure: Figure) -> None:
    cap = finding.new_max_attempts
    points = tradeoffs(finding.recovery, cap)
    latencies = [max(point.slowest_us, 1) / SECOND for point in points]
    costs = {
        "Attempts per delivery": [point.attempts for point in points],
        "Operator touches per 1,000 deliveries": [1000 * point.dead_letters for point in points],
    }
    panels = figure.subplots(1, 2, sharey=True)
    for axes, (label, values), offset in zip(panels, costs.items(), (-9, 9), strict=True):
        axes.plot(values, latencies, marker="o", markersize=4, linewidth=1)
        axes.set(xlabel=label, yscale="log", xmargin=0.12, ymargin=0.12)
        axes.locator_params(axis="x", nbins=6)
        labelled = set()
        for point, position in zip(points, zip(values, latencies, strict=True), strict=True):
            if point.cap == cap:
                axes.plot(*position, "o", color=_ACCENT, label="Recommended cap")
            if position not in labelled:
                labelled.add(position)
                axes.annotate(str(point.cap), position, xytext=(offset, 4), textcoords="offset points", ha="center")
    panels[0].set_ylabel("Slowest recovery")
    report.duration_axis(panels[0].yaxis)
    if any(point.cap == cap for point in points):
        panels[1].legend(loc="upper right")


def _draw_categories(finding: TuningFinding, figure: Figure) -> None:
    axes = figure.subplots()
    for row in finding.recovery.by_category()[: len(report.COLOURS)]:
        label = f"{row.category} ({row.deliveries:,})"
        axes.plot(range(2, len(row.rates) + 2), row.rates, marker="o", markersize=3.5, label=label)
    _format_percent_axes(axes, "Success rate")
    figure.legend(loc="outside right upper")

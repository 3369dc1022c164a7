"""Charts of attempts over time, with a labelled scale. The macros in ``time_charts.html`` draw them."""

import math
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from typing import Final, NamedTuple

from redrive.console.formatting import format_duration, format_number, plural
from redrive.console.request_context import UserContext
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.health.handlers import HandlerStatistics
from redrive.ledger.stats.handler_history import AttemptStatistics, PeriodRange

_SCALE_STEPS: Final = (1, 2, 3, 4, 5, 6, 8, 10)
"""Leading digits of the value at a chart's middle grid line."""
_MIN_BAR_PERCENT: Final = 1.5
"""Minimum height of a bar, so that a single failure is visible among many successes."""


class TimeChart(NamedTuple):
    """Bars or lines in a view box with one unit per period and a height of 100."""

    paths: Sequence[tuple[str, str]]
    """The CSS class and SVG path of each series."""
    scale: tuple[str, str]
    """Labels of the top and middle grid lines."""
    axis: Sequence[str]
    tooltips: Sequence[str]
    """The values of each period as text, which is empty for a period without data."""
    description: str
    """The text alternative."""


class Throughput(NamedTuple):
    """A chart of succeeded and failed attempts, with its totals."""

    chart: TimeChart
    period: str
    """``minute`` or ``hour``."""
    succeeded: int
    failed: int


def overall_throughput(visit: UserContext, window_us: int = HOUR) -> Throughput | None:
    """Chart the attempts of all handlers: per minute for up to 3 hours, and otherwise per hour for up to 7 days.

    Return None if the user is restricted or is viewing one tenant, because the statistics cover the whole ledger.
    """
    if not visit.actor.is_unrestricted or visit.tenant is not None:
        return None
    return build_throughput(*HandlerStatistics(visit.app.ledger, visit.actor).throughput(window_us))


def build_throughput(span: PeriodRange, counts: Sequence[tuple[int, int]]) -> Throughput:
    """Chart (succeeded, failed) attempts per period as stacked bars."""
    succeeded, failed = map(sum, zip(*counts, strict=True))
    peak, period = max(map(sum, counts)), _period_name(span)
    middle = _round_up(peak / 2)
    tooltips = [f"{good:,} succeeded, {bad:,} failed" if good or bad else "" for good, bad in counts]
    description = f"Attempts per {period}: {succeeded:,} succeeded and {failed:,} failed in total, peak {peak:,}"
    chart = _build_chart(span, stacked_bars(counts, 2 * middle), middle, format_number, tooltips, description)
    return Throughput(chart, period, succeeded, failed)


def build_error_chart(span: PeriodRange, periods: Sequence[AttemptStatistics]) -> TimeChart:
    """Chart the failed attempts per period on their own scale."""
    failures = [period.failed for period in periods]
    middle = _round_up(max(failures) / 2)
    paths = stacked_bars([(0, count) for count in failures], 2 * middle)
    tooltips = [
        f"{period.failed:,} of {plural(period.attempts, 'attempt')} failed" if period.failed else ""
        for period in periods
    ]
    description = f"Failed attempts per {_period_name(span)}: {sum(failures):,} in total, peak {max(failures):,}"
    return _build_chart(span, paths, middle, format_number, tooltips, description)


def build_quantile_chart(span: PeriodRange, periods: Sequence[AttemptStatistics]) -> TimeChart:
    """Chart the median and p95 duration per period. The lines have gaps where there were no attempts."""
    medians, highs = [period.median_us for period in periods], [period.p95_us for period in periods]
    peak_us = max(filter(None, highs), default=0)
    unit_us = MINUTE if peak_us > 2 * MINUTE else 1
    middle = _round_up(peak_us / 2 / unit_us) * unit_us
    paths = [("l-2", _line(medians, 2 * middle)), ("l-1", _line(highs, 2 * middle))]
    tooltips = [
        f"median {format_duration(median)}, p95 {format_duration(high)}" if median and high else ""
        for median, high in zip(medians, highs, strict=True)
    ]
    description = f"Median and p95 duration per {_period_name(span)}: highest p95 {format_duration(peak_us)}"
    return _build_chart(span, paths, middle, format_duration, tooltips, description)


def stacked_bars(counts: Sequence[tuple[int, int]], top: int | None = None) -> list[tuple[str, str]]:
    """Return the paths of (succeeded, failed) bars, with failures at the base. ``top`` defaults to the tallest bar."""
    top = top or max([1, *map(sum, counts)])
    succeeded_path, failed_path = list[str](), list[str]()
    for index, (succeeded, failed) in enumerate(counts):
        base = 100.0
        for path, count in ((failed_path, failed), (succeeded_path, succeeded)):
            if count:
                height = min(max(100 * count / top, _MIN_BAR_PERCENT), base)
                path.append(f"M{index}.1 {base:.3g}v-{height:.3g}h.8V{base:.3g}z")
                base -= height
    return [("f-ok", "".join(succeeded_path)), ("f-bad", "".join(failed_path))]


def period_label(at: int, span: PeriodRange) -> str:
    """Format a time as ``14:05``, or as ``30 Jul 14:00`` if the range is longer than a day."""
    moment = datetime.fromtimestamp(at // SECOND, UTC)
    return f"{moment.day} {moment:%b %H:%M}" if span.periods * span.period_us > DAY else f"{moment:%H:%M}"


def _build_chart(
    span: PeriodRange,
    paths: Sequence[tuple[str, str]],
    middle: int,
    format_value: Callable[[int], str],
    values: Sequence[str],
    description: str,
) -> TimeChart:
    length_us = span.periods * span.period_us
    ticks = [period_label(span.start_at + length_us * third // 3, span) for third in range(3)]
    axis = [*(tick.rpartition(" ")[0] or tick for tick in ticks), "now"]  # a date needs no time
    tooltips = [text and f"{period_label(at, span)} UTC: {text}" for at, text in zip(span.starts, values, strict=True)]
    return TimeChart(paths, (format_value(2 * middle), format_value(middle)), axis, tooltips, description)


def _line(values: Sequence[int | None], top: int) -> str:
    """Return a path through the values. A value without neighbours is drawn across its period."""
    parts = []
    padded = [None, *values, None]
    for index, (previous, value, following) in enumerate(zip(padded, values, padded[2:], strict=False)):
        if value is None:
            continue
        height = f"{100 - 100 * value / top:.3g}"
        if previous is None and following is None:
            parts.append(f"M{index} {height}h1")
        else:
            parts.append(f"{'M' if previous is None else 'L'}{index}.5 {height}")
    return "".join(parts)


def _round_up(value: float) -> int:
    """Return the smallest round number that is at least ``value`` and at least 1."""
    magnitude: int = 10 ** math.floor(math.log10(max(value, 1)))
    return next(step * magnitude for step in _SCALE_STEPS if step * magnitude >= value)


def _period_name(span: PeriodRange) -> str:
    return "minute" if span.period_us == MINUTE else "hour"

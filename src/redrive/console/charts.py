"""Chart geometry, expressed as SVG attributes because the Content Security Policy forbids inline styles."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from redrive.console.formatting import clock
from redrive.domain.limits import Rate
from redrive.domain.release import ReplayProgress
from redrive.health.destination_health import TimeBucket
from redrive.tuning.estimates.survival import Curve

_PRECISE_US: Final = 600_000_000
"""Ranges shorter than this show seconds on the axis."""
_BAR_US: Final = 10_000_000
_MAX_BARS: Final = 36
_MIN_BARS: Final = 12
"""Minimum number of 10-second bars in a replay chart. ``_MAX_BARS`` is the maximum."""
_MAX_TICKS: Final = 12
_LABEL_FLIP_PERCENT: Final = 60.0
"""Position, in percent of the width, beyond which a marker's label moves to its left."""


class BarChart(NamedTuple):
    """A stacked bar chart of attempt outcomes over time."""

    slots: int
    most: int
    """Number of attempts in the tallest bar."""
    good: str
    bad: str
    unsure: str
    """Like ``good`` and ``bad``, an SVG path in a view box of ``slots`` by 100."""
    axis: tuple[str, ...]
    every_us: int
    """Time covered by one bar, in microseconds."""
    mark: float | None
    """Position of the event marker, in percent of the width."""
    line: float | None
    """Distance of the planned-rate line from the top, in percent of the height."""

    @property
    def left(self) -> bool:
        """Whether the chart's time marker is so far to the right that its label is drawn on its left."""
        return self.mark is not None and self.mark > _LABEL_FLIP_PERCENT


class LineChart(NamedTuple):
    """A line chart of attempt duration over time."""

    slots: int
    most_us: int
    median: str
    high: str
    """SVG points of the p95 line. ``median`` has the same format."""


class StepChart(NamedTuple):
    """A step chart of cumulative recovery by attempt. Positions are in percent of the width."""

    points: str
    """SVG points in a view box of 100 by 100."""
    ticks: tuple[tuple[int, float], ...]
    """Attempt numbers and their positions."""
    mark: float | None

    @property
    def left(self) -> bool:
        """Whether the marker's label is drawn on its left."""
        return self.mark is not None and self.mark > _LABEL_FLIP_PERCENT


def build_step_chart(curve: Curve, cap: int | None) -> StepChart:
    """Build the recovery chart, with an optional marker at the attempt ``cap``."""
    attempts = range(1, len(curve.recovered))
    width = 100 / len(attempts)
    points = (f"{edge * width:.2f},{100 - 100 * curve.recovered[n]:.2f}" for n in attempts for edge in (n - 1, n))
    centres = {n: round((n - 0.5) * width, 2) for n in attempts}
    ticks = tuple(centres.items())[:: -(-len(attempts) // _MAX_TICKS)]
    return StepChart(" ".join(points), ticks, None if cap is None else centres.get(cap))


def build_bar_chart(slices: Sequence[TimeBucket], now: int, mark_at: int | None = None, planned: int = 0) -> BarChart:
    """Build a bar chart, with an optional marker at ``mark_at`` and a line at ``planned`` attempts per bar."""
    max_count = max([planned, *(bucket.succeeded + bucket.failed + bucket.in_doubt for bucket in slices)])
    paths: list[list[str]] = [[], [], []]
    for index, bucket in enumerate(slices):
        top = 100.0
        for path, count in zip(paths, (bucket.succeeded, bucket.in_doubt, bucket.failed), strict=True):
            height = 100 * count / max(max_count, 1)
            if count:
                path.append(f"M{index}.1 {top:.4g}v-{height:.4g}h.8v{height:.4g}z")
            top -= height
    succeeded_path, unknown_path, failed_path = map("".join, paths)
    start, span_us = slices[0].at, max(1, now - slices[0].at)
    mark = None if mark_at is None or mark_at <= start else round(100 * (mark_at - start) / span_us, 1)
    axis = tuple(_axis_label(start + span_us * third // 3, now, precise=span_us < _PRECISE_US) for third in range(4))
    line = 100 - 100 * planned / max_count if planned else None
    return BarChart(
        len(slices), max_count, succeeded_path, failed_path, unknown_path, axis, span_us // len(slices), mark, line
    )


def _axis_label(at: int, now: int, *, precise: bool) -> str:
    """Format a time for an axis. Unless ``precise``, omit the seconds for today and the year for other days."""
    text = clock(at, now)
    if precise:
        return text
    return text[:5] if len(text) == 8 else text[5:]


def build_rate_chart(went_out: Sequence[tuple[int, bool]], since: int, now: int, rate: Rate) -> BarChart:
    """Chart the deliveries replayed per 10 seconds against the planned rate.

    ``went_out`` contains (time, whether it failed) pairs.
    """
    start = max(since, now - _MAX_BARS * _BAR_US)
    bar_count = max(_MIN_BARS, -(-(now - start) // _BAR_US))
    counts = [[0, 0] for _ in range(bar_count)]
    for at, failed in went_out:
        if at >= start:
            counts[min((at - start) // _BAR_US, bar_count - 1)][failed] += 1
    slices = [
        TimeBucket(start + index * _BAR_US, successes, failures, 0, None, None)
        for index, (successes, failures) in enumerate(counts)
    ]
    return build_bar_chart(slices, start + bar_count * _BAR_US, planned=round(rate.per_second * _BAR_US / 1_000_000))


def build_duration_chart(slices: Sequence[TimeBucket]) -> LineChart | None:
    """Build the duration chart, or return None if there were no attempts."""
    max_us = max((bucket.most_us for bucket in slices if bucket.most_us is not None), default=None)
    if not max_us:
        return None

    def points(name: str) -> str:
        durations = [(index, getattr(bucket, name)) for index, bucket in enumerate(slices)]
        coordinates = [
            (index, f"{100 - 80 * duration_us / max_us:.4g}")
            for index, duration_us in durations
            if duration_us is not None
        ]
        if len(coordinates) == 1:  # a line needs two points
            return f"{coordinates[0][0]},{coordinates[0][1]} {coordinates[0][0] + 1},{coordinates[0][1]}"
        return " ".join(f"{index}.5,{height}" for index, height in coordinates)

    return LineChart(len(slices), max_us, points("median_us"), points("most_us"))


def progress_segments(progress: ReplayProgress) -> list[tuple[str, float, float]]:
    """Return the segments of a replay's progress bar as (CSS class, start, width), in percent."""
    counts = (progress.delivered, progress.in_flight, progress.failed, progress.skipped, progress.remaining)
    return bar_segments(counts, progress.selected)


def bar_segments(counts: Sequence[int], total: int) -> list[tuple[str, float, float]]:
    """Lay out the succeeded, running, failed, skipped and remaining work as (CSS class, start, width), in percent."""
    segments, start = [], 0.0
    for css_class, count in zip(("f-ok", "f-run", "f-bad", "f-skip", "f-rest"), counts, strict=True):
        width = 100 * count / max(total, 1)
        if count:
            segments.append((css_class, round(start, 2), round(width, 2)))
        start += width
    return segments

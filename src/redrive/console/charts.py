"""Chart geometry, expressed as SVG attributes because the Content Security Policy forbids inline styles."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from redrive.console.formatting import clock
from redrive.domain.gates import Rate
from redrive.domain.release import ReplayProgress
from redrive.insight.destination_health import TimeBucket
from redrive.insight.tuning.survival import Curve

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


def steps(curve: Curve, cap: int | None) -> StepChart:
    """Build the recovery chart, with an optional marker at the attempt ``cap``."""
    attempts = range(1, len(curve.recovered))
    width = 100 / len(attempts)
    points = (f"{edge * width:.2f},{100 - 100 * curve.recovered[n]:.2f}" for n in attempts for edge in (n - 1, n))
    centres = {n: round((n - 0.5) * width, 2) for n in attempts}
    ticks = tuple(centres.items())[:: -(-len(attempts) // _MAX_TICKS)]
    return StepChart(" ".join(points), ticks, None if cap is None else centres[cap])


def bars(slices: Sequence[TimeBucket], now: int, mark_at: int | None = None, planned: int = 0) -> BarChart:
    """Build a bar chart, with an optional marker at ``mark_at`` and a line at ``planned`` attempts per bar."""
    most = max([planned, *(one.succeeded + one.failed + one.in_doubt for one in slices)])
    paths: list[list[str]] = [[], [], []]
    for index, one in enumerate(slices):
        top = 100.0
        for path, count in zip(paths, (one.succeeded, one.in_doubt, one.failed), strict=True):
            height = 100 * count / max(most, 1)
            if count:
                path.append(f"M{index}.1 {top:.4g}v-{height:.4g}h.8v{height:.4g}z")
            top -= height
    good, unsure, bad = map("".join, paths)
    begin, span = slices[0].at, max(1, now - slices[0].at)
    mark = None if mark_at is None or mark_at <= begin else round(100 * (mark_at - begin) / span, 1)
    axis = tuple(_short(begin + span * third // 3, now, precise=span < _PRECISE_US) for third in range(4))
    line = 100 - 100 * planned / most if planned else None
    return BarChart(len(slices), most, good, bad, unsure, axis, span // len(slices), mark, line)


def _short(at: int, now: int, *, precise: bool) -> str:
    text = clock(at, now)
    if precise:
        return text
    return text[:5] if len(text) == 8 else text[5:]


def pace(went_out: Sequence[tuple[int, bool]], since: int, now: int, rate: Rate) -> BarChart:
    """Chart the deliveries replayed per 10 seconds against the planned rate."""
    begin = max(since, now - _MAX_BARS * _BAR_US)
    count = max(_MIN_BARS, -(-(now - begin) // _BAR_US))
    parts = [[0, 0] for _ in range(count)]
    for at, failed in went_out:
        if at >= begin:
            parts[min((at - begin) // _BAR_US, count - 1)][failed] += 1
    slices = [TimeBucket(begin + index * _BAR_US, good, bad, 0, None, None) for index, (good, bad) in enumerate(parts)]
    return bars(slices, begin + count * _BAR_US, planned=round(rate.per_second * _BAR_US / 1_000_000))


def lines(slices: Sequence[TimeBucket]) -> LineChart | None:
    """Build the duration chart, or return None if there were no attempts."""
    most = max((one.most_us for one in slices if one.most_us is not None), default=None)
    if not most:
        return None

    def points(name: str) -> str:
        found = [(index, getattr(one, name)) for index, one in enumerate(slices)]
        shown = [(index, f"{100 - 80 * us / most:.4g}") for index, us in found if us is not None]
        if len(shown) == 1:  # a line needs two points
            return f"{shown[0][0]},{shown[0][1]} {shown[0][0] + 1},{shown[0][1]}"
        return " ".join(f"{index}.5,{height}" for index, height in shown)

    return LineChart(len(slices), most, points("median_us"), points("most_us"))


def portions(progress: ReplayProgress) -> list[tuple[str, float, float]]:
    """Return the segments of a replay's progress bar as (CSS class, start, width), in percent."""
    parts = {
        "f-ok": progress.delivered,
        "f-run": progress.under_way,
        "f-bad": progress.failed,
        "f-skip": progress.skipped,
        "f-rest": progress.to_go,
    }
    found, begin = [], 0.0
    for name, count in parts.items():
        width = 100 * count / max(progress.selected, 1)
        if count:
            found.append((name, round(begin, 2), round(width, 2)))
        begin += width
    return found

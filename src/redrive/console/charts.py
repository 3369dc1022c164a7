"""Bars and lines: lengths as SVG attributes, since no style may stand in a page."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from redrive.console.formatting import clock
from redrive.domain.gates import Rate
from redrive.domain.release import Progress
from redrive.insight.destination_health import Slice

_PRECISE_US: Final = 600_000_000
"""The axis of a shorter time has seconds."""
_PACE_US: Final = 10_000_000
_PACED: Final = 36
_LEAST: Final = 12
"""How many bars of 10 s a redrive's picture has: at most, and at least."""
_TEXT: Final = 60.0
"""Per cent of the width beyond which a mark's text stands at its left."""


class Bars(NamedTuple):
    """How attempts ended over time."""

    slots: int
    most: int
    """The highest bar."""
    good: str
    bad: str
    unsure: str
    """Each a path in a box of ``slots`` by 100."""
    axis: tuple[str, ...]
    every_us: int
    """What one bar stands for."""
    mark: float | None
    """Where something happened, in per cent of the width."""
    line: float | None
    """How far from the top what was planned is, in per cent of the bars' height."""

    @property
    def left(self) -> bool:
        """Whether the mark's text stands at its left."""
        return self.mark is not None and self.mark > _TEXT


class Lines(NamedTuple):
    """How long attempts took over time."""

    slots: int
    most_us: int
    median: str
    high: str
    """Each the points of a line; the second is what 95 of 100 stay below."""


def bars(slices: Sequence[Slice], now: int, mark_at: int | None = None, planned: int = 0) -> Bars:
    """The bars of slices, a mark at a time, and a line at the number that was planned for each."""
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
    return Bars(len(slices), most, good, bad, unsure, axis, span // len(slices), mark, line)


def _short(at: int, now: int, *, precise: bool) -> str:
    text = clock(at, now)
    if precise:
        return text
    return text[:5] if len(text) == 8 else text[5:]


def pace(went_out: Sequence[tuple[int, bool]], since: int, now: int, rate: Rate) -> Bars:
    """What went out in every 10 s, against the rate that was planned."""
    begin = max(since, now - _PACED * _PACE_US)
    count = max(_LEAST, -(-(now - begin) // _PACE_US))
    parts = [[0, 0] for _ in range(count)]
    for at, failed in went_out:
        if at >= begin:
            parts[min((at - begin) // _PACE_US, count - 1)][failed] += 1
    slices = [Slice(begin + index * _PACE_US, good, bad, 0, None, None) for index, (good, bad) in enumerate(parts)]
    return bars(slices, begin + count * _PACE_US, planned=round(rate.per_second * _PACE_US / 1_000_000))


def lines(slices: Sequence[Slice]) -> Lines | None:
    """The lines of slices; None where nothing was attempted."""
    most = max((one.most_us for one in slices if one.most_us is not None), default=None)
    if not most:
        return None

    def points(name: str) -> str:
        found = [(index, getattr(one, name)) for index, one in enumerate(slices)]
        shown = [(index, f"{100 - 80 * us / most:.4g}") for index, us in found if us is not None]
        if len(shown) == 1:  # a line needs two ends
            return f"{shown[0][0]},{shown[0][1]} {shown[0][0] + 1},{shown[0][1]}"
        return " ".join(f"{index}.5,{height}" for index, height in shown)

    return Lines(len(slices), most, points("median_us"), points("most_us"))


def portions(progress: Progress) -> list[tuple[str, float, float]]:
    """The parts of a redrive's bar: class, where it begins and how wide it is, in per cent."""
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

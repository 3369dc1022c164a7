"""Durations in microseconds, the unit of all stored times."""

from __future__ import annotations

from typing import Final

SECOND: Final = 1_000_000
MINUTE: Final = 60 * SECOND
HOUR: Final = 60 * MINUTE
DAY: Final = 24 * HOUR
TEN_YEARS: Final = 3660 * DAY
"""The maximum allowed duration: ten years, with room for leap days."""
_UNITS: Final = (("d", DAY), ("h", HOUR), ("m", MINUTE), ("s", SECOND), ("ms", 1000), ("us", 1))


def duration_text(us: int) -> str:
    """Format a duration as settings accept it, in the largest unit that represents it exactly."""
    unit, size = next((unit, size) for unit, size in _UNITS if us % size == 0)
    return f"{us // size}{unit}" if us else "0s"

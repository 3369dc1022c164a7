"""Durations in microseconds, the unit of all stored times."""

from __future__ import annotations

from typing import Final
from warnings import warn

SECOND: Final = 1_000_000
MINUTE: Final = 60 * SECOND
HOUR: Final = 60 * MINUTE
DAY: Final = 24 * HOUR
MONTH: Final = 31 * DAY
YEAR: Final = 366 * DAY
"""Months and years have their greatest length, so that no retention period ends early."""
TEN_YEARS: Final = 10 * YEAR
"""The maximum allowed duration: ten years, with room for leap days."""
_UNITS: Final = (("d", DAY), ("h", HOUR), ("m", MINUTE), ("s", SECOND), ("ms", 1000), ("us", 1))
_UNIX_SECONDS_IN_2001: Final = 10**9
_UNIX_MILLISECONDS_IN_2286: Final = 10**13


class UnitWarning(UserWarning):
    """A number that is read as microseconds was probably meant in another unit."""


class Microseconds(int):
    """An integer that is known to be in microseconds, and so is accepted where a bare number is not."""

    __slots__ = ()


def looks_like_seconds(duration: float) -> bool:
    """Return whether a duration that is read as microseconds was probably meant as seconds.

    That covers values under one second, and whole minutes in seconds. A multiple of 1,000 is plausible as microseconds,
    so it must be a whole number of days.
    """
    if isinstance(duration, Microseconds) or not 0 < duration <= TEN_YEARS // SECOND:
        return False
    return duration < SECOND or duration % (60 if duration % 1000 else 86_400) == 0


def looks_like_unix_seconds(time: float) -> bool:
    """Return whether a time that is read as Unix microseconds was probably meant as seconds or milliseconds."""
    return _UNIX_SECONDS_IN_2001 <= time < _UNIX_MILLISECONDS_IN_2286


def warn_of_unix_seconds(record: object, *fields: str) -> None:
    """Warn if a dataclass's time fields look like Unix seconds or milliseconds. Call this from ``__post_init__``."""
    for name in fields:
        value = getattr(record, name)
        if type(value) in (int, float) and looks_like_unix_seconds(value):
            warn(
                f"{type(record).__name__} {name}={value} is read as Unix microseconds, which is a time in 1970: "
                "multiply seconds by 1_000_000, or milliseconds by 1_000",
                UnitWarning,
                stacklevel=4,
            )


def duration_text(us: int) -> str:
    """Format a duration as settings accept it, in the largest unit that represents it exactly."""
    unit, size = next((unit, size) for unit, size in _UNITS if us % size == 0)
    return f"{us // size}{unit}" if us else "0s"

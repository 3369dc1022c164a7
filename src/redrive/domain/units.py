"""Durations in microseconds, the unit of all stored times."""

from typing import Final

from redrive.errors import InvalidInput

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


class Microseconds(int):
    """An integer that is known to be in microseconds, and so is accepted where a bare number is not."""

    __slots__ = ()


def refuse_unix_seconds(record: object, *fields: str) -> None:
    """Refuse Unix seconds or milliseconds in a dataclass's time fields, which are in Unix microseconds."""
    for name in fields:
        value = getattr(record, name)
        if type(value) in (int, float) and _UNIX_SECONDS_IN_2001 <= value < _UNIX_MILLISECONDS_IN_2286:
            raise InvalidInput(
                f"{name} is in Unix microseconds, so {value} is a time in 1970",
                param=name,
                hint="multiply seconds by 1,000,000, or milliseconds by 1,000",
            )


def duration_text(us: int) -> str:
    """Format a duration as settings accept it, in the largest unit that represents it exactly."""
    unit, size = next((unit, size) for unit, size in _UNITS if us % size == 0)
    return f"{us // size}{unit}" if us else "0s"

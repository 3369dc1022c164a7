"""Formatting of timestamps and durations, and parsing of times with this host's time zone database."""

from datetime import UTC, datetime, timedelta, tzinfo
from functools import partial
from typing import Final
from zoneinfo import ZoneInfo

from redrive.domain import instants
from redrive.domain.units import DAY
from redrive.errors import InvalidInput

_MIN_DATETIME: Final = datetime(1, 1, 1, tzinfo=UTC)
_FIRST_DAY: Final = -719_162  # counted from 1970-01-01
_CYCLE_DAYS: Final = 146_097  # 400 Gregorian years, exactly


def format_iso(us: int) -> str:
    """Format microseconds UTC as ISO 8601: ``2026-08-21T02:00:00.000000Z``. Years after 9999 look like ``+10026``."""
    # datetime supports only the years 1 to 9999, but the calendar repeats every 400 years.
    cycles, us = divmod(us - _FIRST_DAY * DAY, _CYCLE_DAYS * DAY)
    moment = _MIN_DATETIME + timedelta(microseconds=us)
    year = moment.year + 400 * cycles
    year_text = f"{year:04d}" if 0 <= year <= 9999 else f"{year:+05d}"
    return f"{year_text}{moment:-%m-%dT%H:%M:%S.%f}Z"


def format_utc(us: int, *, digits: int = 0) -> str:
    """Format a timestamp for display, as in ``2026-08-21 02:00:00Z``, with ``digits`` decimal places."""
    to_seconds, _, fraction = format_iso(us).replace("T", " ").rstrip("Z").partition(".")
    return to_seconds + (f".{fraction[:digits]}" if digits else "") + "Z"


def format_span(us: int) -> str:
    """Format a duration for display: ``250 us``, ``12.5 ms``, ``2 s``, ``15 min``, ``1 h 30 min``, ``2 d 4 h``."""
    if us < 0:
        return f"-{format_span(-us)}"
    if us < 1_000:
        return f"{us} us"
    if us < 1_000_000:
        return f"{us / 1_000:.3g} ms"
    if us < 60_000_000:
        return f"{us / 1_000_000:.3g} s"
    minutes = us // 60_000_000
    major, minor, units = (
        (us // 60_000_000, us // 1_000_000 % 60, ("min", "s"))
        if minutes < 60
        else (minutes // 60, minutes % 60, ("h", "min"))
        if minutes < 2_880
        else (minutes // 1_440, minutes // 60 % 24, ("d", "h"))
    )
    return f"{major} {units[0]}" + (f" {minor} {units[1]}" if minor else "")


def format_whole_seconds(us: int) -> str:
    """Format a duration in whole seconds, omitting the seconds from ten minutes up."""
    parts = format_span(us - us % 1_000_000).split(" ")
    return " ".join(parts[:2] if 600_000_000 <= us < 3_600_000_000 else parts)


def format_ago(us: int, now: int) -> str:
    """Format a time relative to ``now``: ``3 min ago``, ``in 12 s`` or ``now``."""
    distance_us = abs(us - now)
    if distance_us < 1_000_000:
        return "now"
    return f"in {format_whole_seconds(distance_us)}" if us > now else f"{format_whole_seconds(distance_us)} ago"


def time_zone(name: str) -> tzinfo:
    """Look up a time zone by name. Raises :class:`InvalidInput` if this host does not have it."""
    if name == "UTC":
        return UTC
    try:
        return ZoneInfo(name)
    except ValueError, OSError, LookupError:  # also covers paths and files that are not zone data
        raise InvalidInput(
            f"unknown time zone {name!r}", param="timezone", hint="use an IANA name such as Europe/Berlin"
        ) from None


read_instant: Final = partial(instants.read_instant, find_zone=time_zone)
read_past: Final = partial(instants.read_past, find_zone=time_zone)

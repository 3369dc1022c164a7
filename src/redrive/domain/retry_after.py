"""Strict parsing of the Retry-After header.

The grammar is RFC 9110 section 10.2.3: ``delay-seconds`` (ASCII digits only) or one of the three
HTTP-date forms of section 5.6.7. Everything else is malformed, and the caller falls back to its own
backoff. Lenient date parsers read ``1.5`` as a year and ``+3`` as a zone, so none is used here.
"""

import re
from datetime import UTC, date, datetime, timedelta

from redrive.domain.units import SECOND, TEN_YEARS

_EPOCH_DAY = date(1970, 1, 1).toordinal()
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MONTHS = {
    name: number
    for number, name in enumerate(
        ("Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"), start=1
    )
}
_MONTH = "(" + "|".join(_MONTHS) + ")"
_SHORT_DAY = "(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun)"
_LONG_DAY = "(?:Monday|Tuesday|Wednesday|Thursday|Friday|Saturday|Sunday)"
_TIME = "([0-9]{2}):([0-9]{2}):([0-9]{2})"

_SECONDS = re.compile(r"[0-9]+")
_IMF_FIXDATE = re.compile(f"{_SHORT_DAY}, ([0-9]{{2}}) {_MONTH} ([0-9]{{4}}) {_TIME} GMT")
_RFC_850 = re.compile(f"{_LONG_DAY}, ([0-9]{{2}})-{_MONTH}-([0-9]{{2}}) {_TIME} GMT")
_ASCTIME = re.compile(f"{_SHORT_DAY} {_MONTH} ([0-9]{{2}}| [0-9]) {_TIME} ([0-9]{{4}})")


def parse_retry_after(value: str | bytes | None, now_us: int) -> int | None:
    """Return the microseconds to wait from ``now_us`` (Unix microseconds), from 0 to ten years. Never raises.

    Returns None if the header is absent, malformed or has several values. A past date gives 0. The day name must be
    valid but need not match the date, which is unambiguous without it. Leap seconds (``:60``) are accepted.
    """
    if isinstance(value, bytes):
        # Latin-1 never fails, and no character beyond ASCII matches below.
        text = value.decode("latin-1")
    elif isinstance(value, str):
        text = value
    else:
        return None
    text = text.strip(" \t")
    if _SECONDS.fullmatch(text):
        digits = text.lstrip("0")
        # Twelve digits are already beyond the clamp; int() of thousands of digits would raise.
        return TEN_YEARS if len(digits) > 11 else min(int(digits or "0") * SECOND, TEN_YEARS)
    retry_at_s = _parse_http_date(text, now_us)
    if retry_at_s is None:
        return None
    return min(max(0, retry_at_s * SECOND - now_us), TEN_YEARS)


def _parse_http_date(text: str, now_us: int) -> int | None:
    """Parse an HTTP-date into Unix seconds, or return None."""
    if match := _IMF_FIXDATE.fullmatch(text):
        day, month, year, hour, minute, second = match.groups()
        return _to_unix_seconds(int(year), _MONTHS[month], int(day), int(hour), int(minute), int(second))
    if match := _ASCTIME.fullmatch(text):
        month, day, hour, minute, second, year = match.groups()
        return _to_unix_seconds(int(year), _MONTHS[month], int(day), int(hour), int(minute), int(second))
    if match := _RFC_850.fullmatch(text):
        day, month, short_year, hour, minute, second = match.groups()
        month_to_second = (_MONTHS[month], int(day), int(hour), int(minute), int(second))
        return _to_unix_seconds(_full_year(int(short_year), month_to_second, now_us), *month_to_second)
    return None


def _full_year(short_year: int, month_to_second: tuple[int, int, int, int, int], now_us: int) -> int:
    """Expand a two-digit year to the latest match that is at most 50 years ahead (RFC 9110, 5.6.7)."""
    try:
        now = _EPOCH + timedelta(microseconds=now_us)
    except OverflowError:
        return 0
    limit = (now.year + 50, now.month, now.day, now.hour, now.minute, now.second)
    year = now.year - now.year % 100 + 100 + short_year
    while (year, *month_to_second) > limit:
        year -= 100
    return year


def _to_unix_seconds(year: int, month: int, day: int, hour: int, minute: int, second: int) -> int | None:
    if hour > 23 or minute > 59 or second > 60:
        return None
    try:
        days = date(year, month, day).toordinal() - _EPOCH_DAY
    except ValueError:
        return None
    return days * 86_400 + hour * 3600 + minute * 60 + second

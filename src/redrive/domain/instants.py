"""The parser of dates and times. :mod:`redrive.ledger.times` supplies it with the host's time zone database."""

import re
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, date, datetime, time, timedelta, timezone, tzinfo
from typing import Final

from redrive.domain.quantities import COMPACT_DATE, ambiguous, is_bare_number, single_spaced
from redrive.domain.units import DAY
from redrive.domain.values import duration_us, utc_us
from redrive.errors import InvalidInput

FindZone = Callable[[str], tzinfo]

_EXAMPLE: Final = "for example 2026-08-21T02:00:00Z"
_OFFSET_HINT: Final = "write the offset from UTC, such as -06:00"
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_DAY_WORDS: Final = {"yesterday": -1, "today": 0, "tomorrow": 1}
_WEEKDAYS: Final = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_MONTHS: Final = (
    *("january", "february", "march", "april", "may", "june"),
    *("july", "august", "september", "october", "november", "december"),
)
_ZONE_HOURS: Final = {
    "Z": 0,
    "UT": 0,
    "UTC": 0,
    "GMT": 0,
    "WET": 0,
    "WEST": 1,
    "CET": 1,
    "CEST": 2,
    "EET": 2,
    "EEST": 3,
    "EST": -5,
    "EDT": -4,
    "MST": -7,
    "MDT": -6,
    "PDT": -7,
    "AKST": -9,
    "AKDT": -8,
    "HST": -10,
    "SAST": 2,
    "MSK": 3,
    "HKT": 8,
    "SGT": 8,
    "JST": 9,
    "KST": 9,
    "AEST": 10,
    "AEDT": 11,
    "NZST": 12,
    "NZDT": 13,
}
_SHARED_ABBREVIATIONS: Final = ("AST", "BST", "CDT", "CST", "GST", "IST", "PST", "SST")

# The patterns are compiled on first use, because most times are in ISO 8601 and need none of them.
_DAY: Final = r"(?P<day>\d\d?)(?:st|nd|rd|th)?"
_DATES: Final = (
    r"(?P<year>\d{4})[-/.](?P<month>\d\d?|[a-z]{3,})[-/.](?P<day>\d\d?)(?!\d)",
    r"(?P<year>(?:19|20)\d\d)(?P<month>\d\d)(?P<day>\d\d)",
    _DAY + r"\.?[-/ ]?(?P<month>[a-z]{3,})[.,]?[-/ ]?(?P<year>\d{4})(?!\d)",
    r"(?P<month>[a-z]{3,})\.?[- ]" + _DAY + r",?[- ](?P<year>\d{4})(?!\d)",
    r"(?P<day>\d\d?)(?P<either_order>[-/.])(?P<month>\d\d?)[-/.](?P<year>\d{4})(?!\d)",
)
_TIME_OF_DAY: Final = (
    r"(?:[T:_]|,? (?:at |@ )?)?(?P<hour>\d\d|\d(?!\d))"
    r"(?::?(?P<minute>\d\d)(?::?(?P<second>\d\d)(?:[.,](?P<fraction>\d+))?)?)?(?: ?(?P<half>[ap])\.?m\b\.?)?"
)
_YEAR_AFTER_TIME: Final = r"([a-z]+ \d\d?)( \d\d?:.+?)( \d{4})( .+|)$"
"""The order in which ``date`` and Git print a time."""
_OFFSET: Final = r"(?:UTC|GMT)?([+-])(\d\d?)(?::?([0-5]\d))?(?: [a-z]{3,5}| [+-]\d+| \(.+\)|\[.+\])?(?: m=\S+)?$"
"""An offset, and the zone's name that Go, JavaScript and Java print after it."""
_UNIX_TIME: Final = r"(?:@(\d{1,10})|@?(1\d{9}))(?:\.(\d{1,9})|((?<=\d{10})(?:\d{3}){1,3}))?$"
_PARTIAL_DATE: Final = (
    r"(?:20[1-3]\d(?:\.?(?:0[1-9]|1[0-2]))?|2\d(?:0[1-9]|1[0-2])(?!00)[0-3]\d|(?:(?!00)[0-3]\d){2}20[1-3]\d)$"
)
"""Numbers such as 2027, 202701, 270105 and 05012027."""
_DATE_SIGNS: Final = rf".*(?::|\d[-/]|\.\d+\.|{'|'.join(month[:3] for month in _MONTHS)})|@\d|now$|in |\+"


def read_expires(text: str) -> datetime | str:
    """Parse a job's ``expires`` if it starts with a date. Any other text is a duration, and is returned unchanged."""
    return read_instant(text, "expires") if re.match(r"\d{4}-\d\d-", text) else text


def read_instant(
    text: str, param: str, *, now: int | None = None, zone: tzinfo | None = None, find_zone: FindZone | None = None
) -> datetime:
    """Parse a time. A date alone is its midnight in UTC, so that the result never depends on the host.

    Args:
        text: The text to parse.
        param: The name that errors give to the value.
        now: The current Unix microseconds. Without it, relative times such as ``2h ago`` are refused.
        zone: The zone of a time of day that names none. Without it, such a time is refused.
        find_zone: Looks up a name such as ``Europe/Berlin``.
    """
    with suppress(ValueError):
        if (moment := datetime.fromisoformat(text)).tzinfo is not None:
            return moment
    text = single_spaced(text)
    if now is not None and (relative_us := _relative_time(text, now, param)) is not None:
        return _EPOCH + timedelta(microseconds=relative_us)
    if match := _match(_UNIX_TIME, text):
        return _EPOCH + timedelta(seconds=int(match[1] or match[2]), microseconds=_microseconds(match[3] or match[4]))
    try:
        day, rest = _split_date(text, now, param)
        time_of_day, zone_text = _split_time_of_day(rest)
        if zone_text:
            zone = _read_zone(zone_text, param, find_zone)
    except ValueError:
        raise InvalidInput(f"{param} is not a time", param=param, hint=_EXAMPLE) from None
    if zone is None and time_of_day is not None:
        raise InvalidInput(f"{param} has no time zone", param=param, hint=f"{_EXAMPLE}; Z is UTC")
    moment = datetime.combine(day, time_of_day or time(), zone or UTC)
    if moment.utcoffset() != moment.replace(fold=1).utcoffset():
        raise ambiguous(param, "a clock change skips or repeats that time", _OFFSET_HINT)
    return moment.replace(tzinfo=timezone(moment.utcoffset() or timedelta()))


def read_past(
    text: str | None, now: int, param: str, *, zone: tzinfo | None = None, find_zone: FindZone | None = None
) -> int | None:
    """Parse a time like :func:`read_instant`, or an age such as ``2h``, into Unix microseconds."""
    if text is None:
        return None
    if _match(_PARTIAL_DATE, single_spaced(text)):
        raise ambiguous(param, "the number can be a date or seconds", "write a date like 2026-08-21, or add a unit")
    if is_age(text):
        return max(0, now - duration_us(text, param))
    return utc_us(read_instant(text, param, now=now, zone=zone, find_zone=find_zone), param)


def is_age(text: str) -> bool:
    """Return whether :func:`read_past` reads the text as a plain duration."""
    text = single_spaced(text).lower()
    if is_bare_number(text):
        is_mistyped_date = _match(r"20[1-3]\d{3}(?!00)\d\d$", text)
        return not (COMPACT_DATE.fullmatch(text) or is_mistyped_date or _match(r"[12]\d{9}", text))
    if _match(r"\d+ days?,? [\d:.]+$", text):
        return True
    is_relative = text.startswith(("-", "now", *_DAY_WORDS)) or text.endswith((" ago", " from now"))
    return not (is_relative or _match(_DATE_SIGNS, text) or _match(r"\d{8}(?:t|[ \d]*(?:z|utc|\+))", text))


def _match(pattern: str, text: str) -> re.Match[str] | None:
    return re.match(pattern, text, re.ASCII | re.IGNORECASE)


def _microseconds(fraction: str | None) -> int:
    return int((fraction or "").ljust(6, "0")[:6])


def _relative_time(text: str, now: int, param: str) -> int | None:
    for sign, pattern in ((-1, r"(?:now ?)?-(.+)|(.+) ago$"), (1, r"(?:(?:now ?)?\+|in )(.+)|(.+) from now$")):
        if (match := _match(pattern, text)) and not is_bare_number(distance := match[1] or match[2]):
            return max(0, now + sign * duration_us(distance, param))
    return now if text.lower() == "now" else None


def _name_number(word: str, names: tuple[str, ...]) -> int:
    """Return the position, from 1, of the name that a word abbreviates, or else 0."""
    return next((number for number, name in enumerate(names, 1) if name.startswith(word.lower())), 0)


def _split_date(text: str, now: int | None, param: str) -> tuple[date, str]:
    """Return the leading date and the remaining text, or raise ``ValueError``."""
    word, _, rest = text.partition(" ")
    if now is not None and word.lower() in _DAY_WORDS:
        if _split_time_of_day(rest)[1].upper() not in ("", "Z", "UTC", "GMT"):
            raise ambiguous(param, f"{word} can be another day in that time zone", "write the date")
        return _EPOCH.date() + timedelta(days=now // DAY + _DAY_WORDS[word.lower()]), rest
    if weekday := _name_number(word.rstrip(".,"), _WEEKDAYS) if word[2:3].isalpha() else 0:
        text = rest
    if match := _match(r"\d{4}-W\d\d-\d", text):
        return date.fromisoformat(match[0].upper()), text[match.end() :]
    if match := _match(_YEAR_AFTER_TIME, text):
        text = match.expand(r"\1\3\2\4")
    match = next(filter(None, (_match(pattern, text) for pattern in _DATES)), None)
    if match is None:
        if _match(r"\d\d?[:/.-]\d|\d\d? [a-z]{3}\b|[a-z]{3} \d", text):
            raise ambiguous(param, "it has no complete date with a four-digit year", _EXAMPLE)
        raise ValueError("no date")
    result = _matched_date(match, param)
    if weekday not in (0, result.isoweekday()):
        raise ambiguous(param, "the weekday does not match the date", "correct the date, or omit the weekday")
    return result, text[match.end() :]


def _matched_date(match: re.Match[str], param: str) -> date:
    day = int(match["day"])
    month = int(match["month"]) if match["month"].isdigit() else _name_number(match["month"], _MONTHS)
    if "either_order" in match.groupdict():
        month, day = sorted((month, day))
        if month < day <= 12:
            raise ambiguous(param, "either the day or the month can be first", "write the year first: 2026-08-21")
    return date(int(match["year"]), month, day)


def _split_time_of_day(text: str) -> tuple[time | None, str]:
    """Return the leading time of day, if any, and the remaining text, or raise ``ValueError``."""
    match = _match(_TIME_OF_DAY, text)
    if match is None:
        if text.startswith("-"):
            raise ValueError("either an offset or a time of day")
        return None, text.strip()
    hour, minute, second = (int(match[name] or 0) for name in ("hour", "minute", "second"))
    if match["half"]:
        if not 1 <= hour <= 12:
            raise ValueError("not on a 12-hour clock")
        hour = hour % 12 + 12 * (match["half"].lower() == "p")
    return time(hour, minute, second, _microseconds(match["fraction"])), text[match.end() :].strip()


def _read_zone(text: str, param: str, find_zone: FindZone | None) -> tzinfo:
    if match := _match(_OFFSET, text):
        offset = timedelta(hours=int(match[2]), minutes=int(match[3] or 0))
        return timezone(-offset if match[1] == "-" else offset)
    if text.upper() in _ZONE_HOURS:
        return timezone(timedelta(hours=_ZONE_HOURS[text.upper()]))
    if text.upper() in _SHARED_ABBREVIATIONS:
        raise ambiguous(param, f"several time zones are called {text.upper()}", _OFFSET_HINT)
    if find_zone is not None and "/" in text:
        with suppress(InvalidInput):
            return find_zone(text)
    raise InvalidInput(f"{param} is not a time in a known time zone", param=param, hint=_OFFSET_HINT)

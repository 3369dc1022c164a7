"""Parses log cells into times, numbers, IDs and statuses."""

import hashlib
import json
import re
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any, Final

from redrive.domain.units import DAY, SECOND
from redrive.domain.values import utc_us
from redrive.errors import InvalidInput
from redrive.ledger.times import read_instant
from redrive.tuning.doctor.entry import LogStep

_STATUS_WORDS: Final = {
    LogStep.ENQUEUED: "enqueued queued added waiting sent created scheduled published pending delayed accepted",
    LogStep.STARTED: "started start active received running processing attempt attempted leased",
    LogStep.FAILED: "failed fail failure error errored retry retried retrying retryable dead timeout rejected expired "
    "unknown nacked exhausted permanent",
    LogStep.DELIVERED: (
        "delivered done succeeded success successful completed complete finished ok acked processed noop"
    ),
}
_STEPS: Final = {word: step for step, words in _STATUS_WORDS.items() for word in words.split()}
_NUMBER: Final = re.compile(r"[+-]?\d+(?:[.,]\d+)?")
_THOUSANDS: Final = re.compile(r"[+-]?\d{1,3}([., '\u2019\u00a0\u202f])\d{3}(?:\1\d{3})*(?:(?!\1)[.,]\d+)?")
"""Both 1,000 and 1.000 mean one thousand, because no column holds thousandths."""
_SCIENTIFIC_NOTATION: Final = re.compile(r"\d(?:[.,]\d+)?E\+\d+", re.IGNORECASE)
_LOCAL_TIME: Final = re.compile(
    r"(\d{1,2})([./-])(\d{1,2})\2(\d{4}),?[ T]+(\d{1,2}):(\d\d)(?::(\d\d)(?:[.,](\d{1,6})\d*)?)? ?([AaPp][Mm])?"
)
_TEXT_FORMAT_HINT: Final = (
    "export the log again without saving it from a spreadsheet, or format the column as text first"
)
_ISO_HINT: Final = "write it as 2026-12-01T08:00:00Z, or as Unix time"
_EARLIEST: Final = 10**9 * SECOND  # 2001; a smaller number is a spreadsheet serial date or not a time
_LATEST: Final = 230 * 366 * DAY  # 2200
_NULL_DATES: Final = frozenset((datetime(1900, 1, 1), datetime(1970, 1, 1)))  # noqa: DTZ001 - in any zone
"""Null dates of SQL Server and of programs that store 0. .NET and Go use the year 1, and 9999 means never."""


def parse_json(value: Any) -> Any:
    """Parse a cell that holds a JSON object or array. Return other values unchanged."""
    if isinstance(value, str) and value.lstrip()[:1] in ("{", "["):
        try:
            return json.loads(value)
        except ValueError, RecursionError:
            return value
    return value


def parse_step(value: object, place: str) -> LogStep:
    """Parse a status word or HTTP status into a job's lifecycle step. Raises :class:`InvalidInput` if it is unknown."""
    word = re.sub(r"[\W_]+", "", str(value)).lower()
    if re.fullmatch(r"[1-5]\d\d", word):
        return LogStep.DELIVERED if word[0] == "2" else LogStep.FAILED
    if word not in _STEPS:
        valid_steps = ", ".join(member.value for member in LogStep)
        raise InvalidInput(
            f"{place}: {str(value)[:40]!r} is not a recognised status", param="what", hint=f"use one of: {valid_steps}"
        )
    return _STEPS[word]


def parse_number(value: Any) -> int | None:
    """Parse a number and truncate it to an integer. Return None if the value is not a number."""
    text = _strip_separators(str(value).strip())
    return int(float(text.replace(",", "."))) if _NUMBER.fullmatch(text) and len(text) < 16 else None


def _strip_separators(text: str) -> str:
    """Remove thousands separators."""
    match = _THOUSANDS.fullmatch(text)
    return text.replace(match[1], "") if match else text


def name(value: Any, place: str) -> str:
    """Return an ID as text. Raises :class:`InvalidInput` if a spreadsheet rounded it, since IDs could collide."""
    text = str(value).strip()
    if _SCIENTIFIC_NOTATION.fullmatch(text):
        raise InvalidInput(f"{place}: a spreadsheet has rounded the ID {text}", param="id", hint=_TEXT_FORMAT_HINT)
    return text


def hash_payload(value: Any) -> str:
    """Hash a payload, ignoring JSON formatting. Return '' for an empty payload."""
    value = parse_json(value)
    if isinstance(value, str):
        value = value.strip()
    if value in (None, "", "()", "{}", "[]", [], {}, 0, False):
        return ""
    text = value if isinstance(value, str) else json.dumps(value, sort_keys=True)
    return hashlib.blake2b(text.encode("utf-8", "replace"), digest_size=12).hexdigest()


def parse_time(value: Any, place: str, *, day_first: bool | None = None) -> int | None:
    """Parse Unix time in any unit, ISO 8601 or a spreadsheet date into microseconds. Return None if empty.

    The default time zone is UTC. Raises :class:`InvalidInput` for an invalid or ambiguous time.
    """
    time_us = _parse_time(value, place, day_first)
    if time_us and not _EARLIEST <= time_us < _LATEST:
        raise _invalid_time_error(str(value).strip(), place, _ISO_HINT)
    return time_us or None


def parse_deadline(value: Any, place: str, *, day_first: bool | None = None) -> int | None:
    """Parse a deadline like :func:`parse_time`, but return None for words and implausible dates.

    Programs write ``infinity``, 2999-12-31 or -1 for "never", and 1753-01-01 for null.
    """
    time_us = _parse_time(value, place, day_first) if re.search(r"\d", str(value)) else 0
    return time_us if _EARLIEST <= time_us < _LATEST else None


def is_time(text: str) -> bool:
    """Return whether the text is a time, even an ambiguous one."""
    try:
        return _LOCAL_TIME.fullmatch(text.strip()) is not None or parse_time(text, "") is not None
    except InvalidInput:
        return False


def _parse_time(value: Any, location: str, day_first: bool | None) -> int:
    """Parse a time into microseconds, or return 0 if it is empty."""
    if value is None or isinstance(value, bool) or value in ("", 0):
        return 0
    text = str(value).strip()
    if _SCIENTIFIC_NOTATION.fullmatch(text):
        raise _invalid_time_error(text, location, f"a spreadsheet has rounded it: {_TEXT_FORMAT_HINT}")
    digits = _strip_separators(text)
    if _NUMBER.fullmatch(digits):
        return _parse_numeric_time(digits)
    if text.startswith("0000-00-00"):  # MySQL's null date
        return 0
    try:
        return _to_microseconds(
            datetime.fromisoformat(re.sub(r" ?(UTC|GMT)$", "Z", re.sub(r" ([+-]\d\d:?\d\d)$", r"\1", text)))
        )
    except ValueError:
        pass
    if match := _LOCAL_TIME.fullmatch(text):
        return _parse_local_time(match, text, location, day_first)
    try:
        return _to_microseconds(read_instant(text, "time", zone=UTC))
    except InvalidInput:
        raise _invalid_time_error(text, location, _ISO_HINT) from None


def _parse_numeric_time(text: str) -> int:
    """Parse Unix time in any unit, or a compact date and time such as 20261201080000.

    The two cannot be confused: read as Unix time, a compact date falls in 1970, in 1976 or after 2600.
    """
    if len(text) in (8, 12, 14, 17) and text.startswith(("19", "20")):
        with suppress(ValueError):
            clock = f"T{text[8:14]}" if text[8:] else ""
            return _to_microseconds(datetime.fromisoformat(text[:8] + clock + (f".{text[14:]}" if text[14:] else "")))
    timestamp = float(text.replace(",", "."))
    for unit_us, upper_bound in ((1e6, 1e11), (1e3, 1e14), (1, 1e17)):
        if timestamp < upper_bound:
            return round(timestamp * unit_us)
    return round(min(timestamp, 1e20) / 1e3)


def _parse_local_time(match: re.Match[str], text: str, location: str, day_first: bool | None) -> int:
    first, separator, second, year, hour, minute, seconds, fraction, am_pm = match.groups()
    if day_first is None and separator == ".":
        day_first = True
    if day_first is None and first != second and max(int(first), int(second)) <= 12:
        raise _invalid_time_error(text, location, "pass --day-first or --month-first")
    if day_first is None:
        day_first = int(first) > 12
    day, month = (first, second) if day_first else (second, first)
    hours = int(hour) % 12 + 12 * (am_pm.lower() == "pm") if am_pm else int(hour)
    microseconds = int((fraction or "0").ljust(6, "0"))
    try:
        return _to_microseconds(
            datetime(int(year), int(month), int(day), hours, int(minute), int(seconds or 0), microseconds, UTC)
        )
    except ValueError:
        raise _invalid_time_error(text, location, "pass --day-first or --month-first") from None


def _to_microseconds(moment: datetime) -> int:
    """Convert to Unix microseconds, assuming UTC by default. Return 0 for placeholder dates that mean null or never."""
    if moment.year in (1, 9999) or moment.replace(tzinfo=None) in _NULL_DATES:
        return 0
    return utc_us(moment if moment.tzinfo is not None else moment.replace(tzinfo=UTC))


def _invalid_time_error(text: str, location: str, hint: str) -> InvalidInput:
    return InvalidInput(f"{location}: {text[:60]!r} cannot be parsed as a time", param="time", hint=hint)

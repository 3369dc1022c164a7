"""Compute due times from a cron expression or an interval. Times are microseconds since the Unix epoch.

Clock changes follow Debian's cron. An expression with a fixed minute and hour is due once on each matching day: a
skipped time runs in the first minute after the gap, and a repeated time runs at its first occurrence. If the minute or
hour begins with ``*``, every matching minute that occurs is due, including repeated ones.
"""

import copy
import itertools
import re
from collections.abc import Iterator
from datetime import UTC, date, datetime, timedelta, tzinfo
from typing import Final, NamedTuple

from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.errors import InvalidInput

MIN_INTERVAL: Final = 10 * SECOND
"""The minimum interval. Schedulers poll about once a second, and coalesce the due times found in one poll."""
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND: Final = timedelta(microseconds=1)
_ONE_DAY: Final = timedelta(days=1)
_SEARCH_YEARS: Final = 50
"""Number of years to search for a matching day. 29 February falls on every weekday within 40 years."""
_LAST: Final = 0
"""Represents ``L`` (last in the month) in a set of days."""
_ALIASES: Final = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}
_TERM: Final = re.compile(r"(\*|\w+)(?:-(\w+))?(?:/([0-9]{1,4}))?", re.ASCII)
_NTH_WEEKDAY: Final = re.compile(r"(\w+)(?:#([1-5])|L)", re.ASCII)


class _Field(NamedTuple):
    name: str
    low: int
    high: int
    words: tuple[str, ...] = ()


_MONTHS: Final = ("JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC")
_FIELDS: Final = (
    _Field("minute", 0, 59),
    _Field("hour", 0, 23),
    _Field("day of the month", 1, 31),
    _Field("month", 1, 12, _MONTHS),
    _Field("day of the week", 0, 7, ("SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT")),
)


class Cron:
    """A five-field cron expression: minute, hour, day of the month, month, day of the week.

    Fields accept lists, ranges, steps and English names. Both 0 and 7 mean Sunday. ``L`` is the last day of the month.
    ``MON#1`` is the first Monday of the month, and ``5L`` the last Friday. In a day field, ``?`` means ``*``.
    If either day field begins with ``*``, or the day of the week with ``+``, a day must match both fields. Otherwise it
    must match at least one.

    Args:
        text: The expression, or an alias such as ``@daily``.
        zone: The time zone of the expression. Defaults to UTC, or to Django's ``TIME_ZONE``.

    Raises:
        InvalidInput: The expression is malformed or matches no date.
    """

    def __init__(self, text: str, zone: tzinfo | None = None) -> None:
        fields = _ALIASES.get(text.strip().lower(), text).upper().split()
        if len(fields) != len(_FIELDS):
            raise InvalidInput(
                f"a cron expression must have 5 fields, not {len(fields)}",
                param="cron",
                hint='minute, hour, day of the month, month, day of the week: "30 2 * * MON-FRI" or @daily; '
                "a timezone must be a name such as America/New_York",
            )
        fields = ["*" if part == "?" and index in (2, 4) else part for index, part in enumerate(fields)]
        self.text = " ".join(fields)
        self.zone, self.has_zone = zone or UTC, zone is not None
        minutes, hours, self._days, self._months = map(_parse_field, fields[:4], _FIELDS)
        self._minutes = tuple(60 * hour + minute for hour in sorted(hours) for minute in sorted(minutes))
        self._weekdays = frozenset(_weekdays(fields[4].removeprefix("+")))
        self._requires_both_day_fields = fields[2][0] == "*" or fields[4][0] in "*+"
        self._has_wildcard_time = "*" in (fields[0][0], fields[1][0])
        if next(self._matching_dates(date(2000, 1, 1)), None) is None:
            raise InvalidInput(f"{self.text} is never due: no such day exists", param="cron")

    def __str__(self) -> str:
        return self.text if self.zone is UTC else f"{self.text} {self.zone}"

    def warnings(self) -> Iterator[str]:
        """Describe each step that is larger than its field, such as ``*/90`` for minutes."""
        for text, field in zip(self.text.split(), _FIELDS, strict=True):
            for term in text.removeprefix("+").split(","):
                if int(term.partition("/")[2] or 1) > (len(field.words) or field.high - field.low + 1):
                    (value,) = _parse_field(term, field)
                    yield f"{term} matches only {field.name} {value}, because the step exceeds the field's range"

    def after(self, us: int) -> Iterator[int]:
        """Yield the due times after ``us`` in order, indefinitely."""
        for day in self._matching_dates(self.local(us).date()):
            for due_at in self._due_times_on(day):
                if due_at > us:
                    yield due_at
                    us = due_at  # midnight can be due for both adjacent days; yield it once

    def local(self, us: int) -> datetime:
        """Convert a time to the expression's time zone."""
        return (_EPOCH + us * _MICROSECOND).astimezone(self.zone)

    def _matching_dates(self, day: date) -> Iterator[date]:
        """Yield the matching days, starting at ``day``."""
        last_year = day.year + _SEARCH_YEARS
        while day.year <= last_year:
            if day.month not in self._months:
                day = (day.replace(day=1) + 32 * _ONE_DAY).replace(day=1)
                continue
            if self._matches(day):
                last_year = day.year + _SEARCH_YEARS
                yield day
            day += _ONE_DAY

    def _matches(self, day: date) -> bool:
        """Return whether a date matches the cron expression's day-of-month and day-of-week fields."""
        day_matches = day.day in self._days or (_LAST in self._days and (day + _ONE_DAY).day == 1)
        weekday, is_last = day.isoweekday() % 7, (day + 7 * _ONE_DAY).month != day.month
        weekday_matches = (weekday, (day.day + 6) // 7) in self._weekdays or (
            is_last and (weekday, _LAST) in self._weekdays
        )
        return day_matches and weekday_matches if self._requires_both_day_fields else day_matches or weekday_matches

    def _due_times_on(self, day: date) -> Iterator[int]:
        """Yield the due times of one local day. A day with a clock change is scanned minute by minute.

        On such a day, an expression whose minute or hour starts with ``*`` is due whenever the local time matches. A
        fixed time is due once: at its first occurrence, or just after the change if the clock skipped it.
        """
        start, end = self._midnight(day), self._midnight(day + _ONE_DAY)
        if end - start == DAY:
            yield from (start + minute * MINUTE for minute in self._minutes)
            return
        pending_minutes = list(reversed(self._minutes))
        for due_at in range(start, end, MINUTE):
            local_time = self.local(due_at)
            minute = 60 * local_time.hour + local_time.minute
            if self._has_wildcard_time:
                if minute in self._minutes:
                    yield due_at
            elif pending_minutes and pending_minutes[-1] <= minute:
                while pending_minutes and pending_minutes[-1] <= minute:
                    pending_minutes.pop()
                yield due_at
        if pending_minutes and start < end and not self._has_wildcard_time:
            yield end  # the clock change skipped the rest of the day

    def _midnight(self, day: date) -> int:
        return (datetime(day.year, day.month, day.day, tzinfo=self.zone) - _EPOCH) // _MICROSECOND


class Every:
    """A fixed interval aligned to the Unix epoch: ``15m`` is due at :00, :15, :30 and :45.

    Raises :class:`~redrive.errors.InvalidInput` unless the interval is a whole number of seconds and at least 10.
    """

    __slots__ = ("us",)

    def __init__(self, us: int) -> None:
        if us < MIN_INTERVAL or us % SECOND:
            raise InvalidInput(
                "every must be a whole number of seconds, at least 10", param="every", hint='for example "15m"'
            )
        self.us = us

    def __str__(self) -> str:
        units = (("d", DAY), ("h", HOUR), ("m", MINUTE), ("s", SECOND))
        return next(f"every {self.us // unit}{name}" for name, unit in units if self.us % unit == 0)

    def after(self, us: int) -> Iterator[int]:
        """Yield the due times after ``us`` in order, indefinitely."""
        return itertools.count(us - us % self.us + self.us, self.us)


Timing = Cron | Every


def with_default_zone(timing: Timing, zone: tzinfo) -> Timing:
    """Return the timing in ``zone``, if it is a cron expression without a zone of its own."""
    if not isinstance(timing, Cron) or timing.has_zone:
        return timing
    timing = copy.copy(timing)
    timing.zone = zone
    return timing


def continues_after(old: Timing, new: Timing, us: int) -> int:
    """Return the time after which a new timing's runs are due, if the old timing's are processed up to ``us``.

    If only the zone of a fixed time of day changes, the new timing continues from the same local date and time, so
    that each day's run happens once. That time can be earlier or later than ``us``.
    """
    if isinstance(old, Cron) and isinstance(new, Cron) and old.text == new.text and not new._has_wildcard_time:
        return (old.local(us).replace(tzinfo=new.zone) - _EPOCH) // _MICROSECOND
    return us


def _parse_field(text: str, field: _Field) -> frozenset[int]:
    """Parse one field into the values that it matches. Raises :class:`InvalidInput` naming the field."""
    values: set[int] = set()
    for term in text.split(","):
        if term == "L" and field.name == "day of the month":
            values.add(_LAST)
            continue
        match = _TERM.fullmatch(term)
        if match is None or (match[1] == "*" and match[2]):
            raise _field_error(field, f"cannot parse {term!r}")
        first = field.low if match[1] == "*" else _parse_number(match[1], field)
        last = field.high if match[1] == "*" or match[3] else first
        if match[2]:
            last = _parse_number(match[2], field)
            if match[2] in ("SUN", "0") and field.high == 7 and first:
                last = 7
        step = int(match[3] or 1)
        if first > last or not step:
            raise _field_error(field, f"{term!r} must have an ascending range and a step of at least 1")
        values.update(range(first, last + 1, step))
    return frozenset(values)


def _weekdays(text: str) -> Iterator[tuple[int, int]]:
    """Parse the day of the week into pairs of a weekday and its occurrence in the month (1 to 5, or ``_LAST``)."""
    for term in text.split(","):
        if match := _NTH_WEEKDAY.fullmatch(term):
            yield _parse_number(match[1], _FIELDS[4]) % 7, int(match[2] or _LAST)
        else:
            yield from ((day % 7, nth) for day in _parse_field(term, _FIELDS[4]) for nth in range(1, 6))


def _parse_number(word: str, field: _Field) -> int:
    """Parse a number, or a month or weekday name, in a cron field."""
    if word in field.words:
        # Month names count from 1 (JAN), and weekday names from 0 (SUN).
        return field.words.index(word) + (field.low if field.high == 12 else 0)
    if not word.isdecimal() or not field.low <= int(word[:9]) <= field.high:
        raise _field_error(field, f"{word!r} must be between {field.low} and {field.high}")
    return int(word)


def _field_error(field: _Field, reason: str) -> InvalidInput:
    return InvalidInput(f"invalid {field.name} in the cron expression: {reason}", param="cron")

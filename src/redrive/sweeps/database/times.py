"""SQL expressions over timestamps and flags, in the forms in which applications store them.

Instants are microseconds since 1970. ``unit`` is the unit of a numeric timestamp, or None for a time column.
A date or a number stands for a whole day or unit, and is before an instant only if all of it is.
``zones`` are the time zones in which a value without one may have been written.
"""

import re
from datetime import timedelta
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import ColumnElement, and_, func, or_
from sqlalchemy.types import TypeEngine

from redrive.domain.units import DAY, SECOND
from redrive.sweeps.database.columns import NUMBERS, TEXT, is_typed, julian_day
from redrive.sweeps.database.zones import UTC_ONLY, Zones, current_instant, lacks_zone, local_time
from redrive.sweeps.policies.policy import UNITS

EARLIEST: Final = sa.literal(365 * DAY, sa.BigInteger())
"""The start of 1971. Earlier values, such as 0, the epoch or the year 1, are placeholders for a missing time."""
_DATE_OVER_IN_ALL_ZONES: Final = timedelta(hours=36)
"""This long after a day begins in UTC, it is over in every time zone."""
_JULIAN_EPOCH: Final = 2440587.5
"""The start of 1970 as a Julian day."""
_ISO_TIME: Final = re.compile(r"\d{4}-\d\d-\d\d(?P<time>[^.]+)?(?P<fraction>\.\d+)?")
_TIME_NAME: Final = re.compile(r".*(at|on|time|date|ts|stamp|ms|us|unix|epoch)", re.IGNORECASE)


def is_before(
    column: ColumnElement[Any], unit: str | None, instant: ColumnElement[int], zones: Zones = UTC_ONLY
) -> ColumnElement[bool]:
    """Test whether a timestamp is readable and earlier than an instant."""
    if unit is not None or is_typed(column):
        return column < _to_stored_form(column, unit, local_time(instant, zones, is_postgres=is_typed(column)))
    # SQLite: text comparisons use the index, and settle times that are days from the instant in any time zone.
    exact = sa.case(
        (column < _date_with_offset(instant, -2), julian_day(column).is_not(None)),
        else_=_parse_instant_sql(column) < _in_zone_of(column, instant, zones),
    )
    return and_(column < _date_with_offset(instant, +2), func.typeof(column) == "text", exact)


def is_at_or_after(
    column: ColumnElement[Any], unit: str | None, instant: ColumnElement[int], zones: Zones = UTC_ONLY
) -> ColumnElement[bool]:
    """Test whether a timestamp is at or after an instant. Only :func:`is_before` rejects unreadable values."""
    if unit is not None or is_typed(column):
        return column >= _to_stored_form(column, unit, local_time(instant, zones, is_postgres=is_typed(column)))
    return and_(
        column >= _date_with_offset(instant, -2),
        or_(
            column >= _date_with_offset(instant, +2), _parse_instant_sql(column) >= _in_zone_of(column, instant, zones)
        ),
    )


def _to_stored_form(column: ColumnElement[Any], unit: str | None, instant: ColumnElement[int]) -> ColumnElement[Any]:
    """Convert Unix microseconds to the column's format: a number in ``unit``, or else its date or timestamp type."""
    if unit is not None:
        return instant // UNITS[unit]
    moment = func.to_timestamp(instant / SECOND)
    if isinstance(column.type, sa.DateTime) and column.type.timezone:
        return moment
    # A cast from timestamptz depends on the session's time zone, so the planner could not prune partitions by it.
    utc_time = func.timezone(sa.literal_column("'UTC'"), moment)
    # A cast to the column's own precision, such as timestamp(0), would round the instant.
    return utc_time if isinstance(column.type, sa.DateTime) else sa.cast(utc_time, column.type)


def _in_zone_of(text: ColumnElement[Any], instant: ColumnElement[int], zones: Zones) -> ColumnElement[int]:
    """Convert an instant for comparison with SQLite text, which may or may not have an offset."""
    return local_time(instant, zones, is_postgres=False, compared_with=text)


def _date_with_offset(instant: ColumnElement[int], offset: int) -> ColumnElement[str]:
    return func.date(instant / SECOND, "unixepoch", f"{offset:+} days")


def _parse_instant_sql(column: ColumnElement[Any], date_length: int = DAY - 1) -> ColumnElement[int]:
    """Build the SQLite expression that parses a text timestamp to Unix microseconds, using :func:`parse_instant`.

    ``date_length`` microseconds are added to a date without a time. By default, it becomes the end of that day.
    """
    return func.redrive_instant(column, func.julianday(column), date_length, type_=sa.BigInteger())


def parse_instant(text: object, julian_day: float | None, date_length: int) -> int | None:
    """Convert an ISO 8601 timestamp to Unix microseconds. Return None unless ``text`` begins with a date.

    ``julian_day`` is SQLite's ``julianday(text)``. It is rounded to milliseconds, so the fraction of a second is read
    from the text. ``date_length`` microseconds are added to a date without a time.
    """
    match = _ISO_TIME.match(text) if isinstance(text, str) else None
    if match is None or julian_day is None:
        return None
    fraction = float(match["fraction"] or 0)
    seconds = round((julian_day - _JULIAN_EPOCH) * (DAY // SECOND) - fraction)
    return seconds * SECOND + (round(fraction * SECOND) if match["time"] else date_length)


def database_now(column: ColumnElement[Any], unit: str | None, zone: str | None = None) -> ColumnElement[Any]:
    """Return the database's current time as a value for the column, in ``zone`` if the column has none."""
    if unit is None and zone is not None and lacks_zone(column):
        is_postgres = is_typed(column)
        now = local_time(current_instant(is_postgres=is_postgres), (zone,), is_postgres=is_postgres, margin_us=0)
        return _to_stored_form(column, None, now) if is_postgres else func.datetime(now / SECOND, "unixepoch")
    if unit is None:
        return func.now()
    seconds = func.floor(func.date_part("epoch", func.now())) if is_typed(column) else func.strftime("%s", "now")
    return sa.cast(seconds, sa.BigInteger) * (SECOND // UNITS[unit])


def has_passed(column: ColumnElement[Any], unit: str | None, zones: Zones = UTC_ONLY) -> ColumnElement[bool]:
    """Test whether a value is a real time in the past. A date has passed once it is over in every time zone."""
    number_passed = sa.false() if unit is None else column.between(EARLIEST // UNITS[unit], database_now(column, unit))
    if not is_typed(column):
        now_us = (func.julianday("now") - _JULIAN_EPOCH) * DAY
        if zones != UTC_ONLY:
            now_us = sa.case((column == func.date(column), now_us), else_=_in_zone_of(column, now_us, zones))
        text_passed = and_(
            _parse_instant_sql(column) >= EARLIEST,
            _parse_instant_sql(column, _DATE_OVER_IN_ALL_ZONES // timedelta(microseconds=1)) <= now_us,
        )
        return sa.case((func.typeof(column) == "text", text_passed), else_=number_passed)
    if isinstance(column.type, sa.DateTime | sa.Date):
        latest = func.now() - _DATE_OVER_IN_ALL_ZONES if isinstance(column.type, sa.Date) else func.now()
        if isinstance(column.type, sa.DateTime) and lacks_zone(column) and zones != UTC_ONLY:
            local_now = local_time(current_instant(is_postgres=True), zones, is_postgres=True)
            latest = sa.select(_to_stored_form(column, None, local_now)).scalar_subquery()  # computed once, not per row
        return and_(is_at_or_after(column, None, EARLIEST), column <= latest)
    return number_passed if isinstance(column.type, NUMBERS) else sa.false()


def is_true(column: ColumnElement[Any]) -> ColumnElement[bool]:
    """Test whether a value is the boolean true, which SQLite stores as the number 1."""
    if not is_typed(column):
        return and_(func.typeof(column) != "text", column == 1)
    return column if isinstance(column.type, sa.Boolean) else sa.false()


def is_false(column: ColumnElement[Any]) -> ColumnElement[bool]:
    """Test whether a flag is false or zero."""
    if not is_typed(column):
        return or_(column == 0, func.lower(sa.cast(column, TEXT)).in_(("0", "f", "false")))
    return ~column if isinstance(column.type, sa.Boolean) else column == 0


def is_unset(column: ColumnElement[Any]) -> ColumnElement[bool]:
    """Test whether a flag or time is NULL, false or a placeholder."""
    if not is_typed(column):
        return or_(column.is_(None), is_false(column), column == "", is_before(column, None, EARLIEST))
    is_time = isinstance(column.type, sa.DateTime | sa.Date)
    return or_(column.is_(None), is_before(column, None, EARLIEST) if is_time else is_false(column))


def is_readable(column: ColumnElement[Any], unit: str | None) -> ColumnElement[bool]:
    """Test whether a SQLite value is a time in the policy's format."""
    if unit is not None:
        return func.typeof(column).in_(("integer", "real"))
    return and_(func.typeof(column) == "text", julian_day(column).is_not(None))


def is_flag(name: str, kind: TypeEngine[Any]) -> bool:
    """Return whether a column stores a flag rather than a time. If its type allows both, its name decides."""
    if isinstance(kind, sa.Boolean | sa.DateTime | sa.Date | sa.String):
        return isinstance(kind, sa.Boolean)
    return _TIME_NAME.fullmatch(name) is None


def is_not_true(test: ColumnElement[bool]) -> ColumnElement[bool]:
    """Negate a test, so that NULL becomes true."""
    return ~func.coalesce(test, sa.false(), type_=sa.Boolean())

"""SQL expressions over timestamps and flags, in the forms in which applications store them.

Instants are microseconds since 1970. ``unit`` is the unit of a numeric timestamp, or None for a time column.
"""

from __future__ import annotations

import re
from datetime import timedelta
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import ColumnElement, and_, func, or_
from sqlalchemy.types import TypeEngine

from redrive.cleanup.columns import NUMBERS, TEXT, is_typed, moment
from redrive.cleanup.policy import UNITS
from redrive.domain.units import DAY, SECOND

EARLIEST: Final = sa.literal(365 * DAY, sa.BigInteger())
"""The start of 1971. Earlier values, such as 0, the epoch or the year 1, are placeholders for a missing time."""
_DAY_ENDS: Final = timedelta(hours=36)
"""This long after a day begins in UTC, it is over in every time zone."""
_TIME_NAME: Final = re.compile(r".*(at|on|time|date|ts|stamp|ms|us|unix|epoch)", re.IGNORECASE)


def before(column: ColumnElement[Any], unit: str | None, instant: ColumnElement[int]) -> ColumnElement[bool]:
    """Test whether a timestamp is readable and earlier than an instant."""
    if unit is not None or is_typed(column):
        return column < _stored(column, unit, instant)
    # SQLite: the text comparison uses the index, and the parsed one is exact in any format and time zone.
    day = func.date(instant / SECOND, "unixepoch", "+2 days")
    return and_(column < day, func.typeof(column) == "text", moment(column) < _julian(instant))


def since(column: ColumnElement[Any], unit: str | None, instant: ColumnElement[int]) -> ColumnElement[bool]:
    """Test whether a timestamp is at or after an instant."""
    if unit is not None or is_typed(column):
        return column >= _stored(column, unit, instant)
    return and_(column >= func.date(instant / SECOND, "unixepoch", "-2 days"), moment(column) >= _julian(instant))


def is_missing(column: ColumnElement[Any], unit: str | None) -> ColumnElement[bool]:
    """Test whether a timestamp is NULL or a placeholder. An unreadable value is neither."""
    placeholder = sa.false() if is_typed(column) else column.in_((0, "", "-infinity"))
    return or_(column.is_(None), placeholder, before(column, unit, EARLIEST))


def _stored(column: ColumnElement[Any], unit: str | None, instant: ColumnElement[int]) -> ColumnElement[Any]:
    return sa.cast(func.to_timestamp(instant / SECOND), column.type) if unit is None else instant // UNITS[unit]


def _julian(instant: ColumnElement[int]) -> ColumnElement[Any]:
    return func.julianday(instant / SECOND, "unixepoch")


def now(column: ColumnElement[Any], unit: str | None) -> ColumnElement[Any]:
    """Return the database's current time as a value for the column."""
    if unit is None:
        return func.now()
    seconds = func.floor(func.date_part("epoch", func.now())) if is_typed(column) else func.strftime("%s", "now")
    return sa.cast(seconds, sa.BigInteger) * (SECOND // UNITS[unit])


def has_passed(column: ColumnElement[Any], unit: str | None) -> ColumnElement[bool]:
    """Test whether a value is a real time in the past. A date has passed once it is over in every time zone."""
    number = sa.false() if unit is None else column.between(EARLIEST // UNITS[unit], now(column, unit))
    if not is_typed(column):
        is_date = func.length(column) <= len("1971-01-01")
        time = moment(column) + sa.case((is_date, _DAY_ENDS / timedelta(days=1)), else_=0)
        passed = time.between(_julian(EARLIEST), func.julianday("now"))
        return sa.case((func.typeof(column) == "text", passed), else_=number)
    if isinstance(column.type, sa.DateTime | sa.Date):
        latest = func.now() - _DAY_ENDS if isinstance(column.type, sa.Date) else func.now()
        return and_(since(column, None, EARLIEST), column <= latest)
    return number if isinstance(column.type, NUMBERS) else sa.false()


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
        return or_(column.is_(None), is_false(column), column == "", before(column, None, EARLIEST))
    is_time = isinstance(column.type, sa.DateTime | sa.Date)
    return or_(column.is_(None), before(column, None, EARLIEST) if is_time else is_false(column))


def is_flag(name: str, kind: TypeEngine[Any]) -> bool:
    """Return whether a column stores a flag rather than a time. If its type allows both, its name decides."""
    if isinstance(kind, sa.Boolean | sa.DateTime | sa.Date | sa.String):
        return isinstance(kind, sa.Boolean)
    return _TIME_NAME.fullmatch(name) is None


def unless(test: ColumnElement[bool]) -> ColumnElement[bool]:
    """Negate a test, so that NULL becomes true."""
    return ~func.coalesce(test, sa.false(), type_=sa.Boolean())

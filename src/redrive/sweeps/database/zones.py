"""Compare instants with times that are stored without a zone.

Such a time has passed only if it has in every zone that it may be in. Conversions apply to the instant and never to the
column, so that indexes and partition pruning still work. They do not use the session's zone, which is UTC
except inside :func:`in_session_zone`.
"""

import re
from datetime import UTC, datetime, timedelta
from typing import Any, Final
from zoneinfo import ZoneInfo

import sqlalchemy as sa
from sqlalchemy import ColumnElement, func

from redrive.domain.units import DAY, HOUR, SECOND
from redrive.sweeps.database.columns import is_typed

Zones = tuple[str, ...]
"""The names of the time zones in which a time may have been written."""
UTC_ONLY: Final[Zones] = ("UTC",)
WESTERNMOST_ZONE: Final = "Etc/GMT+12"
EASTERNMOST_ZONE: Final = "Etc/GMT-14"
ANY_ZONE: Final[Zones] = ("UTC", WESTERNMOST_ZONE, EASTERNMOST_ZONE)
"""The zones of a policy without a ``timezone``: UTC, UTC-12 and UTC+14. These names have inverted signs.

A time passes last in UTC-12. A condition such as ``held_from <= now()`` becomes true first in UTC+14.
"""
CLOCK_CHANGE_US: Final = 2 * HOUR
"""The longest daylight-saving gap or overlap."""
_SEASON_US: Final = 122 * DAY
"""Of three instants this far apart, one is in standard time."""
_LATEST: Final = 7000 * 365 * DAY
"""An instant that ``datetime`` can represent in any zone."""
_OFFSET: Final = re.compile(r":\d\d(\.\d+)?\s*([Zz]|[+-]\d\d:\d\d)\s*$")
TIME_CAST: Final = re.compile(r"\b(to_)?(timestamp(tz)?|date)\b", re.IGNORECASE)
_UNLESS_CONVERTED: Final = r"(?!\"?(?:\s+at)?\s+time\s+zone\b)"
_CLOCK: Final = re.compile(
    r"(?P<clock>\b(?:pg_catalog\.)?(?:now|(?:transaction|statement|clock)_timestamp)\s*\(\s*\)"
    rf"|\b(?:current_timestamp|localtimestamp|current_date)\b(?:\s*\(\s*\d\s*\))?+){_UNLESS_CONVERTED}"
    r"""|--[^\n]*|/\*.*?\*/|(?:'[^']*')+|"[^"]*["]""",
    re.IGNORECASE | re.DOTALL,
)
"""SQL that reads the current time, or else a comment, string or quoted name."""


def lacks_zone(column: ColumnElement[Any]) -> bool:
    """Return whether a column can store times without a zone, as any SQLite column can."""
    kind = column.type
    return not is_typed(column) or isinstance(kind, sa.Date) or (isinstance(kind, sa.DateTime) and not kind.timezone)


def reads_local_time(sql: str, row: sa.FromClause) -> bool:
    """Return whether SQL on a row may read a time without a zone: from a column, parsed text or a subquery."""
    parsed_types = (sa.String, sa.JSON) if TIME_CAST.search(sql) else ()
    columns = (column for column in row.c if lacks_zone(column) or isinstance(column.type, parsed_types))
    words = ["select", *(re.escape(column.name) for column in columns)]
    return re.search(rf"\b({'|'.join(words)})\b{_UNLESS_CONVERTED}", sql, re.IGNORECASE) is not None


def current_instant(*, is_postgres: bool) -> ColumnElement[int]:
    """Return the database's current time in Unix microseconds."""
    if is_postgres:
        return _microseconds(func.now())
    return sa.cast(func.strftime("%s", "now"), sa.BigInteger) * SECOND


def local_time(
    instant: ColumnElement[int],
    zones: Zones,
    *,
    is_postgres: bool,
    margin_us: int = CLOCK_CHANGE_US,
    compared_with: ColumnElement[Any] | None = None,
) -> ColumnElement[int]:
    """Return the earliest time that the clocks of ``zones`` show at an instant, counted as if it were UTC.

    The lowest offset within ``margin_us`` applies, so that skipped and repeated times have their later meaning.
    If ``compared_with`` is SQLite text with an offset of its own, the instant is unchanged.
    """
    if zones == UTC_ONLY:
        return instant
    if not is_postgres:
        return func.redrive_local_time(instant, ",".join(zones), margin_us, compared_with, type_=sa.BigInteger())
    if WESTERNMOST_ZONE in zones:  # a batch can repeat this expression for many paths, so keep it short
        return instant - sa.literal(12 * HOUR, sa.BigInteger())
    times = [instant] if "UTC" in zones else []
    times += [
        _microseconds(func.timezone(zone, func.to_timestamp((instant + shift) / SECOND))) - shift
        for zone in zones
        if zone != "UTC"
        for shift in sorted({-margin_us, margin_us})
    ]
    return func.least(*times, type_=sa.BigInteger())


def _microseconds(timestamp: ColumnElement[Any]) -> ColumnElement[int]:
    return sa.cast(func.date_part("epoch", timestamp) * SECOND, sa.BigInteger)


def sqlite_local_time(instant: int, zones: str, margin_us: int, compared_with: object) -> int:
    """Implement :func:`local_time` for SQLite, which has no time zones."""
    if isinstance(compared_with, str) and _OFFSET.search(compared_with):
        return instant
    offsets = (
        datetime.fromtimestamp(min(max(instant + shift, DAY), _LATEST) // SECOND, UTC)
        .astimezone(ZoneInfo(zone))
        .utcoffset()
        for zone in zones.split(",")
        for shift in (-margin_us, margin_us)
    )
    return instant + min(offset or timedelta() for offset in offsets) // timedelta(microseconds=1)


def in_session_zone(sql: str, zone: str, type_name: str = "boolean") -> str:
    """Make PostgreSQL evaluate SQL, with its casts, functions and views, as a session in ``zone`` would.

    An array's elements are evaluated in order. If the SQL fails, the rollback restores the zone.
    """
    enter, leave = (f"set_config('timezone', '{name}', true)" for name in (zone.replace("'", "''"), "UTC"))
    return f"CAST((ARRAY[{enter}, CAST(({sql}\n) AS text), {leave}])[2] AS {type_name})"


def reads_clock(sql: str, *, is_postgres: bool) -> bool:
    """Return whether SQL itself reads the current time."""
    return _with_local_clock(sql, "UTC", 0, is_postgres=is_postgres) != sql


def local_clock_copies(where: str, row: sa.FromClause, zones: Zones) -> list[str]:
    """Return copies of a condition in which the current time is each zone's earliest local time.

    Arithmetic may reach across a clock change, so it also gets a copy in standard time.
    """
    is_postgres = any(map(is_typed, row.c))
    if zones == UTC_ONLY or not (reads_local_time(where, row) and reads_clock(where, is_postgres=is_postgres)):
        return []
    margins = [CLOCK_CHANGE_US, _SEASON_US] if re.search(r"[-+]", where) else [CLOCK_CHANGE_US]
    return [
        _with_local_clock(where, zone, margin, is_postgres=is_postgres)
        for zone in zones
        if zone != "UTC"
        for margin in margins
    ]


def _with_local_clock(where: str, zone: str, margin_us: int, *, is_postgres: bool) -> str:
    instant = local_time(
        current_instant(is_postgres=is_postgres), (zone,), is_postgres=is_postgres, margin_us=margin_us
    )
    seconds = instant / SECOND
    # PostgreSQL computes a subquery once, not per row.
    time = (
        sa.select(func.to_timestamp(seconds)).scalar_subquery() if is_postgres else func.datetime(seconds, "unixepoch")
    )
    now = str(time.compile(compile_kwargs={"literal_binds": True}))
    other_types = {"current_date": f"date({now})", "localtimestamp": f"CAST({now} AS timestamp)"}

    def replacement(match: re.Match[str]) -> str:
        name = match[0].lower().partition("(")[0].strip()
        is_clock = match["clock"] or (name == "'now'" and not is_postgres)
        return other_types.get(name, now) if is_clock else match[0]

    return _CLOCK.sub(replacement, where)

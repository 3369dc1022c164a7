"""Compare keys and tenants by value, across columns that store them in different types or notations."""

import re
import sqlite3
from collections.abc import Sequence
from contextlib import suppress
from functools import lru_cache
from itertools import product
from typing import Any, Final
from uuid import UUID

import sqlalchemy as sa
from sqlalchemy import ColumnElement, func

from redrive.sweeps.database import archive_values
from redrive.sweeps.database.columns import TEXT, Respelled, Types, is_typed, uuid_digits
from redrive.sweeps.database.times import parse_instant
from redrive.sweeps.database.zones import sqlite_local_time

_UUID_DIGITS: Final = 32
_UUID_NOTATION: Final = re.compile(r"urn:uuid:|[-{} ]")


def normalize_id(value: ColumnElement[Any], is_number: bool = False) -> ColumnElement[Any]:
    """Convert a value to text. A number loses its leading zeros, and a UUID becomes 32 lower-case digits."""
    if is_number:
        return func.ltrim(func.trim(_as_text(value)), "0")
    # Untyped columns are SQLite's, where a registered Python function does the work.
    if not is_typed(value):
        return func.redrive_normalised(value)
    return sa.case((may_be_uuid(value), uuid_digits(value)), else_=_as_text(value))


def may_be_uuid(value: ColumnElement[Any]) -> ColumnElement[bool]:
    """Test whether a value has the length of a UUID, ignoring its notation."""
    # Typed columns are PostgreSQL's, where normalize_id() itself depends on this test.
    return func.length(uuid_digits(value) if is_typed(value) else normalize_id(value)) == _UUID_DIGITS


def normalized_id_sql(tenant: ColumnElement[Any]) -> ColumnElement[Any]:
    """Build the SQL expression for a tenant ID as normalised lower-case text, since tenant locks also ignore case."""
    return func.lower(normalize_id(tenant))


def uuid_notations(tenant: str) -> list[str]:
    """Return the common notations of a tenant ID that is a UUID, so that a batch can lock the tenant under each one."""
    try:
        value = UUID(tenant)
    except ValueError:
        return [tenant]
    return sorted({tenant.lower(), str(value), value.hex, value.urn, f"{{{value}}}"})


def referred_keys(types: Types, columns: Sequence[str], values: Sequence[Any]) -> list[tuple[Any, ...]]:
    """Return the keys to which the ``values`` of some ``columns`` may refer, starting with their own spelling."""
    pairs = zip(columns, values, strict=True)
    return [
        *product(*([key, *(_spellings(key) if isinstance(types.get(name), Respelled) else ())] for name, key in pairs))
    ]


def register(connection: sqlite3.Connection) -> None:
    """Define redrive's functions on a SQLite connection. In SQL, they would exceed the parser's nesting limit."""
    connection.create_function("redrive_normalised", 1, _normalise, deterministic=True)
    connection.create_function(
        "redrive_spelling", 2, lambda key, n: [*_spellings(key)[n:], None][0], deterministic=True
    )
    connection.create_function("redrive_instant", 3, parse_instant, deterministic=True)
    connection.create_function("redrive_local_time", 4, sqlite_local_time, deterministic=True)
    archive_values.register(connection)


def ensure_registered(db: sa.Connection) -> None:
    """Call :func:`register` if ``db`` is a SQLite connection, which the application may have opened itself."""
    if isinstance(connection := db.connection.driver_connection, sqlite3.Connection):
        with suppress(sqlite3.OperationalError):  # already defined, and a statement is running
            register(connection)


def _normalise(value: object) -> str | None:
    """Convert a SQLite value to text, writing a UUID in any notation (or 16 bytes) as 32 lower-case digits."""
    if value is None:
        return None
    if isinstance(value, bytes):
        value = value.hex() if len(value) * 2 == _UUID_DIGITS else value.decode(errors="replace")
    digits = _UUID_NOTATION.sub("", str(value).lower())
    return digits if len(digits) == _UUID_DIGITS else str(value)


@lru_cache(maxsize=16, typed=True)
def _spellings(value: object) -> list[int | str]:
    """Return the usual spellings of an integer or a UUID. SQLite may pass an integer as text after comparing it."""
    if not re.fullmatch("[0-9a-f]{32}", digits := _normalise(value) or ""):
        is_integer = re.fullmatch(" *-?[0-9]{1,99} *", digits) and abs(int(digits)) < 2**63
        return [int(digits), *(f"{'0' * zeros}{int(digits)}" for zeros in range(1, 20))] if is_integer else []
    forms = [form for text in (str(UUID(digits)), digits) for form in (text, f"{{{text}}}")]
    return [*forms, UUID(digits).urn, *map(str.upper, forms)]


def _as_text(value: ColumnElement[Any]) -> ColumnElement[Any]:
    """Cast to text. On PostgreSQL (the only dialect with typed columns), also use the default collation."""
    return sa.cast(value, TEXT).collate("default") if is_typed(value) else sa.cast(value, TEXT)

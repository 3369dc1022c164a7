"""The SQL expressions by which archived rows are indexed.

An index covers columns by name, in every table, so it also finds rows that were archived before it existed. Its search
key ignores case, padding and outer zeros, because values that differ in these can be equal. A search therefore finds
candidates, and compares their values afterwards.

Column names are stored once per part. An index can read only its own row, so each row has a short hash (tag) of each
name instead, in the order of its values.
"""

import base64
import hashlib
import json
import re
from collections.abc import Iterable, Sequence
from functools import reduce
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import ColumnElement, func

from redrive.errors import ConfigError
from redrive.ledger.tx import Dialect
from redrive.sweeps.database.columns import TEXT
from redrive.sweeps.database.tables import compose

ANY_KEY: Final = "'*'"
"""The search key of SQLite's floats and invalid UTF-8, which SQL cannot decode. They are candidates in every search."""
_KEY_LENGTH: Final = 600
"""In characters, so that a key fits in the 2,704 bytes of a PostgreSQL index entry."""
_TAG_LENGTH: Final = 6
_NAME_IN_KEY: Final = re.compile(r"(?:array_position\(columns, |hex\()'((?:[^']|'')*)'")


def index_name(columns: Iterable[str]) -> str:
    """Name the index of some columns. On PostgreSQL, ``ARCHIVE_ROW`` has their search key in a column of this name."""
    return f"redrive_archive_key_{hashlib.sha256(json.dumps(sorted(columns)).encode()).hexdigest()[:16]}"


def indexed_columns(expression: str) -> list[str]:
    """Return the columns of a key index that 0.7.0 created, given its definition."""
    return sorted({name.replace("''", "'") for name in _NAME_IN_KEY.findall(expression)})


def column_tags(columns: Sequence[str]) -> str:
    """Return the tags of a row's columns. Raises :class:`ConfigError` if two of them collide."""
    tags = "#"
    for column in columns:
        tags += _tag(column)
        if tags.index(_tag(column)) < len(tags) - _TAG_LENGTH:
            message = f"the archive cannot tell the column {column} from another one of its table"
            raise ConfigError(message, param="archive", hint="rename the column")
    return tags


def quote_text(dialect: Dialect, text: str) -> str:
    """Return a string literal. SQLite would not match an expression with parameters to its index."""
    literal = "'" + text.replace("'", "''") + "'"
    return "E" + literal.replace("\\", "\\\\") if dialect == "postgres" and "\\" in text else literal


def cell_position(dialect: Dialect, column: str, *, by_tag: bool = False) -> str:
    """Return SQL for a column's position in an archived row, which is NULL if the row lacks the column.

    The SQL suits ``ARCHIVE_ROW``. On PostgreSQL, ``by_tag`` makes it suit the table behind that view instead.
    """
    template = "tagged_position" if by_tag or dialect == "sqlite" else "named_position"
    return compose(template, dialect, name=quote_text(dialect, column), tag=quote_text(dialect, _tag(column))).strip()


def cell_text(dialect: Dialect, column: str, *, by_tag: bool = False) -> str:
    """Return SQL for the stored form of a column of an archived row."""
    return compose("cell_text", dialect, position=cell_position(dialect, column, by_tag=by_tag)).strip()


def stored_key(dialect: Dialect, columns: Iterable[str], *, by_tag: bool = False) -> ColumnElement[Any]:
    """Return the search key of an archived row, which must be alone in the innermost FROM clause."""
    key = _join(dialect, [sa.literal_column(cell_text(dialect, column, by_tag=by_tag)) for column in sorted(columns)])
    if dialect == "postgres":
        return key
    return func.iif(key.op("GLOB")(sa.literal_column("""'*{"[rt]e[ax][lt]":*'""")), sa.literal_column(ANY_KEY), key)


def search_key(dialect: Dialect, values: dict[str, ColumnElement[Any]]) -> ColumnElement[Any]:
    """Return the search key of the rows that have these values, by column."""
    return _join(dialect, [_stored_form(dialect, values[column]) for column in sorted(values)])


def _tag(column: str) -> str:
    return base64.b64encode(hashlib.sha256(column.encode()).digest())[:_TAG_LENGTH].decode()


def _stored_form(dialect: Dialect, value: ColumnElement[Any]) -> ColumnElement[Any]:
    if dialect == "sqlite":
        return func.iif(func.typeof(value) == "blob", func.printf('{"blob":"%s"}', func.hex(value)), value)
    if isinstance(value.type, sa.LargeBinary):  # a cast would depend on bytea_output
        return sa.literal("\\x").concat(func.encode(value, "hex"))
    return sa.cast(value, TEXT).collate("default")


def _join(dialect: Dialect, values: list[ColumnElement[Any]]) -> ColumnElement[Any]:
    length, padding = sa.literal_column(str(_KEY_LENGTH // len(values)), sa.Integer), sa.literal_column("'0. '", TEXT)
    texts: list[ColumnElement[Any]] = [
        func.lower(func.substr(value, sa.literal_column("1"), length)) for value in values
    ]
    if dialect == "postgres":
        texts = [func.btrim(text.collate("C"), padding) for text in texts]
    else:
        texts = [func.trim(text, padding) for text in texts]
    return reduce(lambda left, right: left.concat(sa.literal_column("','")).concat(right), texts)

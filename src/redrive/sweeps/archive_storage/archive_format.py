"""Archived rows in memory, and their conversion back to SQL values."""

import itertools
import json
import sqlite3
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace
from functools import cached_property
from typing import Any, Final, NamedTuple, Self

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.sweeps.database.archive_values import Row, decode_text, dump_rows, export_value
from redrive.sweeps.database.columns import quote_table, split_name
from redrive.sweeps.database.tables import compose, dialect_of, statement

RecordKey = tuple[Any, ...]
"""The key of a row of the swept table, which identifies its record within one archived batch."""
ROW_NUMBER: Final = "redrive_row"
"""The column of :meth:`Part.as_query` that contains each row's index."""
_FORMAT_MARKER: Final = "upgrade redrive to read this archive"
"""A field without meaning in the layouts that 0.7.0 to 1.0.0rc1 stored."""


class LiveColumn(NamedTuple):
    """A column as the database defines it now."""

    type: str
    generated: bool
    required: bool
    """Whether an INSERT must give it a value."""
    default: str | None


@dataclass(frozen=True)
class Layout:
    """The meaning of the values in a part's rows."""

    table: str
    columns: list[str]
    types: list[str]
    record: list[int]
    """The positions of the record's key. Outside the swept table, it follows the columns."""
    link: list[str]
    """The columns that refer to the row's deleted parent. Empty for the record's own row."""
    row_key: list[str] | None = None
    """Set if the rows were not deleted, but had ``link`` reset by a foreign key. These columns identify them."""

    @property
    def deleted(self) -> bool:
        """Whether the rows were deleted. Otherwise only a foreign key was reset, and ``row_key`` identifies them."""
        return self.row_key is None

    def possible_names(self, columns: Sequence[str], live: Mapping[str, LiveColumn]) -> list[tuple[str, ...]]:
        """Return the names under which some of a table's ``live`` columns may have been archived.

        A column that the rows lack may have replaced any column that has since disappeared, whatever its type.
        """
        vanished = [name for name in self.columns if name not in live]
        choices = [[column] for column in columns]
        for column, names in zip(columns, choices, strict=True):
            if column in live and column not in self.columns:
                names += vanished
        return [choice for choice in itertools.product(*choices) if len(set(choice)) == len(columns)]

    def dumps(self) -> str:
        """Return the stored form."""
        return json.dumps(asdict(self))

    @classmethod
    def loads(cls, text: str) -> Self:
        """Parse the stored form."""
        return cls(**{name: value for name, value in json.loads(text).items() if name != _FORMAT_MARKER})

    def document(self, row: Row) -> dict[str, Any]:
        """Return a row as a JSON object, for exports and job payloads."""
        return {
            name: export_value(value, column_type)
            for name, column_type, value in zip(self.columns, self.types, row, strict=False)
        }


@dataclass(frozen=True)
class Part:
    """The rows of one table that one statement deleted or reset."""

    layout: Layout
    rows: list[Row]
    source: int | None = None
    """The table's OID on PostgreSQL."""

    @cached_property
    def records(self) -> list[RecordKey]:
        """For each row, the key of its record: the row of the swept table whose deletion affected it."""
        return [tuple(row[position] for position in self.layout.record) for row in self.rows]

    def of(self, records: Collection[RecordKey]) -> Part:
        """Return a copy with only the rows that belong to ``records``, which are keys of rows in the swept table."""
        return replace(self, rows=[row for row, key in zip(self.rows, self.records, strict=True) if key in records])

    def values(self, columns: Iterable[str]) -> list[tuple[Any, ...]]:
        """Return each row's values in some columns."""
        positions = [self.layout.columns.index(name) for name in columns]
        return [tuple(row[position] for position in positions) for row in self.rows]

    def with_values(self, columns: Sequence[str], replacements: Mapping[int, Sequence[Any]]) -> Part:
        """Return the part with new values in some columns. ``replacements`` has them by the row's index."""
        rows = [list(row) for row in self.rows]
        for index, values in replacements.items():
            for name, value in zip(columns, values, strict=True):
                rows[index][self.layout.columns.index(name)] = value
        return replace(self, rows=[*rows])

    def as_query(self, db: Connection, live: dict[str, LiveColumn], columns: Iterable[str]) -> str:
        """Return SQL that selects the rows from the parameter ``rows``, with the columns' current types.

        A column that was added after the rows were archived is NULL.
        """
        positions = {name: position for position, name in enumerate(self.layout.columns)}
        if dialect_of(db) == "postgres":
            source = "jsonb_array_elements(CAST(:rows AS jsonb)) WITH ORDINALITY AS archived (value, number)"
            select_items, template = [f"number - 1 AS {ROW_NUMBER}"], "value ->> {}"
        else:
            source, select_items = "json_each(:rows)", [f"key AS {ROW_NUMBER}"]
            template = compose("cell_value", "sqlite", row="value", position="{0}")
        for name in dict.fromkeys(columns):
            value = template.format(positions[name]) if name in positions else "NULL"
            column_type = live[name].type if name in live else None
            cast_value = f"CAST({value} AS {escape_colons(column_type)})" if column_type else value
            select_items.append(f"{cast_value} AS {quote_identifier(name)}")
        return compose("archived_rows", columns=", ".join(select_items), source=source)

    @cached_property
    def parameters(self) -> dict[str, str]:
        """The parameters of :meth:`as_query`."""
        return {"rows": dump_rows(self.rows)}


def query_catalog(db: Connection, query: str, table: str) -> sa.CursorResult[Any]:
    """Run one of the named statements that describe a table."""
    dialect = dialect_of(db)
    name = quote_table(table) if dialect == "postgres" else split_name(table)[1]
    return db.execute(statement(query, dialect), {"name": name})


def live_columns(db: Connection, table: str) -> dict[str, LiveColumn]:
    """Read a table's columns from the catalog. Returns none if the table does not exist."""
    columns = query_catalog(db, "archive_columns", table)
    return {column[0]: LiveColumn._make(column[1:]) for column in columns}


def live_column_types(db: Connection, tables: Sequence[str]) -> dict[str, dict[str, str]]:
    """Read the types of the :func:`live_columns` of many tables, in one round trip."""
    if dialect_of(db) == "sqlite":
        return {table: {name: column.type for name, column in live_columns(db, table).items()} for table in tables}
    types = db.scalars(statement("archive_column_types"), {"tables": list(map(quote_table, tables))})
    return {table: columns or {} for table, columns in zip(tables, types, strict=True)}


def use_exact_text(db: Connection) -> None:
    """Make values convert to text and back without loss, until the transaction ends."""
    if dialect_of(db) == "postgres":
        db.execute(statement("exact_text"))


def quote_identifier(name: str) -> str:
    """Quote a column name for ``sa.text``."""
    return escape_colons('"' + name.replace('"', '""') + '"')


def escape_colons(sql: str) -> str:
    """Escape colons, which ``sa.text`` would read as parameters."""
    return sql.replace(":", "\\:")


def records_in(parts: Iterable[Part]) -> list[RecordKey]:
    """Return the distinct keys of the swept table's rows (records) that these groups of archived rows belong to."""
    return list(dict.fromkeys(key for part in parts for key in part.records))


@contextmanager
def lossless_text(db: Connection) -> Iterator[None]:
    """Let SQLite return invalid UTF-8 within a block, as strings with surrogate escapes."""
    connection = db.connection.driver_connection
    if not isinstance(connection, sqlite3.Connection):
        yield
        return
    previous, connection.text_factory = connection.text_factory, decode_text
    try:
        yield
    finally:
        connection.text_factory = previous

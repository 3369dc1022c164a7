"""Archived rows as SQL relations with the columns and types of their live table."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final, Self

import sqlalchemy as sa
from sqlalchemy import ColumnElement, Connection

from redrive.ledger.tx import Dialect
from redrive.sweeps.archive_storage.archive_format import ROW_NUMBER, Layout, LiveColumn, live_columns, query_catalog
from redrive.sweeps.archive_storage.archive_keys import (
    ANY_KEY,
    cell_position,
    cell_text,
    index_name,
    search_key,
    stored_key,
)
from redrive.sweeps.archive_storage.archive_store import StoredPart, check_migrated, has_visible_rows
from redrive.sweeps.database.archive_tables import ARCHIVE_PART, ARCHIVE_ROW
from redrive.sweeps.database.columns import columns_equal, quote_table, read
from redrive.sweeps.database.tables import compose, dialect_of

PART_ID: Final = "redrive_part"
"""The column of a relation that contains the ID of each row's part."""
_KEY: Final = "redrive_key"
_Test = ColumnElement[bool]


def part_relation(
    db: Connection,
    part: StoredPart,
    table: sa.FromClause,
    renamed: Mapping[str, str] | None = None,
    unreadable: Collection[str] = (),
) -> sa.Subquery:
    """Return a part's rows with the columns of ``table``, and ``ROW_NUMBER``. A column that was added since is NULL.

    ``renamed`` maps the present names of columns to their archived names. The ``unreadable`` columns are NULL too.
    """
    layout = part.layout
    types = {name: kind for name, kind in layout_types(layout).items() if name not in unreadable}
    types |= {name: column.type for name, column in live_columns(db, part.current_table or layout.table).items()}
    names = {**(renamed or {}), **dict.fromkeys(unreadable, "")}  # no column has an empty name
    return _select_typed(dialect_of(db), table, types, names).where(ARCHIVE_ROW.c.part == part.id).subquery()


def layout_types(layout: Layout) -> dict[str, str]:
    """Return the type that each column had when its rows were archived."""
    return dict(zip(layout.columns, layout.types, strict=True))


@dataclass(frozen=True)
class ArchivedTable:
    """The archived rows of one table, in all batches. Its statements also find rows that are archived later."""

    dialect: Dialect
    table: str
    names: list[str]
    """The table's present and former names."""
    columns: dict[str, LiveColumn]
    layouts: list[Layout]
    view_columns: Collection[str]
    is_readable: bool
    """Whether the role is known to see all the rows."""

    @classmethod
    def read(cls, db: Connection, table: str, former_names: Iterable[str] = ()) -> Self | None:
        """Describe a table's archive, or return None if no archive is installed."""
        if not check_migrated(db):
            return None
        names, is_readable = {table, *former_names}, True
        if dialect_of(db) == "postgres":
            is_source = ARCHIVE_PART.c.source == sa.func.to_regclass(quote_table(table))
            names |= {part.table_name for part in _distinct_parts(db, ARCHIVE_PART.c.table_name, is_source)}
            is_readable = query_catalog(db, "can_read_table", table).scalar() is not False
        parts = [part for name in names for part in _parts_by_layout(db, name)]
        return cls(
            dialect=dialect_of(db),
            table=table,
            names=sorted(names),
            columns=live_columns(db, table),
            layouts=[layout for part in parts if (layout := Layout.loads(part.layout)).deleted],
            view_columns=set(live_columns(db, ARCHIVE_ROW.name)),
            is_readable=is_readable and all(part.is_visible for part in parts),
        )

    def any_row(
        self,
        table: sa.FromClause,
        values: Mapping[str, ColumnElement[Any]],
        condition: Callable[[sa.FromClause], _Test] | None = None,
        *,
        may_be_renamed: bool = True,
    ) -> _Test:
        """Test whether a deleted row has ``values``, by column, and satisfies ``condition``.

        The row has the columns of ``table``. The test is also true if some rows are hidden from the role.
        Pass ``may_be_renamed=False`` if a match permits a deletion, so that an unrelated column cannot cause one.
        """
        tests = [] if self.is_readable else [self.has_hidden_rows()]
        types = {name: column.type for name, column in self.columns.items()}
        for archived_names in self.possible_names(list(values)) if may_be_renamed else [tuple(values)]:
            renamed = dict(zip(values, archived_names, strict=True))
            retyped = {name for name in values if self._has_other_type(name, renamed[name])}
            query = _select_typed(self.dialect, table, types | dict.fromkeys(retyped, "text"), renamed)
            query = query.add_columns(self.key(archived_names).label(_KEY))
            row = query.where(self.is_source(ARCHIVE_ROW.c.deleted_from)).subquery()
            key = search_key(self.dialect, dict(zip(archived_names, values.values(), strict=True)))
            matches = sa.select(1).where(
                row.c[_KEY].in_([key] if self.dialect == "postgres" else [key, sa.literal_column(ANY_KEY)]),
                *((_texts_equal if name in retyped else columns_equal)(values[name], row.c[name]) for name in values),
                condition(row) if condition else sa.true(),
            )
            # Without the offset, PostgreSQL would plan a join, which cannot use an index behind a security barrier.
            tests.append(sa.exists(matches.correlate_except(row).offset(0)))
        return sa.or_(*tests)

    def _has_other_type(self, column: str, archived_name: str) -> bool:
        """Return whether some archived values may not convert to a column's type. Equal numbers can differ as text."""
        types = {kind for layout in self.layouts if (kind := layout_types(layout).get(archived_name))}
        live = self.columns.get(column)
        return live is not None and live.type != "numeric" and bool(types - {live.type})

    def is_source(self, name: sa.Column[str]) -> _Test:
        """Test whether a row or part is from this table, and not from its namesake on another search path."""
        if self.dialect != "postgres" or "." in self.table:
            return name.in_(self.names)
        tables = sa.table("pg_class", sa.column("oid"), sa.column("relname"))
        is_namesake = tables.c.relname == self.table, tables.c.oid != sa.func.to_regclass(quote_table(self.table))
        is_other = name.table.c.source.in_(sa.select(tables.c.oid).where(*is_namesake))
        return sa.and_(name.in_(self.names), is_other.is_not(sa.true()))

    def possible_names(self, columns: list[str]) -> list[tuple[str, ...]]:
        """Return the names under which columns may have been archived, starting with their present ones."""
        names = (choice for layout in self.layouts for choice in layout.possible_names(columns, self.columns))
        return list(dict.fromkeys([tuple(columns), *names]))

    def key(self, columns: Collection[str]) -> ColumnElement[Any]:
        """Return the search key of ``ARCHIVE_ROW``. A security barrier admits conditions only on the view's columns."""
        name = index_name(columns)
        if name in self.view_columns:
            return sa.literal_column(name)
        return stored_key(self.dialect, columns)

    def has_hidden_rows(self) -> _Test:
        """Test whether the table has archived rows that the role may not read."""
        parts = sa.select(ARCHIVE_PART.c.id).where(self.is_source(ARCHIVE_PART.c.table_name), ~has_visible_rows())
        return parts.correlate(None).exists()


def _texts_equal(value: ColumnElement[Any], archived: ColumnElement[Any]) -> _Test:
    return sa.func.lower(read(value)) == sa.func.lower(read(archived))


def _select_typed(
    dialect: Dialect, table: sa.FromClause, types: Mapping[str, str], renamed: Mapping[str, str]
) -> sa.Select[Any]:
    values = [ARCHIVE_ROW.c.part.label(PART_ID), ARCHIVE_ROW.c.number.label(ROW_NUMBER)]
    for column in table.c:
        name = renamed.get(column.name, column.name)
        if dialect == "postgres":
            sql = f"CAST({cell_text(dialect, name)} AS {types.get(column.name) or types.get(name, 'text')})"
        else:
            sql = compose("cell_value", dialect, row="cells", position=cell_position(dialect, name))
        values.append(sa.literal_column(sql, column.type).label(column.name))
    return sa.select(*values).correlate(None)


def _parts_by_layout(db: Connection, table: str) -> Iterator[sa.Row[Any]]:
    layout: ColumnElement[Any] = ARCHIVE_PART.c.layout
    if dialect_of(db) == "postgres":  # a layout may be too long for an index entry
        layout = sa.func.hashtextextended(layout, sa.literal_column("0"), type_=sa.BigInteger)
    return _distinct_parts(db, layout, ARCHIVE_PART.c.table_name == table)


def _distinct_parts(db: Connection, value: ColumnElement[Any], condition: _Test) -> Iterator[sa.Row[Any]]:
    """Yield one part for each distinct ``value`` with a loose index scan, whose cost is independent of the batches."""
    columns = *ARCHIVE_PART.c["table_name", "layout"], value.label("value"), has_visible_rows().label("is_visible")
    query = first = sa.select(*columns).where(condition).order_by(value).limit(1)
    while (part := db.execute(query).first()) is not None:
        yield part
        query = first.where(value > part.value)

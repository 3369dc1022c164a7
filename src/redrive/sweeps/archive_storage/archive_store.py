"""Read and write archived rows, with a bounded number of bytes in memory."""

import secrets
import time
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, Final, NamedTuple

import sqlalchemy as sa
from sqlalchemy import ColumnElement, Connection
from sqlalchemy.dialects.postgresql import OID, array

from redrive.errors import ConfigError
from redrive.sweeps.archive_storage.archive_format import Layout, Part, RecordKey
from redrive.sweeps.archive_storage.archive_keys import column_tags
from redrive.sweeps.database.archive_tables import ARCHIVE, ARCHIVE_PART, ARCHIVE_ROW
from redrive.sweeps.database.archive_values import Row, dump_row, load_row
from redrive.sweeps.database.columns import TEXT, expression, quote_table
from redrive.sweeps.database.tables import (
    ROWS_PER_FETCH,
    dialect_of,
    earlier_format_error,
    missing_columns,
    sql_text,
    statement,
)

PAGE_BYTES: Final = 8_000_000
"""The size of the rows that are in memory together. A larger row is read alone."""
_VALUE_OVERHEAD_BYTES: Final = 50


@dataclass(frozen=True)
class StoredPart:
    """The description of the archived rows that one statement deleted or reset."""

    id: int
    position: int
    layout: Layout = field(compare=False)
    current_table: str | None = None
    """The table's present name, or None if it was dropped. Renames are followed only on PostgreSQL."""
    source: int | None = None
    """The table's OID on PostgreSQL."""


class RowEntry(NamedTuple):
    """An archived row's key, and the approximate size of its values in bytes."""

    key: tuple[Any, ...]
    size: int


class StoredBatch:
    """The records of one archived batch. Lock the batch's row in ``ARCHIVE`` before changing them."""

    def __init__(self, db: Connection, archive: str) -> None:
        """Open the batch with the ID ``archive``. Raises :class:`ConfigError` if the role may not read its rows."""
        self._db, self._archive = db, archive
        self.parts = read_parts(db, ARCHIVE_PART.c.archive == archive)
        """The batch's parts, in the order of deletion."""

    @cached_property
    def _entries(self) -> dict[int, dict[int, RowEntry]]:
        return {part.id: read_entries(self._db, part) for part in self.parts}

    @property
    def records(self) -> list[RecordKey]:
        """The keys of the batch's rows of the swept table."""
        return list(self._record_sizes())

    def record_of(self, part: StoredPart, number: int) -> RecordKey:
        """Return the record that a row belongs to."""
        return self._entries[part.id][number].key

    def addresses(self, records: Collection[RecordKey]) -> list[list[int]]:
        """Return the part's position and the number of each record's own row. Unlike a key, these reveal no data."""
        own_rows = (part for part in self.parts if not part.layout.link)
        return [[part.position, number] for part in own_rows for number in self._select(part, records)]

    def records_at(self, addresses: Iterable[Sequence[int]] | None) -> set[RecordKey]:
        """Return the records with some :meth:`addresses`."""
        parts = {part.position: part for part in self.parts}
        return {self.record_of(parts[position], number) for position, number in addresses or ()}

    def pages(self, without: Collection[RecordKey] = ()) -> Iterator[list[RecordKey]]:
        """Divide the records into groups that are small enough for :meth:`load`."""
        return _paginate(item for item in self._record_sizes().items() if item[0] not in without)

    def load(self, records: Collection[RecordKey]) -> list[Part]:
        """Read all rows of some records, in the order of deletion."""
        return [read_part(self._db, part, entries) for part in self.parts if (entries := self._select(part, records))]

    def chunks(self) -> Iterator[Part]:
        """Yield all rows, a page at a time."""
        for part in self.parts:
            for numbers in paginate_rows(self._entries[part.id]):
                yield read_part(self._db, part, numbers)

    def remove(self, records: Collection[RecordKey], **changes: Any) -> None:
        """Delete records from the archive, and apply ``changes`` to the batch's row in ``ARCHIVE``."""
        for part in self.parts:
            if numbers := self._select(part, records):
                delete_rows(self._db, part, numbers)
            for number in numbers:
                del self._entries[part.id][number]
        self.parts = [part for part in self.parts if self._entries[part.id]]
        changes |= {"records": len(self.records)} | ({} if self.parts else {"held": 0, "due_at": None})
        self._db.execute(sa.update(ARCHIVE).where(ARCHIVE.c.id == self._archive).values(**changes))

    def discard(self) -> None:
        """Delete the rows of a temporary copy, which has no row in ``ARCHIVE``."""
        self._db.execute(sa.delete(ARCHIVE_ROW).where(ARCHIVE_ROW.c.part.in_([part.id for part in self.parts])))
        self._db.execute(sa.delete(ARCHIVE_PART).where(ARCHIVE_PART.c.archive == self._archive))

    def _record_sizes(self) -> Counter[RecordKey]:
        sizes = Counter[RecordKey]()
        for entries in self._entries.values():
            for entry in entries.values():
                sizes[entry.key] += entry.size
        return sizes

    def _select(self, part: StoredPart, records: Collection[RecordKey]) -> dict[int, RowEntry]:
        keys = set(records)
        return {n: entry for n, entry in self._entries[part.id].items() if entry.key in keys}


def check_tables(db: Connection) -> bool:
    """Return whether the archive is installed. Raises :class:`ConfigError` if its tables need an upgrade."""
    is_current = stores_tags(db)
    if is_current is False:
        raise earlier_format_error("the archive")
    return bool(is_current)


def check_migrated(db: Connection) -> bool:
    """Return whether the archive is installed. Raises :class:`ConfigError` if any of it has an earlier format."""
    is_installed = check_tables(db)
    if is_installed and db.scalar(unmigrated_batch()) is not None:
        raise earlier_format_error("the archive")
    return is_installed


def check_upgraded(db: Connection) -> bool:
    """Do the same as :func:`check_migrated`, and also require every column of the batches' own rows."""
    is_installed = check_migrated(db)
    if is_installed and missing_columns(db, [ARCHIVE]):
        raise earlier_format_error("the archive")
    return is_installed


def stores_tags(db: Connection) -> bool | None:
    """Return whether the archive's tables have column tags, as they do since 0.8.0, or None if there is no archive."""
    has_tags = db.scalar(statement("stores_tags", dialect_of(db)))
    return None if has_tags is None else bool(has_tags)


def unmigrated_batch() -> sa.Select[Any]:
    """Select the ID of a batch that has the format of 0.6.0."""
    query = sa.select(ARCHIVE_PART.c.archive).where(ARCHIVE_PART.c.id.is_(None))
    return query.order_by(ARCHIVE_PART.c.id).limit(1)


def has_visible_rows() -> ColumnElement[bool]:
    """Test a row of ``ARCHIVE_PART``. No part is empty, so this is false only if the role cannot read the source."""
    rows = sa.select(ARCHIVE_ROW.c.number).where(ARCHIVE_ROW.c.part == ARCHIVE_PART.c.id).correlate(ARCHIVE_PART)
    return rows.limit(1).scalar_subquery().is_not(None)


def unreadable_error(table: str) -> ConfigError:
    """Return the error for archived rows that are hidden from the current role."""
    return ConfigError(
        f"this role cannot read the archived rows of {table}, because it cannot read all of that table",
        param="cleanup",
        hint=f"connect as a role that can read every column of {table} and bypasses its row-level security",
    )


def read_parts(db: Connection, condition: ColumnElement[bool]) -> list[StoredPart]:
    """Describe the parts that match a condition. Raises :class:`ConfigError` if their rows cannot be read."""
    query = sa.select(
        *ARCHIVE_PART.c["id", "position", "layout", "table_name"],
        expression(sql_text("current_table", dialect_of(db))).label("current_table"),
        (sa.cast(ARCHIVE_PART.c.source, OID) if dialect_of(db) == "postgres" else sa.null()).label("source"),
        has_visible_rows().label("is_visible"),
    )
    parts = db.execute(query.where(condition).order_by(ARCHIVE_PART.c.position)).all()
    for part in parts:
        if not part.is_visible:
            check_migrated(db)
            raise unreadable_error(part.table_name)
    return [
        StoredPart(part.id, part.position, Layout.loads(part.layout), part.current_table, part.source) for part in parts
    ]


def read_entries(db: Connection, part: StoredPart, key: Sequence[str] | None = None) -> dict[int, RowEntry]:
    """Return the size of each row, by number, with its values in the columns ``key`` or else its record's key."""
    positions = part.layout.record if key is None else map(part.layout.columns.index, key)
    first = 1 if dialect_of(db) == "postgres" else 0
    values = cells_as_json(db, [str(first + position) for position in positions])
    query = sa.select(ARCHIVE_ROW.c.number, values, expression(sql_text("cells_size", dialect_of(db))))
    query = query.where(ARCHIVE_ROW.c.part == part.id).order_by(ARCHIVE_ROW.c.number)
    rows = db.execute(query.execution_options(yield_per=ROWS_PER_FETCH))
    overhead = _VALUE_OVERHEAD_BYTES * len(part.layout.columns)
    return {number: RowEntry(tuple(load_row(text)), size + overhead) for number, text, size in rows}


def cells_as_json(db: Connection, positions: Iterable[str]) -> ColumnElement[Any]:
    """Select some values of a row for :func:`load_row`. ``positions`` are SQL expressions."""
    if dialect_of(db) == "postgres":
        return sa.cast(sa.func.json_build_array(*(expression(f"cells[{position}]") for position in positions)), TEXT)
    return sa.func.json_array(*(expression(f"cells -> ('$[' || {position} || ']')") for position in positions))


def paginate_rows(entries: Mapping[int, RowEntry]) -> Iterator[list[int]]:
    """Divide row numbers into groups that are small enough for :func:`read_rows`."""
    return _paginate((number, entry.size) for number, entry in entries.items())


def read_rows(db: Connection, part: StoredPart, numbers: Collection[int]) -> dict[int, Row]:
    """Return some rows of a part, by number."""
    cells = sa.func.to_json(ARCHIVE_ROW.c.cells) if dialect_of(db) == "postgres" else ARCHIVE_ROW.c.cells
    query = sa.select(ARCHIVE_ROW.c.number, sa.cast(cells, TEXT)).where(_is_among(db, part, numbers))
    return {number: load_row(text) for number, text in db.execute(query.order_by(ARCHIVE_ROW.c.number))}


def read_part(db: Connection, part: StoredPart, numbers: Collection[int]) -> Part:
    """Return some rows of a part, with their layout."""
    return Part(part.layout, list(read_rows(db, part, numbers).values()), part.source)


def update_rows(db: Connection, part: StoredPart, rows: Mapping[int, Row]) -> None:
    """Replace the values of some rows of a part, by number."""
    encode = list if dialect_of(db) == "postgres" else dump_row
    update = sa.update(ARCHIVE_ROW).where(ARCHIVE_ROW.c.part == part.id, ARCHIVE_ROW.c.number == sa.bindparam("row"))
    if rows:
        db.execute(update, [{"row": number, "cells": encode(row)} for number, row in rows.items()])


def delete_rows(db: Connection, part: StoredPart, numbers: Collection[int]) -> None:
    """Delete some rows of a part, and the part if it becomes empty."""
    if db.execute(sa.delete(ARCHIVE_ROW).where(_is_among(db, part, numbers))).rowcount < len(numbers):
        raise unreadable_error(part.layout.table)
    db.execute(sa.delete(ARCHIVE_PART).where(ARCHIVE_PART.c.id == part.id, ~has_visible_rows()))


def new_part_id() -> int:
    """Return a random ID that begins with the time, because appending to an index is faster than inserting into it.

    The time wraps around every two years. A sequence would fall behind on a logical replica.
    """
    milliseconds = time.time_ns() // 1_000_000 % 2**36
    return milliseconds << 27 | secrets.randbits(27)


def write_rows(db: Connection, archive: str, part: StoredPart, rows: Iterable[Row]) -> list[RecordKey]:
    """Store a new part on SQLite, unless it is empty, and return each row's record."""
    layout, records = part.layout, []

    def encode() -> Iterator[tuple[dict[str, Any], int]]:
        for number, row in enumerate(rows, 1):
            records.append(tuple(row[position] for position in layout.record))
            cells = dump_row(row)
            yield {"1part": part.id, "number": number, "cells": cells}, len(cells) + _VALUE_OVERHEAD_BYTES * len(row)

    for page in _paginate(encode()):
        db.execute(sa.insert(ARCHIVE_ROW).values(**_row_values(layout), columns=column_tags(layout.columns)), page)
    if records:
        db.execute(sa.insert(ARCHIVE_PART).values(_part_values(layout)), part_parameters(archive, part))
    return records


def storing_query(layout: Layout, query: Any) -> sa.Select[Any]:
    """Build the PostgreSQL statement that stores a part, unless it is empty. :func:`write_part` runs it for each part.

    ``query`` is a SELECT or DELETE that returns each row as the array ``cells``. The rows stay in the database.
    """
    copied = query.cte("redrive_copied")
    keys = sa.select(*(sa.func.json_agg(copied.c.cells[position + 1]) for position in layout.record))
    result = sa.select(sa.func.count()).select_from(copied) if layout.link else keys
    return result.add_cte(*insert_ctes(layout, copied))


def write_part(
    db: Connection, archive: str, part: StoredPart, query: sa.Select[Any], parameters: dict[str, Any]
) -> list[RecordKey]:
    """Run a :func:`storing_query`, and return each row's record. A child table's are empty, to bound the result."""
    result = db.execute(query, parameters | part_parameters(archive, part)).one()
    return [()] * result[0] if part.layout.link else list(zip(*(column or () for column in result), strict=True))


def insert_ctes(layout: Layout, copied: sa.CTE) -> Iterator[sa.CTE]:
    """Yield the CTEs that store the ``cells`` of ``copied`` as a part. They need :func:`part_parameters`."""
    source = sa.select(sa.func.to_regclass(quote_table(layout.table))).scalar_subquery()
    part = {**_part_values(layout), "source": source}
    row = {**_row_values(layout), "source": source, "columns": array(layout.columns)}
    # Outside this subquery, the columns are a constant, whose tags PostgreSQL computes once.
    row |= sa.select(sa.func.row_number().over().label("number"), copied.c.cells).subquery().c.items()
    yield sa.insert(ARCHIVE_ROW).from_select(list(row), sa.select(*row.values())).cte()
    unless_empty = sa.select(*part.values()).where(sa.exists().select_from(copied))
    yield sa.insert(ARCHIVE_PART).from_select(list(part), unless_empty).cte()


def part_parameters(archive: str, part: StoredPart) -> dict[str, Any]:
    """Return the bind parameters that identify a new part of the batch ``archive``."""
    return {"1archive": archive, "1position": part.position, "1part": part.id}


def _part_values(layout: Layout) -> dict[str, Any]:
    return {
        "archive": sa.bindparam("1archive", type_=TEXT),
        "position": sa.bindparam("1position", type_=sa.Integer),
        "id": sa.bindparam("1part", type_=sa.BigInteger),
        "layout": sa.literal(layout.dumps()),
        "table_name": sa.literal(layout.table),
        "data": sa.literal(""),
    }


def _row_values(layout: Layout) -> dict[str, Any]:
    table = sa.literal(layout.table if layout.deleted else None, TEXT)
    return {"part": sa.bindparam("1part", type_=sa.BigInteger), "deleted_from": table}


def _is_among(db: Connection, part: StoredPart, numbers: Collection[int]) -> ColumnElement[bool]:
    if dialect_of(db) == "postgres":
        is_listed = ARCHIVE_ROW.c.number == sa.any_(sa.literal(list(numbers), sa.ARRAY(sa.Integer)))
    else:
        is_listed = ARCHIVE_ROW.c.number.in_(sa.select(sa.func.json_each(str(list(numbers))).table_valued("value")))
    return sa.and_(ARCHIVE_ROW.c.part == part.id, is_listed)


def _paginate[Item](items: Iterable[tuple[Item, int]]) -> Iterator[list[Item]]:
    """Group items, each of which comes with its size, into lists of at most :data:`PAGE_BYTES`."""
    page, page_size = list[Item](), 0
    for item, size in items:
        if page and page_size + size > PAGE_BYTES:
            yield page
            page, page_size = [], 0
        page.append(item)
        page_size += size
    if page:
        yield page

"""Find rows in the archives of all sweeps.

Related rows can be in different archives, because each table may have its own policy.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.sweeps.archive_storage.archive_format import Part
from redrive.sweeps.archive_storage.archive_keys import ANY_KEY, cell_position, index_name, search_key
from redrive.sweeps.archive_storage.archive_relation import ArchivedTable
from redrive.sweeps.archive_storage.archive_store import (
    StoredPart,
    cells_as_json,
    paginate_rows,
    read_entries,
    read_part,
    read_parts,
    unreadable_error,
    update_rows,
)
from redrive.sweeps.database.archive_tables import ARCHIVE, ARCHIVE_PART, ARCHIVE_ROW
from redrive.sweeps.database.archive_values import Row, dump_rows, load_row

_Key = tuple[str, ...]


class ArchivedBatch(NamedTuple):
    """The batch that contains an archived row."""

    id: str
    number: int
    """Its position in the order of deletion."""
    sweep: str
    tenant: str


class RowLocation(NamedTuple):
    """The place of an archived row."""

    key: _Key
    batch: ArchivedBatch
    part: StoredPart
    number: int


class ArchiveIndex:
    """Searches the archived rows of one database by key. It caches the description of each table."""

    def __init__(self, tables: Mapping[str, ArchivedTable] | None = None) -> None:
        self._tables: dict[str, ArchivedTable | None] = dict(tables or {})

    def locate(self, db: Connection, table: str, columns: Sequence[str], keys: Sequence[Row]) -> list[RowLocation]:
        """Return every deleted row of a table that has one of ``keys`` in ``columns``, in the order of deletion.

        Raises :class:`ConfigError` if some of the table's archived rows are hidden from the role.
        """
        if keys and table not in self._tables:
            self._tables[table] = ArchivedTable.read(db, table)
        if not keys or (archived := self._tables[table]) is None:
            return []
        if not archived.is_readable and db.scalar(sa.select(archived.has_hidden_rows())):
            raise unreadable_error(table)
        texts, candidates = set(map(text_key, keys)), db.execute(_select_candidates(db, archived, columns, keys))
        rows = [(key, row) for row in candidates if (key := text_key(load_row(row.key))) in texts]
        if not rows:
            return []
        has_match = ARCHIVE_PART.c.id.in_(sa.bindparam("ids", [*{row.part for _, row in rows}], literal_execute=True))
        headers = sa.select(ARCHIVE_PART.c.id, *ARCHIVE.c[ArchivedBatch._fields])
        headers = headers.where(has_match, ARCHIVE.c.id == ARCHIVE_PART.c.archive)
        batches = {part_id: ArchivedBatch(*header) for part_id, *header in db.execute(headers)}
        parts = {part.id: part for part in read_parts(db, has_match) if part.id in batches}
        locations = (
            RowLocation(key, batches[row.part], parts[row.part], row.number) for key, row in rows if row.part in parts
        )
        return sorted(locations, key=lambda location: location.batch.number)

    def relink(self, db: Connection, resets: Part, accepts: Callable[[ArchivedBatch], bool]) -> int:
        """Restore foreign keys that a deletion reset, in rows archived since. Return the number of rows changed.

        ``resets`` has the rows whose foreign key columns (``link``) were reset, with their original values. If a later
        batch archived such a row with NULL there, and ``accepts(batch)`` is true, the archived copy gets the values
        back.
        """
        table, row_key, link = resets.layout.table, resets.layout.row_key or (), resets.layout.link
        keys = resets.values(row_key)
        references = dict(zip(map(text_key, keys), resets.values(link), strict=True))
        by_part = defaultdict[tuple[str, StoredPart], dict[int, Row]](dict)
        for key, location in {location.key: location for location in self.locate(db, table, row_key, keys)}.items():
            if accepts(location.batch) and set(link) <= set(location.part.layout.columns):
                by_part[location.batch.id, location.part][location.number] = references[key]
        changed_count = 0
        for batch_id, part in sorted(by_part, key=lambda place: place[0]):
            db.execute(sa.select(ARCHIVE.c.id).where(ARCHIVE.c.id == batch_id).with_for_update())
            changed_count += _relink_part(db, part, link, by_part[batch_id, part])
        return changed_count


def archived_keys(db: Connection, archived: ArchivedTable, columns: Sequence[str], keys: Sequence[Row]) -> list[Row]:
    """Return the distinct values of the visible deleted rows that have the same search key as one of ``keys``."""
    values: list[Row] = []
    for names in archived.possible_names(list(columns)) if archived.layouts else ():
        candidates = _select_candidates(db, archived, names, keys).subquery()
        values += map(load_row, db.scalars(sa.select(candidates.c.key).distinct()))
    return values


def _select_candidates(
    db: Connection, archived: ArchivedTable, columns: Sequence[str], keys: Sequence[Row]
) -> sa.Select[Any]:
    """Select the rows that have the same search key as one of ``keys``."""
    dialect, document = archived.dialect, sa.literal(dump_rows(keys))
    elements = (
        sa.func.json_each(document) if dialect == "sqlite" else sa.func.json_array_elements(document.cast(sa.JSON))
    )
    element = elements.table_valued("value").c.value
    search_keys = sa.select(search_key(dialect, {name: element.op("->>")(n) for n, name in enumerate(columns)}))
    if dialect == "postgres" and index_name(columns) not in archived.view_columns:
        # IS TRUE makes PostgreSQL hash the keys. With ANY, a scan would compare each row with each key.
        is_candidate: sa.ColumnElement[bool] = archived.key(columns).in_(search_keys).is_(sa.true())
    elif dialect == "postgres":
        is_candidate = archived.key(columns) == sa.any_(sa.func.array(search_keys.scalar_subquery()))
    else:
        is_candidate = archived.key(columns).in_(search_keys.union_all(sa.select(sa.literal_column(ANY_KEY))))
    values = cells_as_json(db, [cell_position(dialect, name) for name in columns])
    query = sa.select(ARCHIVE_ROW.c.part, ARCHIVE_ROW.c.number, values.label("key"))
    return query.where(is_candidate, archived.is_source(ARCHIVE_ROW.c.deleted_from))


def _relink_part(db: Connection, part: StoredPart, link: Sequence[str], references: dict[int, Row]) -> int:
    """Set ``link`` to the ``references``, by row number, in the rows where it differs from them only by NULLs."""
    entries = {
        number: entry
        for number, entry in read_entries(db, part, link).items()
        if number in references
        and None in entry.key
        and all(value in (None, original) for value, original in zip(entry.key, references[number], strict=True))
    }
    for page in paginate_rows(entries):
        rows = read_part(db, part, page)
        relinked = rows.with_values(link, {index: references[number] for index, number in enumerate(page)})
        update_rows(db, part, dict(zip(page, relinked.rows, strict=True)))
    return len(entries)


def deleted_parts(parts: Iterable[Part], table: str, columns: Sequence[str]) -> list[Part]:
    """Return the parts (groups of archived rows) that were deleted from ``table`` and have all of ``columns``."""
    return [
        part
        for part in parts
        if part.layout.deleted and part.layout.table == table and set(columns) <= set(part.layout.columns)
    ]


def text_key(values: Iterable[Any]) -> _Key:
    """Return a key in a form that is the same for a row and for references to it."""
    return tuple(map(str, values))

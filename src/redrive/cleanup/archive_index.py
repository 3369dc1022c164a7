"""Find rows in the archives of all sweeps.

Related rows can be in different archives, because each table may have its own policy.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup.archive_format import Part, dump_rows, load_parts
from redrive.cleanup.archive_tables import ARCHIVE, ARCHIVE_PART

_Key = tuple[str, ...]


class ArchivedBatch(NamedTuple):
    """The batch that contains an archived row."""

    id: str
    number: int
    """Its position in the order of deletion."""
    sweep: str
    tenant: str


@dataclass
class _TableKeys:
    """The archived keys of one table."""

    batch_by_key: dict[_Key, ArchivedBatch] = field(default_factory=dict)
    indexed_batches: set[str] = field(default_factory=set)
    batch_count: int = 0
    """The number of archived batches of all tables when the keys were last read."""


class ArchiveIndex:
    """The keys of archived rows in one database. Each batch is indexed once, when its table is first searched."""

    def __init__(self) -> None:
        self._tables = defaultdict[tuple[str, _Key], _TableKeys](_TableKeys)
        """For each table and key columns, which archived batch contains each key."""

    def find(
        self, db: Connection, table: str, columns: Sequence[str], references: Sequence[Iterable[Any]]
    ) -> list[ArchivedBatch | None]:
        """Return for each reference the batch that still has a deleted row with those values, or None."""
        if not references:
            return []
        keys = list(map(text_key, references))
        candidates = list(map(self._refresh(db, table, columns).get, keys))
        remaining = {batch: _keys_in(db, batch.id, table, columns) for batch in set(candidates) if batch}
        return [
            batch if batch and key in remaining[batch] else None for key, batch in zip(keys, candidates, strict=True)
        ]

    def _refresh(self, db: Connection, table: str, columns: Sequence[str]) -> dict[_Key, ArchivedBatch]:
        """Index the batches that were archived since the last search. Rows of ``ARCHIVE`` are only ever added."""
        keys = self._tables[table, tuple(columns)]
        batch_count = db.execute(sa.select(sa.func.count()).select_from(ARCHIVE)).scalar_one()
        if batch_count != keys.batch_count:
            layout_names_table = ARCHIVE_PART.c.layout.contains(json.dumps({"table": table})[1:-1], autoescape=True)
            contains_table = ARCHIVE.c.id.in_(sa.select(ARCHIVE_PART.c.archive).where(layout_names_table))
            batches = sa.select(*ARCHIVE.c[ArchivedBatch._fields]).where(contains_table).order_by(ARCHIVE.c.number)
            for batch in map(ArchivedBatch._make, db.execute(batches).all()):
                if batch.id not in keys.indexed_batches:
                    keys.batch_by_key.update(dict.fromkeys(_keys_in(db, batch.id, table, columns), batch))
                    keys.indexed_batches.add(batch.id)
            keys.batch_count = batch_count
        return keys.batch_by_key

    def relink(self, db: Connection, resets: Part, accepts: Callable[[ArchivedBatch], bool]) -> int:
        """Restore foreign keys that a deletion reset, in rows archived since. Return the number of rows changed.

        ``resets`` has the rows whose foreign key columns (``link``) were reset, with their original values. If a later
        batch archived such a row with NULL there, and ``accepts(batch)`` is true, the archived copy gets the values
        back.
        """
        table, row_key, link = resets.layout.table, resets.layout.row_key or (), resets.layout.link
        by_batch = defaultdict[str, dict[_Key, tuple[Any, ...]]](dict)
        keys = resets.values(row_key)
        for key, reference, batch in zip(keys, resets.values(link), self.find(db, table, row_key, keys), strict=True):
            if batch is not None and accepts(batch):
                by_batch[batch.id][text_key(key)] = reference
        changed_count = 0
        for batch_id, references in sorted(by_batch.items()):
            db.execute(sa.select(ARCHIVE.c.id).where(ARCHIVE.c.id == batch_id).with_for_update())
            for part in deleted_parts(load_parts(db, batch_id), table, (*row_key, *link)):
                replacements = {
                    index: references[text_key(key)]
                    for index, (key, current) in enumerate(zip(part.values(row_key), part.values(link), strict=True))
                    if text_key(key) in references and None in current
                }
                if replacements:
                    is_this_part = ARCHIVE_PART.c.archive == batch_id, ARCHIVE_PART.c.position == part.position
                    data = dump_rows(part.with_values(link, replacements).rows)
                    db.execute(sa.update(ARCHIVE_PART).where(*is_this_part).values(data=data))
                    changed_count += len(replacements)
        return changed_count


def deleted_parts(parts: Iterable[Part], table: str, columns: Sequence[str]) -> list[Part]:
    """Return the parts (groups of archived rows) that were deleted from ``table`` and have all of ``columns``."""
    return [
        part
        for part in parts
        if part.layout.deleted and part.layout.table == table and set(columns) <= set(part.layout.columns)
    ]


def _keys_in(db: Connection, batch: str, table: str, columns: Sequence[str]) -> set[_Key]:
    parts = deleted_parts(load_parts(db, batch), table, columns)
    return {text_key(values) for part in parts for values in part.values(columns)}


def text_key(values: Iterable[Any]) -> _Key:
    """Return a key in a form that is the same for a row and for references to it."""
    return tuple(map(str, values))

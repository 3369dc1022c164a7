"""Find rows in the archives of all sweeps.

Related rows can be in different archives, because each table may have its own policy.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Any

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup.archive_format import Part, dump_rows, load_parts
from redrive.cleanup.archive_tables import ARCHIVE, ARCHIVE_PART

_Key = tuple[str, ...]


class ArchiveIndex:
    """The keys of archived rows. Each table's keys are read once, when they are first needed.

    ``where`` limits the search to some archived batches.
    """

    def __init__(self, *where: sa.ColumnElement[bool]) -> None:
        self._where = where
        self._batches: dict[tuple[str, _Key], dict[_Key, str]] = {}

    def find(self, db: Connection, table: str, columns: Sequence[str], values: Iterable[Any]) -> str | None:
        """Return the ID of an archived batch that has a deleted row with these values, or None."""
        source = table, tuple(columns)
        if source not in self._batches:
            has_table = ARCHIVE_PART.c.layout.contains(json.dumps({"table": table})[1:-1], autoescape=True)
            batches = sa.select(ARCHIVE.c.id).join(ARCHIVE_PART, ARCHIVE_PART.c.archive == ARCHIVE.c.id)
            self._batches[source] = {
                _key(row): batch
                for batch in db.scalars(batches.where(has_table, *self._where).distinct()).all()
                for part in _deleted_parts(db, batch, table, columns)
                for row in part.values(columns)
            }
        return self._batches[source].get(_key(values))

    def relink(self, db: Connection, resets: Part) -> int:
        """Set references back in rows that were archived after the reset. Returns the number of rows changed."""
        table, row_key, link = resets.layout.table, resets.layout.row_key or (), resets.layout.link
        by_batch = defaultdict[str, dict[_Key, tuple[Any, ...]]](dict)
        for key, reference in zip(resets.values(row_key), resets.values(link), strict=True):
            if (batch := self.find(db, table, row_key, key)) is not None:
                by_batch[batch][_key(key)] = reference
        changed = 0
        for batch, references in sorted(by_batch.items()):
            db.execute(sa.select(ARCHIVE.c.id).where(ARCHIVE.c.id == batch).with_for_update())
            for part in _deleted_parts(db, batch, table, (*row_key, *link)):
                replacements = {
                    index: references[_key(key)]
                    for index, (key, current) in enumerate(zip(part.values(row_key), part.values(link), strict=True))
                    if _key(key) in references and None in current
                }
                if replacements:
                    stored = ARCHIVE_PART.c.archive == batch, ARCHIVE_PART.c.position == part.position
                    data = dump_rows(part.with_values(link, replacements).rows)
                    db.execute(sa.update(ARCHIVE_PART).where(*stored).values(data=data))
                    changed += len(replacements)
        return changed


def _deleted_parts(db: Connection, batch: str, table: str, columns: Sequence[str]) -> list[Part]:
    """Return a batch's parts with deleted rows of a table, if they have these columns."""
    return [
        part
        for part in load_parts(db, batch)
        if part.layout.deleted and part.layout.table == table and set(columns) <= set(part.layout.columns)
    ]


def _key(values: Iterable[Any]) -> _Key:
    return tuple(map(str, values))

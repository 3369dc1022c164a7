"""Archive rows as they were before a batch began, although its triggers changed them before their own deletion."""

import json
from collections.abc import Mapping, Sequence

from sqlalchemy import Connection

from redrive.sweeps.archive_storage.archive_store import (
    StoredBatch,
    StoredPart,
    paginate_rows,
    read_entries,
    read_rows,
    update_rows,
)
from redrive.sweeps.catalog.graph import Graph
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.database.columns import quote_table
from redrive.sweeps.database.tables import dialect_of, statement


def changeable_tables(catalog: SchemaCatalog, graph: Graph) -> dict[str, Sequence[str]]:
    """Return the key of each table whose rows a trigger could change during a batch, if the table has a key."""
    changed_first = {*(node.table for node in graph.deletion_order), *(link.table for link in graph.nullified)}
    tables = json.dumps([quote_table(part) for table in changed_first for part in catalog.parts(table)])
    if not catalog.db.scalar(statement("has_triggers", dialect_of(catalog.db)), {"tables": tables}):
        return {}
    keys = {node.table: key for node in graph.nodes for key in catalog.unique_keys(node.table)[:1] if key}
    return {**keys, graph.root.table: graph.key}


def revert_changes(
    db: Connection, graph: Graph, keys: Mapping[str, Sequence[str]], batch: StoredBatch, originals: StoredBatch
) -> None:
    """Give the deleted rows of ``batch`` the values that they have in ``originals``.

    References to deleted rows stay as they were at the deletion, or the rows could not be inserted in reverse order.
    """
    links = [*graph.nullified, *(reference.link for node in graph.nodes for reference in node.references)]
    for original in originals.parts:
        table = original.layout.table
        references = {column for link in links if link.table == table for column in link.columns}
        for part in batch.parts:
            if part.layout.deleted and part.layout.table == table:
                _revert_part(db, part, original, keys[table], references)


def _revert_part(
    db: Connection, part: StoredPart, original: StoredPart, key: Sequence[str], references: set[str]
) -> None:
    positions = {position for position, name in enumerate(part.layout.columns) if name not in references}
    numbers = {entry.key: number for number, entry in read_entries(db, part, key).items() if None not in entry.key}
    entries = {number: entry for number, entry in read_entries(db, original, key).items() if entry.key in numbers}
    for page in paginate_rows(entries):
        before = {numbers[entries[number].key]: row for number, row in read_rows(db, original, page).items()}
        changes = {}
        for number, row in read_rows(db, part, before).items():
            reverted = [before[number][n] if n in positions else value for n, value in enumerate(row)]
            if repr(reverted) != repr(row):  # 1 equals 1.0
                changes[number] = reverted
        update_rows(db, part, changes)

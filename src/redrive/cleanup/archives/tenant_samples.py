"""Follow a renamed or merged tenant through a sample of its live rows, whose keys are stored with each batch.

The application updates the tenant column of those rows, but cannot update the archive.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup.archive_storage.archive_format import RecordKey
from redrive.cleanup.archive_storage.archive_index import ArchiveIndex
from redrive.cleanup.archive_storage.archive_store import (
    SAMPLE_SUFFIX,
    StoredPart,
    delete_rows,
    read_entries,
    read_parts,
)
from redrive.cleanup.archives.archive_graphs import ArchiveGraph
from redrive.cleanup.archives.tenant_kinds import fits_type
from redrive.cleanup.database.archive_tables import ARCHIVE, ARCHIVE_PART
from redrive.cleanup.database.columns import read
from redrive.cleanup.policies.scope import Scope
from redrive.cleanup.selection.rows import row_key


def find_later_names(db: Connection, resolved: ArchiveGraph, header: sa.Row[Any]) -> list[str]:
    """Return the names that a batch's tenant has been given since. ``header`` is the batch's row in ``ARCHIVE``.

    The rows of the batch's own sample may have been deleted, so the latest sample of each name is read too.
    """
    graph = resolved.rows.graph
    if graph.tenant is None or graph.tenant.links or graph.root.table not in resolved.keys:
        return []
    samples, names = _select_sample_ids(header).where(ARCHIVE.c.sweep >= header.sweep), [header.tenant]
    for name in names:  # grows while it is read
        latest = samples.where(ARCHIVE.c.tenant == name).order_by(ARCHIVE.c.sweep.desc(), ARCHIVE.c.number.desc())
        own = [header.id + SAMPLE_SUFFIX] if name == header.tenant else []
        for sample in read_parts(db, ARCHIVE_PART.c.archive.in_([*own, latest.limit(1).scalar_subquery()])):
            tenants = _present_tenants(db, resolved, sample, header.number)
            if name not in tenants:  # otherwise only some of the tenant's rows have moved
                names += tenants.difference(names)
    return names[1:]


def remove_from_samples(db: Connection, header: sa.Row[Any], records: Collection[RecordKey]) -> None:
    """Delete the keys of a batch's erased records from its tenant's samples, because they may be personal data."""
    samples = _select_sample_ids(header).where(ARCHIVE.c.tenant == header.tenant)
    for sample in read_parts(db, ARCHIVE_PART.c.archive.in_(samples)):
        if numbers := [number for number, entry in read_entries(db, sample).items() if entry.key in records]:
            delete_rows(db, sample, numbers)


def _select_sample_ids(header: sa.Row[Any]) -> sa.Select[Any]:
    has_same_source = ARCHIVE.c.policy == header.policy, ARCHIVE.c.swept_table == header.swept_table
    return sa.select(ARCHIVE.c.id + SAMPLE_SUFFIX).where(*has_same_source, ARCHIVE.c.records > 0)


def _present_tenants(db: Connection, resolved: ArchiveGraph, sample: StoredPart, after_batch: int) -> set[str]:
    """Return the tenants of a sample's live rows. If it has none, return the tenant of the last to be archived."""
    rows, graph = resolved.rows, resolved.rows.graph
    table, column, stored_key = rows.conditions.table, rows.conditions.tenant_column().name, sample.layout.columns
    if len(stored_key) != len(graph.key) or any(
        stored != name and stored in table.c for stored, name in zip(stored_key, graph.key, strict=True)
    ):
        return set()  # the policy has another key now, and not only a renamed one
    keys = [
        entry.key
        for entry in read_entries(db, sample).values()
        if all(fits_type(str(value), table.c[name].type) for value, name in zip(entry.key, graph.key, strict=True))
    ]
    query = sa.select(read(table.c[column])).where(rows.matches_keys)
    tenants = list(db.scalars(query, rows.parameters(Scope("", 0), list(map(row_key, keys)))))
    if not tenants:
        for location in ArchiveIndex(resolved.archives).locate(db, graph.root.table, stored_key, keys)[-1:]:
            if location.batch.number > after_batch and column in location.part.layout.columns:
                entry = read_entries(db, location.part, [column]).get(location.number)
                tenants += entry.key if entry else ()
    return {str(tenant) for tenant in tenants if tenant is not None and fits_type(str(tenant), table.c[column].type)}

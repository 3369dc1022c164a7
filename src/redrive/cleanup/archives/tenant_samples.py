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
    read_entries,
    read_parts,
    update_rows,
)
from redrive.cleanup.archives.archive_graphs import ArchiveGraph
from redrive.cleanup.archives.tenant_kinds import fits_type
from redrive.cleanup.database.archive_tables import ARCHIVE, ARCHIVE_PART
from redrive.cleanup.database.columns import any_row, read
from redrive.cleanup.policies.scope import Scope, Value
from redrive.cleanup.selection.rows import Rows, row_key


def find_later_names(db: Connection, resolved: ArchiveGraph, header: sa.Row[Any]) -> list[Value]:
    """Return the names that a batch's tenant has been given since. ``header`` is the batch's row in ``ARCHIVE``.

    The rows of the batch's own sample may have been deleted, so the latest sample of each name is read too.
    """
    graph = resolved.rows.graph
    if graph.tenant is None or graph.tenant.links or graph.root.table not in resolved.keys:
        return []
    samples = _select_sample_ids(header).where(ARCHIVE.c.sweep >= header.sweep)
    names: dict[str, Value] = {header.tenant: header.tenant}
    pending = [header.tenant]
    for name in pending:  # grows while it is read
        latest = samples.where(ARCHIVE.c.tenant == name).order_by(ARCHIVE.c.sweep.desc(), ARCHIVE.c.number.desc())
        own = [header.id + SAMPLE_SUFFIX] if name == header.tenant else []
        for sample in read_parts(db, ARCHIVE_PART.c.archive.in_([*own, latest.limit(1).scalar_subquery()])):
            tenants = {str(tenant): tenant for tenant in _present_tenants(db, resolved, sample, header.number, name)}
            if name not in tenants:  # otherwise only some of the tenant's rows have moved
                pending += tenants.keys() - names.keys()
                names |= tenants
    return [names[name] for name in pending[1:]]


def remove_from_samples(db: Connection, header: sa.Row[Any], records: Collection[RecordKey]) -> None:
    """Clear the keys of a batch's erased records in its tenant's samples, because they may be personal data.

    The rows stay, because without a lock on their batch, concurrent deletions could leave an empty part.
    """
    samples = _select_sample_ids(header).where(ARCHIVE.c.tenant == header.tenant)
    for sample in read_parts(db, ARCHIVE_PART.c.archive.in_(samples)):
        numbers = (number for number, entry in read_entries(db, sample).items() if entry.key in records)
        update_rows(db, sample, dict.fromkeys(numbers, [None] * len(sample.layout.columns)))


def _select_sample_ids(header: sa.Row[Any]) -> sa.Select[Any]:
    has_same_source = ARCHIVE.c.policy == header.policy, ARCHIVE.c.swept_table == header.swept_table
    return sa.select(ARCHIVE.c.id + SAMPLE_SUFFIX).where(*has_same_source, ARCHIVE.c.records > 0)


def _present_tenants(
    db: Connection, resolved: ArchiveGraph, sample: StoredPart, after_batch: int, name: str | None
) -> list[Value]:
    """Return the tenants of a sample's live rows. If it has none, return the tenant of the last to be archived.

    If that tenant is still ``name``, its batch's sample is used instead. The latest one may be a namesake's.
    """
    rows = resolved.rows
    column, keys = rows.conditions.tenant_column(), _read_keys(db, resolved, sample)
    query = sa.select(read(rows.conditions.table.c[column.name])).where(rows.matches_keys)
    if tenants := db.scalars(query, _key_parameters(rows, keys)).all():
        return [tenant for tenant in tenants if tenant is not None]
    for location in ArchiveIndex(resolved.archives).locate(db, rows.graph.root.table, sample.layout.columns, keys)[-1:]:
        if location.batch.number <= after_batch or column.name not in location.part.layout.columns:
            break
        entry = read_entries(db, location.part, [column.name]).get(location.number)
        (tenant,) = entry.key if entry else (None,)
        if name == str(tenant) and not location.part.layout.link:
            for later_sample in read_parts(db, ARCHIVE_PART.c.archive == location.batch.id + SAMPLE_SUFFIX):
                return _present_tenants(db, resolved, later_sample, location.batch.number, None)
        if tenant is not None and fits_type(str(tenant), column.type):
            return [tenant]
    return []


def _read_keys(db: Connection, resolved: ArchiveGraph, sample: StoredPart) -> list[RecordKey]:
    """Return a sample's keys, unless the policy has another key now, or the key's new type rejects them."""
    rows, layout = resolved.rows, sample.layout
    key, live = rows.graph.key, resolved.archives[rows.graph.root.table].columns
    if len(layout.columns) != len(key) or any(
        stored != name and stored in live for stored, name in zip(layout.columns, key, strict=True)
    ):
        return []
    keys = [entry.key for entry in read_entries(db, sample).values() if None not in entry.key]
    if layout.types != [live[name].type for name in key]:
        try:
            with db.begin_nested():
                db.execute(sa.select(any_row(rows.conditions.table, rows.matches_keys)), _key_parameters(rows, keys))
        except (sa.exc.DataError, sa.exc.IntegrityError):
            return []
    return keys


def _key_parameters(rows: Rows, keys: list[RecordKey]) -> dict[str, Any]:
    return rows.parameters(Scope("", 0), list(map(row_key, keys)))

"""Follow a renamed or merged tenant through a sample of its live rows, whose keys are stored with each batch.

The application updates the tenant column of those rows, but cannot update the archive. If a key can be reused, the
sample also has the row's timestamps, and a row that has kept none of them is a new one.
"""

from collections.abc import Collection, Iterator
from contextlib import suppress
from datetime import datetime
from functools import cached_property
from typing import Any, NamedTuple

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup.archive_storage.archive_format import RecordKey, lossless_text
from redrive.cleanup.archive_storage.archive_index import ArchiveIndex, text_key
from redrive.cleanup.archive_storage.archive_relation import layout_types
from redrive.cleanup.archive_storage.archive_store import (
    SAMPLE_SUFFIX,
    StoredPart,
    read_entries,
    read_parts,
    read_rows,
    update_rows,
)
from redrive.cleanup.archives.archive_graphs import ArchiveGraph
from redrive.cleanup.archives.tenant_kinds import fits_type
from redrive.cleanup.database.archive_tables import ARCHIVE, ARCHIVE_PART
from redrive.cleanup.database.columns import any_row, read
from redrive.cleanup.policies.scope import Scope, Value
from redrive.cleanup.selection.rows import row_key
from redrive.errors import Conflict


class _SampledRow(NamedTuple):
    key: RecordKey
    times: dict[str, Any]
    """The row's timestamps by column, without NULLs."""

    def may_be(self, values: dict[str, Any]) -> bool:
        """Return whether a row with this key has kept a timestamp, or has none that can be compared."""
        matches = [_is_same_time(time, values[name]) for name, time in self.times.items() if name in values]
        return any(matches) or not matches


class TenantSamples:
    """The samples of one batch's tenant, within one transaction. ``header`` is the batch's row in ``ARCHIVE``."""

    def __init__(self, db: Connection, resolved: ArchiveGraph, header: sa.Row[Any]) -> None:
        self._db, self._resolved, self._rows, self._header = db, resolved, resolved.rows, header
        self._live_tenants: dict[RecordKey, Value | None] = {}
        """The tenant of each sampled row that has been found live."""

    @cached_property
    def later_names(self) -> list[Value]:
        """The names that the tenant has been given since the batch.

        The rows of the batch's own sample may have been deleted, so the latest sample of each name is read too.
        """
        graph, header = self._rows.graph, self._header
        if graph.tenant is None or graph.tenant.links or graph.root.table not in self._resolved.keys:
            return []
        samples = _select_sample_ids(header).where(ARCHIVE.c.sweep >= header.sweep)
        names: dict[str, Value] = {header.tenant: header.tenant}
        pending = [header.tenant]
        for name in pending:  # grows while it is read
            latest = samples.where(ARCHIVE.c.tenant == name).order_by(ARCHIVE.c.sweep.desc(), ARCHIVE.c.number.desc())
            own = [header.id + SAMPLE_SUFFIX] if name == header.tenant else []
            for sample in read_parts(self._db, ARCHIVE_PART.c.archive.in_([*own, latest.limit(1).scalar_subquery()])):
                tenants = {str(tenant): tenant for tenant in self._present_tenants(sample, header.number, name)}
                if name not in tenants:  # otherwise only some of the tenant's rows have moved
                    pending += tenants.keys() - names.keys()
                    names |= tenants
        return [names[name] for name in pending[1:]]

    def confirm_names(self) -> None:
        """Raise :class:`Conflict` if :attr:`later_names` may be outdated, and otherwise block a rename until commit.

        Call this last, so that the application's rows are locked only briefly. One row of each tenant suffices, and
        waiting for any could deadlock with the application.
        """
        if not (self._rows.graph.is_postgres and self._live_tenants):
            return
        query = self._select_live([self._rows.conditions.tenant_column().name])
        if self._resolved.can_lock_rows:
            query = query.with_for_update(read=True, skip_locked=True)
        if set(self._db.scalars(query, self._parameters(self._live_tenants))) != set(self._live_tenants.values()):
            message = f"another transaction is changing rows of tenant {self._header.tenant!r}, and may rename it"
            raise Conflict(message, hint="one batch was not erased; repeat the erasure when that transaction has ended")

    def _present_tenants(self, sample: StoredPart, after_batch: int, name: str, *, is_own: bool = True) -> list[Value]:
        """Return the tenants of a sample's live rows. If it has none, return the tenant of the last to be archived.

        If that tenant is still ``name``, its batch's sample is used instead. The latest one may be a namesake's.
        """
        db, column, sampled = self._db, self._rows.conditions.tenant_column(), self._read_sample(sample)
        if tenants := list(self._read_live_tenants(sampled, name)):
            return [tenant for tenant in tenants if tenant is not None]
        index, keys = ArchiveIndex(self._resolved.archives), [row.key for row in sampled.values()]
        for location in reversed(index.locate(db, self._rows.graph.root.table, sample.layout.row_key or (), keys)):
            if location.batch.number <= after_batch or column.name not in location.part.layout.columns:
                break
            cells = read_rows(db, location.part, [location.number]).get(location.number, ())
            values = dict(zip(location.part.layout.columns, cells, strict=False))
            tenant = values.get(column.name)
            if str(tenant) != name and not sampled[location.key].may_be(values):
                continue
            if is_own and name == str(tenant) and not location.part.layout.link:
                for later_sample in read_parts(db, ARCHIVE_PART.c.archive == location.batch.id + SAMPLE_SUFFIX):
                    return self._present_tenants(later_sample, location.batch.number, name, is_own=False)
            return [tenant] if tenant is not None and fits_type(str(tenant), column.type) else []
        return []

    def _read_live_tenants(self, sampled: dict[tuple[str, ...], _SampledRow], name: str) -> Iterator[Value | None]:
        """Yield the tenants of the live rows with sampled keys, except for new rows outside the tenant ``name``."""
        tenant_column, key_columns = self._rows.conditions.tenant_column().name, self._rows.graph.key
        columns = sorted({tenant_column, *key_columns}.union(*(row.times for row in sampled.values())))
        parameters = self._parameters([row.key for row in sampled.values()])
        with lossless_text(self._db):
            live_rows = self._db.execute(self._select_live(columns), parameters).all()
        for cells in live_rows:
            values = dict(zip(columns, cells, strict=True))
            key, tenant = tuple(values[column] for column in key_columns), values[tenant_column]
            row = sampled.get(text_key(key))  # a new type or a collation can match a key that is spelled differently
            if row is None or str(tenant) == name or row.may_be(values):
                self._live_tenants.setdefault(key, tenant)
                yield tenant

    def _read_sample(self, sample: StoredPart) -> dict[tuple[str, ...], _SampledRow]:
        """Return a sample's rows by key, unless the policy has another key now, or the key's new type rejects them."""
        graph, layout, types = self._rows.graph, sample.layout, layout_types(sample.layout)
        stored_key, live = layout.row_key or [], self._resolved.archives[graph.root.table].columns
        if len(stored_key) != len(graph.key) or any(
            stored != name and stored in live for stored, name in zip(stored_key, graph.key, strict=True)
        ):
            return {}
        times = layout.columns[len(stored_key) :]
        if any(name not in live or live[name].type != types[name] for name in times):
            times = []  # the migrated column may be the only one that updates leave alone
        sampled = {}
        for entry in read_entries(self._db, sample, [*stored_key, *times]).values():
            key, values = entry.key[: len(stored_key)], zip(times, entry.key[len(stored_key) :], strict=True)
            if None not in key:
                sampled[text_key(key)] = _SampledRow(key, {name: time for name, time in values if time is not None})
        if [types[name] for name in stored_key] != [live[name].type for name in graph.key]:
            has_key = sa.select(any_row(self._rows.conditions.table, self._rows.matches_keys))
            try:
                with self._db.begin_nested():
                    self._db.execute(has_key, self._parameters([row.key for row in sampled.values()]))
            except sa.exc.DataError, sa.exc.IntegrityError:
                return {}
        return sampled

    def _select_live(self, columns: list[str]) -> sa.Select[Any]:
        table = self._rows.conditions.table
        return sa.select(*(read(table.c[name]) for name in columns)).where(self._rows.matches_keys)

    def _parameters(self, keys: Collection[RecordKey]) -> dict[str, Any]:
        return self._rows.parameters(Scope("", 0), list(map(row_key, keys)))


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


def _is_same_time(sampled: Any, present: Any) -> bool:
    """Compare two timestamps. Their text depends on the session's time zone, and a migration may have rounded one."""
    with suppress(TypeError, ValueError):
        return abs(datetime.fromisoformat(sampled) - datetime.fromisoformat(present)).total_seconds() <= 0.5
    return bool(sampled == present)

"""Erase archived records, unless a legal hold protects them or another archived record refers to them.

As in a batch, safety depends on the order of statements: acquire the guard, evaluate the holds, and erase.
"""

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Any, NamedTuple

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.sweeps.archive_storage import outbox
from redrive.sweeps.archive_storage.archive_format import RecordKey, use_exact_text
from redrive.sweeps.archive_storage.archive_store import StoredBatch, paginate_rows, read_entries, read_part
from redrive.sweeps.archives.archive_graphs import ArchiveGraph, resolve_archive
from redrive.sweeps.archives.archive_holds import find_held, reachable
from redrive.sweeps.archives.expiring_batch import ExpiringBatch
from redrive.sweeps.archives.known_policies import KnownPolicies
from redrive.sweeps.database.tables import own_time
from redrive.sweeps.policies.policy import AfterDelete
from redrive.sweeps.selection.target import SCHEMA_CACHE_TTL_S, SweptDatabase


class ErasedRecords(NamedTuple):
    """The outcome for the selected records of one batch."""

    erased: set[RecordKey]
    held: set[RecordKey]
    held_by_other_tenants: set[RecordKey]
    """The held records that only other tenants' holds keep."""
    needed: set[RecordKey]
    """The records that stay because another archived record refers to them."""
    jobs: Sequence[outbox.OutboxEntry] = ()
    """The ``after_delete`` jobs of the erased records."""


class Eraser:
    """Erases archives in one database, for one thread.

    Methods raise :class:`ConfigError` or a database error if legal holds cannot be evaluated.
    """

    def __init__(self, known: KnownPolicies, target: SweptDatabase) -> None:
        self._known, self._target = known, target
        self._graphs: dict[tuple[str, ...], ArchiveGraph] = {}
        self._graphs_expire_at = 0.0

    def erase(
        self,
        db: Connection,
        header: sa.Row[Any],
        records: Collection[RecordKey] | None = None,
        *,
        is_paused: Callable[[str], bool] | None = None,
        **changes: Any,
    ) -> ErasedRecords:
        """Erase the unprotected ``records`` (default: all) of a batch, and add their ``after_delete`` jobs.

        ``header`` is the batch's row in ``ARCHIVE``, which the caller has locked. ``changes`` are applied to it.
        Records also stay if ``is_paused`` returns true for a current or former key of their tenant.
        """
        if (batch := self._open(db, header)) is None:
            return ErasedRecords(set(), set(), set(), set())
        all_records = set(batch.stored.records)
        selected = all_records if records is None else all_records.intersection(records)
        held, held_by_others = find_held(db, batch, self._open, lock=True)
        if is_paused:
            selected = selected.difference(
                *(paused for tenant, paused in batch.records_by_tenant().items() if is_paused(tenant))
            )
        remaining = held | (all_records - selected) | batch.needed_by_earlier_batches()
        if remaining:
            remaining = reachable(remaining, batch.internal_references())
        erased = selected - remaining
        jobs = [
            entry for job in header.after_delete or () for entry in _add_jobs(db, batch, AfterDelete(**job), erased)
        ]
        if erased:
            changes |= {"erased": header.erased + len(erased), "erased_at": own_time(db)}
        batch.stored.remove(
            erased, held=len(held | (selected - erased)), held_by_other_tenants=len(held_by_others), **changes
        )
        return ErasedRecords(erased, selected & held, selected & held_by_others, selected - erased - held, jobs)

    def held_records(self, db: Connection, header: sa.Row[Any]) -> tuple[set[RecordKey], set[RecordKey]]:
        """Return the result of :func:`find_held` for a batch, without locking or changing anything."""
        batch = self._open(db, header)
        return (set(), set()) if batch is None else find_held(db, batch, self._open, lock=False)

    def _open(self, db: Connection, header: sa.Row[Any]) -> ExpiringBatch | None:
        """Open a batch, or return None if it is empty."""
        use_exact_text(db)
        stored = StoredBatch(db, header.id)
        if not stored.parts:
            return None
        if time.monotonic() > self._graphs_expire_at:
            self._graphs, self._graphs_expire_at = {}, time.monotonic() + SCHEMA_CACHE_TTL_S
        key = (header.policy, *(f"{part.current_table} {part.layout.dumps()}" for part in stored.parts))
        if key not in self._graphs:
            policy = self._known.in_database(header.policy, self._target)
            self._graphs[key] = resolve_archive(db, policy, header.swept_table, stored.parts)
        return ExpiringBatch(db, header, stored, self._graphs[key])


def _add_jobs(
    db: Connection, batch: ExpiringBatch, job: AfterDelete, records: set[RecordKey]
) -> Iterator[outbox.OutboxEntry]:
    """Write a job for each row of some records to the outbox."""
    origin = {name: getattr(batch.header, name) for name in ("policy", "sweep", "tenant")}
    for part in batch.stored.parts:
        if records and part.layout.deleted and part.layout.table == job.table:
            entries = {number: entry for number, entry in read_entries(db, part).items() if entry.key in records}
            for page in paginate_rows(entries):
                rows = read_part(db, part, page)
                lookups, has_former_tenant = batch.reuse_lookups(part, job), batch.has_former_tenant(part, rows, job)
                yield outbox.add(db, origin, job, rows, lookups, has_former_tenant=has_former_tenant)

"""Erase archived records, unless a legal hold protects them or another archived record refers to them.

As in a batch, safety depends on the order of statements: acquire the guard, evaluate the holds, and erase.
"""

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Any, Final, NamedTuple

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.domain.units import HOUR
from redrive.sweeps.archive_storage import outbox
from redrive.sweeps.archive_storage.archive_format import RecordKey, use_exact_text
from redrive.sweeps.archive_storage.archive_store import StoredBatch, paginate_rows, read_entries, read_part
from redrive.sweeps.archives.archive_graphs import ArchiveGraph, resolve_archive
from redrive.sweeps.archives.archive_holds import find_held, reachable
from redrive.sweeps.archives.expiring_batch import ExpiringBatch
from redrive.sweeps.archives.known_policies import KnownPolicies
from redrive.sweeps.database.archive_tables import ARCHIVE
from redrive.sweeps.database.tables import own_time
from redrive.sweeps.policies.policy import AfterDelete
from redrive.sweeps.selection.target import SCHEMA_CACHE_TTL_S, SweptDatabase

RECHECK_US: Final = HOUR
"""The interval at which held records are examined again."""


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


_NOTHING: Final = ErasedRecords(set(), set(), set(), set())


class Eraser:
    """Erases archives in one database, for one thread.

    Methods raise :class:`ConfigError` or a database error if legal holds cannot be evaluated.
    """

    def __init__(self, known: KnownPolicies, target: SweptDatabase) -> None:
        self._known, self._target = known, target
        self._graphs: dict[tuple[str, ...], ArchiveGraph] = {}
        self._graphs_expire_at = 0.0

    def erase(self, db: Connection, header: sa.Row[Any], records: Collection[RecordKey] | None) -> ErasedRecords:
        """Erase the unprotected ``records`` (None: all) of a batch on request, and add their ``after_delete`` jobs.

        ``header`` is the batch's row in ``ARCHIVE``, which the caller has locked. The records that only legal holds
        keep can no longer be restored, and :meth:`expire` erases them once they are released.
        """
        if (batch := self._open(db, header)) is None:
            return _NOTHING
        all_records = set(batch.stored.records)
        selected = all_records if records is None else all_records.intersection(records)
        # The records that nobody has asked to erase must stay restorable, and so must those that they refer to.
        pending = batch.stored.records_at(header.pending_erasure)
        needed = (all_records - selected - pending) | batch.needed_by_earlier_batches(
            ARCHIVE.c.pending_erasure.is_(None)
        )
        pending |= selected - (reachable(needed, batch.internal_references()) if needed else needed)
        return self._erase(db, batch, selected, pending, latest_check=header.due_at)

    def expire(self, db: Connection, header: sa.Row[Any], is_paused: Callable[[str], bool] | None) -> ErasedRecords:
        """Do the same as :meth:`erase` for the records whose undo period has ended, or whose erasure is pending.

        Records also stay if ``is_paused`` returns true for a current or former key of their tenant.
        """
        if (batch := self._open(db, header)) is None:
            return _NOTHING
        pending = batch.stored.records_at(header.pending_erasure)
        selected = set(batch.stored.records) if header.expires_at <= own_time(db) else pending
        return self._erase(db, batch, selected, pending, is_paused)

    def _erase(
        self,
        db: Connection,
        batch: ExpiringBatch,
        selected: set[RecordKey],
        pending: set[RecordKey],
        is_paused: Callable[[str], bool] | None = None,
        latest_check: int | None = None,
    ) -> ErasedRecords:
        header, all_records = batch.header, set(batch.stored.records)
        held, held_by_others = find_held(db, batch, self._open, lock=True)
        if is_paused:
            selected = selected.difference(
                *(paused for tenant, paused in batch.records_by_tenant().items() if is_paused(tenant))
            )
        remaining = held | (all_records - selected) | batch.needed_by_earlier_batches()
        if remaining:
            remaining = reachable(remaining, batch.internal_references())
        erased, now = selected - remaining, own_time(db)
        jobs = [
            entry for job in header.after_delete or () for entry in _add_jobs(db, batch, AfterDelete(**job), erased)
        ]
        next_check = _next_check(header.expires_at, now, has_pending=bool(pending - erased))
        batch.stored.remove(
            erased,
            held=len(held | (selected - erased)),
            held_by_other_tenants=len(held_by_others),
            pending_erasure=batch.stored.addresses(pending - erased) or None,
            due_at=min(next_check, latest_check or next_check),
            **({"erased": header.erased + len(erased), "erased_at": now} if erased else {}),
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


def _next_check(expires_at: int, now: int, *, has_pending: bool) -> int:
    """Return when a worker should next examine the records that stay in a batch."""
    if expires_at <= now:
        return now + RECHECK_US
    return min(expires_at, now + RECHECK_US) if has_pending else expires_at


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

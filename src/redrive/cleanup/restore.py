"""Put archived rows back. A record is restored completely or stays in the archive, with the reason as a conflict."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Hashable
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup.archive_format import (
    records_in,
    use_exact_text,
)
from redrive.cleanup.archive_index import ArchiveIndex
from redrive.cleanup.archive_report import batch_conditions, batches, layouts, record_text
from redrive.cleanup.archive_store import StoredBatch
from redrive.cleanup.archive_tables import ARCHIVE
from redrive.cleanup.batch import PartitionResult
from redrive.cleanup.links import lineages
from redrive.cleanup.policy import RetentionPolicy, last_name
from redrive.cleanup.restore_batch import BatchRestore
from redrive.cleanup.restore_schema import LiveSchema, RestoreOptions
from redrive.cleanup.scope import ALL_ROWS
from redrive.cleanup.tables import PARTITION, SWEEP
from redrive.cleanup.target import LONG_LOCK_TIMEOUT_MS, LONG_TIMEOUT_MS, SweptDatabase
from redrive.errors import Conflict
from redrive.ledger.records import Record

MAX_LISTED_CONFLICTS: Final = 100
"""Maximum number of conflicts that a report lists."""
STILL_EXPIRED: Final = (
    "restored rows are still expired, so the next sweep deletes them again; "
    "before it runs, correct or disable the policy, or place a legal hold"
)


@dataclass(frozen=True, slots=True)
class RestoreConflict(Record):
    """A record that stays in the archive."""

    tenant: str
    key: str
    """The key of the record's row in the swept table."""
    table: str
    """The table in which the conflict arose."""
    kind: str
    """``key_reused``, ``unique_violation``, ``parent_missing``, ``parent_replaced``, ``other_tenant``,
    ``table_dropped``, ``column_dropped``, ``column_added`` or ``rejected``."""
    detail: str


@dataclass(frozen=True, slots=True)
class RestoreReport(Record):
    """The result of restoring a sweep, or of a preview."""

    sweep: str
    preview: bool
    """Whether nothing was changed."""
    restored: int
    """Records that were restored. A record is a row of the swept table with the rows that were deleted with it."""
    tenants: int
    """The number of tenants with restored records."""
    rows: dict[str, int]
    """Restored rows, by table."""
    references: int
    """Archived references that ON DELETE SET NULL or SET DEFAULT had reset, and that were set back."""
    references_skipped: int
    """Archived references that were not set back, because their row was deleted or changed since."""
    conflicted: int
    """Records that stay in the archive."""
    conflicts: tuple[RestoreConflict, ...]
    """The first 100 conflicts."""
    stopped_partitions: int = 0
    """Unfinished partitions that were cancelled, so that they do not delete the restored rows."""
    warning: str | None = None
    related_sweeps: tuple[str, ...] = ()
    """Earlier sweeps of other policies whose archives may contain rows that refer to these, newest first."""


def stop_partitions(
    target: SweptDatabase, sweep: str, tenants: Collection[str] | None, policies: Collection[str], now: int
) -> int:
    """Cancel the unfinished partitions that could delete the restored rows, and return their number.

    Waits for their running batches. Raises :class:`Conflict` if a sweep may still gain partitions.
    """
    active_sweeps = sa.select(SWEEP.c.sweep).where(SWEEP.c.policy.in_(policies), SWEEP.c.cancelled_at.is_(None))
    archived_tenants = sa.select(ARCHIVE.c.tenant).where(*batch_conditions(sweep, tenants), ARCHIVE.c.records > 0)
    selected = sa.true() if tenants is None else PARTITION.c.tenant.in_(tenants)
    affected = sa.or_(sa.and_(PARTITION.c.sweep == sweep, selected), PARTITION.c.tenant.in_(archived_tenants))
    unfinished = PARTITION.c.sweep.in_(active_sweeps), PARTITION.c.result.is_(None), affected
    with target.write_transaction(lock_ms=LONG_LOCK_TIMEOUT_MS, statement_ms=LONG_TIMEOUT_MS) as db:
        if (starting_sweep := db.scalar(active_sweeps.where(SWEEP.c.admitted_at.is_(None)).limit(1))) is not None:
            hint = f"try again when it has started, or run: redrive sweep cancel {starting_sweep} --reason TEXT"
            raise Conflict(
                f"{starting_sweep} is starting, and could delete the restored rows", param="sweep", hint=hint
            )
        changes = {"result": PartitionResult.CANCELLED, "ended_at": now, "problem": f"stopped by a restore of {sweep}"}
        return db.execute(sa.update(PARTITION).where(*unfinished).values(**changes)).rowcount


class Restore:
    """One pass over a sweep's archive, latest batch first, with one transaction per batch.

    A preview does the same work and rolls each transaction back.
    """

    def __init__(
        self, target: SweptDatabase, policy: RetentionPolicy, sweep: str, options: RestoreOptions, *, preview: bool
    ) -> None:
        """Prepare to restore a sweep's archived rows. With ``preview``, each batch is rolled back."""
        self._target, self._sweep, self._preview = target, sweep, preview
        self._policy, self._options = policy, options
        self._totals, self._rows = Counter[str](), Counter[str]()
        """Counts for the report, and the number of restored rows by table."""
        self._tenants: set[str] = set()
        self._conflicts: list[RestoreConflict] = []
        self._previewed: set[Hashable] = set()
        """Keys of rows that a preview restored and rolled back. Later batches may still refer to them."""
        self._index = ArchiveIndex()

    def run(self, tenants: Collection[str] | None) -> RestoreReport:
        """Restore the records of some tenants, or of all."""
        with self._target.read_transaction() as db:
            schema = LiveSchema(db, self._policy, layouts(db, self._sweep, tenants), self._options)
            related_sweeps = self._related_sweeps(db, schema, tenants)
        for archive in batches(self._target, self._sweep, tenants):
            with self._transaction() as db:
                self._restore_batch(db, schema, archive)
        totals = self._totals
        return RestoreReport(
            self._sweep,
            self._preview,
            restored=totals["restored"],
            tenants=len(self._tenants),
            rows=dict(sorted(self._rows.items())),
            references=totals["references"],
            references_skipped=totals["resets"] - totals["references"],
            conflicted=totals["conflicted"],
            conflicts=tuple(self._conflicts),
            warning=STILL_EXPIRED if totals["restored"] else None,
            related_sweeps=related_sweeps,
        )

    def _related_sweeps(self, db: Connection, schema: LiveSchema, tenants: Collection[str] | None) -> tuple[str, ...]:
        """Return other policies' earlier sweeps that archived rows of tables which refer to the restored tables."""
        children = (lineage[-1].table for lineage in lineages(self._policy.children))
        referrers = set(map(last_name, (*schema.referrers, *children)))
        latest = db.scalar(sa.select(sa.func.max(ARCHIVE.c.number)).where(*batch_conditions(self._sweep, tenants)))
        sweeps = sa.select(ARCHIVE.c.sweep, ARCHIVE.c.swept_table).where(
            ARCHIVE.c.policy != self._policy.name,
            ARCHIVE.c.records > 0,
            ARCHIVE.c.number < (latest or 0),
            sa.true() if tenants is None else ARCHIVE.c.tenant.in_([*tenants, ALL_ROWS]),
        )
        sweeps = sweeps.group_by(*sweeps.selected_columns).order_by(sa.func.max(ARCHIVE.c.number).desc())
        return tuple(sweep for sweep, table in db.execute(sweeps) if last_name(table) in referrers)

    def _transaction(self) -> AbstractContextManager[Connection]:
        if self._preview:
            return self._target.dry_run_transaction()
        return self._target.write_transaction(
            lock_ms=LONG_LOCK_TIMEOUT_MS, statement_ms=LONG_TIMEOUT_MS, idle_ms=LONG_TIMEOUT_MS
        )

    def _restore_batch(self, db: Connection, schema: LiveSchema, archive: str) -> None:
        """Restore one archived batch and add it to the totals. Records with a conflict stay in the archive.

        A record is a row of the swept table together with the rows that were deleted or changed with it.
        """
        # The lock excludes erasure and other restores.
        header = db.execute(sa.select(ARCHIVE).where(ARCHIVE.c.id == archive).with_for_update()).one()
        use_exact_text(db)
        stored = StoredBatch(db, archive)
        parts = stored.load(stored.records)
        batch = BatchRestore(db, schema, header, parts, self._previewed, self._index)
        batch.run()
        restored_records = set(records_in(parts)) - set(batch.conflicts)
        if self._preview:
            self._previewed.update(schema.referable(part.of(restored_records) for part in parts))
        else:
            changes = {
                "restored": header.restored + len(restored_records),
                "held": min(header.held, len(batch.conflicts)),
            }
            stored.remove(restored_records, **changes)
        for part in parts:
            count = len(part.of(restored_records).rows)
            # These rows were not deleted, but had a foreign key reset.
            if not part.layout.deleted:
                self._totals["resets"] += count
            elif count:
                self._rows[part.layout.table] += count
        self._totals.update(
            restored=len(restored_records), conflicted=len(batch.conflicts), references=batch.references
        )
        if restored_records:
            self._tenants.add(header.tenant)
        for key, conflict in list(batch.conflicts.items())[: MAX_LISTED_CONFLICTS - len(self._conflicts)]:
            self._conflicts.append(RestoreConflict(header.tenant, record_text(key), *conflict))

"""Put archived rows back. A record is restored completely or stays in the archive, with the reason as a conflict."""

from collections import Counter
from collections.abc import Collection, Hashable, Iterable
from contextlib import nullcontext
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.errors import ConfigError, Conflict
from redrive.ledger.records import Record
from redrive.sweeps.archive_storage.archive_format import Layout, RecordKey, use_exact_text
from redrive.sweeps.archive_storage.archive_index import ArchiveIndex
from redrive.sweeps.archive_storage.archive_store import StoredBatch
from redrive.sweeps.archives.archive_report import batch_conditions, batches, layouts, record_text
from redrive.sweeps.catalog.links import lineages
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.catalog.table_resolution import check_resolved_tables
from redrive.sweeps.catalog.triggers import ApplicationTriggers, RestoreTrigger, TableWrite
from redrive.sweeps.checks.privileges import find_missing_privileges
from redrive.sweeps.database.archive_tables import ARCHIVE
from redrive.sweeps.database.tables import PARTITION, SWEEP
from redrive.sweeps.deletion.batch import PartitionResult
from redrive.sweeps.policies.policy import RetentionPolicy, last_name
from redrive.sweeps.policies.scope import ALL_ROWS
from redrive.sweeps.restores.moved_rows import with_current_tenant
from redrive.sweeps.restores.restore_batch import BatchRestore
from redrive.sweeps.restores.restore_conflicts import ConflictCause, ConflictKind
from redrive.sweeps.restores.restore_options import RestoreOptions
from redrive.sweeps.restores.restore_schema import LiveSchema
from redrive.sweeps.selection.target import (
    LONG_LOCK_TIMEOUT_MS,
    LONG_TIMEOUT_MS,
    RESTORE_IDLE_TIMEOUT_MS,
    SweptDatabase,
)

MAX_LISTED_CONFLICTS: Final = 100
"""Maximum number of conflicts that a report lists."""
STILL_EXPIRED: Final = (
    "restored rows are still expired, so the next sweep deletes them again; "
    "before it runs, correct or disable the policy and restart the workers, or place a legal hold"
)
_POLICY_CHANGED: Final = (
    "the policy has changed since this sweep; restart every worker that started before the change, because it "
    "will not sweep until then. To check what the new policy deletes, run: redrive sweep plan {policy}"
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
    ``table_dropped``, ``column_dropped``, ``column_added``, ``value_changed``, ``row_added``, ``rejected`` or
    ``erasure_requested``."""
    detail: str
    hint: str = ""
    """The action or option that resolves the conflict."""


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
    triggers: tuple[RestoreTrigger, ...] = ()
    """The application's triggers and rules that the restore fires or skips. If there are any, it requires a choice."""
    references_cleared: int = 0
    """ON DELETE SET NULL references of restored rows that became NULL, because their parent was deleted since."""


@dataclass
class RestoreTotals:
    """The outcome of restoring one or more batches."""

    counts: Counter[str] = field(default_factory=Counter)
    rows: Counter[str] = field(default_factory=Counter)
    """Restored rows, by table."""
    tenants: set[str] = field(default_factory=set)
    conflicts: list[RestoreConflict] = field(default_factory=list)

    def add(self, other: RestoreTotals) -> None:
        """Add another batch's outcome."""
        self.counts += other.counts
        self.rows += other.rows
        self.tenants |= other.tenants
        self.conflicts += other.conflicts[: MAX_LISTED_CONFLICTS - len(self.conflicts)]


def stop_partitions(
    target: SweptDatabase, sweep: str, tenants: Collection[str] | None, policies: Collection[str], now: int
) -> int:
    """Cancel the unfinished partitions that could delete the restored rows, and return their number.

    Waits for their running batches. Raises :class:`Conflict` if a sweep may still gain partitions.
    """
    active_sweeps = sa.select(SWEEP.c.sweep).where(SWEEP.c.policy.in_(policies), SWEEP.c.cancelled_at.is_(None))
    archived_tenants = sa.select(ARCHIVE.c.tenant).where(*batch_conditions(sweep, tenants), ARCHIVE.c.records > 0)
    selected = sa.true() if tenants is None else PARTITION.c.tenant.in_(tenants)
    affected = sa.or_(PARTITION.c.sweep == sweep, PARTITION.c.tenant.in_(archived_tenants))
    unfinished = PARTITION.c.sweep.in_(active_sweeps), PARTITION.c.result.is_(None), selected, affected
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
        self,
        db: Connection,
        policy: RetentionPolicy,
        sweep: str,
        tenants: Collection[str] | None,
        options: RestoreOptions,
        *,
        preview: bool,
    ) -> None:
        """Read the schema for a restore of some tenants, or of all. Raises an error if the options do not fit it."""
        self._policy, self._sweep, self._tenants, self._options = policy, sweep, tenants, options
        self._preview = preview
        catalog = SchemaCatalog(db)
        check_resolved_tables(catalog, policy)
        options.check(catalog)
        self._schema = LiveSchema(catalog, policy, [*map(options.current_layout, layouts(db, sweep, tenants))], options)
        self._triggers = self._checked_triggers(db, self._schema.layouts).fired
        if not options.allow_incomplete:
            tables = {layout.table for layout in self._schema.layouts if layout.deleted}
            deletions = [TableWrite(table=table, event="DELETE", columns=()) for table in tables]
            ApplicationTriggers(db, deletions).check_deletions(tables)
        self._related_sweeps = self._find_related_sweeps(db)
        swept_version = db.scalar(sa.select(SWEEP.c.policy_version).where(SWEEP.c.sweep == sweep))
        self.earlier_version: str | None = None if swept_version == policy.version else swept_version
        """The version of the policy that the sweep used, if the policy has changed since."""
        self._warning = _POLICY_CHANGED.format(policy=policy.name) if self.earlier_version else STILL_EXPIRED
        self._previewed: set[Hashable] = set()
        """Keys of rows that a preview restored and rolled back. Later batches may still refer to them."""
        self._index = ArchiveIndex()

    def deleting_policies(self) -> set[str]:
        """Return the policies whose sweeps could delete the restored rows."""
        tables = set(map(last_name, self._schema.columns))
        return {self._policy.name, *(peer.name for peer in self._policy.peers if last_name(peer.table) in tables)}

    def run(self, target: SweptDatabase) -> RestoreReport:
        """Restore every batch in its own transaction."""
        archives = batches(target, self._sweep, self._tenants)
        try:
            return self.report(self._transact(target, archive) for archive in archives)
        except sa.exc.ProgrammingError as exc:
            with target.read_transaction() as db:
                problems = find_missing_privileges(db, self._schema.privileges())
            if not problems:
                raise
            _, messages, grants = zip(*problems, strict=True)
            raise ConfigError(messages[0], param="cleanup", hint="; ".join(grants)) from exc

    def report(self, outcomes: Iterable[RestoreTotals]) -> RestoreReport:
        """Add up the results of :meth:`restore_batch`."""
        totals = RestoreTotals()
        for outcome in outcomes:
            totals.add(outcome)
        counts = totals.counts
        return RestoreReport(
            sweep=self._sweep,
            preview=self._preview,
            restored=counts["restored"],
            tenants=len(totals.tenants),
            rows=dict(sorted(totals.rows.items())),
            references=counts["references"],
            references_skipped=counts["resets"] - counts["references"],
            references_cleared=counts["cleared"],
            conflicted=counts["conflicted"],
            conflicts=tuple(totals.conflicts),
            warning=self._warning if counts["restored"] else None,
            related_sweeps=self._related_sweeps,
            triggers=self._triggers,
        )

    def _checked_triggers(self, db: Connection, layouts: Iterable[Layout]) -> ApplicationTriggers:
        triggers = ApplicationTriggers(db, self._schema.writes(layouts))
        triggers.check_choice(self._options.triggers or ("fire" if self._preview else None))
        return triggers

    def _find_related_sweeps(self, db: Connection) -> tuple[str, ...]:
        """Return other policies' earlier sweeps that archived rows of tables which refer to the restored tables."""
        children = (lineage[-1].table for lineage in lineages(self._policy.children))
        referrers, tenants = set(map(last_name, (*self._schema.referrers, *children))), self._tenants
        latest = db.scalar(sa.select(sa.func.max(ARCHIVE.c.number)).where(*batch_conditions(self._sweep, tenants)))
        sweeps = sa.select(ARCHIVE.c.sweep, ARCHIVE.c.swept_table).where(
            ARCHIVE.c.policy != self._policy.name,
            ARCHIVE.c.records > 0,
            ARCHIVE.c.number < (latest or 0),
            sa.true() if tenants is None else ARCHIVE.c.tenant.in_([*tenants, ALL_ROWS]),
        )
        sweeps = sweeps.group_by(*sweeps.selected_columns).order_by(sa.func.max(ARCHIVE.c.number).desc())
        return tuple(sweep for sweep, table in db.execute(sweeps) if last_name(table) in referrers)

    def _transact(self, target: SweptDatabase, archive: str) -> RestoreTotals:
        if self._preview:
            with target.dry_run_transaction() as db:
                return self.restore_batch(db, archive)
        restore = partial(self.restore_batch, archive=archive)
        if self._triggers and self._options.triggers == "skip":  # disabling them locks whole tables
            return target.write_with_retries(restore)
        return target.write_with_retries(restore, statement_ms=LONG_TIMEOUT_MS, idle_ms=RESTORE_IDLE_TIMEOUT_MS)

    def restore_batch(self, db: Connection, archive: str) -> RestoreTotals:
        """Restore one archived batch in the caller's transaction. Records with a conflict stay in the archive."""
        # The lock excludes erasure and other restores.
        header = db.execute(sa.select(ARCHIVE).where(ARCHIVE.c.id == archive).with_for_update()).one_or_none()
        totals = RestoreTotals()
        if header is None:
            return totals
        use_exact_text(db)
        stored = StoredBatch(db, archive)
        erasure = ConflictCause(header.swept_table, ConflictKind.ERASURE_REQUESTED, "a legal hold delayed its erasure")
        conflicts = dict.fromkeys(stored.records_at(header.pending_erasure), erasure)
        pages, skips = list(stored.pages(without=conflicts)), self._options.triggers == "skip"
        triggers = self._checked_triggers(db, (self._options.current_layout(part.layout) for part in stored.parts))
        restore_page = partial(self._restore_page, db, header, stored, totals, bool(triggers.fired) and not skips)
        with triggers.skipped() if skips else nullcontext():
            for page in pages:
                conflicts |= restore_page(page)
            orphans = [record for record, cause in conflicts.items() if cause.kind is ConflictKind.PARENT_MISSING]
            if orphans and pages[1:]:  # records of different pages may refer to each other
                conflicts |= restore_page(orphans)
        for record in stored.records:
            cause = conflicts[record]
            totals.conflicts.append(
                RestoreConflict(
                    tenant=header.tenant,
                    key=record_text(record),
                    table=cause.table,
                    kind=cause.kind,
                    detail=cause.detail,
                    hint=cause.hint,
                )
            )
        totals.counts["conflicted"] = len(totals.conflicts)
        return totals

    def _restore_page(
        self,
        db: Connection,
        header: Any,
        stored: StoredBatch,
        totals: RestoreTotals,
        fires_triggers: bool,
        records: list[RecordKey],
    ) -> dict[RecordKey, ConflictCause]:
        """Move records from the archive to their tables, add them to ``totals``, and return the conflicts."""
        parts = [self._options.current_part(db, part) for part in stored.load(records)]
        stored_keys = {record: record for record in records}
        if header.linked_tenants:
            columns = self._schema.tenant_columns
            parts, stored_keys = with_current_tenant(parts, columns, header.linked_tenants, header.tenant)
        page = BatchRestore(
            db, self._schema, header, parts, self._previewed, self._index, fires_triggers=fires_triggers
        )
        page.run()
        conflicts = {stored_keys[record]: cause for record, cause in page.conflicts.items()}
        if not (restored := set(stored_keys) - set(page.conflicts)):
            return conflicts
        held = min(header.held, len(stored.records) - len(restored))
        stored.remove(set(records) - set(conflicts), restored=ARCHIVE.c.restored + len(restored), held=held)
        page.relink_archived_rows()
        parts = [part.of(restored) for part in parts]
        if self._preview:
            self._previewed.update(self._schema.referable(parts))
        for part in parts:
            if part.layout.deleted:
                totals.rows[part.layout.table] += len(part.rows)
            else:
                totals.counts["resets"] += len(part.rows)
        cleared = sum(record in restored for _, record in page.cleared)
        totals.counts.update(restored=len(restored), references=page.references, cleared=cleared)
        totals.tenants.add(header.tenant)
        return conflicts

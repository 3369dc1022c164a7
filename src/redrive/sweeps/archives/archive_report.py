"""Read a sweep's archive: its totals, and its rows for export."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import ColumnElement, Connection

from redrive.errors import Conflict, NotFound
from redrive.ledger.records import Record, format_iso
from redrive.sweeps.archive_storage.archive_format import Layout, RecordKey
from redrive.sweeps.archive_storage.archive_store import (
    StoredBatch,
    check_upgraded,
    paginate_rows,
    read_entries,
    read_rows,
)
from redrive.sweeps.database.archive_tables import ARCHIVE, ARCHIVE_PART, OUTBOX, are_installed
from redrive.sweeps.database.identifiers import uuid_notations
from redrive.sweeps.database.tables import missing_columns
from redrive.sweeps.policies.scope import PERMANENT_TENANTS_HINT
from redrive.sweeps.selection.rows import key_text, row_key
from redrive.sweeps.selection.target import SweptDatabase, translate_errors

_PAGE_SIZE: Final = 1000


@dataclass(frozen=True, slots=True)
class ArchiveView(Record):
    """The state of a sweep's archive. A record is a row of the swept table with the rows that were deleted with it."""

    records: int = 0
    """Records that can still be restored."""
    held: int = 0
    """Records that a legal hold keeps in the archive after their undo period."""
    restored: int = 0
    erased: int = 0
    first_expires_at: int | None = None
    """When the undo period of the first remaining record ends."""
    expires_at: int | None = None
    """When the undo period of the last remaining record ends. Workers then erase it, unless it is held."""
    erased_at: int | None = None
    """When records were last erased."""
    pending_jobs: int = 0
    """``after_delete`` jobs that are in the outbox and not yet on the ledger."""
    held_by_other_tenants: int = 0
    """Held records that only other tenants' holds keep, because the policy does not set ``permanent_tenants``."""

    def describe(self) -> list[str]:
        """Return the lines that state when the sweep's data is finally erased."""
        lines = []
        if self.records > self.held and self.first_expires_at is not None and self.expires_at is not None:
            first, last = _format_minute(self.first_expires_at), _format_minute(self.expires_at)
            period = f"at {last}" if first == last else f"between {first} and {last}"
            lines.append(f"archived records: {self.records - self.held:,}, to be finally erased {period}")
        if self.held:
            lines.append(f"archived records kept by legal holds: {self.held:,}, to be finally erased on release")
        if self.held_by_other_tenants:
            lines.append(f"of those, kept by a hold on another tenant or parent: {self.held_by_other_tenants:,}")
            lines.append(PERMANENT_TENANTS_HINT)
        if self.erased_at is not None:
            lines.append(f"finally erased records: {self.erased:,}, the last at {_format_minute(self.erased_at)}")
        if self.restored:
            lines.append(f"restored records: {self.restored:,}")
        if self.pending_jobs:
            lines.append(f"after_delete jobs waiting for a worker with their handler: {self.pending_jobs:,}")
        return lines


def batch_conditions(sweep: str, tenants: Collection[str] | None) -> list[ColumnElement[bool]]:
    """Return the conditions that select a sweep's archived batches, for some tenants or for all."""
    return [ARCHIVE.c.sweep == sweep, sa.true() if tenants is None else ARCHIVE.c.tenant.in_(tenants)]


def summary(db: Connection, sweep: str, tenants: Collection[str] | None = None) -> ArchiveView | None:
    """Count the records that a sweep (one run of a cleanup policy) archived, and its pending ``after_delete`` jobs.

    Returns None if it has neither.
    """
    if not are_installed(db):
        return None
    batch = ARCHIVE.c
    counts = [sa.cast(sa.func.sum(batch[name]), sa.BigInteger) for name in ("records", "held", "restored", "erased")]
    expiry = sa.case((batch.records > 0, batch.expires_at))
    times = sa.func.min(expiry), sa.func.max(expiry), sa.func.max(batch.erased_at)
    totals: Sequence[Any] = db.execute(sa.select(*counts, *times).where(*batch_conditions(sweep, tenants))).one()
    jobs = int(db.scalar(sa.select(sa.func.sum(OUTBOX.c.jobs)).where(OUTBOX.c.sweep == sweep)) or 0)
    if totals[0] is None:
        return ArchiveView(pending_jobs=jobs) if jobs else None
    view = replace(ArchiveView(*totals), pending_jobs=jobs)
    if not view.held or missing_columns(db, [ARCHIVE]):
        return view
    # A restore or an extension lowers only ``held``.
    by_others = sa.case((batch.held_by_other_tenants > batch.held, batch.held), else_=batch.held_by_other_tenants)
    count = db.scalar(sa.select(sa.func.sum(by_others)).where(*batch_conditions(sweep, tenants)))
    return replace(view, held_by_other_tenants=int(count or 0))


def stored_tenant(db: Connection, sweep: str, tenant: str) -> str:
    """Return a tenant as a sweep's archive writes it, which for a UUID may be another notation."""
    query = sa.select(ARCHIVE.c.tenant).where(*batch_conditions(sweep, {tenant, *uuid_notations(tenant)})).distinct()
    stored = db.scalars(query).all() if are_installed(db) else ()
    return stored[0] if len(stored) == 1 else tenant


def require_archive(db: Connection, sweep: str, tenants: Collection[str] | None) -> None:
    """Raise an error if a sweep never archived any rows of the tenants, or if they have all been erased."""
    has_records = sa.exists().where(*batch_conditions(sweep, tenants), ARCHIVE.c.records + ARCHIVE.c.restored > 0)
    if check_upgraded(db) and db.scalar(sa.select(has_records)):
        return
    sweep_totals = summary(db, sweep)
    if sweep_totals is None or not sweep_totals.records + sweep_totals.restored + sweep_totals.erased:
        hint = 'only rows that were deleted while the policy had an option such as archive = "30d" can be restored'
        raise Conflict(f"{sweep} has archived no rows", param="sweep", hint=hint)
    tenant_totals = summary(db, sweep, tenants) or ArchiveView()
    if tenant_totals.erased_at is not None:
        raise Conflict(f"the archive of {sweep} was erased at {format_iso(tenant_totals.erased_at)}", param="sweep")
    message = f"{sweep} has archived no rows of tenant {', '.join(sorted(tenants or ()))}"
    hint = f"use the new key of a moved tenant; to list the sweep's tenants, run: redrive sweep report {sweep}"
    raise NotFound(message, param="tenant", hint=hint)


def layouts(db: Connection, sweep: str, tenants: Collection[str] | None) -> list[Layout]:
    """Return the distinct layouts (table name, columns and column types) of a sweep's archived rows."""
    query = sa.select(ARCHIVE_PART.c.layout).join(ARCHIVE, ARCHIVE.c.id == ARCHIVE_PART.c.archive)
    return list(map(Layout.loads, db.scalars(query.where(*batch_conditions(sweep, tenants)).distinct())))


def batches(target: SweptDatabase, sweep: str, tenants: Collection[str] | None) -> Iterator[str]:
    """Yield the IDs of a sweep's archived batches that still have records, latest first."""
    base_query = sa.select(ARCHIVE.c.number, ARCHIVE.c.id).where(
        *batch_conditions(sweep, tenants), ARCHIVE.c.records > 0
    )
    query = base_query = base_query.order_by(ARCHIVE.c.number.desc()).limit(_PAGE_SIZE)
    while True:
        with translate_errors(), target.read_transaction() as db:
            page = db.execute(query).all()
        if not page:
            return
        yield from (archive for _, archive in page)
        query = base_query.where(ARCHIVE.c.number < page[-1].number)


def export(target: SweptDatabase, sweep: str, tenants: Collection[str] | None) -> Iterator[dict[str, Any]]:
    """Yield one JSON object for each archived row, holding one page of rows in memory at a time."""
    for archive in batches(target, sweep, tenants):
        with translate_errors(), target.read_transaction() as db:
            header = db.execute(sa.select(ARCHIVE).where(ARCHIVE.c.id == archive)).one()
            parts = {part: read_entries(db, part) for part in reversed(StoredBatch(db, archive).parts)}
        common = {"sweep": sweep, "tenant": header.tenant, "expires_at": format_iso(header.expires_at)}
        for part, entries in parts.items():
            source = {"table": part.layout.table, "change": "deleted" if part.layout.deleted else "reset"}
            for page in paginate_rows(entries):
                # No transaction stays open while the caller consumes the rows.
                with translate_errors(), target.read_transaction() as db:
                    rows = read_rows(db, part, page)
                for number, row in rows.items():
                    record = record_text(entries[number].key)
                    yield {**common, "record": record, **source, "row": part.layout.document(row)}


def _format_minute(at: int) -> str:
    return f"{format_iso(at)[:16]}Z"


def record_text(record: RecordKey) -> str:
    """Format a record's key as receipts do."""
    return key_text(row_key(record))

"""Erase archived records when their undo period ends, unless a legal hold has been placed on them since.

As in a batch, safety depends on the order of statements: acquire the guard, evaluate the holds, erase.
"""

from __future__ import annotations

from typing import Any, Final

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.cleanup import outbox
from redrive.cleanup.archive_format import (
    records_in,
    use_exact_text,
)
from redrive.cleanup.archive_holds import ArchiveHolds
from redrive.cleanup.archive_index import ArchiveIndex
from redrive.cleanup.archive_store import StoredBatch
from redrive.cleanup.archive_tables import ARCHIVE
from redrive.cleanup.claims import claim, next_due
from redrive.cleanup.guard import hold_version, share_guard
from redrive.cleanup.policy import AfterDelete, RetentionPolicy
from redrive.cleanup.rows import Rows
from redrive.cleanup.tables import own_time
from redrive.cleanup.target import SweptDatabase
from redrive.domain.units import HOUR

RECHECK_US: Final = HOUR
"""The interval at which held records are examined again."""


def erase_next(target: SweptDatabase, policy: RetentionPolicy, index: ArchiveIndex) -> bool:
    """Erase the unheld records of one expired batch. Returns whether there was such a batch.

    Raises :class:`ConfigError` and erases nothing if the policy's holds cannot be evaluated.
    """
    with target.read_transaction() as db:
        if db.scalar(next_due(db, ARCHIVE, [policy.name])) is None:
            return False
    # The claim commits separately, so that a batch that keeps failing does not stay first in line.
    with target.write_transaction() as db:
        claimed = claim(db, ARCHIVE, [policy.name])
    if claimed is None:
        return False
    rows = target.checked_rows(policy)
    with target.write_transaction(lock_ms=policy.lock_timeout, statement_ms=policy.statement_timeout) as db:
        archive = db.execute(sa.select(ARCHIVE).where(ARCHIVE.c.id == claimed.id).with_for_update()).one()
        _erase(db, rows, archive, index)
    return True


def _erase(db: Connection, rows: Rows, archive: Any, index: ArchiveIndex) -> None:
    """Erase a batch's archived records that have no legal hold, and add their ``after_delete`` jobs.

    Records under a legal hold stay in the archive and are checked again later.
    """
    if not archive.records:
        return
    # Wait for uncommitted legal holds, and block new ones until this transaction commits.
    share_guard(db, archive.sweep, archive.tenant)
    for guard in rows.graph.guards:
        hold_version(db, guard, archive.tenant)  # raises an error if the guard is not installed
    use_exact_text(db)
    batch = StoredBatch(db, archive.id)
    parts = batch.load(batch.records)
    held_records = ArchiveHolds(db, rows, archive, parts, index).held_records()
    expired_records = set(records_in(parts)) - held_records
    origin = {name: getattr(archive, name) for name in ("policy", "sweep", "tenant")}
    for job in archive.after_delete or ():
        outbox.add(db, origin, AfterDelete(**job), (part.of(expired_records) for part in parts))
    now = own_time(db)
    erasure_changes = {"erased": archive.erased + len(expired_records), "erased_at": now} if expired_records else {}
    batch.remove(expired_records, held=len(held_records), due_at=now + RECHECK_US, **erasure_changes)

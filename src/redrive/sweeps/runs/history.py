"""Delete the records of sweeps that are older than their policy's ``history``."""

import json
from typing import Any

import sqlalchemy as sa
from sqlalchemy import Connection

from redrive.errors import InvalidInput
from redrive.ledger.base import Ledger
from redrive.ledger.limits.pauses import SYSTEM_ACTOR
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.times import format_span
from redrive.sweeps.catalog.policy_records import check_holds_recorded
from redrive.sweeps.database.archive_tables import ARCHIVE, OUTBOX
from redrive.sweeps.database.guard import admit_alone
from redrive.sweeps.database.tables import PARTITION, RECEIPT, SWEEP, check_installed, own_time
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.reports.report import latest_complete
from redrive.sweeps.selection.target import LONG_LOCK_TIMEOUT_MS, SweptDatabase


def delete_oldest_sweep(target: SweptDatabase, policy: RetentionPolicy, ledger: Ledger) -> bool:
    """Delete one expired sweep with its partitions and receipts, in one transaction. Return whether there was one."""
    with target.read_transaction() as db:
        check_installed(db)
        check_holds_recorded(db)  # until then, earlier sweeps may be the only record of a legal hold
        sweep = db.scalar(_expired_sweeps(db, policy).order_by(SWEEP.c.due_at).limit(1))
        if sweep is None:
            return False
        deleted_rows = db.scalar(sa.select(sa.func.sum(PARTITION.c.deleted)).where(PARTITION.c.sweep == sweep))
    # The ledger may be another database. Write to it first, so that no deletion lacks its audit entry.
    entry = ("sweep.delete_history", f"sweep {sweep}", None, None, json.dumps({"deleted": int(deleted_rows or 0)}))
    ledger.transact_sync(lambda tx, now: append_audit(tx, now, SYSTEM_ACTOR, *entry))
    with target.write_transaction(statement_ms=LONG_LOCK_TIMEOUT_MS) as db:
        admit_alone(db, sweep)  # as a resume does
        if db.scalar(_expired_sweeps(db, policy).where(SWEEP.c.sweep == sweep)) is not None:
            for table in (*([ARCHIVE] if _has_archived(db, policy) else []), RECEIPT, PARTITION, SWEEP):
                db.execute(sa.delete(table).where(table.c.sweep == sweep))
    return True


def check_within_history(db: Connection, policy: RetentionPolicy, due_at: int) -> None:
    """Raise :class:`InvalidInput` if a new sweep could have a deleted one's ID, whose jobs would not run again."""
    if policy.history_us is not None and due_at < own_time(db) - policy.history_us:
        message = f"the sweep's time is older than the history of {policy.name}, {format_span(policy.history_us)}"
        raise InvalidInput(message, param="at", hint="use a later time, or omit it")


def _expired_sweeps(db: Connection, policy: RetentionPolicy) -> sa.Select[Any]:
    """Select the sweeps that stopped before the period, and that no archive, job or metric needs."""
    assert policy.history_us is not None
    cutoff_at, columns = own_time(db) - policy.history_us, PARTITION.c
    can_run = sa.and_(SWEEP.c.cancelled_at.is_(None), columns.result.is_(None), columns.problem.is_(None))
    is_active = sa.exists().where(columns.sweep == SWEEP.c.sweep, can_run | (columns.ended_at >= cutoff_at))
    latest_due_at = sa.select(sa.func.max(SWEEP.c.due_at)).where(SWEEP.c.policy == policy.name)
    query = sa.select(SWEEP.c.sweep).where(
        SWEEP.c.policy == policy.name,
        SWEEP.c.due_at < min(cutoff_at, db.scalar(latest_due_at) or 0),
        sa.func.coalesce(SWEEP.c.cancelled_at, SWEEP.c.admitted_at) < cutoff_at,
        ~is_active,
    )
    if (complete := latest_complete(db, policy.name)) is not None:
        query = query.where(SWEEP.c.sweep != complete.sweep)
    # A new sweep is compared with the last one that started, to decide whether it needs confirmation.
    if (started_due_at := db.scalar(latest_due_at.where(SWEEP.c.admitted_at.is_not(None)))) is not None:
        query = query.where(SWEEP.c.due_at != started_due_at)
    if _has_archived(db, policy):
        has_records = sa.exists().where(ARCHIVE.c.sweep == SWEEP.c.sweep, ARCHIVE.c.records > 0)
        query = query.where(~has_records, ~sa.exists().where(OUTBOX.c.sweep == SWEEP.c.sweep))
    return query


def _has_archived(db: Connection, policy: RetentionPolicy) -> bool:
    """Return whether a sweep of the policy used the archive's tables. Otherwise the role may lack access to them."""
    uses_archive = SWEEP.c.subject.contains(" archive ") | SWEEP.c.subject.contains(" after_delete ")
    return bool(db.scalar(sa.select(sa.exists().where(SWEEP.c.policy == policy.name, uses_archive))))

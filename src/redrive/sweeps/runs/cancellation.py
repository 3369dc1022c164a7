"""State changes that cancel and resume a sweep."""

from collections.abc import Callable
from typing import Any

import sqlalchemy as sa

from redrive.errors import Conflict
from redrive.sweeps.database.guard import admit_alone, stop_batches
from redrive.sweeps.database.tables import PARTITION, SWEEP
from redrive.sweeps.deletion.batch import AWAITS_CONFIRMATION, RESUMABLE, PartitionResult
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.reports.report import build_sweep_view, load_sweep
from redrive.sweeps.runs.admission import CHUNK_SIZE, SweepPartition
from redrive.sweeps.selection.target import LONG_LOCK_TIMEOUT_MS, SweptDatabase


def cancel_sweep(target: SweptDatabase, sweep: str, reason: str, actor: str, now: Callable[[], int]) -> None:
    """Mark a sweep as cancelled once its running batches end. Raises :class:`Conflict` if it has already stopped."""
    with target.write_transaction(lock_ms=LONG_LOCK_TIMEOUT_MS) as db:
        stop_batches(db, sweep)
        row = load_sweep(db, sweep)
        if row.cancelled_by is not None:
            raise Conflict(f"{sweep} is already cancelled", param="sweep")
        if (view := build_sweep_view(db, row)).ended_at is not None and not view.awaits_confirmation:
            raise Conflict(f"{sweep} has ended: there is nothing left to cancel", param="sweep")
        cancellation = {"cancelled_at": now(), "cancelled_by": str(actor), "cancelled_why": reason}
        db.execute(sa.update(SWEEP).where(SWEEP.c.sweep == sweep).values(**cancellation))


def check_resumable(db: sa.Connection, policy: RetentionPolicy, sweep: Any) -> None:
    """Raise :class:`Conflict` if resuming would give cancelled work to the workers that have an outdated policy."""
    if policy.may_do(sweep.subject):
        return
    stopped_by_restore = sa.exists().where(
        PARTITION.c.sweep == sweep.sweep, PARTITION.c.result == PartitionResult.CANCELLED
    )
    if sweep.cancelled_at is not None or db.scalar(sa.select(stopped_by_restore)):
        hint = f"restart the workers, and start a new sweep: redrive sweep run {policy.name}"
        raise Conflict(f"the policy has changed since {sweep.sweep} began", param="sweep", hint=hint)


def reopen_sweep(target: SweptDatabase, sweep: str, *, only_unconfirmed: bool = False) -> None:
    """Reset a sweep's cancelled and disabled partitions, and mark the sweep for readmission."""
    last_number: int | None = 0
    while last_number is not None:  # one transaction per page, because each blocks other writers on SQLite
        with target.write_transaction(lock_ms=LONG_LOCK_TIMEOUT_MS) as db:
            admit_alone(db, sweep)
            stop_batches(db, sweep)
            row = load_sweep(db, sweep)
            if only_unconfirmed and row.cancelled_at is not None:  # cancelled since the confirmation
                return
            last_number = _reopen_partitions(db, row, last_number, only_unconfirmed)


def _reopen_partitions(db: sa.Connection, sweep: Any, last_number: int, only_unconfirmed: bool) -> int | None:
    """Reset the next page of cancelled or disabled partitions to run as new jobs, and return the last one's number.

    If none follow ``last_number``, mark the sweep for readmission and return None.
    """
    columns = PARTITION.c
    stopped = sa.select(*columns["delivery", "number", "round", "tenant", "bounds"]).where(
        columns.sweep == sweep.sweep,
        columns.result.in_(RESUMABLE),
        AWAITS_CONFIRMATION if only_unconfirmed else sa.true(),
        columns.number > last_number,
    )
    partitions = db.execute(stopped.order_by(columns.number).limit(CHUNK_SIZE)).all()
    for delivery, number, round_, tenant, bounds in partitions:
        next_round = SweepPartition(sweep.policy, sweep.sweep, number, round_ + 1, tenant, bounds.get("key"))
        changes = {"delivery": next_round.delivery, "round": next_round.round, "fence": 0}
        changes |= dict.fromkeys(("result", "ended_at", "differs_at", "problem"))
        db.execute(sa.update(PARTITION).where(columns.delivery == delivery).values(**changes))
    if partitions:
        return int(partitions[-1].number)
    is_open = columns.sweep == sweep.sweep, columns.result.is_(None)
    first_open = db.scalar(sa.select(sa.func.min(columns.number)).where(*is_open))
    if first_open or sweep.cancelled_at is not None:
        cleared = dict.fromkeys(("cancelled_at", "cancelled_by", "cancelled_why", "admitted_at"))
        queued = {"queued": first_open - 1} if first_open else {}
        db.execute(sa.update(SWEEP).where(SWEEP.c.sweep == sweep.sweep).values(**cleared, **queued))
    return None

"""Find a sweep that makes no progress, whatever the cause."""

from __future__ import annotations

from itertools import islice
from typing import Any, Final

import sqlalchemy as sa

from redrive.cleanup.database.tables import PARTITION, RECEIPT, SWEEP
from redrive.cleanup.policies.policy import RetentionPolicy
from redrive.cleanup.policies.scope import ledger_tenant
from redrive.cleanup.reports.report import latest_complete
from redrive.domain.gates import Gate, GateKind
from redrive.domain.units import SECOND
from redrive.errors import NotFound
from redrive.ledger.base import Ledger
from redrive.ledger.limits.gates import delivery_scopes
from redrive.ledger.limits.pauses import paused_scopes
from redrive.ledger.queries import timeline
from redrive.ledger.tx import Tx

_IDLE_US: Final = 90 * SECOND
_MAX_EXAMINED: Final = 20


def find_stalled_sweep(db: sa.Connection, ledger: Ledger, policy: RetentionPolicy, since_at: int) -> str | None:
    """Return the oldest unfinished sweep since ``since_at``, if it is idle although a partition should progress.

    Judging the oldest keeps a frequent schedule from hiding a stall.
    """
    now, complete = ledger.estimate(), latest_complete(db, policy.name, since_at)
    sweeps = sa.select(SWEEP).where(
        SWEEP.c.policy == policy.name,
        SWEEP.c.due_at >= (since_at if complete is None else complete.due_at),
        SWEEP.c.cancelled_at.is_(None),
        sa.exists().where(PARTITION.c.sweep == SWEEP.c.sweep, PARTITION.c.result.is_(None)),
    )
    sweep = db.execute(sweeps.order_by(SWEEP.c.due_at).limit(1)).first()
    idle_since_at = now - _IDLE_US - (policy.rate.interval_ns // 1000 if policy.rate else 0)
    if sweep is None or _has_progressed(db, sweep, idle_since_at):
        return None
    columns = PARTITION.c
    unfinished = sa.select(columns.delivery, columns.tenant).where(
        columns.sweep == sweep.sweep, columns.result.is_(None)
    )
    partitions = db.execute(unfinished.order_by(columns.problem.is_(None), columns.number)).all()

    def is_stalled(tx: Tx) -> bool:
        paused = paused_scopes(tx, now)
        unpaused = (row for row in partitions if Gate(GateKind.TENANT, ledger_tenant(row.tenant)) not in paused)
        return not all(_may_wait(tx, now, row.delivery, paused) for row in islice(unpaused, _MAX_EXAMINED))

    return sweep.sweep if ledger.read_sync(is_stalled) else None


def _has_progressed(db: sa.Connection, sweep: Any, since_at: int) -> bool:
    has_finished = sa.exists().where(PARTITION.c.sweep == sweep.sweep, PARTITION.c.ended_at > since_at)
    has_deleted = sa.exists().where(RECEIPT.c.sweep == sweep.sweep, RECEIPT.c.at > since_at)
    return bool((sweep.admitted_at or sweep.began_at) > since_at or db.scalar(sa.select(has_finished | has_deleted)))


def _may_wait(tx: Tx, now: int, delivery: str, paused: set[Gate]) -> bool:
    """Return whether an operator has stopped a partition, or it is queued. Health reports judge the queue itself."""
    try:
        job = timeline.load_delivery(tx, timeline.resolve_seq(tx, delivery))
    except NotFound:
        return False
    if job.hold == "operator" or not paused.isdisjoint(delivery_scopes(tx, job.handler, job.destination, job.tenant)):
        return True
    has_failed, is_untried = job.attempt > 0, not job.fence
    return job.disposition == "waiting" and not has_failed and (is_untried or job.available_at <= now - _IDLE_US)

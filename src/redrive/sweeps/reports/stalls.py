"""Find a sweep that makes no progress, whatever the cause."""

from collections.abc import Sequence
from itertools import batched
from typing import Any, Final, NamedTuple

import sqlalchemy as sa

from redrive.domain.delivery import Disposition, HoldReason
from redrive.domain.identity import from_text
from redrive.domain.limits import Gate, GateKind
from redrive.domain.units import SECOND
from redrive.ledger.base import Ledger
from redrive.ledger.limits.limit_scopes import delivery_scopes
from redrive.ledger.limits.pauses import paused_scopes
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tx import Tx, int_array
from redrive.sweeps.database.tables import PARTITION, RECEIPT, SWEEP
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.policies.scope import ledger_tenant
from redrive.sweeps.reports.report import latest_complete, unfinished_partitions

_IDLE_US: Final = 90 * SECOND
_PAGE_SIZE: Final = 1000


class _PartitionJob(NamedTuple):
    handler: str
    destination: str
    tenant: str
    disposition: int
    hold: int
    attempt: int
    fence: int
    available_at: int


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
    partitions = db.execute(unfinished_partitions(sweep.sweep)).all()

    def is_stalled(tx: Tx) -> bool:
        prefer_index_scans(tx)
        paused = paused_scopes(tx, now)
        unpaused = [
            row.delivery for row in partitions if Gate(GateKind.TENANT, ledger_tenant(row.tenant)) not in paused
        ]
        pages = batched(unpaused, _PAGE_SIZE)
        return not all(_all_may_wait(tx, now, page, paused) for page in pages)

    return sweep.sweep if ledger.read_sync(is_stalled) else None


def _has_progressed(db: sa.Connection, sweep: Any, since_at: int) -> bool:
    has_finished = sa.exists().where(PARTITION.c.sweep == sweep.sweep, PARTITION.c.ended_at > since_at)
    has_deleted = sa.exists().where(RECEIPT.c.sweep == sweep.sweep, RECEIPT.c.at > since_at)
    return bool((sweep.admitted_at or sweep.began_at) > since_at or db.scalar(sa.select(has_finished | has_deleted)))


def _all_may_wait(tx: Tx, now: int, deliveries: Sequence[str], paused: set[Gate]) -> bool:
    """Return whether each partition is stopped by an operator, or queued. Health reports judge the queue itself."""
    raw_ids = b"".join(from_text("dlv", delivery) for delivery in deliveries)
    seqs = int_array(tx, (seq for (seq,) in tx.rows(sql("identities_among"), (raw_ids,))))
    jobs = list(map(_PartitionJob._make, tx.rows(sql("partition_jobs"), (seqs,))))
    return len(jobs) == len(deliveries) and all(_may_wait(tx, now, job, paused) for job in jobs)


def _may_wait(tx: Tx, now: int, job: _PartitionJob, paused: set[Gate]) -> bool:
    scopes = delivery_scopes(tx, job.handler, job.destination, job.tenant)
    if job.hold == HoldReason.OPERATOR or not paused.isdisjoint(scopes):
        return True
    is_queued = job.disposition == Disposition.WAITING and not job.attempt
    return is_queued and (not job.fence or job.available_at <= now - _IDLE_US)

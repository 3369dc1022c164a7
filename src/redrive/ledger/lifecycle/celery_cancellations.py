"""Revoke Celery's tasks, and pass the cancellation of a task's job on to Celery's code.

A job that needs this names Celery's failure callback in its own options. When it is cancelled or discarded, a trigger
copies its payload to a ``cancelled`` row, and makes its expiry check due, so that the reaper finds it.
"""

import logging
from typing import Final

from redrive.domain.delivery import Disposition, NewDelivery
from redrive.domain.identity import derive_id
from redrive.domain.job_options import JobOptions
from redrive.domain.policy import JOBS, OnUnknown, Policy
from redrive.errors import RedriveError
from redrive.ledger.lifecycle.cancel import LockedDelivery, cancel, lock_deliveries
from redrive.ledger.statements import sql
from redrive.ledger.tables.celery_states import find_jobs, find_state, find_task, put_state
from redrive.ledger.tables.pools import pool_of
from redrive.ledger.tx import Tx

REVOKED_HANDLER: Final = "redrive.celery.revoked"
WORKFLOW_POLICY: Final = JOBS.overlay(Policy(max_age="30d", on_unknown=OnUnknown.RETRY))
"""The policy of the jobs that advance a workflow. Their writes commit with their outcomes, so they can be repeated."""
_log = logging.getLogger("redrive.ledger")


def run_name(seq: int, generation: int) -> str:
    """Return the name under which a ``revoked`` row lists a job. A replay of the job has another name."""
    return f"{seq}/{generation}"


def revoke_task(tx: Tx, now: int, task_id: str, signal: int | None, is_unsent: bool) -> None:
    """Cancel a task's waiting jobs and, if there is a ``signal`` to terminate them with, its running jobs.

    A ``revoked`` row lists the jobs that may still retry, or send the task again. It is empty for an unsent task.
    """
    jobs, tenants = _lock_jobs(tx, task_id)
    _, row = find_task(tx, task_id)
    runs_on_old_broker = is_unsent and row is not None and row.status not in ("PENDING", "RETRY")  # it keeps its state
    waiting = [job for job in jobs if job.disposition == Disposition.WAITING]
    terminated = [job for job in jobs if job.disposition == Disposition.LEASED and signal]
    if (cancelled := waiting + terminated) and not runs_on_old_broker:
        cancel(tx, now, cancelled, "celery", "revoked")
        if len(jobs) > 1:  # the task's state may follow a job that has finished
            put_state(tx, now, task_id, "job", "", tenants[cancelled[-1].seq], cancelled[-1].seq)
    for job in terminated:
        put_state(tx, now, str(job.seq), "signal", "", tenants[job.seq], job.seq, str(signal))
    continuing = [job for job in jobs if job.disposition in (Disposition.LEASED, Disposition.NO_OP)]
    if continuing or (jobs and is_unsent):
        runs = "" if is_unsent else " ".join(run_name(job.seq, job.generation) for job in continuing)
        put_state(tx, now, task_id, "revoked", "", tenants[jobs[-1].seq], jobs[-1].seq, runs)


def _lock_jobs(tx: Tx, task_id: str) -> tuple[list[LockedDelivery], dict[int, str]]:
    """Lock a task's jobs, oldest first, and also return the tenant of each seq.

    While this waits for a lock, that job can send the task again and finish.
    """
    jobs, tenants = list[LockedDelivery](), dict[int, str]()
    while added := {seq: tenant for seq, tenant, _ in find_jobs(tx, task_id) if seq not in tenants}:
        jobs += lock_deliveries(tx, added)
        tenants |= added
    return jobs, tenants


def find_signal(tx: Tx, seq: int) -> int | None:
    """Return the signal with which ``revoke`` terminates a job, or None if it has not cancelled the running job."""
    row = find_state(tx, str(seq), "signal")
    return None if row is None else int(row.status)


def enqueue_revoked(tx: Tx, now: int, seq: int) -> None:
    """Enqueue the job that runs Celery's code for a cancelled or discarded job, unless a correction continues it."""
    assert tx.ledger is not None
    for job_id, tenant, content_type, text, digest in tx.rows(sql("celery_cancellation_take"), (seq,)):
        if not tx.rows(sql("successor_id"), (job_id, tenant)):
            payload, own_id = text.encode(), derive_id("celery_revoked", bytes(job_id), now)
            job = NewDelivery(
                own_id, REVOKED_HANDLER, tenant, "", WORKFLOW_POLICY, bytes(digest), payload, content_type
            ).with_options(JobOptions(pool=pool_of(tx, seq)))
            try:
                with tx.savepoint():
                    tx.ledger.accept_own(tx, now, [job._replace(parent=bytes(job_id))])
            except Exception as exc:  # one rejected job must not stop the reaper
                if not (isinstance(exc, RedriveError) or tx.refused(exc)):
                    raise
                _log.error("cannot pass the cancellation of delivery %d on to Celery: %s", seq, exc)
            if tx.ledger.announce not in tx.after_commit:
                tx.after_commit.append(tx.ledger.announce)

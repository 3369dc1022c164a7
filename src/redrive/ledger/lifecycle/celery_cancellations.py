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
from redrive.ledger.lifecycle.cancel import cancel, lock_deliveries
from redrive.ledger.statements import sql
from redrive.ledger.tables.celery_states import find_task, put_state
from redrive.ledger.tables.pools import pool_of
from redrive.ledger.tx import Tx

REVOKED_HANDLER: Final = "redrive.celery.revoked"
WORKFLOW_POLICY: Final = JOBS.overlay(Policy(max_age="30d", on_unknown=OnUnknown.RETRY))
"""The policy of the jobs that advance a workflow. Their writes commit with their outcomes, so they can be repeated."""
_log = logging.getLogger("redrive.ledger")


def revoke_task(tx: Tx, now: int, task_id: str, terminate: bool, is_unsent: bool) -> None:
    """Cancel a task's job, unless it is running without ``terminate``. A ``revoked`` row stops its later runs."""
    job, row = find_task(tx, task_id)
    runs_on_old_broker = is_unsent and row is not None and row.status not in ("PENDING", "RETRY")  # it keeps its state
    for state in lock_deliveries(tx, [job.seq] if job else []):
        assert job is not None
        if (terminate or state.disposition == Disposition.WAITING) and not runs_on_old_broker:
            cancel(tx, now, [state], "celery", "revoked")
        if is_unsent or state.disposition in (Disposition.LEASED, Disposition.NO_OP):  # it may retry or be replaced
            run = "" if is_unsent else f"{state.seq}/{state.generation}"
            put_state(tx, now, task_id, "revoked", "", job.tenant, job.seq, run)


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

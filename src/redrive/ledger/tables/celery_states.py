"""The states of Celery's tasks and workflows that a job cannot hold. Rows are found by a task's or group's ID."""

from collections.abc import Collection
from typing import Any, NamedTuple

from redrive.domain.identity import derive_id
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx, int_array


class CeleryState(NamedTuple):
    """A row of ``celery_state``, without its ID."""

    kind: str
    """``task`` (its state), ``retry`` (its next message), ``job`` (its latest job, in ``seq``), ``repeat`` (each job
    after its first), ``revoked``, ``signal`` (whose ID is the seq of the job to terminate) or ``group``."""
    part: str
    tenant: str
    seq: int | None
    """The job with which the row is erased and deleted. Without one, ledger retention deletes the row by its age."""
    status: str = ""
    value: str | None = None
    """JSON, which is encrypted like a result if it is sensitive. None once it is erased."""


class CeleryJob(NamedTuple):
    """The latest job of a Celery task."""

    seq: int
    delivery_id: bytes
    tenant: str
    content_type: str
    disposition: int
    last_category: str | None
    result: str | None
    omitted: str | None
    """The reason that the job's result is not stored."""
    ended_at: int | None


def stored_id(celery_id: str) -> bytes:
    """Return the ID of a task's or group's rows, which is also the delivery ID of a task's first job."""
    return derive_id("celery", str(celery_id))


def find_task(tx: Tx, task_id: str) -> tuple[CeleryJob | None, CeleryState | None]:
    """Return a task's latest job and its stored state, with one statement."""
    (row,) = tx.rows(sql("celery_task_find"), (stored_id(task_id),))
    job, state = row[: len(CeleryJob._fields)], row[len(CeleryJob._fields) :]
    return None if job[0] is None else CeleryJob._make(job), None if state[0] is None else CeleryState._make(state)


def find_jobs(tx: Tx, task_id: str, tenants: Collection[str] | None = None) -> list[tuple[int, str, str]]:
    """Return the seq, tenant and handler of each job of a task, newest first. None stands for all tenants."""
    rows = tx.rows(sql("celery_task_jobs"), (stored_id(task_id),))
    return [(seq, tenant, handler) for seq, tenant, handler in rows if tenants is None or tenant in tenants]


def is_celery_job(tx: Tx, seq: int, task_id: str) -> bool:
    """Return whether a job runs the Celery task with this ID. The ID is the job's key, unless it is a correction."""
    return any(job_seq == seq for job_seq, _, _ in find_jobs(tx, task_id))


def add_job(tx: Tx, now: int, task_id: str, tenant: str, seq: int) -> None:
    """Record a further job of a task as its latest. The job's delivery ID does not derive from the task's ID."""
    put_state(tx, now, task_id, "job", "", tenant, seq)
    put_state(tx, now, task_id, "repeat", str(seq), tenant, seq)


def find_state(tx: Tx, celery_id: str, kind: str, part: str = "") -> CeleryState | None:
    """Return one row, or None if it does not exist."""
    return next(map(CeleryState._make, tx.rows(sql("celery_state_find"), (stored_id(celery_id), kind, part))), None)


def put_state(tx: Tx, now: int, celery_id: str, *state: Any) -> None:
    """Insert or replace the row with the fields of a :class:`CeleryState`."""
    tx.run(sql("celery_state_put"), (stored_id(celery_id), now, *CeleryState(*state)))


def delete_states(tx: Tx, now: int, celery_id: str, kind: str) -> None:
    """Delete all of an ID's rows of one kind."""
    tx.run(sql("celery_state_delete"), (stored_id(celery_id), kind))


def forget_task(tx: Tx, now: int, task_id: str) -> None:
    """Delete a task's result. Its state becomes ``PENDING``, even if its job is a dead letter."""
    job, _ = find_task(tx, task_id)
    delete_states(tx, now, task_id, "task")
    if job is not None:
        tx.run(sql("purge_result"), (int_array(tx, [job.seq]),))
        put_state(tx, now, task_id, "task", "", job.tenant, job.seq, "PENDING")

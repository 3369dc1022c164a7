"""The rules for correcting a job whose payload is a Celery message."""

from typing import Any

from redrive.errors import PayloadInvalid
from redrive.ledger.records import DeliveryView
from redrive.ledger.statements import sql
from redrive.ledger.tables.celery_states import is_celery_job
from redrive.ledger.tx import Tx


def check_celery_correction(tx: Tx, seq: int, view: DeliveryView, payload: Any) -> str | None:
    """Return the task's ID, or None if the job is not Celery's. Raise unless ``payload`` can continue the task."""
    match payload:
        case {
            "args": list(),
            "kwargs": dict(),
            "workflow": dict(),
            "headers": {"task": str(), "id": str(task_id)},
            "properties": {"delivery_info": dict()},
        } if is_celery_job(tx, seq, task_id):
            return task_id
    if is_celery_job(tx, seq, view.key) or tx.rows(sql("celery_job_is_repeat"), (seq,)):
        raise PayloadInvalid(
            "the payload of a Celery task must be its whole message, with the same task ID",
            param="payload",
            hint=f"edit args and kwargs in the output of: redrive show {view.id} --payload",
        )
    return None

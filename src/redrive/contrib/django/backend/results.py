"""Builds Django's ``TaskResult`` from a delivery's history."""

import json
import secrets
import time
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from django.conf import settings
from django.tasks import Task, TaskResult, TaskResultStatus
from django.tasks.base import TaskError
from django.utils import timezone

from redrive.contrib.django.application import app
from redrive.contrib.django.backend.calls import StoredCall
from redrive.domain.delivery import EXPIRED_UNSTARTED, Lease
from redrive.domain.identity import to_text
from redrive.domain.job_options import enqueued_at_of
from redrive.domain.outcome import Category
from redrive.domain.pools import time_in_django_key
from redrive.domain.sensitive import is_encrypted
from redrive.errors import JobCancelled, JobFailed, ResultUnavailable
from redrive.jobs.results import read_result
from redrive.ledger.queries import timeline
from redrive.ledger.records import AttemptView, DeliveryView
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx
from redrive.worker.error_details import without_code
lazy from redrive.runtime.internals import AppInternals

_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_STATUS: Final = {
    "waiting": TaskResultStatus.READY,
    "leased": TaskResultStatus.RUNNING,
    "delivered": TaskResultStatus.SUCCESSFUL,
    "no_op": TaskResultStatus.SUCCESSFUL,
    "dead": TaskResultStatus.FAILED,
    "cancelled": TaskResultStatus.FAILED,
}
_Start = tuple[int, str | None]
"""An attempt's start time and the name of its worker."""


class RedriveTaskResult(TaskResult):  # type: ignore[misc]
    """A result that does not mistake a return value that could not be stored for None."""

    __slots__ = ()

    @property
    def return_value(self) -> Any:
        """The task's return value. Raises ``ResultUnavailable`` if it was too large or not JSON-serializable."""
        if isinstance(value := super().return_value, ResultUnavailable):
            raise value
        return value


@dataclass(frozen=True, slots=True)
class TaskHistory:
    """A delivery's state, completed attempts and outcome."""

    view: DeliveryView
    attempts: list[AttemptView]
    finished_at: int | None
    value: object


def _status(view: DeliveryView) -> TaskResultStatus:
    return TaskResultStatus.FAILED if view.is_expired else _STATUS[view.disposition]


def read_history(tx: Tx, delivery_id: str) -> TaskHistory:
    """Read a delivery's attempts, finish time and return value, or raise ``NotFound``.

    A failed job's finish time is that of its last attempt, dead letter or cancellation.
    """
    seq = timeline.resolve_seq(tx, delivery_id)
    view = timeline.load_delivery(tx, seq)
    attempts = [attempt for attempt in timeline.load_attempts(tx, seq) if "snoozed" not in attempt.flags]
    status, finished_at, value = _status(view), None, None
    if status == TaskResultStatus.SUCCESSFUL:
        result = read_result(tx, delivery_id, AppInternals(app).cipher)
        value = result.value if result.omitted is None else unavailable(result.omitted)
        finished_at = attempts[-1].ended_at if attempts else view.first_queued_at
    elif status == TaskResultStatus.FAILED:
        end_times = [row[6] for row in tx.rows(sql("dead_letters"), (seq,))]
        end_times += [
            row[1] for row in tx.rows(sql("transitions"), (seq,)) if row[2] in ("cancelled", EXPIRED_UNSTARTED)
        ]
        finished_at = max([view.first_queued_at, *end_times, *(attempt.ended_at for attempt in attempts)])
    return TaskHistory(view, attempts, finished_at, value)


def read_running_history(tx: Tx, lease: Lease) -> TaskHistory:
    """Read the history of a job that is starting. On its first attempt, that takes one query."""
    if lease.fence == 1 and (rows := tx.rows(sql("show"), (lease.seq,))):
        return TaskHistory(DeliveryView.from_row(rows[0]), [], None, None)
    return read_history(tx, to_text("dlv", lease.delivery_id))


def read_call(tx: Tx, delivery_id: str, task: Task | None = None) -> StoredCall:
    """Read the call that a job stores. ``task`` is that of the job's handler, unless the handler is a queue's."""
    ((content_type, body),) = tx.rows(sql("payload"), (seq := timeline.resolve_seq(tx, delivery_id),))
    if is_encrypted(content_type):
        view = timeline.load_delivery(tx, seq)
        if not body:  # the arguments are erased
            return StoredCall(view.scope or "" if task is None else task.module_path)
        body = AppInternals(app).cipher.decrypt("payload", view.tenant, bytes(body))
    payload = json.loads(bytes(body))
    return StoredCall.parse(payload) if task is None else StoredCall.parse_for(task, payload)


def unavailable(reason: str) -> ResultUnavailable:
    """Build the error for a return value that was not stored."""
    return ResultUnavailable(f"the task succeeded, but its result was not stored: {reason}")


def new_key(task: Task) -> str:
    """Return a unique idempotency key that starts with the task's name, because lists of deliveries show the key.

    The key ends with the time, so that ``enqueue`` can report the same ``enqueued_at`` as later reads without a query.
    """
    now = app.ledger.estimate() if AppInternals(app).is_sandboxed else time.time_ns() // 1000
    return f"{task.name[:100]}:{secrets.token_urlsafe(16)}@{now}"


def task_result(
    task: Task, call: StoredCall, delivery_id: str, history: TaskHistory | None = None, *, key: str = ""
) -> TaskResult:
    """Build a job's result. Without ``history``, the job has just been enqueued with ``key``."""
    if history is None:
        return _build_result(task, call, delivery_id, TaskResultStatus.READY, time_in_django_key(key) or 0, starts=[])
    view = history.view
    starts: list[_Start] = [(attempt.started_at, attempt.worker) for attempt in history.attempts]
    if view.disposition == "leased" and view.started_at is not None:
        starts.append((view.started_at, view.worker))
    enqueued_at = time_in_django_key(view.key) or view.first_queued_at
    return _build_result(task, call, delivery_id, _status(view), enqueued_at, starts=starts, history=history)


def result_from_lease(task: Task, call: StoredCall, lease: Lease, worker_name: str | None) -> TaskResult | None:
    """Build a starting job's result without a query, or return None if that requires the job's history."""
    if lease.fence != 1 or worker_name is None or not (enqueued_at := enqueued_at_of(lease.options)):
        return None
    delivery_id, start = to_text("dlv", lease.delivery_id), (lease.started_at, worker_name)
    return _build_result(task, call, delivery_id, TaskResultStatus.RUNNING, enqueued_at, starts=[start])


def _build_result(
    task: Task,
    call: StoredCall,
    delivery_id: str,
    status: TaskResultStatus,
    enqueued_at: int,
    *,
    starts: list[_Start],
    history: TaskHistory | None = None,
) -> TaskResult:
    result = RedriveTaskResult(
        task=task,
        id=delivery_id,
        status=status,
        enqueued_at=_to_datetime(enqueued_at),
        started_at=_to_datetime(starts[0][0]) if starts else None,
        last_attempted_at=_to_datetime(starts[-1][0]) if starts else None,
        finished_at=_to_datetime(history.finished_at) if history and history.finished_at else None,
        args=call.args,
        kwargs=call.kwargs,
        backend=task.backend,
        errors=_errors(history) if history else [],
        worker_ids=[worker or "" for _, worker in starts],
    )
    return with_value(result, history.value if history else None)


def with_value(result: TaskResult, value: object) -> TaskResult:
    """Set a result's return value, as Django's own backends do."""
    object.__setattr__(result, "_return_value", value)
    return result


def _to_datetime(us: int) -> datetime:
    moment = _EPOCH + timedelta(microseconds=us)
    return moment if settings.USE_TZ else timezone.make_naive(moment, timezone.get_default_timezone())


def _errors(history: TaskHistory) -> list[TaskError]:
    errors = [_attempt_error(attempt) for attempt in history.attempts if attempt.outcome not in ("delivered", "no_op")]
    if history.view.disposition == "cancelled":
        errors.append(_task_error(_class_path(JobCancelled), "the job was cancelled"))
    elif history.view.is_expired:
        errors.append(_task_error(_class_path(JobCancelled), "the job expired before it started"))
    elif history.view.disposition == "dead" and not errors:
        errors.append(_task_error(_class_path(JobFailed), "the job was dead-lettered before it ran"))
    return errors


def _attempt_error(attempt: AttemptView) -> TaskError:
    if attempt.error is None:
        error_class = TimeoutError if attempt.category == Category.HANDLER_TIMEOUT else JobFailed
        return _task_error(_class_path(error_class), attempt.message or attempt.category, _frames(attempt))
    path = without_code(attempt.error) if "." in attempt.error else f"builtins.{attempt.error}"
    return _task_error(path, attempt.message, _frames(attempt))


def _frames(attempt: AttemptView) -> str:
    """Format the stack as Python does. An attempt that an older release recorded has only a location."""
    if attempt.stack and (frames := attempt.stack[0].frames):
        lines = (f'  File "{frame.file}", line {frame.line}, in {frame.function}\n' for frame in frames)
        return "Traceback (most recent call last):\n" + "".join(lines)
    return f"Traceback (innermost application frame):\n  {attempt.location}\n" if attempt.location else ""


def _class_path(error_class: type[BaseException]) -> str:
    return f"{error_class.__module__}.{error_class.__qualname__}"


def _task_error(path: str, message: str | None, frames: str = "") -> TaskError:
    summary = path.removeprefix("builtins.") + (f": {message}" if message else "")
    return TaskError(exception_class_path=path, traceback=f"{frames}{summary}\n")

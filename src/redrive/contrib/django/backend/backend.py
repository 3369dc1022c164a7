"""Stores Django's tasks as jobs. Each task is a handler and each queue a pool, across which priorities apply."""

import contextlib
from collections.abc import Mapping, Sequence
from contextvars import ContextVar
from dataclasses import replace
from typing import Any, Final

from django.apps import apps
from django.core import checks
from django.tasks import Task, TaskResult, signals, task_backends
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.exceptions import TaskResultDoesNotExist
from django.utils import timezone

from redrive.contrib.django.application import app
from redrive.contrib.django.backend import registration
from redrive.contrib.django.backend.calls import DECLARED, StoredCall
from redrive.contrib.django.backend.execution import QueueHandler
from redrive.contrib.django.backend.results import TaskHistory, new_key, read_call, read_history, task_result
from redrive.contrib.django.discovery import import_task_modules
from redrive.domain.values import DEFAULT_APPLICATION, MAX_NAME
from redrive.errors import InvalidInput, NotFound, UnknownHandler
from redrive.ledger.records import DeadLetterView
from redrive.ledger.tx import Tx
from redrive.worker.context import direct_call
lazy from redrive.runtime.internals import AppInternals

_IS_LOGGED: Final = ContextVar("redrive_failure_is_logged", default=False)
"""Set while Django's receiver would log a failure again, and send a mail for each job."""


class _Task(Task):  # type: ignore[misc]
    """A task whose direct calls do not share the context of the job that makes them."""

    __slots__ = ()

    def call(self, /, *args: Any, **kwargs: Any) -> Any:
        with direct_call():
            return super().call(*args, **kwargs)

    async def acall(self, /, *args: Any, **kwargs: Any) -> Any:
        with direct_call():
            return await super().acall(*args, **kwargs)


class RedriveBackend(BaseTaskBackend):  # type: ignore[misc]
    """A backend for ``settings.TASKS``. Django creates one instance per thread."""

    task_class = _Task
    supports_defer = True
    supports_async_task = True
    supports_get_result = True
    supports_priority = True

    def __init__(self, alias: str, params: Mapping[str, Any]) -> None:
        super().__init__(alias, params)
        self._settings = registration.BackendSettings.parse(type(self), alias, self.queues, self.options)
        registration.register_backend(self._settings)

    def check(self, **kwargs: Any) -> list[Any]:
        """Report a missing ``INSTALLED_APPS`` entry."""
        if apps.is_installed("redrive.contrib.django"):
            return []
        message = "RedriveBackend requires 'redrive.contrib.django' in INSTALLED_APPS."
        return [checks.Error(message, hint="Add 'redrive.contrib.django' to INSTALLED_APPS.", id="redrive.E001")]

    def validate_task(self, task: Task) -> None:
        """Validate a task and allow workers to run it. Django calls this when a task is declared."""
        super().validate_task(task)
        DECLARED[task.module_path] = task
        registration.declare(task)

    def enqueue(self, task: Task, args: Sequence[Any], kwargs: Mapping[str, Any]) -> TaskResult:
        """Enqueue a task, in the current transaction if there is one."""
        self.validate_task(task)
        call = app._rejections.count_error(lambda: StoredCall.of(task, args, kwargs, app._early_limit()))
        run_at = task.run_after
        if run_at is not None and timezone.is_naive(run_at):
            run_at = timezone.make_aware(run_at, timezone.get_default_timezone())
        key, (handler, pool) = new_key(task), registration.route_of(self._settings, task)
        if pool is None and app.name != DEFAULT_APPLICATION:
            call = replace(call, application=app.name)
        job = app.enqueue(
            handler,
            call.as_payload(),
            key=key,
            scope=call.task[-MAX_NAME:],
            priority=registration.priority_level(task.priority),
            pool=pool,
            at=run_at,
            # A queue's handler has none of the task's own options.
            sensitive=pool is None and self._settings.options_for(call.task).get("sensitive", False),
        )
        result = task_result(task, call, job.delivery_id, key=key)
        signals.task_enqueued.send_robust(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> TaskResult:
        """Return a job's current result, or raise ``TaskResultDoesNotExist``."""
        import_task_modules()
        try:
            history, call = self._read_job(str(result_id))
            return task_result(call.resolve(self.alias), call, history.view.id, history)
        except (NotFound, InvalidInput, UnknownHandler) as exc:
            raise TaskResultDoesNotExist(result_id) from exc

    def _read_job(self, delivery_id: str) -> tuple[TaskHistory, StoredCall]:
        """Read a job's history and call. Look in the current transaction too, in case it is uncommitted."""

        def query(tx: Tx, now: int = 0) -> tuple[TaskHistory, StoredCall]:
            history = read_history(tx, delivery_id)
            if (handler := history.view.handler) in self._settings.queue_handlers:
                return history, read_call(tx, delivery_id)
            task = DECLARED.get(handler.partition(":")[0])
            if task is None or handler != self._settings.with_alias(task.module_path):
                raise NotFound("the delivery does not belong to this backend")
            return history, read_call(tx, delivery_id, task)

        try:
            return app.ledger.read_sync(query)
        except NotFound:
            if (connection := app.current_transaction()) is None:
                raise
        return app.ledger.run_in(connection, query)  # the job may not be committed yet


def _send_failure_signal(letter: DeadLetterView) -> None:
    """Send ``task_finished`` for a final failure, including a timeout or the loss of another worker."""
    job = AppInternals(app).job_handlers.get(letter.handler)
    if job is not None and isinstance(job.function, QueueHandler):
        with contextlib.suppress(TaskResultDoesNotExist):
            result = task_backends[job.function.alias].get_result(letter.delivery)
            token = _IS_LOGGED.set(True)
            try:
                signals.task_finished.send_robust(job.function.sender, task_result=result)
            finally:
                _IS_LOGGED.reset(token)


app.django_task_scheduler = registration.scheduled_handler
app.failure_reports.receivers.append(_send_failure_signal)
signals.logger.addFilter(lambda record: not (_IS_LOGGED.get() and record.funcName == "log_task_finished"))

"""Stores Django's tasks as jobs. Each queue is one handler, so that priorities apply across its tasks."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Mapping, Sequence
from typing import Any, Final

from django.apps import apps
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.tasks import Task, TaskResult, task_backends
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.exceptions import TaskResultDoesNotExist
from django.tasks.signals import task_enqueued, task_finished
from django.utils import timezone

from redrive.contrib.django.application import app
from redrive.contrib.django.backend.calls import DECLARED, TaskCall, plain
from redrive.contrib.django.backend.execution import QueueHandler
from redrive.contrib.django.backend.interruptions import is_database_outage
from redrive.contrib.django.backend.results import TaskHistory, new_key, read_call, read_history, task_result
from redrive.contrib.django.conf import check_keys
from redrive.contrib.django.discovery import import_task_modules
from redrive.domain.policy import Policy
from redrive.domain.values import MAX_NAME
from redrive.errors import InvalidInput, NotFound, RedriveError, UnknownHandler
from redrive.ledger.records import DeadLetterView
from redrive.ledger.tx import Tx

_OPTIONS: Final = ("policy", "timeout", "unknown", "idempotent", "isolate", "store_error_message")
_DEFAULT_POLICY: Final = Policy(max_attempts=5, factor=1, cap="1s")
"""Django does not retry tasks, so a failure is final. The attempts are for tasks that lose their worker or database."""
_registration_lock: Final = threading.Lock()


class RedriveBackend(BaseTaskBackend):  # type: ignore[misc]
    """A backend for ``settings.TASKS``. Django creates one instance per thread."""

    supports_defer = True
    supports_async_task = True
    supports_get_result = True
    supports_priority = True

    def __init__(self, alias: str, params: Mapping[str, Any]) -> None:
        super().__init__(alias, params)
        check_keys(f"TASKS[{alias!r}]['OPTIONS']", self.options, _OPTIONS)
        if not isinstance(self.options.get("policy", _DEFAULT_POLICY), Policy):
            raise ImproperlyConfigured(f"TASKS[{alias!r}]['OPTIONS']['policy'] must be a redrive.Policy")
        self._handlers = {self._handler_for(queue) for queue in self.queues or ["default"]}
        for name in self._handlers:
            try:
                _register(name, QueueHandler(type(self), alias, dict(self.options)))
            except RedriveError as exc:
                raise ImproperlyConfigured(f"TASKS[{alias!r}] cannot register the handler {name!r}: {exc}") from exc

    def _handler_for(self, queue: str) -> str:
        name = f"django.{queue if self.queues else 'default'}"  # without QUEUES, workers cannot know the names
        return name if self.alias == "default" else f"{name}:{self.alias}"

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

    def enqueue(self, task: Task, args: Sequence[Any], kwargs: Mapping[str, Any]) -> TaskResult:
        """Enqueue a task, in the current transaction if there is one."""
        self.validate_task(task)
        call, run_at = TaskCall.of(task, args, kwargs), task.run_after
        if run_at is not None and timezone.is_naive(run_at):
            run_at = timezone.make_aware(run_at, timezone.get_default_timezone())
        key = new_key(task)
        job = app.enqueue(
            self._handler_for(task.queue_name),
            dict(vars(call)),
            key=key,
            scope=call.task[-MAX_NAME:],
            priority=_priority_level(task.priority),
            at=run_at,
        )
        result = task_result(task, call, job.delivery_id, key=key)
        task_enqueued.send_robust(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> TaskResult:
        """Return a job's current result, or raise ``TaskResultDoesNotExist``."""
        import_task_modules()
        try:
            history, call = self._read_job(str(result_id))
            return task_result(call.resolve(self.alias), call, history.view.id, history)
        except (NotFound, InvalidInput, UnknownHandler) as exc:
            raise TaskResultDoesNotExist(result_id) from exc

    def _read_job(self, delivery_id: str) -> tuple[TaskHistory, TaskCall]:
        """Read a job's history and call. Look in the current transaction too, in case it is uncommitted."""

        def query(tx: Tx, now: int = 0) -> tuple[TaskHistory, TaskCall]:
            history = read_history(tx, delivery_id)
            if history.view.handler not in self._handlers:
                raise NotFound("the delivery does not belong to this backend")
            return history, read_call(tx, delivery_id)

        try:
            return app.ledger.read_sync(query)
        except NotFound:
            if (connection := app.current_transaction()) is None:
                raise
        return app.ledger.run_in(connection, query)  # the job may not be committed yet


def _priority_level(priority: int) -> int:
    """Map Django's priority, from 100 down to -100, to a level from 0 to 3."""
    return sum(priority < lowest for lowest in (50, 1, 0))


def _register(name: str, handler: QueueHandler) -> None:
    """Register the job handler that runs one queue's Django tasks, replacing it if its options changed."""
    with _registration_lock:
        existing = app.job_handlers.get(name)
        if existing is not None and isinstance(existing.function, QueueHandler):
            if existing.function == handler:
                return
            app.remove_handler(name)  # a test has overridden TASKS
        options: dict[str, Any] = {"policy": _DEFAULT_POLICY, **handler.options}
        app.handler(name, store_result=True, **options)(handler)
        job = app.job_handlers[name]
        job.dump_result = plain
        if "policy" not in handler.options:
            # By default a failed task is not retried, unless its worker was lost or the database was unavailable.
            job.no_retry_policy = job.policy.version
            job.is_outage = is_database_outage


@app.hooks.on_dead_letter
def _send_failure_signal(letter: DeadLetterView) -> None:
    """Send ``task_finished`` for a final failure, including a timeout or the loss of another worker."""
    job = app.job_handlers.get(letter.handler)
    if job is not None and isinstance(job.function, QueueHandler):
        with contextlib.suppress(TaskResultDoesNotExist):
            result = task_backends[job.function.alias].get_result(letter.delivery)
            task_finished.send_robust(job.function.sender, task_result=result)

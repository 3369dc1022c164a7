"""Runs Django's tasks in a worker."""

import asyncio
import inspect
import logging
import math
import time
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final

from asgiref.sync import sync_to_async
from django.tasks import Task, TaskContext, TaskResult, TaskResultStatus, signals
from django.utils import timezone

from redrive.contrib.django.application import app
from redrive.contrib.django.backend.calls import StoredCall, plain
from redrive.contrib.django.backend.parameters import DjangoParameters
from redrive.contrib.django.backend.results import (
    read_running_history,
    result_from_lease,
    task_result,
    unavailable,
    with_value,
)
from redrive.domain.handlers import with_alias
from redrive.domain.outcome import Category
from redrive.domain.payload_size import LARGEST_PAYLOAD
from redrive.domain.pools import is_django_queue
from redrive.domain.signals import NoOp, NoOpInCalledTask, Snooze
from redrive.errors import LedgerError, PayloadInvalid, PayloadTooLarge, UnknownHandler
from redrive.worker.context import Context
from redrive.worker.error_details import InvalidArguments
from redrive.worker.outcomes import invalid_result_error
from redrive.worker.scopes.django import session_wait_s
lazy from redrive.runtime.deployment import leave_to_owner
lazy from redrive.runtime.internals import AppInternals

_MAX_LOOKUPS: Final = 20
_LOOKUP_INTERVAL: Final = "30s"
"""An unknown task is postponed before it is dead-lettered, because a deployment may be replacing the workers."""
_INTERRUPTIONS: Final[Mapping[str, str]] = {
    Category.WORKER_LOST: "its worker was lost",
    Category.SHUTDOWN: "its worker was shut down",
    Category.CONNECTION_LOST: "its database was unavailable",
}
_log = logging.getLogger("redrive.django")


@dataclass(frozen=True, slots=True)
class QueueHandler:
    """Runs the task that a payload names. It starts in a thread, and hands async tasks to the worker's event loop."""

    sender: type
    alias: str
    options: dict[str, Any]

    def __call__(self, context: Context, payload: object) -> object:
        """Run a Django task and send its signals. A return after the timeout is not signalled as a success."""
        deadline = time.monotonic() + (AppInternals(app).job_handlers[context.handler].timeout_s or math.inf)
        payload, decoded = self._select_arguments(context, payload)
        result = self._load_task(context, payload)
        if inspect.iscoroutinefunction(result.task.func):
            return self._finish_async(context, result, self._call_async(result, decoded), deadline)
        self._signal_start(result)
        try:
            value = _call(result, decoded)
        except NoOpInCalledTask:
            raise
        except NoOp:
            self._signal_success(result, None, deadline)
            raise
        if inspect.isawaitable(value):
            return self._finish_async(context, result, value, deadline)
        self._signal_success(result, value, deadline)
        return value

    def name_arguments(self, payload: object) -> dict[str, Any] | None:
        """Return a job's arguments by name, with the task's defaults, or None if they do not fit the task."""
        try:
            call = self._parse(payload)
            return call.arguments_for(call.resolve(self.alias))
        except PayloadInvalid, UnknownHandler:
            return None

    def _parse(self, payload: object) -> StoredCall:
        return StoredCall.parse(payload)

    def _select_arguments(self, context: Context, payload: object) -> tuple[object, dict[str, Any]]:
        """Return the payload that describes the call, and the keyword arguments that no payload can have."""
        return payload, {}

    async def _call_async(self, result: TaskResult, decoded: Mapping[str, Any]) -> object:
        await sync_to_async(self._signal_start)(result)  # in the thread that runs the task's queries
        return await _call(result, decoded)

    async def _finish_async(
        self, context: Context, result: TaskResult, awaitable: Awaitable[object], deadline: float
    ) -> object:
        try:
            value = await awaitable
        except NoOpInCalledTask:
            raise
        except NoOp:
            await sync_to_async(self._signal_success)(result, None, deadline + session_wait_s(context._guard))
            raise
        except asyncio.CancelledError as exc:
            if (current_task := asyncio.current_task()) is not None and current_task.cancelling():
                raise
            return exc  # the task raised it, so report it like any other exception
        await sync_to_async(self._signal_success)(result, value, deadline + session_wait_s(context._guard))
        return value

    def _load_task(self, context: Context, payload: object) -> TaskResult:
        """Look up the job's task and build its ``TaskResult``. Postpone the job if the ledger cannot be read.

        An unknown task is postponed too, until the job has been claimed (``fence``) more than ``_MAX_LOOKUPS`` times.
        """
        try:
            call = self._parse(payload)
            if is_django_queue(context.handler):
                _leave_to_other_application(context, call, self.alias)
            task = call.resolve(self.alias)
            if (result := result_from_lease(task, call, context._lease, context._guard.worker_name)) is not None:
                return result
            history = app.ledger.peek_sync(lambda tx: read_running_history(tx, context._lease))
        except (LedgerError, PayloadInvalid, UnknownHandler) as exc:
            if isinstance(exc, LedgerError) or (isinstance(exc, UnknownHandler) and context.fence <= _MAX_LOOKUPS):
                _log.warning("%s: postponed by %s: %s", context.delivery_id, _LOOKUP_INTERVAL, exc.message)
                raise Snooze(_LOOKUP_INTERVAL) from None
            raise InvalidArguments(Category.PAYLOAD_INVALID, exc.message) from None
        if history.attempts and (reason := _INTERRUPTIONS.get(history.attempts[-1].category)):
            _log.warning(
                "%s: running task %s again (attempt %d) because %s; its side effects may be repeated",
                context.delivery_id,
                call.task,
                context.attempt,
                reason,
            )
        return task_result(task, call, context.delivery_id, history)

    def _signal_start(self, result: TaskResult) -> None:
        signals.task_started.send_robust(self.sender, task_result=result)

    def _signal_success(self, result: TaskResult, value: object, deadline: float) -> None:
        """Send ``task_finished``, unless the worker will record the attempt as failed."""
        if time.monotonic() >= deadline or invalid_result_error(value) is not None:
            return
        try:
            value = plain(value, LARGEST_PAYLOAD)
        except PayloadTooLarge:
            value = unavailable("it is too large")
        except Exception:  # the task has succeeded regardless
            value = unavailable("it is not JSON-serializable")
        final_result = replace(result, status=TaskResultStatus.SUCCESSFUL, finished_at=timezone.now())
        signals.task_finished.send_robust(self.sender, task_result=with_value(final_result, value))


@dataclass(frozen=True, slots=True)
class TaskHandler(QueueHandler):
    """The handler of one task."""

    task: Task

    @property
    def __wrapped__(self) -> Callable[..., Any]:
        """The task's function, whose package then counts as application code in stacks, even if it is installed."""
        function: Callable[..., Any] = self.task.func
        return function

    def _parse(self, payload: object) -> StoredCall:
        return StoredCall.parse_for(self.task, payload)

    def _select_arguments(self, context: Context, payload: object) -> tuple[object, dict[str, Any]]:
        if (failure := context._failure) is None:
            return payload, {}
        failed = getattr(AppInternals(app).job_handlers.get(failure.task), "arguments", None)
        stored, decoded = DjangoParameters(self.task).select(failure, {} if failed is None else failed.defaults())
        return StoredCall(self.task.module_path, kwargs=stored, priority=self.task.priority).as_payload(), decoded


def _leave_to_other_application(context: Context, call: StoredCall, alias: str) -> None:
    """Snooze a queue's job if it is another application's. Once that application is forgotten, any may run it."""
    if call.application == app.name:
        return
    leave_to = partial(leave_to_owner, app.ledger, app.name, context.fence)
    if call.application is not None:
        leave_to(lambda other: other.application == call.application)
    # Earlier releases, unnamed applications and other producers record no owner.
    if call.find_task() is None:
        leave_to(lambda other: context.handler in other.handlers)
    elif app.worker_settings._excludes(task_handler := with_alias(call.task, alias)):
        leave_to(lambda other: other.owns_any([task_handler]))


def _call(result: TaskResult, decoded: Mapping[str, Any]) -> Any:
    context_args = [TaskContext(task_result=result)] if result.task.takes_context else []
    return result.task.func(*context_args, *result.args, **result.kwargs, **decoded)

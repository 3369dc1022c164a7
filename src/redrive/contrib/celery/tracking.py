"""Observes the result of each task in the main process of a Celery worker.

Only that process sees hard time limits and lost pool processes, and it has each message as it arrived, before the task
could change its arguments. Pool processes therefore never use the ledger, and can exit at any time.
"""

from __future__ import annotations

import inspect
import logging
import time
from collections.abc import Callable
from functools import lru_cache
from typing import Any, ClassVar, Final

from billiard.einfo import ExceptionWithTraceback
from celery.exceptions import Ignore, NotRegistered, Retry, Terminated, TimeLimitExceeded
from kombu.common import Broadcast

from redrive.bridge.letters.formats import parse_delivery_id
from redrive.contrib.celery.messages import JSON
from redrive.contrib.celery.reports import TaskFailure, TaskReport, TaskRoute, TaskSuccess
from redrive.domain.message import ID_HEADER
from redrive.worker.error_details import message_of, package_of

_log = logging.getLogger("redrive.celery")
_PROTOCOL_HEADERS: Final = (
    *("lang", "task", "id", "shadow", "expires", "group", "group_index", "retries", "timelimit", "root_id"),
    *("parent_id", "argsrepr", "kwargsrepr", "origin"),
)
"""The headers that Celery derives from a message of protocol 1."""
_NON_FAILURE_EVENTS: Final = frozenset({"task-retried", "task-succeeded", "task-revoked", "task-cancelled"})


class RequestObserver:
    """Reports the final failures of one application's tasks, and the successes of replayed ones. Never raises."""

    def __init__(self, celery_app: Any, report: Callable[[TaskReport], None]) -> None:
        self._celery_app = celery_app
        self._report = report
        # Celery creates a request class for each task, and again after each reconnection.
        self._tracked_class = lru_cache(maxsize=4096)(self._create_tracked_class)

    def _create_tracked_class(self, base: type) -> type:
        return type(base.__name__, (_TrackedRequest, base), {"__slots__": (), "_redrive_observer": self})

    def on_received(self, sender: Any, request: Any, **_: Any) -> None:
        """Track a request. Celery's failure signal lacks the original message, and misses rejections in Celery 5.5."""
        if sender.app is self._celery_app:
            request.__class__ = self._tracked_class(request.__class__)

    def on_unknown_task(self, sender: Any, message: Any, name: str, **details: Any) -> None:
        """Report a task that the worker discarded because it has no such task."""
        if sender.app is self._celery_app and "task" in (message.headers or {}):
            self.report_failure(name, details["id"], message, None, NotRegistered(name), NotRegistered)

    def report_success(self, request: Any) -> None:
        """Report that a task has completed, if it was replayed."""
        if delivery_id := parse_delivery_id(request.request_dict.get(ID_HEADER)):
            self._report(TaskSuccess(request.type, request.id, delivery_id))

    def report_failure(
        self, name: str, task_id: str, message: Any, request: Any, exc: BaseException, error: type, traceback: str = ""
    ) -> None:
        """Report a final failure. ``error`` is the exception's class, which ``exc`` loses if it cannot be pickled."""
        try:
            headers, body, payload = dict(message.headers or {}), None, None
            if request is not None and request.content_type is None:  # Celery converted it from message protocol 1
                headers = {key: request.request_dict.get(key) for key in _PROTOCOL_HEADERS} | headers
                payload = request.body
            elif message.content_type == JSON:
                body = message.body.encode() if isinstance(message.body, str) else bytes(message.body)
            elif request is not None:
                payload = message.payload  # cached since Celery decoded it
            function = None if request is None else inspect.unwrap(request.task.run)
            failure = TaskFailure(
                name=name,
                id=task_id,
                headers=headers,
                properties=message.properties or {},
                content_type=message.content_type,
                body=body,
                payload=payload,
                route=self._find_route(message.delivery_info or {}),
                error=f"{error.__module__}.{error.__qualname__}".removeprefix("builtins."),
                message=message_of(exc),
                traceback=traceback,
                code=getattr(function, "__code__", None),
                package="" if function is None else package_of(function),
                at=time.time_ns() // 1000,
                size=len(message.body) + len(traceback),
            )
        except Exception:
            _log.exception("the failure of Celery task %s[%s] was not stored", name, task_id)
        else:
            self._report(failure)

    def _find_route(self, delivery_info: Any) -> TaskRoute:
        """Identify a message's queue, because its exchange could copy a replayed task to other queues too."""
        exchange, routing_key = delivery_info.get("exchange"), delivery_info.get("routing_key")
        if not exchange:
            return TaskRoute(routing_key, exchange, routing_key)
        bindings = [
            (queue.name, binding.routing_key)
            for queue in self._celery_app.amqp.queues.consume_from.values()
            for binding in (queue, *queue.bindings)
            if binding.exchange is not None and binding.exchange.name == exchange and not isinstance(queue, Broadcast)
        ]
        names = {name for name, key in bindings if key == routing_key} or {name for name, _ in bindings}
        return TaskRoute(names.pop() if len(names) == 1 else None, exchange, routing_key)


class _TrackedRequest:
    """A mixin for Celery's ``Request``. Celery's own handling always runs first, and is unchanged."""

    __slots__ = ()
    _redrive_observer: ClassVar[RequestObserver]
    _redrive_is_settled = False
    """Whether the result was reported, or Celery has retried, requeued or revoked the task."""

    def send_event(self: Any, type: str, **fields: Any) -> Any:  # noqa: A002 - Celery's name
        """Note how Celery disposed of the task. Celery calls this even if events are disabled."""
        if type in _NON_FAILURE_EVENTS or (type == "task-rejected" and fields.get("requeue")):
            if type == "task-succeeded" and not self._redrive_is_settled:  # before its process was lost
                self._redrive_observer.report_success(self)
            self._redrive_is_settled = True
        return super().send_event(type, **fields)  # type: ignore[misc]

    def on_success(self: Any, failed__retval__runtime: Any, **options: Any) -> Any:
        """Report a replayed task's success. Celery passes a task's exception on to :meth:`on_failure`."""
        if not failed__retval__runtime[0] and ID_HEADER in self.request_dict:
            self._redrive_is_settled = True
            self._redrive_observer.report_success(self)
        return super().on_success(failed__retval__runtime, **options)  # type: ignore[misc]

    def on_failure(self: Any, exc_info: Any, *arguments: Any, **options: Any) -> Any:
        """Report an exception, a rejection or a lost process, unless the task will run again."""
        exc = exc_info.exception
        exc = exc.exc if isinstance(exc, ExceptionWithTraceback) else exc
        try:
            return super().on_failure(exc_info, *arguments, **options)  # type: ignore[misc]
        finally:
            if isinstance(exc, Ignore):
                self._redrive_observer.report_success(self)
            elif not isinstance(exc, Retry | Terminated):
                self._redrive_report_failure(exc, exc_info.type or exc.__class__, exc_info.traceback or "")

    def on_timeout(self: Any, soft: bool, timeout: float) -> Any:
        """Report a hard time limit. A soft one raises an exception in the task, which may still succeed."""
        try:
            return super().on_timeout(soft, timeout)  # type: ignore[misc]
        finally:
            if not soft:
                self._redrive_report_failure(TimeLimitExceeded(timeout), TimeLimitExceeded, "")

    def _redrive_report_failure(self: Any, exc: BaseException, error: type, traceback: str) -> None:
        if not self._redrive_is_settled:
            self._redrive_is_settled = True
            self._redrive_observer.report_failure(self.type, self.id, self.message, self, exc, error, traceback)

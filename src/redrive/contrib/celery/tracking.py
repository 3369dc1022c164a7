"""Observes the result of each task in the main process of a Celery worker.

Only that process sees hard time limits and lost pool processes, and it has each message as it arrived. Pool processes
therefore report nothing, and can exit at any time.
"""

import inspect
import logging
import time
from collections.abc import Callable
from dataclasses import fields
from functools import lru_cache, partial
from typing import Any, ClassVar

from celery import bootsteps, signals
from celery.exceptions import MaxRetriesExceededError, NotRegistered

from redrive.brokers.dead_letters.formats import parse_delivery_id
from redrive.contrib.celery.arrivals import RecordingChannel, describe_message
from redrive.contrib.celery.replacements import follow_replacements
from redrive.contrib.celery.reports import TaskFailure, TaskReport, TaskSuccess
from redrive.contrib.celery.requests import (
    TrackedRequest,
    is_captured,
    report_abandoned_requests,
    watch_pool,
)
from redrive.domain.message import ID_HEADER
from redrive.worker.error_details import message_of, package_of, with_code

_log = logging.getLogger("redrive.celery")


class RequestObserver:
    """Reports the final failures of one application's tasks, and the successes that close them. Never raises."""

    def __init__(self, celery_app: Any, report: Callable[[TaskReport], None]) -> None:
        self._celery_app = celery_app
        self._report = report
        # Celery creates a request class for each task, and again after each reconnection.
        self._tracked_class = lru_cache(maxsize=4096)(self._create_tracked_class)

    def install(self) -> None:
        """Observe the application's workers, in place of any earlier observer."""
        steps = self._celery_app.steps["consumer"]
        steps -= {step for step in steps if isinstance(step, type) and issubclass(step, _CaptureStep)}
        steps.add(type("RedriveCapture", (_CaptureStep,), {"__module__": __name__, "observer": self}))
        receiver_id = f"redrive-observer-{id(self._celery_app)}"
        for signal, receiver in (
            (signals.task_received, self.on_received),
            (signals.worker_process_init, self._on_pool_process_started),
        ):
            signal.disconnect(dispatch_uid=receiver_id)
            signal.connect(receiver, weak=False, dispatch_uid=receiver_id)

    def _create_tracked_class(self, base: type) -> type:
        return type(base.__name__, (TrackedRequest, base), {"__slots__": (), "_redrive_observer": self})

    def _on_pool_process_started(self, **_: Any) -> None:
        follow_replacements(self._celery_app)  # a spawned process inherits nothing

    def on_received(self, sender: Any, request: Any, **_: Any) -> None:
        """Track a request. Celery's failure signal lacks the original message."""
        if sender.app is self._celery_app and hasattr(request.message, "redrive_arrival"):
            request.__class__ = self._tracked_class(request.__class__)

    def report_success(self, request: Any, *, is_replaced: bool = False) -> None:
        """Report that a task has completed, or has passed its work and its ID to a replacement."""
        try:
            message = describe_message(self._celery_app, request.message)
            success = TaskSuccess(
                name=message.name,
                id=message.id,
                delivery_id=parse_delivery_id(message.headers.get(ID_HEADER)),
                size=len(request.message.body),
                # The replacement may have failed already, and its dead letter must stay open.
                at=message.received_at if is_replaced else time.time_ns() // 1000,
                message=message,
            )
        except Exception:
            _log.exception("the success of Celery task %s[%s] was not stored", request.type, request.id)
        else:
            if success.delivery_id or is_captured(request.task):
                self._report(success)

    def report_failure(self, message: Any, exc: BaseException, error: type | None = None, traceback: str = "") -> None:
        """Report a final failure. ``error`` is the exception's class, which ``exc`` loses if it cannot be pickled."""
        try:
            original, error = describe_message(self._celery_app, message), error or type(exc)
            parts = {field.name: getattr(original, field.name) for field in fields(original)}
            task, text = self._celery_app.tasks.get(original.name), _message_without_arguments(exc)
            arrival = message.redrive_arrival
            if not is_captured(task):
                if not arrival.is_replay:
                    return
                parts["body"] = text = None  # the replay still needs its result
            function = None if task is None else inspect.unwrap(task.run)
            failure = TaskFailure(
                **parts,
                error=with_code(f"{error.__module__}.{error.__qualname__}".removeprefix("builtins."), exc),
                message=text,
                traceback=traceback,
                code=getattr(function, "__code__", None),
                package="" if function is None else package_of(function),
                at=time.time_ns() // 1000,
                size=len(message.body or b"") + len(traceback),
                redelivery_us=arrival.channel.redelivery_us if task is not None and task.acks_late else None,
                stays_in_broker=task is not None and arrival.stays_in_broker(is_rejected=not task.acks_on_failure),
            )
        except Exception:
            headers = getattr(message, "headers", {})
            _log.exception("the failure of Celery task %s[%s] was not stored", headers.get("task"), headers.get("id"))
        else:
            self._report(failure)


def _message_without_arguments(exc: BaseException) -> str | None:
    """Return an exception's redacted message. Celery lists a task's arguments when its retries are exhausted."""
    text = message_of(exc)
    return text.partition(" args:")[0] if text and isinstance(exc, MaxRetriesExceededError) else text


class _CaptureStep(bootsteps.StartStopStep):  # type: ignore[misc]
    """Attaches an observer to a worker's consumer. Celery starts the step with each broker connection."""

    requires = ("celery.worker.consumer.tasks:Tasks",)
    observer: ClassVar[RequestObserver]

    def __init__(self, consumer: Any, **options: Any) -> None:
        super().__init__(consumer, **options)
        self._channel: RecordingChannel | None = None
        follow_replacements(consumer.app)
        watch_pool(consumer.pool)
        reconnect = consumer.on_connection_error_after_connected
        consumer.on_connection_error_after_connected = partial(self._on_connection_lost, reconnect)
        # Celery's signals for these come after it has discarded the message, or not at all.
        consumer.on_decode_error = partial(self._on_undecodable, consumer.on_decode_error)
        consumer.on_invalid_task = partial(self._on_invalid, consumer.on_invalid_task)
        consumer.on_unknown_task = partial(self._on_unknown, consumer.on_unknown_task)

    def start(self, consumer: Any) -> None:
        self._channel = RecordingChannel(consumer.task_consumer.channel)

    def shutdown(self, consumer: Any) -> None:
        report_abandoned_requests()

    def _on_connection_lost(self, reconnect: Callable[..., Any], exc: Exception) -> Any:
        if self._channel is not None:
            self._channel.is_lost = True
        return reconnect(exc)

    def _on_undecodable(self, discard: Callable[..., Any], message: Any, exc: Exception) -> Any:
        if hasattr(message, "redrive_arrival"):  # otherwise it is a remote control command
            self.observer.report_failure(message, exc)
        return discard(message, exc)

    def _on_invalid(self, discard: Callable[..., Any], body: Any, message: Any, exc: Exception) -> Any:
        self.observer.report_failure(message, exc)
        return discard(body, message, exc)

    def _on_unknown(self, discard: Callable[..., Any], body: Any, message: Any, exc: Exception) -> Any:
        self.observer.report_failure(message, NotRegistered(*exc.args))
        return discard(body, message, exc)

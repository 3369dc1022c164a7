"""Decides whether a run of a task ended in a final failure, or in a success that must be reported."""

import contextlib
import sys
from collections.abc import Callable, Iterator
from functools import partial
from traceback import format_exc
from typing import Any, ClassVar, Final

from billiard.einfo import ExceptionWithTraceback
from celery.exceptions import Ignore, Retry, Terminated, TimeLimitExceeded, WorkerShutdown, WorkerTerminate

from redrive.contrib.celery.replacements import is_replacement

_IN_PROCESS_POOLS: Final = frozenset(f"celery.concurrency.{name}" for name in ("thread", "gevent", "solo"))
_CANCELLED: Final = "Celery cancelled the task, and the broker will not deliver it again"


def is_captured(task: Any) -> bool:
    """Return the task option ``redrive_capture``."""
    return bool(getattr(task, "redrive_capture", True))


class TrackedRequest:
    """A mixin for Celery's ``Request``, which reports a result before the message is acknowledged."""

    __slots__ = ()
    _redrive_observer: ClassVar[Any]
    _redrive_is_settled = False
    """Whether a result was reported, or Celery has retried, requeued or revoked the task."""
    _redrive_is_cancelled = False
    """Whether a cold shutdown or a lost connection has interrupted the task, which can still finish."""
    _redrive_is_killed = False
    """Whether the task's greenlet was killed, which the gevent pool calls a success."""

    def send_event(self: Any, type: str, **fields: Any) -> Any:  # noqa: A002 - Celery's name
        """Note how Celery disposed of the task. Celery calls this even if events are disabled."""
        if type == "task-cancelled":
            self._redrive_cancel()
        elif type == "task-succeeded" and not self._redrive_is_settled:  # before its process was lost
            self._redrive_report_success()
        elif type in ("task-retried", "task-revoked") or (type == "task-rejected" and fields.get("requeue")):
            self._redrive_is_settled = True
        return super().send_event(type, **fields)  # type: ignore[misc]

    def on_success(self: Any, failed__retval__runtime: Any, **options: Any) -> Any:
        """Report a success. Celery passes a task's exception on to :meth:`on_failure`."""
        if self._redrive_is_killed:
            channel = self.message.redrive_arrival.channel
            if not self.acknowledged and channel.is_lost and channel.requeues_when_lost:
                self._redrive_is_settled = True
            self._redrive_report_failure(Terminated(_CANCELLED))
        # After SystemExit, an in-process pool passes only the exception, and Celery raises TypeError.
        elif isinstance(failed__retval__runtime, tuple | list) and not failed__retval__runtime[0]:
            self._redrive_report_success()
        return super().on_success(failed__retval__runtime, **options)  # type: ignore[misc]

    def on_failure(self: Any, exc_info: Any, *arguments: Any, **options: Any) -> Any:
        """Report an exception, a rejection or a lost process, unless it is expected or the task will run again."""
        exc = exc_info.exception
        exc = exc.exc if isinstance(exc, ExceptionWithTraceback) else exc
        error = exc_info.type or type(exc)
        is_from_task = options.get("return_ok") and not exc_info.internal
        if is_replacement(exc):
            self._redrive_is_settled = True
            if not self.message.redrive_arrival.is_replay:
                self._redrive_report_success(is_replaced=True)
        elif isinstance(exc, Retry | Terminated):
            self._redrive_is_settled = True
        elif isinstance(exc, Ignore) or (is_from_task and issubclass(error, self.task.throws or ())):
            self._redrive_report_success()
        with self._redrive_failing(exc, error, exc_info.traceback or ""):
            return super().on_failure(exc_info, *arguments, **options)  # type: ignore[misc]

    def on_timeout(self: Any, soft: bool, timeout: float) -> Any:
        """Report a hard time limit. A soft one raises an exception in the task, which may still succeed."""
        with contextlib.nullcontext() if soft else self._redrive_failing(TimeLimitExceeded(timeout)):
            return super().on_timeout(soft, timeout)  # type: ignore[misc]

    @contextlib.contextmanager
    def _redrive_failing(
        self: Any, exc: BaseException, error: type | None = None, traceback: str = ""
    ) -> Iterator[None]:
        """Let Celery decide whether a failure is final, but tell the broker only after the failure is reported."""
        on_ack, on_reject = self._on_ack, self._on_reject
        postponed: list[Callable[[], Any]] = []
        self._on_ack = lambda *arguments: postponed.append(partial(on_ack, *arguments))
        self._on_reject = lambda *arguments: postponed.append(partial(on_reject, *arguments))
        try:
            yield
        finally:
            self._on_ack, self._on_reject = on_ack, on_reject
            if self.acknowledged or not self._redrive_is_cancelled:
                self._redrive_report_failure(exc, error, traceback)
            for call in postponed:
                call()

    def _redrive_run(self: Any, trace: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        """Run the task in this process. Such a pool calls no callback for an exception that Celery does not handle."""
        try:
            return trace(*arguments, **options)
        except WorkerShutdown, WorkerTerminate:
            self._redrive_cancel()
            raise
        except BaseException as exc:
            gevent = sys.modules.get("gevent")
            has_time_limit = self.time_limits[0] or self.task.time_limit or self.app.conf.task_time_limit
            if gevent and isinstance(exc, gevent.GreenletExit):
                self._redrive_is_killed = True
                self._redrive_cancel()
            elif not (gevent and isinstance(exc, gevent.Timeout) and has_time_limit):  # on_timeout follows
                self._redrive_report_unhandled(exc)
            raise

    def _redrive_report_unhandled(self: Any, exc: BaseException) -> None:
        """Report an exception, and settle its message as prefork does. Otherwise it would return after its replay."""
        task = self.task
        is_lost = not isinstance(exc, Exception)
        if not self.acknowledged and (getattr(exc, "requeue", False) or (is_lost and task.reject_on_worker_lost)):
            return
        self._redrive_report_failure(exc, traceback=format_exc())
        if is_captured(task):
            if task.acks_on_failure:
                self.acknowledge()
            else:
                self.reject(requeue=False)

    def _redrive_cancel(self: Any) -> None:
        self._redrive_is_cancelled = True
        if self.acknowledged:
            self._redrive_report_failure(Terminated(_CANCELLED))

    def _redrive_report_success(self: Any, *, is_replaced: bool = False) -> None:
        self._redrive_is_settled = True
        if (
            self._redrive_is_cancelled
            or self.request_dict.get("retries")
            or self.message.redrive_arrival.may_have_other_runs()
        ):
            self._redrive_observer.report_success(self, is_replaced=is_replaced)

    def _redrive_report_failure(self: Any, exc: BaseException, error: type | None = None, traceback: str = "") -> None:
        if not self._redrive_is_settled:
            self._redrive_is_settled = True
            self._redrive_observer.report_failure(self.message, exc, error, traceback)


def watch_pool(pool: Any) -> None:
    """Let each request see the exceptions of its task, if the pool runs tasks in the worker's main process."""
    if not any(base.__module__ in _IN_PROCESS_POOLS for base in type(pool).__mro__):
        return
    on_apply = pool.on_apply

    def apply(target: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        request = getattr(options.get("callback"), "__self__", None)
        if isinstance(request, TrackedRequest):
            target = partial(request._redrive_run, target)
        return on_apply(target, *arguments, **options)

    pool.on_apply = apply


def report_abandoned_requests() -> None:
    """Report the acknowledged tasks that are still running although the worker's pool has stopped."""
    from celery.worker.state import active_requests  # only workers need this package

    for request in tuple(active_requests):
        if isinstance(request, TrackedRequest):
            request._redrive_cancel()

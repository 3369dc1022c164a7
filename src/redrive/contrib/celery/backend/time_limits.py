"""Interrupts a task at its soft time limit, or to terminate it. At the hard limit, the worker kills its process."""

import contextlib
import signal
from collections.abc import Iterator
from functools import cache
from types import FrameType
from typing import Any

from celery.exceptions import SoftTimeLimitExceeded

from redrive.contrib.celery.backend.attempt import RUNNING_ATTEMPT, TaskAttempt
from redrive.errors import ConfigError


def refuse_in_threads(task_name: str, *limits: float | None) -> None:
    """Raise :class:`ConfigError` if a task or call that would run in a thread has a time limit."""
    if any(limits):
        raise ConfigError(
            f"Celery task {task_name} has a time limit, which cannot stop a thread",
            param="threads",
            hint="remove threads=True from run_on, or remove time_limit and soft_time_limit from the task and its "
            "calls, and task_time_limit and task_soft_time_limit from the configuration",
        )


@contextlib.contextmanager
def soft_time_limit(request: Any, attempt: TaskAttempt) -> Iterator[None]:
    """Raise ``SoftTimeLimitExceeded`` in the task's body at its limit. Only the main thread can use this."""
    if not (limit_s := request.time_limits[1] or request.task.soft_time_limit):
        yield
        return

    def interrupt(signum: int, frame: object) -> None:
        if not attempt.has_body_ended:  # a task that has finished in time keeps its result
            request.on_timeout(True, limit_s)
            raise SoftTimeLimitExceeded

    previous_handler = signal.signal(signal.SIGALRM, interrupt)
    signal.setitimer(signal.ITIMER_REAL, limit_s)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous_handler)


@cache
def worker_sigterm_handler() -> object:
    """Return the handler that this process had at the first call, which must come before a task sets its own."""
    return signal.getsignal(signal.SIGTERM)


def terminate_task(signum: int, frame: FrameType | None) -> None:
    """Handle the signal of ``revoke(terminate=True)`` like a process of Celery's pool.

    SIGUSR2 stands for SIGTERM, which a child must ignore because a service manager sends it when a drain begins.
    """
    if (attempt := RUNNING_ATTEMPT.get()) is None or attempt.has_body_ended:
        return
    if signum == signal.SIGUSR1:
        raise SoftTimeLimitExceeded
    handler = signal.getsignal(signal.SIGTERM)
    if not callable(handler) or handler == worker_sigterm_handler():
        raise SystemExit(128 + signal.SIGTERM)
    handler(signal.SIGTERM, frame)

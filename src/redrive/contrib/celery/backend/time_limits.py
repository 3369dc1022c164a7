"""Celery's soft time limit. The hard limit is the job's ``timeout``, at which the worker kills the task's process."""

import contextlib
import signal
from collections.abc import Iterator
from typing import Any

from celery.exceptions import SoftTimeLimitExceeded

from redrive.contrib.celery.backend.attempt import TaskAttempt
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

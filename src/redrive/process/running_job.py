"""The job or hook that the current task or thread is running, for code below the worker layer."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any, Final

RUNNING_JOB: Final[ContextVar[Callable[[], Any] | None]] = ContextVar("redrive_running_job", default=None)
"""A reference to the job's ``Context``. It is weak, so that a task that outlives its job does not keep the payload."""
RUNNING_HOOK: Final[ContextVar[str]] = ContextVar("redrive_running_hook", default="")
"""The name of the worker's start, stop or dead-letter hook that is running."""
_CALLING_JOB: Final[ContextVar[object]] = ContextVar("redrive_calling_job", default=None)
"""The value of ``RUNNING_JOB`` when a job called a task directly. A job that starts inside that call has another."""


def running_job() -> Any:
    """Return the running job's ``Context``, or None. ``redrive.current_context`` is the typed, public form."""
    reference = RUNNING_JOB.get()
    return None if reference is None else reference()


@contextlib.contextmanager
def direct_call() -> Iterator[None]:
    """Wrap a direct call of a task, which has no access to the checkpoint of the job that calls it."""
    token = _CALLING_JOB.set(RUNNING_JOB.get())
    try:
        yield
    finally:
        _CALLING_JOB.reset(token)


def is_direct_call() -> bool:
    """Return whether the running job has called the current code as a task."""
    return (caller := _CALLING_JOB.get()) is not None and caller is RUNNING_JOB.get()

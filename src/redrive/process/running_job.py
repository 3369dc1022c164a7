"""The job that the current task or thread is running, for code below the worker layer."""

from __future__ import annotations

from collections.abc import Callable
from contextvars import ContextVar
from typing import Any, Final

RUNNING_JOB: Final[ContextVar[Callable[[], Any] | None]] = ContextVar("redrive_running_job", default=None)
"""A reference to the job's ``Context``. It is weak, so that a task that outlives its job does not keep the payload."""


def running_job() -> Any:
    """Return the running job's ``Context``, or None. ``redrive.current_context`` is the typed, public form."""
    reference = RUNNING_JOB.get()
    return None if reference is None else reference()

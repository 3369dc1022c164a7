"""The job or hook that the current task or thread is running, for code below the worker layer."""

from collections.abc import Callable
from contextvars import ContextVar
from typing import Any, Final

RUNNING_JOB: Final[ContextVar[Callable[[], Any] | None]] = ContextVar("redrive_running_job", default=None)
"""A reference to the job's ``Context``. It is weak, so that a task that outlives its job does not keep the payload."""
IS_SENSITIVE: Final[ContextVar[bool]] = ContextVar("redrive_is_sensitive", default=False)
"""Whether the attempt has sensitive data, which its exceptions' messages and local variables may contain."""
RUNNING_HOOK: Final[ContextVar[str]] = ContextVar("redrive_running_hook", default="")
"""The name of the worker's start, stop or dead-letter hook that is running."""


def running_job() -> Any:
    """Return the running job's ``Context``, or None. ``redrive.current_context`` is the typed, public form."""
    reference = RUNNING_JOB.get()
    return None if reference is None else reference()

"""Validation of a task's schedule at registration, long before its first run."""

from collections.abc import Mapping
from typing import Any, Final

from redrive.errors import ConfigError, PayloadInvalid
from redrive.jobs.tasks.task import Task

_SAMPLE_DUE: Final = "2026-01-01T02:00Z"


def check_scheduled(task: Task[..., Any], payload: Mapping[str, Any], handler_options: Mapping[str, object]) -> None:
    """Raise :class:`ConfigError` if a schedule's payload does not match the task, or it sets the task's options."""
    if handler_options:
        raise ConfigError(f"pass {', '.join(handler_options)} to @app.task instead of @app.schedule")
    try:
        task._arguments.load({**payload} if task._arguments.collects("due") else {**payload, "due": _SAMPLE_DUE})
    except PayloadInvalid as exc:
        raise ConfigError(f"the schedule cannot call task {task.name}: {exc.message}", param="payload") from None
    except ConfigError:
        pass  # a forward reference cannot be resolved yet, so only the argument names were checked

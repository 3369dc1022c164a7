"""Passes a replay's ``redrive-id`` to the tasks with which a replayed task replaces itself.

Celery gives the last of them the ID of the replaced task, so its success completes the replay. Any of them can fail it.
"""

from collections.abc import Iterator
from typing import Any

from celery.exceptions import Ignore

from redrive.domain.message import ID_HEADER


def follow_replacements(celery_app: Any) -> None:
    """Extend ``on_replace`` of each task, whatever its base class. Repeating the call changes nothing."""
    for task in celery_app.tasks.values():
        if not isinstance(task.on_replace, _ReplacementHook):
            task.on_replace = _ReplacementHook(task)


def is_replacement(exc: BaseException) -> bool:
    """Return whether ``Task.replace`` raised an exception."""
    return isinstance(exc, Ignore) and exc.args == ("Replaced by new task",)


class _ReplacementHook:
    def __init__(self, task: Any) -> None:
        self._task, self._on_replace = task, task.on_replace

    def __call__(self, sig: Any) -> Any:
        request = self._task.request
        if delivery_id := request.get(ID_HEADER):
            # Celery has appended the rest of the task's own chain, which is not part of the replay.
            later_ids = {options.get("task_id") for options in _task_options(request.chain or ())} - {None}
            for options in _task_options(sig):
                if options.get("task_id") not in later_ids:
                    options["headers"] = {**(options.get("headers") or {}), ID_HEADER: delivery_id}
        return self._on_replace(sig)


def _task_options(canvas: Any) -> Iterator[dict[str, Any]]:
    """Yield the options that decide the headers of the tasks in a signature, or in a sequence of signatures."""
    if not isinstance(canvas, dict):
        for signature in canvas:
            yield from _task_options(signature)
    elif canvas.get("subtask_type") in ("chain", "group", "chord"):
        if "headers" in canvas["options"]:  # they replace those of its members
            yield canvas["options"]
        for part in ("tasks", "header", "body"):
            yield from _task_options(canvas["kwargs"].get(part) or ())
    else:
        yield canvas.setdefault("options", {})

"""The stored form of a task call, and the lookup of the task that it names."""

import inspect
import json
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from datetime import datetime
from typing import Any, Final, Self

from django.tasks import Task
from django.tasks.exceptions import InvalidTask
from django.utils.json import normalize_json

from redrive.domain.payload_size import SizeLimit
from redrive.errors import PayloadInvalid, UnknownHandler
from redrive.process.argument_types import read_signature

DECLARED: Final[dict[str, Task]] = {}
"""The tasks that this process has declared for a redrive backend, by module path."""


def plain(value: object, limit: SizeLimit) -> Any:
    """Convert a value to JSON types by Django's rules. Dictionary keys become strings, as in a ``JSONField``."""
    if value is None:
        return None
    limit.check_value(value)
    return json.loads(json.dumps(normalize_json(value)))


@dataclass(frozen=True)
class StoredCall:
    """A job's payload. Only ``task`` is required, so that schedules and other producers can write one."""

    task: str
    args: list[Any] = field(default_factory=list)
    kwargs: dict[str, Any] = field(default_factory=dict)
    queue_name: str | None = None
    priority: int = 0
    run_after: str | None = None
    application: str | None = None
    """The named application that enqueued a job of a queue's handler, which other applications have too."""

    @classmethod
    def of(cls, task: Task, args: Sequence[Any], kwargs: Mapping[str, Any], limit: SizeLimit) -> Self:
        """Describe a call. Raises ``TypeError`` for an argument that is not JSON-serializable."""
        run_after = None if task.run_after is None else task.run_after.isoformat()
        stored_args, stored_kwargs = plain((args, kwargs), limit)
        return cls(task.module_path, stored_args, stored_kwargs, task.queue_name, task.priority, run_after)

    def as_payload(self) -> dict[str, Any]:
        """Return the payload that :meth:`parse` reads."""
        return {name: value for name, value in vars(self).items() if value is not None or name != "application"}

    @classmethod
    def parse(cls, payload: object) -> Self:
        """Read a payload, or raise :class:`PayloadInvalid`."""
        if isinstance(payload, dict) and isinstance(payload.get("task"), str):
            call = cls(**{spec.name: payload[spec.name] for spec in fields(cls) if spec.name in payload})
            if isinstance(call.args, list) and isinstance(call.kwargs, dict):
                return call
        raise PayloadInvalid('the payload must have the form {"task": "module.function", "args": [], "kwargs": {}}')

    @classmethod
    def parse_for(cls, task: Task, payload: object) -> Self:
        """Read a payload for a task's own handler. Unless it is a stored call, it has the keyword arguments.

        As for a typed task, a schedule's field ``due`` is passed only to a function with that parameter.
        """
        if not isinstance(payload, dict | None):
            raise PayloadInvalid("the payload must be a JSON object with the task's keyword arguments")
        kwargs = dict(payload or {})
        if kwargs.get("task") == task.module_path:
            return cls.parse(payload)
        if "due" not in read_signature(task.func).parameters:
            kwargs.pop("due", None)
        return cls(task.module_path, kwargs=kwargs, priority=task.priority)

    @classmethod
    def check_for(cls, task: Task, payload: object) -> None:
        """Raise :class:`PayloadInvalid` unless a payload's arguments match the parameters of a task."""
        cls.parse_for(task, payload).arguments_for(task)

    def arguments_for(self, task: Task) -> dict[str, Any]:
        """Return the call's arguments and the task's defaults by name, or raise :class:`PayloadInvalid`."""
        signature = read_signature(task.func)
        try:
            bound = signature.bind(*[None] * task.takes_context, *self.args, **self.kwargs)
        except TypeError as exc:
            raise PayloadInvalid(str(exc)) from None
        bound.apply_defaults()
        parameters = list(signature.parameters.values())[task.takes_context :]
        return {p.name: bound.arguments[p.name] for p in parameters if p.kind is not p.VAR_KEYWORD} | self.kwargs

    def find_task(self) -> Task | None:
        """Return the task as it was declared, or None if it is not loaded. Never imports anything."""
        task = DECLARED.get(self.task)
        if task is None:  # it may be declared for another backend, and enqueued with using(backend=...)
            module, _, name = self.task.rpartition(".")
            task = inspect.getattr_static(sys.modules.get(module), name, None)
        return task if issubclass(type(task), Task) else None

    def resolve(self, backend: str) -> Task:
        """Return the task with this call's options, or raise :class:`UnknownHandler`."""
        if (task := self.find_task()) is None:
            raise UnknownHandler(
                f"no task {self.task[:200]!r} is loaded; deploy it, or add its module to REDRIVE['TASK_MODULES']"
            )
        queue_name = self.queue_name or task.queue_name
        is_immediate = self.run_after is None and task.run_after is None
        if is_immediate and (task.backend, task.queue_name, task.priority) == (backend, queue_name, self.priority):
            return task  # to validate a copy, Django would create a backend instance for every job
        try:
            run_after = None if self.run_after is None else datetime.fromisoformat(self.run_after)
            return replace(task, backend=backend, queue_name=queue_name, priority=self.priority, run_after=run_after)
        except InvalidTask, TypeError, ValueError:
            raise PayloadInvalid("the payload's queue_name, priority or run_after is invalid") from None

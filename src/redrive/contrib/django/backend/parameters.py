"""The parameters of a Django task that has a failure callback, or is one."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import cached_property
from inspect import Parameter
from typing import Any, NamedTuple

from django.tasks import Task

from redrive.domain.failure import Failure
from redrive.jobs.tasks.arguments import UNRESOLVED_ERRORS, is_failure_parameter, split_tags
from redrive.jobs.tasks.decorators import may_inject
from redrive.process.argument_types import read_signature
from redrive.worker.jobs import TaskParameters


class CallbackArguments(NamedTuple):
    """A failure callback's keyword arguments."""

    stored: dict[str, Any]
    """The failed job's JSON values."""
    decoded: dict[str, Any]
    """The failure and the failed task's defaults. A ``TaskResult`` cannot have them, because they are not JSON."""


class DjangoParameters:
    """Applies the rules for a typed task's failure callbacks to a Django task, whose arguments stay JSON values."""

    def __init__(self, task: Task) -> None:
        self._task = task

    @cached_property
    def _parameters(self) -> dict[str, Parameter]:
        return dict(list(read_signature(self._task.func).parameters.items())[self._task.takes_context :])

    def defaults(self) -> dict[str, Any]:
        """Return nothing, because the failure of a Django task already has its defaults."""
        return {}

    def may_have(self, name: str) -> bool:
        """Return whether a job of this task can have an argument with this name."""
        return name in self._parameters or any(p.kind is p.VAR_KEYWORD for p in self._parameters.values())

    def missing_from(self, failed: TaskParameters) -> list[str]:
        """Return the arguments that this failure callback requires, and that no job of the ``failed`` task has."""
        if may_inject(self._task.func):
            return []
        named = (p for p in self._parameters.values() if p.kind not in (p.VAR_POSITIONAL, p.VAR_KEYWORD))
        required = (p for p in named if p.default is p.empty and not _is_failure(self._task.func, p))
        return sorted(p.name for p in required if not failed.may_have(p.name))

    def select(self, failure: Failure, defaults: Mapping[str, Any]) -> CallbackArguments:
        """Return the arguments that this failure callback declares. ``defaults`` are those of the failed task."""
        arguments, decoded = {}, {}
        if isinstance(failure.arguments, dict):
            arguments = split_tags(failure.arguments)[0]
            failure = replace(failure, arguments=arguments)
            decoded = {name: defaults[name] for name in (defaults.keys() & self._parameters.keys()) - arguments.keys()}
        decoded |= {name: failure for name, p in self._parameters.items() if _is_failure(self._task.func, p)}
        # A keyword cannot fill *args, which a typed task stores as "*" and a Django task under the parameter's name.
        skipped = {*decoded, "*", *(name for name, p in self._parameters.items() if p.kind is p.VAR_POSITIONAL)}
        stored = {name: value for name, value in arguments.items() if self.may_have(name) and name not in skipped}
        return CallbackArguments(stored, decoded)


def _is_failure(function: Callable[..., Any], parameter: Parameter) -> bool:
    try:
        return is_failure_parameter(function, parameter)
    except UNRESOLVED_ERRORS:  # Django never reads annotations, so their types may exist only for type checkers
        return False

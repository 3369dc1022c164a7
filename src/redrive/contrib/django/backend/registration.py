"""Registers a handler for each of Django's tasks, and one for each queue. The queue's name is also its pool's.

A queue's handler runs the jobs that name their task only in the payload: those of earlier releases, and those of a task
that cannot have a handler of its own.
"""

import inspect
import sys
import threading
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import partial
from typing import Any, Final, Self

from django.core.exceptions import ImproperlyConfigured
from django.tasks import Task

from redrive.contrib.django.application import app
from redrive.contrib.django.backend.calls import StoredCall, plain
from redrive.contrib.django.backend.execution import QueueHandler, TaskHandler
from redrive.contrib.django.backend.interruptions import is_database_outage
from redrive.contrib.django.backend.parameters import DjangoParameters
from redrive.contrib.django.conf import check_keys
from redrive.domain.handlers import with_alias
from redrive.domain.policy import Policy, given_fields
from redrive.domain.pools import DJANGO_QUEUE_PREFIX, MAX_POOL_NAME, is_django_queue
from redrive.domain.values import check_slug
from redrive.errors import ConfigError, InvalidInput, PayloadInvalid, RedriveError
from redrive.process.running_job import running_job
from redrive.runtime.task_defaults import policy_of_options
lazy from redrive.runtime.internals import AppInternals

_OPTIONS: Final = (
    "policy",
    "timeout",
    "unknown",
    "idempotent",
    "isolate",
    "store_error_message",
    "sensitive",
    "on_failure",
    "expires",
)
_NO_RETRIES: Final = Policy(
    max_attempts=5,
    max_age="2d",
    base="1s",
    factor=1,
    cap="1s",
    floor=0,
    jitter="equal",
    retry_after_cap="1d",
    count_throttled=False,
)
"""Django does not retry tasks, so a failure is final. The attempts are for tasks that lose their worker or database."""
_lock: Final = threading.Lock()
_backends: Final[dict[str, BackendSettings]] = {}
_declarations: Final[dict[str, Task | None]] = {}
"""Each task as it was declared, by module path. None for a task that workers know only through its queue."""


@dataclass(frozen=True)
class BackendSettings:
    """One entry of ``settings.TASKS``. ``sender`` is its backend class."""

    sender: type
    alias: str
    queues: frozenset[str]
    options: Mapping[str, Any]
    task_options: Mapping[str, Mapping[str, Any]]
    """Options by task path or pattern."""

    @classmethod
    def parse(cls, sender: type, alias: str, queues: set[str], options: Mapping[str, Any]) -> Self:
        """Validate a backend's ``OPTIONS``, or raise ``ImproperlyConfigured``."""
        setting = f"TASKS[{alias!r}]['OPTIONS']"
        _check_options(setting, options, "tasks")
        task_options = options.get("tasks", {})
        if not isinstance(task_options, Mapping) or not all(isinstance(pattern, str) for pattern in task_options):
            raise ImproperlyConfigured(f"{setting}['tasks'] must be a dictionary whose keys are task paths or patterns")
        for pattern, overrides in task_options.items():
            _check_options(f"{setting}['tasks'][{pattern!r}]", overrides)
        shared_options = {name: value for name, value in options.items() if name != "tasks"}
        return cls(sender, alias, frozenset(queues), shared_options, task_options)

    @property
    def queue_handlers(self) -> frozenset[str]:
        """The names of the queues' handlers."""
        return frozenset(map(self.queue_handler, self.queues or ["default"]))

    def queue_handler(self, queue: str) -> str:
        """Return the name of a queue's handler and pool. Without ``QUEUES``, workers cannot know the queues' names."""
        return self.with_alias(DJANGO_QUEUE_PREFIX + (queue if self.queues else "default"))

    def with_alias(self, name: str) -> str:
        """Return this backend's handler name for a task's path or a queue."""
        return with_alias(name, self.alias)

    def options_for(self, path: str) -> dict[str, Any]:
        """Return a task's handler options. Its own path overrides a pattern, and a longer pattern a shorter one."""
        options = dict(self.options)
        for pattern in sorted(self.task_options, key=lambda pattern: (pattern == path, len(pattern))):
            if fnmatchcase(path, pattern):
                changes = self.task_options[pattern]
                options.update(changes, policy=_policy_of(options).overlay(_policy_of(changes)))
                options.pop("unknown", None)  # it is now part of the policy
        return options


def register_backend(backend: BackendSettings) -> None:
    """Register the handlers of a backend's queues and of the known tasks. Replace them if a test changed ``TASKS``."""
    with _lock:
        if _backends.get(backend.alias) == backend:
            return
        for name in backend.queue_handlers:
            _register(name, QueueHandler(backend.sender, backend.alias, dict(backend.options)))
        for task in filter(None, _declarations.values()):
            _register_task(backend, task)
        _backends[backend.alias] = backend


def declare(task: Task) -> None:
    """Give a new task a handler in every backend, because any call can choose the backend with ``using``."""
    if (path := task.module_path) in _declarations:
        return
    # Workers would lack the handler of a task that using() moves from another kind of backend, or that a job imports.
    declared = inspect.getattr_static(sys.modules.get(task.func.__module__), task.name, None)
    is_known_to_workers = not issubclass(type(declared), Task) and running_job() is None
    with _lock:
        for backend in _backends.values() if is_known_to_workers else ():
            _register_task(backend, task)
        _declarations[path] = task if is_known_to_workers else None


def route_of(backend: BackendSettings, task: Task) -> tuple[str, str | None]:
    """Return the handler and the pool for a new job of a task."""
    queue, name = backend.queue_handler(task.queue_name), backend.with_alias(task.module_path)
    job = AppInternals(app).job_handlers.get(name)
    return (name, queue) if job is not None and queue in job.django_queues else (queue, None)


def scheduled_handler(task: Task, payload: Mapping[str, Any], options: Mapping[str, Any]) -> str:
    """Return the handler with which a schedule runs a task, or raise :class:`ConfigError`."""
    path, backend = task.module_path, _backends.get(task.backend)
    if options:
        raise ConfigError(f"set {', '.join(options)} for {path} in the OPTIONS['tasks'] of TASKS, not in the schedule")
    if backend is None or (handler := route_of(backend, task)[0]) in backend.queue_handlers:
        hint = "declare it for a RedriveBackend, in a module that workers import"
        raise ConfigError(f"task {path} has no handler of its own, which a schedule needs", hint=hint)
    try:
        StoredCall.check_for(task, {**payload, "due": ""})
    except PayloadInvalid as exc:
        raise ConfigError(f"the schedule cannot call task {path}: {exc}", param="payload") from None
    return handler


def unmatched_patterns() -> list[tuple[str, str]]:
    """Return the alias and the key of each entry in ``OPTIONS["tasks"]`` that applies to no task."""
    with _lock:
        paths = [path for path, task in _declarations.items() if task is not None]
        return [
            (backend.alias, pattern)
            for backend in _backends.values()
            for pattern in backend.task_options
            if not any(fnmatchcase(path, pattern) for path in paths)
        ]


def _check_options(setting: str, options: Mapping[str, Any], *other_keys: str) -> None:
    check_keys(setting, options, (*_OPTIONS, *other_keys))
    if not isinstance(options.get("policy", _NO_RETRIES), Policy):
        raise ImproperlyConfigured(f"{setting}['policy'] must be a redrive.Policy")
    try:
        _policy_of(options)
    except ConfigError as exc:
        raise ImproperlyConfigured(f"{setting}: {exc}") from exc


def _policy_of(options: Mapping[str, Any]) -> Policy:
    return policy_of_options(options.get("policy"), None, options.get("unknown"))


def _register_task(backend: BackendSettings, task: Task) -> None:
    """Register a task's handler, unless its name is invalid or taken, or no queue can be its pool."""
    name = backend.with_alias(task.module_path)
    existing = AppInternals(app).job_handlers.get(name)
    queues = {  # task_defaults may have put the queues in a pool, which the workers select
        queue
        for queue in backend.queue_handlers
        if len(queue) <= MAX_POOL_NAME and not AppInternals(app).job_handlers[queue].pool
    }
    with suppress(InvalidInput):
        check_slug(name, "task")
        if queues and (existing is None or isinstance(existing.function, TaskHandler)):
            usual_queue = backend.queue_handler(task.queue_name)
            _register(
                name,
                TaskHandler(backend.sender, backend.alias, backend.options_for(task.module_path), task),
                pool=usual_queue if task.backend == backend.alias and usual_queue in queues else None,
                priority=priority_level(task.priority),
            )
            job = AppInternals(app).job_handlers[name]
            job.django_queues = queues
            job.arguments = DjangoParameters(task)
            job.check_arguments = partial(StoredCall.check_for, task)


def _register(name: str, handler: QueueHandler, **routing: Any) -> None:
    existing = AppInternals(app).job_handlers.get(name)
    if existing is not None and isinstance(existing.function, QueueHandler):
        app.remove_handler(name)
    try:
        policy = _policy_of(handler.options)
        is_retried = bool(given_fields(policy).keys() - {"max_age", "on_unknown"})  # these two do not ask for retries
        options = {**handler.options, **routing, "policy": policy if is_retried else _NO_RETRIES.overlay(policy)}
        app.handler(name, store_result=True, **options)(handler)
    except RedriveError as exc:
        raise ImproperlyConfigured(f"TASKS[{handler.alias!r}] cannot register the handler {name!r}: {exc}") from exc
    job = AppInternals(app).job_handlers[name]
    job.dump_result = plain
    job.name_arguments = handler.name_arguments
    job.is_dispatcher = is_django_queue(name)
    if not is_retried:
        # By default a failed task is not retried, unless its worker was lost or the database was unavailable.
        job.no_retry_policy = job.policy.version
        job.is_outage = is_database_outage


def priority_level(priority: int) -> int:
    """Map Django's priority, from 100 down to -100, to a level from 0 to 3."""
    return sum(priority < lowest for lowest in (50, 1, 0))

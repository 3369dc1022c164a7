"""Registration of typed tasks as handlers."""

import inspect
from collections.abc import Callable
from typing import Any, Concatenate, Final, Protocol, Unpack, cast, overload

from redrive.access.transactions import require_no_transaction
from redrive.domain.envelope import Undecodable, payload_hash
from redrive.domain.job_options import options_of
from redrive.domain.payload import canonical_json
from redrive.domain.payload_size import SizeLimit
from redrive.domain.policy import ResolvedPolicy
from redrive.domain.schedule import Schedule
from redrive.domain.sensitive import original_type
from redrive.domain.values import check_reason
from redrive.errors import ConfigError, PayloadInvalid, UnknownHandler
from redrive.jobs.producer.job_spec import prepare_job, scheduled_spec
from redrive.jobs.tasks.names import default_name
from redrive.jobs.tasks.options import check_options
from redrive.jobs.tasks.scalar_codec import dump_object
from redrive.jobs.tasks.task import Task, build_handler
from redrive.ledger.base import EnqueueRequest, PublishRequest
from redrive.ledger.tables.pools import stored_options
from redrive.process.argument_types import parameter_names
from redrive.runtime.registry import HandlerRegistry
from redrive.worker.context import Context
from redrive.worker.jobs import HandlerOptions, check_callback
lazy from redrive.domain.recovery_rules import RecoveryRules
lazy from redrive.jobs.producer.scheduled_events import scheduled_event
lazy from redrive.ledger.queries.timeline import resolve_seq
lazy from redrive.ledger.records import DeliveryView
lazy from redrive.ledger.tables.event_targets import resolve_destinations
lazy from redrive.operations.cancel.single import cancel_delivery

_OPTIONS: Final = set(parameter_names(HandlerRegistry.handler)) - {"self"}


class _Untyped:
    """Matches only a first parameter that accepts anything, which type checkers would mistake for the context."""


class TaskDecorator(Protocol):
    """The decorator that ``app.task(...)`` returns."""

    @overload
    def __call__[**P, R](self, function: Callable[Concatenate[_Untyped, P], R], /) -> Task[..., R]: ...
    @overload
    def __call__[**P, R](self, function: Callable[Concatenate[Context, P], R], /) -> Task[P, R]: ...
    @overload
    def __call__[**P, R](self, function: Callable[P, R], /) -> Task[P, R]: ...


class TaskRegistry(HandlerRegistry):
    """A handler registry that also registers tasks."""

    @overload
    def task[**P, R](self, function: Callable[Concatenate[_Untyped, P], R], /) -> Task[..., R]: ...
    @overload
    def task[**P, R](self, function: Callable[Concatenate[Context, P], R], /) -> Task[P, R]: ...
    @overload
    def task[**P, R](self, function: Callable[P, R], /) -> Task[P, R]: ...
    @overload
    def task(self, /, *, name: str | None = None, **options: Unpack[HandlerOptions]) -> TaskDecorator: ...
    def task(
        self,
        function: Callable[..., Any] | None = None,
        /,
        *,
        name: str | None = None,
        **options: Unpack[HandlerOptions],
    ) -> Task[..., Any] | TaskDecorator:
        """Register a sync or async function as a task, with ``@app.task`` or ``@app.task(...)``.

        Arguments are validated against their annotations, stored as JSON and restored in the worker. A first parameter
        annotated :class:`Context` receives the job's context. A ``SecretStr`` or ``SecretBytes`` anywhere in an
        annotation makes the task sensitive.

        Args:
            function: The function to register.
            name: The handler name that is stored with each job. Defaults to ``module.function``.
            **options: Options for :meth:`handler`, such as ``timeout``. For tasks, ``store_result`` defaults to True.

        Returns:
            The task, or a decorator that returns one.

        Raises:
            ConfigError: The name is already registered, or a job could not call the function.
        """
        check_options("task", options, _OPTIONS)
        stores_result = options.setdefault("store_result", self._task_defaults.get("store_result", True))
        results = (lambda: self.results) if stores_result else None

        def register(function: Callable[..., Any], /) -> Task[..., Any]:
            _check_function(function)
            task: Task[..., Any] = Task(self, default_name(function) if name is None else name, function, results)
            existing = self._handlers.get(task.name)
            if existing is None or not _is_imported_twice(existing.function, function):
                self.handler(task.name, **options)(build_handler(task))
                self._handlers[task.name].arguments = task._arguments
                self._handlers[task.name].omits_due = task._arguments.collects("due")
                self._handlers[task.name].dump_result = task._returns.dump
                self._handlers[task.name].check_arguments = task._arguments.load
                self._handlers[task.name].has_secrets = task._has_secrets
                if (callback := self._handlers[task.name].on_failure) in self._handlers:  # else when a worker starts
                    check_callback(task.name, callback, self._handlers)
            return task

        return cast("TaskDecorator", register) if function is None else register(function)

    def _dump_object(self, value: object, limit: SizeLimit) -> object:
        return dump_object(value, limit)

    def _correction(self, view: DeliveryView, payload: Any, policy: ResolvedPolicy) -> EnqueueRequest | PublishRequest:
        """Build the write that corrects a dead letter, unless the payload does not match its task's parameters."""
        request = super()._correction(view, payload, policy)
        handler = self._handlers.get(view.handler)
        if handler is not None and handler.check_arguments is not None and isinstance(request, EnqueueRequest):
            (job,), decoders = request.items, handler.decoders
            # Another release runs a job with an unknown version, and a failure callback has another task's arguments.
            if job.envelope_version in decoders.versions and not self._is_failure_callback(view.id):
                try:
                    body, content_type = canonical_json(payload), original_type(job.content_type)
                    digest = payload_hash(content_type, body)
                    handler.check_arguments(decoders.decode(job.envelope_version, content_type, body, digest))
                except (PayloadInvalid, Undecodable) as error:
                    hint = f"nothing was changed; pass a JSON object with the arguments of {view.handler}"
                    raise PayloadInvalid(str(error), param="payload", hint=hint) from None
        return request

    def _is_failure_callback(self, delivery_id: str) -> bool:
        options = self.ledger.read_sync(lambda tx: stored_options(tx, resolve_seq(tx, delivery_id)))
        return options_of(options).failure is not None

    def _check_scheduled_job(self, schedule: Schedule, allow_unknown: bool) -> None:
        """Raise if the schedule's handler or destination is unknown, or its payload is invalid."""
        if schedule.event_type is not None:
            request = self._event_request([scheduled_event(schedule, 0)], None)
            self.ledger.read_sync(lambda tx: resolve_destinations(tx, request.events))
            return
        handler = self._handlers.get(schedule.handler)
        self._refuse_unencrypted_payload(schedule)
        if handler is None:
            if allow_unknown:
                return
            hint = "register it, or pass allow_unknown=True if another application runs it"
            raise UnknownHandler(f"this application has no handler {schedule.handler!r}", param="handler", hint=hint)
        spec = scheduled_spec(schedule, next(schedule.timing.after(0)), handler)
        prepare_job(spec, handler, False, self.max_payload_bytes, lambda: 0)
        if handler.check_arguments is not None:
            handler.check_arguments(spec.payload)

    def _cancel_job(self, delivery_id: str, reason: str) -> bool:
        require_no_transaction("cancel deliveries")
        check_reason(reason)
        # The default rules need no approval. Code cannot wait for one, and a refusal would leave the job replayable.
        return cancel_delivery(self.ledger, RecoveryRules(), delivery_id, reason, "library")


def _check_function(function: object) -> None:
    if not callable(function) or inspect.isclass(function) or not hasattr(function, "__name__"):
        raise ConfigError(
            f"a task must be a function, not a {type(function).__name__}", hint='use @app.task or @app.task(name="...")'
        )
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise ConfigError(f"task {function.__name__} must not be a generator, because its body would never run")


def _is_imported_twice(first: Callable[..., Any], second: Callable[..., Any]) -> bool:
    """Return whether both are one function of the main script, which has also been imported under its own name."""
    return first.__module__ != second.__module__ and default_name(first) == default_name(second)

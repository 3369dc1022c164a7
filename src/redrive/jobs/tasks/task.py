"""The object that ``@app.task`` returns."""

import copy
import dataclasses
import functools
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any, Final, Self, Unpack, cast

from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.outcome import Category
from redrive.domain.policy import Policy
from redrive.domain.values import check_label, tenant_name
from redrive.errors import ConfigError, InvalidInput, PayloadInvalid
from redrive.jobs.producer.job_spec import EnqueueOptions, JobSpec
from redrive.jobs.producer.producer import Producer
from redrive.jobs.producer.results import Job
from redrive.jobs.tasks.arguments import Arguments
from redrive.jobs.tasks.job import ReturnValue, TaskJob, task_job
from redrive.jobs.tasks.options import check_options
from redrive.process.argument_types import require_type
from redrive.process.ownership import current_owner
from redrive.worker.context import Context, direct_call
from redrive.worker.error_details import InvalidArguments
from redrive.worker.jobs import Function, is_async
lazy from redrive.jobs.results import Results

_OPTIONS: Final = {"connection", *(field.name for field in dataclasses.fields(JobSpec))} - {"handler", "payload"}
_CELERY_ADVICE: Final = {
    "AsyncResult": "use .job(delivery_id).result()",
    "delay": "use .enqueue(...)",
    "delay_on_commit": "use .using(connection=...).enqueue(...)",
    "apply": "call the task, or use .enqueue(...).result() in a sandbox",
    "MaxRetriesExceededError": "check ctx.attempt == ctx.max_attempts before you raise redrive.Retry",
    "apply_async": "use .using(...).enqueue(...)",
    "s": "use .spec(...) with app.enqueue_many()",
    "retry": "raise redrive.Retry",
    "request": "use redrive.current_context()",
}


class Task[**P, R]:
    """A function registered with :meth:`Redrive.task`. Calling it runs the function directly, without a job.

    Such a call has no context, even inside a job. To share a job with the task, call ``task.function(ctx, ...)``.

    Attributes:
        name: The name of the task's handler, which is stored with each job.
        function: The undecorated function.
    """

    def __init__(
        self, app: Producer, name: str, function: Callable[..., R], results: Callable[[], Results] | None
    ) -> None:
        functools.update_wrapper(self, function, updated=())
        self.name = name
        self.function = function
        self._app = app
        self._arguments = Arguments(function)
        self._returns = ReturnValue(self._arguments.return_type, results)
        self._options: dict[str, Any] = {}
        self.__signature__ = self._arguments.signature

    def __repr__(self) -> str:
        return f"<Task {self.name}>"

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        context_args = self._context_args_without_job()
        with direct_call():
            result = self.function(*context_args, *args, **kwargs)
        if isinstance(result, Coroutine) and current_owner() is not None:
            return cast("R", _await_directly(result))  # an async function's body has not started yet
        return result

    def _context_args_without_job(self) -> list[None]:
        """Return the arguments that a direct call passes for the function's context, or refuse the call."""
        if not self._arguments.takes_context:
            return []
        if self._arguments.requires_context:
            raise InvalidInput(
                f"task {self.name} needs a Context, but a direct call has no job",
                hint="use .enqueue(...) to give the task its own job, or .function(ctx, ...) to share the caller's job "
                "and delivery ID. If the task can run without a job, annotate the parameter Context | None",
            )
        return [None]

    def using(self, **options: Unpack[EnqueueOptions]) -> Self:
        """Return a copy of this task that enqueues with the given options.

        Args:
            **options: Options of :meth:`Redrive.enqueue`, such as ``key``, ``delay`` and ``connection``.
        """
        check_options("using", options, _OPTIONS)
        task = copy.copy(self)
        task._options = {**self._options, **options}
        earlier, changes = self._options.get("policy"), options.get("policy")
        if isinstance(earlier, Policy) and isinstance(changes, Policy):
            task._options["policy"] = earlier.overlay(changes)
        return task

    def enqueue(self, /, *args: P.args, **kwargs: P.kwargs) -> TaskJob[R]:
        """Enqueue a job that calls the function. Each call creates a new job unless :meth:`using` sets a ``key``.

        Args:
            *args: The function's positional arguments.
            **kwargs: The function's keyword arguments.

        Raises:
            TypeError: An argument is missing or unexpected.
            PayloadInvalid: An argument does not match its annotation, or cannot be restored from JSON.
            RedriveError: Any error of :meth:`Redrive.enqueue`.
        """
        job = self._app.enqueue(self.name, self._payload(args, kwargs), **self._job_options())
        return task_job(job, self._returns, self._app)

    async def enqueue_async(self, /, *args: P.args, **kwargs: P.kwargs) -> TaskJob[R]:
        """Enqueue a job without blocking the event loop. See :meth:`enqueue`."""
        job = await self._app.enqueue_async(self.name, self._payload(args, kwargs), **self._job_options())
        return task_job(job, self._returns, self._app)

    def job(self, delivery_id: str) -> TaskJob[R]:
        """Refer to an earlier job of this task by its delivery ID. Does not query the ledger.

        The job of another task counts as missing. If :meth:`using` sets a ``tenant``, so does another tenant's job.
        """
        require_type(delivery_id, str, "delivery_id")
        named = self._options.get("tenant", DEFAULT_TENANT)
        tenant = None if named is DEFAULT_TENANT else check_label(tenant_name(named), "tenant")
        check = functools.partial(self._app._require_job, delivery_id, self.name, tenant)
        return task_job(Job(delivery_id, created=False), self._returns, self._app, check)

    def spec(self, /, *args: P.args, **kwargs: P.kwargs) -> JobSpec:
        """Describe a job for :meth:`Redrive.enqueue_many`. Takes the same arguments as :meth:`enqueue`."""
        options = dict(self._job_options())
        if options.pop("connection", None) is not None:
            raise InvalidInput("pass connection to enqueue_many(), not to each job in the batch", param="connection")
        return JobSpec(self.name, self._payload(args, kwargs), **options)

    def _job_options(self) -> dict[str, Any]:
        """Return a new job's options. A payload with unmasked secrets stays sensitive in any application or client."""
        return {**self._options, "sensitive": True} if self._arguments.has_secrets else self._options

    def _has_secrets(self) -> bool:
        try:
            return self._returns.has_secrets or self._arguments.has_secrets
        except ConfigError:  # enqueuing or running the task reports the undefined type
            return False

    def _payload(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> dict[str, Any]:
        """Convert a call's arguments to a job payload, counting invalid payloads in the rejection statistics."""
        return self._app._rejections.count_error(lambda: self._arguments.dump(args, kwargs, self._app._early_limit()))

    if not TYPE_CHECKING:  # type checkers would accept every attribute

        def __getattr__(self, name):
            advice = f": {_CELERY_ADVICE[name]}" if name in _CELERY_ADVICE else ""
            raise AttributeError(f"a redrive task has no attribute {name!r}{advice}")


async def _await_directly[R](coroutine: Coroutine[Any, Any, R]) -> R:
    with direct_call():
        return await coroutine


def build_handler(task: Task[..., Any]) -> Function:
    """Return the handler ``(context, payload)`` that restores a job's arguments and calls the task's function."""
    arguments = task._arguments

    def run(context: Context, payload: Any) -> Any:
        try:
            if (failure := context._failure) is None:
                args, kwargs = arguments.load(payload)
            else:
                failed = getattr(task._app._handlers.get(failure.task), "arguments", None)
                args, kwargs = arguments.load_failure(failure, {} if failed is None else failed.defaults())
        except PayloadInvalid as exc:
            raise InvalidArguments(Category.PAYLOAD_INVALID, exc.message) from None
        if arguments.takes_context:
            return task.function(context, *args, **kwargs)
        return task.function(*args, **kwargs)

    async def run_async(context: Context, payload: Any) -> Any:
        return await run(context, payload)

    return functools.update_wrapper(run_async if is_async(task.function) else run, task.function, updated=())

"""Registration of an application's middleware and hooks."""

import contextlib
import inspect
from collections.abc import AsyncIterator, Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

from redrive.errors import ConfigError
from redrive.process.argument_types import read_signature
from redrive.worker.context import Context
from redrive.worker.middleware import Middleware, name_of
lazy from redrive.jobs.producer.job_spec import JobSpec
lazy from redrive.ledger.records import DeadLetterView

Hook = Callable[..., object]


@dataclass(eq=False)
class RegisteredHooks:
    """An application's middleware and hooks, in order of registration."""

    enqueue: list[Middleware] = field(default_factory=list)
    job: list[Middleware] = field(default_factory=list)
    dead_letter: list[Hook] = field(default_factory=list)
    start: list[Hook] = field(default_factory=list)
    stop: list[Hook] = field(default_factory=list)


class Hooks:
    """Decorators that register middleware and hooks. Each raises ``ConfigError`` for an unusable function."""

    def __init__(self) -> None:
        self._registered = RegisteredHooks()
        """The registered functions. For use by the worker."""

    def around_enqueue[EnqueueMiddleware: Callable[[list[JobSpec]], Iterator[None]]](
        self, function: EnqueueMiddleware
    ) -> EnqueueMiddleware:
        """Register middleware for every enqueue call.

        Args:
            function: A generator function ``(specs)`` that yields once. Before yielding, it can replace items of the
                ``JobSpec`` list, for example to set ``metadata``, or raise to reject the call. The ``yield`` evaluates
                to the list of jobs.
        """
        _register(self._registered.enqueue, function, "specs", yields=True)
        return function

    def around_job[JobMiddleware: Callable[[Context, Any], Iterator[None] | AsyncIterator[None]]](
        self, function: JobMiddleware
    ) -> JobMiddleware:
        """Register middleware for every attempt of a sync or async job.

        Args:
            function: A generator function ``(context, payload)`` that yields once. The handler runs at the ``yield``.
                An exception fails the attempt, unless ``complete_in`` has committed.
                It can be ``async def``, and then runs on the event loop, even around a sync job.
        """
        _register(self._registered.job, function, "context", "payload", yields=True, can_await=True)
        return function

    def on_dead_letter[DeadLetterHook: Callable[[DeadLetterView], object]](
        self, function: DeadLetterHook
    ) -> DeadLetterHook:
        """Register a function that a worker calls in the background after committing a dead letter.

        Args:
            function: A sync or async function that takes a ``DeadLetterView``. Exceptions are logged.
        """
        _register(self._registered.dead_letter, function, "letter")
        return function

    def on_worker_start[WorkerHook: Callable[[], object]](self, function: WorkerHook) -> WorkerHook:
        """Register a function that each worker process calls before claiming deliveries.

        Args:
            function: A sync or async function without arguments. If it raises, the worker does not start.
        """
        _register(self._registered.start, function)
        return function

    def on_worker_stop[WorkerHook: Callable[[], object]](self, function: WorkerHook) -> WorkerHook:
        """Register a function that each worker process calls after draining, in reverse order of registration.

        Args:
            function: A sync or async function without arguments. Exceptions are logged.
        """
        _register(self._registered.stop, function)
        return function


def _register(
    functions: list[Hook], function: Hook, *parameters: str, yields: bool = False, can_await: bool = False
) -> None:
    keyword = "def or async def" if can_await else "def, not async def"
    expected = f"a generator function ({keyword}, with one yield)" if yields else "a function without a yield"
    error = ConfigError(f"{name_of(function)} must be {expected} that accepts ({', '.join(parameters)})")
    is_usable = can_await if inspect.isasyncgenfunction(function) else inspect.isgeneratorfunction(function) == yields
    if not is_usable:
        raise error
    try:
        with contextlib.suppress(ValueError):  # some built-in functions have no signature
            read_signature(function, follow_wrapped=False).bind(*parameters)
    except TypeError:
        raise error from None
    if function not in functions:
        functions.append(function)

"""Runs middleware: generator functions that yield once, around an enqueue call or a handler."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import copy
import logging
from collections.abc import Callable, Generator, Iterator, Sequence
from typing import Any

from redrive.domain.signals import Signal
from redrive.errors import ConfigError
from redrive.worker import scopes
from redrive.worker.awaitables import await_nested, is_pending
from redrive.worker.context import Context
from redrive.worker.jobs import JobHandler

Middleware = Callable[..., Any]
_log = logging.getLogger("redrive.hooks")


def name_of(function: object) -> str:
    """Return a function's name for messages."""
    return str(getattr(function, "__qualname__", type(function).__name__))


class Chain(contextlib.ExitStack):
    """A context manager for one call through middleware. Set :attr:`result` before leaving it.

    After the call, middleware can replace its result or exception only by raising one of ``overrides``.
    """

    def __init__(
        self, middleware: Sequence[Middleware], *args: Any, overrides: tuple[type[BaseException], ...] = ()
    ) -> None:
        """Call each middleware generator with ``args`` and run it up to its ``yield``."""
        super().__init__()
        self.result: Any = None
        self._overrides = overrides
        """The exception types that middleware may raise after its ``yield`` to replace the call's outcome."""
        with contextlib.ExitStack() as entered:
            for function in middleware:
                entered.enter_context(self._layer(function(*args)))
            self.push(entered.pop_all())

    @contextlib.contextmanager
    def _layer(self, generator: Generator[None, Any, object]) -> Iterator[None]:
        try:
            next(generator)
        except StopIteration:
            raise ConfigError(
                f"middleware {name_of(generator)} returned without yielding; it must yield once"
            ) from None
        try:
            yield
        except BaseException as exc:
            self._resume(generator, exc)
            raise
        self._resume(generator, None)

    def _resume(self, generator: Generator[None, Any, object], error: BaseException | None) -> None:
        """Run the code after a middleware's ``yield``, passing it the call's result or ``error``.

        A new exception from that code is only logged, unless it is one of the types allowed to replace the outcome
        (``_overrides``) and the call was not cancelled.
        """
        try:
            if error is None:
                generator.send(self.result)
            else:
                generator.throw(error)
            _log.error("middleware %s yielded twice; it must yield once", name_of(generator))
            generator.close()
        except StopIteration:
            pass
        except (Exception, SystemExit) as exc:
            if exc is error:
                return
            if isinstance(exc, self._overrides) and not isinstance(error, asyncio.CancelledError):
                raise
            _log.error(
                "middleware %s raised after its yield; the outcome is unchanged", name_of(generator), exc_info=exc
            )


def with_middleware(job: JobHandler, middleware: Sequence[Middleware]) -> JobHandler:
    """Return a handler whose function runs inside ``middleware``, in the function's own thread or task."""
    if not middleware:
        return job

    def begin(context: Context, payload: Any) -> Any:
        with contextlib.ExitStack() as stack:
            chain = stack.enter_context(Chain(middleware, context, payload, overrides=(Signal,)))
            chain.enter_context(scopes.inner_scope())
            chain.result = job.function(context, payload)
            if is_pending(chain.result):
                stack.pop_all()
                return _finish(chain)
        return chain.result

    def begin_in_thread(context: Context, payload: Any) -> Any:
        # A sync decorator can return a coroutine. Finish it on the loop, with the variables that middleware has set.
        variables = contextvars.copy_context()
        value = variables.run(begin, context, payload)

        async def finish() -> Any:
            return await asyncio.create_task(value, context=variables)

        return finish() if is_pending(value) else value

    wrapped = copy.copy(job)
    wrapped.function = begin if job.is_async else begin_in_thread
    return wrapped


async def _finish(chain: Chain) -> Any:
    with chain:
        chain.result = await await_nested(chain.result)
    return chain.result

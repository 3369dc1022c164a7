"""Runs middleware: generator functions that yield once, around an enqueue call or a handler."""

import asyncio
import contextlib
import contextvars
import copy
import inspect
import logging
from collections.abc import AsyncGenerator, Callable, Generator, Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, wait
from functools import partial
from itertools import takewhile
from typing import Any, Final

from redrive.domain.signals import Signal
from redrive.errors import ConfigError
from redrive.process.ownership import adopt_task
from redrive.worker import children, scopes
from redrive.worker.awaitables import JOB_LOOP, await_nested, is_pending
from redrive.worker.context import Context
from redrive.worker.jobs import Function, JobHandler
from redrive.worker.outcomes import is_failure

Middleware = Callable[..., Any]
_YIELDED_TWICE: Final = "middleware %s yielded twice; it must yield once"
_log = logging.getLogger("redrive.hooks")


def name_of(function: object) -> str:
    """Return a function's name for messages."""
    return str(getattr(function, "__qualname__", type(function).__name__))


class Chain(contextlib.ExitStack):
    """A context manager for one call through middleware. Set :attr:`result` before leaving it.

    An exception after a ``yield`` can fail a job. Around an enqueue it is only logged, because the jobs are stored.
    """

    def __init__(self, middleware: Sequence[Middleware], *args: Any, is_job: bool = False) -> None:
        """Call each middleware generator with ``args`` and run it up to its ``yield``."""
        super().__init__()
        self.result: Any = None
        self._is_job = is_job
        with contextlib.ExitStack() as entered:
            for function in middleware:
                entered.enter_context(self._layer(function(*args)))
            self.push(entered.pop_all())

    @contextlib.contextmanager
    def _layer(self, generator: Generator[None, Any, object]) -> Iterator[None]:
        try:
            next(generator)
        except StopIteration:
            raise _missing_yield(generator) from None
        try:
            yield
        except BaseException as exc:
            self._resume(generator, exc)
            raise
        self._resume(generator, None)

    def _resume(self, generator: Generator[None, Any, object], error: BaseException | None) -> None:
        """Run the code after a middleware's ``yield``, passing it the call's result or ``error``."""
        try:
            if error is None:
                generator.send(self.result)
            else:
                generator.throw(error)
            _log.error(_YIELDED_TWICE, name_of(generator))
            generator.close()
        except StopIteration:
            pass
        except (Exception, SystemExit) as exc:
            if self._is_job and _changes_outcome(exc, self.result if error is None else error):
                raise
            _log_late_error(generator, exc, error)


def _missing_yield(generator: object) -> ConfigError:
    return ConfigError(f"middleware {name_of(generator)} returned without yielding; it must yield once")


def _changes_outcome(exc: BaseException, ending: object) -> bool:
    """Return whether an exception from after a ``yield`` replaces the value that the job raised or returned."""
    return not is_failure(ending) or (isinstance(exc, Signal) and not isinstance(ending, asyncio.CancelledError))


def _log_late_error(generator: object, exc: BaseException, call_error: BaseException | None) -> None:
    if exc is not call_error:
        _log.error("middleware %s raised after its yield; the outcome is unchanged", name_of(generator), exc_info=exc)


def with_middleware(job: JobHandler, middleware: Sequence[Middleware]) -> JobHandler:
    """Return a handler whose function runs inside ``middleware``.

    Sync middleware runs in the function's own thread or task, and async middleware on the event loop.
    """
    if not middleware:
        return job
    wrapped = copy.copy(job)
    wrapped.function = _nest(job, middleware)
    return wrapped


def _nest(job: JobHandler, middleware: Sequence[Middleware]) -> Function:
    """Put the leading sync middleware around the first async one, and that around the rest."""
    leading = list(takewhile(lambda function: not inspect.isasyncgenfunction(function), middleware))
    inner = job.function
    if rest := middleware[len(leading) :]:
        inner = partial(_around_async if job.is_async else _around_thread, rest[0], _nest(job, rest[1:]))
    return partial(_begin if job.is_async else _begin_in_thread, leading, inner)


def _begin(middleware: Sequence[Middleware], inner: Function, context: Context, payload: Any) -> Any:
    with contextlib.ExitStack() as stack:
        chain = stack.enter_context(Chain(middleware, context, payload, is_job=True))
        chain.enter_context(scopes.inner_scope())
        chain.result = inner(context, payload)
        if is_pending(chain.result):
            stack.pop_all()
            return _finish(chain)
    return chain.result


def _begin_in_thread(middleware: Sequence[Middleware], inner: Function, context: Context, payload: Any) -> Any:
    # A sync decorator can return a coroutine. Finish it on the loop, with the variables that middleware has set.
    variables = contextvars.copy_context()
    value = variables.run(_begin, middleware, inner, context, payload)

    async def finish() -> Any:
        return await asyncio.create_task(value, context=scopes.claim_locals(variables))

    return finish() if is_pending(value) else value


async def _finish(chain: Chain) -> Any:
    with chain:
        chain.result = await await_nested(chain.result)
    return chain.result


async def _around_async(middleware: Middleware, inner: Function, context: Context, payload: Any) -> Any:
    """Await ``inner`` inside one async middleware, by the rules of :class:`Chain`."""
    generator = middleware(context, payload)
    try:
        await anext(generator)
    except StopAsyncIteration:
        raise _missing_yield(generator) from None
    try:
        result = await await_nested(inner(context, payload))
    except GeneratorExit:  # an abandoned coroutine cannot await, so the loop closes the generator
        raise
    except BaseException as exc:
        await _resume_async(generator, None, exc)
        raise
    await _resume_async(generator, result, None)
    return result


async def _resume_async(generator: AsyncGenerator[None, Any], result: Any, error: BaseException | None) -> None:
    try:
        await (generator.asend(result) if error is None else generator.athrow(error))
        _log.error(_YIELDED_TWICE, name_of(generator))
        await generator.aclose()
    except StopAsyncIteration:
        pass
    except (Exception, SystemExit) as exc:
        if isinstance(error, asyncio.CancelledError) and (task := asyncio.current_task()) and not task.cancelling():
            raise  # the middleware itself cancelled the job, as asyncio.timeout does
        if _changes_outcome(exc, result if error is None else error):
            raise
        _log_late_error(generator, exc, error)


def _around_thread(middleware: Middleware, inner: Function, context: Context, payload: Any) -> Any:
    """Call ``inner`` in this thread, while one async middleware waits at its ``yield`` in a task on the loop."""
    entered: Future[tuple[contextvars.Context, Any]] = Future()
    returned: Future[tuple[Any, BaseException | None]] = Future()
    returned.set_running_or_notify_cancel()  # cancelling the task does not stop this thread

    async def wait_for_thread(*_: object) -> Any:
        entered.set_result((contextvars.copy_context(), asyncio.current_task()))
        return _unwrap(*await asyncio.wrap_future(returned))

    async def run_middleware() -> tuple[Any, BaseException | None]:
        adopt_task()
        try:
            return await _around_async(middleware, wait_for_thread, context, payload), None
        except BaseException as exc:  # a task that raises SystemExit stops its loop
            return None, exc

    finished = asyncio.run_coroutine_threadsafe(run_middleware(), JOB_LOOP.get())
    steps: list[Future[Any]] = [entered, finished]
    wait(steps, return_when=FIRST_COMPLETED)
    if finished.done():
        return _unwrap(*finished.result())
    variables, task = entered.result()

    async def finish(awaitable: Any) -> Any:
        returned.set_result((awaitable, None))
        return _unwrap(*await task)

    try:
        if not context.holds_lease():
            raise TimeoutError(f"the job's timeout or lease ended before middleware {name_of(middleware)} yielded")
        value = scopes.claim_locals(variables).run(children.call, inner, context, payload)
    except BaseException as exc:
        returned.set_result((None, exc))
    else:
        if is_pending(value):
            return finish(value)
        returned.set_result((value, None))
    return _unwrap(*finished.result())


def _unwrap(value: Any, error: BaseException | None) -> Any:
    if error is not None:
        raise error
    return value

"""Calls a worker's start, stop and dead-letter hooks, outside the path that records outcomes."""

import asyncio
import contextlib
import decimal
import inspect
import logging
import math
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from typing import Final

from redrive.domain.handlers import customer_tenant
from redrive.domain.identity import to_text
from redrive.errors import RedriveError
from redrive.jobs.producer.hooks import Hook
from redrive.ledger.lifecycle.dead_letter_feed import DeadLetterRef, subscription
from redrive.process.event_loops import call_in_loop
from redrive.process.ownership import WorkOwner
from redrive.process.running_job import RUNNING_HOOK
from redrive.process.threads import to_daemon_thread
from redrive.worker import scopes
from redrive.worker.failures import FailureStreak
from redrive.worker.jobs import is_async
from redrive.worker.middleware import name_of
from redrive.worker.registration import run_unless_stopped
lazy from redrive.ledger.queries.criteria import DeadLetterFilter
lazy from redrive.ledger.records import DeadLetterView
lazy from redrive.runtime.internals import AppInternals

TIMEOUT_S: Final = 30.0
"""Seconds after which a dead-letter hook is abandoned, so that later calls can proceed."""
MAX_PENDING: Final = 100_000
GRACE_S: Final = 2.0
"""Minimum seconds allowed at shutdown for the pending dead-letter hooks, and for each stop hook."""
_log = logging.getLogger("redrive.hooks")


class HookRunner:
    """The hooks of one worker or relay."""

    def __init__(self, app: AppInternals) -> None:
        self._app = app
        self._hooks = app.hooks._registered
        self._loop = asyncio.get_running_loop()
        self._queue: asyncio.Queue[DeadLetterRef] = asyncio.Queue()
        self._pending = 0
        """The number of dead letters whose hooks are queued or running."""
        self._dropped = 0
        """The number of dead letters whose hooks were skipped because too many were pending."""
        self._hooks_ran = False
        """Whether a dead letter was processed since the last call to :meth:`has_more`."""
        self._drain_until = math.inf
        """The monotonic deadline for hooks during shutdown. Infinite until shutdown begins."""

    @contextlib.asynccontextmanager
    async def running(self, stop: asyncio.Event) -> AsyncIterator[None]:
        """Call the start hooks, then dead-letter hooks during the block, then the stop hooks."""
        with scopes.worker_scope(self._app.flask_app):
            async with self._calling_hooks(stop):
                yield

    @contextlib.asynccontextmanager
    async def _calling_hooks(self, stop: asyncio.Event) -> AsyncIterator[None]:
        if self._hooks.start:
            decimal.getcontext()  # create it here, so that a start hook can change the context that jobs copy
            await run_unless_stopped(stop, self._start())
        stopped = asyncio.create_task(stop.wait())
        # The first call to _time_left() starts the shutdown deadline, which must count from the stop request.
        stopped.add_done_callback(lambda _: self._time_left())
        try:
            async with self._dispatching() if self._hooks.dead_letter else contextlib.nullcontext():
                yield
        finally:
            stopped.cancel()
            for hook in reversed(self._hooks.stop):
                with decimal.localcontext():
                    await _call_hook("worker stop", hook, timeout_s=self._time_left())
            scopes.close()

    async def has_more(self, other: Callable[[], Awaitable[bool]] | None) -> bool:
        """Return whether an idle worker should continue, because a hook may enqueue a job or ``other`` finds work."""
        has_run, self._hooks_ran = self._hooks_ran, False
        return has_run or self._pending > 0 or (other is not None and await other())

    def _time_left(self) -> float:
        """Return the seconds allowed for a step of the shutdown. The first call starts the drain time."""
        now = time.monotonic()
        self._drain_until = min(self._drain_until, now + self._app.worker_settings.drain_s)
        return max(self._drain_until - now, GRACE_S)

    async def _start(self) -> None:
        for hook in self._hooks.start:
            if error := await _call_hook("worker start", hook, timeout_s=None):
                message = f"the worker did not start because its hook {name_of(hook)} raised {type(error).__name__}"
                raise RedriveError(message) from error

    @contextlib.asynccontextmanager
    async def _dispatching(self) -> AsyncIterator[None]:
        """Call the hooks for each new dead letter during the block. On exit, give pending calls time to finish."""
        dispatcher = asyncio.create_task(self._dispatch())
        try:
            with subscription(self._hooks, partial(call_in_loop, self._loop, self._add)):
                yield
        finally:
            finished = asyncio.create_task(self._queue.join())
            try:
                await asyncio.wait({finished, dispatcher}, timeout=self._time_left(), return_when="FIRST_COMPLETED")
            finally:
                finished.cancel()
                dispatcher.cancel()
                if missed := self._pending + self._dropped:
                    _log.error("hooks did not finish for %d dead letters; see: redrive dead list", missed)

    def _add(self, dead_letter_ref: DeadLetterRef) -> None:
        if self._pending < MAX_PENDING:
            self._pending += 1
            self._queue.put_nowait(dead_letter_ref)
            return
        if self._dropped % MAX_PENDING == 0:
            _log.error("skipping dead-letter hooks because %d calls are already pending", MAX_PENDING)
        self._dropped += 1

    async def _dispatch(self) -> None:
        while True:
            if dead_letter := await self._read_dead_letter(await self._queue.get()):
                for hook in self._hooks.dead_letter:
                    with decimal.localcontext():
                        kind, tenant = f"{dead_letter.delivery}: dead-letter", customer_tenant(dead_letter.tenant)
                        await _call_hook(kind, hook, dead_letter, timeout_s=TIMEOUT_S, tenant=tenant)
            self._pending -= 1
            self._hooks_ran = True
            self._queue.task_done()

    async def _read_dead_letter(self, dead_letter_ref: DeadLetterRef) -> DeadLetterView | None:
        """Read a dead letter, retrying during an outage. Return None if it belongs to another ledger."""
        failures = FailureStreak("reading a dead letter for its hooks", self._app.random)
        while True:
            try:
                return await to_daemon_thread(self._find_dead_letter, dead_letter_ref)
            except Exception as exc:
                await asyncio.sleep(failures.record_failure(exc))

    def _find_dead_letter(self, dead_letter_ref: DeadLetterRef) -> DeadLetterView | None:
        filters = DeadLetterFilter(deliveries=[to_text("dlv", dead_letter_ref.delivery_id)], state=None)
        for dead_letter in self._app.operations.dead_letters(filters).items:
            if (dead_letter.generation, dead_letter.died_at) == (dead_letter_ref.generation, dead_letter_ref.died_at):
                return dead_letter
        return None


async def _call_hook(
    kind: str, hook: Hook, *args: object, timeout_s: float | None, tenant: str | None = None
) -> BaseException | None:
    """Call a hook, in a thread unless it is async. Log and return its exception, if any."""

    async def finish(work: Awaitable[object]) -> None:
        await work  # its result may be a background task, which the scope must not wait for

    def begin() -> Awaitable[None] | None:
        try:
            value = hook(*args)
        except StopIteration as exc:  # a future cannot carry this exception
            raise RuntimeError("the hook raised StopIteration") from exc
        return finish(value) if inspect.isawaitable(value) else None

    token = RUNNING_HOOK.set(name_of(hook))
    try:
        async with asyncio.timeout(timeout_s) as timeout:
            with WorkOwner(tenant), scopes.task_scope():
                if is_async(hook):
                    work = scopes.call_async(begin)
                else:
                    work = await to_daemon_thread(scopes.call, begin, thread_ends=True)
                if work is not None:
                    await work
    except (Exception, SystemExit, asyncio.CancelledError) as exc:
        if isinstance(exc, asyncio.CancelledError) and (task := asyncio.current_task()) and task.cancelling():
            raise
        _log.error("%s hook %s %s", kind, name_of(hook), "timed out" if timeout.expired() else "raised", exc_info=exc)
        return exc
    finally:
        RUNNING_HOOK.reset(token)
    return None

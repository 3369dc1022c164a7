"""The loops that repeat a process's background duties and its other periodic tasks. Only these loops sleep."""

import asyncio
import contextlib
import contextvars
import threading
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Final, NamedTuple

from redrive.ledger.maintenance.signals import WorkSignal
from redrive.process.event_loops import call_in_loop
from redrive.process.threads import DaemonExecutor
from redrive.worker.failures import FailureStreak

START_DELAY_S: Final = 60.0
"""Average seconds before the first run of a task whose interval is longer than this."""
SIGNAL_INTERVAL_S: Final = 1.5
"""Average seconds between two reads of the signals."""
_SIGNALLED_INTERVAL_S: Final = 600.0
"""Average seconds after which a task runs without its signal."""
_WATCHED_INTERVAL_S: Final = 15.0
"""Seconds after which a watched task runs anyway, in case the thread that watches it is stuck."""
_reused_threads: contextvars.ContextVar[DaemonExecutor | None] = contextvars.ContextVar("duty_threads", default=None)
"""The thread pool of the running :class:`Maintenance`."""


WatchWork = Callable[[Callable[[], bool], float, Callable[[], None]], contextlib.AbstractContextManager[bool]]
"""Repeats a check at an interval in another thread, which calls back if it finds work. Yields False if it cannot."""


class DutyResult(NamedTuple):
    """The result of one run of a duty."""

    worked: bool = False
    """Whether the run made progress that may have left more to do, so that an idle worker should look again."""
    rest_s: float = 0.0
    """Seconds in which the duty must not run again, even if it is triggered."""
    again_s: float | None = None
    """Seconds after the rest at which to run it again. None means its usual interval."""
    is_unfinished: bool = False
    """Whether the duty has more work, for which only time has to pass."""


@dataclass(frozen=True, slots=True)
class MaintenanceTask:
    """A periodic maintenance task."""

    name: str
    """The name used in logs, as in "reaping failed"."""
    every_s: float
    """Seconds between two runs, on average."""
    run: Callable[[], Awaitable[object]]
    """The function to run, which may return a :class:`DutyResult`. Errors do not stop later runs."""
    urgent: asyncio.Event | None = None
    """An event that triggers an immediate run."""
    per_worker: bool = False
    """Whether every worker runs the task even when the mechanism is a broker. Otherwise only the relay does."""
    signal: WorkSignal | None = None
    """The signal that triggers a run instead of ``every_s``, if the tasks are passed through :func:`on_signals`."""
    close: Callable[[], Awaitable[None]] | None = None
    """Called when the loop ends."""
    has_work: Callable[[], bool] | None = None
    """A cheap, thread-safe check that returns False if a run would do nothing. It may block."""
    watch: WatchWork | None = None
    """Repeats ``has_work`` in a thread that is awake anyway, so that the task sleeps until it has work."""


def on_signals(tasks: Sequence[MaintenanceTask], read: Callable[[], Collection[WorkSignal]]) -> list[MaintenanceTask]:
    """Replace the intervals of the tasks that have a signal with one task that calls the blocking function ``read``."""
    events = {task.signal: task.urgent or asyncio.Event() for task in tasks if task.signal is not None}
    read_in_thread = in_thread(lambda stop: read(), reuse=True)

    async def trigger() -> None:
        for signal in events.keys() & await read_in_thread():
            events[signal].set()

    def has_signal() -> bool:
        return not events.keys().isdisjoint(read())

    return [
        MaintenanceTask("checking for maintenance work", SIGNAL_INTERVAL_S, trigger, has_work=has_signal),
        *(
            task if task.signal is None else replace(task, every_s=_SIGNALLED_INTERVAL_S, urgent=events[task.signal])
            for task in tasks
        ),
    ]


def in_thread[T](function: Callable[[threading.Event], T], *, reuse: bool = False) -> Callable[[], Awaitable[T]]:
    """Wrap a blocking function as a maintenance task.

    The function receives an event that is set at shutdown. Cancellation waits for it, so that the ledger is not closed
    while in use. Each run gets a new thread, which costs more than an idle check. Set ``reuse`` unless the function
    calls application code, which may leave thread-local state such as a database connection.
    """

    async def run() -> T:
        stop = threading.Event()
        pool = _reused_threads.get() if reuse else None
        executor = pool or DaemonExecutor(1, "redrive-duty")
        future = executor.start(partial(contextvars.copy_context().run, function, stop))
        try:
            return await asyncio.shield(future)
        finally:
            stop.set()
            try:
                if not future.done():
                    await asyncio.wait([future])
            finally:
                if pool is None:
                    executor.shutdown(wait=False)

    return run


class Maintenance:
    """A concurrent runner of maintenance tasks. ``random`` returns a float in [0, 1) for jitter."""

    def __init__(self, jobs: Sequence[MaintenanceTask], random: Callable[[], float]) -> None:
        self._jobs = jobs
        self._random = random

    async def run(self) -> None:
        """Repeat every task until cancelled, then wait for them to stop."""
        threads, context = DaemonExecutor(max(len(self._jobs), 1), "redrive-duty"), contextvars.copy_context()
        context.run(_reused_threads.set, threads)
        # A library that a run calls can discard its cancellation. The loops therefore also check
        # this future, which is cancelled before they are.
        running: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        try:
            async with asyncio.TaskGroup() as tasks:
                for job in self._jobs:
                    tasks.create_task(self._repeat(job, running), context=context.copy())
                await running
        finally:
            threads.shutdown(wait=False)
            await asyncio.gather(*(job.close() for job in self._jobs if job.close is not None))

    async def _repeat(self, job: MaintenanceTask, running: asyncio.Future[None]) -> None:
        failures = FailureStreak(job.name, self._random)
        pause_s = min(job.every_s, START_DELAY_S) * (0.5 + self._random())
        can_watch = False
        while not running.cancelled():
            await (_wait_for_work(job, pause_s) if can_watch else _wait(pause_s, job.urgent))
            pause_s, can_watch = job.every_s * (0.5 + self._random()), False
            try:
                result = await job.run()
            except Exception as exc:
                pause_s = max(pause_s, failures.record_failure(exc))
                continue
            failures.record_success()
            can_watch = not isinstance(result, DutyResult) or result.again_s is None
            if isinstance(result, DutyResult) and not running.cancelled():
                if result.rest_s:
                    await asyncio.sleep(result.rest_s)
                pause_s = pause_s if result.again_s is None else result.again_s


async def _wait_for_work(job: MaintenanceTask, pause_s: float) -> None:
    """Wait until the task's check finds work or, if no thread can watch it, for ``pause_s`` seconds."""
    if job.watch is None or job.has_work is None:
        await _wait(pause_s, job.urgent)
        return
    loop, woken = asyncio.get_running_loop(), job.urgent or asyncio.Event()
    with job.watch(job.has_work, job.every_s, partial(call_in_loop, loop, woken.set)) as is_watched:
        await _wait(max(pause_s, _WATCHED_INTERVAL_S) if is_watched else pause_s, woken)


async def _wait(seconds: float, urgent: asyncio.Event | None) -> None:
    if urgent is None:
        await asyncio.sleep(seconds)
        return
    if urgent.is_set():
        await asyncio.sleep(0)  # a task that triggers itself must not hold the event loop
    timer = asyncio.get_running_loop().call_later(seconds, urgent.set)
    try:
        await urgent.wait()
    finally:
        timer.cancel()
    urgent.clear()

"""The runner for a worker's periodic maintenance tasks, which ``redrive.runtime.periodic`` defines."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass, replace
from typing import Final, TypeVar

from redrive.ledger.maintenance.signals import WorkSignal
from redrive.process.threads import to_daemon_thread
from redrive.worker.failures import FailureStreak

T = TypeVar("T")
START_DELAY_S: Final = 60.0
"""Average seconds before the first run of a task whose interval is longer than this."""
SIGNAL_INTERVAL_S: Final = 1.5
"""Average seconds between two reads of the signals."""
_SIGNALLED_INTERVAL_S: Final = 600.0
"""Average seconds after which a task runs without its signal."""


@dataclass(frozen=True, slots=True)
class MaintenanceTask:
    """A periodic maintenance task."""

    name: str
    """The name used in logs, as in "reaping failed"."""
    every_s: float
    """Seconds between two runs, on average."""
    run: Callable[[], Awaitable[object]]
    """The function to run. Errors do not stop later runs. Wrap blocking functions with :func:`in_thread`."""
    turn_s: float | None = None
    """If set, only one worker runs the task per this many seconds. Each worker tries every ``every_s`` seconds."""
    urgent: asyncio.Event | None = None
    """An event that triggers an immediate run."""
    per_worker: bool = False
    """Whether every worker runs the task even when the mechanism is a broker. Otherwise only the relay does."""
    signal: WorkSignal | None = None
    """The signal that triggers a run instead of ``every_s``, if the tasks are passed through :func:`on_signals`."""


def on_signals(tasks: Sequence[MaintenanceTask], read: Callable[[], Collection[WorkSignal]]) -> list[MaintenanceTask]:
    """Replace the intervals of the tasks that have a signal with one task that calls the blocking function ``read``."""
    events = {task.signal: task.urgent or asyncio.Event() for task in tasks if task.signal is not None}

    async def trigger() -> None:
        for signal in events.keys() & await in_thread(lambda stop: read())():
            events[signal].set()

    return [
        MaintenanceTask("checking for maintenance work", SIGNAL_INTERVAL_S, trigger),
        *(
            task if task.signal is None else replace(task, every_s=_SIGNALLED_INTERVAL_S, urgent=events[task.signal])
            for task in tasks
        ),
    ]


def in_thread(function: Callable[[threading.Event], T]) -> Callable[[], Awaitable[T]]:
    """Wrap a blocking function as a maintenance task.

    The function receives an event that is set at shutdown. Cancellation waits for it, so that the ledger is not closed
    while in use.
    """

    async def run() -> T:
        stop = threading.Event()
        task = asyncio.create_task(to_daemon_thread(function, stop))
        try:
            return await asyncio.shield(task)
        finally:
            stop.set()
            await asyncio.wait([task])

    return run


class Maintenance:
    """A concurrent runner of maintenance tasks. ``random`` returns a float in [0, 1) for jitter.

    The blocking call ``take_turn(name, seconds)`` returns whether this worker should run a task shared by all workers.
    """

    def __init__(
        self,
        jobs: Sequence[MaintenanceTask],
        random: Callable[[], float],
        take_turn: Callable[[str, float], bool] = lambda name, seconds: True,
    ) -> None:
        self._jobs = jobs
        self._take_turn = take_turn
        """Claims a shared task for a number of seconds. Returns False if another worker ran it in that period."""
        self._random = random

    async def run(self) -> None:
        """Repeat every task until cancelled, then wait for them to stop."""
        async with asyncio.TaskGroup() as tasks:
            for job in self._jobs:
                tasks.create_task(self._repeat(job))

    async def _repeat(self, job: MaintenanceTask) -> None:
        failures = FailureStreak(job.name, self._random)
        pause_s = min(job.every_s, START_DELAY_S) * (0.5 + self._random())
        while True:
            await _wait(pause_s, job.urgent)
            pause_s = job.every_s * (0.5 + self._random())
            try:
                if not await self._has_turn(job):
                    continue
                await job.run()
            except Exception as exc:
                pause_s = max(pause_s, failures.record_failure(exc))
            else:
                failures.record_success()

    async def _has_turn(self, job: MaintenanceTask) -> bool:
        """Return whether this worker should run the task now. If ``turn_s`` is set, only one worker may per period."""
        seconds = job.turn_s
        return seconds is None or await in_thread(lambda stop: self._take_turn(job.name, seconds))()


async def _wait(seconds: float, urgent: asyncio.Event | None) -> None:
    if urgent is None:
        await asyncio.sleep(seconds)
        return
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await urgent.wait()
    urgent.clear()

"""Background work: what a worker does at intervals, beside its attempts.

A job is a name, an interval and a function. ``redrive.runtime.periodic`` lists the jobs.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Final, TypeVar

from redrive.process.threads import to_daemon_thread
from redrive.worker.failures import Failures

T = TypeVar("T")
START_S: Final = 60.0
"""Seconds, on average, after which a job runs for the first time, if its interval is longer."""


@dataclass(frozen=True, slots=True)
class Job:
    """Something to do again and again."""

    name: str
    """What the log calls it, as in "reaping failed"."""
    every_s: float
    """Seconds between two runs, on average."""
    run: Callable[[], Awaitable[object]]
    """May raise: it is run again all the same. See :func:`in_thread` for a function that blocks."""
    turn_s: float | None = None
    """One worker of the whole fleet runs it in so many seconds; ``every_s`` is how often each asks for that turn."""
    urgent: asyncio.Event | None = None
    """Runs it at once when set."""


def in_thread(function: Callable[[threading.Event], T]) -> Callable[[], Awaitable[T]]:
    """A blocking function as a job's. It gets an event that is set when the worker ends, and is waited for: the ledger
    must not be closed under it.
    """

    async def run() -> T:
        stop = threading.Event()
        working = asyncio.create_task(to_daemon_thread(function, stop))
        try:
            return await asyncio.shield(working)
        finally:
            stop.set()
            await asyncio.wait([working])

    return run


class Maintenance:
    """Runs jobs side by side. ``random`` returns a float in [0, 1), and spreads a fleet's runs.

    ``take_turn(name, seconds)`` blocks, and says whether a job that one worker does for all is this one's now.
    """

    def __init__(
        self,
        jobs: Sequence[Job],
        random: Callable[[], float],
        take_turn: Callable[[str, float], bool] = lambda name, seconds: True,
    ) -> None:
        self._jobs = jobs
        self._take_turn = take_turn
        self._random = random

    async def run(self) -> None:
        """Repeat every job until cancelled, and return when the last has ended."""
        async with asyncio.TaskGroup() as tasks:
            for job in self._jobs:
                tasks.create_task(self._repeat(job))

    async def _repeat(self, job: Job) -> None:
        failures = Failures(job.name, self._random)
        pause = min(job.every_s, START_S) * (0.5 + self._random())
        while True:
            await _wait(pause, job.urgent)
            pause = job.every_s * (0.5 + self._random())
            try:
                if not await self._has_turn(job):
                    continue
                await job.run()
            except Exception as exc:
                pause = max(pause, failures.failed(exc))
            else:
                failures.worked()

    async def _has_turn(self, job: Job) -> bool:
        """Whether the job is this worker's to run now."""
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

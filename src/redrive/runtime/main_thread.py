"""Lets an isolated process run both sync and async jobs in its main thread, where signal handlers work.

The event loop normally has the main thread. It moves to another thread during each sync call, because async middleware
and the tasks of start hooks must keep running.
"""

import asyncio
import signal
from collections import deque
from collections.abc import Callable, Coroutine
from contextvars import ContextVar
from typing import Any, Final

from redrive.process.ownership import for_current_owner
from redrive.process.running_job import RUNNING_JOB
from redrive.process.threads import Threads, start_thread

MAIN_THREAD: Final[ContextVar[MainThread | None]] = ContextVar("redrive_main_thread", default=None)


class MainThread(Threads):
    """An executor whose :meth:`start` uses the thread that has called :meth:`run`."""

    def __init__(self) -> None:
        super().__init__(1, "redrive-main")
        self._calls: deque[tuple[asyncio.Future[Any], Callable[[], Any], Any]] = deque()
        self.pauses_loop = False
        """Whether the loop stands still during a sync call, which saves starting a thread for each."""

    def run[T](self, main: Coroutine[Any, Any, T], loop_factory: Callable[[], asyncio.AbstractEventLoop] | None) -> T:
        """Run a coroutine in a new event loop, with this executor in :data:`MAIN_THREAD`."""
        MAIN_THREAD.set(self)
        # With a factory, get_event_loop() does not hand this loop to a sync job.
        with asyncio.Runner(loop_factory=loop_factory or asyncio.new_event_loop) as runner:
            loop = runner.get_loop()
            task = loop.create_task(main)
            task.add_done_callback(lambda _: loop.stop())
            while True:
                loop.run_forever()
                if task.done():
                    return task.result()
                while self._calls:
                    self._call_beside_loop(*self._calls.popleft())

    def start[T](self, function: Callable[[], T]) -> asyncio.Future[T]:
        """Schedule a function that does not raise, and return a future of the running event loop."""
        loop = asyncio.get_running_loop()
        future: asyncio.Future[T] = loop.create_future()
        self._calls.append((future, for_current_owner(function), RUNNING_JOB.get()))
        loop.stop()
        return future

    def _call_beside_loop[T](self, future: asyncio.Future[T], function: Callable[[], T], job: Any) -> None:
        loop = future.get_loop()
        loop_thread = None if self.pauses_loop else start_thread(loop.run_forever, "redrive-loop")
        try:
            with self._listed_call(job):
                result = function()
        finally:
            signal.alarm(0)  # or this job's time limit would hit the next job
            if loop_thread is not None:
                loop.call_soon_threadsafe(loop.stop)
                loop_thread.join()
        if not future.cancelled():
            future.set_result(result)

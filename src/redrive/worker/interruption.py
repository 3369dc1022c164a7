"""Stops the code of attempts that an operator has interrupted."""

import asyncio
import signal
import threading
import traceback
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from types import FrameType

from redrive.process.greenlets import is_patched
from redrive.process.thread_handle import ThreadHandle
from redrive.process.threads import JobCall
from redrive.worker.live_stack import is_in_application_code, runs_on_loop


@dataclass(slots=True)
class _AbandonedAttempt:
    """An interrupted attempt whose task or threads have not stopped yet."""

    handler: str
    package: str
    task: asyncio.Task[None]
    calls: Sequence[JobCall]
    interrupted: set[ThreadHandle]
    """Each thread is interrupted only once, so that its ``finally`` blocks can finish."""


class Interrupter:
    """Raises ``CancelledError`` in the threads of interrupted attempts, but never inside redrive's own code.

    Create and close it in the event loop's thread. If that is the main thread, the otherwise ignored signal SIGURG
    also ends a system call with which an async handler blocks the loop.
    """

    def __init__(self, loop_thread: ThreadHandle) -> None:
        self._loop_thread = loop_thread
        self._attempts: list[_AbandonedAttempt] = []
        self._uses_signal = (
            threading.current_thread() is threading.main_thread()
            and not is_patched()
            and signal.getsignal(signal.SIGURG) == signal.SIG_DFL
        )
        if self._uses_signal:
            signal.signal(signal.SIGURG, self._on_signal)

    def close(self) -> None:
        """Remove the signal handler."""
        if self._uses_signal and signal.getsignal(signal.SIGURG) == self._on_signal:
            signal.signal(signal.SIGURG, signal.SIG_DFL)

    def add(self, handler: str, package: str, task: asyncio.Task[None], calls: Sequence[JobCall]) -> None:
        """Take over an interrupted attempt, and replace its threads in their pools."""
        for call in calls:
            call.abandon()
        self._attempts.append(
            _AbandonedAttempt(handler=handler, package=package, task=task, calls=calls, interrupted=set())
        )

    def run_once(self, *, is_loop_blocked: bool) -> None:
        """Interrupt the threads that allow it now, and forget the attempts that have stopped."""
        self._attempts = [
            attempt
            for attempt in self._attempts
            if not attempt.task.done() or any(call.is_running for call in attempt.calls)
        ]
        for attempt in self._attempts:
            threads = {call.thread for call in attempt.calls if call.is_running}
            if is_loop_blocked and runs_on_loop(attempt.task):
                threads.add(self._loop_thread)
            for thread in threads - attempt.interrupted:
                if thread is self._loop_thread and self._uses_signal:
                    signal.pthread_kill(thread.ident, signal.SIGURG)
                elif is_in_application_code(thread.frames(), attempt.package):
                    thread.throw(asyncio.CancelledError)
                    attempt.interrupted.add(thread)

    def counts(self) -> Counter[str]:
        """Count the interrupted attempts that still run, by handler."""
        return Counter(attempt.handler for attempt in self._attempts)

    def _on_signal(self, signum: int, frame: FrameType | None) -> None:
        frames = [] if frame is None else [outer for outer, _ in traceback.walk_stack(frame)][::-1]
        for attempt in self._attempts:
            if (
                self._loop_thread not in attempt.interrupted
                and runs_on_loop(attempt.task)
                and is_in_application_code(frames, attempt.package)
            ):
                attempt.interrupted.add(self._loop_thread)
                raise asyncio.CancelledError

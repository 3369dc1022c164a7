"""The limit on how many async jobs have Django connections at once. A worker has far more slots than it may connect."""

import asyncio
import contextlib
import logging
import threading
import time
from collections.abc import Callable
from concurrent.futures import CancelledError
from typing import Final

from redrive.process.event_loops import call_in_loop
from redrive.worker.settings import SYNC_HANDLER_SLOTS

SESSIONS: Final = int(SYNC_HANDLER_SLOTS)
"""The usual limit. Jobs that have a session may be waiting for one that has none, so there are two exceptions."""
STALLED_SESSIONS: Final = SESSIONS + 8
"""The limit for one more job whenever no waiting job has received a session for ``STALL_S`` seconds."""
MAX_SESSIONS: Final = 2 * SESSIONS
"""The limit for a job whose handler has no session."""
STALL_S: Final = 10.0
_log = logging.getLogger("redrive.jobs")


class Permit:
    """One job's right to a session. ``on_wait`` receives True when the job starts to wait, and False when it stops."""

    def __init__(self, handler: str, ceiling: int, on_wait: Callable[[bool], None]) -> None:
        self.handler = handler
        self.ceiling = ceiling
        """The limit that has no exceptions, such as the size of Django's pool."""
        self.on_wait = on_wait
        self.is_cancelled = False
        self.wake = threading.Event()


class WaitClock:
    """Measures one job's waits for a permit, and pauses the job's ``timeout`` during them."""

    timeout: asyncio.Timeout | None = None
    _waits: tuple[float, float | None] = (0.0, None)
    """The seconds of the finished waits, and the monotonic start of the current one. Replaced as a whole."""
    _remaining_s: float | None = None
    """The rest of the timeout, while it is paused."""

    @property
    def total_s(self) -> float:
        """The seconds waited so far."""
        finished_s, started_at = self._waits
        return finished_s if started_at is None else finished_s + time.monotonic() - started_at

    def set_waiting(self, loop: asyncio.AbstractEventLoop, is_waiting: bool) -> None:
        """Record the start or end of a wait. Called in the waiting thread."""
        self._waits = (self.total_s, time.monotonic() if is_waiting else None)
        call_in_loop(loop, self._set_paused, loop, is_waiting)

    def _set_paused(self, loop: asyncio.AbstractEventLoop, is_paused: bool) -> None:
        if self.timeout is None:
            return
        with contextlib.suppress(RuntimeError):  # the timeout has expired, or its block has ended
            if is_paused and (deadline := self.timeout.when()) is not None:
                self._remaining_s = deadline - loop.time()
                self.timeout.reschedule(None)
            elif self._remaining_s is not None:
                self.timeout.reschedule(loop.time() + self._remaining_s)


class SessionLimit:
    """Grants permits in the order of their requests. Thread-safe."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Forget all permits, as a forked child must."""
        self._lock = threading.Lock()
        self._granted: set[Permit] = set()
        self._waiting: list[Permit] = []
        self._advanced_at = 0.0
        """The monotonic time at which the first waiting permit became the first."""

    def acquire(self, permit: Permit) -> None:
        """Block until the permit is granted. Raise ``CancelledError`` if it has to wait and is cancelled."""
        with self._lock:
            if permit in self._granted:
                return
            if not self._waiting:
                self._advanced_at = time.monotonic()
            permit.wake.clear()
            self._waiting.append(permit)
            self._grant()
        if not permit.wake.is_set():
            permit.on_wait(True)
            while not permit.wake.wait(STALL_S / 10):
                with self._lock:
                    if self._waiting[:1] == [permit]:
                        self._grant()
            permit.on_wait(False)
        if permit not in self._granted:
            raise CancelledError("the job ended while this call was waiting for a database connection")

    def release(self, permit: Permit) -> None:
        """Pass a granted permit's place to the next job."""
        with self._lock:
            if permit in self._granted:
                self._granted.remove(permit)
                self._grant()

    def cancel(self, permit: Permit) -> None:
        """End the permit's current and future waits. If it is granted, it still counts until it is released."""
        with self._lock:
            permit.is_cancelled = True
            if permit in self._waiting:
                self._grant()

    def _grant(self) -> None:
        """Wake the waiting permits that fit within their limit, and the cancelled ones."""
        handlers, now = {permit.handler for permit in self._granted}, time.monotonic()
        for permit in self._waiting.copy():
            limit = STALLED_SESSIONS if now - self._advanced_at >= STALL_S else SESSIONS
            if len(self._granted) < min(permit.ceiling, limit if permit.handler in handlers else MAX_SESSIONS):
                if len(self._granted) >= SESSIONS and permit.handler in handlers:
                    _log.warning(
                        "async jobs of %s have waited %g s for a Django connection, so one more is opened; "
                        "before a long await, call 'await sync_to_async(connections.close_all)()'",
                        permit.handler,
                        STALL_S,
                    )
                self._granted.add(permit)
                handlers.add(permit.handler)
                if permit is self._waiting[0]:
                    self._advanced_at = now
            elif not permit.is_cancelled:
                continue
            self._waiting.remove(permit)
            permit.wake.set()

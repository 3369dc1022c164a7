"""The reports in which a worker process tells the probe server about its own progress."""

import asyncio
import contextlib
import os
import struct
import threading
import time
from collections.abc import Callable
from enum import IntEnum
from typing import Final, Self

from redrive.worker.loop_watchdog import DEFAULT_BLOCK_LIMIT_S
lazy from redrive.runtime.internals import AppInternals
lazy from redrive.worker.engine import Worker
lazy from redrive.worker.heartbeat import Heartbeat

REPORT: Final = struct.Struct("qqd")
"""A process ID, its :class:`ProbeState`, and the time on the monotonic clock at which the report expires."""
REPORT_INTERVAL_S: Final = 0.25
_MIN_PATIENCE_S: Final = 2.0


class ProbeState(IntEnum):
    """The state of one worker process."""

    STARTING = 0
    READY = 1
    STOPPING = 2
    """It is draining, or finishing its attempts before it is recycled."""
    FAILING = 3
    """Its heartbeats, claims or writes of outcomes fail."""
    BLOCKED = 4
    """A handler has blocked the event loop for longer than a lease, but may still finish."""
    HUNG = 5
    """The process is frozen, or its event loop has been blocked for so long that it no longer extends leases."""


def longest_handler_s(app: AppInternals) -> float:
    """Return the seconds for which one of the application's handlers may block the event loop."""
    return max((job.timeout_s or DEFAULT_BLOCK_LIMIT_S for job in app.job_handlers.values()), default=0.0)


class ProbeReporter:
    """A context in which this process writes reports to the pipe ``fd``. With None, it writes nothing.

    Enter it in the event loop. A thread sends the reports, so they distinguish a blocked loop from a frozen process.
    """

    def __init__(self, fd: int | None, app: AppInternals, stop: asyncio.Event) -> None:
        self._read_state: Callable[[], ProbeState] = lambda: ProbeState.STARTING
        self._fd = fd
        self._stop = stop
        self._drain_s = app.worker_settings.drain_s
        self._patience_s = max(app.worker_settings.lease_s, _MIN_PATIENCE_S)
        self._block_limit_s = longest_handler_s(app) + 2 * self._patience_s
        self._state = ProbeState.STARTING
        self._sampled_at = 0.0
        self._timer: asyncio.TimerHandle
        self._closed = threading.Event()

    def __enter__(self) -> Self:
        if self._fd is not None:
            os.set_inheritable(self._fd, False)
            self._sample()
            self._thread = threading.Thread(
                target=self._run, args=(self._fd,), name="redrive-probe-reports", daemon=True
            )
            self._thread.start()
        return self

    def __exit__(self, *exc_info: object) -> None:
        if self._fd is not None:
            self._timer.cancel()
            self._closed.set()
            self._thread.join()

    def watch_worker(self, worker: Worker) -> None:
        """Report the state of ``worker`` from now on."""

        def read_state() -> ProbeState:
            if not worker.has_started:
                return ProbeState.STARTING
            if worker.is_stopping:
                return ProbeState.STOPPING
            return ProbeState.READY if worker.reaches_ledger and not worker.lacks_processes else ProbeState.FAILING

        self._read_state = read_state

    def watch_relay(self, heartbeat: Heartbeat) -> None:
        """Report the state of the relay that has this heartbeat from now on."""
        self._read_state = lambda: ProbeState.READY if heartbeat.is_current else ProbeState.FAILING

    def _sample(self) -> None:
        self._state = ProbeState.STOPPING if self._stop.is_set() else self._read_state()
        self._sampled_at = time.monotonic()
        self._timer = asyncio.get_running_loop().call_later(REPORT_INTERVAL_S, self._sample)

    def _run(self, fd: int) -> None:
        def send(state: ProbeState, valid_s: float) -> None:
            with contextlib.suppress(OSError):  # the server has exited, or has stopped reading
                os.write(fd, REPORT.pack(os.getpid(), state, time.monotonic() + valid_s))

        while not self._closed.wait(REPORT_INTERVAL_S):
            blocked_s = time.monotonic() - self._sampled_at
            if blocked_s > self._block_limit_s:
                send(ProbeState.HUNG, self._patience_s)
            else:
                send(ProbeState.BLOCKED if blocked_s > self._patience_s else self._state, self._patience_s)
        send(ProbeState.STOPPING, self._drain_s + self._patience_s)  # handler threads may delay the exit

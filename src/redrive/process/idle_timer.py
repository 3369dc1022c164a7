"""A timer that lets a pool close its idle connections even if no further request arrives."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from functools import partial

from redrive.process.threads import start_thread


class IdleTimer:
    """Calls a function in a daemon thread after a delay."""

    def __init__(self) -> None:
        self._pending_pid: int | None = None
        """The process in which a call is pending. A forked child must start its own timer."""

    def start(self, delay_s: float, expire: Callable[[], None]) -> None:
        """Schedule a call, unless one is pending. ``expire`` must be thread-safe, and can restart the timer."""
        if self._pending_pid != (pid := os.getpid()):
            self._pending_pid = pid
            try:
                start_thread(partial(self._run, delay_s, expire, pid), "redrive-idle")
            except RuntimeError:  # no thread is available, so the next call tries again
                self._pending_pid = None

    def _run(self, delay_s: float, expire: Callable[[], None], pid: int) -> None:
        threading.Event().wait(delay_s)  # an application's tests may have replaced time.sleep
        if os.getpid() == pid:  # gevent's threads survive a fork
            self._pending_pid = None
            expire()

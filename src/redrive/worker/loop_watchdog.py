"""Detection of a blocked event loop, so that a hung worker does not keep its leases forever."""

import asyncio
import logging
import os
import sys
import threading
import time
import traceback
from typing import Final

from redrive.process.event_loops import call_in_loop

DEFAULT_BLOCK_LIMIT_S: Final = 600.0
"""Seconds that a handler without a timeout may block the event loop."""
_log = logging.getLogger("redrive.worker")


class LoopWatchdog:
    """A check that the event loop responds within ``patience_s`` seconds.

    Create it in the loop's thread and poll it from another. An isolated process (``alone``) exits if the check fails.
    """

    def __init__(self, patience_s: float, *, alone: bool = False) -> None:
        self._timeout_s = patience_s
        self._is_isolated = alone
        """Whether this is an isolated child process, which exits if its event loop is blocked."""
        self._loop = asyncio.get_running_loop()
        self._thread = threading.get_ident()
        self._ping_sent_at: float | None = None
        """When the unanswered ping was sent, or None."""
        self._reported = False
        """Whether the unanswered ping has already been logged."""

    def is_responsive(self) -> bool:
        """Ping the event loop, and return False if a previous ping is overdue."""
        now = time.monotonic()
        if self._ping_sent_at is None:
            self._ping_sent_at, self._reported = now, False
            call_in_loop(self._loop, self._on_ping)
            return True
        if now <= self._ping_sent_at + self._timeout_s:
            return True
        if not self._reported:
            self._reported = True
            self._warn_blocked(now - self._ping_sent_at)
        return False

    def _on_ping(self) -> None:
        self._ping_sent_at = None

    def _warn_blocked(self, seconds: float) -> None:
        frame = sys._current_frames().get(self._thread)
        location = (
            "?" if frame is None else "{0.filename}:{0.lineno} ({0.name})".format(traceback.extract_stack(frame)[-1])
        )
        consequence = "exiting" if self._is_isolated else "leases will not be extended until it resumes"
        _log.critical(
            "the worker's event loop has been blocked for %.0f s, now at %s: %s", seconds, location, consequence
        )
        if self._is_isolated:
            os._exit(os.EX_SOFTWARE)

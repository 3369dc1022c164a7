"""Detection of a blocked event loop, so that a hung worker does not keep its leases forever."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import sys
import threading
import time
import traceback
from typing import Final

UNBOUNDED_S: Final = 600.0
"""Seconds that a handler without a timeout may block the event loop."""
_log = logging.getLogger("redrive.worker")


class LoopWatchdog:
    """A check that the event loop responds within ``patience_s`` seconds.

    Create it in the loop's thread and poll it from another. An isolated process (``alone``) exits if the check fails.
    """

    def __init__(self, patience_s: float, *, alone: bool = False) -> None:
        self._patience_s = patience_s
        self._alone = alone
        self._loop = asyncio.get_running_loop()
        self._thread = threading.get_ident()
        self._asked: float | None = None
        """When the unanswered ping was sent, or None."""
        self._reported = False

    def lives(self) -> bool:
        """Ping the event loop, and return False if a previous ping is overdue."""
        now = time.monotonic()
        if self._asked is None:
            self._asked, self._reported = now, False
            with contextlib.suppress(RuntimeError):  # the loop is closed
                self._loop.call_soon_threadsafe(self._answer)
            return True
        if now <= self._asked + self._patience_s:
            return True
        if not self._reported:
            self._reported = True
            self._tell(now - self._asked)
        return False

    def _answer(self) -> None:
        self._asked = None

    def _tell(self, seconds: float) -> None:
        frame = sys._current_frames().get(self._thread)
        at = "?" if frame is None else "{0.filename}:{0.lineno} ({0.name})".format(traceback.extract_stack(frame)[-1])
        then = "exiting" if self._alone else "leases will not be extended until it resumes"
        _log.critical("the worker's event loop has been blocked for %.0f s, now at %s: %s", seconds, at, then)
        if self._alone:
            os._exit(os.EX_SOFTWARE)

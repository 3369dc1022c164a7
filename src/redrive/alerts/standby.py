"""Sends a worker's alerts from another thread while a job blocks its event loop."""

import asyncio
import logging
import threading
from collections.abc import Callable

from redrive.process.threads import start_thread
from redrive.worker.duties import Duty
from redrive.worker.failures import FailureStreak


class AlertStandby:
    """Runs the duty that ``create_duty`` returns in an event loop of its own, one run at a time."""

    def __init__(self, create_duty: Callable[[], Duty]) -> None:
        self._create_duty = create_duty
        self._is_idle = threading.Event()
        self._is_idle.set()
        self._failures = FailureStreak("sending alerts beside a blocked event loop", lambda: 0.5, logging.WARNING)

    def request_run(self) -> None:
        """Start a run unless one is in progress. Returns at once."""
        if self._is_idle.is_set():
            self._is_idle.clear()
            start_thread(self._run, "redrive-alerts-standby")

    def _run(self) -> None:
        try:
            asyncio.run(self._run_duty())
        except Exception as exc:
            self._failures.record_failure(exc)
        else:
            self._failures.record_success()
        finally:
            self._is_idle.set()

    async def _run_duty(self) -> None:
        duty = self._create_duty()
        try:
            await duty.run_once()
        finally:
            await duty.close()

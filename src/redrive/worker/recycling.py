"""The decision to replace a process that has run too many jobs or uses too much memory."""

import logging
import time
from collections.abc import Callable, Container
from typing import Final

from redrive.process.memory import resident_bytes
from redrive.worker.settings import WorkerSettings

MEMORY_CHECK_S: Final = 0.01
"""Minimum seconds between a worker's measurements of its memory."""
_MIB: Final = 1024 * 1024
_log = logging.getLogger("redrive.worker")


def recycle_reason(settings: WorkerSettings, job_count: int, memory_bytes: int) -> str | None:
    """Describe the limit that a process has reached, or return None if it can run more jobs."""
    if settings.max_jobs is not None and job_count >= settings.max_jobs:
        return f"it has reached max_jobs ({settings.max_jobs:,})"
    if settings.max_memory is not None and memory_bytes > settings.max_memory:
        return f"it uses {memory_bytes / _MIB:,.0f} MiB, and max_memory is {settings.max_memory / _MIB:,.0f} MiB"
    return None


class Recycler:
    """Tracks a worker process against its limits.

    Args:
        settings: The limits.
        local_handlers: The handlers whose jobs run in this process, and so count towards ``max_jobs``.
        on_due: Called once, when a limit is reached.
    """

    def __init__(self, settings: WorkerSettings, local_handlers: Container[str], on_due: Callable[[], None]) -> None:
        self._settings = settings
        self._local_handlers = local_handlers
        self._on_due = on_due
        self._job_count = 0
        self._measure_at = 0.0
        self._checks_memory = settings.max_memory is not None
        self.is_due = False
        """Whether the worker must stop claiming, finish its attempts and exit."""
        if settings.max_memory is not None and (initial_bytes := resident_bytes()) > settings.max_memory:
            self._checks_memory = False  # every replacement would exit after its first job
            _log.warning(
                "this worker ignores max_memory, because it uses %d MiB before its first job; set a higher limit",
                initial_bytes // _MIB,
            )

    def attempt_ended(self, handler: str) -> None:
        """Count a finished attempt, and check the limits."""
        if self.is_due:
            return
        self._job_count += handler in self._local_handlers
        memory_bytes = 0
        if self._checks_memory and (now := time.monotonic()) >= self._measure_at:
            memory_bytes, self._measure_at = resident_bytes(), now + MEMORY_CHECK_S
        if reason := recycle_reason(self._settings, self._job_count, memory_bytes):
            _log.info("recycling this worker after its running attempts finish: %s", reason)
            self.is_due = True
            self._on_due()

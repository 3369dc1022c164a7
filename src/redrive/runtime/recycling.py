"""Connects a worker's recycling limits to the process that replaces it."""

import asyncio
import contextlib
import logging
import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from redrive.runtime.supervisor import inherited_notice_pipe
from redrive.worker.jobs import JobHandler
from redrive.worker.maintenance import MaintenanceTask
from redrive.worker.recycling import Recycler
from redrive.worker.settings import WorkerSettings
from redrive.worker.siblings import Siblings

_log = logging.getLogger("redrive.worker")


def create_recycler(
    settings: WorkerSettings,
    jobs: Mapping[str, JobHandler],
    siblings: Siblings | None,
    wake: Callable[[], None],
    *,
    solo: bool,
) -> Recycler | None:
    """Return a worker's recycler, or None if it has no limits or no process would replace it.

    A supervisor replaces its workers, and a worker replaces its ``solo`` children on demand.
    """
    notice_fd = inherited_notice_pipe()
    if not settings._recycles:
        return None
    if notice_fd is None and not solo:
        if not any(job.isolate for job in jobs.values()):
            _log.warning("max_jobs and max_memory do not apply to this process; to recycle it, run: redrive worker")
        return None

    def request_replacement() -> None:
        if siblings is not None:
            siblings.leave()
        if notice_fd is not None:
            with contextlib.suppress(OSError):  # the supervisor has died, so this worker is draining anyway
                os.write(notice_fd, b"%d\n" % os.getpid())
        wake()

    return Recycler(settings, {name for name, job in jobs.items() if not job.isolate}, request_replacement)


def without_start_delay(tasks: Sequence[MaintenanceTask]) -> list[MaintenanceTask]:
    """Make maintenance tasks run at startup, because a worker may be recycled before their first interval ends."""
    urgent_tasks = []
    for task in tasks:
        urgent = task.urgent or asyncio.Event()
        urgent.set()
        urgent_tasks.append(replace(task, urgent=urgent))
    return urgent_tasks

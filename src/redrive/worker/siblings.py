"""Spreading of long jobs over the processes of one supervisor.

Each process publishes its number of running jobs in shared memory, and leaves new jobs to less busy siblings. The
statistics are only advice: a wrong one changes which process runs a job, and a stale one expires.
"""

import mmap
import os
import struct
import sys
import tempfile
import time
from collections import deque
from typing import Final

VARIABLE: Final = "_REDRIVE_SIBLINGS"
"""The environment variable that gives a child ``supervisor's PID:file descriptor:index``."""
PUBLISH_S: Final = 0.02
"""Seconds between a process's updates."""
IDLE_PUBLISH_S: Final = 0.25
"""Seconds between the updates of a process that runs nothing."""
_VALID_S: Final = 1.0
_STARTUP_S: Final = 10.0
"""Seconds for which jobs are left to a sibling that is still starting."""
_SHORT_S: Final = 0.1
"""Jobs shorter than this many seconds are not worth spreading."""
_ENTRY: Final = struct.Struct("qd")
"""A process's number of running jobs, and the time on the monotonic clock at which that number expires."""


class LoadTable:
    """The supervisor's side of the shared memory, with an entry for each of ``count`` children."""

    def __init__(self, count: int) -> None:
        """Create the file that ``count`` worker processes share, each starting with 0 jobs and an expiry time."""
        # Containers often have a read-only file system, which Linux's anonymous files do not need.
        create = getattr(os, "memfd_create", None)
        with os.fdopen(create("redrive-siblings"), "r+b") if create else tempfile.TemporaryFile() as file:
            file.write(_ENTRY.pack(0, time.monotonic() + _STARTUP_S) * count)
            file.flush()
            self.fd = os.dup(file.fileno())

    def environment(self, index: int) -> dict[str, str]:
        """Return the environment for a child, which must also inherit :attr:`fd`."""
        return {**os.environ, VARIABLE: f"{os.getpid()}:{self.fd}:{index}"}

    def close(self) -> None:
        """Close the supervisor's descriptor."""
        os.close(self.fd)


class Siblings:
    """A worker's view of the other processes of its supervisor."""

    def __init__(self, table: mmap.mmap, index: int) -> None:
        self._table = table
        """Shared memory with each worker process's number of running jobs. ``_index`` is this process's entry."""
        self._index = index
        self._short_jobs: deque[float] = deque()
        """When each recent short job ended."""
        self._has_left = False

    @classmethod
    def inherited(cls) -> Siblings | None:
        """Open the table of job counts shared by a supervisor's workers. Return None if there is no supervisor."""
        value = os.environ.pop(VARIABLE, None)
        if value is None:
            return None
        try:
            supervisor, fd, index = map(int, value.split(":"))
            return cls(mmap.mmap(fd, 0), index) if supervisor == os.getppid() else None
        except OSError, ValueError:  # the application closed the descriptor
            return None

    def publish(self, jobs: int | None) -> None:
        """Publish the number of running jobs, or None if this process cannot claim any."""
        if self._has_left:
            return
        entry = _ENTRY.pack(0, 0.0) if jobs is None else _ENTRY.pack(jobs, time.monotonic() + _VALID_S)
        offset = self._index * _ENTRY.size
        self._table[offset : offset + _ENTRY.size] = entry

    def leave(self) -> None:
        """Stop publishing, so that the process that replaces this one can use its entry."""
        self.publish(None)
        self._has_left = True

    def job_ended(self, duration_s: float) -> None:
        """Record a job's duration."""
        if duration_s < _SHORT_S:
            self._short_jobs.append(time.monotonic())

    def room(self, jobs: int) -> int:
        """Return how many jobs a process that is running ``jobs`` may claim.

        It may run 1.5 times as many jobs as the supervisor's least busy other worker, plus one. Each short job that it
        has just finished allows one more, so that a backlog of short jobs is claimed in full batches.
        """
        now = time.monotonic()
        while self._short_jobs and self._short_jobs[0] < now - _SHORT_S:
            self._short_jobs.popleft()
        entries = enumerate(_ENTRY.iter_unpack(self._table[:]))
        loads: list[int] = [load for index, (load, expires_at) in entries if index != self._index and now < expires_at]
        if not loads:
            return sys.maxsize
        return min(loads) * 3 // 2 + 1 + len(self._short_jobs) - jobs

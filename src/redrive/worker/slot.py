"""The state of one attempt in a worker."""

import asyncio
import threading
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from redrive.domain.delivery import Lease, LeaseKey, lease_key
from redrive.domain.policy import OnUnknown
from redrive.domain.ports import LeaseGuard, Withdrawn
from redrive.process.thread_handle import ThreadHandle
from redrive.worker.heartbeat import lease_clock
from redrive.worker.live_stack import StackSample


@dataclass(slots=True, eq=False, repr=False)
class RunningAttempt(LeaseGuard):
    """A lease that occupies a slot, and the progress of its attempt. Several attempts may share a ``lock``."""

    lease: Lease
    valid_until: float
    lock: threading.Lock = field(default_factory=threading.Lock)
    worker_name: str | None = None
    on_child_assigned: Callable[[], None] = lambda: None
    """Tells the worker that an isolated job has stopped waiting for a child process."""
    key: LeaseKey = field(init=False)
    lost: bool = False
    """Whether this worker is known to have lost the lease."""
    on_unknown: OnUnknown | None = None
    """The retry policy's rule for unknown outcomes. Set only if an earlier attempt may have taken effect."""
    started: bool = False
    dropped: bool = False
    """Whether the worker itself cancelled the task."""
    occupied: Awaitable[object] | None = None
    """A timed-out thread that is still running. The lease is kept until it returns."""
    task: asyncio.Task[None] | None = None
    seen_at: float | None = None
    """When a periodic scan first saw the started attempt, in monotonic seconds."""
    is_long: bool = False
    is_stalled: bool = False
    is_stopping: bool = False
    interrupted: bool = False
    """Whether an operator has ended the attempt and recorded its outcome."""
    progress_reports: int = 0
    sample_child: Callable[[], StackSample | None] | None = None
    """Samples the stack of an attempt that runs in a child process."""
    stop_child: Callable[[], None] | None = None
    """Tells that child process that its worker is shutting down."""
    _thread: ThreadHandle | None = None
    _cpu_start_s: float = 0.0
    _withdrawn: bool = False
    """Whether the worker has prevented the attempt from starting."""

    def __post_init__(self) -> None:
        self.key = lease_key(self.lease)

    def start(self) -> None:
        """Mark the attempt as started, so that it counts against the retry budget. Raise if it was withdrawn."""
        with self.lock:
            if self._withdrawn:
                raise Withdrawn
            self.started = True
        thread = ThreadHandle.current()
        self._cpu_start_s, self._thread = thread.recent_cpu_s(), thread

    def cpu_s(self) -> float:
        """Return the CPU seconds that the attempt's thread has used since :meth:`start` or :meth:`reset_cpu`."""
        return 0.0 if self._thread is None else self._thread.cpu_s() - self._cpu_start_s

    def reset_cpu(self) -> None:
        """Make :meth:`cpu_s` count from now."""
        self._cpu_start_s += self.cpu_s()

    def withdraw(self) -> bool:
        """Prevent the attempt from starting. Return False if it has already started or been withdrawn.

        This is atomic with respect to :meth:`start` in another thread.
        """
        with self.lock:
            if self.started or self._withdrawn:
                return False
            self._withdrawn = True
            return True

    def announce_stop(self) -> None:
        """Tell the job that its worker is shutting down."""
        self.is_stopping = True
        if self.stop_child is not None:
            self.stop_child()

    def occupy(self, until: Awaitable[object]) -> None:
        """Keep the lease until a timed-out thread returns. The thread sees :meth:`holds` turn False."""
        self.occupied = until

    def drop(self) -> None:
        """Cancel the task. The caller is responsible for recording any outcome."""
        self.dropped = True
        if self.task is not None:
            self.task.cancel()

    def note_progress(self) -> None:
        """Count a progress report."""
        self.progress_reports += 1

    def holds(self) -> bool:
        """Return whether the lease is certainly valid. A worker that was suspended past its expiry must not send."""
        return not self.lost and lease_clock() < self.valid_until and self.occupied is None and not self.dropped

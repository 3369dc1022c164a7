"""One lease in a slot of a worker."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Awaitable

from redrive.domain.delivery import Lease
from redrive.domain.policy import OnUnknown
from redrive.domain.ports import LeaseGuard, Withdrawn
from redrive.worker.heartbeat import lease_clock


class Running(LeaseGuard):
    """One lease in a slot."""

    __slots__ = (
        "_lock",
        "_withdrawn",
        "dropped",
        "fence",
        "lease",
        "lost",
        "occupied",
        "on_unknown",
        "seq",
        "started",
        "task",
        "valid_until",
    )

    def __init__(self, lease: Lease, valid_until: float) -> None:
        self.lease = lease
        self.seq = lease.seq
        self.fence = lease.fence
        self.valid_until = valid_until
        self.lost = False
        self.on_unknown: OnUnknown | None = None
        self.started = False
        self.dropped = False
        """The worker itself cancelled the task."""
        self.occupied: Awaitable[object] | None = None
        self.task: asyncio.Task[None] | None = None
        self._lock = threading.Lock()
        self._withdrawn = False

    def start(self) -> None:
        """Nothing that happens from here on is uncharged."""
        with self._lock:
            if self._withdrawn:
                raise Withdrawn
            self.started = True

    def withdraw(self) -> bool:
        """Keep it from starting; False when it has started, or was withdrawn before.

        Decided once, against a thread that is about to begin, too.
        """
        with self._lock:
            if self.started or self._withdrawn:
                return False
            self._withdrawn = True
            return True

    def occupy(self, until: Awaitable[object]) -> None:
        """Keep the lease until a timed-out thread returns. The thread sees :meth:`holds` turn False."""
        self.occupied = until

    def drop(self) -> None:
        """Cancel the task; what is recorded, if anything, is the caller's business."""
        self.dropped = True
        if self.task is not None:
            self.task.cancel()

    def holds(self) -> bool:
        """Whether the lease is certainly still ours: a worker that was stopped past it must not send."""
        return not self.lost and lease_clock() < self.valid_until and self.occupied is None

"""An isolated child's status reports to the worker that started it."""

import contextlib
import json
import os
import select
import threading
from typing import Any

from redrive.domain.delivery import LeaseKey, lease_key
from redrive.domain.ports import ClaimResult, Mechanism, RenewalResult
from redrive.runtime import isolation
from redrive.worker.registration import SyncExtend


class ReportingMechanism:
    """Wraps the queue backend in an isolated child process, to tell the parent which leases it holds."""

    def __init__(self, inner: Mechanism, solo: int) -> None:
        """Wrap an isolated child's source of deliveries. ``solo`` is the file descriptor of the parent's socket."""
        self._inner = inner
        self.hint, self.wait = inner.hint, inner.wait
        self._parent_fd = solo
        self._reported = False
        self._lock = threading.Lock()
        self._claimed: list[LeaseKey] = []
        """The leases of the latest claim, which a heartbeat in progress may not know yet."""
        self._extended: list[LeaseKey] = []

    async def receive(self, worker: int, *arguments: Any, **options: Any) -> ClaimResult:
        """Claim deliveries, and report them to the parent before any can start."""
        claimed = await self._inner.receive(worker, *arguments, **options)
        if claimed.leases and not self._reported:
            self._reported = True
            notify_parent(self._parent_fd, isolation.WORKED)
        if claimed.leases:
            self._claimed = list(map(lease_key, claimed.leases))
            self._report_leases(worker)
        return claimed

    def extend(self, sync_extend: SyncExtend, worker: int, leases: list[LeaseKey], lease_us: int) -> RenewalResult:
        """Send a heartbeat with ``sync_extend``, and report it to the parent."""
        self._extended = leases
        if self._claimed:
            self._report_leases(worker)
        return sync_extend(worker, leases, lease_us)

    def _report_leases(self, worker: int) -> None:
        """Send a report, unless that would block because the parent itself has stopped reading."""
        poll = select.poll()
        poll.register(self._parent_fd, select.POLLOUT)
        with self._lock:
            if poll.poll(0):
                newest_keys = {key[0]: key for key in (*self._extended, *self._claimed)}
                notify_parent(self._parent_fd, json.dumps([worker, list(newest_keys.values())]).encode() + b"\n")


def notify_parent(parent_fd: int, message: bytes) -> None:
    """Send a status byte or a report to the parent worker, ignoring errors if it has exited."""
    with contextlib.suppress(OSError):
        os.write(parent_fd, message)

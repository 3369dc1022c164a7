"""An isolated child's status reports to the worker that started it."""

import contextlib
import json
import os
import select
import threading
from collections.abc import Callable
from typing import Any

from redrive.domain.delivery import LeaseKey, lease_key
from redrive.domain.ports import ClaimResult, RenewalResult, WorkLedger
from redrive.runtime import isolation
from redrive.worker.queues.database import DatabaseMechanism
from redrive.worker.registration import SyncExtend


class ReportingMechanism(DatabaseMechanism):
    """The queue backend of an isolated child process, which tells the parent which leases it holds."""

    def __init__(self, ledger: WorkLedger, random: Callable[[], float], parent_fd: int) -> None:
        super().__init__(ledger, random)
        self._parent_fd = parent_fd
        self._reported = False
        self._lock = threading.Lock()
        self._claimed: list[LeaseKey] = []
        """The leases of the latest claim, which a heartbeat in progress may not know yet."""
        self._extended: list[LeaseKey] = []

    async def receive(self, worker: int, *arguments: Any, **options: Any) -> ClaimResult:
        """Claim deliveries, and report them to the parent before any can start."""
        claimed = await super().receive(worker, *arguments, **options)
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

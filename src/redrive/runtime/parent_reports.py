"""An isolated child's status reports to the worker that started it."""

from __future__ import annotations

import contextlib
import os
from typing import Any

from redrive.domain.ports import ClaimResult, Mechanism
from redrive.runtime import isolation


class ReportingMechanism:
    """Wraps the queue backend in an isolated child process, to notify the parent when it first claims a delivery."""

    def __init__(self, inner: Mechanism, solo: int) -> None:
        """Wrap an isolated child's source of deliveries. ``solo`` is the file descriptor of the parent's socket."""
        self._inner = inner
        self.hint, self.wait = inner.hint, inner.wait
        self._parent_fd = solo
        self._reported = False

    async def receive(self, *arguments: Any, **options: Any) -> ClaimResult:
        """Claim deliveries, and notify the parent process the first time that a claim returns any."""
        claimed = await self._inner.receive(*arguments, **options)
        if claimed.leases and not self._reported:
            self._reported = True
            notify_parent(self._parent_fd, isolation.WORKED)
        return claimed


def notify_parent(parent_fd: int, status_byte: bytes) -> None:
    """Send a status byte to the parent worker, ignoring errors if it has exited."""
    with contextlib.suppress(OSError):
        os.write(parent_fd, status_byte)

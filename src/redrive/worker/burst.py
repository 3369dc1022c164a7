"""When a worker that only stays while there is something to do has come to its end."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Final

from redrive.domain.ports import Claimed, WorkLedger

_SOON_US: Final = 1_000_000
"""A gate that opens so soon is waited for, even by a worker that is about to end."""
SOON_S: Final = 0.025
"""Seconds between looks of a worker that is about to end."""
_REAP_S: Final = 0.5
"""Seconds between its looks while only a lost worker's lease keeps it: its own reaper wakes it when that is ended."""


class Burst:
    """How long a worker has had nothing to do. ``linger_s`` is how long it stays without; None: for ever."""

    def __init__(self, ledger: WorkLedger, routes: Sequence[tuple[str, int]], linger_s: float | None) -> None:
        self._ledger = ledger
        self.routes = routes
        self._linger_s = linger_s
        self._busy_at = time.monotonic()
        self._awaits_reaper = False
        self.spent = False
        """It came to its end by itself."""
        self.next_due_at: int | None = None
        """When the next delivery of its routes was due then, in ledger microseconds; None: none waited."""

    @property
    def bounded(self) -> bool:
        """Whether it ends by itself."""
        return self._linger_s is not None

    def busy(self) -> None:
        """There is something to do, or was until now."""
        self._busy_at = time.monotonic()
        self._awaits_reaper = False

    def go_on(self) -> None:
        """It had come to its end, and there is something to do after all."""
        self.spent = False
        self.busy()

    def patience(self, most_s: float, *, closing: bool) -> float:
        """Seconds to wait for work at most, while nothing runs; ``closing``: outcomes are not durable yet."""
        if self._linger_s is None:
            return most_s
        left = 0.0 if closing else self._busy_at + self._linger_s - time.monotonic()
        return min(most_s, max(_REAP_S if self._awaits_reaper else SOON_S, left))

    async def ends(self, shut: Claimed | None, *, solo: bool) -> bool:
        """Whether it has come to its end, now that nothing runs. ``shut`` is the last claim, if gates kept all that is
        due from it.
        """
        if self._linger_s is None or time.monotonic() < self._busy_at + self._linger_s:
            return False
        if solo:
            self.spent = True
            return True
        self._awaits_reaper = await self._ledger.overdue()
        if self._awaits_reaper:
            return False
        if shut is not None:
            # What is due is behind a gate: that is a time to come back, and none to wait for.
            later = await self._ledger.next_due(self.routes, self._ledger.estimate())
            self.next_due_at = min((at for at in (later, shut.look_at) if at is not None), default=None)
            self.spent = self.next_due_at is None or self.next_due_at > self._ledger.estimate() + _SOON_US
            return self.spent
        self.next_due_at = await self._ledger.next_due(self.routes)
        self.spent = self.next_due_at is None or self.next_due_at > self._ledger.estimate()
        return self.spent

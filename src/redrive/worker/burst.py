"""The exit condition of a burst run, in which a worker stops once no work is due."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Final

from redrive.domain.ports import ClaimResult, WorkLedger

_SOON_US: Final = 1_000_000
"""A burst run waits for blocked work that becomes available within this many microseconds."""
SOON_S: Final = 0.025
"""Polling interval in seconds when the worker is about to exit."""
_REAP_S: Final = 0.5
"""Polling interval in seconds while waiting only for the reaper, which wakes the worker when it finishes."""


class Burst:
    """A worker's idle timer. The worker exits after ``linger_s`` idle seconds, or never if that is None."""

    def __init__(self, ledger: WorkLedger, routes: Sequence[tuple[str, int]], linger_s: float | None) -> None:
        self._ledger = ledger
        self.routes = routes
        self._linger_s = linger_s
        self._busy_at = time.monotonic()
        self._awaits_reaper = False
        self.spent = False
        """Whether the run ended because no work was left."""
        self.next_due_at: int | None = None
        """The next due time when the run ended, in ledger microseconds, or None if no delivery was waiting."""

    @property
    def bounded(self) -> bool:
        """Whether the worker exits when idle."""
        return self._linger_s is not None

    def busy(self) -> None:
        """Reset the idle timer."""
        self._busy_at = time.monotonic()
        self._awaits_reaper = False

    def go_on(self) -> None:
        """Resume a finished run because more work was found."""
        self.spent = False
        self.busy()

    def patience(self, most_s: float, *, closing: bool) -> float:
        """Return the seconds that an idle worker may wait for work. ``closing`` means that outcomes are pending."""
        if self._linger_s is None:
            return most_s
        remaining_s = 0.0 if closing else self._busy_at + self._linger_s - time.monotonic()
        return min(most_s, max(_REAP_S if self._awaits_reaper else SOON_S, remaining_s))

    async def ends(self, shut: ClaimResult | None, *, solo: bool) -> bool:
        """Return whether an idle worker should exit.

        ``shut`` is the result of the last claim if all due work was blocked, and None otherwise.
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
            # All due work is blocked. Report when it is unblocked, and wait only if that is imminent.
            next_due_at = await self._ledger.next_due(self.routes, self._ledger.estimate())
            self.next_due_at = min((at for at in (next_due_at, shut.look_at) if at is not None), default=None)
            self.spent = self.next_due_at is None or self.next_due_at > self._ledger.estimate() + _SOON_US
            return self.spent
        self.next_due_at = await self._ledger.next_due(self.routes)
        self.spent = self.next_due_at is None or self.next_due_at > self._ledger.estimate()
        return self.spent

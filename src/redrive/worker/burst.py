"""The exit condition of a burst run, in which a worker stops once no work is due."""

import time
from collections.abc import Callable, Sequence
from typing import Final

from redrive.domain.ports import ClaimResult, WorkLedger

_SOON_US: Final = 1_000_000
"""A burst run waits for blocked work that becomes available within this many microseconds."""
EXIT_POLL_INTERVAL_S: Final = 0.025
"""Polling interval in seconds when the worker is about to exit."""
_REAP_S: Final = 0.5
"""Polling interval in seconds while waiting only for the reaper, which wakes the worker when it finishes."""


class Patience:
    """Decides whether a burst run waits for a ledger time. It never waits on a manual clock, which stands still."""

    def __init__(self, clock: Callable[[], int]) -> None:
        self._clock = clock
        self._asked_at: int | None = None

    def waits_for(self, at: int | None) -> bool:
        """Return whether the ledger time ``at`` is near enough to wait for."""
        now = self._clock()
        is_moving, self._asked_at = now != self._asked_at, now
        return at is not None and at <= now + _SOON_US and is_moving


class Burst:
    """A worker's idle timer. The worker exits after ``linger_s`` idle seconds, or never if that is None."""

    def __init__(self, ledger: WorkLedger, routes: Sequence[tuple[str, int]], linger_s: float | None) -> None:
        self._ledger = ledger
        self._patience = Patience(ledger.estimate)
        self.routes = routes
        self._linger_s = linger_s
        """Idle seconds after which the worker exits, or None if it never does."""
        self._busy_at = time.monotonic()
        """Monotonic time at which the worker last had work."""
        self._awaits_reaper = False
        """Whether the exit is postponed until expired leases and deliveries have been processed (reaped)."""
        self.is_finished = False
        """Whether the run ended because no work was left."""
        self.next_due_at: int | None = None
        """The next due time when the run ended, in ledger microseconds, or None if no delivery was waiting."""

    @property
    def exits_when_idle(self) -> bool:
        """Whether the worker exits when idle."""
        return self._linger_s is not None

    def reset_idle_timer(self) -> None:
        """Reset the idle timer."""
        self._busy_at = time.monotonic()
        self._awaits_reaper = False

    def resume(self) -> None:
        """Resume a finished run because there may be more work. Only work that starts resets the idle timer."""
        self.is_finished = False

    def idle_timeout(self, most_s: float, *, closing: bool) -> float:
        """Return the seconds, up to ``most_s``, that an idle worker may wait before it checks whether to exit.

        Normally this is the rest of its idle time. It polls instead while outcomes are being recorded (``closing``),
        and polls more slowly while expired leases await recovery.
        """
        if self._linger_s is None:
            return most_s
        remaining_s = 0.0 if closing else self._busy_at + self._linger_s - time.monotonic()
        return min(most_s, max(_REAP_S if self._awaits_reaper else EXIT_POLL_INTERVAL_S, remaining_s))

    async def should_exit(self, shut: ClaimResult | None, *, solo: bool) -> bool:
        """Return whether an idle worker should exit.

        ``shut`` is the last claim's result if all due work was blocked, and its ``look_at`` is when to try again. An
        isolated child process (``solo``) exits after its idle time even if other work is due, unless it is waiting for
        its turn at a concurrency limit.
        """
        if self._linger_s is None or time.monotonic() < self._busy_at + self._linger_s:
            return False
        if solo:
            self.is_finished = shut is None or not (shut.full and self._patience.waits_for(shut.look_at))
            if not self.is_finished:
                self.reset_idle_timer()
            return self.is_finished
        self._awaits_reaper = await self._ledger.overdue()
        if self._awaits_reaper:
            return False
        if shut is not None:
            # All due work is blocked. Report when it is unblocked, and wait only if that is imminent.
            next_due_at = await self._ledger.next_due(self.routes, self._ledger.estimate())
            self.next_due_at = min((at for at in (next_due_at, shut.look_at) if at is not None), default=None)
            self.is_finished = not self._patience.waits_for(self.next_due_at)
            return self.is_finished
        self.next_due_at = await self._ledger.next_due(self.routes)
        self.is_finished = self.next_due_at is None or self.next_due_at > self._ledger.estimate()
        return self.is_finished

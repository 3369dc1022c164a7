"""Ledger time on SQLite: UTC microseconds that never decrease.

SQLite has no server clock, so each write transaction stores the time it used. Ledger time is
``max(host clock, last observed time + monotonic time elapsed, stored time)``. A clock that is set back, or a process
with a slow clock, therefore cannot revive an expired lease or postpone a delivery that is already due.
"""

import time
from collections.abc import Callable
from typing import Final

ALARM_US: Final = 5_000_000
"""Warn when ledger time is this far ahead of the host clock, which means that a clock is or was wrong."""


def wall_us() -> int:
    """Return the host's time in UTC microseconds."""
    return time.time_ns() // 1000


def _monotonic_us() -> int:
    return time.monotonic_ns() // 1000


class LedgerClock:
    """One process's view of ledger time. ``wall`` and ``monotonic`` are passed in by tests (microseconds)."""

    def __init__(self, wall: Callable[[], int] | None = None, monotonic: Callable[[], int] | None = None) -> None:
        self._wall = wall or wall_us
        self._monotonic = monotonic or (wall if wall is not None else _monotonic_us)
        # A single tuple, so that reader and writer threads can replace it atomically.
        self._anchor = (0, self._monotonic())
        """The last observed ledger time, and the monotonic time of that observation, in microseconds."""
        self.skew_us = 0
        """How far ledger time was ahead of the host clock at the last observation."""

    def estimate(self) -> int:
        """Estimate ledger time without querying the database."""
        last, since = self._anchor
        return max(self._wall(), last + (self._monotonic() - since))

    def observe(self, now: int) -> None:
        """Record ``now`` as the current ledger time."""
        self._anchor = (now, self._monotonic())
        self.skew_us = now - self._wall()

    def advance_to(self, highest: int) -> int:
        """Return ledger time, advancing to the stored time ``highest`` if that is later.

        Without this, a read-only process whose clock lags a writer's would not see leases expire.
        """
        if highest > self.estimate():
            self.observe(highest)
        return self.estimate()

    def reset(self) -> None:
        """Reset to the host clock after a clock repair."""
        self._anchor = (0, self._monotonic())
        self.skew_us = 0

"""Wake-ups for the application's transactions that enqueued without a NOTIFY.

redrive does not see those transactions commit. It draws a transaction ID that is newer than theirs, and notifies the
workers whenever the number of older open transactions falls. That costs the application's transactions nothing.
"""

import time
from collections.abc import Callable
from typing import Final, NamedTuple

WATCH_S: Final = 5.0
"""Seconds for which transactions are watched. By then, the workers' own polls are as frequent as the checks."""
BUSY_INTERVAL_S: Final = 0.05
"""Seconds between checks while transactions keep arriving. Most are announced sooner, by a later one's own NOTIFY."""
_BACKOFF: Final = 0.1
"""The time between two checks, as a fraction of the time since the last enqueue."""


class OpenTransactions(NamedTuple):
    """The server's open write transactions whose IDs are below ``horizon``."""

    horizon: int
    remaining: int


class CommitWatch:
    """The transactions that still need a wake-up. One thread checks them, and any thread may :meth:`add` one.

    ``notify_ended`` is :meth:`~redrive.ledger.postgres.notify.Notifier.notify_ended`.
    """

    def __init__(
        self,
        notify_ended: Callable[[OpenTransactions | None], OpenTransactions],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._notify_ended = notify_ended
        self._clock = clock
        self._added_at = 0.0
        self._has_additions = False
        self._restarted_at = float("-inf")
        self._watched: OpenTransactions | None = None

    def add(self) -> bool:
        """Watch a transaction that has just written. Return whether it is the first since the last check."""
        self._added_at = self._clock()
        is_first = not self._has_additions
        if is_first:
            self._has_additions = True
        return is_first

    def delay_s(self) -> float | None:
        """Return the seconds to wait before the next check, or None if none is needed."""
        if self._has_additions:
            return max(0.0, self._restarted_at + BUSY_INTERVAL_S - self._clock())
        age_s = self._clock() - self._added_at
        return age_s * _BACKOFF if self._watched is not None and self._watched.remaining and age_s < WATCH_S else None

    def check(self) -> bool:
        """Notify the workers if a watched transaction may have committed, and return whether one may have.

        An error ends the watch, which leaves the work to the workers' polls.
        """
        if self.delay_s() is None:
            return False
        previous, self._watched = self._watched, None
        if self._has_additions:
            self._has_additions, previous = False, None
            self._restarted_at = self._clock()
        self._watched = self._notify_ended(previous)
        return self._watched != previous

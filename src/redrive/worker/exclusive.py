"""Fallback isolation without child processes: the worker empties its slots and runs one delivery exclusively."""

import time
from collections.abc import Callable
from typing import Final

from redrive.domain.ports import ClaimResult

MIN_BACKOFF_S: Final = 10.0
"""Minimum seconds of normal work after an unsuccessful wait."""
INITIAL_BACKOFF_RATIO: Final = 5
"""Initial ratio of normal work time to an unsuccessful wait.

It doubles on each consecutive failure, up to ``MAX_BACKOFF_RATIO``.
"""
MAX_BACKOFF_RATIO: Final = 80


class IdleBarrier:
    """A bounded wait for all running attempts to finish, so that one long attempt cannot stall the worker.

    Backoff limits unsuccessful waits to at most a sixth of the worker's time. ``clock`` returns monotonic seconds.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        # The start and deadline of the wait for running attempts to finish, and the earliest start of the next wait.
        self._wait_started_at = self._until = self._not_before = 0.0
        self._backoff_factor = INITIAL_BACKOFF_RATIO
        """After an unsuccessful wait, the next one is delayed by this multiple of its duration."""
        self.was_unsuccessful = False
        """Whether the last exclusive claim was empty, which means that the delivery is blocked."""

    def begin(self, within_s: float) -> bool:
        """Start or continue waiting up to ``within_s`` seconds for running attempts to finish.

        Returns False, without starting, during the backoff after an unsuccessful wait.
        """
        now = self._clock()
        if now < self._not_before:
            return False
        if now >= self._until:
            self._wait_started_at, self._until = now, now + within_s
        return True

    def record_claim(self, anything: bool) -> bool:
        """Record and return whether the worker claimed a delivery that must run alone. Back off if it did not."""
        self.was_unsuccessful = not anything
        if anything:
            self._backoff_factor = INITIAL_BACKOFF_RATIO
        else:
            self._pause()
        self._until = 0.0
        return anything

    def has_time_left(self) -> bool:
        """Return whether the wait has time left. Back off if it has none."""
        if self._clock() < self._until:
            return True
        self._pause()
        return False

    def _pause(self) -> None:
        """Back off before the next wait for an idle worker, by a growing multiple of the time just waited."""
        now = self._clock()
        self._not_before = now + max(MIN_BACKOFF_S, self._backoff_factor * (now - self._wait_started_at))
        self._backoff_factor = min(2 * self._backoff_factor, MAX_BACKOFF_RATIO)


class ExclusiveAttempts:
    """The state of a worker's exclusive attempts, used when isolated processes are unavailable.

    ``on_solo()`` is called when a due delivery needs isolation. It returns True if child processes handle it, None if
    they found it blocked, or False if this worker must run it (the default without a callback). ``within_s`` limits
    the wait for other attempts to finish.
    """

    def __init__(self, on_solo: Callable[[], bool | None] | None, within_s: float) -> None:
        self._request_isolated_child = on_solo
        """Asks child processes to run a delivery that needs isolation. If none can, this worker runs it alone."""
        self._within_s = within_s
        """Maximum seconds to wait for the other attempts to finish first."""
        self._idle_barrier = IdleBarrier()
        self.is_next = False
        """Whether the next claim is for an exclusive attempt."""
        self._is_running = False
        """Whether an exclusive attempt is running."""

    @property
    def is_active(self) -> bool:
        """Whether an exclusive attempt is running or waiting for the slots to empty."""
        return self.is_next or self._is_running

    def observe_claim(self, claimed: ClaimResult) -> bool:
        """Decide from a claim result whether the next delivery must run alone. Return whether due work was blocked."""
        # ``closed`` means that due deliveries are throttled.
        is_blocked = claimed.closed and not self.is_next
        self._is_running = self.is_next and self._idle_barrier.record_claim(bool(claimed.leases))
        if not claimed.solo:  # no due delivery needs isolation
            self.is_next = False
            return is_blocked
        # True if child processes run the delivery, None if they found it blocked, False if this worker must run it.
        has_children = False if self._request_isolated_child is None else self._request_isolated_child()
        self.is_next = has_children is False and self._idle_barrier.begin(self._within_s)
        is_futile = has_children is None or (not has_children and self._idle_barrier.was_unsuccessful)
        return is_blocked or (is_futile and not self.is_next)

    def stays_reserved(self, busy: int) -> bool:
        """Return whether the worker stays reserved for a delivery that must run alone, with ``busy`` attempts active.

        It ends when the exclusive attempt finishes or the wait times out.
        """
        self._is_running = self._is_running and busy > 0
        self.is_next = self.is_next and (busy == 0 or self._idle_barrier.has_time_left())
        return self.is_active

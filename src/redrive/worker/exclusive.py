"""When a worker attempts something alone in itself, and for how long it may keep its slots empty for that."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

from redrive.domain.ports import Claimed

PAUSE_S: Final = 10.0
"""After waiting in vain it works as usual for so long at least."""
FIRST: Final = 5
"""And for so many times as long as it has waited; each time in a row for twice as many."""
MOST: Final = 80


class Quiet:
    """A bounded wait for everything else to end: one attempt that runs for hours must not stop the worker.

    Nor may waiting for it again and again: of a worker's time a sixth goes to that at most, and soon far less.
    ``clock`` gives seconds that only grow.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._began = self._until = self._not_before = 0.0
        self._times = FIRST
        self.vain = False
        """The last time that it was quiet there was nothing to attempt: a gate keeps it back."""

    def begin(self, within_s: float) -> bool:
        """Wait for quiet, up to so many seconds; False: it was waited for in vain not long ago."""
        now = self._clock()
        if now < self._not_before:
            return False
        if now >= self._until:
            self._began, self._until = now, now + within_s
        return True

    def found(self, anything: bool) -> bool:
        """Whether there was something to attempt alone, once it was quiet; if not, it works as usual for a while."""
        self.vain = not anything
        if anything:
            self._times = FIRST
        else:
            self._pause()
        self._until = 0.0
        return anything

    def lasts(self) -> bool:
        """Whether there is time left to wait."""
        if self._clock() < self._until:
            return True
        self._pause()
        return False

    def _pause(self) -> None:
        now = self._clock()
        self._not_before = now + max(PAUSE_S, self._times * (now - self._began))
        self._times = min(2 * self._times, MOST)


class SoloTurns:
    """Turns of what must be attempted alone where no child can do it: all else in this worker ends first.

    ``on_solo()`` is called when something is due, and says whether others see to it (None: they did, in vain); without
    it, nobody does. ``within_s`` is how long all else may take to end.
    """

    def __init__(self, on_solo: Callable[[], bool | None] | None, within_s: float) -> None:
        self._on_solo = on_solo
        self._within_s = within_s
        self._quiet = Quiet()
        self.is_next = False
        """The next claim is for something to be attempted alone."""
        self._is_running = False
        """What runs now is attempted alone."""

    @property
    def is_on(self) -> bool:
        """Whether something is attempted alone, or is to be as soon as nothing else runs."""
        return self.is_next or self._is_running

    def heard(self, claimed: Claimed) -> bool:
        """Take in what a claim has found, and return whether something is due that it could not have."""
        is_gated = claimed.closed and not self.is_next
        self._is_running = self.is_next and self._quiet.found(bool(claimed.leases))
        if not claimed.solo:
            self.is_next = False
            return is_gated
        others = False if self._on_solo is None else self._on_solo()
        self.is_next = others is False and self._quiet.begin(self._within_s)
        is_vain = others is None or (not others and self._quiet.vain)
        return is_gated or (is_vain and not self.is_next)

    def goes_on(self, busy: int) -> bool:
        """Whether it is still on while so many attempts run: it ends with its own, or when it has waited too long."""
        self._is_running = self._is_running and busy > 0
        self.is_next = self.is_next and (busy == 0 or self._quiet.lasts())
        return self.is_on

"""Virtual time."""

from collections.abc import Callable
from heapq import heappop, heappush
from typing import Any


class SimulationClock:
    """A queue of timed calls. ``now`` is in microseconds and jumps from one call to the next."""

    def __init__(self) -> None:
        self.now = 0
        self._calls: list[tuple[int, int, Callable[[Any], None], Any]] = []
        self._order = 0

    def call_at[T](self, at: int, function: Callable[[T], None], argument: T) -> None:
        """Schedule a call. Calls with the same time run in the order in which they were scheduled.

        Every call has exactly one argument, because CPython cannot inline a call that unpacks its arguments.
        """
        self._order += 1
        heappush(self._calls, (at, self._order, function, argument))

    def step(self) -> None:
        """Advance to the next call and run it."""
        self.now, _, function, argument = heappop(self._calls)
        function(argument)

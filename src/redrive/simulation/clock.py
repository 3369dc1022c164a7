"""Virtual time."""

from __future__ import annotations

from collections.abc import Callable
from heapq import heappop, heappush
from typing import Any, TypeVarTuple

Arguments = TypeVarTuple("Arguments")


class Clock:
    """A queue of timed calls. ``now`` is in microseconds and jumps from one call to the next."""

    def __init__(self) -> None:
        self.now = 0
        self._calls: list[tuple[int, int, Callable[..., None], tuple[Any, ...]]] = []
        self._order = 0

    def call_at(self, at: int, function: Callable[[*Arguments], None], *arguments: *Arguments) -> None:
        """Schedule a call. Calls with the same time run in the order in which they were scheduled."""
        self._order += 1
        heappush(self._calls, (at, self._order, function, arguments))

    def step(self) -> None:
        """Advance to the next call and run it."""
        self.now, _, function, arguments = heappop(self._calls)
        function(*arguments)

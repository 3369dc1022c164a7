"""The API's overall concurrency limit and per-caller rate limit."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator
from typing import Final

from redrive.api.errors import Overloaded, TooManyRequests
from redrive.domain import gates
from redrive.domain.gates import Rate

AT_ONCE: Final = 1_000
_KNOWN: Final = 10_000


class Quota:
    """Request limits for one event loop. Each caller gets ``rate``, with a burst of one second's requests."""

    def __init__(self, rate: Rate, at_once: int = AT_ONCE) -> None:
        self._rate = rate
        self._burst = max(1, int(rate.per_second))
        self._at_once = at_once
        self._open = 0
        self._full_ns: dict[str, int] = {}
        """When each caller's bucket is full again."""

    @contextlib.contextmanager
    def place(self) -> Iterator[None]:
        """Hold a concurrency slot during a request. Raises :class:`Overloaded` if none is free."""
        if self._open >= self._at_once:
            raise Overloaded(f"the server is overloaded: {self._open:,} requests are in progress")
        self._open += 1
        try:
            yield
        finally:
            self._open -= 1

    def charge(self, caller: str, requests: int = 1) -> None:
        """Take ``requests`` tokens from the caller's bucket. Raises :class:`TooManyRequests` if it is empty."""
        now, interval = time.monotonic_ns() // 1000, self._rate.interval_ns
        full = self._full_ns.get(caller, 0)
        if not gates.tokens(full, interval, self._burst, now):
            wait = gates.refilled_at(full, interval, self._burst, 1) - now
            raise TooManyRequests(f"{caller} exceeded the API rate limit of {self._rate}", wait / 1e6)
        if len(self._full_ns) >= _KNOWN:
            self._full_ns = {name: at for name, at in self._full_ns.items() if at > now * 1000}
        self._full_ns[caller] = gates.spent(full, interval, now, requests)

"""The API's overall concurrency limit and per-caller rate limit."""

import contextlib
import time
from collections.abc import Hashable, Iterator
from typing import Final

from redrive.api.errors import Overloaded, TooManyRequests
from redrive.domain import limits
from redrive.domain.actor import budget_key
from redrive.domain.limits import Rate

MAX_CONCURRENT_REQUESTS: Final = 1_000
_MAX_TRACKED_CALLERS: Final = 10_000


class Quota:
    """Request limits for one event loop. Each caller gets ``rate``, with a burst of one second's requests."""

    def __init__(self, rate: Rate) -> None:
        self._rate = rate
        self._burst = max(1, int(rate.per_second))
        self._in_flight = 0
        self._bucket_full_at_ns: dict[Hashable, int] = {}
        """When each caller's bucket is full again."""

    @contextlib.contextmanager
    def concurrency_slot(self) -> Iterator[None]:
        """Hold a concurrency slot during a request. Raises :class:`Overloaded` if none is free."""
        if self._in_flight >= MAX_CONCURRENT_REQUESTS:
            raise Overloaded(f"the server is overloaded: {self._in_flight:,} requests are in progress")
        self._in_flight += 1
        try:
            yield
        finally:
            self._in_flight -= 1

    def charge(self, caller: str, requests: int = 1) -> None:
        """Take ``requests`` tokens from the caller's bucket. Raises :class:`TooManyRequests` if it is empty."""
        now_us, interval_ns = time.monotonic_ns() // 1000, self._rate.interval_ns
        key = budget_key(caller)
        full_at_ns = self._bucket_full_at_ns.get(key, 0)
        if not limits.available_tokens(full_at_ns, interval_ns, self._burst, now_us):
            wait_us = limits.refilled_at(full_at_ns, interval_ns, self._burst, 1) - now_us
            raise TooManyRequests(f"{caller} exceeded the API rate limit of {self._rate}", wait_us / 1e6)
        # Bound memory use by forgetting the callers whose buckets are full again.
        if len(self._bucket_full_at_ns) >= _MAX_TRACKED_CALLERS:
            self._bucket_full_at_ns = {
                name: bucket_full_ns
                for name, bucket_full_ns in self._bucket_full_at_ns.items()
                if bucket_full_ns > now_us * 1000
            }
        self._bucket_full_at_ns[key] = limits.spend_tokens(full_at_ns, interval_ns, now_us, requests)

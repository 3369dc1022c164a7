"""Turns at a full concurrency limit, among workers that serve different routes.

The worker that frees a permit is the first to claim again, so it would keep that permit for as long as it has a
backlog. Each limit therefore lists its waiting routes. ``postgres/functions/claim_waiters.sql`` has the same rules.

- A route joins the list when the limit has no permit for it. A claim that finds a permit removes all of its routes,
  because the worker's own round robin decides among those. Identical workers therefore never wait for each other.
- A claim leaves one permit for each other route that has waited for ``MIN_WAIT_US``, and longer than its own routes.
- A route that leaves such an offer unused for ``OFFER_US`` is removed.
- Isolated attempts wait under the complement of their route, and never yield. A worker without child processes empties
  its slots for that claim, and cannot repeat it soon.
"""

import json
from collections.abc import Sequence
from typing import Final, NamedTuple

from redrive.domain.units import SECOND

MIN_WAIT_US: Final = SECOND
"""A permit is idle while it changes workers, so doing that after every short job would cost most of the throughput."""
OFFER_US: Final = SECOND
"""Twice the longest polling interval of a waiting worker."""
_RESOLUTION_US: Final = 100_000
"""Joining times are rounded, so that most claims of a backlog leave the stored list unchanged."""


class _Waiter(NamedTuple):
    since: int
    offered_at: int | None = None


class PermitWaiters:
    """One limit's waiting routes, as a claim at the time ``now`` changes them."""

    def __init__(self, stored_json: str | None, now: int, *, solo: bool) -> None:
        self._now, self._is_solo = now, solo
        self._waiters = {
            int(route): _Waiter(min(entry["since"], now), entry["offered_at"])  # the clock may have been set back
            for route, entry in json.loads(stored_json or "{}").items()
        }

    def take_turn(self, routes: Sequence[int], free_count: int) -> int:
        """Return how many of the free permits a claim for ``routes`` may use, and offer the rest to earlier routes."""
        now = self._now
        own = self._waiters.keys() & map(self._key, routes)
        if self._is_solo and not own:
            return free_count
        own_since = 0 if self._is_solo else min((self._waiters[route].since for route in own), default=now)
        live = {
            route: waiter
            for route, waiter in self._waiters.items()
            if route in own or waiter.offered_at is None or abs(now - waiter.offered_at) < OFFER_US
        }
        ahead_count = sum(waiter.since < own_since and waiter.since <= now - MIN_WAIT_US for waiter in live.values())
        # The offers to all earlier routes run together, so that several absent workers cause only one delay.
        self._waiters = {
            route: _Waiter(since, (offered_at or now) if ahead_count and since < own_since else None)
            for route, (since, offered_at) in live.items()
            if route not in own or ahead_count >= free_count
        }
        return max(0, free_count - ahead_count)

    def join(self, route: int) -> None:
        """Add a route, unless it is waiting already."""
        self._waiters.setdefault(self._key(route), _Waiter(self._now - self._now % _RESOLUTION_US))

    def to_json(self) -> str | None:
        """Return the value of ``gate.waiters``."""
        entries = {route: waiter._asdict() for route, waiter in sorted(self._waiters.items())}
        return json.dumps(entries) if entries else None

    def _key(self, route: int) -> int:
        return ~route if self._is_solo else route

"""The database queue backend: workers claim deliveries directly from the ledger, without a broker.

An idle worker wakes on a commit in this process, a change by another process, the next due time or a timeout. A wake-up
does not guarantee that work is available.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from redrive.domain.ports import ClaimResult, Granted, LaneDemand, WorkLedger, unheard

_FIRST_LOOK_S: Final = 0.002
_LAST_LOOK_S: Final = 0.025
_FLOOR_S: Final = 0.025
"""Seconds before claiming again when due deliveries could not be claimed. Each claim is a write transaction."""
_SOLO_S: Final = 0.25
_CLOSED_S: Final = 1.0
"""Maximum seconds between claims for blocked deliveries, in case an operator lifts the limit early."""
_SPREAD_S: Final = 0.25
"""Maximum jitter in seconds after a long block ends, so that workers do not all claim at once."""


class DatabaseMechanism:
    """A queue backend that claims directly from the ledger. Implements ``domain.ports.Mechanism``.

    ``random`` returns a float in [0, 1).
    """

    def __init__(self, ledger: WorkLedger, random: Callable[[], float] = lambda: 0.0) -> None:
        self._ledger = ledger
        self._random = random
        self._hint = asyncio.Event()
        self._look = asyncio.Event()
        self._stamp = ledger.stamp()
        self._nothing_until: int | None = None
        """Ledger time of the last claim if it was empty or had to skip deliveries, otherwise None."""
        self._last = ClaimResult([], [])
        self._solo = False
        self._fed_at = ledger.estimate()
        """Ledger time of the last claim that returned leases."""
        self._late_s = 0.0
        """Jitter in seconds added to the end of a block. Zero for short waits."""

    def hint(self) -> None:
        """Wake :meth:`wait` because work may be available. Call this in the event loop's thread."""
        self._hint.set()
        self._look.set()

    async def receive(
        self,
        worker: int,
        routes: Sequence[tuple[str, int]],
        wants: LaneDemand,
        lease_us: int,
        *,
        solo: bool = False,
        without: Sequence[tuple[str, str]] = (),
        granted: Granted = unheard,
    ) -> ClaimResult:
        """Claim up to ``wants`` deliveries. Their leases and attempt counts are committed before this returns."""
        self._hint.clear()
        self._solo = solo
        asked = self._ledger.estimate()
        claimed = await self._ledger.claim(worker, routes, wants, lease_us, solo=solo, without=without, granted=granted)
        if claimed.leases:
            self._fed_at = asked
        if claimed.look_at is not None and claimed.look_at != self._last.look_at:
            waits_s = (claimed.look_at - self._fed_at) / 1e6
            self._late_s = self._random() * min(waits_s / 50, _SPREAD_S) if waits_s > _CLOSED_S else 0.0
        self._last = claimed
        self._nothing_until = None if claimed.leases and not (claimed.closed or claimed.solo) else asked
        return claimed

    async def wait(self, routes: Sequence[tuple[str, int]], timeout_s: float) -> None:
        """Wait until there may be work for the handlers in ``routes``, or for ``timeout_s`` seconds.

        Other commits, including this worker's outcomes and heartbeats, trigger a read-only check. An idle worker
        therefore writes only heartbeats and one empty claim per ``timeout_s``. Deliveries that were due but could not
        be claimed (expired but not yet reaped) are ignored for the first 25 ms.
        """
        loop = asyncio.get_running_loop()
        floor = loop.time() + _FLOOR_S
        limit = max(floor, loop.time() + timeout_s)
        end = min(limit, await self._due(routes, floor))
        look = _FIRST_LOOK_S
        while not self._hint.is_set():
            left = end - loop.time()
            if left <= 0:
                return
            timer = loop.call_later(min(look, left), self._look.set)
            await self._look.wait()
            timer.cancel()
            self._look.clear()
            stamp = self._ledger.stamp()
            if stamp != self._stamp and not self._hint.is_set():
                self._stamp = stamp
                end = min(limit, await self._due(routes, floor))
            look = min(look * 1.5, _LAST_LOOK_S)

    async def _due(self, routes: Sequence[tuple[str, int]], floor: float) -> float:
        """Return the event loop time at which a delivery is next due or unblocked, or infinity if there is none."""
        last, seen = self._last, self._nothing_until
        if self._solo:
            # An isolated worker cannot claim ordinary deliveries, so their due times are irrelevant.
            return floor - _FLOOR_S + _SOLO_S
        if (last.closed or last.solo) and seen is not None:
            # Deliveries due at the last claim are blocked, but newer ones may not be.
            due = await self._ledger.next_due(routes, seen)
            moments = [floor - _FLOOR_S + _CLOSED_S]
            if due is not None:
                moments.append(self._at(due))
            if last.look_at is not None:
                moments.append(self._at(last.look_at) + self._late_s)
            return min(moments)
        due = await self._ledger.next_due(routes)
        if due is None:
            return float("inf")
        stuck = seen is not None and due <= seen
        return max(self._at(due), floor) if stuck else self._at(due)

    def _at(self, moment: int) -> float:
        """Convert ledger time to event loop time."""
        return asyncio.get_running_loop().time() + (moment - self._ledger.estimate()) / 1e6

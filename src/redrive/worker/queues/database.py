"""The database queue backend: workers claim deliveries directly from the ledger, without a broker.

An idle worker wakes on a commit in this process, a change by another process, the next due time or a timeout. A wake-up
does not guarantee that work is available.
"""

import asyncio
import contextlib
import math
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from redrive.domain.ports import ClaimResult, Granted, LaneDemand, NextDue, Prefetch, WorkLedger, ignore_grant
from redrive.process.event_loops import call_in_loop

_MIN_POLL_S: Final = 0.002
_MAX_POLL_S: Final = 0.025
"""Seconds between checks of a SQLite ledger for commits by other processes, which cannot notify."""
_MIN_WAIT_S: Final = 0.025
"""Seconds before claiming again when due deliveries could not be claimed. Each claim is a write transaction."""
_FIRST_POLL_S: Final = 0.25
"""Maximum seconds between a claim and the next check for due deliveries. The claim itself serves as the first check."""
_STANDBY_S: Final = 0.1
"""Seconds for which a worker postpones hints after another worker, which keeps up with the traffic, claimed first."""
_ISOLATED_POLL_S: Final = 0.25
_BLOCKED_POLL_S: Final = 1.0
"""Maximum seconds between claims for blocked deliveries, in case an operator lifts the limit early."""
_MAX_JITTER_S: Final = 0.25
"""Maximum jitter in seconds after a long block ends, so that workers do not all claim at once."""


class DatabaseMechanism:
    """A queue backend that claims directly from the ledger.

    ``random`` returns a float in [0, 1).
    """

    def __init__(self, ledger: WorkLedger, random: Callable[[], float] = lambda: 0.0) -> None:
        self._ledger = ledger
        self._random = random
        self._hint = asyncio.Event()
        """Set when work may be available, until the next claim. Ends :meth:`wait`."""
        self._wakeup = asyncio.Event()
        """Ends one sleep within :meth:`wait`. Set by a hint or by the polling timer."""
        self._stamp = ledger.stamp()
        """The ledger's change counter when last checked. A new value means that there may be new work."""
        self._empty_claim_at: int | None = None
        """Ledger time of the last claim if it was empty or had to skip deliveries, otherwise None."""
        self._last = ClaimResult([], [])
        self._solo = False
        """Whether the last claim asked only for deliveries that must run in an isolated process."""
        self._is_drained = False
        """Whether the last claim took every due delivery, and no wait has followed it yet."""
        self._last_leased_at = ledger.estimate()
        """Ledger time of the last claim that returned leases."""
        self._known_due: NextDue | None = None
        """The last check for due deliveries in the current wait."""
        self._jitter_s = 0.0
        """Jitter in seconds added to the end of a block. Zero for short waits."""

    def hint(self) -> None:
        """Wake :meth:`wait` because work may be available. Call this in the event loop's thread."""
        self._hint.set()
        self._wakeup.set()

    async def receive(
        self,
        worker: int,
        routes: Sequence[tuple[str, int]],
        wants: LaneDemand,
        lease_us: int,
        *,
        solo: bool = False,
        without: Sequence[tuple[str, str]] = (),
        granted: Granted = ignore_grant,
        prefetch: Prefetch | None = None,
    ) -> ClaimResult:
        """Claim up to ``wants`` deliveries. Their leases and attempt counts are committed before this returns.

        ``solo`` selects only deliveries that need an isolated process. The result is also kept, so that :meth:`wait`
        can decide when to claim again.
        """
        self._hint.clear()
        self._solo = solo
        self._stamp = self._ledger.stamp()
        requested_at = self._ledger.estimate()
        claimed = await self._ledger.claim(
            worker, routes, wants, lease_us, solo=solo, without=without, granted=granted, prefetch=prefetch
        )
        if claimed.leases:
            self._last_leased_at = requested_at
        # ``look_at`` is when more work becomes claimable. After a long wait, jitter spreads out the workers.
        if claimed.look_at is not None and claimed.look_at != self._last.look_at:
            wait_s = (claimed.look_at - self._last_leased_at) / 1e6
            self._jitter_s = self._random() * min(wait_s / 50, _MAX_JITTER_S) if wait_s > _BLOCKED_POLL_S else 0.0
        self._last = claimed
        # Due deliveries remain if the scan stopped early (more), or some are throttled or need isolation.
        self._is_drained = len(claimed.leases) < sum(wants) and not (
            solo or claimed.more or claimed.needs_recheck or claimed.solo
        )
        self._empty_claim_at = None if claimed.leases and not (claimed.needs_recheck or claimed.solo) else requested_at
        return claimed

    async def wait(self, routes: Sequence[tuple[str, int]], timeout_s: float) -> None:
        """Wait until there may be work for the handlers in ``routes``, or for ``timeout_s`` seconds.

        Other commits, including this worker's outcomes and heartbeats, trigger a read-only check. An idle worker
        therefore writes only heartbeats and one empty claim per ``timeout_s``. Deliveries that were due but could not
        be claimed (expired but not yet reaped) are ignored for the first 25 ms.

        If another worker claimed the work first (``overtaken``), this one sleeps for 100 ms, so that one job does not
        wake every worker. Calls to :meth:`hint` during that sleep take effect afterwards.
        """
        loop = asyncio.get_running_loop()
        earliest = loop.time() + _MIN_WAIT_S
        deadline = max(earliest, loop.time() + timeout_s)
        wake_at, check_at = deadline, loop.time()
        if self._is_drained:
            self._is_drained = False
            due_at = math.inf if self._last.look_at is None else self._at(self._last.look_at)
            check_at = min(check_at + _FIRST_POLL_S, due_at)
            if self._last.overtaken:
                await asyncio.sleep(min(_STANDBY_S, min(deadline, due_at) - loop.time()))
        poll_s, self._known_due = _MIN_POLL_S, None
        while not self._hint.is_set():
            stamp_at = loop.time() + (self._ledger.stamp_valid_s() or poll_s)
            stamp = self._ledger.stamp()  # read second, so that a change between the two calls is not slept through
            if stamp != self._stamp or loop.time() >= check_at:
                self._stamp, check_at = stamp, math.inf
                wake_at = min(deadline, await self._next_wake_time(routes, earliest))
                stamp_at = max(stamp_at, loop.time() + poll_s)
            if loop.time() >= wake_at:
                return
            await self._sleep(min(wake_at, check_at), stamp_at)
            if loop.time() >= wake_at:
                return  # the claim makes another check unnecessary
            poll_s = min(poll_s * 1.5, _MAX_POLL_S)

    async def _sleep(self, until: float, stamp_at: float) -> None:
        """Sleep until a hint or the loop time ``until``. Wake by ``stamp_at`` unless the ledger polls meanwhile."""
        loop, known = asyncio.get_running_loop(), self._known_due
        on_change = partial(call_in_loop, loop, self._wakeup.set)
        with contextlib.nullcontext(False) if known is None else self._ledger.watch_due(known, on_change) as is_watched:
            timer = loop.call_at(until if is_watched else min(until, stamp_at), self._wakeup.set)
            await self._wakeup.wait()
        timer.cancel()
        self._wakeup.clear()

    async def _next_due(self, routes: Sequence[tuple[str, int]], after: int = -1) -> int | None:
        due_at = await self._ledger.next_due(routes, after)
        self._known_due = NextDue(routes=routes, after=after, due_at=due_at)
        return due_at

    async def _next_wake_time(self, routes: Sequence[tuple[str, int]], earliest: float) -> float:
        """Return the event loop time at which a delivery is next due or unblocked, or infinity if there is none.

        ``earliest``, the start of the wait plus ``_MIN_WAIT_S``, is the soonest retry for a delivery that was due but
        could not be claimed.
        """
        last_claim, empty_claim_at = self._last, self._empty_claim_at
        if self._solo:
            # An isolated worker cannot claim ordinary deliveries, so their due times are irrelevant.
            return earliest - _MIN_WAIT_S + _ISOLATED_POLL_S
        if (
            last_claim.needs_recheck or last_claim.solo
        ) and empty_claim_at is not None:  # throttled, or needs isolation
            # Deliveries due at the last claim are blocked, but newer ones may not be.
            due_at = await self._next_due(routes, empty_claim_at)
            wake_times = [earliest - _MIN_WAIT_S + _BLOCKED_POLL_S]
            if due_at is not None:
                wake_times.append(self._at(due_at))
            if last_claim.look_at is not None:
                wake_times.append(self._at(last_claim.look_at) + self._jitter_s)
            return min(wake_times)
        due_at = await self._next_due(routes)
        if due_at is None:
            return math.inf
        if empty_claim_at is not None and due_at <= empty_claim_at:
            return max(self._at(due_at), earliest)
        if self._jitter_s and due_at == last_claim.unpark_at:
            # The jitter at the end of a block must not delay other deliveries.
            other_due_at = await self._ledger.next_due(routes, due_at)
            return min(self._at(due_at) + self._jitter_s, math.inf if other_due_at is None else self._at(other_due_at))
        return self._at(due_at)

    def _at(self, ledger_time: int) -> float:
        """Convert ledger time to event loop time."""
        return asyncio.get_running_loop().time() + (ledger_time - self._ledger.estimate()) / 1e6

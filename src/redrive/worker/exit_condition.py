"""The decision to stop a worker that has run out of work."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from functools import partial

from redrive.domain.pools import handler_of
from redrive.domain.ports import ClaimResult, WorkLedger
from redrive.worker.burst import EXIT_POLL_INTERVAL_S, Burst
from redrive.worker.claim_planner import ClaimPlanner, Routes
from redrive.worker.closer import OutcomeWriter
from redrive.worker.heartbeat import lease_clock
from redrive.worker.settings import WorkerSettings
from redrive.worker.slots import Slots


class ExitCondition:
    """Decides when an ``until_idle`` or burst run ends. ``more`` is a final check for work before it does.

    The ledger is read both before and after ``more``, which misses work that a background task has just enqueued.
    """

    def __init__(
        self,
        ledger: WorkLedger,
        routes: Routes,
        settings: WorkerSettings,
        *,
        slots: Slots,
        planner: ClaimPlanner,
        closer: OutcomeWriter,
        burst: Burst,
        until_idle: bool,
        solo: bool,
        more: Callable[[], Awaitable[bool]] | None,
    ) -> None:
        self._ledger = ledger
        self._routes = routes
        """The (handler, payload version) pairs that this worker runs."""
        self._drain_s = settings.drain_s
        self._poll_s = settings.poll_s
        self._slots = slots
        self._planner = planner
        self._outcome_writer = closer
        self._burst = burst
        """The state of a burst run, which exits once nothing is due."""
        self._until_idle = until_idle
        """Whether to exit once no deliveries remain, including future retries."""
        self._is_isolated_child = solo
        self._has_more_work = more

    async def is_met(self, claimed: ClaimResult, blocked_claim: ClaimResult | None) -> bool:
        """Return whether to exit after an empty claim. ``blocked_claim`` is that claim if all due work was blocked."""
        if self._until_idle and await self._is_idle(claimed):
            return True
        return await self._is_burst_finished(claimed, blocked_claim)

    def poll_timeout_s(self) -> float:
        """Return the maximum seconds to wait for work. A burst run is woken when its last attempt finishes."""
        if self._until_idle:
            return EXIT_POLL_INTERVAL_S
        if self._slots.busy:
            return self._poll_s
        return self._burst.idle_timeout(self._poll_s, closing=self._outcome_writer.backlog > 0)

    async def wait_until_finished(self) -> None:
        """Wait without a deadline until the running attempts have finished and their outcomes are recorded."""
        while self._is_busy():
            self._slots.freed.clear()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(EXIT_POLL_INTERVAL_S):
                    await self._slots.freed.wait()

    def _is_busy(self) -> bool:
        """Return whether the worker has running attempts or unrecorded outcomes to wait for.

        An attempt that is stuck past its timeout counts only for ``drain_s`` seconds after it was detected.
        """
        return not self._slots.all_stuck_since(lease_clock() - self._drain_s) or self._outcome_writer.backlog > 0

    async def _is_idle(self, claimed: ClaimResult) -> bool:
        """Return whether the worker is idle and no deliveries or other work remain that it could run.

        A handler is stuck if an attempt is still running after its timeout. ``claimed.full`` means that the last claim
        reached a concurrency limit.
        """
        if self._is_busy():
            return False
        stuck = self._slots.stuck.counts()
        # A stuck handler's pending deliveries count only if they can start before it returns.
        if stuck and not claimed.full and await self._ledger.next_due(self._planner.routes()) is not None:
            return False
        routes = [route for route in self._routes if handler_of(route) not in stuck]
        if await self._ledger.outstanding(routes) or await self._check_for_more_work():
            return False
        return not await self._ledger.outstanding(routes)

    async def _is_burst_finished(self, claimed: ClaimResult, blocked_claim: ClaimResult | None) -> bool:
        """Return whether a burst run (which exits once nothing is due) is over, after a last check for work."""
        if self._is_busy():
            self._burst.reset_idle_timer()
            return False
        self._burst.routes = self._planner.routes()
        # If a concurrency limit is full while an attempt is stuck past its timeout, waiting will not free it. Treat the
        # claim as blocked, with no time at which to try again (``look_at``).
        blocked_claim = claimed._replace(look_at=None) if claimed.full and self._slots.stuck.entries else blocked_claim
        should_exit = partial(self._burst.should_exit, blocked_claim, solo=self._is_isolated_child)
        if not await should_exit():
            return False
        self._burst.resume()  # a worker that is stopped during the check has not run out of work
        return not await self._check_for_more_work() and await should_exit()

    async def _check_for_more_work(self) -> bool:
        return self._has_more_work is not None and await self._has_more_work()

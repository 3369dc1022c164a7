"""The decision to stop a worker that has run out of work."""

from collections.abc import Awaitable, Callable
from dataclasses import KW_ONLY, dataclass
from functools import partial

from redrive.domain.pools import handler_of
from redrive.domain.ports import ClaimResult, WorkLedger
from redrive.worker.burst import EXIT_POLL_INTERVAL_S, Burst
from redrive.worker.claim_planner import ClaimPlanner, Routes
from redrive.worker.closer import OutcomeWriter
from redrive.worker.heartbeat import lease_clock
from redrive.worker.settings import WorkerSettings
from redrive.worker.slots import Slots


@dataclass(eq=False, repr=False)
class ExitCondition:
    """Decides when an ``until_idle`` or burst run ends. ``has_more_work`` is a final check before it does.

    The ledger is read both before and after ``has_more_work``, which misses work that a background task has just
    enqueued.
    """

    ledger: WorkLedger
    routes: Routes
    """The (handler, payload version) pairs that this worker runs."""
    settings: WorkerSettings
    _: KW_ONLY
    slots: Slots
    planner: ClaimPlanner
    outcome_writer: OutcomeWriter
    burst: Burst
    """The state of a burst run, which exits once nothing is due."""
    until_idle: bool
    """Whether to exit once no deliveries remain, including future retries."""
    is_isolated_child: bool
    has_more_work: Callable[[], Awaitable[bool]] | None

    async def is_met(self, claimed: ClaimResult, blocked_claim: ClaimResult | None) -> bool:
        """Return whether to exit after an empty claim. ``blocked_claim`` is that claim if all due work was blocked."""
        if self.until_idle and await self._is_idle(claimed):
            return True
        return await self._is_burst_finished(claimed, blocked_claim)

    def poll_timeout_s(self) -> float:
        """Return the maximum seconds to wait for work. A burst run is woken when its last attempt finishes."""
        if self.until_idle:
            return EXIT_POLL_INTERVAL_S
        if self.slots.busy:
            return self.settings.poll_s
        return self.burst.idle_timeout(self.settings.poll_s, closing=self.outcome_writer.backlog > 0)

    async def wait_until_finished(self) -> None:
        """Wait without a deadline until the running attempts have finished and their outcomes are recorded."""
        while self._is_busy():
            await self.slots.wait_for_slot(EXIT_POLL_INTERVAL_S)

    def _is_busy(self) -> bool:
        """Return whether the worker has running attempts or unrecorded outcomes to wait for.

        An attempt that is stuck past its timeout counts only for ``drain_s`` seconds after it was detected.
        """
        return not self.slots.all_stuck_since(lease_clock() - self.settings.drain_s) or self.outcome_writer.backlog > 0

    async def _is_idle(self, claimed: ClaimResult) -> bool:
        """Return whether the worker is idle and no deliveries or other work remain that it could run.

        A handler is stuck if an attempt is still running after its timeout. ``claimed.full`` means that the last claim
        reached a concurrency limit.
        """
        if self._is_busy():
            return False
        stuck = self.slots.stuck.counts()
        # A stuck handler's pending deliveries count only if they can start before it returns.
        if stuck and not claimed.full and await self.ledger.next_due(self.planner.routes()) is not None:
            return False
        routes = [route for route in self.routes if handler_of(route) not in stuck]
        if await self.ledger.outstanding(routes) or await self._check_for_more_work():
            return False
        return not await self.ledger.outstanding(routes)

    async def _is_burst_finished(self, claimed: ClaimResult, blocked_claim: ClaimResult | None) -> bool:
        """Return whether a burst run (which exits once nothing is due) is over, after a last check for work."""
        if self._is_busy():
            self.burst.reset_idle_timer()
            return False
        self.burst.routes = self.planner.routes()
        # If a concurrency limit is full while an attempt is stuck past its timeout, waiting will not free it. Treat the
        # claim as blocked, with no time at which to try again (``look_at``).
        blocked_claim = claimed._replace(look_at=None) if claimed.full and self.slots.stuck.entries else blocked_claim
        should_exit = partial(self.burst.should_exit, blocked_claim, solo=self.is_isolated_child)
        if not await should_exit():
            return False
        self.burst.resume()  # a worker that is stopped during the check has not run out of work
        return not await self._check_for_more_work() and await should_exit()

    async def _check_for_more_work(self) -> bool:
        return self.has_more_work is not None and await self.has_more_work()

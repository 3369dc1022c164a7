"""The duty that advances locks and sequences after changes other than outcomes, which pass their turns on directly."""

import asyncio
import math
from collections.abc import Callable
from functools import partial
from typing import Final

from redrive.domain.units import SECOND
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle import turns
from redrive.ledger.maintenance.signals import WorkSignal
from redrive.ledger.stats.duties import DutyKind
from redrive.ledger.turn_reviews import AdvanceResult
from redrive.process.event_loops import call_in_loop
from redrive.worker.duties import Duty
from redrive.worker.maintenance import DutyResult

IDLE_POLL_S: Final = 2.0
"""Average seconds between runs where no signal replaces them: on SQLite and in a relay."""
_MIN_GAP_S: Final = 0.002
_MAX_GAP_S: Final = 0.25
_CONTENDED_S: Final = 0.01
"""Seconds before the next run while another transaction is advancing turns."""


class TurnKeeper(Duty):
    """Advances turns when the ledger requests it, when an offer ends, and after activity that may concern them."""

    def __init__(self, ledger: Ledger) -> None:
        self._changed = asyncio.Event()
        self._changed.set()  # deliveries may have been enqueued while no worker was running
        super().__init__(DutyKind.TURNS, IDLE_POLL_S, signal=WorkSignal.ORDERING, urgent=self._changed)
        self._ledger = ledger
        self._gap_s = _MAX_GAP_S
        """Seconds between the runs that activity triggers. Doubles after each run without progress."""
        self._ran_at = -math.inf
        self._timer: asyncio.TimerHandle | None = None
        self._unsubscribe: Callable[[], None] | None = None
        self._expedited: set[tuple[int, int, int]] = set()
        """The offers of locks that the idle worker has reviewed early since its last attempt."""

    def on_new_work(self) -> None:
        """Run soon, because the new work may have a lock or sequence."""
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_at(self._ran_at + self._gap_s, self._changed.set)

    def on_outcomes(self) -> None:
        """Run soon, because a busy worker does not poll for new work that was not announced."""
        self._expedited.clear()
        self.on_new_work()

    async def _run(self, final: bool) -> DutyResult:
        loop = asyncio.get_running_loop()
        if self._unsubscribe is None:
            self._unsubscribe = self._ledger.turn_reviews.subscribe(partial(call_in_loop, loop, self._changed.set))
        self._cancel_timer()
        self._ran_at = loop.time()
        result = await self._ledger.advance_turns()
        if final:  # the worker must first try to start any holder that was unblocked since its last check
            return DutyResult(self.has_worked or bool(result.unblocked) or await self._expedite(result))
        self._gap_s = _MIN_GAP_S if result.reviewed else min(2 * self._gap_s, _MAX_GAP_S)
        return DutyResult(bool(result.unblocked), again_s=self._next_run_s(result))

    async def _close(self) -> None:
        self._cancel_timer()
        if self._unsubscribe is not None:
            self._unsubscribe()
            self._unsubscribe = None

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _next_run_s(self, result: AdvanceResult) -> float | None:
        """Return the seconds until a key needs a review, or None if none will soon."""
        if result.is_contended:
            return _CONTENDED_S
        wait_us = math.inf if result.review_at is None else result.review_at - self._ledger.estimate()
        return max(self._gap_s, wait_us / SECOND) if wait_us <= turns.OFFER_US else None

    async def _expedite(self, result: AdvanceResult) -> bool:
        """End the offers of locks whose holders this idle worker cannot start, and return whether it should stay."""
        offers = set(await self._ledger.read(turns.offered_locks)) - self._expedited
        if offers:
            result = await self._ledger.advance_turns({key_id for key_id, *_ in offers})
            if not result.is_contended:
                self._expedited |= offers
        return bool(result.unblocked or result.is_contended or result.reviewed)

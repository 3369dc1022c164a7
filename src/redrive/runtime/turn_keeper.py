"""The duty that unblocks the next delivery of each lock and sequence."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Collection
from typing import Final

from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle import turns
from redrive.ledger.maintenance.signals import WorkSignal
from redrive.ledger.stats.duties import DutyKind
from redrive.process.threads import to_daemon_thread
from redrive.worker.duties import Duty
from redrive.worker.maintenance import DutyResult

IDLE_POLL_S: Final = 2.0
"""Average seconds between checks while no lock or sequence has changed recently."""
_IDLE_GAP_S: Final = 0.25
"""Minimum seconds between those checks, which keeps them cheap beside unordered work."""
_ACTIVE_S: Final = 30.0
"""Seconds after a change for which the ledger is checked more often."""
_ACTIVE_POLL_S: Final = 0.1
_ACTIVE_GAP_S: Final = 0.002
"""Seconds after a check that found nothing. Doubles up to ``_ACTIVE_POLL_S`` while only unordered work finishes."""
_GATHER_S: Final = 0.01
"""Seconds between batches of at least ``_GATHER_FROM`` keys, so that a backlog advances in few transactions."""
_GATHER_FROM: Final = 50


class TurnKeeper(Duty):
    """Advances turns after enqueues and outcomes, and polls for changes that were not announced."""

    def __init__(self, ledger: Ledger) -> None:
        self._changed = asyncio.Event()
        self._changed.set()  # deliveries may have been enqueued while no worker was running
        super().__init__(DutyKind.TURNS, IDLE_POLL_S, signal=WorkSignal.ORDERING, urgent=self._changed)
        self._ledger = ledger
        self._active_until = -math.inf
        self._gap_s = _ACTIVE_GAP_S
        self._expedited: set[tuple[int, int, int]] = set()
        """The offers of locks that the idle worker has reviewed early since its last attempt."""

    def on_new_work(self) -> None:
        """Check the ledger soon, because there may be new work."""
        self._changed.set()

    def on_outcomes(self) -> None:
        """Check the ledger soon, because attempts have ended."""
        self._expedited.clear()
        self._changed.set()

    async def _run(self, final: bool) -> DutyResult:
        result = await self._advance()
        if final:  # the worker must first try to start any holder that was unblocked since its last check
            return DutyResult(self.has_worked or bool(result.unblocked) or await self._expedite(result))
        return DutyResult(bool(result.unblocked), *self._pace(result))

    async def _expedite(self, result: turns.AdvanceResult) -> bool:
        """End the offers of locks whose holders this idle worker cannot start, and return whether it should stay."""
        offers = set(await self._ledger.read(turns.offered_locks)) - self._expedited
        if offers and not (result := await self._advance({key_id for key_id, *_ in offers})).is_contended:
            self._expedited |= offers
        return bool(result.unblocked or result.is_contended or result.reviewed)

    def _pace(self, result: turns.AdvanceResult) -> tuple[float, float | None]:
        """Return the seconds to rest after a check, and the longest wait after that for a change."""
        if time.monotonic() >= self._active_until:
            return _IDLE_GAP_S, None
        if result.reviewed:
            self._gap_s = _ACTIVE_GAP_S
        if result.reviewed >= turns.BATCH_SIZE:
            return 0.0, 0.0
        if result.reviewed >= _GATHER_FROM or result.is_contended:
            return _GATHER_S, 0.0
        if result.reviewed:
            return 0.0, _ACTIVE_POLL_S
        rest_s, self._gap_s = self._gap_s, min(2 * self._gap_s, _ACTIVE_POLL_S)
        return rest_s, _ACTIVE_POLL_S

    def _is_due(self) -> bool:
        return self._ledger.peek_sync(lambda tx: turns.is_due(tx, self._ledger.estimate()))

    async def _advance(self, expedited: Collection[int] = ()) -> turns.AdvanceResult:
        """Review one batch of keys, if any needs it."""
        ledger = self._ledger
        if not expedited and not await to_daemon_thread(self._is_due):
            return turns.AdvanceResult(0, 0)
        self._active_until = time.monotonic() + _ACTIVE_S
        result = await ledger.transact(lambda tx, now: turns.advance(tx, now, expedited), "turns")
        if result.unblocked:
            ledger.announce()
        return result

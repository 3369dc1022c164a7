"""The maintenance task that unblocks the next delivery of each lock and sequence."""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections.abc import Awaitable, Callable, Collection
from typing import Final

from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle import turns
from redrive.ledger.maintenance.signals import WorkSignal
from redrive.process.threads import to_daemon_thread
from redrive.worker.maintenance import MaintenanceTask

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


class TurnKeeper:
    """Advances turns after enqueues and outcomes, and polls for changes that were not announced."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._changed = asyncio.Event()
        self._changed.set()  # deliveries may have been enqueued while no worker was running
        self._advancing = asyncio.Lock()
        self._active_until = -math.inf
        self._has_unblocked = False
        """Whether a delivery was unblocked since the worker's last check before exiting."""
        self._expedited: set[tuple[int, int, int]] = set()
        """The offers of locks that the idle worker has reviewed early since its last attempt."""

    @property
    def task(self) -> MaintenanceTask:
        """The maintenance task that runs this keeper."""
        return MaintenanceTask(
            "advancing locks and sequences", IDLE_POLL_S, self._run, urgent=self._changed, signal=WorkSignal.ORDERING
        )

    def wake(self) -> None:
        """Check the ledger soon, because there may be new work. Call this in the event loop."""
        self._changed.set()

    def on_outcomes(self) -> None:
        """Check the ledger soon, because attempts have ended. Call this in the event loop."""
        self._expedited.clear()
        self._changed.set()

    def before_exit(self, more: Callable[[], Awaitable[bool]] | None) -> Callable[[], Awaitable[bool]]:
        """Extend an idle worker's final check for work, so that it stays for deliveries that can be unblocked."""

        async def check() -> bool:
            result = await self._advance()
            if not self._has_unblocked:
                # This worker cannot start the holders of these locks, so it need not wait for their offers to end.
                offers = set(await self._ledger.read(turns.offered_locks)) - self._expedited
                if offers and not (result := await self._advance({key_id for key_id, *_ in offers})).is_contended:
                    self._expedited |= offers
            has_unblocked, self._has_unblocked = self._has_unblocked, False
            return has_unblocked or result.is_contended or result.reviewed > 0 or (more is not None and await more())

        return check

    async def _run(self) -> None:
        """Advance turns until none has changed for a while."""
        gap_s = _ACTIVE_GAP_S
        while True:
            self._changed.clear()
            result = await self._advance()
            if time.monotonic() >= self._active_until:
                await asyncio.sleep(_IDLE_GAP_S)
                return
            if result.reviewed:
                gap_s = _ACTIVE_GAP_S
            if result.reviewed >= turns.BATCH_SIZE:
                continue
            if result.reviewed >= _GATHER_FROM or result.is_contended:
                await asyncio.sleep(_GATHER_S)
                continue
            if not result.reviewed:
                await asyncio.sleep(gap_s)
                gap_s = min(2 * gap_s, _ACTIVE_POLL_S)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_ACTIVE_POLL_S):
                    await self._changed.wait()

    def _is_due(self) -> bool:
        return self._ledger.peek_sync(lambda tx: turns.is_due(tx, self._ledger.estimate()))

    async def _advance(self, expedited: Collection[int] = ()) -> turns.AdvanceResult:
        """Review one batch of keys, if any needs it."""
        ledger = self._ledger
        async with self._advancing:
            if not expedited and not await to_daemon_thread(self._is_due):
                return turns.AdvanceResult(0, 0)
            self._active_until = time.monotonic() + _ACTIVE_S
            result = await ledger.transact(lambda tx, now: turns.advance(tx, now, expedited), "turns")
            if result.unblocked:
                self._has_unblocked = True
                ledger.announce()
            return result

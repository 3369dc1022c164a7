"""The workers' polling of open batches, which enqueues their callbacks."""

from __future__ import annotations

import logging
import math
import threading
import time
from typing import Final

from redrive.errors import LedgerBusy, LedgerVersion
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.batches import Awaits, advance
from redrive.ledger.maintenance.election import try_acquire_turn
from redrive.ledger.maintenance.signals import WorkSignal
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.stats.duties import DutyKind
from redrive.ledger.tx import Row, Tx
from redrive.worker.duties import Duty
from redrive.worker.maintenance import DutyResult, in_thread

TURN_S: Final = 2.0
"""Seconds between a worker's checks for open batches, and the length of one worker's turn at polling them."""
_POLL_S: Final = 0.2
_REPLAY_TURN_S: Final = 5.0
"""Seconds between polls of failed batches, which can wait for months."""
_IDLE_FACTOR: Final = 10
"""A polling worker rests at least this many times as long as it took to find the batches that have changed."""
_log = logging.getLogger("redrive.batches")


class BatchWatcher(Duty):
    """Enqueues callbacks. It polls for as long as batches are running and it wins each turn. Turns only save work."""

    def __init__(self, ledger: Ledger) -> None:
        super().__init__(DutyKind.BATCHES, TURN_S, signal=WorkSignal.BATCHES)
        self._ledger = ledger
        self._turn_ends_at = -math.inf

    async def _run(self, final: bool) -> DutyResult:
        return await in_thread(self._settle if final else self._poll)()

    def _poll(self, stop: threading.Event) -> DutyResult:
        ledger, worked = self._ledger, False
        if time.monotonic() >= self._turn_ends_at:
            has_running, has_failed = _open_batches(ledger)
            if has_failed and try_acquire_turn(ledger, "failed batches", _REPLAY_TURN_S):
                worked = self._advance(_changed(ledger, "batch_watch_resolved"), stop)
            if not (has_running and try_acquire_turn(ledger, "batches", TURN_S)):
                return DutyResult(worked)
            self._turn_ends_at = time.monotonic() + TURN_S
        started_at = time.monotonic()
        changed = _changed(ledger, "batch_watch_ended")
        rest_s = min(max(_POLL_S, _IDLE_FACTOR * (time.monotonic() - started_at)), TURN_S)
        return DutyResult(self._advance(changed, stop) or worked, rest_s, again_s=0.0)

    def _settle(self, stop: threading.Event) -> DutyResult:
        return DutyResult(self._advance(_all_changed(self._ledger), stop))

    def _advance(self, changed: list[Row], stop: threading.Event) -> bool:
        """Advance batches, and return whether any has advanced or only waits for a lock."""
        return bool(_advance_each(self._ledger, changed, stop))


def settle_batches(ledger: Ledger, stop: threading.Event | None = None) -> bool:
    """Enqueue every callback that is due. Return False if a lock postponed a batch. Blocks."""
    return all(_advance_each(ledger, _all_changed(ledger), stop or threading.Event()))


def _all_changed(ledger: Ledger) -> list[Row]:
    if not any(_open_batches(ledger)):
        return []
    return _changed(ledger, "batch_watch_ended") + _changed(ledger, "batch_watch_resolved")


def _open_batches(ledger: Ledger) -> Row:
    row: Row = ledger.peek_sync(lambda tx: tx.rows(sql("batch_watch_any")))[0]
    return row


def _changed(ledger: Ledger, statement: str) -> list[Row]:
    def query(tx: Tx) -> list[Row]:
        prefer_index_scans(tx)
        return tx.rows(sql(statement))

    return ledger.read_sync(query)


def _advance_each(ledger: Ledger, changed: list[Row], stop: threading.Event) -> list[bool]:
    """Advance each batch, so that one batch cannot delay the others.

    Return a value for each batch that this release can advance: False if a lock postponed it.
    """
    results = []
    for batch, awaits in changed:
        if stop.is_set():
            break
        try:
            results.append(advance(ledger, batch, Awaits(awaits)))
        except LedgerBusy:
            results.append(False)
        except LedgerVersion as exc:
            _log.warning("a batch's callback cannot be enqueued by this worker: %s", exc)
    return results

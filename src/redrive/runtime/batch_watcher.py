"""The workers' polling of open batches, which enqueues their callbacks."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Final

from redrive.domain.units import MINUTE
from redrive.errors import LedgerBusy, LedgerVersion
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.batches import Awaits, advance
from redrive.ledger.maintenance.election import try_acquire_turn
from redrive.ledger.maintenance.signals import WorkSignal
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tx import Row, Tx
from redrive.worker.maintenance import MaintenanceTask, in_thread

if TYPE_CHECKING:
    from redrive.runtime.application import Application

TURN_S: Final = 2.0
"""Seconds between a worker's checks for open batches, and the length of one worker's turn at polling them."""
_POLL_S: Final = 0.2
_REPLAY_TURN_S: Final = 5.0
"""Seconds between polls of failed batches, which can wait for months."""
_IDLE_FACTOR: Final = 10
"""A polling worker sleeps at least this many times as long as it took to find the batches that have changed."""
_log = logging.getLogger("redrive.batches")


def watching_batches(app: Application) -> MaintenanceTask:
    """Return the maintenance task that enqueues callbacks."""
    poll = in_thread(lambda stop: _poll(app.ledger, stop))
    return MaintenanceTask("enqueuing batch callbacks", TURN_S, poll, signal=WorkSignal.BATCHES)


def _poll(ledger: Ledger, stop: threading.Event) -> None:
    """Poll for as long as batches are running and this worker wins each turn. Turns only save work."""
    while not stop.is_set():
        has_running, has_failed = _open_batches(ledger)
        if has_failed and try_acquire_turn(ledger, "failed batches", _REPLAY_TURN_S):
            _advance_all(ledger, _changed(ledger, "batch_watch_resolved"), stop)
        if not (has_running and try_acquire_turn(ledger, "batches", TURN_S)):
            return
        turn_ends_at = time.monotonic() + TURN_S
        while (started_at := time.monotonic()) < turn_ends_at:
            changed = _changed(ledger, "batch_watch_ended")
            pause_s = max(_POLL_S, _IDLE_FACTOR * (time.monotonic() - started_at))
            _advance_all(ledger, changed, stop)
            if stop.wait(min(pause_s, TURN_S)):
                return


def settle_batches(ledger: Ledger, stop: threading.Event | None = None) -> bool:
    """Enqueue every callback that is due. Return False if a lock postponed a batch. Blocks."""
    if not any(_open_batches(ledger)):
        return True
    changed = _changed(ledger, "batch_watch_ended") + _changed(ledger, "batch_watch_resolved")
    return _advance_all(ledger, changed, stop or threading.Event())


def finishing_batches(app: Application, more: Callable[[], Awaitable[bool]] | None) -> Callable[[], Awaitable[bool]]:
    """Extend an idle worker's final check for work, so that it runs the callbacks of the batches that it finished."""
    since, seen = app.ledger.estimate() - MINUTE, set[int]()

    def has_new_callback(stop: threading.Event) -> bool:
        if not settle_batches(app.ledger, stop):
            return True
        # Another thread or worker may have enqueued a callback since this worker last looked for due jobs.
        rows = app.ledger.peek_sync(lambda tx: tx.rows(sql("batch_callbacks_waiting"), (since,)))
        unseen = {seq for seq, handler in rows if handler in app.job_handlers} - seen
        seen.update(unseen)
        return bool(unseen)

    async def check() -> bool:
        return await in_thread(has_new_callback)() or (more is not None and await more())

    return check


def _open_batches(ledger: Ledger) -> Row:
    row: Row = ledger.peek_sync(lambda tx: tx.rows(sql("batch_watch_any")))[0]
    return row


def _changed(ledger: Ledger, statement: str) -> list[Row]:
    def query(tx: Tx) -> list[Row]:
        prefer_index_scans(tx)
        return tx.rows(sql(statement))

    return ledger.read_sync(query)


def _advance_all(ledger: Ledger, changed: list[Row], stop: threading.Event) -> bool:
    """Advance each batch, so that one batch cannot delay the others. Return False if a lock postponed any."""
    is_complete = True
    for batch, awaits in changed:
        if stop.is_set():
            break
        try:
            is_complete &= advance(ledger, batch, Awaits(awaits))
        except LedgerBusy:
            is_complete = False
        except LedgerVersion as exc:
            _log.warning("a batch's callback cannot be enqueued by this worker: %s", exc)
    return is_complete

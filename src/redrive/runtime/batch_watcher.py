"""The duty that advances batches whose watched member has changed, which enqueues their callbacks."""

import asyncio
import logging
import math
import threading
import time
from contextlib import suppress
from functools import partial
from itertools import batched
from typing import Final

from redrive.errors import LedgerBusy, LedgerVersion
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.batch_watches import UnarmedWatch, arm, list_unarmed, summarize_watches
from redrive.ledger.lifecycle.batches import Awaits, advance
from redrive.ledger.maintenance.election import try_win_election
from redrive.ledger.maintenance.signals import WorkSignal
from redrive.ledger.stats.duties import DutyKind
from redrive.worker.duties import Duty
from redrive.worker.maintenance import DutyResult, in_thread

ELECTION_S: Final = 2.0
"""Seconds between a worker's checks for unarmed watches, and the time for which one is elected to poll them."""
_POLL_S: Final = 0.2
_ARM_CHUNK: Final = 200
_IDLE_FACTOR: Final = 10
"""A polling worker rests at least this many times as long as it took to find the batches that have changed."""
_log = logging.getLogger("redrive.batches")


class BatchWatcher(Duty):
    """Enqueues callbacks. It polls while watches are unarmed and it wins each election. Elections only save work."""

    def __init__(self, ledger: Ledger) -> None:
        self._woken = asyncio.Event()
        super().__init__(DutyKind.BATCHES, ELECTION_S, signal=WorkSignal.BATCHES, urgent=self._woken)
        self._ledger = ledger
        self._elected_until = self._checked_at = -math.inf
        self._has_running = False

    def on_new_work(self) -> None:
        """Check the ledger soon if a batch is running, because an operator may have cancelled a member."""
        if self._has_running:
            self._woken.set()

    def on_outcomes(self) -> None:
        """Check the ledger soon, unless a recent check found no running batch."""
        if self._has_running or time.monotonic() >= self._checked_at + ELECTION_S:
            self._woken.set()

    async def _run(self, final: bool) -> DutyResult:
        return await in_thread(self._settle if final else self._poll)()

    def _poll(self, stop: threading.Event) -> DutyResult:
        ledger = self._ledger
        summary = ledger.peek_sync(summarize_watches)
        self._checked_at, self._has_running = time.monotonic(), summary.has_running
        if self._checked_at >= self._elected_until:
            if not (summary.has_unarmed and try_win_election(ledger, "batch watches", ELECTION_S)):
                return DutyResult(rest_s=_POLL_S)
            self._elected_until = time.monotonic() + ELECTION_S
        started_at = time.monotonic()
        watches = ledger.read_sync(list_unarmed) if summary.has_unarmed else []
        rest_s = min(max(_POLL_S, _IDLE_FACTOR * (time.monotonic() - started_at)), ELECTION_S)
        # Other workers rely on this one until the next election.
        return DutyResult(bool(_review(ledger, watches, stop)), rest_s, again_s=0.0)

    def _settle(self, stop: threading.Event) -> DutyResult:
        return DutyResult(bool(_review_all(self._ledger, stop)))


def _review_all(ledger: Ledger, stop: threading.Event) -> list[bool]:
    if not ledger.peek_sync(summarize_watches).has_unarmed:
        return []
    return _review(ledger, ledger.read_sync(list_unarmed), stop)


def _review(ledger: Ledger, watches: list[UnarmedWatch], stop: threading.Event) -> list[bool]:
    """Advance the batches that have changed, and arm the others. Return the results of :func:`_advance_each`."""
    results = _advance_each(ledger, sorted(watch for watch in watches if watch.has_changed), stop)
    now = ledger.estimate()
    seqs = [watch.seq for watch in watches if watch.can_arm(now)]
    with suppress(LedgerBusy):  # the next poll tries again
        for chunk in batched(seqs, _ARM_CHUNK):
            if stop.is_set():
                break
            ledger.transact_sync(partial(arm, chunk), "batch")
    return results


def _advance_each(ledger: Ledger, changed: list[UnarmedWatch], stop: threading.Event) -> list[bool]:
    """Advance each batch, so that one batch cannot delay the others.

    Return a value for each batch that this release can advance: False if a lock postponed it.
    """
    results = []
    for watch in changed:
        if stop.is_set():
            break
        try:
            results.append(advance(ledger, watch.batch, Awaits(watch.awaits)))
        except LedgerBusy:
            results.append(False)
        except LedgerVersion as exc:
            _log.warning("a batch's callback cannot be enqueued by this worker: %s", exc)
    return results

"""Batched recording of attempt outcomes. The next batch accumulates while the previous one commits."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import Counter
from collections.abc import Callable
from operator import attrgetter
from typing import Final

from redrive.domain.delivery import AttemptCompletion, CompletionStatus, LeaseKey, lease_key
from redrive.domain.identity import to_text
from redrive.domain.outcome import SUCCESS, OutcomeKind
from redrive.domain.ports import WorkLedger
from redrive.errors import LedgerCorrupt, LedgerError
from redrive.process.failpoint import hit

MAX_BATCH: Final = 1000
_RETRY_FIRST_S: Final = 0.05
_RETRY_LAST_S: Final = 5.0
_HURRY_S: Final = 0.1
"""Maximum retry delay in seconds during shutdown."""
_MOST_LINES: Final = 20
"""Maximum number of attempts logged individually per batch."""
_KIND: Final = attrgetter("outcome.kind")
_log = logging.getLogger("redrive.worker")
_attempts = logging.getLogger("redrive.worker.attempts")
"""INFO log of retries and unsuccessful attempts once they are recorded, and a summary at shutdown."""


class PendingOutcome:
    """The lease of an outcome that is not durable yet. Implements ``heartbeat.Held``."""

    __slots__ = ("key", "lost", "valid_until")

    def __init__(self, key: LeaseKey) -> None:
        self.key = key
        self.valid_until = 0.0
        self.lost = False


class OutcomeWriter:
    """A task that writes attempt outcomes to the ledger in order.

    While the ledger is busy, full or read-only, outcomes are retried with backoff and :attr:`healthy` is False, which
    stops the worker from claiming. ``random`` returns a float in [0, 1) for jitter. ``on_recorded`` is called after
    each batch.
    """

    def __init__(
        self,
        ledger: WorkLedger,
        worker: int,
        on_rescheduled: Callable[[], None],
        random: Callable[[], float] = lambda: 0.5,
        on_recorded: Callable[[], None] = lambda: None,
    ) -> None:
        self._ledger = ledger
        self.worker = worker
        """The worker's number, which changes if it registers again."""
        self._on_rescheduled = on_rescheduled
        self._random = random
        self._on_recorded = on_recorded
        self._pending: list[AttemptCompletion] = []
        self._postponed: list[AttemptCompletion] = []
        """Outcomes postponed because another transaction has locked their deliveries."""
        self._wait_s = _RETRY_FIRST_S
        self._passed = 0
        """Number of outcomes recorded, permanently rejected or postponed."""
        self._wake = asyncio.Event()
        self._hurried = asyncio.Event()
        self._settled = asyncio.Event()
        self._settled.set()
        self.healthy = True
        self.hint_always = False
        """Whether every outcome should trigger a claim, because it may free a concurrency permit."""
        self.closed = 0
        """Number of outcomes recorded or permanently rejected."""
        self._closed_some = asyncio.Event()
        self._ended: Counter[OutcomeKind] = Counter()

    @property
    def backlog(self) -> int:
        """The number of outcomes not yet recorded."""
        return len(self._pending) + len(self._postponed)

    def add(self, closing: AttemptCompletion) -> None:
        """Queue an outcome."""
        if not self._pending:
            self._wake.set()
            self._settled.clear()
        self._pending.append(closing)

    def hurry(self) -> None:
        """Shorten retry delays for shutdown."""
        self._hurried.set()
        self._again()

    async def settled(self) -> None:
        """Wait until all queued outcomes are recorded."""
        await self._settled.wait()

    def kept(self) -> list[PendingOutcome]:
        """Return the leases of unrecorded outcomes, which must be extended so they are not reaped. Thread-safe."""
        return [PendingOutcome(lease_key(closing)) for closing in [*self._pending, *self._postponed]]

    async def caught_up(self) -> None:
        """Wait until the outcomes queued so far are recorded or postponed, even through a ledger outage."""
        end = self._passed + len(self._pending)
        while self._passed < end:
            self._closed_some.clear()
            await self._closed_some.wait()

    async def run(self) -> None:
        """Record outcomes until cancelled."""
        try:
            await self._run()
        finally:
            if self._ended:
                _attempts.info("%s", _summary(self._ended))

    async def _run(self) -> None:
        delay = _RETRY_FIRST_S
        while True:
            await self._wake.wait()
            batch = self._pending[:MAX_BATCH]
            try:
                later = await self._close(batch)
            except LedgerError as exc:
                if self.healthy:
                    _log.error("outcomes cannot be stored, claiming stops until they can: %s", exc)
                self.healthy = False
                # Add jitter so that workers do not all retry at once.
                await self._pause(delay * (0.5 + self._random()))
                delay = min(delay * 2, _RETRY_LAST_S)
                continue
            if not self.healthy:
                _log.warning("outcomes can be stored again")
            self.healthy = True
            delay = _RETRY_FIRST_S
            self._set_aside(later)
            del self._pending[: len(batch)]
            self._passed += len(batch)
            self.closed += len(batch) - len(later)
            self._closed_some.set()
            self._on_recorded()
            if later:
                left = set(map(id, later))
                batch = [c for c in batch if id(c) not in left]
            if _attempts.isEnabledFor(logging.INFO):
                self._tell(batch)
            if self.hint_always or not set(map(_KIND, batch)).issubset(SUCCESS):
                self._on_rescheduled()
            if not self._pending:
                self._wake.clear()
                if not self._postponed:
                    self._settled.set()

    async def _pause(self, seconds: float) -> None:
        if self._hurried.is_set():
            await asyncio.sleep(min(seconds, _HURRY_S))
            return
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._hurried.wait(), seconds)

    def _set_aside(self, later: list[AttemptCompletion]) -> None:
        if not later:
            self._wait_s = _RETRY_FIRST_S
            return
        if not self._postponed:
            wait_s = min(self._wait_s, _HURRY_S) if self._hurried.is_set() else self._wait_s
            asyncio.get_running_loop().call_later(wait_s, self._again)
            self._wait_s = min(self._wait_s * 2, _RETRY_LAST_S)
        self._postponed += later

    def _again(self) -> None:
        if not self._postponed:
            return
        again, self._postponed = self._postponed, []
        self._pending += again
        self._wake.set()

    def _tell(self, batch: list[AttemptCompletion]) -> None:
        self._ended.update(map(_KIND, batch))
        told = [c for c in batch if c.attempt > 1 or c.outcome.kind not in SUCCESS]
        for c in told[:_MOST_LINES]:
            seen = c.outcome.category if c.outcome.status is None else f"{c.outcome.category}, {c.outcome.status}"
            run = f" of generation {c.generation}" if c.generation else ""
            _attempts.info("%s: attempt %d%s ended %s: %s", _delivery_name(c), c.attempt, run, c.outcome.kind, seen)
        if len(told) > _MOST_LINES:
            _attempts.info("and %d more retries or unsuccessful attempts", len(told) - _MOST_LINES)

    async def _close(self, batch: list[AttemptCompletion]) -> list[AttemptCompletion]:
        """Record a batch and return the outcomes to retry later."""
        hit("execute.after")
        try:
            return await self._record(batch)
        except Exception as exc:
            if _affects_whole_ledger(exc):
                raise
            # One bad row must not prevent the others from being recorded.
            _log.error("recording a batch of %d outcomes failed; recording them one by one", len(batch), exc_info=exc)
            later = []
            for closing in batch:
                try:
                    later += await self._record([closing])
                except Exception as own:
                    if _affects_whole_ledger(own):
                        raise
                    _log.error("an outcome cannot be stored; its lease will expire and be reaped", exc_info=own)
            return later

    async def _record(self, batch: list[AttemptCompletion]) -> list[AttemptCompletion]:
        results = await self._ledger.close_attempts(self.worker, batch)
        if results.count(CompletionStatus.APPLIED) == len(batch):
            return []
        for closing, closed in zip(batch, results, strict=True):
            if closed in (CompletionStatus.UNKNOWN_LEASE, CompletionStatus.MISSING):
                _log.warning(
                    "%s: attempt %d ended %s, but the outcome is not recorded because the ledger has no such lease; "
                    "the database may have failed over or been restored",
                    _delivery_name(closing),
                    closing.attempt,
                    closing.outcome.kind,
                )
        return [closing for closing, closed in zip(batch, results, strict=True) if closed is CompletionStatus.LATER]


def _delivery_name(closing: AttemptCompletion) -> str:
    return to_text("dlv", closing.delivery_id) if closing.delivery_id else f"delivery {closing.seq}"


def _summary(ended: Counter[OutcomeKind]) -> str:
    kinds = ", ".join(f"{ended[kind]:,} {kind}" for kind in OutcomeKind if ended[kind])
    total = ended.total()
    return f"{total:,} attempt{'' if total == 1 else 's'} ended: {kinds}"


def _affects_whole_ledger(exc: Exception) -> bool:
    """Return whether the error affects the whole ledger (busy, full, read-only) rather than one row."""
    return isinstance(exc, LedgerError) and not isinstance(exc, LedgerCorrupt)

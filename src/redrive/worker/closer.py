"""Batched recording of attempt outcomes. The next batch accumulates while the previous one commits."""

import asyncio
import contextlib
import logging
import math
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from operator import attrgetter
from typing import Final

from redrive.domain.delivery import AttemptCompletion, CompletionStatus, LeaseKey, lease_key
from redrive.domain.identity import to_text
from redrive.domain.outcome import SUCCESS, OutcomeKind
from redrive.domain.ports import RowRejected, WorkLedger
from redrive.domain.text import escape_controls
from redrive.domain.units import SECOND
from redrive.errors import Conflict, InvalidInput, LedgerCorrupt, LedgerError
from redrive.logs import IS_SUPERSEDED
from redrive.process.failpoint import hit
from redrive.worker.failure_log import log_failure, next_step
from redrive.worker.failures import FailureStreak

MAX_BATCH: Final = 1000
LINGER_S: Final = 0.01
"""Seconds for which a prefetching worker collects outcomes, unless it already has ``_SMALL_BATCH`` of them."""
_SMALL_BATCH: Final = 32
_MAX_DELAY_S: Final = 0.05
_DELAY_SHARE: Final = 0.25
"""The longest delay of an outcome as a share of its attempt's duration, which bounds the added risk of a duplicate."""
_RETRY_FIRST_S: Final = 0.05
_RETRY_LAST_S: Final = 5.0
_SHUTDOWN_RETRY_S: Final = 0.1
"""Maximum retry delay in seconds during shutdown."""
_MAX_LOG_LINES: Final = 20
"""Maximum number of attempts logged individually per batch."""
_ROW_ERRORS: Final = (RowRejected, InvalidInput, Conflict, ValueError, TypeError, LookupError, ArithmeticError)
"""The errors that an outcome's own values or records cause. Only these justify discarding it, which repeats its job."""
_outcome_kind: Final = attrgetter("outcome.kind")
_receipt: Final = attrgetter("receipt")
_log = logging.getLogger("redrive.worker")
_attempt_log = logging.getLogger("redrive.worker.attempts")
"""INFO log of retries and unsuccessful attempts once they are recorded, and a summary at shutdown."""


@dataclass(slots=True, eq=False)
class PendingOutcome:
    """The lease of an outcome that is not durable yet, which the heartbeat extends. Implements ``HeldLease``."""

    key: LeaseKey
    valid_until: float = 0.0
    lost: bool = False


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
        """Wakes the claim loop after recording outcomes that may have made more work claimable."""
        self._random = random
        self._on_recorded = on_recorded
        self._pending: list[AttemptCompletion] = []
        self._postponed: list[AttemptCompletion] = []
        """Outcomes postponed because another transaction has locked their deliveries, or after an unexplained error."""
        self._unexplained_failures = FailureStreak("storing an outcome", random)
        self._wait_s = _RETRY_FIRST_S
        """The next delay before postponed outcomes are retried."""
        self._processed_count = 0
        """Number of outcomes recorded, permanently rejected or postponed."""
        self._wake = asyncio.Event()
        """Set when ``_pending`` has outcomes that must be written now."""
        self._delay_timer: asyncio.TimerHandle | None = None
        """Sets ``_wake`` when the first delayed outcome must be written."""
        self._delayed_until = math.inf
        self._shutting_down = asyncio.Event()
        self._all_recorded = asyncio.Event()
        self._all_recorded.set()
        self.healthy = True
        self.lingers = False
        """Whether to wait ``LINGER_S`` for more outcomes before recording a small batch."""
        self.hint_always = False
        """Whether every outcome should trigger a claim, because it may free a concurrency permit."""
        self.limited_seqs: set[int] = set()
        """The deliveries whose outcome should trigger a claim, because parked work may await their permit."""
        self._batch_recorded = asyncio.Event()
        self._outcome_counts: Counter[OutcomeKind] = Counter()

    @property
    def backlog(self) -> int:
        """The number of outcomes not yet recorded."""
        return len(self._pending) + len(self._postponed)

    def add(self, closing: AttemptCompletion, *, can_wait: bool = False) -> None:
        """Queue an outcome. If it ``can_wait`` and frees no permit, delay it briefly to share a commit with others."""
        if not self._pending:
            self._all_recorded.clear()
        self._pending.append(closing)
        if can_wait and not self._is_urgent(closing):
            self._wake_within(min(_MAX_DELAY_S, _DELAY_SHARE * closing.duration_us / SECOND))
        else:
            self._wake.set()

    def _is_urgent(self, closing: AttemptCompletion) -> bool:
        frees_permit = self.hint_always or closing.seq in self.limited_seqs
        return frees_permit or len(self._pending) >= _SMALL_BATCH or self._shutting_down.is_set()

    def _wake_within(self, delay_s: float) -> None:
        loop = asyncio.get_running_loop()
        if (wake_at := loop.time() + delay_s) < self._delayed_until:
            self._cancel_delay()
            self._delay_timer, self._delayed_until = loop.call_at(wake_at, self._wake.set), wake_at

    def _cancel_delay(self) -> None:
        if self._delay_timer is not None:
            self._delay_timer.cancel()
            self._delay_timer, self._delayed_until = None, math.inf

    def shorten_retries(self) -> None:
        """Shorten retry delays for shutdown, and stop delaying outcomes."""
        self._shutting_down.set()
        if self._pending:
            self._wake.set()
        self._requeue_postponed()

    async def wait_until_empty(self) -> None:
        """Wait until all queued outcomes are recorded."""
        await self._all_recorded.wait()

    def pending_leases(self) -> list[PendingOutcome]:
        """Return the leases of unrecorded outcomes, which must be extended so they are not reaped. Thread-safe."""
        return [PendingOutcome(lease_key(closing)) for closing in [*self._pending, *self._postponed]]

    async def wait_for_queued(self) -> None:
        """Wait until the outcomes queued so far are recorded or postponed, even through a ledger outage."""
        target_count = self._processed_count + len(self._pending)
        while self._processed_count < target_count:
            self._batch_recorded.clear()
            await self._batch_recorded.wait()

    async def run(self) -> None:
        """Record outcomes until cancelled."""
        if self._pending:  # an earlier run may have been cancelled during a write
            self._wake.set()
        try:
            await self._run()
        finally:
            self._log_unrecorded()
            if self._outcome_counts:
                _attempt_log.info("%s", _summary(self._outcome_counts))

    async def _run(self) -> None:
        """Write queued outcomes in batches, retrying with backoff while the ledger is unavailable."""
        delay_s = _RETRY_FIRST_S
        while True:
            if not (batch := await self._next_batch()):
                continue
            try:
                postponed = await self._close(batch)
            except LedgerError as exc:
                if self.healthy:
                    _log.error("outcomes cannot be stored, claiming stops until they can: %s", exc)
                self.healthy = False
                self._wake.set()
                self._log_unrecorded()
                # Add jitter so that workers do not all retry at once.
                await self._pause(delay_s * (0.5 + self._random()))
                delay_s = min(delay_s * 2, _RETRY_LAST_S)
                continue
            if not self.healthy:
                _log.warning("outcomes can be stored again")
            self.healthy = True
            delay_s = _RETRY_FIRST_S
            self._postpone(postponed)
            del self._pending[: len(batch)]
            self._processed_count += len(batch)
            self._batch_recorded.set()
            self._on_recorded()
            if postponed:
                postponed_ids = set(map(id, postponed))
                batch = [completion for completion in batch if id(completion) not in postponed_ids]
            if _attempt_log.isEnabledFor(logging.INFO):
                self._count_and_log(batch)
            freed_seqs = self.limited_seqs and self.limited_seqs.intersection(completion.seq for completion in batch)
            self.limited_seqs -= freed_seqs
            # Wake the claim loop if a failure may have scheduled a retry, or a concurrency limit may have room again.
            if self.hint_always or freed_seqs or not set(map(_outcome_kind, batch)).issubset(SUCCESS):
                self._on_rescheduled()
            if not self.backlog:
                self._unexplained_failures.record_success()
                self._all_recorded.set()

    async def _next_batch(self) -> list[AttemptCompletion]:
        await self._wake.wait()
        if self.lingers and len(self._pending) < _SMALL_BATCH:
            await asyncio.sleep(LINGER_S)
        self._cancel_delay()
        if len(self._pending) <= MAX_BATCH:
            self._wake.clear()
        return self._pending[:MAX_BATCH]

    async def _pause(self, seconds: float) -> None:
        if self._shutting_down.is_set():
            await asyncio.sleep(min(seconds, _SHUTDOWN_RETRY_S))
            return
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._shutting_down.wait(), seconds)

    def _postpone(self, postponed: list[AttemptCompletion]) -> None:
        """Retry, with backoff, the outcomes that could not be recorded yet. They share one timer."""
        if not postponed:
            self._wait_s = _RETRY_FIRST_S
            return
        if not self._postponed:
            wait_s = min(self._wait_s, _SHUTDOWN_RETRY_S) if self._shutting_down.is_set() else self._wait_s
            asyncio.get_running_loop().call_later(wait_s, self._requeue_postponed)
            self._wait_s = min(self._wait_s * 2, _RETRY_LAST_S)
        self._postponed += postponed

    def _requeue_postponed(self) -> None:
        if not self._postponed:
            return
        postponed, self._postponed = self._postponed, []
        self._pending += postponed
        self._wake.set()

    def _log_unrecorded(self) -> None:
        """Log the queued failures without a decision, so that an outage or a shutdown does not hide them."""
        for completion in self._pending:
            if completion.receipt is not None and completion.receipt.status is None:
                log_failure(completion, CompletionStatus.LATER)

    def _count_and_log(self, batch: list[AttemptCompletion]) -> None:
        self._outcome_counts.update(map(_outcome_kind, batch))
        notable = [
            completion for completion in batch if completion.attempt > 1 or completion.outcome.kind not in SUCCESS
        ]
        for completion in notable[:_MAX_LOG_LINES]:
            _log_attempt(completion)
        if len(notable) > _MAX_LOG_LINES:
            _attempt_log.info("and %d more retries or unsuccessful attempts", len(notable) - _MAX_LOG_LINES)

    async def _close(self, batch: list[AttemptCompletion]) -> list[AttemptCompletion]:
        """Record a batch and return the outcomes to retry later."""
        hit("execute.after")  # tests can crash the process here
        try:
            return await self._record(batch)
        except Exception as exc:
            if _affects_whole_ledger(exc):
                raise
        # One bad row must not prevent the others from being recorded.
        return [completion for completion in batch if not await self._settle_alone(completion)]

    async def _settle_alone(self, completion: AttemptCompletion) -> bool:
        """Record one outcome, or discard it on evidence that it can never be stored. Return False to retry later."""
        try:
            return not await self._record([completion])
        except _ROW_ERRORS:
            log_failure(completion, CompletionStatus.MISSING)
            _log.exception(
                "%s: the outcome cannot be stored; its lease will expire and be reaped", _delivery_name(completion)
            )
            return True
        except Exception as exc:
            if _affects_whole_ledger(exc):
                raise
            self._unexplained_failures.record_failure(exc)
            log_failure(completion, CompletionStatus.LATER)
            return False

    async def _record(self, batch: list[AttemptCompletion]) -> list[AttemptCompletion]:
        results = await self._ledger.close_attempts(self.worker, batch)
        if any(map(_receipt, batch)):
            for completion, status in zip(batch, results, strict=True):
                log_failure(completion, status)
        if results.count(CompletionStatus.APPLIED) == len(batch):
            return []
        for completion, status in zip(batch, results, strict=True):
            if status in (CompletionStatus.UNKNOWN_LEASE, CompletionStatus.MISSING):
                _log.warning(
                    "%s: attempt %d ended %s, but the outcome is not recorded because the ledger has no such lease; "
                    "the database may have failed over or been restored",
                    _delivery_name(completion),
                    completion.attempt,
                    completion.outcome.kind,
                )
        return [
            completion for completion, status in zip(batch, results, strict=True) if status is CompletionStatus.LATER
        ]


def _log_attempt(completion: AttemptCompletion) -> None:
    outcome, lease = completion.outcome, completion.lease
    detail = outcome.category if outcome.status is None else f"{outcome.category}, {outcome.status}"
    if completion.receipt is not None and lease is not None:
        detail += escape_controls(
            f" (handler {lease.handler}, tenant {lease.tenant}, max_attempts {lease.max_attempts})"
        )
        detail += f", {next_step(completion.receipt)}"
    _attempt_log.info(
        "%s: attempt %d%s ended %s: %s",
        _delivery_name(completion),
        completion.attempt,
        f" of generation {completion.generation}" if completion.generation else "",
        outcome.kind,
        detail,
        extra={IS_SUPERSEDED: completion.has_failure_line},
    )


def _delivery_name(completion: AttemptCompletion) -> str:
    return to_text("dlv", completion.delivery_id) if completion.delivery_id else f"delivery {completion.seq}"


def _summary(outcome_counts: Counter[OutcomeKind]) -> str:
    kinds = ", ".join(f"{outcome_counts[kind]:,} {kind}" for kind in OutcomeKind if outcome_counts[kind])
    total = outcome_counts.total()
    return f"{total:,} attempt{'' if total == 1 else 's'} ended: {kinds}"


def _affects_whole_ledger(exc: Exception) -> bool:
    """Return whether the error affects the whole ledger (unreachable, busy, full or read-only)."""
    return isinstance(exc, LedgerError) and not isinstance(exc, LedgerCorrupt)

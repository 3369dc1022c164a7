"""Execution of leased deliveries in a worker's slots."""

import asyncio
import contextlib
import logging
import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, replace
from typing import Final

from redrive import logs, tracing
from redrive.domain.delivery import AttemptCompletion, Lease, LeaseKey, SensitiveLease, lease_key
from redrive.domain.envelope import Undecodable
from redrive.domain.handlers import WEBHOOK, executor_of, is_http_job, runs_user_code
from redrive.domain.job_options import options_of
from redrive.domain.outcome import (
    INTERRUPTED,
    OWN_FAULT,
    SUCCESS,
    THROTTLED,
    UNCHARGED,
    UNDECODABLE,
    Flag,
    Outcome,
)
from redrive.domain.ports import Handler, WorkLedger
from redrive.domain.sensitive import is_encrypted
from redrive.errors import RedriveError
from redrive.process.failpoint import hit
from redrive.process.running_job import IS_SENSITIVE
from redrive.process.threads import to_daemon_thread
from redrive.worker import scopes
from redrive.worker.blocks import Account, BlockedDestinations
from redrive.worker.failure_log import receipt_for
from redrive.worker.outcomes import HANDLER_FAILED, error_name
from redrive.worker.prefork import ProcessSlots
from redrive.worker.slot import RunningAttempt
from redrive.worker.stuck import StuckAttempts, running_s
from redrive.worker.tally import WorkerStatistics
from redrive.worker.webhook_slots import WebhookSlots

LONG_ATTEMPT_S: Final = 1.0
_CLOSED_IN_HANDLER: Final = Flag.CLOSED_IN_HANDLER.value
_AWAITING_KEY: Final = replace(OWN_FAULT, flags=Flag.TOLD_TO_WAIT)
_log = logging.getLogger("redrive.worker")


@dataclass(eq=False, repr=False)
class Slots:
    """A pool of ``count`` regular and ``spare`` extra slots, each running one attempt in a task.

    ``close`` receives each outcome to record, and ``on_empty`` is called when the last attempt finishes. ``renew`` is a
    blocking call that extends all leases in :meth:`held_leases`. ``random`` returns a float in [0, 1) for retry jitter.
    ``on_attempt_ended`` is called with each lease and its duration in seconds once its slot is free. With ``webhooks``,
    webhooks use those slots instead of the regular ones. HTTP jobs fill the ``http_only`` slots before the regular
    ones. ``on_child_assigned`` is called when an isolated job gets its child process. ``decrypt`` opens a sensitive
    lease.
    """

    count: int
    ledger: WorkLedger
    handler_by_name: Mapping[str, Handler]
    _: KW_ONLY
    close: Callable[[AttemptCompletion], None]
    """Queues an attempt's outcome to be recorded in the ledger."""
    on_empty: Callable[[], None]
    renew: Callable[[], None]
    random: Callable[[], float]
    account: Account | None
    spare: int = 0
    """Extra slots for other destinations when slow ones occupy all ``count`` regular slots."""
    http_only: int = 0
    """The slots that Python jobs have given up to fit a connection pool, which HTTP jobs do not use."""
    webhooks: WebhookSlots | None = None
    on_attempt_ended: Callable[[Lease, float], None] = lambda lease, duration_s: None
    worker_name: str | None = None
    on_child_assigned: Callable[[], None] = lambda: None
    decrypt: Callable[[Lease], Lease] | None = None

    def __post_init__(self) -> None:
        self._webhook_count = 0
        self._http_job_count = 0
        self.processes: dict[str, ProcessSlots] = {
            name: slots
            for name, handler in self.handler_by_name.items()
            if (slots := getattr(handler, "process_slots", None))
        }
        """The slots of each handler that uses forked processes instead of the regular slots."""
        self._forked_count = 0
        for process_slots in self.processes.values():
            process_slots.on_added = self.on_child_assigned
        self._renewal: asyncio.Task[None] | None = None
        self._blocks = BlockedDestinations(self.account)
        """The destinations that are rate limiting this worker."""
        self._granted: dict[LeaseKey, RunningAttempt] = {}
        """Leases that have been granted but not yet started by the event loop."""
        self.running: dict[LeaseKey, RunningAttempt] = {}
        self.stuck = StuckAttempts(self.handler_by_name, self.count)
        """The attempts that are still running after their timeout."""
        self.abandoned: list[RunningAttempt] = []
        """The attempts that outlasted the drain."""
        self.long_ended: deque[tuple[RunningAttempt, float]] = deque(maxlen=self.count)
        """The latest jobs that ran for ``LONG_ATTEMPT_S`` or more, with their durations. One may have held the GIL."""
        self.freed = asyncio.Event()
        self._low_water_reached = asyncio.Event()
        self._low_water_mark = 0
        """The number of running attempts that :meth:`wait_until_at_most` is waiting for."""
        self.statistics = WorkerStatistics()
        self.failures = 0
        """The number of attempts that have ended without success."""

    @property
    def free(self) -> int:
        """The number of free regular slots. Attempts stuck past their timeout or in webhook slots do not use one."""
        in_other_slots = self.in_webhook_slots + min(self._http_job_count, self.http_only) + self._forked_count
        return self.count - len(self.running) + len(self.stuck.entries) + in_other_slots

    @property
    def free_http_only(self) -> int:
        """The number of free slots that only HTTP jobs can use."""
        return max(0, self.http_only - self._http_job_count)

    @property
    def in_webhook_slots(self) -> int:
        """The number of attempts that use webhook slots instead of regular ones."""
        return 0 if self.webhooks is None else self._webhook_count

    @property
    def jobs(self) -> int:
        """The number of running attempts that are neither webhooks nor stuck."""
        return len(self.running) - self._webhook_count - len(self.stuck.entries)

    @property
    def handlers(self) -> int:
        """The number of attempts running application code in slots, including timed-out threads."""
        return sum(runs_user_code(entry.lease.handler) for entry in self.running.values()) - self._forked_count

    def spare_slot_request(self) -> tuple[int, list[tuple[str, str]]]:
        """Return how many spare slots to fill, and the ``(handler, destination)`` pairs to exclude.

        Spare slots are extra capacity for other destinations when slow ones occupy the regular slots. A pair is
        excluded if it occupies at least as many slots as remain. Only half of the remaining slots are offered, to leave
        some for the next destination.
        """
        available = self.free + self.spare
        if available <= 0:
            return 0, []
        running_counts = Counter((entry.lease.handler, entry.lease.destination) for entry in self.running.values())
        return -(-available // 2), [pair for pair, count in running_counts.items() if count >= available]

    @property
    def busy(self) -> bool:
        """Whether any attempt is running."""
        return bool(self.running)

    async def wait_for_slot(self, timeout_s: float) -> bool:
        """Wait up to ``timeout_s`` seconds for a slot to be freed, and return whether one was."""
        self.freed.clear()
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self.freed.wait(), timeout_s)
        return self.freed.is_set()

    async def wait_until_at_most(self, count: int, within_s: float) -> None:
        """Wait up to ``within_s`` seconds until at most ``count`` attempts are running."""
        if len(self.running) > count:
            self._low_water_reached.clear()
            self._low_water_mark = count
            timer = asyncio.get_running_loop().call_later(within_s, self._low_water_reached.set)
            try:
                await self._low_water_reached.wait()
            finally:
                timer.cancel()

    def all_stuck_since(self, since: float) -> bool:
        """Return whether all running attempts, if any, were found stuck past their timeout by the time ``since``."""
        return sum(stuck_at <= since for stuck_at in self.stuck.entries.values()) == len(self.running)

    def held_leases(self) -> list[RunningAttempt]:
        """Return the leases to extend. Thread-safe."""
        return [*self._granted.copy().values(), *self.running.copy().values()]  # read in the order entries move

    def grant(self, valid_until: float, leases: Sequence[Lease]) -> None:
        """Track newly claimed leases, valid until ``valid_until`` on ``heartbeat.lease_clock``. Thread-safe."""
        lock = threading.Lock()
        for lease in leases:
            entry = RunningAttempt(lease, valid_until, lock, self.worker_name, self.on_child_assigned)
            self._granted[entry.key] = entry

    def discard_unstarted(self) -> None:
        """Discard the unstarted leases of a failed claim."""
        self._granted.clear()

    def start_all(self, leases: Sequence[Lease]) -> None:
        """Start the granted leases that are not already running."""
        loop = asyncio.get_running_loop()
        started: list[RunningAttempt] = []
        try:
            for lease in smallest_tenants_first(leases):
                key = lease_key(lease)
                entry = self._granted[key]
                if key in self.running:
                    pass  # returned again by a claim that recovered leases after a lost response
                elif self._blocks.is_blocked(lease):
                    self._finish(entry, THROTTLED, 0)
                else:
                    self.running[key] = entry
                    if lease.handler == WEBHOOK:
                        self._webhook_count += 1
                        if self.webhooks is not None:
                            self.webhooks.add(lease)
                    elif self.http_only and is_http_job(lease.handler):
                        self._http_job_count += 1
                    elif lease.handler in self.processes:
                        self._forked_count += 1
                        self.processes[lease.handler].used += 1
                    entry.task = loop.create_task(self._execute(entry))
                    started.append(entry)
                del self._granted[key]
        finally:
            loop.call_soon(self._release_cancelled, started)

    def requeue(self, leases: Sequence[Lease]) -> None:
        """Requeue granted leases that will not be started, without counting an attempt."""
        for lease in leases:
            key = lease_key(lease)
            entry = self._granted.get(key)
            if entry is not None:
                if key not in self.running:
                    self._finish(entry, INTERRUPTED, 0)
                del self._granted[key]

    def withdraw(self) -> None:
        """Requeue every delivery that has not started, without counting an attempt."""
        for entry in list(self.running.values()):
            if entry.withdraw():
                entry.drop()
                self._finish(entry, INTERRUPTED, 0)

    def release_interrupted(self, entries: Sequence[RunningAttempt], withdrawn: Sequence[RunningAttempt]) -> None:
        """Cancel interrupted attempts and free their slots without waiting. Requeue the ``withdrawn`` deliveries."""
        for entry in withdrawn:
            entry.drop()
            self._finish(entry, INTERRUPTED, 0)
        for entry in entries:
            entry.drop()
            if entry.key in self.running:
                self._release(entry, running_s(entry))

    async def abandon(self, within_s: float) -> None:
        """Cancel all attempts without recording outcomes. Wait up to ``within_s`` seconds for the tasks."""
        entries = self.abandoned = list(self.running.values())
        for entry in entries:
            entry.drop()
        if tasks := [entry.task for entry in entries if entry.task is not None]:
            await asyncio.wait(tasks, timeout=within_s)

    def _release_cancelled(self, entries: Sequence[RunningAttempt]) -> None:
        """Free the slots of tasks that were cancelled before their first step, and so ran none of their own cleanup."""
        for entry in entries:
            if entry.task is not None and entry.task.cancelled():
                if not entry.dropped:
                    self._finish(entry, INTERRUPTED, 0)
                self._release(entry)

    def _release(self, entry: RunningAttempt, duration_s: float = 0.0) -> None:
        """Free a finished attempt's slot, and wake the code that waits for a slot or for fewer running attempts."""
        entry.task = None
        if entry.lease.handler == WEBHOOK and entry.key in self.running:
            self._webhook_count -= 1
            if self.webhooks is not None:
                self.webhooks.remove(entry.lease)
        elif self._http_job_count and is_http_job(entry.lease.handler) and entry.key in self.running:
            self._http_job_count -= 1
        elif entry.lease.handler in self.processes and entry.key in self.running:
            self._forked_count -= 1
            self.processes[entry.lease.handler].used -= 1
        if duration_s >= LONG_ATTEMPT_S and entry.lease.handler in self.stuck.jobs:
            self.long_ended.append((entry, duration_s))
        self.running.pop(entry.key, None)
        self.stuck.entries.pop(entry, None)
        self.freed.set()
        self.on_attempt_ended(entry.lease, duration_s)
        if len(self.running) <= self._low_water_mark:
            self._low_water_reached.set()
        if not self.running:
            self.on_empty()

    async def _execute(self, entry: RunningAttempt) -> None:
        """Run one attempt, queue its outcome for recording and free its slot.

        An ``UNCHARGED`` outcome does not count as an attempt, so it is valid only if the handler never started.
        ``entry.withdraw()`` prevents the start, and returns False if it is too late.
        """
        lease = entry.lease
        logs.set_log_context(lease)
        scopes.copy_decimal_context()
        started_at = time.monotonic()
        try:
            try:
                hit("execute.before")
                work = self._outcome(entry)
                outcome = await (work if tracing.active is None else tracing.active.process(lease, work))
            except BaseException as exc:
                # If the worker cancelled this task, it is responsible for recording any outcome.
                if entry.dropped or isinstance(exc, KeyboardInterrupt):
                    raise
                outcome = _outcome_after_error(entry, exc)
            if outcome is not None and not entry.interrupted:
                # Withdrawing also prevents a queued thread from starting the handler.
                if outcome.kind in UNCHARGED and not entry.withdraw() and entry.started:
                    _log.error("handler %s reported %s after starting; the attempt counts", lease.handler, outcome.kind)
                    outcome = HANDLER_FAILED
                self._finish(entry, outcome, int((time.monotonic() - started_at) * 1e6))
        finally:
            # Remove the entry only after queueing its outcome, so that the heartbeat always finds the lease.
            if not entry.interrupted:
                self._release(entry, time.monotonic() - started_at)

    async def _outcome(self, entry: RunningAttempt) -> Outcome | None:
        """Run the handler and return its outcome, or None if the lease was lost before it started.

        ``execute`` returns None if the lease appears to have expired. In that case, renew the lease and try again.
        """
        lease = entry.lease
        if is_encrypted(lease.content_type):
            if self.decrypt is None:
                return _AWAITING_KEY
            try:
                lease = self.decrypt(lease)
            except (RedriveError, Undecodable) as exc:
                _log.error("cannot decrypt a sensitive delivery of handler %s: %s", lease.handler, exc)
                if not isinstance(exc, Undecodable):
                    return _AWAITING_KEY
                if options_of(lease.options).failure is None:
                    return UNDECODABLE
                lease = SensitiveLease._make(lease)  # a failure callback runs without its job's corrupt arguments
            IS_SENSITIVE.set(True)
        if lease.ambiguous:
            entry.on_unknown = (await self.ledger.policy(lease.policy_version)).on_unknown
        handler = self.handler_by_name[executor_of(lease.handler)]
        outcome = await handler.execute(lease, entry)
        while outcome is None and await self._confirm_lease(entry):
            outcome = await handler.execute(lease, entry)
        # A thread that timed out keeps the lease until it returns.
        if entry.occupied is not None:
            await entry.occupied
        if outcome is None and not entry.lost and entry.withdraw():
            return INTERRUPTED  # ownership is unconfirmed, but nothing has started
        return outcome

    async def _confirm_lease(self, entry: RunningAttempt) -> bool:
        """Renew an unstarted lease that appears expired, and return whether it is still held.

        The worker times a lease from when it sent the claim, which may have waited a long time for a lock.
        """
        for _ in range(2):  # a renewal already in progress may not include this lease
            if entry.started or entry.lost or entry.dropped:
                return False
            if entry.holds():
                return True
            if self._renewal is None:
                self._renewal = asyncio.create_task(to_daemon_thread(self.renew))
                self._renewal.add_done_callback(self._on_renewed)
            await asyncio.shield(self._renewal)
        return entry.holds()

    def _on_renewed(self, renewal: asyncio.Task[None]) -> None:
        self._renewal = None

    def _finish(self, entry: RunningAttempt, outcome: Outcome, duration_us: int) -> None:
        """Count an attempt and queue its outcome for recording. Back off if its destination asked for that."""
        lease = entry.lease
        self.statistics.record_attempt(lease, outcome, duration_us)
        if outcome.flags._value_ & _CLOSED_IN_HANDLER:  # the raw value avoids slow Flag operations
            return  # the handler has already recorded the outcome
        jitter, receipt = 0.0, None
        if outcome.kind not in SUCCESS:
            self.failures += 1
            if self._blocks.record_outcome(lease, outcome):
                self._throttle(entry)
            jitter = self.random()
            receipt = receipt_for(lease, outcome)
        self.close(AttemptCompletion.of(lease, outcome, jitter, duration_us, receipt))

    def _throttle(self, throttled_entry: RunningAttempt) -> None:
        """Requeue unstarted deliveries to a destination that is rate limiting us, without counting an attempt.

        This includes destinations that share its account, since the same limit applies to them.
        """
        for other_entry in list(self.running.values()):
            if (
                other_entry is not throttled_entry
                and not other_entry.started
                and self._blocks.share_account(throttled_entry.lease, other_entry.lease)
                and other_entry.withdraw()
            ):
                other_entry.drop()
                self._finish(other_entry, THROTTLED, 0)


def smallest_tenants_first(leases: Sequence[Lease]) -> Sequence[Lease]:
    """Order a batch so that a tenant with few deliveries does not wait for another's backlog to start."""
    counts = Counter(lease.tenant for lease in leases)
    return sorted(leases, key=lambda lease: counts[lease.tenant]) if 1 < len(counts) < len(leases) else leases


def _outcome_after_error(entry: RunningAttempt, exc: BaseException) -> Outcome:
    """Return the outcome of an attempt whose task raised instead of returning one."""
    handler = entry.lease.handler
    # Withdrawing prevents the handler from starting, and fails if it has already started.
    if not entry.withdraw():
        # SystemExit or an external cancellation fails this attempt but must not stop the others.
        _log.error("handler %s raised an unexpected exception", handler, exc_info=exc)
        return replace(HANDLER_FAILED, error=error_name(exc))
    if isinstance(exc, asyncio.CancelledError):
        return INTERRUPTED
    # The handler never started, for example because the ledger is unreachable.
    _log.error("handler %s could not start: %s", handler, exc, exc_info=None if isinstance(exc, RedriveError) else exc)
    return replace(OWN_FAULT, error=error_name(exc))

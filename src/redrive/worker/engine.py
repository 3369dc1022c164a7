"""The worker's main loop: claim deliveries, run them and record their outcomes."""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from functools import partial
from typing import Final, NamedTuple

from redrive.domain.delivery import AttemptCompletion, Lease
from redrive.domain.handlers import CLEANUP, WEBHOOK, executor_of
from redrive.domain.job_options import is_ordered_event
from redrive.domain.outcome import SUCCESS
from redrive.domain.ports import (
    ClaimResult,
    Handler,
    HandlerDefaults,
    LaneDemand,
    ReapResult,
    Unregistered,
    WorkLedger,
)
from redrive.errors import LedgerCopied, LedgerError, RedriveError
from redrive.ledger.base import Ledger
from redrive.process.event_loops import call_in_loop
from redrive.process.threads import to_daemon_thread
from redrive.worker.blocks import Account
from redrive.worker.burst import EXIT_POLL_INTERVAL_S, Burst
from redrive.worker.claim_planner import PAUSE_S, SMALL_CLAIM, ClaimPlan, ClaimPlanner
from redrive.worker.closer import OutcomeWriter
from redrive.worker.drain import FINAL_FLUSH_TIMEOUT_S, drain
from redrive.worker.exclusive import ExclusiveAttempts
from redrive.worker.exit_condition import ExitCondition
from redrive.worker.failures import FailureStreak
from redrive.worker.hang_monitor import HangMonitor
from redrive.worker.heartbeat import Heartbeat, lease_clock
from redrive.worker.lanes import Lanes
from redrive.worker.leftover_threads import keep_leases
from redrive.worker.loop_watchdog import DEFAULT_BLOCK_LIMIT_S, LoopWatchdog
from redrive.worker.maintenance import Maintenance
from redrive.worker.pool_priority import PoolPriority
from redrive.worker.pool_routes import PoolRoutes
from redrive.worker.queues.database import DatabaseMechanism
from redrive.worker.reaper import reap
from redrive.worker.recycling import Recycler
from redrive.worker.registration import Registration, SyncExtend, run_unless_stopped
from redrive.worker.settings import WorkerSettings
from redrive.worker.siblings import IDLE_PUBLISH_S, PUBLISH_S, Siblings
from redrive.worker.slots import Slots
from redrive.worker.webhook_slots import WebhookSlots

_STUCK_S: Final = 0.25
"""Seconds without a free slot after which spare slots are offered to other destinations."""
_GATHER_S: Final = 0.002
"""Seconds that short attempts get to finish before the next claim, so that a backlog is claimed in full batches."""
_PACE_S: Final = 0.008
"""Seconds between the claims of a failing backlog while other tenants are active, unless new work arrives."""
SHORT_TIMEOUT_S: Final = 0.5
_log = logging.getLogger("redrive.worker")


class _PendingClaim(NamedTuple):
    """A claim in flight."""

    claim: asyncio.Task[ClaimResult]
    plan: ClaimPlan


@dataclass(eq=False, repr=False)
class Worker:
    """A worker that claims only as many deliveries as it has slots for, so that each can start immediately.

    With the ``prefetch`` setting, it also leases short jobs just ahead of its slots: see :class:`Prefetcher`.

    Args:
        mechanism: Claims deliveries, and wakes the worker when more may be due.
        random: Returns a float in [0, 1) for retry jitter.
        sync_extend: Extends leases from the heartbeat thread.
        grants: The retry policy and envelope version for each handler's new jobs.
        sync_check: Raises in the heartbeat thread if the ledger's schema or environment no longer fits this worker.
        is_isolated_child: Run only deliveries that need isolation, recording each outcome before starting the next.
        on_solo: Called when a due delivery needs isolation. See :class:`ExclusiveAttempts`.
        account: Groups the leases that one 429 response applies to. Defaults to grouping by destination.
        max_handler_s: Seconds that a handler may block the event loop. Two lease durations later, leases are no longer
            extended.
        has_more_work: A final check for more work before an idle worker exits.
        is_dormant: Returns whether the worker is only waiting on a broker, and so needs fewer heartbeats.
        prepare: Called before the worker registers again. See :class:`Registration`.
        webhook_slots: The number of slots that only webhooks use. With 0, webhooks share the regular slots.
        siblings: The other processes of this worker's supervisor, over which long jobs are spread.
        uses_tickets: Whether waiting on the mechanism takes a ticket that another worker could have used.
        on_recorded: Called after each batch of outcomes is recorded.
        pools: The routes of the worker's pools. Without it, the worker runs only the default pool.
        recycler: Decides when the worker stops claiming, to return once its attempts have finished.
        hang_ledger: The ledger to which long-running attempts are reported. Without it, they are not sampled.
        on_blocked: Called in another thread, about once a second, while a job blocks the event loop.
        decrypt: Returns a sensitive lease with its plain payload. Without it, sensitive deliveries wait.
    """

    ledger: WorkLedger
    mechanism: DatabaseMechanism
    handlers: Mapping[str, Handler]
    _: KW_ONLY
    name: str
    settings: WorkerSettings
    random: Callable[[], float]
    sync_extend: SyncExtend
    grants: Sequence[HandlerDefaults] = ()
    sync_check: Callable[[], None] | None = None
    is_isolated_child: bool = False
    on_solo: Callable[[], bool | None] | None = None
    account: Account | None = None
    max_handler_s: float = DEFAULT_BLOCK_LIMIT_S
    has_more_work: Callable[[], Awaitable[bool]] | None = None
    is_dormant: Callable[[], bool] = lambda: False
    prepare: Callable[[], Awaitable[None]] | None = None
    webhook_slots: int = 0
    siblings: Siblings | None = None
    uses_tickets: bool = False
    on_recorded: Callable[[], None] = lambda: None
    pools: PoolRoutes | None = None
    recycler: Recycler | None = None
    hang_ledger: Ledger | None = None
    on_blocked: Callable[[], None] = lambda: None
    decrypt: Callable[[Lease], Lease] | None = None

    def __post_init__(self) -> None:
        self._exclusive_attempts = ExclusiveAttempts(self.on_solo, self.settings.lease_s)
        self._blocked_claim: ClaimResult | None = None
        """The last claim, if all due work was blocked."""
        self._handler_routes = tuple(
            (handler.name, version)
            for handler in self.handlers.values()
            for version in sorted(handler.envelope_versions)
        )
        self._routes: Sequence[tuple[str, int]] = self._handler_routes if self.pools is None else self.pools.routes
        """The routes to claim from, which change as pools are discovered."""
        self._pool_priority = None if self.pools is None else PoolPriority(self.pools)
        pool_names = None if self.pools is None else self.settings.pools
        self._unfitted_slots = self.settings._unfitted().slots
        self._slots = Slots(
            self.settings.slots,
            self.ledger,
            self.handlers,
            close=self._close,
            on_empty=self._on_slots_empty,
            on_attempt_ended=self._on_attempt_ended,
            renew=lambda: self._heartbeat.renew(),
            random=self.random,
            account=self.account,
            worker_name=self.name,
            on_child_assigned=self._on_new_room,
            decrypt=self.decrypt,
            spare=0 if self.is_isolated_child or self.webhook_slots else self.settings.spare,
            http_only=self._unfitted_slots - self.settings.slots,
            webhooks=WebhookSlots(self.webhook_slots, self._unfitted_slots) if self.webhook_slots else None,
        )
        self._planner = ClaimPlanner(self._slots, self._routes, self.settings, self.siblings)
        self._prefetcher = self._planner.prefetcher
        self._has_unconfirmed_prefetch = False
        """Whether a prefetching claim has failed since the last response, and so may have left leases to recover."""
        self.tally = self._slots.statistics
        self._stopping = asyncio.Event()
        self._attempts_started = asyncio.Event()
        self._new_work = asyncio.Event()
        """Set when new work has been announced since the last claim was sent."""
        self._lease_us = int(self.settings.lease_s * 1e6)
        self._registration = Registration(
            lambda: self.ledger.register_worker(
                self.name,
                self._handler_routes,
                self.grants,
                self.settings.slots,
                self.settings.app_version,
                self.webhook_slots,
                pool_names,
            ),
            self._stopping,
            self.random,
            self.prepare,
        )
        self._outcome_writer: OutcomeWriter
        self._heartbeat: Heartbeat
        """Both are created after registration, before the first claim."""
        self._fatal_error: BaseException | None = None
        self._claim_task: asyncio.Task[None] | None = None
        self._claim_failures = FailureStreak("claiming", self.random)
        self._pending_claim: _PendingClaim | None = None
        self._lanes = Lanes(self.settings.retry_share)
        """Divides claims among first attempts, retries and replays."""
        self.burst = Burst(self.ledger, self._routes, None)
        """Decides when a worker that exits on idleness has been idle for long enough."""
        self.retired = False
        """Whether all outcomes and the worker's shutdown have been recorded."""

    @property
    def number(self) -> int:
        """The worker's ID in the ledger, or 0 before registration. Newer workers have higher IDs."""
        return self._registration.number

    @property
    def is_recycling(self) -> bool:
        """Whether the worker has reached a limit on jobs or memory, and claims no more deliveries."""
        return self.recycler is not None and self.recycler.is_due

    @property
    def has_started(self) -> bool:
        """Whether the worker has registered and begun to claim."""
        return self._claim_task is not None

    @property
    def lacks_processes(self) -> bool:
        """Whether some handlers run in forked processes, of which none is ready."""
        return any(slots.count == 0 for slots in self._slots.processes.values())

    @property
    def is_stopping(self) -> bool:
        """Whether the worker only finishes its running attempts."""
        return self._stopping.is_set() or self.is_recycling

    @property
    def reaches_ledger(self) -> bool:
        """Whether heartbeats, claims and writes of outcomes succeed. Requires :attr:`has_started`."""
        return self._heartbeat.is_current and self._outcome_writer.healthy and not self._claim_failures.count

    def wake(self) -> None:
        """Claim as soon as possible, because there may be new work. Call this in the event loop's thread."""
        self._new_work.set()
        self.mechanism.hint()

    def stop(self) -> None:
        """Stop claiming, so that :meth:`run` drains and returns. Call this in the event loop's thread."""
        self._stopping.set()
        self._prefetcher.return_all()
        if self._claim_task is not None:
            self._claim_task.cancel()  # it may be waiting for the ledger

    async def run(self, maintenance: Maintenance, *, until_idle: bool = False, linger_s: float | None = None) -> None:
        """Run until :meth:`stop` or, with ``until_idle``, until these handlers have no leased or waiting deliveries.

        ``linger_s`` makes this a burst run, which also ends after that many idle seconds. A burst run waits for expired
        leases to be reaped, but not for future deliveries or other workers.

        Cancellation drains the worker and then raises ``CancelledError``. A second cancellation abandons the drain and
        lets the remaining leases expire. The call returns soon after the drain even if the ledger is unresponsive.
        """
        if not await self._registration.start():
            return
        # A backlog of outcomes pauses claiming, so recording them has the same effect as freeing a slot.
        self._outcome_writer = OutcomeWriter(
            self.ledger, self.number, self.mechanism.hint, self.random, self._on_outcomes_recorded
        )
        loop = asyncio.get_running_loop()
        self.burst = Burst(self.ledger, self._routes, linger_s)
        self._heartbeat = Heartbeat(
            partial(self._registration.extend, self.sync_extend, self._lease_us),
            # Order matters: a lease is added to the closer before it leaves its slot.
            lambda: [*self._slots.held_leases(), *self._outcome_writer.pending_leases()],
            self.settings.lease_s,
            self.sync_check,
            partial(call_in_loop, loop, self._on_schema_mismatch),
            self.random,
            ledger_time=self.ledger.estimate,
            is_loop_alive=LoopWatchdog(
                self.max_handler_s + 2 * self.settings.lease_s, alone=self.is_isolated_child
            ).is_responsive,
            is_dormant=self.is_dormant,
        )
        self._heartbeat.start()
        writer_task = self._record_outcomes()
        maintenance_task = asyncio.create_task(maintenance.run())
        exit_condition = ExitCondition(
            self.ledger,
            self._routes,
            self.settings,
            slots=self._slots,
            planner=self._planner,
            outcome_writer=self._outcome_writer,
            burst=self.burst,
            until_idle=until_idle,
            is_isolated_child=self.is_isolated_child,
            has_more_work=self.has_more_work,
        )
        self._claim_task = asyncio.create_task(self._claim(exit_condition))
        load_task = asyncio.create_task(self._publish_load_loop())
        drain_deadline = 0.0
        hang_monitor = None
        try:
            try:
                if self.hang_ledger is not None and self._slots.stuck.jobs:
                    hang_monitor = HangMonitor(
                        self.hang_ledger,
                        self._slots,
                        lambda: self.number,
                        self._on_interrupted,
                        None if self.is_isolated_child else self.on_blocked,
                        self.settings.lease_s,
                    )
                await asyncio.wait({self._claim_task})
            finally:
                self.stop()
                load_task.cancel()
                drain_deadline = loop.time() + self.settings.drain_s
                # If all tasks in the loop were cancelled, restart the closer for the drain.
                if writer_task.cancelled() or writer_task.cancelling():
                    writer_task = self._record_outcomes()
                request, self._pending_claim = self._pending_claim, None
                await drain(
                    self._slots,
                    self._outcome_writer,
                    writer_task,
                    claim=None if request is None else request.claim,
                    leftover=lambda: self.ledger.leftover(self.number),
                    drain_s=self.settings.drain_s,
                    drain_deadline=drain_deadline,
                )
        finally:
            if hang_monitor is not None:
                hang_monitor.stop()
            writer_task.cancel()
            maintenance_task.cancel()
            await self._shut_down(
                {writer_task, maintenance_task}, drain_deadline, recorded=not self._outcome_writer.backlog
            )
        if self._fatal_error is not None:
            raise self._fatal_error

    def _record_outcomes(self) -> asyncio.Task[None]:
        def on_writer_done(task: asyncio.Task[None]) -> None:
            if not task.cancelled() and (exc := task.exception()) is not None:
                _log.critical("stopping the worker because it can no longer record outcomes", exc_info=exc)
                self._fatal_error = exc
                self.stop()

        task = asyncio.create_task(self._outcome_writer.run())
        task.add_done_callback(on_writer_done)
        return task

    def _on_outcomes_recorded(self) -> None:
        self._slots.freed.set()
        self.on_recorded()

    def _on_new_room(self) -> None:
        """Wake the claim loop, because work that the last claim omitted may be able to start."""
        self._slots.freed.set()
        self._planner.new_room.set()

    def _on_interrupted(self) -> None:
        self._on_outcomes_recorded()
        self.wake()

    def _on_schema_mismatch(self, exc: LedgerError) -> None:
        """Stop the worker because the ledger was migrated to an incompatible schema, or was replaced."""
        if self._stopping.is_set():
            return
        _log.warning("draining and stopping the worker: %s", exc)
        self._fatal_error = exc
        self.stop()

    async def _claim(self, exit_condition: ExitCondition) -> None:
        """Claim deliveries, start them and wait for more, until stopped or out of work.

        The plain path: request as many leases as there are free slots, and start them. If more are due, repeat.
        Otherwise, exit if the condition is met, or wait for a notification or the next due time. After an error, back
        off and try again.

        The rest only changes when the next claim is sent. With many free slots, it is sent early, and becomes
        ``_pending_claim``. During a backlog, a short pause fills it, unless the worker prefetches. A worker that is
        being recycled sends none.
        """
        failures = self._claim_failures
        while not self._stopping.is_set():
            if self.is_recycling and self._pending_claim is None:
                await exit_condition.wait_until_finished()
                return
            request = self._pending_claim or await self._request_claim()
            if request is None:
                continue
            leases: Sequence[Lease] = ()
            try:
                # Shield the claim, so that cancellation does not lose leases that the ledger has granted.
                claimed = await asyncio.shield(request.claim)
                self._pending_claim = None
                leases = claimed.leases
                self._process_claim_result(claimed)
                is_more_due = self._planner.received(claimed)
                if is_more_due:
                    self._claim_early(leases)
                earlier_webhooks = self._slots.in_webhook_slots
                self._start_leases(claimed, request.plan)
                is_prefetching = self._outcome_writer.lingers = self._planner.is_prefetching
                if is_more_due and not is_prefetching and self._pending_claim is None:
                    await self._pause_between_claims(earlier_webhooks)
                elif not (is_more_due or request.plan.partial):
                    # The claim covered all work that could start, and nothing more is due.
                    if not leases and await exit_condition.is_met(claimed, self._blocked_claim):
                        return
                    if leases:
                        await asyncio.sleep(0)  # start the handlers before the query for the next due time
                    await self._wait_for_work(request.plan, exit_condition.poll_timeout_s())
            except Exception as exc:
                if self._pending_claim is request:
                    self._pending_claim = None
                self._prefetcher.return_all()
                self._slots.requeue(leases)
                if isinstance(exc, LedgerCopied):
                    self._on_schema_mismatch(exc)
                    return
                await run_unless_stopped(self._stopping, asyncio.sleep(failures.record_failure(exc)))
            else:
                failures.record_success()

    def _claim_early(self, starting: Sequence[Lease]) -> None:
        """If many slots stay free beside ``starting``, claim for them now, so that the ledger works while those run.

        Call this before starting them, because the event loop runs tasks in the order of their creation.
        """
        if self._slots.free - len(starting) < SMALL_CLAIM:
            return
        if self._stopping.is_set() or self._exclusive_attempts.is_active or self._planner.is_prefetching:
            return
        if self._slots.webhooks is not None and any(lease.handler == WEBHOOK for lease in starting):
            return  # a destination's room is known only once its webhooks have started
        if (plan := self._plan_claim(len(starting))) and not plan.omitted and plan.size >= SMALL_CLAIM:
            self._send_claim(plan)

    async def _pause_between_claims(self, earlier_webhooks: int) -> None:
        """Slow down a failing backlog, and let quick attempts finish, so that the next claim is a full batch."""
        if self._planner.should_pace:
            await self._pace()
        if self._planner.should_gather:
            await self._slots.wait_until_at_most(earlier_webhooks, _GATHER_S)

    async def _pace(self) -> None:
        """Leave the worker and the database idle for a moment, or until new work is announced."""
        timer = asyncio.get_running_loop().call_later(_PACE_S, self._new_work.set)
        try:
            await self._new_work.wait()
        finally:
            timer.cancel()

    async def _request_claim(self) -> _PendingClaim | None:
        """Request deliveries for the worker's free slots, or for its spare slots if slow destinations fill the rest.

        If the worker cannot claim yet, wait briefly and return None.
        """
        if plan := self._plan_claim():
            return self._send_claim(plan)
        if await self._stays_full() and (plan := self._planner.plan_spare()):
            return self._send_claim(plan)
        return None

    async def _wait_for_work(self, plan: ClaimPlan, timeout_s: float) -> None:
        """Wait until a delivery may be due, or until a slot is free for work that ``plan`` omitted as too busy."""
        if not plan.omitted:
            await self.mechanism.wait(self._planner.routes(), timeout_s)
        elif self._planner.new_room.is_set():
            return
        elif plan.omits_jobs and self.uses_tickets:
            # Leave the broker's wake-up messages (tickets) to workers that can run any delivery.
            await self._slots.wait_for_slot(_STUCK_S)
        else:
            # Watch for a free slot directly, because the mechanism may postpone a request to wake up.
            await run_unless_stopped(self._planner.new_room, self.mechanism.wait(plan.routes, timeout_s))

    async def _publish_load_loop(self) -> None:
        """Keep sharing this process's job count with the other worker processes under the same supervisor.

        A process leaves new jobs to less busy ones, so also wake the claim loop when they have caught up.
        """
        if self.siblings is None:
            return
        try:
            while True:
                self._publish_load()
                if self._planner.jobs_reopened():
                    self._on_new_room()
                if self._slots.running or self._outcome_writer.backlog:
                    await asyncio.sleep(PUBLISH_S)
                    continue
                self._attempts_started.clear()
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(IDLE_PUBLISH_S):
                        await self._attempts_started.wait()
        finally:
            self.siblings.publish(None)

    def _publish_load(self) -> None:
        """Tell the other worker processes how many jobs this one runs, or None if they should not leave it any."""
        if self.siblings is not None:
            can_claim = (
                self._heartbeat.healthy
                and self._outcome_writer.healthy
                and not self._exclusive_attempts.is_active
                and len(self._planner.routes()) == len(self._routes)
            )
            self.siblings.publish(self._slots.jobs if can_claim else None)

    def _send_claim(self, plan: ClaimPlan) -> _PendingClaim:
        self._planner.sent(plan)
        self._new_work.clear()
        self._pending_claim = _PendingClaim(asyncio.create_task(self._receive(plan)), plan)
        return self._pending_claim

    def _process_claim_result(self, claimed: ClaimResult) -> None:
        """Update statistics and isolation state from a claim, and remember it if all due work was blocked."""
        self.tally.record_claim(claimed)
        # If the claim reached a concurrency limit, any finished attempt may allow another claim.
        self._outcome_writer.hint_always = claimed.full and not claimed.parked
        self._outcome_writer.limited_seqs |= claimed.limited
        is_blocked = self._exclusive_attempts.observe_claim(claimed) and not claimed.leases
        self._blocked_claim = claimed if is_blocked else None

    def _start_leases(self, claimed: ClaimResult, plan: ClaimPlan) -> None:
        """Start a claim's deliveries or leave them to the prefetcher. Requeue those that can have no slot."""
        leases, is_prefetch = claimed.leases, plan.prefetch is not None
        may_exceed_plan = claimed.recovered and self._has_unconfirmed_prefetch
        self._has_unconfirmed_prefetch = False
        if self._stopping.is_set() or may_exceed_plan or (is_prefetch and self.is_recycling):
            self._slots.requeue(leases)
        elif leases:
            self.burst.reset_idle_timer()
            (self._prefetcher.add if is_prefetch else self._slots.start_all)(leases)
            self._attempts_started.set()
            self._publish_load()

    def _close(self, completion: AttemptCompletion) -> None:
        """Queue a finished attempt's outcome to be written to the ledger."""
        self._outcome_writer.add(completion, can_wait=self._can_wait(completion))

    def _can_wait(self, completion: AttemptCompletion) -> bool:
        """Return whether other webhooks are about to end, and no caller, sequence or claim needs this outcome."""
        lease = completion.lease
        if self._slots.in_webhook_slots <= 1 or lease is None or lease.handler != WEBHOOK:
            return False
        is_backing_up = self._outcome_writer.backlog >= self._unfitted_slots  # twice as many would stop claims
        return completion.outcome.kind in SUCCESS and not (is_backing_up or is_ordered_event(lease.options))

    def _on_attempt_ended(self, lease: Lease, duration_s: float) -> None:
        """Report a finished attempt to the load tracking and claim planner. After a cleanup job, claim again."""
        if self.siblings is not None and executor_of(lease.handler) != WEBHOOK:
            self.siblings.job_ended(duration_s)
        self._planner.released(lease, duration_s)
        if self.recycler is not None:
            self.recycler.attempt_ended(lease.handler)
            if self.recycler.is_due:
                self._prefetcher.return_all()
        if self.settings.prefetch and not self.is_isolated_child:
            self._prefetcher.attempt_ended(lease, duration_s)
        if lease.handler == CLEANUP:
            self.mechanism.hint()  # partitions may have been excluded from the last claim

    def _on_slots_empty(self) -> None:
        """If the worker exits when idle, restart its idle timer and wake the claim loop, now that nothing runs."""
        if self.burst.exits_when_idle:
            self.burst.reset_idle_timer()
            self.mechanism.hint()

    def _plan_claim(self, claimed_count: int = 0) -> ClaimPlan | None:
        """Plan the next claim, leaving slots for ``claimed_count`` deliveries that are about to start.

        Return None if the worker has no room, or while unrecorded outcomes are backing up.
        """
        if self.is_recycling:
            return None
        if not self._heartbeat.healthy:
            return None  # extend leases first, or the claim could revoke their concurrency permits
        outcome_writer, starting_count = self._outcome_writer, self._prefetcher.count + claimed_count
        # A delivery that must run alone is claimed by itself, once the other attempts have ended.
        if self._exclusive_attempts.is_active:
            # An attempt that is stuck or has lost its lease may run for ever.
            stuck = self._slots.stuck.entries
            active_count = starting_count + sum(
                not (entry.lost or entry.is_stalled or entry in stuck) for entry in self._slots.running.values()
            )
            if self._exclusive_attempts.stays_reserved(active_count):
                routes = self._planner.routes()
                can_claim = active_count == 0 and self._slots.free > 0 and not outcome_writer.backlog and routes
                return ClaimPlan(1, routes) if can_claim else None
        if self.is_isolated_child and outcome_writer.backlog:
            return None  # a crash in the next attempt must not lose the previous outcome
        if outcome_writer.backlog > 2 * (self._unfitted_slots + self._prefetcher.target) or not outcome_writer.healthy:
            return None
        return self._planner.plan(starting_count)

    async def _stays_full(self) -> bool:
        """Wait briefly for a free slot. Return True if none was freed and nothing else prevents claiming.

        True means that slow attempts fill the worker, so the caller may use spare slots for other destinations.
        """
        is_full = self._slots.free <= 0 and self._slots.webhooks is None
        timeout_s = _STUCK_S if is_full else EXIT_POLL_INTERVAL_S if self.is_isolated_child else 0.1
        if self._planner.is_pausing:
            is_full, timeout_s = False, PAUSE_S
        if await self._slots.wait_for_slot(timeout_s):
            return False
        can_claim = self._outcome_writer.healthy and not self._outcome_writer.backlog and self._heartbeat.healthy
        return is_full and can_claim and not (self.is_isolated_child or self._exclusive_attempts.is_active)

    async def _receive(self, plan: ClaimPlan) -> ClaimResult:
        """Claim the planned deliveries. If the ledger has lost this worker, register again and return none."""
        is_isolated = self.is_isolated_child or self._exclusive_attempts.is_next
        if (pools := self._pool_priority) is not None and await pools.discover_first():
            return ClaimResult([], [], more=True)
        if pools is None or is_isolated:
            return await self._claim_planned(plan, is_isolated=is_isolated)
        plan = await pools.narrow(plan)
        return pools.observe(plan, await self._claim_planned(plan, is_isolated=False))

    async def _claim_planned(self, plan: ClaimPlan, *, is_isolated: bool) -> ClaimResult:
        # The demand is the claim's size, split among first attempts, retries and replays.
        lane_demand = LaneDemand(1) if is_isolated else self._lanes.wants(plan.size)
        # Hand leases to the heartbeat as soon as they are granted, because the event loop may be blocked.
        on_granted = partial(self._slots.grant, lease_clock() + self.settings.lease_s)
        worker = self._outcome_writer.worker = self.number
        try:
            claim = await self.mechanism.receive(
                worker,
                plan.routes,
                lane_demand,
                self._lease_us,
                solo=is_isolated,
                without=plan.excluded,
                granted=on_granted,
                prefetch=plan.prefetch,
            )
        except Unregistered:
            await self._registration.renew(worker)
            return ClaimResult([], [], more=True)
        except Exception:
            self._has_unconfirmed_prefetch |= plan.prefetch is not None
            self._prefetcher.pause()
            self._prefetcher.return_all()
            self._slots.discard_unstarted()
            raise
        if claim.refused or not (is_isolated or claim.leases or claim.more):
            self._lanes.refund(lane_demand)
        return claim

    async def reap(self) -> None:
        """Process expired leases and deliveries. This is a maintenance task."""

        def on_reaped(result: ReapResult) -> None:
            self.tally.counts.record_lost(result.lost, result.interrupted)
            if result.expired_leases:
                self.burst.reset_idle_timer()  # reaped deliveries may be due again soon, so restart the linger time
            if result.expired_leases or result.expired_ages:
                self.mechanism.hint()

        await reap(
            self.ledger,
            self._handler_routes,
            self._outcome_writer,
            self._heartbeat.loss_cutoff,
            self.random,
            reaped=on_reaped,
        )

    def needs_report(self) -> bool:
        """Return whether :meth:`report` has anything to do. Thread-safe."""
        return self._slots.busy or self._slots.stuck.long_count > 0 or self.tally.has_activity

    async def report(self) -> None:
        """Write the statistics collected since the last report. This is a maintenance task."""
        stuck = self._slots.stuck
        stuck.scan(self._slots.running.values(), lease_clock())
        if stuck.long_count and self.settings._overflow_slots:
            self._planner.new_room.set()
        worker_report = self.tally.drain_report()
        if worker_report is not None:
            await self.ledger.report(self.number, worker_report, self.settings.breaker)

    def keep_leftover_leases(self, open_ledger: Callable[[], Ledger]) -> None:
        """Keep the leases of the threads that are still running after :meth:`run` has ended."""
        limit_s = max(self.max_handler_s, DEFAULT_BLOCK_LIMIT_S)
        keep_leases(self._slots.abandoned, open_ledger, self.number, self.settings.lease_s, limit_s)

    async def _shut_down(self, tasks: set[asyncio.Task[None]], drain_deadline: float, *, recorded: bool) -> None:
        """Stop the remaining tasks, and mark the worker as stopped if all outcomes are ``recorded``.

        Wait only briefly for an unresponsive ledger.
        """
        loop = asyncio.get_running_loop()
        final_deadline = max(drain_deadline + FINAL_FLUSH_TIMEOUT_S, loop.time() + SHORT_TIMEOUT_S)
        remaining_s = final_deadline - loop.time()

        async def retire() -> None:
            await asyncio.gather(
                asyncio.wait(tasks, timeout=remaining_s), to_daemon_thread(self._heartbeat.stop, remaining_s)
            )
            if recorded:
                with contextlib.suppress(RedriveError, TimeoutError):
                    async with asyncio.timeout_at(final_deadline):
                        await self.report()
                        await self.ledger.retire_worker(self.number)
                        self.retired = True

        # A cancelled job's slow cleanup must not use up the time to retire, or the worker would count as lost.
        await asyncio.gather(self._slots.abandon(remaining_s), retire())

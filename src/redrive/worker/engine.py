"""The worker's main loop: claim deliveries, run them and record their outcomes."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple

from redrive.domain.delivery import AttemptCompletion, Lease
from redrive.domain.handlers import CLEANUP, cleanup_slots, runs_user_code
from redrive.domain.ports import (
    ClaimResult,
    Handler,
    HandlerDefaults,
    LaneDemand,
    Mechanism,
    ReapResult,
    Unregistered,
    WorkLedger,
)
from redrive.errors import LedgerVersion, RedriveError
from redrive.process.threads import to_daemon_thread
from redrive.worker.blocks import Account
from redrive.worker.burst import SOON_S, Burst
from redrive.worker.closer import OutcomeWriter
from redrive.worker.exclusive import ExclusiveAttempts
from redrive.worker.failures import FailureStreak
from redrive.worker.heartbeat import Heartbeat, lease_clock
from redrive.worker.lanes import Lanes
from redrive.worker.loop_watchdog import UNBOUNDED_S, LoopWatchdog
from redrive.worker.maintenance import Maintenance
from redrive.worker.reaper import reap
from redrive.worker.registration import Registration, SyncExtend, unless
from redrive.worker.settings import WorkerSettings
from redrive.worker.slots import Slots

_STUCK_S: Final = 0.25
"""Seconds without a free slot after which spare slots are offered to other destinations."""
_SMALL_CLAIM: Final = 100
"""Size below which a claim is not split, because its fixed cost outweighs the overlap."""
_GATHER_S: Final = 0.002
"""Seconds that short attempts get to finish before the next claim, so that a backlog is claimed in full batches."""
LAST_S: Final = 1.0
"""Seconds allowed after the drain timeout for recording outcomes."""
MOMENT_S: Final = 0.5
_log = logging.getLogger("redrive.worker")


class _PendingClaim(NamedTuple):
    """A claim in flight."""

    claim: asyncio.Task[ClaimResult]
    wanted: int
    """The maximum number of leases requested."""
    spare: bool
    """Whether the claim is for spare slots. If so, a short result does not mean that the queue is empty."""


class Worker:
    """A worker that claims only as many deliveries as it has slots for, so that each can start immediately.

    Args:
        random: Returns a float in [0, 1) for retry jitter.
        sync_extend: Extends leases from the heartbeat thread.
        grants: The retry policy and envelope version for each handler's new jobs.
        sync_check: Raises :class:`~redrive.errors.LedgerVersion` in the heartbeat thread if the schema is incompatible.
        solo: Run only deliveries that need isolation, recording each outcome before starting the next.
        on_solo: Called when a due delivery needs isolation. See :class:`ExclusiveAttempts`.
        account: Groups the leases that one 429 response applies to. Defaults to grouping by destination.
        held_s: Seconds that a handler may block the event loop. Two lease durations later, leases are no longer
            extended.
        dormant: Returns whether the worker is only waiting on a broker, and so needs fewer heartbeats.
        prepare: Called before the worker registers again. See :class:`Registration`.
    """

    def __init__(
        self,
        ledger: WorkLedger,
        mechanism: Mechanism,
        handlers: Mapping[str, Handler],
        *,
        name: str,
        settings: WorkerSettings,
        random: Callable[[], float],
        sync_extend: SyncExtend,
        grants: Sequence[HandlerDefaults] = (),
        sync_check: Callable[[], None] | None = None,
        solo: bool = False,
        on_solo: Callable[[], bool | None] | None = None,
        account: Account | None = None,
        held_s: float = UNBOUNDED_S,
        more: Callable[[], Awaitable[bool]] | None = None,
        dormant: Callable[[], bool] = lambda: False,
        prepare: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        self._ledger = ledger
        self._mechanism = mechanism
        self._settings = settings
        self._random = random
        self._sync_extend = sync_extend
        self._sync_check = sync_check
        self._is_solo_child = solo
        self._solo_turns = ExclusiveAttempts(on_solo, settings.lease_s)
        self._max_handler_s = held_s
        self._dormant = dormant
        self._has_more_work = more
        """A final check for more work before an idle worker exits."""
        self._blocked_claim: ClaimResult | None = None
        """The last claim, if all due work was blocked."""
        self._routes = tuple(
            (handler.name, version) for handler in handlers.values() for version in sorted(handler.envelope_versions)
        )
        has_explicit_spare = settings.spare_slots is not None
        self._spare_routes = tuple(
            route for route in self._routes if has_explicit_spare or not runs_user_code(route[0])
        )
        """Routes that may exceed ``slots``. By default jobs may not, as each may need a pooled connection."""
        self._slots = Slots(
            settings.slots,
            ledger,
            handlers,
            close=self._close,
            emptied=self._on_slots_empty,
            ended=self._on_attempt_ended,
            renew=self._renew,
            random=random,
            account=account,
            spare=0 if solo else settings.spare,
        )
        self.tally = self._slots.tally
        self._stopping = asyncio.Event()
        self._lease_us = int(settings.lease_s * 1e6)
        self._registration = Registration(
            lambda: ledger.register_worker(name, self._routes, grants, settings.slots, settings.app_version),
            self._stopping,
            random,
            prepare,
        )
        self._closer: OutcomeWriter
        self._heartbeat: Heartbeat
        """Both are created after registration, before the first claim."""
        self._fatal_error: BaseException | None = None
        self._claim_task: asyncio.Task[None] | None = None
        self._pending_claim: _PendingClaim | None = None
        self._limits_cleanup = CLEANUP in handlers and len(handlers) > 1
        self._lanes = Lanes(settings.retry_share)
        self.burst = Burst(ledger, self._routes, None)
        self.retired = False
        """Whether all outcomes and the worker's shutdown have been recorded."""

    @property
    def number(self) -> int:
        """The worker's ID in the ledger, or 0 before registration. Newer workers have higher IDs."""
        return self._registration.number

    def stop(self) -> None:
        """Stop claiming, so that :meth:`run` drains and returns. Call this in the event loop's thread."""
        self._stopping.set()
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
        self._closer = OutcomeWriter(
            self._ledger, self.number, self._mechanism.hint, self._random, self._slots.freed.set
        )
        loop = asyncio.get_running_loop()
        self.burst = Burst(self._ledger, self._routes, linger_s)

        def on_version_error(exc: LedgerVersion) -> None:
            with contextlib.suppress(RuntimeError):
                loop.call_soon_threadsafe(self._on_schema_mismatch, exc)

        self._heartbeat = Heartbeat(
            partial(self._registration.extend, self._sync_extend, self._lease_us),
            # Order matters: a lease is added to the closer before it leaves its slot.
            lambda: [*self._slots.held(), *self._closer.kept()],
            self._settings.lease_s,
            self._sync_check,
            on_version_error,
            self._random,
            ledger_time=self._ledger.estimate,
            lives=LoopWatchdog(self._max_handler_s + 2 * self._settings.lease_s, alone=self._is_solo_child).lives,
            dormant=self._dormant,
        )
        self._heartbeat.start()
        closer_task = self._record_outcomes()
        maintenance_task = asyncio.create_task(maintenance.run())
        self._claim_task = asyncio.create_task(self._claim(until_idle))
        drain_deadline = 0.0
        try:
            try:
                await asyncio.wait({self._claim_task})
            finally:
                self.stop()
                drain_deadline = loop.time() + self._settings.drain_s
                # If all tasks in the loop were cancelled, restart the closer for the drain.
                if closer_task.cancelled() or closer_task.cancelling():
                    closer_task = self._record_outcomes()
                await self._drain(closer_task, drain_deadline)
        finally:
            closer_task.cancel()
            maintenance_task.cancel()
            await self._shut_down({closer_task, maintenance_task}, drain_deadline, recorded=not self._closer.backlog)
        if self._fatal_error is not None:
            raise self._fatal_error

    def _record_outcomes(self) -> asyncio.Task[None]:
        def on_closer_done(task: asyncio.Task[None]) -> None:
            if not task.cancelled() and (exc := task.exception()) is not None:
                _log.critical("stopping the worker because it can no longer record outcomes", exc_info=exc)
                self._fatal_error = exc
                self.stop()

        task = asyncio.create_task(self._closer.run())
        task.add_done_callback(on_closer_done)
        return task

    def _on_schema_mismatch(self, exc: LedgerVersion) -> None:
        """Stop the worker because the ledger was migrated to an incompatible schema."""
        if self._stopping.is_set():
            return
        _log.warning("draining and stopping the worker: %s", exc)
        self._fatal_error = exc
        self.stop()

    async def _claim(self, until_idle: bool) -> None:
        """Claim deliveries, start them and wait for more, until stopped or out of work."""
        failures = FailureStreak("claiming", self._random)
        while not self._stopping.is_set():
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
                is_more_due = len(leases) == request.wanted or claimed.more
                if is_more_due:
                    self._prefetch_claim(len(leases))
                self._start_leases(leases)
                if is_more_due and self._pending_claim is None and not request.spare:
                    await self._slots.wait_until_empty(_GATHER_S)
                elif not (is_more_due or request.spare):
                    if not leases and await self._should_exit(claimed, until_idle):
                        return
                    if leases:
                        await asyncio.sleep(0)  # start the handlers before the query for the next due time
                    await self._mechanism.wait(
                        self._claimable_routes(), SOON_S if until_idle else self._poll_timeout_s()
                    )
            except Exception as exc:
                if self._pending_claim is request:
                    self._pending_claim = None
                self._slots.give_back(leases)
                await unless(self._stopping, asyncio.sleep(failures.failed(exc)))
            else:
                failures.worked()

    async def _request_claim(self) -> _PendingClaim | None:
        """Request deliveries for the worker's free slots, or for its spare slots if slow destinations fill the rest.

        If the worker cannot claim yet, wait briefly and return None.
        """
        if count := self._free_capacity():
            return self._send_claim(count, self._claimable_routes())
        if not await self._is_stuck():
            return None
        count, excluded = self._slots.for_others()
        routes = self._routes if self._slots.handlers + count <= self._settings.slots else self._spare_routes
        return self._send_claim(count, self._within_limits(routes), excluded, spare=True) if count else None

    def _claimable_routes(self) -> Sequence[tuple[str, int]]:
        return self._within_limits(self._routes)

    def _within_limits(self, routes: Sequence[tuple[str, int]]) -> Sequence[tuple[str, int]]:
        """Return the ``(handler, envelope version)`` pairs whose handlers may start another attempt on this worker."""
        if self._limits_cleanup and not self._cleanup_capacity():
            routes = tuple(route for route in routes if route[0] != CLEANUP)
        return self._slots.stuck.claimable(routes)

    def _cleanup_capacity(self) -> int:
        """Return how many more sweep partitions can start while leaving slots and threads for other handlers."""
        limit = cleanup_slots(min(self._settings.slots, self._settings.thread_limit))
        return max(0, limit - sum(entry.lease.handler == CLEANUP for entry in self._slots.held()))

    def _prefetch_claim(self, starting_count: int) -> None:
        """Request more deliveries early, so that the request overlaps with running those that were just claimed.

        ``starting_count`` is the number of claimed deliveries that are about to start.
        """
        if self._solo_turns.is_next or self._stopping.is_set():
            return
        if (count := self._free_capacity(starting_count)) >= min(_SMALL_CLAIM, self._settings.slots):
            self._send_claim(count, self._claimable_routes())

    def _send_claim(
        self,
        count: int,
        routes: Sequence[tuple[str, int]],
        excluded: Sequence[tuple[str, str]] = (),
        *,
        spare: bool = False,
    ) -> _PendingClaim:
        if self._limits_cleanup and (capacity := self._cleanup_capacity()):
            count = min(count, capacity)  # the claim could return nothing but partitions
        self._pending_claim = _PendingClaim(asyncio.create_task(self._receive(count, routes, excluded)), count, spare)
        return self._pending_claim

    def _process_claim_result(self, claimed: ClaimResult) -> None:
        self.tally.claimed(claimed)
        self._closer.hint_always = claimed.full
        is_blocked = self._solo_turns.heard(claimed) and not claimed.leases
        self._blocked_claim = claimed if is_blocked else None

    def _start_leases(self, leases: Sequence[Lease]) -> None:
        if self._stopping.is_set():
            self._slots.give_back(leases)
        elif leases:
            self.burst.busy()
            self._slots.start_all(leases)

    async def _should_exit(self, claimed: ClaimResult, until_idle: bool) -> bool:
        """Return whether the worker should exit after an empty claim."""
        return (until_idle and await self._is_idle(claimed)) or await self._is_burst_finished(claimed)

    def _close(self, closing: AttemptCompletion) -> None:
        self._closer.add(closing)

    def _on_attempt_ended(self, lease: Lease) -> None:
        if lease.handler == CLEANUP:
            self._mechanism.hint()  # partitions may have been excluded from the last claim

    def _renew(self) -> None:
        self._heartbeat.renew()

    def _on_slots_empty(self) -> None:
        if self.burst.bounded:
            self.burst.busy()
            self._mechanism.hint()

    def _free_capacity(self, starting_count: int = 0) -> int:
        """Return how many more deliveries to claim, given that ``starting_count`` are about to start.

        The result is at most the free slots, and is 0 while unrecorded outcomes are backing up. A worker with many
        slots claims for half of them, so that the next claim overlaps with running this one.
        """
        if not self._heartbeat.healthy:
            return 0  # extend leases first, or the claim could revoke their concurrency permits
        if self._slots.stuck.entries and not self._claimable_routes():
            return 0
        closer, slots = self._closer, self._settings.slots
        free = self._slots.free - starting_count
        if self._solo_turns.is_on:
            # An attempt that is stuck or has lost its lease may run for ever.
            stuck = self._slots.stuck.entries
            busy = starting_count + sum(not (entry.lost or entry in stuck) for entry in self._slots.running.values())
            if self._solo_turns.goes_on(busy):
                return int(busy == 0 and free > 0 and not closer.backlog)
        if self._is_solo_child and closer.backlog:
            return 0  # a crash in the next attempt must not lose the previous outcome
        if free <= 0 or closer.backlog > 2 * slots or not closer.healthy:
            return 0
        return min(free, max(_SMALL_CLAIM, slots // 2))

    async def _is_stuck(self) -> bool:
        """Wait briefly for a free slot. Return True if none was freed and nothing else prevents claiming."""
        self._slots.freed.clear()
        is_full = self._slots.free <= 0
        try:
            timeout_s = _STUCK_S if is_full else SOON_S if self._is_solo_child else 0.1
            await asyncio.wait_for(self._slots.freed.wait(), timeout_s)
        except TimeoutError:
            can_claim = self._closer.healthy and not self._closer.backlog and self._heartbeat.healthy
            return is_full and can_claim and not (self._is_solo_child or self._solo_turns.is_on)
        return False

    async def _receive(
        self, count: int, routes: Sequence[tuple[str, int]], excluded: Sequence[tuple[str, str]]
    ) -> ClaimResult:
        solo = self._is_solo_child or self._solo_turns.is_next
        wants = LaneDemand(1) if solo else self._lanes.wants(count)
        # Hand leases to the heartbeat as soon as they are granted, because the event loop may be blocked.
        on_granted = partial(self._slots.grant, lease_clock() + self._settings.lease_s)
        worker = self._closer.worker = self.number
        try:
            return await self._mechanism.receive(
                worker, routes, wants, self._lease_us, solo=solo, without=excluded, granted=on_granted
            )
        except Unregistered:
            await self._registration.renew(worker)
            return ClaimResult([], [], more=True)
        except Exception:
            self._slots.forget()
            raise

    def _is_busy(self) -> bool:
        """Return whether the worker has running attempts or unrecorded outcomes to wait for.

        An attempt that is stuck past its timeout counts only for ``drain_s`` seconds after it was detected.
        """
        return not self._slots.all_stuck_since(lease_clock() - self._settings.drain_s) or self._closer.backlog > 0

    async def _is_idle(self, claimed: ClaimResult) -> bool:
        if self._is_busy():
            return False
        stuck = self._slots.stuck.counts()
        # A stuck handler's pending deliveries count only if they can start before it returns.
        if stuck and not claimed.full and await self._ledger.next_due(self._claimable_routes()) is not None:
            return False
        routes = [route for route in self._routes if route[0] not in stuck]
        return not await self._ledger.outstanding(routes) and not await self._check_for_more_work()

    async def _is_burst_finished(self, claimed: ClaimResult) -> bool:
        if self._is_busy():
            self.burst.busy()
            return False
        self.burst.routes = self._claimable_routes()
        # Waiting does not free a concurrency limit that a stuck attempt fills.
        blocked_claim = (
            claimed._replace(look_at=None) if claimed.full and self._slots.stuck.entries else self._blocked_claim
        )
        if not await self.burst.ends(blocked_claim, solo=self._is_solo_child):
            return False
        if await self._check_for_more_work():
            self.burst.go_on()
        return self.burst.spent

    async def _check_for_more_work(self) -> bool:
        return self._has_more_work is not None and await self._has_more_work()

    def _poll_timeout_s(self) -> float:
        """Return the maximum seconds to wait for work. A burst run is woken when its last attempt finishes."""
        if self._slots.busy:
            return self._settings.poll_s
        return self.burst.patience(self._settings.poll_s, closing=self._closer.backlog > 0)

    async def reap(self) -> None:
        """Process expired leases and deliveries. This is a maintenance task."""

        def on_reaped(result: ReapResult) -> None:
            self.tally.counts.lost(result.lost)
            if result.expired_leases:
                self.burst.busy()  # reaped deliveries may be due again soon, so restart the linger time
            if result.expired_leases or result.expired_ages:
                self._mechanism.hint()

        await reap(self._ledger, self._routes, self._closer, self._heartbeat.lost_by, self._random, reaped=on_reaped)

    async def report(self) -> None:
        """Write the statistics collected since the last report. This is a maintenance task."""
        self._slots.stuck.scan(self._slots.running.values(), lease_clock())
        worker_report = self._slots.stuck.add_to(self.tally.take())
        if worker_report is not None:
            await self._ledger.report(self.number, worker_report, self._settings.breaker)

    async def _drain(self, closer_task: asyncio.Task[None], drain_deadline: float) -> None:
        """Wait for running attempts until the deadline. Requeue unstarted deliveries and let other leases expire."""
        loop = asyncio.get_running_loop()
        final_deadline = drain_deadline + LAST_S
        closer = self._closer
        closer.hurry()
        self._slots.withdraw()
        request, self._pending_claim = self._pending_claim, None
        if request is not None:
            await asyncio.wait({request.claim}, timeout=final_deadline - loop.time())
            if request.claim.cancelled():  # all tasks were cancelled, but the ledger may still have granted leases
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout_at(final_deadline):
                        self._slots.give_back(await self._ledger.leftover(self.number))
            elif request.claim.done() and request.claim.exception() is None:
                self._slots.give_back(request.claim.result().leases)
        while not self._slots.all_stuck_since(lease_clock() - self._settings.drain_s) and loop.time() < drain_deadline:
            self._slots.freed.clear()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout_at(drain_deadline):
                    await self._slots.freed.wait()
        if self._slots.running:
            _log.warning("%d attempts exceeded the drain timeout; their leases will expire", len(self._slots.running))
        settled = asyncio.create_task(closer.settled())
        try:
            await asyncio.wait(
                {settled, closer_task}, timeout=final_deadline - loop.time(), return_when=asyncio.FIRST_COMPLETED
            )
        finally:
            settled.cancel()
        if closer.backlog:
            _log.error(
                "%d outcomes could not be stored before shutdown; those deliveries may run again", closer.backlog
            )

    async def _shut_down(self, tasks: set[asyncio.Task[None]], drain_deadline: float, *, recorded: bool) -> None:
        """Stop the remaining tasks, and mark the worker as stopped if all outcomes are ``recorded``.

        Wait only briefly for an unresponsive ledger.
        """
        loop = asyncio.get_running_loop()
        final_deadline = max(drain_deadline + LAST_S, loop.time() + MOMENT_S)
        remaining_s = final_deadline - loop.time()
        await asyncio.gather(
            asyncio.wait(tasks, timeout=remaining_s),
            self._slots.abandon(remaining_s),
            to_daemon_thread(self._heartbeat.stop, remaining_s),
        )
        if recorded:
            with contextlib.suppress(RedriveError, TimeoutError):
                async with asyncio.timeout_at(final_deadline):
                    await self.report()
                    await self._ledger.retire_worker(self.number)
                    self.retired = True

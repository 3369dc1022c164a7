"""The size and scope of a worker's next claim."""

import asyncio
import math
import sys
import time
from collections.abc import Container, Sequence
from typing import Final, NamedTuple

from redrive.domain.delivery import Lease
from redrive.domain.handlers import CLEANUP, WEBHOOK, cleanup_slots, is_http_job, runs_user_code
from redrive.domain.pools import handler_of
from redrive.domain.ports import ClaimResult, Prefetch
from redrive.worker.batch_size import BatchSize
from redrive.worker.overflow import OverflowRoom, overflow_room
from redrive.worker.prefetch import Prefetcher
from redrive.worker.prefork import ProcessSlots
from redrive.worker.settings import WorkerSettings
from redrive.worker.siblings import Siblings
from redrive.worker.slots import Slots
from redrive.worker.webhook_slots import TENANT_WEBHOOKS

SMALL_CLAIM: Final = 100
"""Size below which a claim is not split, because its fixed cost outweighs the overlap."""
_BULK_PAUSE_S: Final = 0.05
"""Seconds between bulk claims while they find nothing behind the backlog."""
_LONG_BULK_PAUSE_S: Final = 0.25
"""The same, while ordinary claims look for webhooks first anyway. Job slots stay idle during a claim for webhooks."""
PAUSE_S: Final = 0.01
"""Seconds to wait for a backlog to free a slot, before a claim looks for other work behind it."""
_SHORT_FROM_S: Final = 0.008
_SHORT_TO_S: Final = 0.1
"""Bounds of the average duration of *short* attempts, which a pause between claims would slow down."""
_FLOWS_PER_SEARCH: Final = 256
"""A lower bound on the flows that the ledger examines before it cuts a claim short."""
_JOBS: Final = ("", "jobs")
_WEBHOOKS: Final = ("", "webhooks")
_ISOLATED: Final = ("", "isolated jobs")
_FORKED: Final = ("", "forked jobs")

Routes = Sequence[tuple[str, int]]


class ClaimPlan(NamedTuple):
    """The arguments of a claim."""

    size: int
    routes: Routes
    excluded: Sequence[tuple[str, str]] = ()
    """The destinations and tenants to skip."""
    omitted: frozenset[tuple[str, str]] = frozenset()
    """Everything that was left out for lack of room: ``excluded``, all jobs, isolated jobs or all webhooks."""
    partial: bool = False
    """Whether work that could start was left out. If so, a short result does not mean that the queue is empty."""
    prefetch: Prefetch | None = None
    """Set if the claim may exceed the free slots."""

    @property
    def omits_jobs(self) -> bool:
        """Whether the worker has no room for some or all jobs."""
        return _JOBS in self.omitted or _FORKED in self.omitted


class ClaimPlanner:
    """Plans claims so that every delivery can start immediately, whichever deliveries the ledger returns.

    One claim normally covers jobs and webhooks, and is no larger than the least room among the job slots and the
    destinations. Those without room are left out. Under a backlog, a claim that was small is followed by a *bulk*
    claim, which also leaves out those with little room, so that they do not slow the rest.

    The exception is a prefetching claim, which the ``prefetch`` setting allows during a backlog of short jobs.
    """

    def __init__(self, slots: Slots, routes: Routes, settings: WorkerSettings, siblings: Siblings | None) -> None:
        """Set up the planning of claims, the queries with which a worker leases due deliveries.

        ``routes`` lists the worker's (handler, payload version) pairs. ``siblings`` reports the load of the other
        worker processes under the same supervisor.
        """
        self._slots = slots
        self._routes = routes
        self._settings = settings
        self._siblings = siblings
        handlers = {handler for handler, _ in routes}
        self._limits_cleanup = CLEANUP in handlers and len(handlers) > 1
        self._isolated_handlers = {
            name for name, job in slots.stuck.jobs.items() if job.isolate
        } - slots.processes.keys()
        self._process_slots = set(slots.processes.values())
        built_in_routes = tuple(route for route in routes if not runs_user_code(route[0]))
        self._spare_routes = built_in_routes if settings.spare_slots is None else routes
        """Routes that may exceed ``slots``. By default jobs may not, as each may need a pooled connection."""
        self._max_size = max(SMALL_CLAIM, settings._unfitted().slots // 2)
        self._batch_size = BatchSize(self._max_size) if settings._has_default_slots else None
        self.prefetcher = Prefetcher(slots, settings.slots)
        """Holds the prefetched jobs. Without the ``prefetch`` setting it observes nothing, so its target stays 0."""
        self._last_plan = ClaimPlan(0, ())
        self._sent_at = 0.0
        self._attempt_s = 0.0
        """A moving average of the duration of attempts."""
        self._was_full = False
        """Whether the last claim was full, meaning that it may have left due work behind."""
        self._last_full_claim_at = 0.0
        self._full_claim_omissions: frozenset[tuple[str, str]] = frozenset()
        """The kinds of work, destinations and tenants that the last full claim omitted for lack of free slots."""
        self._drained_omissions: frozenset[tuple[str, str]] = frozenset()
        self._drained_at = -math.inf
        """When a claim that omitted ``_drained_omissions`` last left nothing behind."""
        self._last_handlers: set[str] = set()
        self._has_one_backlog = False
        """Whether one job handler served the last two claims, so that the round robin tries all others first."""
        self._scanned_flows = 0
        """A lower bound on the per-destination queues (flows) that consecutive empty claims have scanned."""
        self.is_pausing = False
        """Whether :meth:`plan` last chose to wait although there was room."""
        self.new_room = asyncio.Event()
        """Set when something that the last claim omitted may have room now."""

    @property
    def should_pace(self) -> bool:
        """Whether to pause before the next claim, because a failing backlog competes with other tenants."""
        return self._batch_size is not None and self._batch_size.should_pause

    @property
    def should_gather(self) -> bool:
        """Whether to wait a moment for a larger claim, which saves statements but leaves the free slots idle.

        Only short jobs lose by that. Quicker ones finish during the wait, and for longer ones it is negligible.
        """
        return self._slots.in_webhook_slots > 0 or not _SHORT_FROM_S < self._attempt_s < _SHORT_TO_S

    @property
    def is_prefetching(self) -> bool:
        """Whether the next claim may exceed the free slots."""
        if self._slots.processes:  # a job must not be leased before it has a process
            return False
        return self.prefetcher.target > 0 and not self.should_pace and self._sibling_room() > 0

    def routes(self) -> Routes:
        """Return the ``(handler, envelope version)`` pairs whose handlers may start another attempt on this worker."""
        return self._within_limits(self._routes)

    def plan(self, starting_count: int = 0) -> ClaimPlan | None:
        """Plan the next claim, given that ``starting_count`` deliveries are about to start. Return None to wait.

        If a backlog leaves room for only a small claim, try a larger *bulk* claim, which also omits the jobs and
        destinations that have few free slots.
        """
        if self.is_prefetching:
            self.is_pausing = False
            return self._plan_prefetch()
        plan = self._plan(starting_count, bulk=False)
        # If the last full claim has just filled some slots, wait briefly for them before looking for other work.
        self.is_pausing = (
            plan is not None
            and not plan.omitted <= self._full_claim_omissions
            and time.monotonic() < self._last_full_claim_at + PAUSE_S
        )
        if plan is None or self.is_pausing:
            return None
        if (
            self._was_full
            and not self._last_plan.partial
            and plan.size < (self._settings.slots + self._slots.http_only) // 2
        ):
            bulk = self._plan(starting_count, bulk=True)
            if bulk is not None and bulk.size > plan.size and not self._is_drained(bulk):
                return bulk
        return plan

    def plan_spare(self) -> ClaimPlan | None:
        """Plan a claim for the spare slots: extra capacity for other destinations while slow ones fill the worker."""
        count, excluded = self._slots.spare_slot_request()
        # By default, handlers that run application code may not exceed the configured number of slots.
        routes = self._routes if self._slots.handlers + count <= self._settings.slots else self._spare_routes
        routes = [route for route in routes if handler_of(route) not in self._slots.processes]
        size = self._within_cleanup_limit(count)
        plan = ClaimPlan(size, self._within_limits(routes), excluded, partial=True)
        return self._limit_isolated(plan) if size else None

    def sent(self, plan: ClaimPlan) -> None:
        """Record that a claim was sent."""
        self._last_plan, self._sent_at = plan, time.monotonic()
        self.new_room.clear()

    def received(self, claimed: ClaimResult) -> bool:
        """Record the result of the last claim, and return whether more work may be due."""
        is_more_due = len(claimed.leases) == self._last_plan.size or claimed.more
        if self._settings.prefetch:
            self.prefetcher.observe_claim(claimed, self._sent_at, is_more_due=is_more_due)
        if claimed.refused:
            return True
        self._scanned_flows = self._scanned_flows + _FLOWS_PER_SEARCH if claimed.more and not claimed.leases else 0
        if self._scanned_flows > len(self._last_plan.excluded) >= _FLOWS_PER_SEARCH:
            # The ledger scans a limited number of per-destination queues (flows) per claim. With this many excluded
            # destinations, every claim reports that more is due, so stop after one pass over them.
            is_more_due, self._scanned_flows = False, 0
        if is_more_due:
            self._full_claim_omissions, self._last_full_claim_at = self._last_plan.omitted, time.monotonic()
        elif self._last_plan.partial:
            # This claim left out the busiest work and found little else, so do not repeat it immediately.
            self._drained_omissions, self._drained_at = self._last_plan.omitted, time.monotonic()
        handlers = {lease.handler for lease in claimed.leases}
        self._has_one_backlog = len(handlers) == 1 and handlers == self._last_handlers and WEBHOOK not in handlers
        self._last_handlers = handlers
        if self._batch_size is not None:
            self._batch_size.observe(claimed.leases, self._slots.failures, is_backlog=self._was_full and is_more_due)
        self._was_full = is_more_due
        return is_more_due

    def released(self, lease: Lease, duration_s: float = 0.0) -> None:
        """Record that an attempt ended, which may make room for work that the last claim omitted."""
        self._attempt_s += (duration_s - self._attempt_s) / 32
        if omitted := self._last_plan.omitted:
            webhook_scopes = (_WEBHOOKS, (WEBHOOK, lease.destination), (TENANT_WEBHOOKS, lease.tenant))
            if not omitted.isdisjoint(webhook_scopes if lease.handler == WEBHOOK else (_JOBS, _ISOLATED, _FORKED)):
                self.new_room.set()

    def jobs_reopened(self) -> bool:
        """Return whether the last claim left out jobs for lack of capacity, and a job could start now."""
        return _JOBS in self._last_plan.omitted and self._job_capacity() > 0

    def _is_drained(self, plan: ClaimPlan) -> bool:
        """Return whether ``plan`` would probably find nothing, because a recent claim emptied all that it covers."""
        pause_s = _LONG_BULK_PAUSE_S if self._has_one_backlog and plan.omits_jobs else _BULK_PAUSE_S
        return time.monotonic() < self._drained_at + pause_s and plan.omitted >= self._drained_omissions

    def _plan(self, starting_count: int, *, bulk: bool) -> ClaimPlan | None:
        """Size a claim to the free job and webhook slots, omitting a kind that has none. None means wait.

        A ``bulk`` claim stays large by also omitting the jobs and destinations that have few free slots.
        """
        job_capacity = self._job_capacity() - starting_count
        if self._slots.webhooks is None:
            webhook_capacity, excluded = self._slots.free - starting_count, list[tuple[str, str]]()
        else:
            webhook_capacity, excluded = self._slots.webhooks.room(bulk=bulk)
        routes, omitted = self.routes(), set(excluded)
        size_limits = [self._size_limit()]
        if job_capacity > (webhook_capacity // 2 if bulk else 0):
            size_limits.append(job_capacity)
        elif not (bulk or starting_count) and (overflow := self._overflow_room()):
            size_limits.append(self._within_cleanup_limit(overflow.size))
            routes = [route for route in routes if handler_of(route) not in overflow.excluded_handlers]
            excluded += overflow.excluded_tenants
            omitted.add(_JOBS)
        elif not bulk and (http_capacity := self._http_capacity(routes) - starting_count) > 0:
            size_limits.append(http_capacity)
            routes = [route for route in routes if not runs_user_code(route[0])]
            omitted.add(_JOBS)
        else:
            routes = [route for route in routes if route[0] == WEBHOOK]
            omitted.add(_JOBS)
        if webhook_capacity > 0:
            size_limits.append(webhook_capacity)
        else:
            routes = [route for route in routes if route[0] != WEBHOOK]
            omitted.add(_WEBHOOKS)
        if self._slots.processes:
            usable_room = self._process_room(starting_count, min(size_limits) // 2 if bulk else 0)
            routes = self._with_forked_routes(routes, usable_room.keys())
            size_limits += usable_room.values()
            if len(usable_room) < len(self._process_slots):
                omitted.add(_FORKED)
        if not routes and (omitted or self._slots.stuck.entries):
            return None
        size = min(size_limits) if _JOBS in omitted else self._within_cleanup_limit(min(size_limits))
        return self._limit_isolated(ClaimPlan(size, routes, excluded, frozenset(omitted), partial=bulk))

    def _process_room(self, starting_count: int, minimum: int) -> dict[ProcessSlots, int]:
        """Return how many jobs each set of forked processes can start, if that exceeds ``minimum``."""
        sibling_room = self._sibling_room()
        rooms = {slots: min(slots.count - slots.used, sibling_room) - starting_count for slots in self._process_slots}
        return {slots: room for slots, room in rooms.items() if room > minimum}

    def _with_forked_routes(self, routes: Routes, usable: Container[ProcessSlots]) -> Routes:
        """Return ``routes`` with exactly those forked handlers whose processes are ``usable``."""
        processes, planned = self._slots.processes, set(routes)
        return [
            route
            for route in self.routes()
            if (route in planned if (slots := processes.get(handler_of(route))) is None else slots in usable)
        ]

    def _plan_prefetch(self) -> ClaimPlan | None:
        """Plan a claim that fills the free slots and replenishes the prefetched jobs. None means wait."""
        size = min(self.prefetcher.claim_size(), self._size_limit(), self._sibling_room())
        if size <= 0:
            return None
        if self._slots.webhooks is None:
            return self._limit_isolated(ClaimPlan(size, self.routes(), prefetch=Prefetch()))
        room, excluded = self._slots.webhooks.room(bulk=False)
        routes = [route for route in self.routes() if route[0] != WEBHOOK or room > 0]
        omitted = frozenset(excluded if room > 0 else [_WEBHOOKS])
        return self._limit_isolated(ClaimPlan(size, routes, excluded, omitted, prefetch=Prefetch(room)))

    def _limit_isolated(self, plan: ClaimPlan) -> ClaimPlan | None:
        """Keep the jobs that wait for a child process (``isolate=True``) from filling the slots. None means wait.

        While one waits, claims omit all of them. Otherwise a claim could return nothing else, so it is for half of the
        free slots. It is larger only if the last claim found a backlog of other work, and no isolated job.
        """
        isolated = self._isolated_handlers
        if not isolated or isolated.isdisjoint(map(handler_of, plan.routes)):
            return plan
        attempts = (entry for entry in self._slots.held_leases() if entry.lease.handler in isolated)
        # A long attempt without a child is still in its confirm function, which could hang.
        if any(entry.stop_child is None and not entry.is_long for entry in attempts):
            routes = [route for route in plan.routes if handler_of(route) not in isolated]
            return plan._replace(routes=routes, omitted=plan.omitted | {_ISOLATED}) if routes else None
        found_none = self._last_plan.omitted.isdisjoint((_JOBS, _ISOLATED)) and isolated.isdisjoint(self._last_handlers)
        limit = self._settings.slots * 3 // 4 if self._was_full and found_none else self._slots.free // 2
        return plan._replace(size=min(plan.size, max(1, limit)))

    def _size_limit(self) -> int:
        return self._max_size if self._batch_size is None else self._batch_size.limit

    def _overflow_room(self) -> OverflowRoom | None:
        """Return the room for other jobs, if long attempts fill the regular slots and an overflow slot is free."""
        slots, settings = self._slots, self._settings
        if not (slots.stuck.long_count and settings._overflow_slots) or slots.free > 0:
            return None
        jobs = (
            entry
            for entry in slots.running.values()
            if entry.lease.handler != WEBHOOK
            and entry not in slots.stuck.entries
            and entry.lease.handler not in slots.processes
            and not (slots.http_only and is_http_job(entry.lease.handler))
        )
        room = overflow_room(
            jobs, settings.slots, settings._overflow_slots, sorted({*map(handler_of, self.routes())} - {WEBHOOK})
        )
        return room if room.size > 0 else None

    def _job_capacity(self) -> int:
        """Return how many jobs can start: the free slots, or fewer if other worker processes are less busy."""
        return min(self._slots.free, self._sibling_room())

    def _http_capacity(self, routes: Routes) -> int:
        """Return how many HTTP jobs on ``routes`` can start outside the regular slots."""
        free = self._slots.free_http_only
        return min(free, self._sibling_room()) if free and any(is_http_job(name) for name, _ in routes) else 0

    def _sibling_room(self) -> int:
        """Return how many jobs this process may claim before it must leave them to less busy ones."""
        return sys.maxsize if self._siblings is None else self._siblings.room(self._slots.jobs + self.prefetcher.count)

    def _within_limits(self, routes: Routes) -> Routes:
        """Drop the handlers (``routes``) that are at their limit of cleanup slots or stuck attempts."""
        if self._limits_cleanup and not self._cleanup_capacity():
            routes = tuple(route for route in routes if route[0] != CLEANUP)
        return self._slots.stuck.claimable(routes)

    def _within_cleanup_limit(self, count: int) -> int:
        """Cap a claim's size at the slots left for cleanup jobs, because it could return nothing but those.

        If none is left, no cap is needed, because :meth:`_within_limits` excludes cleanup jobs from the claim.
        """
        return min(count, self._cleanup_capacity() or count) if self._limits_cleanup else count

    def _cleanup_capacity(self) -> int:
        """Return how many more sweep partitions can start while leaving slots and threads for other handlers."""
        limit = cleanup_slots(min(self._settings.slots, self._settings._thread_limit))
        return max(0, limit - sum(entry.lease.handler == CLEANUP for entry in self._slots.held_leases()))

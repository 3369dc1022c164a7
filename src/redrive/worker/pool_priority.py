"""Priority across the handlers of a pool, without letting one tenant's priority starve other tenants.

An ordinary claim lists a pool's routes by priority, which is enough while the worker keeps up. When a pool has a
backlog at several priorities, its worker instead repeats a cycle of narrower claims:

1. The pool's highest priority with due jobs, then the next one if that claim was not full.
2. One of the pool's lower priorities, excluding the tenants that have a job at a higher one.
3. Everything else, with one claim for each handler or other pool that has due deliveries.
"""

import asyncio
import contextlib
import enum
import math
import time
from collections import deque
from collections.abc import Sequence
from typing import Final, NamedTuple

from redrive.domain.limits import Gate, GateKind
from redrive.domain.pools import Route, handler_of, level_of
from redrive.domain.ports import ClaimResult
from redrive.errors import LedgerError
from redrive.ledger.stats import throttled
from redrive.ledger.tables import pools
from redrive.ledger.tx import Tx
from redrive.process.threads import to_daemon_thread
from redrive.worker.claim_planner import ClaimPlan
from redrive.worker.pool_routes import PoolRoutes

MAX_OUTRANKING_TENANTS: Final = 100
"""With more tenants than this at the higher priorities, no one of them is starving the rest, and step 2 is omitted."""
_RECHECK_S: Final = 0.05
"""Seconds before a query that found no need for narrower claims is repeated."""
_OVERLAP_S: Final = 0.05
"""Seconds for which claims can use a survey after the next one is due, instead of waiting for that one."""


class _Step(enum.Enum):
    HIGHEST = enum.auto()
    OTHER_TENANTS = enum.auto()
    OTHER_WORK = enum.auto()


class _Turn(NamedTuple):
    step: _Step
    pool: str = ""
    priority: int = 0


class _RouteSurvey:
    """The routes that have due jobs. While claims are frequent, it is refreshed alongside them."""

    def __init__(self, routes: PoolRoutes) -> None:
        self._routes = routes
        self._due: set[Route] = set()
        self._read_at = -math.inf
        self._reading: asyncio.Task[tuple[list[pools.WaitingRoute], float]] | None = None

    async def due_routes(self, interval_s: float) -> set[Route]:
        """Return the latest result. Refresh it after ``interval_s`` seconds, and wait for that after ``_OVERLAP_S``."""
        if self._reading is not None and self._reading.done():
            with contextlib.suppress(LedgerError):  # it may be from a past outage; a current one is raised below
                await self._collect()
        age_s = time.monotonic() - self._read_at
        if age_s >= interval_s and self._reading is None:
            self._reading = asyncio.create_task(to_daemon_thread(self._read))
            # If the backlog ends first, the result is never collected, and a failure need not be logged.
            self._reading.add_done_callback(lambda task: task.cancelled() or task.exception())
        if age_s >= interval_s + _OVERLAP_S:
            await self._collect()
        return self._due

    def _read(self) -> tuple[list[pools.WaitingRoute], float]:
        ledger = self._routes.ledger
        now = ledger.estimate()
        return ledger.read_sync(lambda tx: pools.waiting_routes(tx, now)), time.monotonic()

    async def _collect(self) -> None:
        reading, self._reading = self._reading, None
        assert reading is not None
        waiting, read_at = await reading
        await self._routes.prepare_and_learn(waiting)
        self._due, self._read_at = {entry.route for entry in waiting if entry.is_due}, read_at


class PoolPriority:
    """Narrows a worker's claims while one of its pools has a backlog at several priorities."""

    def __init__(self, routes: PoolRoutes) -> None:
        self._routes = routes
        self._ledger = routes.ledger
        self._has_discovered = False
        self._has_backlog = True
        """Whether the last ordinary claim may have left jobs behind in a named pool."""
        self._turns: deque[_Turn] = deque()
        """The rest of the current cycle."""
        self._turn: _Turn | None = None
        """The turn of the claim in flight, or None if it is an ordinary claim."""
        self._due: dict[str, dict[int, list[Route]]] = {}
        """The due routes of the current cycle's pools, by pool and priority."""
        self._may_start_cycle = True
        """False after a cycle without a full claim. An ordinary claim then finds out how long the worker can wait."""
        self._survey = _RouteSurvey(routes)
        self._next_lower: dict[str, int] = {}
        """Each pool's position in the rotation over its lower priorities."""
        self._tenant_check_at: dict[_Turn, float] = {}

    async def discover_first(self) -> bool:
        """Look for pools before the worker's first claim, and return whether that changed its routes."""
        has_changed = not self._has_discovered and await self._routes.discover()
        self._has_discovered = True
        return has_changed

    async def narrow(self, plan: ClaimPlan) -> ClaimPlan:
        """Return the part of ``plan`` whose turn it is."""
        self._turn = None
        if not (self._has_backlog and self._includes_a_pool(plan)):
            return plan
        while self._turns or await self._start_cycle(plan.routes):
            turn = self._turns.popleft()
            if (narrowed := await self._plan_turn(turn, plan)).routes:
                self._turn = turn
                return narrowed
        return plan

    def observe(self, plan: ClaimPlan, claimed: ClaimResult) -> ClaimResult:
        """Record the result of a plan from :meth:`narrow`. A narrowed claim always reports that more may be due."""
        turn, is_full = self._turn, len(claimed.leases) >= plan.size
        if claimed.refused:
            self._turns.extendleft([] if turn is None else [turn])
            return claimed
        if turn is None:
            if self._includes_a_pool(plan):
                self._has_backlog = is_full and any(lease.options and not lease.event_id for lease in claimed.leases)
                self._may_start_cycle = True
            return claimed
        self._may_start_cycle |= is_full
        if turn.step is _Step.HIGHEST and not is_full:
            if lower := [priority for priority in self._due[turn.pool] if priority > turn.priority]:
                self._turns.appendleft(turn._replace(priority=min(lower)))
        elif turn.step is _Step.OTHER_TENANTS and not claimed.leases:
            self._tenant_check_at[turn] = time.monotonic() + _RECHECK_S
        elif turn.step is _Step.OTHER_WORK and not is_full:
            self._turns.clear()
        return claimed._replace(more=True)

    def _includes_a_pool(self, plan: ClaimPlan) -> bool:
        return self._routes.has_named_pools and any(map(level_of, plan.routes))

    async def _start_cycle(self, routes: Sequence[Route]) -> bool:
        """Plan a cycle if a pool has due jobs at several priorities, and return whether there is one."""
        if not self._may_start_cycle:
            return False
        due_routes = await self._survey.due_routes(0.0 if self._due else _RECHECK_S)
        due: dict[str, dict[int, list[Route]]] = {}
        other_turns = 0
        for route in due_routes.intersection(routes):
            if (level := level_of(route)) is None:
                other_turns += 1
            else:
                due.setdefault(level.pool, {}).setdefault(level.priority, []).append(route)
        self._due = {pool: levels for pool, levels in due.items() if len(levels) > 1}
        if not self._due:
            return False
        self._may_start_cycle = False
        for pool, levels in self._due.items():
            highest, *lower = sorted(levels)
            position = self._next_lower[pool] = (self._next_lower.get(pool, -1) + 1) % len(lower)
            self._turns += (_Turn(_Step.HIGHEST, pool, highest), _Turn(_Step.OTHER_TENANTS, pool, lower[position]))
        self._turns += [_Turn(_Step.OTHER_WORK)] * (other_turns + len(due) - len(self._due))
        return True

    async def _plan_turn(self, turn: _Turn, plan: ClaimPlan) -> ClaimPlan:
        """Narrow ``plan`` to one turn. The result has no routes if the turn is not needed."""
        levels = [(route, level_of(route)) for route in plan.routes]
        if turn.step is _Step.OTHER_WORK:
            return plan._replace(routes=[route for route, level in levels if not level or level.pool not in self._due])
        priorities = {route: level.priority for route, level in levels if level and level.pool == turn.pool}
        if turn.step is _Step.HIGHEST:
            routes = [route for route in priorities if priorities[route] <= turn.priority]
            return ClaimPlan(plan.size, routes, prefetch=plan.prefetch)
        if time.monotonic() < self._tenant_check_at.get(turn, 0.0):
            return plan._replace(routes=())
        higher = [route for route in priorities if priorities[route] < turn.priority]
        routes = [route for route in self._due[turn.pool][turn.priority] if route in priorities]
        now = self._ledger.estimate()
        tenants = await to_daemon_thread(
            self._ledger.read_sync, lambda tx: _outranking_tenants(tx, now, higher, routes)
        )
        if not tenants:
            self._tenant_check_at[turn] = time.monotonic() + _RECHECK_S
            return plan._replace(routes=())
        excluded = [(f"{handler}/tenant", tenant) for handler in set(map(handler_of, routes)) for tenant in tenants]
        return ClaimPlan(plan.size, routes, excluded, prefetch=plan.prefetch)


def _outranking_tenants(tx: Tx, now: int, higher: Sequence[Route], lower: Sequence[Route]) -> set[str]:
    """Return the tenants with jobs on the ``higher`` routes, or none if no other tenant waits on the ``lower`` ones."""
    blocked = throttled.reopening_times(tx, now, {Gate(GateKind.HANDLER, handler_of(route)) for route in higher})
    runnable = [route for route in higher if Gate(GateKind.HANDLER, handler_of(route)) not in blocked]
    tenants = pools.ready_tenants(tx, runnable, MAX_OUTRANKING_TENANTS + 1)
    if len(tenants) > MAX_OUTRANKING_TENANTS or pools.ready_tenants(tx, lower, len(tenants) + 1) <= tenants:
        return set()
    return tenants

"""The routes that a worker claims from, given its pools."""

import math
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Final

from redrive.domain.handlers import WEBHOOK, executor_of, is_http_job
from redrive.domain.pools import DEFAULT_POOL, PRIORITIES, Route, is_django_queue, level_of, route_name, serves
from redrive.ledger.base import Ledger
from redrive.ledger.limits.service_limits import limit_new_types
from redrive.ledger.tables import pools
from redrive.ledger.tables.pools import WaitingRoute
from redrive.process.threads import to_daemon_thread

DISCOVERY_INTERVAL_S: Final = 1.0
_FORGET_AFTER_S: Final = 3600.0
"""Seconds without a waiting job after which a worker stops asking for a route that it had discovered."""
_MAX_FULLY_DECLARED: Final = 50
"""With more Django tasks than this, listing every priority of each would slow all claims."""


class PoolRoutes:
    """A worker's routes. Any call can name a pool or a new type of HTTP job, so those are discovered in the ledger.

    Args:
        handler_routes: The (handler, envelope version) pairs that the worker can run.
        declared: The pool of each handler that has one.
        selected: The worker's pools, or nothing for all of them.
        usual_priorities: The declared priority of each Django task. Its other priorities may have to be discovered.
    """

    def __init__(
        self,
        ledger: Ledger,
        handler_routes: Sequence[Route],
        declared: Mapping[str, str],
        selected: Collection[str],
        usual_priorities: Mapping[str, int] | None = None,
    ) -> None:
        self.ledger = ledger
        self._handler_routes = frozenset(handler_routes)
        self._selected = selected
        self._django_queues = {handler for handler, _ in handler_routes if is_django_queue(handler)}
        is_large = usual_priorities is not None and len(usual_priorities) > _MAX_FULLY_DECLARED
        self._usual_priorities = usual_priorities if usual_priorities and is_large else {}
        self._default_routes = list(handler_routes) if serves(selected, None) else []
        self._declared = {route: declared[route[0]] for route in handler_routes if route[0] in declared}
        self._last_seen: dict[tuple[Route, str | None], float] = {}
        """When jobs last waited on each discovered route, by handler route and pool. HTTP jobs have no pool."""
        self.routes = self._build()
        """The routes to claim from. This list is updated in place."""

    @property
    def has_named_pools(self) -> bool:
        """Whether any route belongs to a named pool. Those routes come last."""
        return bool(self.routes) and level_of(self.routes[-1]) is not None

    async def discover(self, on_change: Callable[[], None] = lambda: None) -> bool:
        """Look for jobs on other routes, and return whether :attr:`routes` changed."""
        if has_changed := await self.prepare_and_learn(await to_daemon_thread(self.read_waiting)):
            on_change()
        return has_changed

    def read_waiting(self) -> Sequence[WaitingRoute]:
        """Return the waiting routes, or nothing if this worker has none to discover. Blocks."""
        if not self.ledger.peek_sync(pools.has_undeclared_routes):
            return ()
        return self.ledger.read_sync(lambda tx: pools.waiting_routes(tx, 0))

    async def prepare_and_learn(self, waiting: Sequence[WaitingRoute]) -> bool:
        """Call :meth:`learn` once each new type of HTTP job has its concurrency limit, so that no claim exceeds it."""
        routes = {(route.handler, route.envelope_version) for route in waiting if is_http_job(route.handler)}
        if any((WEBHOOK, version) in self._handler_routes for _, version in routes.difference(self.routes)):
            await to_daemon_thread(limit_new_types, self.ledger)
        return self.learn(waiting)

    def learn(self, waiting: Iterable[WaitingRoute]) -> bool:
        """Add the ``waiting`` routes that this worker can run, and return whether any route changed."""
        now, known = time.monotonic(), set(self._last_seen)
        for _, handler, version, pool, priority, _ in waiting:
            route, can_run = (handler, version), (executor_of(handler), version) in self._handler_routes
            is_usual = (pool, priority) == (self._declared.get(route), self._usual_priorities.get(handler))
            if can_run and (pool is not None or is_http_job(handler)) and not is_usual:
                self._last_seen[route, pool] = math.inf if is_django_queue(pool) else now  # Django's are few
        self._last_seen = {key: at for key, at in self._last_seen.items() if now - at < _FORGET_AFTER_S}
        if known == self._last_seen.keys() or (routes := self._build()) == self.routes:
            return False
        self.routes[:] = routes
        return True

    def _build(self) -> list[Route]:
        http_routes = [route for route, pool in self._last_seen if pool is None]
        pool_routes = [
            (route_name(handler, pool, priority), version)
            for (handler, version), pool in dict.fromkeys([*self._declared.items(), *self._last_seen])
            if pool not in (None, DEFAULT_POOL) and serves(self._selected, pool, self._django_queues)
            for priority in PRIORITIES
            if ((handler, version), pool) in self._last_seen or self._usual_priorities.get(handler) in (None, priority)
        ]
        return self._default_routes + http_routes + pool_routes

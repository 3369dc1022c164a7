"""Jobs' stored options, the routes of named pools, and the pools that workers run."""

import json
from collections.abc import Iterable
from typing import NamedTuple

from redrive.domain.delivery import NewDelivery
from redrive.domain.handlers import ALERT, executor_of
from redrive.domain.identity import compute_route_id
from redrive.domain.job_options import encode_options
from redrive.domain.limits import Gate, GateKind
from redrive.domain.pools import (
    DEFAULT_POOL,
    Route,
    handler_names,
    is_django_queue,
    route_name,
    serves,
    time_in_django_key,
)
from redrive.ledger.statements import ALL_ROWS, prefer_index_scans, sql
from redrive.ledger.tables.workers import live_workers
from redrive.ledger.tx import Tx, int_array


class WaitingRoute(NamedTuple):
    """A route with waiting deliveries. ``pool`` is None for the default pool, whose routes mix all priorities."""

    route_id: int
    handler: str
    envelope_version: int
    pool: str | None
    priority: int
    is_due: bool

    @property
    def route(self) -> Route:
        """The route as a worker claims it."""
        return route_name(self.handler, self.pool, self.priority), self.envelope_version


def options_row(item: NewDelivery) -> tuple[str | None, str] | None:
    """Return the ``pool`` and ``options`` columns of a new job, or None if it has no options."""
    if item.options is None:
        return None
    enqueued_at = time_in_django_key(item.key_text) if is_django_queue(item.pool) else None
    return item.pool, encode_options(item.options, item.priority, enqueued_at)


def stored_options(tx: Tx, seq: int) -> str | None:
    """Return a job's encoded options, or None if it has none."""
    return next((options for (options,) in tx.rows(sql("job_options_find"), (seq,))), None)


def expiry_time(tx: Tx, seq: int) -> int | None:
    """Return when a job expires, or None if it has no ``expires``, has started or has ended."""
    return next((expires_at for expires_at, _ in tx.rows(sql("job_expiry"), (seq,))), None)


def pool_of(tx: Tx, seq: int) -> str | None:
    """Return a job's pool, or None for the default pool."""
    return next((pool for (pool,) in tx.rows(sql("job_pool"), (seq,))), None)


def any_options(tx: Tx) -> bool:
    """Return whether any job has options. If none has, there are no named pools."""
    return bool(tx.rows(sql("job_options_used"))[0][0])


def has_undeclared_routes(tx: Tx) -> bool:
    """Return whether deliveries may wait in named pools or as HTTP jobs, whose routes workers must discover."""
    return bool(tx.rows(sql("has_undeclared_routes"))[0][0])


def waiting_routes(tx: Tx, now: int) -> list[WaitingRoute]:
    """Return the routes of all pools that have waiting deliveries, except those whose deliveries are all held."""
    prefer_index_scans(tx, sort=False)
    return list(map(WaitingRoute._make, tx.rows(sql("pool_waiting_routes"), (now, ALL_ROWS))))


def django_queue_routes(tx: Tx, scopes: Iterable[Gate]) -> list[WaitingRoute]:
    """Return the waiting routes of the Django queues among ``scopes``. Without such a scope, there is no query."""
    queues = {scope.name for scope in scopes if scope.kind is GateKind.HANDLER and is_django_queue(scope.name)}
    return [route for route in waiting_routes(tx, 0) if route.pool in queues] if queues else []


def pool_route_ids(tx: Tx, handler: str) -> set[int]:
    """Return the IDs of the routes through which a handler's jobs wait in named pools, even if all are held."""
    if tx.dialect == "postgres":
        return {route_id for (route_id,) in tx.rows(sql("pool_handler_routes"), (handler,))}
    route_ids = tx.rows(sql("waiting_routes")) if any_options(tx) else ()
    return {
        route_id
        for (route_id,) in route_ids
        for name, pool in tx.rows(sql("pool_route_handler"), (route_id,))
        if handler in handler_names(name, pool)
    }


def ready_tenants(tx: Tx, routes: Iterable[Route], limit: int) -> set[str]:
    """Return the tenants with ready deliveries on these routes. With ``limit`` or more, some may be missing."""
    route_ids = int_array(tx, [compute_route_id(*route) for route in routes])
    return {tenant for (tenant,) in tx.rows(sql("pool_tenants"), (route_ids, limit))}


def parse_worker_pools(text: str | None) -> tuple[str, ...]:
    """Parse a worker's ``pools`` column. An empty result means all pools."""
    return (DEFAULT_POOL,) if text is None else tuple(json.loads(text))


class _WorkerSelection(NamedTuple):
    routes: set[Route]
    pools: tuple[str, ...]
    django_queues: set[str]

    @classmethod
    def parse(cls, routes_json: str, pools_json: str | None) -> _WorkerSelection:
        routes = {(handler, version) for handler, version in json.loads(routes_json)}
        return cls(routes, parse_worker_pools(pools_json), {name for name, _ in routes if is_django_queue(name)})

    def serves(self, pool: str | None) -> bool:
        return serves(self.pools, pool, self.django_queues)


class Coverage:
    """The handlers and pools that live workers run."""

    def __init__(self, tx: Tx, now: int) -> None:
        selections = {(worker.routes_json, worker.pools_json) for worker in live_workers(tx, now)}
        self._workers = [_WorkerSelection.parse(*selection) for selection in selections]

    @property
    def has_workers(self) -> bool:
        """Whether any worker is live."""
        return bool(self._workers)

    def routes_in(self, pool: str | None) -> set[Route]:
        """Return the handlers and envelope versions that live workers run in a pool. None is the default pool."""
        return {route for worker in self._workers if worker.serves(pool) for route in worker.routes}

    def runs(self, handler: str, envelope_version: int, pool: str | None) -> bool:
        """Return whether a live worker runs such a delivery."""
        route = executor_of(handler), envelope_version
        return any(route in worker.routes and worker.serves(pool) for worker in self._workers)

    def unserved_pool(self, handler: str, envelope_version: int, pool: str | None) -> str | None:
        """Return the pool that needs a worker for such a job, or None if there is one or the pool is not the problem.

        The default pool is returned only if workers run other pools instead of it.
        """
        capable = [worker for worker in self._workers if (executor_of(handler), envelope_version) in worker.routes]
        if handler == ALERT or any(worker.serves(pool) for worker in capable):
            return None
        if pool is None and self._workers and not any(worker.serves(None) for worker in self._workers):
            return DEFAULT_POOL
        if is_django_queue(pool) and (not self._workers or any(worker.serves(pool) for worker in self._workers)):
            return None  # the task was not imported, or there is no worker at all
        return pool or (DEFAULT_POOL if capable else None)


def served_route_ids(tx: Tx, now: int) -> set[int]:
    """Return the IDs of the routes that live workers claim from. Undeclared ones must have waiting deliveries."""
    coverage = Coverage(tx, now)
    waiting = waiting_routes(tx, now) if has_undeclared_routes(tx) else ()
    return {compute_route_id(*route) for route in coverage.routes_in(None)} | {
        route.route_id for route in waiting if coverage.runs(route.handler, route.envelope_version, route.pool)
    }


def unserved_pools(tx: Tx, now: int) -> dict[int, str]:
    """Return the pool of each route whose waiting deliveries have no worker in that pool, by route ID."""
    coverage = Coverage(tx, now)
    return {
        route.route_id: pool
        for route in waiting_routes(tx, now)
        if (pool := coverage.unserved_pool(route.handler, route.envelope_version, route.pool))
    }

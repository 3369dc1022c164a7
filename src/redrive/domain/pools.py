"""Named pools, and the routes through which workers claim their jobs.

A job in the default pool has its handler's route, as does every webhook. A job in a named pool has a route for its
handler, pool and priority, named like ``reports.build@reports/2``. No handler can have such a name, so only a worker
that asks for the route can claim the job, and the order of the routes gives priority across handlers.
"""

from __future__ import annotations

from collections.abc import Collection
from functools import lru_cache
from typing import Final, NamedTuple

from redrive.domain.values import check_slug

DEFAULT_POOL: Final = "default"
"""The pool of webhooks, and of jobs that name no pool."""
PRIORITIES: Final = range(4)
MAX_POOL_NAME: Final = 64
_SEPARATOR: Final = "@"

Route = tuple[str, int]
"""A route name and an envelope version."""


class PoolLevel(NamedTuple):
    """One priority of a named pool."""

    pool: str
    priority: int


def check_pool(name: object, param: str = "pool") -> str:
    """Validate a pool's name, or raise :class:`InvalidInput`."""
    return check_slug(name, param, max_length=MAX_POOL_NAME)


def serves(selected: Collection[str], pool: str | None) -> bool:
    """Return whether a worker with the ``selected`` pools runs a pool's jobs. An empty selection means all pools."""
    return not selected or (pool or DEFAULT_POOL) in selected


def route_name(handler: str, pool: str | None, priority: int) -> str:
    """Return the name of a job's route. ``pool`` is None for the default pool."""
    return handler if pool is None else f"{handler}{_SEPARATOR}{pool}/{priority}"


def handler_of(route: Route) -> str:
    """Return the handler that runs a route's deliveries."""
    return route[0].partition(_SEPARATOR)[0]


@lru_cache(maxsize=16_384)
def level_of(route: Route) -> PoolLevel | None:
    """Return a route's pool and priority, or None if it belongs to the default pool."""
    pool, _, priority = route[0].partition(_SEPARATOR)[2].partition("/")
    return PoolLevel(pool, int(priority)) if pool else None

"""Named pools, and the routes through which workers claim their jobs.

A job in the default pool has its handler's route, as does every webhook. A job in a named pool has a route for its
handler, pool and priority, named like ``reports.build@reports/2``. No handler can have such a name, so only a worker
that asks for the route can claim the job, and the order of the routes gives priority across handlers.

Each of Django's task queues is a pool named ``django.QUEUE``, which is also the handler that earlier releases gave all
of the queue's tasks. Wherever that name is used as a handler's, it therefore includes the jobs of the pool.
"""

import re
from collections.abc import Collection
from functools import lru_cache
from typing import Final, NamedTuple

from redrive.domain.values import check_slug

DEFAULT_POOL: Final = "default"
"""The pool of webhooks, and of jobs that name no pool."""
PRIORITIES: Final = range(4)
MAX_POOL_NAME: Final = 64
DJANGO_QUEUE_PREFIX: Final = "django."
_SEPARATOR: Final = "@"
_TIME_IN_DJANGO_KEY: Final = re.compile(r":[\w-]{22}@(\d{1,17})$", re.ASCII)

Route = tuple[str, int]
"""A route name and an envelope version."""


class PoolLevel(NamedTuple):
    """One priority of a named pool."""

    pool: str
    priority: int


def check_pool(name: object, param: str = "pool") -> str:
    """Validate a pool's name, or raise :class:`InvalidInput`."""
    return check_slug(name, param, max_length=MAX_POOL_NAME)


def is_django_queue(name: str | None) -> bool:
    """Return whether a handler's or pool's name is that of one of Django's task queues."""
    return name is not None and name.startswith(DJANGO_QUEUE_PREFIX)


def time_in_django_key(key: str) -> int | None:
    """Return the enqueue time at the end of a Django task's key, or None if a schedule or a caller chose the key."""
    return int(match[1]) if (match := _TIME_IN_DJANGO_KEY.search(key)) else None


def handler_names(handler: str, pool: str | None) -> tuple[str, ...]:
    """Return the handler names whose filters, pauses and limits apply to a job."""
    return (handler, pool) if pool is not None and pool != handler and is_django_queue(pool) else (handler,)


def serves(selected: Collection[str], pool: str | None, handlers: Collection[str] = ()) -> bool:
    """Return whether a worker with the ``selected`` pools runs a pool's jobs. An empty selection means all pools.

    The default pool includes Django's queues. A worker whose ``handlers`` name some of those queues runs no others.
    """
    if not is_django_queue(pool):
        return not selected or (pool or DEFAULT_POOL) in selected
    is_selected = not selected or pool in selected or DEFAULT_POOL in selected
    return is_selected and (pool in handlers or not any(map(is_django_queue, handlers)))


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

"""Maps Celery's queues to pools, and its rate limits to handler limits."""

import hashlib
import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Any

from celery.utils.time import rate as tasks_per_second

from redrive.contrib.celery.arrivals import find_route
from redrive.contrib.celery.backend.bridge import CeleryBridge, handler_name
from redrive.domain.limits import MAX_TOKENS, Gate, GateKind, Rate
from redrive.domain.pools import DEFAULT_POOL, MAX_POOL_NAME, is_django_queue
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.errors import ConfigError, InvalidInput


def pool_of(celery: Any, queue: str | None) -> str | None:
    """Return a queue's pool, or None for the default pool."""
    return None if not queue or queue == celery.conf.task_default_queue else _pool_name(queue)


def find_pool(celery: Any, payload: dict[str, Any]) -> str | None:
    """Return the pool of a message's queue, or raise :class:`ConfigError` if a broker could copy or drop it."""
    route = find_route(celery.amqp.queues, payload["properties"]["delivery_info"])
    if route.exchange and route.queue is None:
        raise ConfigError(
            f"Celery task {payload['headers']['task']} was not sent, because exchange {route.exchange!r} and routing "
            f"key {route.routing_key!r} do not select exactly one queue in task_queues",
            param="task_queues",
            hint="bind one queue to them in task_queues, or send the task once for each queue with queue=NAME",
        )
    return pool_of(celery, route.queue)


@lru_cache(maxsize=1024)
def _pool_name(queue: str) -> str:
    """Return the queue's name or, if no pool can have that, a similar name that ends with a hash."""
    name = re.sub(r"[^\w.:-]|^\W", "_", queue, flags=re.ASCII)
    if name == queue and len(name) <= MAX_POOL_NAME and not is_django_queue(name):
        return name
    return f"celery:{name[:48]}:{hashlib.sha256(queue.encode()).hexdigest()[:8]}"


def declare_queues(bridge: CeleryBridge) -> None:
    """Let ``--pool`` name the configured queues, and limit a plain worker to those of a plain ``celery worker``."""
    celery = bridge.celery
    queues = [*celery.amqp.queues, *(getattr(task, "queue", None) for task in celery.tasks.values())]
    for router in celery.amqp.routes:  # a function's routes are unknown until it is called
        routes = [*getattr(router, "map", {}).values(), *getattr(router, "patterns", {}).values()]
        queues += [route.get("queue") if isinstance(route, Mapping) else route for route in routes]
    queues += [(entry.get("options") or {}).get("queue") for entry in celery.conf.beat_schedule.values()]
    names = {getattr(queue, "name", queue) for queue in queues if queue}
    bridge.app._pool_aliases = {name: pool_of(celery, name) or DEFAULT_POOL for name in names}
    consumed = (bridge.app._pool_aliases[name] for name in celery.amqp.queues.consume_from)
    bridge.app._consumed_pools = (DEFAULT_POOL, *consumed)


def declare_rates(bridge: CeleryBridge) -> None:
    """Declare every task's rate, including None, so that a deploy also removes a limit."""
    is_disabled = bridge.celery.conf.worker_disable_rate_limits
    bridge.app._declared_rates = {
        Gate(GateKind.HANDLER, handler_name(name)): None if is_disabled else _rate_of(task)
        for name, task in bridge.celery.tasks.items()
    }


def _rate_of(task: Any) -> Rate | None:
    try:
        if not (per_second := min(tasks_per_second(task.rate_limit), MAX_TOKENS)):
            return None
        for period_us in (SECOND, MINUTE, HOUR, DAY):
            if (count := round(per_second * period_us / SECOND, 9)).is_integer() and count <= MAX_TOKENS:
                return Rate(int(count), per_us=period_us)
        return Rate.parse(f"{per_second:.9f}/s")
    except InvalidInput, KeyError, TypeError, ValueError:
        raise ConfigError(
            f"Celery task {task.name} has the invalid rate limit {task.rate_limit!r}",
            param="rate_limit",
            hint="write it like 10/s, 10/m or 10/h",
        ) from None

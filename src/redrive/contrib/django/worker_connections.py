"""Adapts Django's connection settings, which suit short requests, to a worker process."""

import logging
from functools import partial
from typing import Any

from django.db import connections

from redrive.worker.scopes.django import pool_options, pool_size
from redrive.worker.scopes.django_limit import MAX_SESSIONS
from redrive.worker.scopes.django_reuse import REUSE_KEY
from redrive.worker.settings import SYNC_HANDLER_SLOTS, WorkerSettings

_log = logging.getLogger("redrive.django")


def fit_to_pools(settings: WorkerSettings) -> WorkerSettings:
    """Lower the default number of slots to the smallest configured pool size, so that no job waits for a connection."""
    smallest = min(filter(None, map(pool_size, connections.settings.values())), default=None)
    # Async jobs have their own limit on sessions.
    return settings._fitted_to(smallest) if smallest and settings.slots is SYNC_HANDLER_SLOTS else settings


def prepare_connections(job_threads: int, *, reuse: bool = False) -> None:
    """Turn on health checks, and let pools without a configured size serve all of a worker's threads.

    With ``reuse``, jobs reuse PostgreSQL connections even if ``CONN_MAX_AGE`` is 0.
    """
    for alias, database in connections.settings.items():
        database["CONN_HEALTH_CHECKS"] = True
        database[REUSE_KEY] = reuse
        if (options := pool_options(database)) is None or connections[alias].vendor != "postgresql":
            continue
        if (size := pool_size(database)) is None:
            threads = job_threads + MAX_SESSIONS + 1  # hooks run one at a time
            database["OPTIONS"]["pool"] = {**options, "min_size": 1, "max_size": threads}
        elif size < job_threads:
            _log.warning(
                "up to %d jobs run at once, but the pool of DATABASES[%r] has %d connections, so jobs can fail with "
                "PoolTimeout; raise the pool's max_size, or lower the worker's slots or threads",
                job_threads,
                alias,
                size,
            )
        _replace_pool(connections[alias], has_own_check="check" in options)


def _replace_pool(connection: Any, *, has_own_check: bool) -> None:
    connection.close_pool()  # a query at import time creates a pool, and never returns its connection
    if not has_own_check:
        pool = connection.pool
        pool._check = partial(_check_connection, pool)  # Django 5.2 does not accept "check" among the pool options


def _check_connection(pool: Any, connection: Any) -> None:
    """Check a connection that is leaving its pool. If it is broken, check all the others too.

    After a database restart, the pool would try them one at a time with exponential backoff, and time out.
    """
    try:
        pool.check_connection(connection)
    except Exception:
        pool.check()
        raise

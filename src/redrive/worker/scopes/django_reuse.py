"""Reuse of Django's PostgreSQL connections by later jobs, without their session state.

A *wrapper* is Django's ``DatabaseWrapper``, and a *connection* is the driver's. Only the connection outlives a job. The
next wrapper receives it in place of a new one, so Django and the project configure it as they would a new one.
"""

from __future__ import annotations

import contextlib
import logging
import math
import os
import time
import weakref
from collections import defaultdict, deque
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from redrive.ledger.statements import load_statements
from redrive.process.unix import IS_UNIX

_NO_TRANSACTION: Final = 0
"""libpq's ``PQTRANS_IDLE``."""
_TRANSACTION_OPTIONS: Final = ("isolation_level", "deferrable", "read_only", "readonly")
"""Attributes of a psycopg or psycopg2 connection, which are None on a new one."""
_log = logging.getLogger("redrive.jobs")


class _PersistentConnection(NamedTuple):
    connection: Any
    parameters: dict[str, Any]
    """The arguments that opened the connection, without the password, which may be a short-lived token."""
    expires_at: float
    """The monotonic time at which the connection reaches ``CONN_MAX_AGE``."""


_idle: Final[defaultdict[str, deque[_PersistentConnection]]] = defaultdict(deque)
"""The connections that no job is using, by alias, with the most recently used one last."""
_direct_connections: Final[weakref.WeakSet[Any]] = weakref.WeakSet()
"""The connections that are known not to pass through a pooler."""
if IS_UNIX:
    os.register_at_fork(after_in_child=_idle.clear)


def enable_reuse(wrapper: Any) -> None:
    """Make a new wrapper reset and reuse connections, if its settings ask for pooled or persistent ones."""
    database = wrapper.settings_dict
    if wrapper.vendor == "postgresql" and (database["CONN_MAX_AGE"] != 0 or database["OPTIONS"].get("pool")):
        wrapper.Database = _ReusingDriver(wrapper)


def keep_connection(wrapper: Any) -> None:
    """Detach a wrapper's connection for a later job, if the connection is persistent and can be reset."""
    if isinstance(driver := vars(wrapper).get("Database"), _ReusingDriver):
        driver.keep_connection()


def close_idle_connections(*, expired_only: bool = False) -> None:
    """Close the persistent connections that no job is using."""
    cutoff = time.monotonic() if expired_only else math.inf
    for queue in list(_idle.values()):
        with contextlib.suppress(IndexError):
            while queue[0].expires_at <= cutoff:
                queue.popleft().connection.close()


class _ReusingDriver:
    """Replaces the driver module in one wrapper. Its ``connect`` prefers an idle connection."""

    def __init__(self, wrapper: Any) -> None:
        self._wrapper = wrapper
        self._module = wrapper.Database
        self._persistent: _PersistentConnection | None = None
        self._cursors: weakref.WeakSet[Any] = weakref.WeakSet()
        self._create_cursor, wrapper.create_cursor = wrapper.create_cursor, self._create_tracked_cursor
        if wrapper.settings_dict["OPTIONS"].get("pool"):  # a job can also return the connection itself, with close()
            self._close, wrapper._close = wrapper._close, self._return_to_pool

    def __getattr__(self, name: str) -> Any:
        return getattr(self._module, name)

    def connect(self, *args: Any, **kwargs: Any) -> Any:
        """Return an idle connection that was opened with the same arguments, or else a new one."""
        parameters, now = {**kwargs, "args": args, "password": None}, time.monotonic()
        for idle in self._pop_idle():
            if idle.parameters == parameters and now < idle.expires_at and self._prepare(idle.connection):
                self._persistent = idle
                return idle.connection
            idle.connection.close()
        connection = self._module.connect(*args, **kwargs)
        self._persistent = _PersistentConnection(connection, parameters, self._wrapper.close_at or math.inf)
        return connection

    def keep_connection(self) -> None:
        """Move the wrapper's connection to the idle ones, if it is persistent and can be reset."""
        if self._persistent is not None and self._persistent.connection is self._wrapper.connection and self._reset():
            self._wrapper.connection = None
            _idle[self._wrapper.alias].append(self._persistent)

    def _pop_idle(self) -> Iterator[_PersistentConnection]:
        with contextlib.suppress(IndexError):
            while True:
                yield _idle[self._wrapper.alias].pop()

    def _prepare(self, connection: Any) -> bool:
        """Make an idle connection look like a new one. Return False if it fails the health check."""
        try:
            if self._wrapper.settings_dict["CONN_HEALTH_CHECKS"]:
                _execute(connection, "ping")
            connection.autocommit = False
        except self._module.Error:
            return False
        return True

    def _create_tracked_cursor(self, *args: Any, **kwargs: Any) -> Any:
        cursor = self._create_cursor(*args, **kwargs)
        self._cursors.add(cursor)
        return cursor

    def _return_to_pool(self) -> None:
        connection = self._wrapper.connection
        if connection is not None and not self._reset(reconfigure=True):
            connection._expire_at = -math.inf  # the pool replaces it, without the warning that a closed one causes
        self._close()

    def _reset(self, *, reconfigure: bool = False) -> bool:
        """Discard the session state of the wrapper's connection. Return False if the connection must be closed instead.

        Set ``reconfigure`` to apply the time zone and ``assume_role``, which Django's pool does only once.
        """
        connection = self._wrapper.connection
        try:
            if connection.closed or connection.info.transaction_status != _NO_TRANSACTION:
                return False
            connection.autocommit = True
            if _is_behind_pooler(connection):  # the reset could reach a session that other clients use
                return False
            for cursor in list(self._cursors):  # or an abandoned iterator() would send CLOSE during another job
                cursor.close()
            for option in _TRANSACTION_OPTIONS:
                if getattr(connection, option, None) is not None:
                    setattr(connection, option, None)
            _execute(connection, "django_reset_session")
            if reconfigure:
                self._wrapper._configure_connection(connection)
        except Exception as exc:
            _log.info("closing a connection of DATABASES[%r] that could not be reset: %s", self._wrapper.alias, exc)
            return False
        return True


def _is_behind_pooler(connection: Any) -> bool:
    """Detect a pooler such as PgBouncer, which makes up the process ID that it reports to a new client."""
    if connection not in _direct_connections and _execute(connection, "check_pid") == connection.info.backend_pid:
        _direct_connections.add(connection)
    return connection not in _direct_connections


def _execute(connection: Any, statement: str) -> Any:
    """Run a named statement and return its first value, if any. A wrapper's cursor could select a tenant's schema."""
    with connection.cursor() as cursor:
        cursor.execute(load_statements("postgres")[statement])
        return cursor.fetchone()[0] if cursor.rowcount > 0 else None

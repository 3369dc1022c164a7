"""Reuse of Django's PostgreSQL connections by later jobs, without their session state.

A *wrapper* is Django's ``DatabaseWrapper``, and a *connection* is the driver's. Only the connection outlives a job. The
next wrapper receives it in place of a new one, so Django and the project configure it as they would a new one.
"""

import copy
import logging
import math
import os
import select
import time
import weakref
from collections.abc import Callable, Iterator
from itertools import islice
from typing import Any, Final, NamedTuple

from redrive.ledger.statements import load_statements
from redrive.process.threads import IdleTimer
from redrive.process.unix import IS_UNIX

REUSE_KEY: Final = "_REDRIVE_REUSE"
"""The key under which a worker copies ``REDRIVE["REUSE_CONNECTIONS"]`` to each entry of ``DATABASES``."""
MAX_AGE_S: Final = 600.0
MAX_IDLE_S: Final = 10.0
"""The limits for a connection that is reused despite ``CONN_MAX_AGE=0``."""
MAX_IDLE_ELSEWHERE: Final = 32
"""The number of those that can stay idle when a job connects to another database, as with a database per tenant."""
HEALTHY_S: Final = 1.0
"""Seconds for which a successful reset serves as the connection's health check."""
_EXPIRY_INTERVAL_S: Final = 1.0
_NO_TRANSACTION: Final = 0
"""libpq's ``PQTRANS_IDLE``."""
_TRANSACTION_OPTIONS: Final = ("isolation_level", "deferrable", "read_only", "readonly")
"""Attributes of a psycopg or psycopg2 connection, which are None on a new one."""
_CLIENT_STATE: Final = ("cursor_factory", "row_factory", "_notice_handlers", "_notify_handlers", "_notifies_backlog")
"""Attributes of a psycopg connection that a job can change, and that a reset on the server does not restore."""
_log = logging.getLogger("redrive.jobs")


class _PersistentConnection(NamedTuple):
    connection: Any
    parameters: dict[str, Any]
    """The arguments that opened the connection, without the password, which may be a short-lived token."""
    alias: str
    client_state: dict[str, Any]
    """The values of ``_CLIENT_STATE`` when the connection was new."""
    expires_at: float
    """The monotonic time at which the connection reaches its maximum age."""
    max_idle_s: float | None
    reset_at: float = 0.0

    def is_expired(self, now: float) -> bool:
        return now >= min(self.expires_at, self.reset_at + (self.max_idle_s or math.inf))


_idle: Final[dict[object, _PersistentConnection]] = {}
"""The connections that no job is using, most recently used last. A thread acquires one by popping its unique key."""
_expiry_timer: Final = IdleTimer()
_direct_connections: Final[weakref.WeakSet[Any]] = weakref.WeakSet()
"""The connections that are known not to pass through a pooler."""
if IS_UNIX:
    os.register_at_fork(after_in_child=_idle.clear)


def enable_reuse(wrapper: Any) -> None:
    """Make a new wrapper reset and reuse connections, if its settings ask for pooled or persistent ones."""
    database = wrapper.settings_dict
    if wrapper.vendor == "postgresql" and (
        database["CONN_MAX_AGE"] != 0 or database["OPTIONS"].get("pool") or database.get(REUSE_KEY)
    ):
        wrapper.Database = _ReusingDriver(wrapper)


def keep_connection(wrapper: Any) -> None:
    """Detach a wrapper's connection for a later job, if the connection is persistent and can be reset."""
    if isinstance(driver := vars(wrapper).get("Database"), _ReusingDriver):
        driver.keep_connection()


def close_idle_connections() -> None:
    """Close the persistent connections that no job is using."""
    for idle in _pop_idle(lambda idle: True):
        idle.connection.close()


def _close_expired() -> None:
    now = time.monotonic()
    for idle in _pop_idle(lambda idle: idle.is_expired(now)):
        idle.connection.close()
    if not all(idle.expires_at == math.inf for idle in _idle.copy().values()):
        _expiry_timer.start(_EXPIRY_INTERVAL_S, _close_expired)


def _pop_idle(matches: Callable[[_PersistentConnection], bool], *, skip: int = 0) -> Iterator[_PersistentConnection]:
    """Acquire the matching idle connections one at a time, most recently used first, except for the first ``skip``."""
    keys = (key for key, idle in reversed(_idle.copy().items()) if matches(idle))
    return filter(None, (_idle.pop(key, None) for key in islice(keys, skip, None)))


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
        alias = self._wrapper.alias
        for idle in _pop_idle(lambda idle: idle.alias == alias):
            if idle.parameters == parameters and not idle.is_expired(now) and self._prepare(idle):
                self._persistent = idle
                return idle.connection
            idle.connection.close()
        for idle in _pop_idle(lambda idle: idle.max_idle_s is not None, skip=MAX_IDLE_ELSEWHERE):
            idle.connection.close()
        connection = self._module.connect(*args, **kwargs)
        state = {name: copy.copy(getattr(connection, name)) for name in _CLIENT_STATE if hasattr(connection, name)}
        has_max_age = self._wrapper.settings_dict["CONN_MAX_AGE"] != 0
        limits = (self._wrapper.close_at or math.inf, None) if has_max_age else (now + MAX_AGE_S, MAX_IDLE_S)
        self._persistent = _PersistentConnection(connection, parameters, alias, state, *limits)
        return connection

    def keep_connection(self) -> None:
        """Move the wrapper's connection to the idle ones, if it is persistent and can be reset."""
        if self._persistent is not None and self._persistent.connection is self._wrapper.connection and self._reset():
            self._wrapper.connection = None
            _idle[object()] = self._persistent._replace(reset_at=time.monotonic())
            if self._persistent.expires_at != math.inf:
                _expiry_timer.start(_EXPIRY_INTERVAL_S, _close_expired)

    def _prepare(self, idle: _PersistentConnection) -> bool:
        """Make an idle connection look like a new one. Return False if it fails the health check."""
        connection = idle.connection
        for name, value in idle.client_state.items():
            setattr(connection, name, copy.copy(value))
        if (template := idle.parameters.get("context")) is not None:  # psycopg's type adapters
            connection._adapters = type(template.adapters)(template.adapters)
        try:
            if self._wrapper.settings_dict["CONN_HEALTH_CHECKS"] and not _is_known_healthy(idle):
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
            if connection.info.parameter_status("TimeZone") != self._wrapper.timezone_name:
                _execute(connection, "django_reset_time_zone")
            if reconfigure:
                self._wrapper._configure_connection(connection)
        except Exception as exc:
            _log.info("closing a connection of DATABASES[%r] that could not be reset: %s", self._wrapper.alias, exc)
            return False
        return True


def _is_known_healthy(idle: _PersistentConnection) -> bool:
    """Return whether the connection was reset a moment ago, and the server has not closed it since."""
    if not hasattr(select, "poll") or time.monotonic() - idle.reset_at >= HEALTHY_S:
        return False
    poll = select.poll()
    poll.register(idle.connection.fileno(), select.POLLIN)
    return not poll.poll(0)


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

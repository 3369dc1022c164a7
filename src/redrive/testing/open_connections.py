"""Finds the SQLAlchemy connections that a test has open, including those opened before its sandbox."""

import gc
import os
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from typing import Any, Final
from weakref import WeakSet

from sqlalchemy import Connection, Engine, NestedTransaction, Pool, StaticPool, event
from sqlalchemy.engine import Transaction
from sqlalchemy.orm import Session, SessionTransaction
from sqlalchemy.orm.session import _sessions
from sqlalchemy.pool import SingletonThreadPool

from redrive.ledger import opening
from redrive.process.shared_loop import run_in_shared_loop

_connections: Final[WeakSet[Connection]] = WeakSet()
_engines: Final[WeakSet[Engine]] = WeakSet()
_outer_transactions: Final[WeakSet[Transaction]] = WeakSet()


@cache
def start_tracking() -> None:
    """Find the existing connections, and follow new ones for the rest of the process."""
    event.listen(Engine, "engine_connect", _on_connect)
    event.listen(Session, "after_begin", _on_session_begin)
    for candidate in gc.get_objects():
        if type(candidate) is Engine:  # isinstance() would evaluate lazy proxies
            _engines.add(candidate)
        elif type(candidate) is Connection and "_execution_options" in vars(candidate):  # unless it failed to connect
            _connections.add(candidate)
    for transaction in session_transactions():
        for connection in connections_of(transaction):
            _on_session_begin(transaction.session, transaction, connection)


def _on_connect(connection: Connection) -> None:
    _connections.add(connection)
    _engines.add(connection.engine)


def _on_session_begin(session: Session, transaction: SessionTransaction, connection: Connection) -> None:
    if transaction.parent is None and (root := connection.get_transaction()) is not None:
        _, joined, commits, _ = transaction._connections[connection]
        if not commits or isinstance(joined, NestedTransaction):
            _outer_transactions.add(root)


def session_transactions() -> list[SessionTransaction]:
    """Return the open top-level transaction of each session, oldest session first."""
    return [transaction for session in _live_sessions() if (transaction := session.get_transaction())]


def _live_sessions() -> list[Session]:
    sessions = (reference() for reference in _sessions.valuerefs())  # other threads may be creating sessions
    return [session for session in sessions if session is not None]


def connections_of(transaction: SessionTransaction) -> list[Connection]:
    """Return the connections that a session's transaction has used."""
    return [bind for bind in list(transaction._connections) if isinstance(bind, Connection)]


def has_outer_transaction(connection: Connection) -> bool:
    """Return whether sessions have joined the connection's transaction, and leave it open when they commit."""
    root = connection.get_transaction()
    return root is not None and root in _outer_transactions


def open_connections() -> list[Connection]:
    """Return all open connections."""
    return [connection for connection in list(_connections) if not connection.closed and not connection.invalidated]


def fixture_connections() -> list[Connection]:
    """Return the open connections that do not belong to one session, to which a session factory may be bound."""
    private = {
        connection
        for transaction in session_transactions()
        for connection, _, _, closes in list(transaction._connections.values())
        if closes
    }
    return [connection for connection in open_connections() if connection not in private]


def outer_connections() -> list[Connection]:
    """Return the connections with an outer transaction, including one that a session has yet to join."""
    binds = {session.bind for session in _live_sessions() if not session.in_transaction()}
    return [
        connection
        for connection in open_connections()
        if has_outer_transaction(connection) or (connection in binds and connection.in_transaction())
    ]


def single_connection_pools() -> list[Pool]:
    """Return the pools in use that give every caller the same connection, as those of in-memory SQLite do."""
    pools = (engine.pool for engine in list(_engines))
    return [
        pool
        for pool in pools
        if (isinstance(pool, StaticPool) and "connection" in vars(pool))
        or (isinstance(pool, SingletonThreadPool) and pool._all_conns)
    ]


def unlock_sqlite_file(ledger_url: str) -> None:
    """Roll back the open transactions on a SQLite ledger's file, which would keep its tables from being dropped."""
    for connection in open_connections():
        path = os.path.realpath(connection.engine.url.database or "")
        if connection.dialect.name != "sqlite" or path != opening.canonical_location(ledger_url):
            continue
        if connection.dialect.is_async:
            with ThreadPoolExecutor(1) as executor:  # this thread may already have an event loop
                executor.submit(run_in_shared_loop, driver_of(connection).rollback()).result()
        else:
            driver_of(connection).rollback()


def driver_of(connection: Connection) -> Any:
    """Return the driver's own connection."""
    return connection.connection.driver_connection

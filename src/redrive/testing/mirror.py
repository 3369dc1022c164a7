"""Makes a sandbox's ledger follow SQLAlchemy transactions that it cannot take part in.

A worker cannot see into a test's outer transaction or an in-memory database. Writes with ``connection=`` therefore go
to a transaction of the sandbox's own, which commits when the caller's session does. Several sessions can be open at
once, but SQLite allows one writer, so that transaction is rolled back for any other writer and repeated later.
"""

import contextlib
import threading
import weakref
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any
from unittest.mock import patch

from sqlalchemy import Connection, event
from sqlalchemy.orm import Session, SessionTransaction

from redrive.errors import InvalidInput
from redrive.ledger import callers, opening
from redrive.ledger.base import Ledger
from redrive.ledger.sqlite.connect import connect_ledger, path_of
from redrive.ledger.sqlite.ledger import SqliteLedger
from redrive.process.fork import FORK_LOCK
from redrive.testing.open_connections import connections_of, driver_of, has_outer_transaction, session_transactions
lazy from redrive.app import Redrive
lazy from redrive.ledger.postgres.connect import PostgresUrl, connect

LedgerCall = Callable[[Any], Any]
"""A ledger method that lacks only its connection."""


@dataclass(frozen=True, eq=False)
class _UncommittedWrite:
    call: LedgerCall
    connection: weakref.ref[Connection]
    owner: weakref.ref[SessionTransaction | Connection]
    """The session's transaction, or the connection if no session uses it."""
    savepoints: frozenset[str]


class _RepeatableTransaction:
    """A ledger transaction that can give up its locks at any time, because its writes can be repeated."""

    def __init__(self, url: str) -> None:
        self._url = url
        self._connection: Any = None
        self.writes: list[_UncommittedWrite] = []

    def containing(self, writes: list[_UncommittedWrite]) -> Any:
        """Return a connection whose open transaction has exactly these writes."""
        if self._connection is None or writes != self.writes:
            self.roll_back()
            self._connection = self._connect()
            self._connection.execute("BEGIN")
            for write in writes:
                write.call(self._connection)
                self.writes.append(write)
        return self._connection

    def roll_back(self) -> None:
        connection, self._connection, self.writes = self._connection, None, []
        if connection is not None:
            with contextlib.closing(connection):
                connection.rollback()

    def _connect(self) -> Any:
        if opening.is_postgres(self._url):
            return connect(PostgresUrl.parse(self._url))
        return connect_ledger(path_of(self._url))


class SessionMirror:
    """Accepts SQLAlchemy sessions and connections as ``connection=`` on behalf of a sandbox's ledger.

    Unless the ledger ``is_temporary``, it is in the test's database, where ordinary transactions write to it directly.
    """

    def __init__(self, app: Redrive, *, is_temporary: bool) -> None:
        self._app = app
        self._is_temporary = is_temporary
        self._lock = threading.RLock()
        self._transaction = _RepeatableTransaction(app.url)
        self._writes: list[_UncommittedWrite] = []
        self._other_writes: set[Any] = set()
        """The futures of the writes that the ledger's own connection has yet to finish."""
        self._direct_writers: weakref.WeakSet[Connection] = weakref.WeakSet()
        self._last_driver_connection: Any = None

    @contextlib.contextmanager
    def installed(self) -> Iterator[None]:
        """Follow SQLAlchemy's commits and rollbacks during the block."""
        with contextlib.ExitStack() as stack:
            stack.callback(self._discard, lambda write: True)
            stack.enter_context(patch.object(self._app, "_on_ledger_open", self._attach))
            listeners: list[tuple[str, Callable[..., None]]] = [
                ("after_commit", self._on_session_commit),
                ("after_transaction_end", self._on_session_end),
            ]
            for name, listener in listeners:
                event.listen(Session, name, listener)
                stack.callback(event.remove, Session, name, listener)
            # A connection's events come before the action, which can still fail.
            stack.enter_context(_after("_commit_impl", self._on_commit, on_error=self._on_rollback))
            stack.enter_context(_after("_rollback_impl", self._on_rollback, on_error=self._on_rollback))
            stack.enter_context(_after("_rollback_to_savepoint_impl", self._on_rollback, on_error=self._on_rollback))
            yield

    @property
    def has_uncommitted_writes(self) -> bool:
        """Whether a mirrored transaction has written to the ledger and is still open."""
        self._discard(lambda write: write.owner() is None)
        return bool(self._writes)

    @property
    def has_open_direct_writer(self) -> bool:
        """Whether a connection that wrote directly to the ledger is in a transaction."""
        return bool(self._direct_writers) or _is_in_transaction(self._last_driver_connection)

    # The ledger's side.

    def _attach(self, ledger: Ledger) -> None:
        """Replace the ledger's methods that take a connection. An application's lifespan may reopen the ledger."""
        replacements: dict[str, Callable[..., Any]] = {
            "submit_in": partial(self._write, "submit_in"),
            "run_in": partial(self._write, "run_in"),
            "submit_in_async": partial(self._write_async, "submit_in"),
            "run_in_async": partial(self._write_async, "run_in"),
            "lookup_sync": self._read,
            "lookup_in_async": self._read_async,
        }
        if isinstance(ledger, SqliteLedger):
            del replacements["submit_in"], replacements["submit_in_async"]  # they call run_in
            replacements["close"] = partial(self._close, ledger)
            for name in ("submit", "start"):
                setattr(ledger.writer, name, partial(self._yield_to, getattr(ledger.writer, name)))
        vars(ledger).update(replacements)

    def _original(self, method: str) -> Callable[..., Any]:
        ledger = self._app._ledger or self._app.ledger
        return partial(getattr(type(ledger), method), ledger)

    def _close(self, ledger: SqliteLedger) -> None:
        with self._locked():
            self._transaction.roll_back()
        SqliteLedger.close(ledger)

    def _yield_to(self, queue_write: Callable[..., Any], *args: Any) -> Any:
        with self._locked():
            self._transaction.roll_back()
            future = queue_write(*args)
            self._other_writes.add(future)
        future.add_done_callback(self._other_writes.discard)
        return future

    def _write(self, method: str, caller: Any, request: Any) -> Any:
        def call(connection: Any) -> Any:
            return self._original(method)(connection, request)

        caller = callers.unwrap_session(caller)
        connection = caller.connection() if isinstance(caller, Session) else caller
        if not isinstance(connection, Connection):
            with self._on_driver_connection(connection):
                return call(connection)
        if not self._mirrors(connection):
            self._direct_writers.add(connection)
            return call(connection)
        _require_transaction(connection)
        write = _UncommittedWrite(
            call, weakref.ref(connection), weakref.ref(transaction_owner(caller)), _savepoints(connection)
        )
        with self._in_transaction_of([connection]) as ledger_connection:
            result = call(ledger_connection)
            self._writes.append(write)
            self._transaction.writes.append(write)
        return result

    async def _write_async(self, method: str, caller: Any, request: Any) -> Any:
        caller = callers.unwrap_session(caller)
        if hasattr(caller, "run_sync"):
            return await caller.run_sync(partial(self._write, method), request)
        with self._on_driver_connection(caller):
            return await self._original(f"{method}_async")(caller, request)

    def _read(self, query: Callable[[Any], Any], connection: Any = None) -> Any:
        if connection is None:
            return self._original("lookup_sync")(query)
        connections = _connections_behind(connection)
        if connections is None or not all(map(self._mirrors, connections)):
            return self._original("run_in")(connection, lambda tx, now: query(tx))
        with self._in_transaction_of(connections) as ledger_connection:
            return self._original("run_in")(ledger_connection, lambda tx, now: query(tx))

    async def _read_async(self, query: Callable[[Any], Any], connection: Any) -> Any:
        if hasattr(caller := callers.unwrap_session(connection), "run_sync"):
            return await caller.run_sync(partial(self._read, query))
        return await self._original("lookup_in_async")(query, connection)

    def _mirrors(self, connection: Connection) -> bool:
        if self._is_temporary:
            return True
        is_hidden = has_outer_transaction(connection) or getattr(connection, "is_lent", False)
        if opening.is_postgres(self._app.url):
            return is_hidden or connection.dialect.is_async  # so that assert_enqueued() has nothing to await
        if is_hidden:
            raise InvalidInput(
                "the test's outer transaction locks the SQLite file, so a worker cannot use a ledger in that file",
                param="connection",
                hint="remove ledger= from Sandbox(); SQLAlchemy sessions do not need it",
            )
        return False

    @contextlib.contextmanager
    def _on_driver_connection(self, connection: Any) -> Iterator[None]:
        try:
            yield
        except InvalidInput as exc:
            kinds = callers.class_names(connection)
            is_driver = any(callers.is_from_package(name, kinds) for name in ("sqlite3", "psycopg", "asyncpg"))
            if self._is_temporary and is_driver and exc.param == "connection":
                raise InvalidInput(
                    "the sandbox's temporary ledger can follow only SQLAlchemy's transactions",
                    param="connection",
                    hint="put the ledger in this connection's database with Sandbox(app, ledger=URL)",
                ) from exc
            raise
        self._last_driver_connection = connection

    @contextlib.contextmanager
    def _locked(self) -> Iterator[None]:
        with FORK_LOCK, self._lock:
            yield

    @contextlib.contextmanager
    def _in_transaction_of(self, connections: list[Connection]) -> Iterator[Any]:
        with self._locked():
            try:
                yield self._transaction.containing([w for w in self._writes if w.connection() in connections])
            except BaseException:
                self._transaction.roll_back()
                raise
            if self._other_writes or not self._transaction.writes:
                self._transaction.roll_back()

    # SQLAlchemy's side.

    def _on_session_commit(self, session: Session) -> None:
        if not session.in_nested_transaction():
            self._commit(lambda write: write.owner() is session.get_transaction())

    def _on_session_end(self, session: Session, transaction: SessionTransaction) -> None:
        self._discard(lambda write: write.owner() is transaction)

    def _on_commit(self, connection: Connection) -> None:
        self._direct_writers.discard(connection)
        self._commit(lambda write: write.connection() is connection)

    def _on_rollback(self, connection: Connection, savepoint: str | None = None) -> None:
        if savepoint is None:
            self._direct_writers.discard(connection)
        self._discard(lambda write: write.connection() is connection and savepoint in (None, *write.savepoints))

    def _commit(self, selects: Callable[[_UncommittedWrite], bool]) -> None:
        with self._locked():
            if writes := list(filter(selects, self._writes)):
                try:
                    self._transaction.containing(writes).commit()
                finally:
                    self._discard(selects)

    def _discard(self, selects: Callable[[_UncommittedWrite], bool]) -> None:
        with self._locked():
            if any(map(selects, self._writes)):
                self._writes = [write for write in self._writes if not selects(write)]
                self._transaction.roll_back()


def _after(
    method: str, on_success: Callable[..., None], *, on_error: Callable[..., None]
) -> contextlib.AbstractContextManager[Any]:
    """Patch a method of every SQLAlchemy connection, so that a callback receives its arguments afterwards."""
    original = getattr(Connection, method)

    def replacement(*args: Any) -> None:
        try:
            original(*args)
        except BaseException:
            on_error(*args)
            raise
        on_success(*args)

    return patch.object(Connection, method, replacement)


def _require_transaction(connection: Connection) -> None:
    """Begin a transaction as a statement would, and refuse autocommit as a real ledger would."""
    if not connection.in_transaction():
        connection.begin()
    if connection.dialect.name == "sqlite":
        autocommits = callers.sqlite_autocommits(driver_of(connection))
    else:
        autocommits = callers.postgres_autocommits(connection.connection.dbapi_connection)
    if autocommits:
        raise callers.autocommit_error("use a connection without isolation_level AUTOCOMMIT")


def transaction_owner(caller: Session | Connection) -> SessionTransaction | Connection:
    """Return the session's transaction that commits a caller's writes, or the connection if no session uses it."""
    if isinstance(caller, Session):
        return caller.get_transaction() or caller.connection()
    users = [transaction for transaction in session_transactions() if caller in connections_of(transaction)]
    return users[-1] if users else caller


def _savepoints(connection: Connection) -> frozenset[str]:
    names, nested = set(), connection.get_nested_transaction()
    while nested is not None:
        names.add(nested._savepoint)
        nested = nested._previous_nested
    return frozenset(names)


def _connections_behind(caller: Any) -> list[Connection] | None:
    """Return the connections that a sync or async SQLAlchemy object has open, or None for any other object."""
    caller = callers.unwrap_session(caller)
    caller = getattr(caller, "sync_session", getattr(caller, "sync_connection", caller))
    if isinstance(caller, Session):
        transaction = caller.get_transaction()
        return [] if transaction is None else connections_of(transaction)
    return [caller] if isinstance(caller, Connection) else None


def _is_in_transaction(driver: Any) -> bool:
    kinds = callers.class_names(driver)
    with contextlib.suppress(Exception):  # it was closed or returned to its pool
        if callers.is_from_package("psycopg", kinds):
            return bool(driver.info.transaction_status.name == "INTRANS")
        return bool(driver.is_in_transaction() if callers.is_from_package("asyncpg", kinds) else driver.in_transaction)
    return False

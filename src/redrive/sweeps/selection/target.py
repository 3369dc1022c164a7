"""Connections and transactions for swept databases."""

import logging
import os
import re
import sqlite3
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import Any, Final
from urllib.parse import quote

import sqlalchemy as sa
from sqlalchemy import Connection, Engine, event
from sqlalchemy.pool import QueuePool

from redrive.errors import ConfigError, RedriveError
from redrive.ledger.opening import check_url, has_open_file, is_postgres, is_same_ledger, reset_after_fork
from redrive.process import fork
from redrive.process.dry_run import stop_if_dry_run
from redrive.sweeps.catalog.references import SchemaCatalog
from redrive.sweeps.database import identifiers
from redrive.sweeps.database.tables import check_installed, compose, statement
from redrive.sweeps.legal_holds.hold_sources import check_hold_sources, check_migrated_links
from redrive.sweeps.policies.policy import LOCK_MS, STATEMENT_MS, RetentionPolicy
from redrive.sweeps.selection.rows import Rows
lazy from redrive.ledger.postgres.connect import (
    PostgresUrl,
    detach_inherited_connections,
    driver,
    get_sqlstate,
    open_connection,
    track,
)
lazy from redrive.ledger.sqlite.connect import path_of

LONG_LOCK_TIMEOUT_MS: Final = 30_000
"""Lock timeout for transactions that wait for running batches while holding no row locks."""
IDLE_TIMEOUT_MS: Final = 10_000
"""Idle timeout for transactions that can block others, in case their worker freezes."""
RESTORE_IDLE_TIMEOUT_MS: Final = 60_000
"""The same for a restore, which checks a page of records between its statements."""
LONG_TIMEOUT_MS: Final = 600_000
"""Idle and statement timeout for transactions that do not block others: reads, and starting a sweep."""
SCHEMA_CACHE_TTL_S: Final = 60.0
"""How long a worker caches reflected columns and foreign keys."""
COMPILED_CACHE_SIZE: Final = 2500
"""The number of compiled statements to keep. A batch needs a few for each of up to 500 paths to child tables."""
WRITER_PAUSE_RATIO: Final = 0.5
"""The pause for other SQLite writers after a transaction, as a fraction of its duration."""
UNTRUSTED: Final = "untrusted:"
"""Marks a URL that was read from the ledger, and that this process must not connect to."""
_READ_ONLY_OPTION: Final = "redrive_reads"
_log = logging.getLogger("redrive.cleanup")


class SweptDatabaseError(RedriveError):
    """The swept database is unreachable or rejected a statement."""

    __module__ = "redrive.cleanup.target"  # stored on attempts as the error class

    code = "swept_database"
    http_status = 503


@contextmanager
def translate_errors() -> Iterator[None]:
    """Convert driver errors to :class:`SweptDatabaseError`."""
    try:
        yield
    except sa.exc.DBAPIError as exc:
        message = str(exc.orig).partition("\n")[0]
        hint = "nothing was deleted; check the policy's database option, which defaults to the ledger's database"
        if is_lock_conflict(exc):
            hint = "the table is locked or busy; try again later"
        elif denied := re.fullmatch("permission denied for schema (.+)", message):
            hint = f'GRANT USAGE ON SCHEMA "{denied[1]}" TO the role that redrive connects as'
        raise SweptDatabaseError(f"error from the swept database: {message}", param="cleanup", hint=hint) from exc


class SqliteWriteLock:
    """Serialises writes to a SQLite file, and pauses after each one.

    SQLite does not queue writers. They poll at intervals of up to 100 ms, and could starve without the pause.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._started_at = 0.0

    def __enter__(self) -> None:
        self._lock.acquire()
        self._started_at = time.monotonic()

    def __exit__(self, *exc: object) -> None:
        """Pause before releasing the lock, so that other SQLite writers, which poll, get a turn."""
        time.sleep(WRITER_PAUSE_RATIO * (time.monotonic() - self._started_at))
        self._lock.release()


class _StatementCache:
    """A policy's statements for one reading of the schema.

    Threads never use one copy at the same time, because a copy builds and discards its statements without a lock.
    Batches borrow a copy, and other callers have one for each thread.
    """

    def __init__(self, rows: Rows) -> None:
        self._policy, self._graph = rows.policy, rows.graph
        self._expires_at = time.monotonic() + SCHEMA_CACHE_TTL_S
        self._rows_by_thread = {threading.get_ident(): rows}
        self._batch_copies: list[Rows] = []
        self._idle_copies: list[Rows] = []
        self._is_building = False
        self._copies_changed = threading.Condition()
        self.has_all_hold_sources = False
        """Whether :func:`check_hold_sources` has passed."""

    def is_stale(self) -> bool:
        """Return whether the schema must be read again, because of its age or because any thread saw a change."""
        return time.monotonic() > self._expires_at or any(
            rows.outdated for rows in (*self._rows_by_thread.copy().values(), *self._batch_copies)
        )

    def for_this_thread(self) -> Rows:
        thread_id = threading.get_ident()
        if thread_id not in self._rows_by_thread:
            self._rows_by_thread[thread_id] = Rows(self._policy, self._graph)
        return self._rows_by_thread[thread_id]

    def borrow(self, prepare: Callable[[Rows], None]) -> Rows | None:
        """Return a prepared copy, or None if the cache became stale while waiting for one.

        Preparing a new copy holds the GIL for seconds on a large schema, which slows the batches that hold locks. So
        only one thread does that at a time, and the others take the copies that are returned meanwhile.
        """
        with self._copies_changed:
            while self._is_building and not self._idle_copies:
                self._copies_changed.wait()
                if self.is_stale():
                    return None
            rows = self._idle_copies.pop() if self._idle_copies else None
            self._is_building |= rows is None
        if rows is not None:
            prepare(rows)
            return rows
        try:
            rows = Rows(self._policy, self._graph)
            prepare(rows)
            self._batch_copies.append(rows)
            return rows
        finally:
            with self._copies_changed:
                self._is_building = False
                self._copies_changed.notify_all()

    def give_back(self, rows: Rows) -> None:
        with self._copies_changed:
            self._idle_copies.append(rows)
            self._copies_changed.notify_all()


class SweptDatabase:
    """One swept database. Thread-safe."""

    def __init__(self, url: str, ledger: str) -> None:
        self._engine = _postgres_engine(url) if is_postgres(url) else _sqlite_engine(url, ledger)
        self._statements: dict[RetentionPolicy, _StatementCache] = {}
        self._schema_locks: dict[str, threading.Lock] = {}
        """By policy name. One thread reads the schema, and the others wait for its result."""
        self._write_turn: AbstractContextManager[Any] = nullcontext() if is_postgres(url) else SqliteWriteLock()
        """Held during each write transaction. Only SQLite needs a lock."""
        self._url = url
        fork.register_after_fork(self, SweptDatabase._after_fork)
        if not is_postgres(url):
            # A child would inherit SQLite's record of an idle connection's file locks, but not the locks.
            fork.FORK_LOCK.before_forks.add(self, lambda target: target._engine.pool.dispose())
            fork.FORK_LOCK.open_sqlite_checks.add(self, lambda target: has_open_file(target._url))

    def _after_fork(self) -> None:
        """Abandon the parent's connections and locks."""
        fork.keep_inherited(self._engine.pool)
        self.close(inherited=True)
        self._statements, self._schema_locks = {}, {}
        if is_postgres(self._url):
            detach_inherited_connections()
        else:
            self._write_turn = SqliteWriteLock()
            reset_after_fork(self._url)

    @contextmanager
    def write_transaction(
        self,
        *,
        lock_ms: int = LOCK_MS,
        statement_ms: int = STATEMENT_MS,
        idle_ms: int = IDLE_TIMEOUT_MS,
        alone: bool = False,
    ) -> Iterator[Connection]:
        """Open a write transaction, with timeouts that limit how long it blocks others. A dry run rolls it back.

        It begins once no other session is waiting for such a transaction. With ``alone``, none runs beside it.
        """
        with self._write_turn, self._engine.connect() as db:
            self._begin_transaction(db, lock_ms, statement_ms + lock_ms, idle_ms, lambda: _await_turn(db, alone=alone))
            yield db
            stop_if_dry_run()
            try:
                db.commit()
            except sa.exc.DBAPIError:
                db.invalidate()  # SQLite keeps the transaction and its lock, and the pool would not roll it back
                raise

    def end_stalled_writes(self, policy: RetentionPolicy) -> bool:
        """End the write transactions whose client has stopped in mid-statement, and return whether there were any."""
        limit = {"limit_ms": policy.statement_timeout + IDLE_TIMEOUT_MS}
        with self.read_transaction() as db:
            return is_postgres(self._url) and bool(db.execute(statement("end_stalled_writes"), limit).all())

    def write_with_retries[T](
        self,
        write: Callable[[Connection], T],
        *,
        statement_ms: int = LONG_LOCK_TIMEOUT_MS,
        idle_ms: int = IDLE_TIMEOUT_MS,
    ) -> T:
        """Call ``write`` in a transaction that rolls back and starts again, rather than wait for long with locks.

        Use it for changes to the definition of live tables, because other queries on a table queue behind waiting DDL.
        """
        deadline = time.monotonic() + LONG_LOCK_TIMEOUT_MS / 1000
        while True:
            try:
                with self.write_transaction(statement_ms=statement_ms, idle_ms=idle_ms) as db:
                    return write(db)
            except sa.exc.DBAPIError as exc:
                if time.monotonic() > deadline or not is_lock_conflict(exc):
                    raise
            time.sleep(LOCK_MS / 1000)

    @contextmanager
    def read_transaction(self, *, statement_ms: int = 0, snapshot: bool = False) -> Iterator[Connection]:
        """Open a read transaction that does not block writers.

        With ``snapshot``, all statements see the same snapshot, which holds back vacuum on PostgreSQL.
        """
        with self._engine.connect().execution_options(**{_READ_ONLY_OPTION: True}) as db:
            first = (lambda: db.execute(statement("snapshot"))) if snapshot else (lambda: None)
            self._begin_transaction(db, LOCK_MS, statement_ms, LONG_TIMEOUT_MS, first)
            yield db

    @contextmanager
    def dry_run_transaction(self, *, lock_ms: int = LOCK_MS, statement_ms: int = 0) -> Iterator[Connection]:
        """Open a write transaction that is always rolled back. With ``statement_ms``, SQLite has timeouts too."""
        with self._write_turn, self._engine.connect() as db:
            is_limited = statement_ms and db.dialect.name == "sqlite"
            with _sqlite_timeouts(db, lock_ms, statement_ms) if is_limited else nullcontext():
                idle_ms = IDLE_TIMEOUT_MS if statement_ms else RESTORE_IDLE_TIMEOUT_MS
                self._begin_transaction(db, lock_ms, statement_ms, idle_ms)
                yield db

    def rows(self, policy: RetentionPolicy) -> Rows:
        """Return the policy's statements. Raises :class:`ConfigError` if the policy does not fit the live schema."""
        return self._current_cache(policy).for_this_thread()

    @contextmanager
    def batch_rows(self, policy: RetentionPolicy, prepare: Callable[[Rows], None]) -> Iterator[Rows]:
        """Lend a copy of :meth:`rows` to one batch, after calling ``prepare`` with it."""
        cache = self._current_cache(policy)
        while (rows := cache.borrow(prepare)) is None:
            cache = self._current_cache(policy)
        try:
            yield rows
        finally:
            cache.give_back(rows)

    def _current_cache(self, policy: RetentionPolicy) -> _StatementCache:
        with self._schema_locks.setdefault(policy.name, threading.Lock()):
            cache = self._statements.get(policy)
            if cache is None or cache.is_stale():
                with self.read_transaction() as db:
                    check_installed(db, policy)
                    rows = Rows.reflect(db, policy)
                    check_migrated_links(SchemaCatalog(db), rows.graph)
                    cache = self._statements[policy] = _StatementCache(rows)
        return cache

    def checked_rows(self, policy: RetentionPolicy) -> Rows:
        """Return :meth:`rows`. Raises :class:`ConfigError` if a hold source of those rows is no longer declared."""
        rows, cache = self.rows(policy), self._statements[policy]
        if not cache.has_all_hold_sources:
            with self.read_transaction() as db:
                check_hold_sources(db, policy)
            cache.has_all_hold_sources = True
        return rows

    def close(self, *, inherited: bool = False) -> None:
        """Close all connections. With ``inherited``, discard them instead, because the parent process uses them."""
        self._engine.dispose(close=not inherited)

    @staticmethod
    def _begin_transaction(
        db: Connection, lock_ms: int, statement_ms: int, idle_ms: int, first: Callable[[], object] = lambda: None
    ) -> None:
        """Begin a transaction with the statement ``first``, and apply settings. Reconnects once if necessary."""
        if db.dialect.name != "postgresql":
            db.begin()
            return
        settings = {"lock": f"{lock_ms}ms", "statement": f"{statement_ms}ms", "idle": f"{idle_ms}ms"}

        def begin() -> None:
            first()
            db.execute(statement("settings"), settings)

        try:
            begin()
        except sa.exc.DBAPIError as exc:
            if not exc.connection_invalidated:
                raise
            db.rollback()
            begin()


def _await_turn(db: Connection, *, alone: bool) -> None:
    marker, started_s = compose("write_marker", alone=str(alone)), time.monotonic()
    try:
        db.exec_driver_sql(compose("await_turn", alone=str(alone), marker=marker))
    except sa.exc.ProgrammingError as exc:  # an administrator has revoked the use of pg_locks or PL/pgSQL
        db.rollback()
        _log.warning("batches cannot give way to the application's writes: %s", str(exc.orig).partition("\n")[0])
    if time.monotonic() - started_s > 0.02:  # now() must not precede the start of a hold that was placed meanwhile
        db.exec_driver_sql(compose("restart_write", marker=marker))


@contextmanager
def second_transaction(db: Connection, policy: RetentionPolicy) -> Iterator[Connection]:
    """Open a transaction on another connection to a PostgreSQL database, which does not see the changes of ``db``."""
    with db.engine.connect() as other:
        SweptDatabase._begin_transaction(other, policy.lock_timeout, policy.statement_timeout, IDLE_TIMEOUT_MS)
        yield other


class SweptDatabases:
    """The databases of an application's policies. ``ledger`` returns the ledger's URL, which is the default."""

    def __init__(self, ledger: Callable[[], str]) -> None:
        self.ledger_url = ledger
        self._targets_by_url: dict[str, SweptDatabase] = {}
        self._open_lock = threading.Lock()
        fork.register_after_fork(self, type(self)._reset_after_fork)

    def for_policy(self, policy: RetentionPolicy) -> SweptDatabase:
        """Return the database that contains the policy's table."""
        fork.check()
        url = self.url_of(policy)
        with fork.FORK_LOCK, self._open_lock:
            if url not in self._targets_by_url:
                try:
                    check_url(url)
                except ConfigError as exc:
                    message = f"cleanup.{policy.name}: database: {exc.message}"
                    raise ConfigError(message, param="database", hint=exc.hint) from None
                self._targets_by_url[url] = SweptDatabase(url, self.ledger_url())
            return self._targets_by_url[url]

    def group(self, policies: Iterable[RetentionPolicy]) -> dict[SweptDatabase, list[RetentionPolicy]]:
        """Return the policies by their database."""
        groups: dict[SweptDatabase, list[RetentionPolicy]] = {}
        for policy in policies:
            groups.setdefault(self.for_policy(policy), []).append(policy)
        return groups

    def close(self) -> None:
        """Close all connections. They reopen on the next use."""
        fork.check()
        for target in self._targets_by_url.values():
            target.close()
        self._targets_by_url = {}

    def url_of(self, policy: RetentionPolicy) -> str:
        """Return the URL of a policy's database. Raises :class:`ConfigError` if this process may not use one."""
        database = policy.database
        if database is None:
            return self.ledger_url()
        if database.startswith(UNTRUSTED):
            raise ConfigError(
                f"cleanup.{policy.name}: did not connect to {database.removeprefix(UNTRUSTED)}, because the"
                " configuration does not name it and this ledger may be a copy",
                param="database",
                hint="if this ledger is a copy, give it an environment of its own with ledger adopt; only if it is the"
                f" original, define [cleanup.{policy.name}] with that database and enabled = false",
            )
        if not database.startswith("env:"):
            return database
        name = database.removeprefix("env:")
        if not os.environ.get(name, "").strip():
            raise ConfigError(f"cleanup.{policy.name}: the variable {name} is not set", param="database")
        return os.environ[name].strip()

    def _reset_after_fork(self) -> None:
        self._open_lock = threading.Lock()


def adjust_batch_size(size: int, took_s: float, wanted_s: float, least: int, most: int) -> int:
    """Scale ``size`` towards a duration of ``wanted_s`` by a factor of 0.5 to 2, within ``least`` and ``most``."""
    factor = min(max(wanted_s / max(took_s, 0.001), 0.5), 2.0)
    return min(max(int(size * factor), least), most)


def _postgres_engine(url: str) -> Engine:
    parsed = PostgresUrl.parse(url)
    driver()  # unlike SQLAlchemy's import error, this one names the extra
    return sa.create_engine(
        "postgresql+psycopg://",
        creator=lambda: track(open_connection(parsed, parsed.current_conninfo())),
        isolation_level="READ COMMITTED",
        max_overflow=-1,
        hide_parameters=True,
        query_cache_size=COMPILED_CACHE_SIZE,
    )


def _sqlite_engine(url: str, ledger: str) -> Engine:
    path, is_ledger_file = path_of(url), not is_postgres(ledger) and is_same_ledger(url, ledger)

    def connect() -> sqlite3.Connection:
        uri = f"file:{quote(str(path))}?mode=rw"
        conn = sqlite3.connect(uri, uri=True, isolation_level=None, check_same_thread=False)
        conn.execute("PRAGMA fullfsync = ON")  # makes commits durable on macOS
        conn.execute("PRAGMA foreign_keys = ON")
        identifiers.register(conn)
        if is_ledger_file:
            conn.execute("PRAGMA wal_autocheckpoint = 0")  # the ledger's writer checkpoints between writes
        return conn

    engine = sa.create_engine(
        "sqlite://",
        creator=connect,
        poolclass=QueuePool,
        max_overflow=-1,
        hide_parameters=True,
        query_cache_size=COMPILED_CACHE_SIZE,
    )

    @event.listens_for(engine, "begin")
    def begin(db: Connection) -> None:
        db.exec_driver_sql("BEGIN" if db.get_execution_options().get(_READ_ONLY_OPTION) else "BEGIN IMMEDIATE")

    return engine


@contextmanager
def _sqlite_timeouts(db: Connection, lock_ms: int, statement_ms: int) -> Iterator[None]:
    """Limit lock waits and statements, and finally roll back and discard the connection."""
    connection: Any = db.connection.driver_connection
    connection.execute(f"PRAGMA busy_timeout = {lock_ms:d}")

    @event.listens_for(db, "before_cursor_execute")
    def set_deadline(*_: object) -> None:
        deadline = time.monotonic() + statement_ms / 1000
        connection.set_progress_handler(lambda: time.monotonic() > deadline, 10_000)

    try:
        yield
    finally:
        db.rollback()
        db.invalidate()


def is_lock_conflict(exc: sa.exc.DBAPIError) -> bool:
    """Return whether the error is a lock conflict or timeout, so that a smaller batch may succeed."""
    code = getattr(exc.orig, "sqlite_errorcode", None)
    if code is not None:
        return code & 0xFF in (sqlite3.SQLITE_BUSY, sqlite3.SQLITE_LOCKED, sqlite3.SQLITE_INTERRUPT)
    return (get_sqlstate(exc) or "")[:2] in ("55", "57", "40")


def is_transient_error(exc: sa.exc.DBAPIError) -> bool:
    """Return whether the error is a lock conflict, a timeout or a lost connection."""
    return is_lock_conflict(exc) or exc.connection_invalidated


def is_statement_timeout(exc: sa.exc.DBAPIError) -> bool:
    """Return whether a statement ran out of time, except while waiting for a row, which the context then names."""
    return get_sqlstate(exc) == "57014" and not re.search(r"user request|CONTEXT: .*\(\d+,\d+\)", str(exc.orig))


def describe_violation(exc: sa.exc.DBAPIError) -> str | None:
    """Describe the violated constraint, or return None for any other kind of error."""
    driver_error: Any = exc.orig
    if isinstance(driver_error, sqlite3.IntegrityError):
        return "another table references an expired row" if "FOREIGN KEY" in str(driver_error) else str(driver_error)
    sqlstate = get_sqlstate(exc) or ""
    if sqlstate[:2] != "23":
        return None
    table = driver_error.diag.table_name or "a table"
    constraint = driver_error.diag.constraint_name or driver_error.sqlstate
    return f"{table} {'references an expired row' if sqlstate == '23503' else 'rejects the change'} ({constraint})"


def error_summary(exc: sa.exc.DBAPIError) -> str:
    """Return the error's class and code. Its message is omitted because it may contain row data."""
    return f"the database reports {type(exc.orig).__name__} {get_sqlstate(exc) or ''}".rstrip()

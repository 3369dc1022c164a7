"""Ledger operations inside the application's own SQLite transaction, which the application commits."""

import sqlite3
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final

from redrive.errors import InvalidInput
from redrive.ledger.callers import (
    async_connection_error,
    autocommit_error,
    check_django,
    class_names,
    is_from_package,
    sqlite_autocommits,
    sync_connection_error,
    unsupported_connection_error,
    unwrap_session,
)
from redrive.ledger.migrate import check_environment
from redrive.ledger.sqlite.clock import LedgerClock
from redrive.ledger.sqlite.connect import translate
from redrive.ledger.sqlite.enqueue import advance_clock
from redrive.ledger.sqlite.inherited import check_begun_here
from redrive.ledger.sqlite.statements import sql
from redrive.ledger.sqlite.tx import CursorTx, SqliteSqlAlchemyTx
from redrive.ledger.tx import Tx
from redrive.process.greenlets import is_patched

LOCK_POLL_S: Final = 0.005
"""Seconds between tries for the write lock under gevent, where SQLite's own wait would block every greenlet."""
_SYNC_ATTRIBUTES: Final = ("exec_driver_sql", "get_bind", "vendor")
"""Attributes that identify a sync SQLAlchemy connection, a SQLAlchemy session or a Django connection."""


def run_in[T](
    connection: Any, path: Path, environment: str, clock: LedgerClock, operation: Callable[[Tx, int], T]
) -> T:
    """Run ``operation`` in the caller's open transaction on a sync connection or session.

    Raises :class:`InvalidInput` for a connection to another file, one without a transaction, or an async one.
    """
    tx = _sync_tx(connection, path)
    try:
        _check_file(tx, path)
        _check_open(tx)
        # Write first to acquire the write lock, so no other writer can commit between our reads and writes.
        now = _poll_for_write_lock(tx, clock) if is_patched() else advance_clock(tx, clock.estimate())
        check_begun_here(path)
        check_environment(tx.rows(sql("environment"))[0][0], environment, str(path))
        return operation(tx, now)
    except sqlite3.Error as exc:
        raise translate(exc, path) from exc
    except Exception as exc:
        original = getattr(exc, "orig", None)  # unwrap a SQLAlchemy error
        if isinstance(original, sqlite3.Error):
            raise translate(original, path) from exc
        raise


def _poll_for_write_lock(tx: Tx, clock: LedgerClock) -> int:
    """Advance and return ledger time. Other greenlets run while this waits, for up to the connection's busy timeout."""
    timeout_ms = int(tx.rows("PRAGMA busy_timeout")[0][0])
    deadline = time.monotonic() + timeout_ms / 1000
    while True:
        tx.rows("PRAGMA busy_timeout = 0")
        try:
            return advance_clock(tx, clock.estimate())
        except Exception as exc:
            code = getattr(getattr(exc, "orig", exc), "sqlite_errorcode", None)  # unwrap a SQLAlchemy error
            if code not in (sqlite3.SQLITE_BUSY, sqlite3.SQLITE_BUSY_RECOVERY) or time.monotonic() >= deadline:
                raise
        finally:
            tx.rows(f"PRAGMA busy_timeout = {timeout_ms}")
        time.sleep(LOCK_POLL_S)


async def run_in_async[T](
    connection: Any, path: Path, environment: str, clock: LedgerClock, operation: Callable[[Tx, int], T]
) -> T:
    """Call :func:`run_in` through a SQLAlchemy ``AsyncConnection`` or ``AsyncSession``."""
    connection = unwrap_session(connection)
    kinds = class_names(connection)
    if is_from_package("sqlalchemy", kinds) and hasattr(connection, "run_sync"):
        result: T = await connection.run_sync(lambda sync: run_in(sync, path, environment, clock, operation))
        return result
    is_sync_connection = "sqlite3.Connection" in kinds or any(map(partial(hasattr, connection), _SYNC_ATTRIBUTES))
    raise sync_connection_error() if is_sync_connection else _not_a_connection_error(connection)


def _sync_tx(connection: Any, path: Path) -> CursorTx | SqliteSqlAlchemyTx:
    connection = unwrap_session(connection)
    kinds = class_names(connection)
    if "sqlite3.Connection" in kinds:
        return CursorTx(connection)
    if hasattr(connection, "run_sync"):
        raise async_connection_error()
    if is_from_package("sqlalchemy", kinds):
        if hasattr(connection, "get_bind"):  # a Session
            connection = connection.connection()
        if not hasattr(connection, "exec_driver_sql"):
            raise _not_a_connection_error(connection)
        if connection.dialect.name != "sqlite":
            raise _wrong_database_error(path)
        return SqliteSqlAlchemyTx(connection)
    if is_from_package("django", kinds) and hasattr(connection, "vendor"):
        if not check_django(connection, "sqlite"):
            raise _wrong_database_error(path)
        return CursorTx(connection.connection)
    raise _not_a_connection_error(connection)


def _not_a_connection_error(connection: Any) -> InvalidInput:
    hint = "pass a sqlite3, SQLAlchemy or Django connection, or a SQLAlchemy session"
    return unsupported_connection_error(connection, hint)


def _check_file(tx: Tx, path: Path) -> None:
    """Require a connection to the ledger's file, without reading a database page."""
    files = [row[2] for row in tx.rows("PRAGMA database_list") if row[1] == "main"]
    if not files or not files[0] or not Path(files[0]).samefile(path):
        raise _wrong_database_error(path)


def _check_open(tx: CursorTx | SqliteSqlAlchemyTx) -> None:
    """Require an open transaction.

    Call this after the first statement, because SQLAlchemy begins transactions lazily. It queries the driver, because
    SQLAlchemy does not track SQLite's autocommit state.
    """
    driver: Any = tx.conn if isinstance(tx, CursorTx) else tx.connection.connection.driver_connection
    if sqlite_autocommits(driver):
        raise autocommit_error("execute BEGIN IMMEDIATE first, or use a transactional connection")


def _wrong_database_error(path: Path) -> InvalidInput:
    return InvalidInput(
        "the connection is not to the ledger's database",
        param="connection",
        hint=f"connect to {path.name}, or enqueue without a connection",
    )

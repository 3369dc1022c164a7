"""Transaction adapters for the SQLite ledger's connections and the application's."""

import sqlite3
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from itertools import chain
from typing import Final, Literal

lazy import sqlalchemy as sa

from redrive.ledger.sqlite.statements import get_statement, multi_row_insert, order_params
from redrive.ledger.tx import BaseTx, Enqueuer, Params, Row, Savepoint

_SAVEPOINT: Final = "redrive_part"
_ROWS_PER_INSERT: Final = 20
"""A table with triggers or many indexes costs about as much per statement as per row."""


class _SqliteSavepoint(Savepoint):
    __slots__ = ("_execute",)

    def __init__(self, execute: Callable[[str], object]) -> None:
        self._execute = execute

    def undo(self) -> None:
        self._execute(f"ROLLBACK TO {_SAVEPOINT}")


class SqliteTx(BaseTx):
    """Base class for SQLite transactions. Subclasses execute statements through a specific driver."""

    __slots__ = ()
    dialect: Final[Literal["sqlite"]] = "sqlite"

    @contextmanager
    def savepoint(self) -> Iterator[Savepoint]:
        """Open a savepoint. Nested savepoints can share a name, which refers to the innermost one."""
        callback_count = len(self.after_commit)
        self.run(f"SAVEPOINT {_SAVEPOINT}")
        try:
            yield _SqliteSavepoint(self.run)
        except BaseException:
            del self.after_commit[callback_count:]
            if self.is_open():  # else SQLite itself has rolled everything back (disk full, I/O error)
                self.run(f"ROLLBACK TO {_SAVEPOINT}")
                self.run(f"RELEASE {_SAVEPOINT}")
            raise
        self.run(f"RELEASE {_SAVEPOINT}")

    def is_open(self) -> bool:
        """Return whether the transaction is still open."""
        return True

    def refused(self, exc: Exception) -> bool:
        """Return whether ``exc`` is a violation of a constraint, trigger or unique index."""
        original = getattr(exc, "orig", exc)  # unwrap a SQLAlchemy error
        return isinstance(original, sqlite3.IntegrityError)


class RawTx(SqliteTx):
    """A transaction on a standard library connection."""

    __slots__ = ("_after_commit", "conn", "ledger")

    def __init__(self, conn: sqlite3.Connection, ledger: Enqueuer | None = None) -> None:
        self.conn = conn
        self.ledger = ledger
        self._after_commit: list[Callable[[], None]] = []

    @property
    def after_commit(self) -> list[Callable[[], None]]:
        return self._after_commit

    def rows(self, sql: str, params: Params = ()) -> list[Row]:
        sql = get_statement(sql)
        return self.conn.execute(sql, order_params(sql, params)).fetchall()

    def run(self, sql: str, params: Params = ()) -> int:
        sql = get_statement(sql)
        return self.conn.execute(sql, order_params(sql, params)).rowcount

    def many(self, sql: str, params: Sequence[Params]) -> int:
        sql = get_statement(sql)
        if getattr(sql, "order", None) is not None:
            params = [order_params(sql, row) for row in params]
        grouped_count = len(params) - len(params) % _ROWS_PER_INSERT
        if not (grouped_count and (insert := multi_row_insert(sql, _ROWS_PER_INSERT))):
            return self.conn.executemany(sql, params).rowcount
        groups = (params[start : start + _ROWS_PER_INSERT] for start in range(0, grouped_count, _ROWS_PER_INSERT))
        inserted = self.conn.executemany(insert, (tuple(chain.from_iterable(rows)) for rows in groups)).rowcount
        return inserted + self.conn.executemany(sql, params[grouped_count:]).rowcount

    def is_open(self) -> bool:
        return self.conn.in_transaction


class CursorTx(SqliteTx):
    """A transaction on the application's ``sqlite3`` connection that ignores its row factory."""

    __slots__ = ("conn",)

    def __init__(self, conn: sqlite3.Connection) -> None:
        self.conn = conn

    def _execute(self, statement: str, params: Params) -> sqlite3.Cursor:
        statement = get_statement(statement)
        cursor = self.conn.cursor()
        cursor.row_factory = None
        return cursor.execute(statement, order_params(statement, params))

    def rows(self, sql: str, params: Params = ()) -> list[Row]:
        return self._execute(sql, params).fetchall()

    def run(self, sql: str, params: Params = ()) -> int:
        return self._execute(sql, params).rowcount

    def is_open(self) -> bool:
        return self.conn.in_transaction


class SqliteSqlAlchemyTx(SqliteTx):
    """A transaction on a SQLAlchemy connection, sync or (through ``run_sync``) async."""

    __slots__ = ("connection",)

    def __init__(self, connection: sa.Connection) -> None:
        self.connection = connection

    def rows(self, sql: str, params: Params = ()) -> list[Row]:
        sql = get_statement(sql)
        return [tuple(row) for row in self.connection.exec_driver_sql(sql, tuple(order_params(sql, params))).fetchall()]

    def run(self, sql: str, params: Params = ()) -> int:
        sql = get_statement(sql)
        return self.connection.exec_driver_sql(sql, tuple(order_params(sql, params))).rowcount

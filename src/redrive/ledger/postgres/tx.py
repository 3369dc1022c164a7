"""Transaction adapters for each supported PostgreSQL driver.

Ledger operations are synchronous. On an async connection they run through SQLAlchemy's greenlet bridge, which suspends
them without blocking the event loop. Cancellation is raised at the suspended statement.
"""

from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import contextmanager
from importlib.util import find_spec
from typing import Any, Final, Literal

lazy import psycopg
lazy import sqlalchemy as sa
lazy from psycopg.rows import tuple_row
lazy from sqlalchemy.util import await_only, greenlet_spawn

from redrive.errors import ConfigError
from redrive.ledger.postgres.connect import PREPARE_ON_REQUEST, driver, get_sqlstate
from redrive.ledger.postgres.statements import StatementText, get_statement, render_sql
from redrive.ledger.statements import StatementName
from redrive.ledger.tx import BaseTx, Enqueuer, Params, Row, Savepoint

_SAVEPOINT: Final = "redrive_part"
_PREPARED: Final = frozenset(
    {"accept", "publish", "submit_jobs", "submit_events", "reserve", "close_successes", "close_failures", "look"}
)
"""The statements that run for every delivery. Each only calls a function, so its plan cannot go stale."""
_NO_STREAMING: Final = {"stream_results": False}
"""Overrides the application's streaming option, since a server-side cursor would run statements incrementally."""


class _PostgresSavepoint(Savepoint):
    __slots__ = ("_tx",)

    def __init__(self, tx: PostgresTx) -> None:
        self._tx = tx

    def undo(self) -> None:
        self._tx.post(f"ROLLBACK TO SAVEPOINT {_SAVEPOINT}")


class PostgresTx(BaseTx):
    """Base class for PostgreSQL transactions. Subclasses execute statements through a specific driver."""

    __slots__ = ("schema",)
    dialect: Final[Literal["postgres"]] = "postgres"

    def __init__(self, schema: str) -> None:
        self.schema = schema

    def _text(self, sql: str) -> StatementText:
        """Render a named statement or literal SQL for this schema, with both ``$1`` and ``%s`` placeholders."""
        return get_statement(sql, self.schema) if type(sql) is StatementName else render_sql(sql, self.schema)

    @contextmanager
    def savepoint(self) -> Iterator[Savepoint]:
        """Open a savepoint. Nested savepoints can share a name, which refers to the innermost one."""
        callback_count = len(self.after_commit)
        self.post(f"SAVEPOINT {_SAVEPOINT}")
        try:
            yield _PostgresSavepoint(self)
        except Exception:
            del self.after_commit[callback_count:]
            self.run(f"ROLLBACK TO SAVEPOINT {_SAVEPOINT}")
            self.run(f"RELEASE SAVEPOINT {_SAVEPOINT}")
            raise
        self.post(f"RELEASE SAVEPOINT {_SAVEPOINT}")

    def refused(self, exc: Exception) -> bool:
        """Return whether ``exc`` is an integrity constraint violation (SQLSTATE class 23)."""
        return (get_sqlstate(exc) or "")[:2] == "23"


class PsycopgTx(PostgresTx):
    """A transaction on a psycopg connection that ignores its row and cursor factories."""

    __slots__ = ("_after_commit", "_cursor", "_tuple_row", "conn", "ledger")

    def __init__(self, conn: psycopg.Connection[Any], schema: str, ledger: Enqueuer | None = None) -> None:
        super().__init__(schema)
        self.ledger = ledger
        self.conn = conn
        self._after_commit: list[Callable[[], None]] = []
        module = driver()
        self._cursor, self._tuple_row = module.RawCursor, module.rows.tuple_row

    @property
    def after_commit(self) -> list[Callable[[], None]]:
        return self._after_commit

    def _execute(self, sql: str, params: Params) -> psycopg.Cursor[Any]:
        cursor: psycopg.Cursor[Any] = self._cursor(self.conn, row_factory=self._tuple_row)
        prepare = True if self.conn.prepare_threshold == PREPARE_ON_REQUEST and sql in _PREPARED else None
        # The binary format halves the cost of numbers and bytes on both client and server.
        return cursor.execute(self._text(sql).dollar, params or None, prepare=prepare, binary=True)

    def rows(self, sql: str, params: Params = ()) -> list[Row]:
        return self._execute(sql, params).fetchall()

    def run(self, sql: str, params: Params = ()) -> int:
        return self._execute(sql, params).rowcount

    def post(self, sql: str, params: Params = ()) -> None:
        """Execute a statement. In pipeline mode, do not wait for the result."""
        self._execute(sql, params)

    def deferred_rows(self, sql: str, params: Params = ()) -> Callable[[], list[Row]]:
        """Execute a query as :meth:`post` does, and return a function that fetches its rows."""
        return self._execute(sql, params).fetchall

    def many(self, sql: str, params: Sequence[Params]) -> int:
        """Execute a statement for each parameter set, in one round trip."""
        if len(params) <= 1:  # executemany would open a pipeline and prepare the statement
            return super().many(sql, params)
        cursor = self._cursor(self.conn)
        cursor.executemany(self._text(sql).dollar, params)
        return int(cursor.rowcount)


class AsyncPsycopgTx(PostgresTx):
    """A transaction on a psycopg async connection. Use it inside :func:`run_with_async_driver`."""

    __slots__ = ("conn",)

    def __init__(self, conn: psycopg.AsyncConnection[Any], schema: str) -> None:
        super().__init__(schema)
        self.conn = conn

    async def _execute(self, sql: str, params: Params) -> psycopg.AsyncCursor[Any]:
        cursor = driver().AsyncRawCursor(self.conn, row_factory=tuple_row)
        executed_cursor: psycopg.AsyncCursor[Any] = await cursor.execute(
            self._text(sql).dollar, params or None, binary=True
        )
        return executed_cursor

    async def _rows(self, sql: str, params: Params) -> list[Row]:
        return await (await self._execute(sql, params)).fetchall()

    def rows(self, sql: str, params: Params = ()) -> list[Row]:
        return _wait(self._rows(sql, params))

    def run(self, sql: str, params: Params = ()) -> int:
        return _wait(self._execute(sql, params)).rowcount


class AsyncpgTx(PostgresTx):
    """A transaction on an asyncpg connection. Use it inside :func:`run_with_async_driver`."""

    __slots__ = ("conn",)

    def __init__(self, conn: Any, schema: str) -> None:
        super().__init__(schema)
        self.conn = conn

    async def _rows(self, sql: str, params: Params) -> list[Row]:
        return [tuple(record) for record in await self.conn.fetch(self._text(sql).dollar, *params)]

    def rows(self, sql: str, params: Params = ()) -> list[Row]:
        return _wait(self._rows(sql, params))

    def run(self, sql: str, params: Params = ()) -> int:
        status: str = _wait(self.conn.execute(self._text(sql).dollar, *params))
        count = status.rpartition(" ")[2]
        return int(count) if count.isdecimal() else -1


class PostgresSqlAlchemyTx(PostgresTx):
    """A transaction on a SQLAlchemy connection, sync or (through ``run_sync``) async."""

    __slots__ = ("_uses_numbered_params", "connection")

    def __init__(self, connection: sa.Connection, schema: str) -> None:
        super().__init__(schema)
        self.connection = connection
        self._uses_numbered_params = connection.dialect.paramstyle.startswith("numeric")

    def _execute(self, sql: str, params: Params) -> sa.CursorResult[Any]:
        """Execute a statement with the placeholders that the driver expects: ``$1`` (dollar) or ``%s`` (percent)."""
        text = self._text(sql)
        if self._uses_numbered_params:
            return self.connection.exec_driver_sql(text.dollar, tuple(params), execution_options=_NO_STREAMING)
        values = tuple(params[index] for index in text.order)
        # Without parameters the driver leaves percent signs alone.
        return self.connection.exec_driver_sql(
            text.percent if values else text.dollar, values or None, execution_options=_NO_STREAMING
        )

    def rows(self, sql: str, params: Params = ()) -> list[Row]:
        return [tuple(row) for row in self._execute(sql, params).fetchall()]

    def run(self, sql: str, params: Params = ()) -> int:
        return self._execute(sql, params).rowcount


class DjangoTx(PostgresTx):
    """A transaction on Django's connection."""

    __slots__ = ("connection",)

    def __init__(self, connection: Any, schema: str) -> None:
        super().__init__(schema)
        self.connection = connection

    def rows(self, sql: str, params: Params = ()) -> list[Row]:
        text = self._text(sql)
        with self.connection.cursor() as cursor:
            cursor.execute(text.percent, [params[index] for index in text.order])
            return [tuple(row) for row in cursor.fetchall()]

    def run(self, sql: str, params: Params = ()) -> int:
        text = self._text(sql)
        with self.connection.cursor() as cursor:
            cursor.execute(text.percent, [params[index] for index in text.order])
            count: int = cursor.rowcount
            return count


async def run_with_async_driver[T](work: Callable[[], T]) -> T:
    """Run synchronous code whose statements wait on an async driver."""
    if find_spec("greenlet") is None:
        raise ConfigError(
            "an async connection needs the greenlet package", param="connection", hint="pip install greenlet"
        )
    result: T = await greenlet_spawn(work)
    return result


def _wait[T](coroutine: Coroutine[Any, Any, T]) -> T:
    """Await a coroutine from synchronous code, which must be running under :func:`run_with_async_driver`."""
    result: T = await_only(coroutine)
    return result

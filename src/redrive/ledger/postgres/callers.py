"""Ledger operations inside the application's own PostgreSQL transaction, which the application commits."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final

from redrive.errors import EnvironmentMismatch, InvalidInput, LedgerVersion
from redrive.ledger.callers import (
    async_connection_error,
    autocommit_error,
    check_django,
    class_names,
    is_from_package,
    postgres_autocommits,
    sync_connection_error,
    unsupported_connection_error,
    unwrap_session,
)
from redrive.ledger.migrate import check_environment
from redrive.ledger.postgres.connect import PostgresUrl, get_sqlstate, translate_errors
from redrive.ledger.postgres.tx import (
    AsyncpgTx,
    AsyncPsycopgTx,
    DjangoTx,
    PostgresSqlAlchemyTx,
    PostgresTx,
    PsycopgTx,
    run_with_async_driver,
)
from redrive.ledger.statements import sql

_ASYNCPG: Final = frozenset({"asyncpg.Connection", "asyncpg.PoolConnectionProxy"})


class CallerTransactions:
    """A runner for operations in the application's transactions. Tests pass ``clock`` to override ledger time."""

    def __init__(self, url: PostgresUrl, clock: Callable[[], int] | None) -> None:
        self._url = url
        self._clock = clock

    def run[T](self, connection: Any, work: Callable[[PostgresTx], T]) -> T:
        """Run ``work(tx)`` in the open transaction of a sync connection or session."""
        with _connection_errors(self._url.where), translate_errors(self._url.where):
            tx = sync_tx(connection, self._url.schema)
            self._set_clock(tx)
            return work(tx)

    async def run_async[T](self, connection: Any, work: Callable[[PostgresTx], T]) -> T:
        """Run ``work(tx)`` in the open transaction of an async connection or session."""
        connection = unwrap_session(connection)
        tx = async_tx(connection, self._url.schema)
        if tx is None:
            result: T = await connection.run_sync(lambda sync: self.run(sync, work))
            return result

        def bridge() -> T:
            with _connection_errors(self._url.where), translate_errors(self._url.where):
                self._set_clock(tx)
                return work(tx)

        return await run_with_async_driver(bridge)

    def _set_clock(self, tx: PostgresTx) -> None:
        """If a test has supplied a clock, make the transaction use its time instead of the server's."""
        if self._clock is not None:
            tx.rows(sql("transaction_settings"), (str(self._clock()),))


def sync_tx(connection: Any, schema: str) -> PostgresTx:
    """Wrap the open transaction of a psycopg, SQLAlchemy or Django connection to PostgreSQL.

    Raise :class:`InvalidInput` for any other object, an async connection, or a connection that would autocommit.
    """
    connection = unwrap_session(connection)
    kinds = class_names(connection)
    if "psycopg.AsyncConnection" in kinds or kinds & _ASYNCPG:
        raise async_connection_error()
    if "psycopg.Connection" in kinds:
        _check_psycopg(connection)
        return PsycopgTx(connection, schema)
    if is_from_package("sqlalchemy", kinds):
        return _sqlalchemy_tx(connection, schema)
    if is_from_package("django", kinds):
        return _django_tx(connection, schema)
    raise _not_a_connection_error(connection)


def async_tx(connection: Any, schema: str) -> PostgresTx | None:
    """Wrap an async connection's open transaction, with the same validation as :func:`sync_tx`.

    Return None for SQLAlchemy, which provides its own ``run_sync``.
    """
    kinds = class_names(connection)
    if "psycopg.AsyncConnection" in kinds:
        _check_psycopg(connection)
        return AsyncPsycopgTx(connection, schema)
    if kinds & _ASYNCPG:
        if connection.is_closed():
            raise _closed_error()
        if not connection.is_in_transaction():
            raise autocommit_error("start a transaction: async with connection.transaction(): ...")
        return AsyncpgTx(connection, schema)
    if is_from_package("sqlalchemy", kinds):
        if hasattr(connection, "run_sync"):
            return None
        if not (hasattr(connection, "exec_driver_sql") or hasattr(connection, "get_bind")):
            raise _not_a_connection_error(connection)
        raise sync_connection_error()
    if "psycopg.Connection" in kinds or (hasattr(connection, "vendor") and is_from_package("django", kinds)):
        raise sync_connection_error()
    raise _not_a_connection_error(connection)


def check_transaction(tx: PostgresTx, stamped: str) -> int:
    """Check that the transaction is on the ledger identified by ``stamped``, and return ledger time."""
    ledger_environment, now, created_at = tx.rows(sql("caller_begin"))[0]
    check_environment(ledger_environment, stamped.partition("@")[0], "of this connection")
    if f"{ledger_environment}@{created_at}" != stamped:
        raise _wrong_database_error("the ledger")
    return int(now)


@contextmanager
def _connection_errors(where: str) -> Iterator[None]:
    """Report a missing or different ledger as an invalid ``connection`` argument."""
    try:
        yield
    except (LedgerVersion, InvalidInput, EnvironmentMismatch) as exc:
        state = None if exc.__cause__ is None else get_sqlstate(exc.__cause__)
        # redrive's SQL functions raise SQLSTATE RD003 if the connection is to another ledger.
        if isinstance(exc, LedgerVersion) or state == "RD003":
            raise _wrong_database_error(f"the ledger {where}") from exc
        raise


def _check_psycopg(connection: Any) -> None:
    if connection.closed:
        raise _closed_error()
    if connection.autocommit and connection.info.transaction_status.name == "IDLE":
        raise autocommit_error("start a transaction: with connection.transaction(): ...")


def _sqlalchemy_tx(connection: Any, schema: str) -> PostgresSqlAlchemyTx:
    if hasattr(connection, "run_sync"):
        raise async_connection_error()
    if hasattr(connection, "get_bind"):  # a Session
        connection = connection.connection()
    if not hasattr(connection, "exec_driver_sql"):
        raise _not_a_connection_error(connection)
    if connection.dialect.name != "postgresql":
        raise _wrong_database_error("the ledger")
    if postgres_autocommits(connection.connection.dbapi_connection):
        raise autocommit_error("use a connection without isolation_level AUTOCOMMIT")
    return PostgresSqlAlchemyTx(connection, schema)


def _django_tx(connection: Any, schema: str) -> DjangoTx:
    if not hasattr(connection, "vendor"):
        raise _not_a_connection_error(connection)
    if not check_django(connection, "postgresql"):
        raise _wrong_database_error("the ledger")
    return DjangoTx(connection, schema)


def _wrong_database_error(ledger: str) -> InvalidInput:
    return InvalidInput(
        f"the connection is not to the database of {ledger}, or has no access to its schema",
        param="connection",
        hint="connect to the ledger's PostgreSQL database, or enqueue without a connection",
    )


def _closed_error() -> InvalidInput:
    return InvalidInput("the connection is closed", param="connection")


def _not_a_connection_error(connection: Any) -> InvalidInput:
    hint = "pass a psycopg, asyncpg, SQLAlchemy or Django connection, or a SQLAlchemy session"
    return unsupported_connection_error(connection, hint)

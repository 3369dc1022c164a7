"""Deduplication of received webhooks, in the same transaction that processes them.

Each message ID is inserted under a unique constraint. If two copies arrive at once, the second waits for the first
transaction. It is a duplicate if that transaction commits, and is processed if it rolls back.
"""

import itertools
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import timedelta
from typing import Any, Final

from sqlalchemy import BigInteger, Column, Delete, Index, MetaData, String, Table, delete, func, select
from sqlalchemy.dialects import postgresql, sqlite
from sqlalchemy.schema import CreateIndex, CreateTable

from redrive.domain.values import check_label, retention_us
from redrive.errors import InvalidInput
from redrive.ledger.callers import (
    async_connection_error,
    autocommit_error,
    check_django,
    class_names,
    is_from_package,
    postgres_autocommits,
    sqlite_autocommits,
    sync_connection_error,
    unwrap_session,
)
from redrive.process.argument_types import constructor_reports_wrong_types
from redrive.receiver.message import ReusableId
from redrive.webhooks.signing import TOLERANCE_S
lazy from redrive.ledger.postgres.connect import get_sqlstate

TABLE: Final = "redrive_inbox"
KEEP: Final = "365d"
"""Default retention of message IDs. Matches how long redrive keeps delivery IDs by default."""
MAX_SOURCE: Final = 100
MAX_ID: Final = 255
PRUNE_EVERY: Final = 100
"""Number of new messages between deletions of expired IDs. A process also prunes on its first new message."""
PRUNE_BATCH_SIZE: Final = 1000
"""Maximum number of expired IDs deleted at a time."""

_CREATE_LOCK_KEY: Final = 0x72656472_696E626F
"""PostgreSQL advisory lock for creating the table. `IF NOT EXISTS` alone can fail when run concurrently."""
_DIALECTS: Final[dict[str, Any]] = {"postgresql": postgresql, "sqlite": sqlite}


@constructor_reports_wrong_types
class Inbox:
    """Deduplicates webhooks using a ``redrive_inbox`` table in your own database.

    Methods take a SQLAlchemy connection or session, or a Django connection, to PostgreSQL or SQLite with an open
    transaction. They raise :class:`InvalidInput` for any other connection.

    Args:
        source: Namespace for message IDs. Use one per sender, and one per endpoint if several endpoints receive the
            same messages.
        keep: How long to keep IDs: a timedelta, a string such as ``90d``, or None for no expiry. Must cover
            the sender's retries and replays, and be at least 10 minutes. Defaults to 365 days.
        metadata: Your SQLAlchemy ``MetaData``, to create and migrate the table together with your own.
        clock: Returns Unix time in seconds.
    """

    def __init__(
        self,
        source: str = "",
        *,
        keep: timedelta | str | None = KEEP,
        metadata: MetaData | None = None,
        clock: Callable[[], float] = time.time,
    ) -> None:
        self._prefix = f"{check_label(source, 'source', max_length=MAX_SOURCE)}." if source else ""
        self._keep_s = None if keep is None else retention_us(keep, "keep") // 1_000_000
        if self._keep_s is not None and self._keep_s < 2 * TOLERANCE_S:
            raise InvalidInput(
                f"keep must be at least {2 * TOLERANCE_S} s, the time for which a signature is valid",
                param="keep",
                hint="the default of 365 days covers redrive's retries and later replays",
            )
        self._clock = clock
        self._insert_counter = itertools.count()
        self.table = Table(
            TABLE,
            MetaData() if metadata is None else metadata,
            Column("id", String(MAX_SOURCE + 1 + MAX_ID), primary_key=True),
            Column("forget_at", BigInteger),
            Index(f"{TABLE}_forget_at", "forget_at"),
            keep_existing=True,
        )

    def record_if_new(self, connection: Any, message_id: str) -> bool:
        """Record a message ID and return whether it is new.

        Call this first in the transaction, and process the message in that transaction only if it is new. Respond with
        the same HTTP status either way. Blocks while another transaction is processing the same message.

        Args:
            connection: Connection or session with an open transaction.
            message_id: The ``id`` of the message returned by ``verify``.

        Raises:
            InvalidInput: The message ID is invalid or the connection is unsupported.
        """
        # Message IDs cannot contain a dot, so "source.id" is unambiguous.
        if not isinstance(message_id, str) or not 1 <= len(message_id) <= MAX_ID or "." in message_id:
            raise InvalidInput(
                f"message_id must be a string of 1 to {MAX_ID} characters without dots",
                param="message_id",
                hint="pass the id of the message returned by verify()",
            )
        if isinstance(message_id, ReusableId):
            message_id = f"{message_id}@{message_id.erased_at}"
        vendor, execute = _executor_for(connection)
        now = int(self._clock())
        forget_at = None if self._keep_s is None else now + self._keep_s
        insert = _DIALECTS[vendor].insert(self.table).values(id=self._prefix + message_id, forget_at=forget_at)
        with _explain_missing_table():
            is_new = execute(insert.on_conflict_do_nothing()) == 1
            if is_new and next(self._insert_counter) % PRUNE_EVERY == 0:
                execute(self._expired(vendor, now, PRUNE_BATCH_SIZE))
        return is_new

    def prune(self, connection: Any, limit: int = PRUNE_BATCH_SIZE) -> int:
        """Delete expired message IDs and return the number deleted. :meth:`record_if_new` also does this periodically.

        Args:
            connection: Connection or session with an open transaction.
            limit: Maximum number of IDs to delete. Defaults to 1,000.
        """
        vendor, execute = _executor_for(connection)
        with _explain_missing_table():
            return execute(self._expired(vendor, int(self._clock()), limit))

    def create(self, connection: Any) -> None:
        """Create the table unless it exists. Not needed where it is created with your own ``metadata``."""
        if _is_django(connection):
            raise InvalidInput(
                "in Django, the inbox table is created by a migration",
                param="connection",
                hint='add "redrive.receiver.django" to INSTALLED_APPS, and run `manage.py migrate`',
            )
        connection = _sqlalchemy_connection(connection)
        if connection.dialect.name == "postgresql":
            connection.execute(select(func.pg_advisory_xact_lock(_CREATE_LOCK_KEY)))
        connection.execute(CreateTable(self.table, if_not_exists=True))
        for index in self.table.indexes:
            connection.execute(CreateIndex(index, if_not_exists=True))

    async def record_if_new_async(self, connection: Any, message_id: str) -> bool:
        """Run :meth:`record_if_new` on a SQLAlchemy ``AsyncConnection`` or ``AsyncSession``."""
        return await _run_sync(connection, lambda sync: self.record_if_new(sync, message_id))

    async def prune_async(self, connection: Any, limit: int = PRUNE_BATCH_SIZE) -> int:
        """Run :meth:`prune` on a SQLAlchemy ``AsyncConnection`` or ``AsyncSession``."""
        return await _run_sync(connection, lambda sync: self.prune(sync, limit))

    async def create_async(self, connection: Any) -> None:
        """Run :meth:`create` on a SQLAlchemy ``AsyncConnection`` or ``AsyncSession``."""
        await _run_sync(connection, self.create)

    def _expired(self, vendor: str, now: int, limit: int) -> Delete:
        """Build a DELETE for the oldest expired IDs that uses the index and skips locked rows."""
        column = self.table.c
        oldest = select(column.id).where(column.forget_at < now).order_by(column.forget_at).limit(limit)
        if vendor == "postgresql":  # use a CTE: a plain subquery may be re-evaluated and select more rows
            oldest = select(oldest.with_for_update(skip_locked=True).cte("chosen").c.id)
        return delete(self.table).where(column.id.in_(oldest))


def _executor_for(connection: Any) -> tuple[str, Callable[[Any], int]]:
    """Return the database vendor and a function that executes a statement and returns its row count."""
    if _is_django(connection):
        check_django(connection, _check_vendor(connection.vendor))
        return connection.vendor, lambda statement: _execute_by_django(connection, statement)
    connection = _sqlalchemy_connection(connection)
    options = {"preserve_rowcount": True}
    return connection.dialect.name, lambda statement: int(
        connection.execute(statement, execution_options=options).rowcount
    )


def _is_django(connection: Any) -> bool:
    return is_from_package("django", class_names(connection)) and hasattr(connection, "vendor")


def _check_vendor(vendor: str) -> str:
    if vendor not in _DIALECTS:
        raise InvalidInput(f"the inbox works on PostgreSQL and SQLite, not on {vendor}", param="connection")
    return vendor


def _execute_by_django(connection: Any, statement: Any) -> int:
    compiled = statement.compile(dialect=_DIALECTS[connection.vendor].dialect(paramstyle="format"))
    with connection.cursor() as cursor:
        cursor.execute(str(compiled), [compiled.params[name] for name in compiled.positiontup])
        return int(cursor.rowcount)


def _sqlalchemy_connection(connection: Any) -> Any:
    """Return the underlying SQLAlchemy connection, after checking that it is not in autocommit mode."""
    connection = unwrap_session(connection)
    if hasattr(connection, "run_sync"):
        raise async_connection_error()
    if hasattr(connection, "get_bind"):  # a Session
        connection = connection.connection()
    if not is_from_package("sqlalchemy", class_names(connection)) or not hasattr(connection, "exec_driver_sql"):
        raise InvalidInput(
            f"a {type(connection).__name__} is not a connection that the inbox can use",
            param="connection",
            hint="pass a SQLAlchemy connection or session, as in `with engine.begin() as connection:`, or Django's",
        )
    vendor = _check_vendor(connection.dialect.name)
    if not connection.in_transaction():
        connection.begin()  # some drivers only report their commit mode after the transaction begins
    driver = connection.connection
    is_autocommit = (
        sqlite_autocommits(driver.driver_connection)
        if vendor == "sqlite"
        else postgres_autocommits(driver.dbapi_connection)
    )
    if is_autocommit:
        raise autocommit_error(
            "use a transactional connection; autocommit would record the ID even if processing fails"
        )
    return connection


async def _run_sync[T](connection: Any, work: Callable[[Any], T]) -> T:
    connection = unwrap_session(connection)
    if not hasattr(connection, "run_sync"):
        raise sync_connection_error()
    result: T = await connection.run_sync(work)
    return result


@contextmanager
def _explain_missing_table() -> Iterator[None]:
    """Add setup instructions to the error raised when the inbox table is missing."""
    try:
        yield
    except Exception as exc:
        if get_sqlstate(exc) == "42P01" or f"no such table: {TABLE}" in str(exc):
            exc.add_note(
                f"hint: create {TABLE} with inbox.create(connection), with your own tables by Inbox(metadata=...), or "
                'in Django with "redrive.receiver.django" in INSTALLED_APPS and `manage.py migrate`'
            )
        raise

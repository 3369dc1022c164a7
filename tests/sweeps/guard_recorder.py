"""Record what batches on PostgreSQL do while new legal holds must wait for them."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

import sqlalchemy as sa
from sqlalchemy.engine.interfaces import CacheStats


@dataclass
class GuardedTransaction:
    """A transaction from its request for the guard until its connection returns to the pool."""

    statements: list[str] = field(default_factory=list)
    compiled: list[str] = field(default_factory=list)
    """The statements that were not in SQLAlchemy's cache."""


@contextmanager
def record_guarded_transactions() -> Iterator[list[GuardedTransaction]]:
    finished, running = list[GuardedTransaction](), dict[object, GuardedTransaction]()

    def on_statement(_db: Any, cursor: Any, sql: str, _parameters: Any, context: Any, _many: bool) -> None:
        if "set_config('redrive.batch'" in sql:
            running.setdefault(cursor.connection, GuardedTransaction())
        if transaction := running.get(cursor.connection):
            transaction.statements.append(sql)
            if context.cache_hit is not CacheStats.CACHE_HIT:
                transaction.compiled.append(sql)

    def on_checkin(connection: object, _record: object) -> None:
        if transaction := running.pop(connection, None):
            finished.append(transaction)

    listeners = [(sa.Engine, "before_cursor_execute", on_statement), (sa.Pool, "checkin", on_checkin)]
    for listener in listeners:
        sa.event.listen(*listener)
    try:
        yield finished
    finally:
        for listener in listeners:
            sa.event.remove(*listener)

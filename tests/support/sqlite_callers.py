"""Every kind of SQLite connection that a caller may enqueue on."""

import contextlib
import sqlite3
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import sqlalchemy as sa
from sqlalchemy.orm import Session
from tests.support.engine_support import (
    make_app,
)
from tests.support.postgres_callers import django_connection

from redrive import Context, Redrive

SYNC = ["sqlite3", "sqlite3 BEGIN", "Connection", "Session", "Django"]
ASYNC = ["AsyncConnection", "AsyncSession"]


async def noop_handler(context: Context, payload: Any) -> None:
    pass


@contextlib.contextmanager
def prepared_app(folder: Path) -> Iterator[Redrive]:
    with make_app(folder) as app:
        app.handler("job")(noop_handler)
        with contextlib.closing(sqlite3.connect(app.ledger.path)) as conn:
            conn.execute("CREATE TABLE mine (n INTEGER)")
        yield app


@contextlib.contextmanager
def connection(path: Path, kind: str) -> Iterator[tuple[Any, Callable[[], Any], Callable[[], Any]]]:
    """A connection with an open transaction, in which ``mine`` has got a row; its commit and its rollback."""
    if kind.startswith("sqlite3"):
        level: Any = None if kind.endswith("BEGIN") else "DEFERRED"
        with contextlib.closing(sqlite3.connect(path, isolation_level=level)) as conn:
            if level is None:
                conn.execute("BEGIN IMMEDIATE")
            conn.execute("INSERT INTO mine VALUES (1)")
            yield conn, lambda: conn.execute("COMMIT"), lambda: conn.execute("ROLLBACK")
        return
    if kind == "Django":
        from django.db import transaction

        with django_connection(f"sqlite:///{path}") as conn, contextlib.ExitStack() as stack:
            stack.enter_context(transaction.atomic(using=conn.alias))
            conn.cursor().execute("INSERT INTO mine VALUES (1)")

            def roll_back() -> None:
                transaction.set_rollback(True, using=conn.alias)
                stack.close()

            yield conn, stack.close, roll_back
        return
    engine = sa.create_engine(f"sqlite:///{path}")
    try:
        with Session(engine) if kind == "Session" else engine.connect() as sa_conn:
            sa_conn.execute(sa.text("INSERT INTO mine VALUES (1)"))
            yield sa_conn, sa_conn.commit, sa_conn.rollback
    finally:
        engine.dispose()

"""Empty ledgers for sandboxes. A process runs the migrations once, and then copies or empties the result."""

import contextlib
import os
import secrets
import sqlite3
import tempfile
from collections import defaultdict
from collections.abc import Callable, Iterator
from functools import cache
from multiprocessing.util import Finalize
from pathlib import Path
from typing import Final

lazy import psycopg

from redrive.config.database_urls import sqlite_url
from redrive.errors import RedriveError
from redrive.ledger import opening
from redrive.ledger.sqlite.tx import RawTx
from redrive.ledger.statements import sql
from redrive.ledger.tables.location import record_location
from redrive.process.fork import FORK_LOCK
lazy from redrive.ledger.postgres.statements import get_statement

ENVIRONMENT: Final = "testing"
_idle_schemas: Final[defaultdict[tuple[int, str], list[_ReusableSchema]]] = defaultdict(list)
"""The schemas that no sandbox is using, by process ID and database URL."""


def temporary_ledger(folder: Path, now: int) -> str:
    """Create a SQLite ledger in ``folder``, and return its URL."""
    path = folder / "redrive.db"
    path.write_bytes(_sqlite_template())
    with FORK_LOCK, contextlib.closing(sqlite3.connect(path)) as connection, connection:
        connection.execute("PRAGMA synchronous = OFF")
        RawTx(connection).run(sql("sandbox_set_created_at"), (now,))
        RawTx(connection).run(sql("clock_set"), (now,))
        record_location(RawTx(connection))
    return sqlite_url(path)


@cache
def _sqlite_template() -> bytes:
    with tempfile.TemporaryDirectory(prefix="redrive-testing-") as folder:
        path = Path(folder) / "template.db"
        opening.create(sqlite_url(path), ENVIRONMENT)
        return path.read_bytes()


@contextlib.contextmanager
def ledger_in(database_url: str, clock: Callable[[], int]) -> Iterator[str]:
    """Yield the URL of an empty ledger in the test's database."""
    if opening.is_postgres(database_url):
        idle = _idle_schemas[os.getpid(), database_url]
        if not (idle and (schema := idle.pop()).reset(clock())):
            schema = _ReusableSchema(database_url, clock)
        try:
            yield schema.url
        finally:
            idle.append(schema)
    else:
        url = opening.with_absolute_path(database_url)
        opening.create(url, ENVIRONMENT, clock)
        try:
            yield url
        finally:
            opening.drop(url)


class _ReusableSchema:
    """A PostgreSQL ledger that is dropped when the process exits.

    It is emptied before a test rather than after, when the test's fixtures may still hold locks. It keeps no connection
    open, so fixtures can drop its database.
    """

    def __init__(self, database_url: str, clock: Callable[[], int]) -> None:
        self.url = f"{database_url}{'&' if '?' in database_url else '?'}schema=redrive_test_{secrets.token_hex(6)}"
        if "notify=" not in database_url and "listen=" not in database_url:
            self.url += "&notify=off"  # a drain never waits for work, and a listener takes up to 0.5 s to stop
        opening.create(self.url, ENVIRONMENT, clock)
        Finalize(None, self._drop, exitpriority=0)  # unlike atexit, this also runs in a parallel test runner's children
        with opening._postgres_connection(self.url) as (connection, _):
            queries = connection.execute(self._statement("sandbox_seed_queries")).fetchall()
            self._seeds = [connection.execute(query).fetchall()[0][0] for (query,) in queries]

    def reset(self, now: int) -> bool:
        """Restore the rows of a new ledger. Return False if the schema was dropped or is still locked."""
        try:
            with opening._postgres_connection(self.url) as (connection, _), connection.transaction():
                connection.execute(";".join([self._statement("sandbox_empty"), *self._seeds]))
                connection.execute(self._statement("sandbox_set_created_at"), (now,))
        except psycopg.Error:
            return False
        return True

    def _statement(self, name: str) -> str:
        return get_statement(name, opening._parse_url(self.url).schema).dollar

    def _drop(self) -> None:
        with contextlib.suppress(RedriveError, psycopg.errors.InvalidSchemaName):  # a fixture has dropped it
            opening.drop(self.url)

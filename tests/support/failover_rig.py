"""Databases that go back in time: promoted standbys and restored backups."""

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import NamedTuple

import pytest
from tests.support.copies import make_original
from tests.support.services.postgres import PostgresServer
from tests.support.services.process import run

from redrive.ledger.postgres.statements import get_statement


class Rewindable(NamedTuple):
    """A database that can return to an earlier state while processes use it."""

    url: str
    mark: Callable[[], None]
    """Fix the state to return to."""
    rewind: Callable[[], None]


def two_hosts(first: PostgresServer, second: PostgresServer) -> str:
    """Return a URL that lists both servers."""
    return f"postgresql://postgres@127.0.0.1:{first.port},127.0.0.1:{second.port}/postgres"


def make_synchronous(primary: PostgresServer) -> None:
    """Make commits wait for the connected standby."""
    primary.set("synchronous_standby_names", "*")
    with primary.connect() as connection:
        connection.execute("CREATE TABLE replicated ()")  # returns once the standby confirms it


@contextmanager
def replicated() -> Iterator[tuple[PostgresServer, PostgresServer]]:
    """Start a primary and an asynchronous streaming standby."""
    with PostgresServer.start(durable=False, shared_buffers="16MB") as primary, primary.standby() as standby:
        standby.wait_for(primary)
        yield primary, standby


@contextmanager
def promotion(*, synchronous: bool) -> Iterator[Rewindable]:
    """The primary crashes and its standby takes over. A synchronous standby misses nothing."""
    with replicated() as (primary, standby):
        if synchronous:
            make_synchronous(primary)

        def mark() -> None:
            if not synchronous:
                standby.wait_for(primary)
                standby.stop_following()

        def rewind() -> None:
            primary.stop("immediate")
            standby.promote()

        yield Rewindable(two_hosts(standby, primary), mark, rewind)


@contextmanager
def postgres_backup(server: PostgresServer, *, in_place: bool) -> Iterator[Rewindable]:
    """A dump replaces the database or, with ``in_place``, only the ledger's schema, so that no connection ends.

    The restored ledger is declared the original before any worker sees it, so running workers continue.
    """
    name = server.create_database()
    dump = server.home / f"{name}.dump"

    def run_tool(program: str, *arguments: str | Path) -> None:
        code, output = run([server.bin / program, *arguments])
        assert code == 0, output

    def rewind() -> None:
        if in_place:
            script, declaration = dump.with_suffix(".sql"), get_statement("location_set", "redrive").dollar
            run_tool("pg_restore", "--clean", "--file", script, dump)
            run_tool("psql", "-1", "-v", "ON_ERROR_STOP=1", "-f", script, "-c", declaration, server.url(name))
            script.unlink()
            return
        restored = server.create_database()
        run_tool("pg_restore", "--dbname", server.url(restored), dump)
        make_original(server.url(restored))
        server.drop_database(name)
        with server.connect() as connection:
            connection.execute(f"ALTER DATABASE {restored} RENAME TO {name}")

    try:
        yield Rewindable(
            server.url(name), lambda: run_tool("pg_dump", "-Fc", "--no-sync", "-f", dump, server.url(name)), rewind
        )
    finally:
        dump.unlink(missing_ok=True)
        server.drop_database(name)


@contextmanager
def sqlite_backup(folder: Path) -> Iterator[Rewindable]:
    """A backup is written into the open file, as the ``.restore`` command of the SQLite shell does."""
    ledger, backup = folder / "ledger.db", folder / "backup.db"

    def copy(source: Path, target: Path) -> None:
        with closing(sqlite3.connect(source)) as reader, closing(sqlite3.connect(target)) as writer:
            reader.backup(writer)

    yield Rewindable(f"sqlite:///{ledger}", lambda: copy(ledger, backup), lambda: copy(backup, ledger))


@contextmanager
def rewindable(kind: str, request: pytest.FixtureRequest) -> Iterator[Rewindable]:
    """Return an empty database of the named kind."""
    if kind == "sqlite":
        database = sqlite_backup(request.getfixturevalue("tmp_path_factory").mktemp("ledger"))
    elif kind.startswith("postgres"):
        database = postgres_backup(request.getfixturevalue("postgres"), in_place=kind == "postgres_in_place")
    else:
        database = promotion(synchronous={"synchronous": True, "asynchronous": False}[kind])
    with database as opened:
        yield opened

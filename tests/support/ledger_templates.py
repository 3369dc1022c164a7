"""New ledgers as copies of a template, which is several times faster than running every migration.

While :func:`copied_ledgers` is active, ``app.init()`` and ``redrive init`` in the test process copy a template into a
new SQLite file or an untouched ``database``. Each copy gets its own ID, location, environment and creation time.
Anything else runs the real migrations, and so does every test marked ``real_migrations``.
"""

import os
import sqlite3
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any
from unittest import mock

import redrive
from redrive.ledger import opening
from redrive.ledger.migrate import SchemaMigration
from redrive.ledger.opening import create
from redrive.ledger.sqlite import migrate as sqlite_migrate
from redrive.ledger.sqlite.connect import connect, path_of
from redrive.ledger.sqlite.tx import RawTx
from redrive.ledger.tables.location import record_location
from redrive.process.fork import FORK_LOCK

if TYPE_CHECKING:
    from tests.support.services.postgres import PostgresServer

_FIRST_USER_OID = 16384
_IS_TOUCHED = f"""
SELECT EXISTS (SELECT FROM pg_depend WHERE objid >= {_FIRST_USER_OID})
    OR EXISTS (SELECT FROM pg_namespace WHERE oid >= {_FIRST_USER_OID})
    OR NOT EXISTS (SELECT FROM pg_namespace n, pg_init_privs WHERE n.oid = objoid AND nspname = 'public'
                   AND nspacl = initprivs)
    OR EXISTS (SELECT FROM pg_publication)
    OR EXISTS (SELECT FROM pg_default_acl)
    OR EXISTS (SELECT FROM pg_db_role_setting WHERE setdatabase = d.oid)
    OR EXISTS (SELECT FROM pg_replication_slots WHERE datoid = d.oid)
    OR EXISTS (SELECT FROM pg_stat_activity WHERE datid = d.oid AND pid <> pg_backend_pid() AND usesysid IS NOT NULL)
    OR datacl IS NOT NULL OR datdba >= {_FIRST_USER_OID} OR datconnlimit <> -1
FROM pg_database d WHERE datname = current_database()
"""
_replaceable: dict[str, tuple[PostgresServer, str]] = {}
_replacing = threading.Lock()


@contextmanager
def copied_ledgers(may_copy: Callable[[], object]) -> Iterator[None]:
    """Make redrive create new ledgers from templates whenever ``may_copy()`` is true."""
    version, sqlite_migrations = redrive.__version__, sqlite_migrate.migrations()
    _sqlite_template()  # before any test patches redrive

    def create_quickly(
        url: str, environment: str, clock: Callable[[], int] | None = None, *args: Any, **options: Any
    ) -> list[SchemaMigration]:
        if may_copy() and redrive.__version__ == version:
            if _is_new_file(url) and sqlite_migrate.migrations() == sqlite_migrations:
                new_ledger(path_of(url), environment, clock() if clock else time.time_ns() // 1000)
                return list(sqlite_migrations)
            if url in _replaceable and (applied := _replace_database(*_replaceable[url], environment, clock)):
                return applied
        return create(url, environment, clock, *args, **options)

    with mock.patch.object(opening, "create", create_quickly):
        yield


def new_ledger(path: Path, environment: str, now: int) -> None:
    """Create the SQLite ledger that ``create`` would at ``now``, in microseconds UTC."""
    with FORK_LOCK:
        connect(path, create=True).close()  # for SQLite's file permissions
        path.write_bytes(_sqlite_template())
        with closing(sqlite3.connect(path)) as connection, connection:
            connection.execute("UPDATE ledger SET environment = ?, created_at = ?", (environment, now))
            connection.execute("UPDATE ledger SET id = lower(hex(randomblob(16)))")
            record_location(RawTx(connection))
            connection.execute("UPDATE ledger_time SET now = ?", (now,))
            connection.execute("UPDATE schema_migration SET applied_at = ?", (now,))


def _is_new_file(url: str) -> bool:
    if not url.startswith("sqlite:"):
        return False
    path = path_of(url)
    is_writable = path.parent.is_dir() and os.access(path.parent, os.W_OK)
    return is_writable and not any(os.path.lexists(f"{path}{suffix}") for suffix in ("", "-wal", "-shm"))


@cache
def _sqlite_template() -> bytes:
    with TemporaryDirectory() as folder:
        path = Path(folder) / "ledger.db"
        create(f"sqlite:///{path}", "template", lambda: 0)
        assert [file.name for file in path.parent.iterdir()] == [path.name]
        return path.read_bytes()


@contextmanager
def empty_database(server: PostgresServer) -> Iterator[str]:
    """Yield the URL of a new database, which is replaced by a copy of the template if its first content is a ledger."""
    name = server.create_database()
    url = server.url(name)
    _replaceable[url] = server, name
    yield url
    del _replaceable[url]
    server.drop_database(name)


def _replace_database(
    server: PostgresServer, name: str, environment: str, clock: Callable[[], int] | None
) -> list[SchemaMigration]:
    """Replace an untouched database with a new ledger. Return the migrations in it, or none if it was not replaced."""
    from redrive.ledger.postgres.migrate import migrations

    with _replacing:
        with server.connect(name) as connection:
            if connection.execute(_IS_TOUCHED).fetchall()[0][0]:
                return []
        template, applied = _postgres_template(server, migrations())
        server.drop_database(name)
        server.create_database(name, template)
        with server.connect(name) as connection:
            now = clock() if clock else time.time_ns() // 1000
            connection.execute(
                "UPDATE redrive.ledger SET environment = %s, created_at = %s, id = DEFAULT, location = DEFAULT",
                (environment, now),
            )
            connection.execute("UPDATE redrive.schema_migration SET applied_at = %s", (now,))
        return list(applied)


@cache
def _postgres_template(
    server: PostgresServer, migrations: tuple[SchemaMigration, ...]
) -> tuple[str, list[SchemaMigration]]:
    """Return a database with a ledger, and its migrations. A test that patches ``migrations`` gets its own."""
    name = server.create_database()
    return name, create(server.url(name), "template")

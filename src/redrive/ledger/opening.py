"""Create, migrate, check and open a ledger by URL. Database drivers are imported on demand.

An invalid URL raises :class:`~redrive.errors.ConfigError`. Error messages never contain a password.
"""

import os
import re
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

lazy import psycopg

from redrive.errors import ConfigError, InvalidInput
from redrive.ledger.migrate import PendingMigrations, Progress, SchemaMigration
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx
from redrive.process.fork import FORK_LOCK
lazy from redrive.ledger.base import Ledger
lazy from redrive.ledger.checks import CheckResult
lazy from redrive.ledger.postgres import migrate as postgres
lazy from redrive.ledger.postgres.connect import PostgresUrl, url_sources
lazy from redrive.ledger.postgres.ledger import PostgresLedger
lazy from redrive.ledger.postgres.statements import get_statement
lazy from redrive.ledger.postgres.tx import PsycopgTx
lazy from redrive.ledger.sqlite import migrate as sqlite
lazy from redrive.ledger.sqlite.backup import backup as copy_sqlite
lazy from redrive.ledger.sqlite.clock import LedgerClock, wall_us
lazy from redrive.ledger.sqlite.connect import connect, path_of, read_schema_version, translate_errors
lazy from redrive.ledger.sqlite.inherited import hold_inherited_locks, is_open
lazy from redrive.ledger.sqlite.ledger import SqliteLedger, check_directory
lazy from redrive.ledger.sqlite.ledger import create as create_sqlite
lazy from redrive.ledger.sqlite.tx import RawTx

IN_MEMORY_URL: Final = "sqlite:///:memory:"
_SCHEME: Final = re.compile(r"postgres(?:ql)?(?:\+\w+)?://")


def create(
    url: str,
    environment: str,
    clock: Callable[[], int] | None = None,
    finish: bool = False,
    force: bool = False,
    *,
    allow_published: bool = False,
    progress: Progress | None = None,
) -> list[SchemaMigration]:
    """Create the ledger or migrate it to this release's schema, and return the migrations applied.

    This is idempotent and safe to run concurrently. Breaking migrations are always applied to a new ledger, but to an
    existing one only with ``finish``, except for the cutover. They raise :class:`~redrive.errors.Conflict` while
    workers of an older release are running, unless ``force`` is set. ``clock`` (microseconds UTC) is for tests.

    On PostgreSQL, changing tables that a logical replication publication includes raises
    :class:`~redrive.errors.Conflict` unless ``allow_published`` is set, and ``progress`` receives an upgrade's steps.
    """
    if is_postgres(url):
        with _postgres_connection(url) as (conn, parsed):
            now = None if clock is None else clock()
            return postgres.apply(
                conn,
                parsed,
                environment,
                now,
                finish=finish,
                force=force,
                allow_published=allow_published,
                progress=progress,
            )
    return create_sqlite(url, environment, LedgerClock(clock), finish=finish, force=force)


def check_creation(url: str, environment: str, *, allow_published: bool = False) -> bool:
    """Make the checks of :func:`create` without changing anything, and return whether the ledger already exists."""
    if is_postgres(url):
        with _postgres_connection(url) as (conn, parsed):
            postgres.script(conn, parsed, environment, allow_published=allow_published)
            return postgres.read_schema_version(conn, parsed) > 0
    file = path_of(url)
    check_directory(file)
    if not file.exists():
        return False
    migration_script(url, environment)
    with FORK_LOCK, closing(connect(file)) as connection:
        return read_schema_version(connection, file) > 0


def pending_migrations(url: str) -> PendingMigrations:
    """Return an existing ledger's pending migrations, split between ``migrate`` and ``ledger migrate --finish``.

    Raises :class:`~redrive.errors.NotFound` if the ledger does not exist, and :class:`~redrive.errors.LedgerError` if
    the database is not a ledger or its schema is too new.
    """
    if is_postgres(url):
        with _postgres_connection(url) as (conn, parsed):
            return postgres.pending(conn, parsed)
    file = path_of(url)
    with FORK_LOCK, closing(connect(file)) as connection:
        return sqlite.pending(connection, file)


def migration_script(
    url: str,
    environment: str,
    finish: bool = False,
    force: bool = False,
    *,
    allow_published: bool = False,
    for_subscriber: bool = False,
) -> str:
    """Return the SQL that :func:`create` would run, for review or manual use. Empty if nothing is pending.

    With ``for_subscriber``, return only the schema changes, for a logical replica of a PostgreSQL ledger.
    """
    if is_postgres(url):
        with _postgres_connection(url) as (conn, parsed):
            return postgres.script(
                conn,
                parsed,
                environment,
                finish=finish,
                force=force,
                allow_published=allow_published,
                for_subscriber=for_subscriber,
            )
    if for_subscriber:
        raise InvalidInput("--for-subscriber requires a PostgreSQL ledger", param="for_subscriber")
    file = path_of(url)
    with FORK_LOCK, closing(connect(file)) as connection:
        return sqlite.script(connection, file, wall_us(), environment, finish=finish, force=force)


def drop(url: str) -> None:
    """Drop a ledger's tables (on PostgreSQL, its whole schema) without confirmation. Intended for tests."""
    if is_postgres(url):
        with _postgres_connection(url) as (conn, parsed):
            conn.execute(get_statement("schema_drop", parsed.schema).dollar)
        return
    file = path_of(url)
    with FORK_LOCK, closing(connect(file)) as connection:
        sqlite.drop(connection, file)


def run_checks(url: str, environment: str) -> Iterator[CheckResult]:
    """Run read-only checks on the ledger and the connection to it."""
    if is_postgres(url):
        from redrive.ledger.postgres import checks as postgres

        return postgres.run_checks(_parse_url(url), environment)
    from redrive.ledger.sqlite import checks as sqlite

    return sqlite.run_checks(url, environment)


def backup(url: str, environment: str, copy: Path) -> None:
    """Copy a live SQLite ledger to a new file. For PostgreSQL, use ``pg_dump``."""
    if is_postgres(url):
        schema = _parse_url(url).schema
        raise InvalidInput(
            "redrive ledger backup copies SQLite ledgers only",
            param="ledger",
            hint=f"on PostgreSQL: pg_dump --format=custom --schema={schema} --file={copy} and the database's URL",
        )
    copy_sqlite(url, environment, copy)


@contextmanager
def unchecked_reader(url: str) -> Iterator[Tx]:
    """Connect to an existing ledger of any environment and schema version. Each statement is its own transaction."""
    if is_postgres(url):
        from redrive.ledger.postgres import connect as postgres

        with _postgres_connection(url) as (conn, parsed), postgres.translate_errors(parsed.where):
            yield PsycopgTx(conn, parsed.schema)
        return
    file = path_of(url)
    with FORK_LOCK, closing(connect(file)) as connection, translate_errors(file):
        yield RawTx(connection)


def read_environment(url: str) -> str:
    """Return the environment to which an existing ledger belongs."""
    with unchecked_reader(url) as tx:
        return str(tx.rows(sql("environment"))[0][0])


def open_ledger(url: str, environment: str, clock: Callable[[], int] | None = None) -> Ledger:
    """Open the existing ledger at ``url``. It must belong to ``environment`` and be compatible with this release."""
    if is_postgres(url):
        check_url(url)
        return PostgresLedger(url, environment, clock)
    return SqliteLedger(url, environment, LedgerClock(clock))


# --- URLs -------------------------------------------------------------------------------------------


def is_postgres(url: str) -> bool:
    """Return whether the URL refers to a PostgreSQL ledger."""
    return _SCHEME.match(url) is not None


def check_url(url: str) -> None:
    """Raise :class:`ConfigError` if the URL is invalid or its driver is not installed. Does not connect."""
    if is_postgres(url):
        _parse_url(url)
        return
    path_of(url)


def set_url_source(url: str, source: Callable[[], str]) -> None:
    """Make this process take the parameters of each new connection to a PostgreSQL URL from ``source()``.

    This applies in every schema, but not to other URLs of the database, which may log in as another role. Any thread
    may call ``source``, which returns the URL with its current credentials.
    """
    url_sources[PostgresUrl.parse(url).conninfo] = source


def get_url_source(url: str) -> Callable[[], str] | None:
    """Return the function that :func:`set_url_source` registered for the URL, or None."""
    if not is_postgres(url):
        return None
    return url_sources.get(PostgresUrl.parse(url).conninfo)


def redact_url(url: str) -> str:
    """Return the URL with any password removed, for messages and logs. Never raises."""
    if url.startswith(("http://", "https://")):  # a REST API URL
        return f"{url.partition('://')[0]}://{url.partition('://')[2].partition('/')[0].rpartition('@')[2]}"
    if not is_postgres(url):
        return url if url.startswith("sqlite:") else "(invalid ledger URL)"
    try:
        return PostgresUrl.parse(url).where
    except ConfigError:
        return "postgresql://..."


def path(url: str) -> str | None:
    """Return the file path of a SQLite ledger, or None for PostgreSQL."""
    if is_postgres(url):
        return None
    return str(path_of(url))


def with_absolute_path(url: str) -> str:
    """Return the URL with a relative SQLite path resolved against the working directory. Never raises."""
    if is_postgres(url):
        return url
    with suppress(ConfigError, OSError):  # an invalid URL or missing working directory is reported on open
        return f"sqlite:///{quote(str(path_of(url).absolute()))}"
    return url


def locate_ledger(url: str, before: str) -> str:
    """Make a SQLite URL's path absolute, allowing for a daemon that has changed directory to ``/``. Never raises.

    If the process has moved to ``/`` and the file exists only at the previously resolved URL ``before``, return that.
    In any other directory a missing file must be an error, since work written to another file would be overlooked.
    """
    absolute_url = with_absolute_path(url)
    if absolute_url == before or is_postgres(url):
        return absolute_url
    with suppress(ConfigError, OSError):
        if Path.cwd() == Path("/") and not path_of(absolute_url).exists() and path_of(before).exists():
            return before
    return absolute_url


def reset_after_fork(url: str) -> None:
    """In a forked child, reacquire the file locks of inherited SQLite connections.

    This is needed even if the ledger was never opened, because the application may have its own connections.
    """
    if not is_postgres(url):
        with suppress(ConfigError):
            hold_inherited_locks(path_of(url))


def has_open_file(url: str) -> bool:
    """Return whether the URL names a SQLite file to which redrive or the application has a connection open."""
    if not is_postgres(url):
        with suppress(ConfigError):
            return is_open(path_of(url))
    return False


def is_same_ledger(one: str, other: str) -> bool:
    """Return whether two URLs refer to the same ledger, without connecting."""
    return canonical_location(one) == canonical_location(other)


def canonical_location(url: str) -> str:
    """Return the real path of a SQLite file, or ``HOSTS/DATABASE SCHEMA`` on PostgreSQL."""
    if is_postgres(url):
        return _parse_url(url).place
    return os.path.realpath(path_of(url))


def _parse_url(url: str) -> PostgresUrl:
    parsed = PostgresUrl.parse(url)
    parsed.check()
    return parsed


@contextmanager
def _postgres_connection(url: str) -> Iterator[tuple[psycopg.Connection[Any], PostgresUrl]]:
    from redrive.ledger.postgres.connect import connect

    parsed = _parse_url(url)
    with closing(connect(parsed)) as conn:
        yield conn, parsed

"""PostgreSQL schema migrations, applied in one transaction under a per-ledger advisory lock.

The SQL functions are installed after the last migration (:mod:`redrive.ledger.postgres.install`).

A migration that waits for a table lock blocks every query behind it. It therefore waits only :data:`LOCK_WAIT_S`, then
rolls back and reports the blocking sessions.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from redrive.domain.ports import LIVE_US
from redrive.errors import LedgerBusy, LedgerError, LedgerReadOnly, LedgerVersion, NotALedger, NotFound
from redrive.ledger import migrate as migration_rules
from redrive.ledger.migrate import PendingMigrations, RunningWorker, SchemaMigration
from redrive.ledger.postgres import install
from redrive.ledger.postgres.blockers import BlockerMonitor
from redrive.ledger.postgres.connect import PostgresUrl, get_sqlstate, translate_errors
from redrive.ledger.postgres.statements import get_statement

if TYPE_CHECKING:
    import psycopg

PACKAGE: Final = "redrive.ledger.postgres"
MIN_SERVER_VERSION: Final = 13
LOCK_WAIT_S: float = 3.0
"""Seconds that a migration waits for each lock."""
MIGRATION_LOCK_WAIT_S: float = 60.0
"""Seconds to wait for a concurrent migration of the same ledger."""
_BEGIN: Final = "BEGIN ISOLATION LEVEL READ COMMITTED"
_LOCK_NOT_AVAILABLE: Final = "55P03"
_NO_PRIVILEGE: Final = "42501"


class _BoundStatement(NamedTuple):
    """A named statement and its parameters."""

    name: str
    params: tuple[object, ...] = ()


class ServerInfo(NamedTuple):
    """Properties of the server and the current session."""

    version_number: int
    version: str
    pid: int
    encoding: str
    standby: bool
    database: str
    user: str


class _SchemaState(NamedTuple):
    exists: bool
    may_create_schema: bool
    usage: bool
    may_create: bool
    filled: bool
    ours: bool


def migrations() -> tuple[SchemaMigration, ...]:
    """Return this release's migrations in order."""
    return migration_rules.load(PACKAGE)


def apply(
    conn: psycopg.Connection[Any],
    url: PostgresUrl,
    environment: str,
    now: int | None = None,
    *,
    finish: bool = False,
    force: bool = False,
) -> list[SchemaMigration]:
    """Apply pending migrations in one transaction and return them. Idempotent and safe to run concurrently.

    The SQL functions are installed too, and are returned as a pseudo-migration if nothing else is pending. A new ledger
    is assigned to ``environment``. Breaking migrations require ``finish``. ``now`` overrides the server's time.

    Raises:
        Conflict: A breaking migration would affect running workers of an older release, and ``force`` is not set.
        LedgerReadOnly: A privilege is missing.
        LedgerBusy: A lock was not acquired in time.
    """
    with translate_errors(url.where):
        conn.execute(_BEGIN)
        try:
            server = check_server(conn, url)
            _lock(conn, url)
            with BlockerMonitor(url, server.pid, LOCK_WAIT_S / 6) as watch:
                applied = _apply(conn, url, server, environment, now, finish, force, watch)
            conn.execute("COMMIT")
        except BaseException:
            with suppress(Exception):  # the server rolls back if the connection is lost
                conn.execute("ROLLBACK")
            raise
    return list(applied)


def _apply(
    conn: psycopg.Connection[Any],
    url: PostgresUrl,
    server: ServerInfo,
    environment: str,
    now: int | None,
    finish: bool,
    force: bool,
    watch: BlockerMonitor,
) -> tuple[SchemaMigration, ...]:
    from redrive import __version__

    version, installed_functions = 0, None
    if _is_ledger(state := _read_state(conn, url), url):
        check_environment(conn, url, environment)
        version = _read_version(conn, url)
        _refuse_newer_schema(conn, url, version)
        recorded = _rows(conn, url, "migration_digests")
        migration_rules.check_record(migrations(), recorded, url.where)
        installed_functions = install.find_installed(recorded)
    migrations_due, _ = _pending_migrations(version, installed_functions, finish=finish)
    if not migrations_due:
        if install.is_shared_with_earlier_release(installed_functions):
            # Record this release as the installer, so that an intermediate release does not replace the functions.
            with suppress(Exception), conn.transaction():  # best effort: the user may lack write access
                _run(conn, url, "migration_functions", __version__, install.digest(), now)
        return migrations_due
    if version and not force:
        _refuse_older_workers(conn, url, migrations_due)
    _check_privileges(state, url, server)
    try:
        for change in _changes(state, version, migrations_due, installed_functions, environment, now):
            if isinstance(change, _BoundStatement):
                _run(conn, url, change.name, *change.params)
            else:  # Send the whole script as one simple query, because function bodies contain semicolons.
                conn.execute(change.replace("{schema}", url.schema))
    except Exception as exc:
        if get_sqlstate(exc) == _LOCK_NOT_AVAILABLE:
            raise LedgerBusy(
                f"ledger {url.where}: timed out after {LOCK_WAIT_S:g} s waiting for a lock; {watch.describe()}",
                hint="nothing was changed; end that transaction or wait for it, then run this again",
            ) from exc
        if get_sqlstate(exc) == _NO_PRIVILEGE:
            raise LedgerReadOnly(
                f"ledger {url.where}: user {server.user!r} cannot migrate the schema without being its owner",
                param="ledger",
                hint=f"run this as the owner of schema {url.schema}, or have an administrator run the output of: "
                "redrive ledger migrate --sql",
            ) from exc
        raise
    return migrations_due


def _changes(
    state: _SchemaState,
    version: int,
    todo: tuple[SchemaMigration, ...],
    installed_functions: install.InstalledFunctions | None,
    environment: str,
    now: int | None,
) -> Iterator[str | _BoundStatement]:
    """Yield the SQL scripts and named statements that apply ``todo``, in order."""
    from redrive import __version__

    if not state.exists:
        yield _BoundStatement("migration_schema")
    if version == 0:
        yield _BoundStatement("migration_table")
    base_script, function_script = install.functions()
    if install.may_install(installed_functions):
        yield base_script
    for migration in todo:
        if migration.version != install.ROW:
            yield migration.text
            yield _BoundStatement(
                "migration_insert", (migration.version, migration.name, migration.digest, migration.breaking, now)
            )
    if install.may_install(installed_functions):
        yield function_script
        yield _BoundStatement("migration_functions", (__version__, install.digest(), now))
    if version == 0:
        yield _BoundStatement("ledger_insert", (environment, now))


def script(
    conn: psycopg.Connection[Any],
    url: PostgresUrl,
    environment: str,
    *,
    finish: bool = False,
    force: bool = False,
) -> str:
    """Return the SQL that :func:`apply` would run as a psql script, or an empty string if nothing is pending."""
    with translate_errors(url.where):
        server = check_server(conn, url)
        state = _read_state(conn, url)
        version = _read_version(conn, url) if _is_ledger(state, url) else 0
        if version:
            check_environment(conn, url, environment)
            _refuse_newer_schema(conn, url, version)
        installed_functions = installed(conn, url) if version else None
        migrations_due, _ = _pending_migrations(version, installed_functions, finish=finish)
        if not migrations_due:
            return ""
        if version and not force:
            _refuse_older_workers(conn, url, migrations_due)
    parts = [
        f"-- Schema {url.schema} of database {server.database!r}: "
        f"from {version} to {migrations_due[-1].version or version}.\n",
        "-- Run it with: psql -v ON_ERROR_STOP=1 -f FILE\n",
        f"{_BEGIN};\n",
        _literal_statement(url, "migration_settings", f"{int(MIGRATION_LOCK_WAIT_S * 1000)}ms"),
        _literal_statement(url, "migration_lock", url.schema),
        _literal_statement(url, "migration_settings", f"{int(LOCK_WAIT_S * 1000)}ms"),
    ]
    for change in _changes(state, version, migrations_due, installed_functions, environment, None):
        if isinstance(change, _BoundStatement):
            parts.append(_literal_statement(url, change.name, *change.params))
        else:
            parts.append(f"\n{change.replace('{schema}', url.schema).strip()}\n\n")
    parts.append("COMMIT;\n")
    return "".join(parts)


def pending(conn: psycopg.Connection[Any], url: PostgresUrl) -> PendingMigrations:
    """Return the pending migrations.

    Raise :class:`NotFound` if the schema does not exist, or :class:`LedgerVersion` if it is too new.
    """
    with translate_errors(url.where):
        check_server(conn, url)
        version = _existing_version(conn, url)
        if version:
            _refuse_newer_schema(conn, url, version)
        return _pending_migrations(version, installed(conn, url) if version else None)


def read_schema_version(conn: psycopg.Connection[Any], url: PostgresUrl) -> int:
    """Return the schema version, or 0 if there is no ledger yet. Raise :class:`NotALedger` for an unrelated schema."""
    with translate_errors(url.where):
        return _read_version(conn, url) if _is_ledger(_read_state(conn, url), url) else 0


def check(conn: psycopg.Connection[Any], url: PostgresUrl) -> None:
    """Check that this release can use the ledger without migrating it.

    Raises:
        LedgerVersion: The schema version is incompatible or functions are missing.
        NotFound: The schema does not exist.
        NotALedger: The schema is not a ledger.
    """
    with translate_errors(url.where):
        check_server(conn, url)
        version = _existing_version(conn, url)
        migration_rules.check_usable(migrations(), version, url.where)
        if version:
            _refuse_newer_schema(conn, url, version)
        if missing := missing_functions(conn, url):
            raise LedgerVersion(
                f"ledger {url.where} lacks functions that this release needs: {', '.join(missing[:3])}",
                param="ledger",
                hint="run: redrive ledger migrate",
            )


def missing_functions(conn: psycopg.Connection[Any], url: PostgresUrl) -> list[str]:
    """Return the SQL functions that this release requires and the ledger lacks."""
    if not install.is_outdated(installed(conn, url)):
        return []
    return install.find_missing(name for (name,) in _rows(conn, url, "functions_there"))


def installed(conn: psycopg.Connection[Any], url: PostgresUrl) -> install.InstalledFunctions | None:
    """Return the release and digest of the installed SQL functions."""
    return install.find_installed(_rows(conn, url, "migration_digests"))


def check_environment(conn: psycopg.Connection[Any], url: PostgresUrl, environment: str) -> None:
    """Raise :class:`EnvironmentMismatch` unless the ledger belongs to ``environment``."""
    with translate_errors(url.where):
        rows = _rows(conn, url, "environment")
    migration_rules.check_environment(rows[0][0] if rows else None, environment, url.where)


def check_server(conn: psycopg.Connection[Any], url: PostgresUrl) -> ServerInfo:
    """Return the server's properties. Raise :class:`LedgerError` if its version or encoding is unsupported."""
    with translate_errors(url.where):
        server = ServerInfo(*_rows(conn, url, "migration_server")[0])
    if server.version_number < MIN_SERVER_VERSION * 10_000:
        raise LedgerVersion(
            f"ledger {url.where}: PostgreSQL {server.version} is too old",
            param="ledger",
            hint=f"redrive needs PostgreSQL {MIN_SERVER_VERSION} or newer",
        )
    if server.encoding != "UTF8":
        raise LedgerError(
            f"ledger {url.where}: database {server.database!r} has encoding {server.encoding}, but UTF8 is required",
            param="ledger",
            hint="create a database with ENCODING 'UTF8' TEMPLATE template0, and use it in the ledger URL",
        )
    return server


def _lock(conn: psycopg.Connection[Any], url: PostgresUrl) -> None:
    _run(conn, url, "migration_settings", f"{int(MIGRATION_LOCK_WAIT_S * 1000)}ms")
    try:
        _run(conn, url, "migration_lock", url.schema)
    except Exception as exc:
        if get_sqlstate(exc) == _LOCK_NOT_AVAILABLE:
            raise LedgerBusy(
                f"ledger {url.where}: another migration has been running for over {MIGRATION_LOCK_WAIT_S:g} s",
                hint="wait for it to finish, then run this command again; applied migrations are skipped",
            ) from exc
        raise
    _run(conn, url, "migration_settings", f"{int(LOCK_WAIT_S * 1000)}ms")


def _read_state(conn: psycopg.Connection[Any], url: PostgresUrl) -> _SchemaState:
    return _SchemaState(*_rows(conn, url, "migration_state", url.schema)[0])


def _is_ledger(state: _SchemaState, url: PostgresUrl) -> bool:
    """Return True if the schema is a ledger, or False if it is missing or empty. Otherwise raise."""
    if state.ours:
        if not state.usage:
            raise LedgerReadOnly(
                f"ledger {url.where}: this user has no access to schema {url.schema}",
                param="ledger",
                hint=f"have an administrator run: GRANT USAGE ON SCHEMA {url.schema} TO ...; then run: redrive check",
            )
        return True
    if state.filled:
        raise NotALedger(
            f"the schema of {url.where} is not empty and is not a redrive ledger",
            param="ledger",
            hint="nothing was changed; choose a new or empty schema with ?schema=...",
        )
    return False


def _existing_version(conn: psycopg.Connection[Any], url: PostgresUrl) -> int:
    state = _read_state(conn, url)
    if not state.exists:
        raise NotFound(f"ledger {url.where} does not exist", param="ledger", hint="create it with: redrive init")
    return _read_version(conn, url) if _is_ledger(state, url) else 0


def _check_privileges(state: _SchemaState, url: PostgresUrl, server: ServerInfo) -> None:
    grant = None
    if not state.exists and not state.may_create_schema:
        grant = f'GRANT CREATE ON DATABASE "{server.database}" TO "{server.user}"'
    elif state.exists and not (state.usage and state.may_create):
        grant = f'GRANT USAGE, CREATE ON SCHEMA {url.schema} TO "{server.user}"'
    if grant is not None:
        raise LedgerReadOnly(
            f"ledger {url.where}: user {server.user!r} lacks the privilege to create the ledger's schema or tables",
            param="ledger",
            hint=f"have an administrator run: {grant}; or the output of: redrive ledger migrate --sql",
        )


def _read_version(conn: psycopg.Connection[Any], url: PostgresUrl) -> int:
    version: int = _rows(conn, url, "migration_version")[0][0]
    return version


def _pending_migrations(
    version: int, installed_functions: install.InstalledFunctions | None, *, finish: bool = False
) -> PendingMigrations:
    """Return the migrations to apply now, and those that wait for ``redrive ledger migrate --finish``.

    If none is due but the SQL functions are outdated, a pseudo-migration stands for reinstalling them.
    """
    todo, second_phase = migration_rules.pending_migrations(migrations(), version, finish=finish)
    return PendingMigrations(
        todo or ((install.functions_migration(),) if install.is_outdated(installed_functions) else ()), second_phase
    )


def _refuse_newer_schema(conn: psycopg.Connection[Any], url: PostgresUrl, version: int) -> None:
    latest_version = migrations()[-1].version
    if version > latest_version:
        migration_rules.refuse_newer(_rows(conn, url, "migration_breaking", latest_version)[0][0], version, url.where)


def _refuse_older_workers(conn: psycopg.Connection[Any], url: PostgresUrl, todo: tuple[SchemaMigration, ...]) -> None:
    from redrive import __version__

    if any(migration.breaking for migration in todo):
        now: int = _rows(conn, url, "clock_read")[0][0]
        rows = _rows(conn, url, "migration_workers", now - LIVE_US)
        migration_rules.refuse_older([RunningWorker(*row) for row in rows], __version__, url.where)


def _rows(conn: psycopg.Connection[Any], url: PostgresUrl, name: str, *params: object) -> list[tuple[Any, ...]]:
    return conn.execute(get_statement(name, url.schema).dollar, params or None).fetchall()


def _run(conn: psycopg.Connection[Any], url: PostgresUrl, name: str, *params: object) -> None:
    conn.execute(get_statement(name, url.schema).dollar, params or None)


def _literal_statement(url: PostgresUrl, name: str, *params: object) -> str:
    statement = get_statement(name, url.schema).dollar
    for number in range(len(params), 0, -1):
        statement = statement.replace(f"${number}", migration_rules.sql_literal(params[number - 1]))
    return statement.strip() + ";\n"

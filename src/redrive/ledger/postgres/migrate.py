"""PostgreSQL schema migrations: the checks that precede them, and the state of a ledger's schema.

:mod:`~redrive.ledger.postgres.migration_plan` describes how an upgrade avoids blocking the application.
"""

import logging
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final, NamedTuple

lazy import psycopg

import redrive
from redrive.domain.ports import LIVE_US
from redrive.errors import (
    CREATE_LEDGER_HINT,
    Conflict,
    LedgerCorrupt,
    LedgerError,
    LedgerReadOnly,
    LedgerVersion,
    NotALedger,
    NotFound,
)
from redrive.ledger import migrate as migration_rules
from redrive.ledger.migrate import PendingMigrations, Progress, RunningWorker, SchemaMigration
from redrive.ledger.postgres import install
from redrive.ledger.postgres.connect import RESTORE_HINT, PostgresUrl, get_sqlstate, translate_errors
from redrive.ledger.postgres.statements import get_statement
lazy from redrive.ledger.postgres import migration_plan, migration_runner

PACKAGE: Final = "redrive.ledger.postgres"
MIN_SERVER_VERSION: Final = 13
LOCK_WAIT_S: float = 300.0
"""Seconds for which a migration step keeps trying to get its locks."""
MIGRATION_LOCK_WAIT_S: float = 900.0
"""Seconds to wait for a concurrent migration of the same ledger."""
_NO_PRIVILEGE: Final = "42501"
_ALREADY_EXISTS: Final = ("42701", "42710", "42P07")
_SCHEMA_PUBLICATIONS_VERSION: Final = 150_000
_log = logging.getLogger("redrive.ledger")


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
    allow_published: bool = False,
    progress: Progress | None = None,
) -> list[SchemaMigration]:
    """Apply pending migrations and return them. Idempotent, resumable and safe to run concurrently.

    The SQL functions are installed too, and are returned as a pseudo-migration if nothing else is pending. A new ledger
    is assigned to ``environment``. Breaking migrations after the cutover require ``finish``. ``now`` overrides the
    server's time.

    Raises:
        Conflict: A breaking migration would affect running workers of an older release, and ``force`` is not set; or a
            publication includes the ledger, and ``allow_published`` is not set; or a backup role would lose access.
        LedgerReadOnly: A privilege is missing.
        LedgerBusy: A lock was not acquired in time.
    """

    def make_plan() -> migration_plan.MigrationPlan:
        return replace(_plan(conn, url, environment, finish=finish, force=force), now=now)

    with translate_errors(url.where):
        server = check_server(conn, url)
        plan = make_plan()
        if not plan.migrations:
            _claim_functions(conn, url, now)
            return []
        _check_privileges(_read_state(conn, url), url, server)
        if not allow_published:
            _refuse_published(conn, plan, server)
        pid = 0 if url.pooled else server.pid  # a pooler may use another process for each step
        try:
            return [*plan.dumped, *migration_runner.run(conn, pid, plan, make_plan, progress or _log.info)]
        except Exception as exc:
            if get_sqlstate(exc) in _ALREADY_EXISTS:
                message = f"ledger {url.where} has parts of a newer schema version: {str(exc).splitlines()[0]}"
                raise LedgerCorrupt(message, hint=f"pg_restore --clean leaves them behind; {RESTORE_HINT}") from exc
            if get_sqlstate(exc) != _NO_PRIVILEGE:
                raise
            raise _not_owner_error(url, server) from exc


def script(
    conn: psycopg.Connection[Any],
    url: PostgresUrl,
    environment: str,
    *,
    finish: bool = False,
    force: bool = False,
    allow_published: bool = False,
    for_subscriber: bool = False,
) -> str:
    """Return the SQL that :func:`apply` would run as a psql script, or an empty string if nothing is pending.

    With ``for_subscriber``, return only the schema changes, for a logical replica of this ledger.
    """
    with translate_errors(url.where):
        server = check_server(conn, url)
        plan = _plan(conn, url, environment, finish=finish, force=force)
        if not plan.migrations:
            return ""
        if not (allow_published or for_subscriber):
            _refuse_published(conn, plan, server)
    steps = [plan.subscriber_step()] if for_subscriber else plan.steps()
    return (
        f"-- Schema {url.schema} of database {server.database!r}: "
        f"from {plan.version} to {plan.migrations[-1].version or plan.version}.\n"
        "-- Run it outside a transaction, with: psql -v ON_ERROR_STOP=1 -f FILE\n"
    ) + "".join(
        f"\n-- Step {number} of {len(steps)}: {step.title}\n{''.join(step.queries)}"
        for number, step in enumerate(steps, 1)
    )


def _plan(
    conn: psycopg.Connection[Any], url: PostgresUrl, environment: str, *, finish: bool, force: bool
) -> migration_plan.MigrationPlan:
    """Check that this release may migrate the ledger, and return what remains to be done."""
    state = _read_state(conn, url)
    plan = migration_plan.MigrationPlan(
        url, environment, migrations(), LOCK_WAIT_S, MIGRATION_LOCK_WAIT_S, has_schema=state.exists
    )
    if not _is_ledger(state, url):
        return plan
    recorded = fetch(conn, url, "migration_digests")
    if not recorded and (dumped := _dumped_migrations(conn, url)):
        plan = replace(plan, dumped=dumped)
        recorded = [(migration.version, migration.name, migration.digest) for migration in dumped]
    else:
        check_environment(conn, url, environment)
    version = max((row[0] for row in recorded), default=0)
    _refuse_newer_schema(conn, url, version)
    migration_rules.check_record(migrations(), recorded, url.where)
    installed_functions = install.find_installed(recorded)
    migrations_due, _ = _pending_migrations(version, installed_functions, finish=finish)
    if not migrations_due:
        return replace(plan, migrations=(), version=version)
    if not force:
        _refuse_older_workers(conn, url, migrations_due)
    return replace(
        plan,
        migrations=migrations_due,
        version=version,
        force=force,
        reached=max((abs(row[0]) for row in recorded), default=0),
        installs_functions=install.may_install(installed_functions),
        functions=[name for (name,) in fetch(conn, url, "functions_there")],
        indexes=dict(fetch(conn, url, "migration_indexes")),
    )


def _dumped_migrations(conn: psycopg.Connection[Any], url: PostgresUrl) -> tuple[SchemaMigration, ...]:
    """Return the migrations that a ledger from a schema-only dump already has, or none for any other ledger."""
    rows = fetch(conn, url, "migration_dumped_version")
    if not rows:
        return ()
    version = rows[0][0]
    if version is None or version > migrations()[-1].version:
        raise LedgerVersion(
            f"ledger {url.where} is empty, and this release does not know the schema version of its tables",
            param="ledger",
            hint="if it was loaded from a schema-only dump, migrate the original with this release and dump it again "
            f"with comments; or run DROP SCHEMA {url.schema} CASCADE in this database, then run: redrive init",
        )
    return tuple(migration for migration in migrations() if migration.version <= version)


def _claim_functions(conn: psycopg.Connection[Any], url: PostgresUrl, now: int | None) -> None:
    """Record this release as the installer of unchanged functions, so that an intermediate release keeps them."""
    # Best effort: the user may lack write access, and a newer release may be migrating.
    with suppress(Exception):
        installed_functions = installed(conn, url)
        if installed_functions is not None and install.is_shared_with_earlier_release(installed_functions):
            params = (redrive.__version__, installed_functions.release, now)
            conn.execute(get_statement("migration_functions_claim", url.schema).dollar, params)


def _refuse_published(conn: psycopg.Connection[Any], plan: migration_plan.MigrationPlan, server: ServerInfo) -> None:
    """Refuse to change published tables: a subscriber stops at the first row for a table or column that it lacks."""
    if plan.migrations[-1].version == install.ROW:
        return
    rows = fetch(conn, plan.url, "migration_publications")
    if server.version_number >= _SCHEMA_PUBLICATIONS_VERSION:
        rows += fetch(conn, plan.url, "migration_schema_publications")
    if rows:
        raise Conflict(
            f"ledger {plan.url.where}: publication {', '.join(sorted({name for (name,) in rows}))} includes the "
            "ledger's tables, and a subscriber that lacks the new tables and columns would stop replicating",
            param="allow_published",
            hint="nothing was changed; run the output of `redrive ledger migrate --sql --for-subscriber` on every "
            f"subscriber, then run `redrive {'ledger migrate' if plan.version else 'init'} --allow-published`; "
            "or publish only your own tables",
        )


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
    return install.find_missing(name for (name,) in fetch(conn, url, "functions_there"))


def installed(conn: psycopg.Connection[Any], url: PostgresUrl) -> install.InstalledFunctions | None:
    """Return the release and digest of the installed SQL functions."""
    return install.find_installed(fetch(conn, url, "migration_digests"))


def check_environment(conn: psycopg.Connection[Any], url: PostgresUrl, environment: str) -> None:
    """Raise :class:`EnvironmentMismatch` unless the ledger belongs to ``environment``."""
    with translate_errors(url.where):
        rows = fetch(conn, url, "environment")
    migration_rules.check_stored_environment(rows, environment, url.where)


def check_server(conn: psycopg.Connection[Any], url: PostgresUrl) -> ServerInfo:
    """Return the server's properties. Raise :class:`LedgerError` if its version or encoding is unsupported."""
    with translate_errors(url.where):
        server = ServerInfo(*fetch(conn, url, "migration_server")[0])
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


def _read_state(conn: psycopg.Connection[Any], url: PostgresUrl) -> _SchemaState:
    return _SchemaState(*fetch(conn, url, "migration_state", url.schema)[0])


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
            hint=f"choose a new or empty schema with ?schema=...; if a ledger's tables were dropped, {RESTORE_HINT}",
        )
    return False


def _existing_version(conn: psycopg.Connection[Any], url: PostgresUrl) -> int:
    state = _read_state(conn, url)
    if not state.exists:
        raise NotFound(f"ledger {url.where} does not exist", param="ledger", hint=CREATE_LEDGER_HINT)
    return _read_version(conn, url) if _is_ledger(state, url) else 0


def _check_privileges(state: _SchemaState, url: PostgresUrl, server: ServerInfo) -> None:
    if state.ours and not state.may_create:
        raise _not_owner_error(url, server)
    if not state.exists and not state.may_create_schema:
        remedy = (
            f'GRANT CREATE ON DATABASE "{server.database}" TO "{server.user}"; '
            f'or: CREATE SCHEMA {url.schema} AUTHORIZATION "{server.user}"'
        )
    elif state.exists and not (state.usage and state.may_create):
        remedy = (
            f'GRANT USAGE, CREATE ON SCHEMA {url.schema} TO "{server.user}"; '
            "or the output of: redrive ledger migrate --sql"
        )
    else:
        return
    raise LedgerReadOnly(
        f"ledger {url.where}: user {server.user!r} lacks the privilege to create the ledger's schema or tables",
        param="ledger",
        hint=f"have an administrator run: {remedy}",
    )


def _not_owner_error(url: PostgresUrl, server: ServerInfo) -> LedgerReadOnly:
    return LedgerReadOnly(
        f"ledger {url.where}: user {server.user!r} cannot migrate the schema",
        param="ledger",
        hint=f"run this as the owner of the ledger's tables, with CREATE on schema {url.schema}, or have an "
        "administrator run the output of: redrive ledger migrate --sql",
    )


def _read_version(conn: psycopg.Connection[Any], url: PostgresUrl) -> int:
    version: int = fetch(conn, url, "migration_version")[0][0]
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
        migration_rules.refuse_newer(fetch(conn, url, "migration_breaking", latest_version)[0][0], version, url.where)


def _refuse_older_workers(conn: psycopg.Connection[Any], url: PostgresUrl, todo: tuple[SchemaMigration, ...]) -> None:
    if any(migration.breaking for migration in todo):
        now: int = fetch(conn, url, "clock_read")[0][0]
        rows = fetch(conn, url, "migration_workers", now - LIVE_US)
        migration_rules.refuse_older([RunningWorker(*row) for row in rows], todo, url.where)


def fetch(conn: psycopg.Connection[Any], url: PostgresUrl, name: str, *params: object) -> list[tuple[Any, ...]]:
    """Run a named statement and return its rows."""
    return conn.execute(get_statement(name, url.schema).dollar, params or None).fetchall()

"""Migrations on PostgreSQL: creation, checks, functions, two phases and the printed script."""

import subprocess
import threading
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import psycopg
import pytest
from tests.ledger.postgres.migration_support import dump, patch_migrations, psql, query
from tests.ledger.postgres.postgres_child import start, together
from tests.support.services.postgres import PostgresServer
from tests.support.waiting import DEADLINE_S

from redrive import __version__
from redrive.errors import (
    ConfigError,
    Conflict,
    EnvironmentMismatch,
    LedgerBusy,
    LedgerCorrupt,
    LedgerError,
    LedgerReadOnly,
    LedgerVersion,
    NotALedger,
    NotFound,
)
from redrive.ledger import migrate as ledger_migrate
from redrive.ledger import opening
from redrive.ledger.migrate import SchemaMigration
from redrive.ledger.postgres import install, migrate
from redrive.ledger.postgres.connect import PostgresUrl, connect
from redrive.ledger.postgres.tx import PsycopgTx

pytestmark = [pytest.mark.real_migrations, pytest.mark.critical]

ENVIRONMENT = "test"
ALL = migrate.migrations()
FUNCTION_SCRIPTS = install.functions()
ADDING = SchemaMigration(
    ALL[-1].version + 1,
    "adding",
    """-- Adds a column and a function whose body holds semicolons, percent signs and $1.
ALTER TABLE {schema}.ledger ADD COLUMN motto text NOT NULL DEFAULT '100 %s; $1';
CREATE FUNCTION {schema}.twice(a integer) RETURNS integer LANGUAGE plpgsql AS $$
BEGIN
  a := a * 2; RETURN a % 100;
END
$$;
""",
)
CONTRACT = SchemaMigration(ADDING.version + 1, "contract", "-- breaking\nDROP FUNCTION {schema}.twice(integer);\n")
LATER = SchemaMigration(ADDING.version + 2, "later", "CREATE TABLE {schema}.later (a integer);\n")
FAILING = SchemaMigration(ADDING.version, "failing", "CREATE TABLE {schema}.half (a integer);\nSELECT 1 / 0;\n")


def assert_opens(url: str, environment: str = ENVIRONMENT) -> None:
    """The ledger can be opened."""
    opening.open_ledger(url, environment).close()


def insert_worker(url: str, version: str, seen_ago_s: int = 1, stopped: bool = False) -> None:
    """A worker of another release."""
    query(
        url,
        "INSERT INTO redrive.worker (name, host, pid, version, routes, started_at, seen_at, stopped_at)"
        " SELECT %s, 'host-a', 77, %s, '[]', 0, redrive.clock_us() - %s, %s",
        f"w{version}{seen_ago_s}",
        version,
        seen_ago_s * 1_000_000,
        1 if stopped else None,
    )


def insert_identities(url: str) -> list[tuple[Any, ...]]:
    """A delivery with its identity, and what it was before; written as the schema allows."""
    query(
        url,
        "INSERT INTO redrive.identity (seq, first_seen, delivery_id, payload_hash)"
        " SELECT n, n, decode(lpad(n::text, 32, '0'), 'hex'), '\\x00' FROM generate_series(1, 100) n",
    )
    return query(url, "SELECT * FROM redrive.identity ORDER BY seq")


@pytest.fixture
def role(postgres: PostgresServer, database: str) -> Iterator[str]:
    """The URL for a user with no rights but to connect."""
    name = f"plain_{database.rpartition('/')[2]}"
    query(database, f"CREATE ROLE {name} LOGIN")
    yield database.replace("postgres@", f"{name}@")
    query(database, f"DROP OWNED BY {name}")
    query(database, f"DROP ROLE {name}")


# --- creating


@pytest.mark.slow
@pytest.mark.promise("postgres-migrations")
def test_creating_the_ledger_schema_applies_every_migration_and_is_idempotent(
    postgres: PostgresServer, database: str
) -> None:
    assert opening.create(database, ENVIRONMENT) == list(ALL)
    assert_opens(database)
    before = dump(postgres, database)
    assert opening.create(database, ENVIRONMENT) == []
    assert dump(postgres, database) == before
    recorded = query(database, "SELECT version, name, digest, breaking FROM redrive.schema_migration ORDER BY 1")
    assert recorded == [
        (0, __version__, install.digest(), False),
        *((step.version, step.name, step.digest, step.breaking) for step in ALL),
    ]
    ((environment, created),) = query(
        database, "SELECT environment, redrive.clock_us() - created_at BETWEEN 0 AND 60000000 FROM redrive.ledger"
    )
    assert (environment, created) == (ENVIRONMENT, True)


@pytest.mark.slow
@pytest.mark.promise("postgres-url")
def test_objects_are_created_only_in_the_schema_named_by_the_url(database: str) -> None:
    opening.create(f"{database}?schema=other_1", ENVIRONMENT)
    assert_opens(f"{database}?schema=other_1")
    schemas = query(
        database,
        "SELECT DISTINCT n.nspname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace"
        " WHERE n.nspname NOT LIKE 'pg\\_%%' AND n.nspname <> 'information_schema'"
        " UNION SELECT DISTINCT n.nspname FROM pg_proc p JOIN pg_namespace n ON n.oid = p.pronamespace"
        " WHERE n.nspname NOT LIKE 'pg\\_%%' AND n.nspname <> 'information_schema' AND %s",
        True,
    )
    assert schemas == [("other_1",)]
    opening.create(database, "prod")
    assert_opens(database, "prod")
    assert query(database, "SELECT environment FROM other_1.ledger") == [(ENVIRONMENT,)]


@pytest.mark.promise("postgres-url")
@pytest.mark.parametrize("schema", ["Redrive", "pg_redrive", "a-b", 'a"b', "1a", "a" * 49, "", "a;drop"])
def test_a_schemas_name_that_would_need_quoting_is_refused(schema: str) -> None:
    with pytest.raises(ConfigError, match="schema name"):
        opening.check_url(f"postgresql://h/d?schema={schema}")


@pytest.mark.slow
@pytest.mark.promise("postgres-migrations")
def test_processes_that_create_one_ledger_at_once_all_succeed(database: str) -> None:
    counts = together([start("create", database, "5") for _ in range(2)])
    for steps in zip(*counts, strict=True):
        assert sorted(steps) == [0, len(ALL)], "one of them made it, the other found it"


@pytest.mark.promise("postgres-migrations")
@pytest.mark.full
def test_schema_containing_unrelated_objects_is_refused_and_left_unchanged(
    postgres: PostgresServer, database: str
) -> None:
    for ddl in (
        "CREATE TABLE redrive.customer (name text)",
        "CREATE FUNCTION redrive.f() RETURNS int LANGUAGE sql AS 'SELECT 1'",
        "CREATE TABLE redrive.schema_migration (version text)",
        "CREATE TYPE redrive.kind AS ENUM ('a')",
    ):
        query(database, "CREATE SCHEMA redrive")
        query(database, ddl)
        before = dump(postgres, database)
        with pytest.raises(NotALedger, match="not empty") as caught:
            opening.create(database, ENVIRONMENT)
        assert "?schema=" in str(caught.value.hint)
        for action in (assert_opens, opening.pending_migrations):
            with pytest.raises(NotALedger):
                action(database)
        assert dump(postgres, database) == before
        query(database, "DROP SCHEMA redrive CASCADE")


@pytest.mark.slow
@pytest.mark.promise("postgres-migrations")
def test_a_schema_that_is_missing_is_not_made_by_opening_it(database: str) -> None:
    for action in (assert_opens, opening.pending_migrations):
        with pytest.raises(NotFound, match="does not exist") as caught:
            action(database)
        assert caught.value.hint == "create it with: redrive init"
    query(database, "CREATE SCHEMA redrive")
    with pytest.raises(LedgerVersion) as version:
        assert_opens(database)
    assert version.value.hint == "run: redrive init"
    assert opening.create(database, ENVIRONMENT) == list(ALL)


@pytest.mark.slow
@pytest.mark.promise("postgres-migrations")
def test_another_environments_ledger_is_refused_untouched(
    postgres: PostgresServer, database: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    opening.create(database, "prod")
    before = dump(postgres, database)
    patch_migrations(monkeypatch, *ALL, ADDING)
    with pytest.raises(EnvironmentMismatch, match=r"'prod'.*'staging'"):
        opening.create(database, "staging")
    with pytest.raises(EnvironmentMismatch):
        opening.migration_script(database, "staging")
    patch_migrations(monkeypatch, *ALL)
    with pytest.raises(EnvironmentMismatch, match=r"'prod'.*'staging'"):
        assert_opens(database, "staging")
    assert dump(postgres, database) == before


@pytest.mark.slow
@pytest.mark.promise("postgres-migrations")
def test_a_user_that_may_not_create_is_told_what_to_grant(database: str, role: str) -> None:
    name = role.partition("//")[2].partition("@")[0]
    with pytest.raises(LedgerReadOnly, match="create") as caught:
        opening.create(role, ENVIRONMENT)
    grant, _, remaining_hint = str(caught.value.hint).partition(": ")[2].partition("; ")
    assert grant.startswith("GRANT CREATE ON DATABASE")
    query(database, remaining_hint.partition(": ")[2])
    assert opening.create(role, ENVIRONMENT) == list(ALL), "owning the schema is enough"
    query(database, "DROP SCHEMA redrive CASCADE; CREATE SCHEMA redrive")
    with pytest.raises(LedgerReadOnly) as caught:
        opening.create(role, ENVIRONMENT)
    assert f'GRANT USAGE, CREATE ON SCHEMA redrive TO "{name}"' in str(caught.value.hint)
    query(database, "DROP SCHEMA redrive")
    query(database, grant)
    assert opening.create(role, ENVIRONMENT) == list(ALL), "the grant is what was missing"


@pytest.mark.slow
@pytest.mark.promise("postgres-migrations")
def test_a_user_that_does_not_own_the_schema_cannot_migrate_it(
    database: str, role: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    opening.create(database, ENVIRONMENT)
    name = role.partition("//")[2].partition("@")[0]
    patch_migrations(monkeypatch, *ALL, ADDING)
    with pytest.raises(LedgerReadOnly, match="no access"):
        opening.create(role, ENVIRONMENT)
    query(database, f"GRANT SELECT ON ALL TABLES IN SCHEMA redrive TO {name}")
    for privilege in ("USAGE", "CREATE"):
        query(database, f"GRANT {privilege} ON SCHEMA redrive TO {name}")
        with pytest.raises(LedgerReadOnly, match="owner") as caught:
            opening.create(role, ENVIRONMENT)
        assert "redrive ledger migrate --sql" in str(caught.value.hint)
        assert "GRANT" not in str(caught.value.hint), "no grant lets another role alter the tables"
    script = opening.migration_script(role, ENVIRONMENT)
    with psycopg.connect(database) as conn:
        conn.execute(script.encode())
    assert opening.create(role, ENVIRONMENT) == []


@pytest.mark.promise("postgres-migrations")
def test_a_database_in_another_encoding_is_refused(postgres: PostgresServer, database: str) -> None:
    query(
        database,
        "CREATE DATABASE latin TEMPLATE template0 ENCODING 'LATIN1' LC_COLLATE 'C' LC_CTYPE 'C'",
    )
    try:
        with pytest.raises(LedgerError, match="LATIN1") as caught:
            opening.create(postgres.url("latin"), ENVIRONMENT)
        assert "ENCODING 'UTF8'" in str(caught.value.hint)
    finally:
        postgres.drop_database("latin")


@pytest.mark.promise("postgres-migrations")
def test_a_server_that_is_too_old_is_refused(database: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(migrate, "MIN_SERVER_VERSION", 99)
    with pytest.raises(LedgerVersion, match=r"PostgreSQL \d+.* is too old") as caught:
        opening.create(database, ENVIRONMENT)
    assert caught.value.hint == "redrive needs PostgreSQL 99 or newer"
    assert query(database, "SELECT 1 FROM pg_namespace WHERE nspname = 'redrive'") == []


# --- steps


@pytest.mark.slow
@pytest.mark.promise("postgres-migrations")
def test_migration_preserves_existing_rows(database: str, monkeypatch: pytest.MonkeyPatch) -> None:
    opening.create(database, ENVIRONMENT)
    before = insert_identities(database)
    patch_migrations(monkeypatch, *ALL, ADDING)
    with pytest.raises(LedgerVersion, match="this release needs") as caught:
        assert_opens(database)
    assert caught.value.hint == "run: redrive ledger migrate"
    assert opening.create(database, ENVIRONMENT) == [ADDING]
    assert_opens(database)
    assert query(database, "SELECT * FROM redrive.identity ORDER BY seq") == before
    assert query(database, "SELECT motto, redrive.twice(70) FROM redrive.ledger") == [("100 %s; $1", 40)]


@pytest.mark.slow
@pytest.mark.promise("postgres-migrations")
def test_failed_migration_leaves_the_database_unchanged(
    postgres: PostgresServer, database: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    empty = dump(postgres, database)
    patch_migrations(monkeypatch, *ALL, FAILING)
    with pytest.raises(LedgerError, match="division by zero"):
        opening.create(database, ENVIRONMENT)
    assert dump(postgres, database) == empty
    patch_migrations(monkeypatch, *ALL)
    opening.create(database, ENVIRONMENT)
    before = dump(postgres, database)
    patch_migrations(monkeypatch, *ALL, FAILING)
    with pytest.raises(LedgerError, match="division by zero"):
        opening.create(database, ENVIRONMENT)
    assert dump(postgres, database) == before


@pytest.mark.slow
@pytest.mark.promise("postgres-migrations")
def test_migration_edited_after_it_was_applied_is_detected(
    postgres: PostgresServer, database: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    patch_migrations(monkeypatch, *ALL, ADDING)
    opening.create(database, ENVIRONMENT)
    before = dump(postgres, database)
    edited = SchemaMigration(ADDING.version, ADDING.name, ADDING.text + "\n-- one more word\n")
    patch_migrations(monkeypatch, *ALL, edited, LATER)
    with pytest.raises(LedgerCorrupt, match=rf"migration {ADDING.version} .* checksum"):
        opening.create(database, ENVIRONMENT)
    assert dump(postgres, database) == before


@pytest.mark.slow
@pytest.mark.promise("postgres-migrations", "postgres-limits")
@pytest.mark.parametrize("table", ["ledger", "identity"])
@pytest.mark.full_except("identity")
def test_blocked_migration_times_out_and_names_the_lock_holder(
    postgres: PostgresServer, database: str, monkeypatch: pytest.MonkeyPatch, table: str
) -> None:
    opening.create(database, ENVIRONMENT)
    before = dump(postgres, database)
    step = SchemaMigration(ADDING.version, "column", f"ALTER TABLE {{schema}}.{table} ADD COLUMN extra integer;\n")
    patch_migrations(monkeypatch, *ALL, step)
    monkeypatch.setattr(migrate, "LOCK_WAIT_S", 0.6)
    with psycopg.connect(database, application_name="nightly-report") as lock_holder:
        lock_holder.execute(f"SELECT count(*) FROM redrive.{table}".encode())
        with pytest.raises(LedgerBusy, match=r" 0\.6 s") as caught:
            opening.create(database, ENVIRONMENT)
        assert f"process {lock_holder.info.backend_pid} " in str(caught.value)
        assert "'nightly-report'" in str(caught.value)
        # It has left the queue: what would have waited behind it is served at once.
        query(database, f"SET lock_timeout = '2s'; INSERT INTO redrive.{table} SELECT * FROM redrive.{table} LIMIT 0")
    assert dump(postgres, database) == before
    assert opening.create(database, ENVIRONMENT) == [step]


@pytest.mark.slow
@pytest.mark.promise("postgres-migrations")
def test_one_migration_waits_for_another(database: str, monkeypatch: pytest.MonkeyPatch) -> None:
    opening.create(database, ENVIRONMENT)
    patch_migrations(monkeypatch, *ALL, ADDING)
    parsed = PostgresUrl.parse(database)
    results: list[list[SchemaMigration]] = []
    with closing(connect(parsed)) as lock_holder:
        lock_holder.execute("BEGIN")
        lock_holder.execute("SELECT pg_advisory_xact_lock(hashtextextended('redrive.migrate.redrive', 0))")
        monkeypatch.setattr(migrate, "MIGRATION_LOCK_WAIT_S", 0.1)
        with pytest.raises(LedgerBusy, match="another migration"):
            opening.create(database, ENVIRONMENT)
        monkeypatch.setattr(migrate, "MIGRATION_LOCK_WAIT_S", 30.0)
        migrator = threading.Thread(target=lambda: results.append(opening.create(database, ENVIRONMENT)))
        migrator.start()
        for _ in range(2000):
            if query(database, "SELECT 1 FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"):
                break
        else:
            pytest.fail("it did not wait")
        assert opening.create(f"{database}?schema=another", ENVIRONMENT), "another schema's need not wait"
        lock_holder.execute("COMMIT")
        migrator.join(DEADLINE_S)
    assert results == [[ADDING]]


# --- functions

NEXT = "9.0.0"
MARKER_FUNCTION = "CREATE OR REPLACE FUNCTION {schema}.told() RETURNS text LANGUAGE sql AS $$ SELECT '%s' $$;\n"


def patch_release(monkeypatch: pytest.MonkeyPatch, version: str, marker: str) -> None:
    """This is another release, with a function more, which tells whose it is."""
    base, other_functions = FUNCTION_SCRIPTS
    monkeypatch.setattr("redrive.__version__", version)
    monkeypatch.setattr(install, "functions", lambda: (base, other_functions + MARKER_FUNCTION % marker))


@pytest.mark.slow
@pytest.mark.promise("postgres-functions")
def test_migrate_updates_changed_functions_without_a_migration(
    postgres: PostgresServer, database: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    opening.create(database, ENVIRONMENT)
    for marker, state in (("first", "failed"), ("second", "warning")):
        patch_release(monkeypatch, NEXT, marker)
        if state == "failed":
            with pytest.raises(LedgerVersion, match=r"lacks functions.*: told") as caught:
                assert_opens(database)
            assert caught.value.hint == "run: redrive ledger migrate"
        else:  # An earlier body will do for now.
            assert_opens(database)
        (finding,) = [
            check_result
            for check_result in opening.run_checks(database, ENVIRONMENT)
            if check_result.check == "functions"
        ]
        assert (finding.state, finding.advice) == (state, "run: redrive ledger migrate")
        assert [step.label for step in opening.pending_migrations(database).todo] == ["functions"]
        if marker == "first":
            assert [step.label for step in opening.create(database, ENVIRONMENT)] == ["functions"]
        else:
            psql(postgres, database, opening.migration_script(database, ENVIRONMENT))
        assert query(database, "SELECT redrive.told()") == [(marker,)]
        assert opening.create(database, ENVIRONMENT) == []
        assert opening.migration_script(database, ENVIRONMENT) == ""
        assert_opens(database)


@pytest.mark.slow
@pytest.mark.promise("postgres-functions")
def test_older_version_does_not_overwrite_sql_functions_installed_by_a_newer_one(
    postgres: PostgresServer, database: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    patch_release(monkeypatch, "8.0.0", "old")
    opening.create(database, ENVIRONMENT)
    patch_release(monkeypatch, NEXT, "new")
    opening.create(database, ENVIRONMENT)
    before = dump(postgres, database)
    patch_release(monkeypatch, "8.0.0", "old")
    assert_opens(database)
    assert opening.pending_migrations(database) == ((), ())
    assert opening.migration_script(database, ENVIRONMENT) == ""
    assert opening.create(database, ENVIRONMENT) == []
    assert dump(postgres, database) == before
    # Not even with a step that the newer release has left for the second phase.
    patch_migrations(monkeypatch, *ALL, SchemaMigration(ADDING.version, "held", "-- breaking\nSELECT 1;\n"))
    assert len(opening.create(database, ENVIRONMENT, finish=True)) == 1
    assert query(database, "SELECT redrive.told()") == [("new",)]


@pytest.mark.slow
@pytest.mark.promise("postgres-functions")
def test_older_patch_version_does_not_overwrite_sql_functions_that_a_newer_version_also_uses(
    database: str, role: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    patch_release(monkeypatch, "8.0.0", "shared")
    opening.create(database, ENVIRONMENT)
    patch_release(monkeypatch, NEXT, "shared")
    name = role.partition("//")[2].partition("@")[0]
    query(database, f"GRANT USAGE ON SCHEMA redrive TO {name}")
    query(database, f"GRANT SELECT ON ALL TABLES IN SCHEMA redrive TO {name}")
    assert opening.create(role, ENVIRONMENT) == [], "nothing is to be done, so nobody is refused"
    assert opening.create(database, ENVIRONMENT) == []
    patch_release(monkeypatch, "8.0.1", "patched")
    assert opening.create(database, ENVIRONMENT) == []
    assert query(database, "SELECT redrive.told()") == [("shared",)]


@pytest.mark.slow
@pytest.mark.promise("postgres-functions")
def test_every_sql_function_passes_postgres_body_validation(database: str) -> None:
    opening.create(database, ENVIRONMENT)
    base, other_functions = (text.replace("{schema}", "redrive") for text in install.functions())
    query(database, base.replace("SET LOCAL check_function_bodies = off;", "") + other_functions)


# --- two phases


@pytest.mark.slow
@pytest.mark.promise("deploy-two-phases")
def test_breaking_migration_is_deferred_until_migrate_finish_so_both_versions_work(
    database: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    opening.create(database, ENVIRONMENT)
    patch_migrations(monkeypatch, *ALL, ADDING, CONTRACT)
    assert opening.create(database, ENVIRONMENT) == [ADDING]
    assert opening.pending_migrations(database) == ((), (CONTRACT,))
    assert opening.create(database, ENVIRONMENT) == []
    assert_opens(database)
    patch_migrations(monkeypatch, *ALL)
    assert_opens(database)
    assert opening.create(database, ENVIRONMENT) == [], "the old release has nothing to add"
    patch_migrations(monkeypatch, *ALL, ADDING, CONTRACT)
    assert opening.create(database, ENVIRONMENT, finish=True) == [CONTRACT]
    assert query(database, "SELECT to_regproc('redrive.twice')") == [(None,)]
    assert_opens(database)


@pytest.mark.slow
@pytest.mark.promise("deploy-old-worker-leaves")
def test_an_old_release_refuses_a_newer_breaking_schema_unchanged(
    postgres: PostgresServer, database: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    patch_migrations(monkeypatch, *ALL, ADDING, CONTRACT)
    assert opening.create(database, ENVIRONMENT) == [*ALL, ADDING, CONTRACT], "a new ledger gets both phases"
    before = dump(postgres, database)
    patch_migrations(monkeypatch, *ALL)
    step = CONTRACT.version
    for action in (assert_opens, opening.pending_migrations, lambda url: opening.create(url, ENVIRONMENT)):
        with pytest.raises(LedgerVersion, match=f"schema {step}; migration {step}") as caught:
            action(database)
        assert "upgrade redrive" in str(caught.value.hint)
    assert dump(postgres, database) == before


@pytest.mark.slow
@pytest.mark.promise("deploy-old-worker-leaves")
def test_running_worker_is_affected_only_by_breaking_migrations(database: str, monkeypatch: pytest.MonkeyPatch) -> None:
    opening.create(database, ENVIRONMENT)
    parsed = PostgresUrl.parse(database)
    with closing(connect(parsed)) as conn:
        tx = PsycopgTx(conn, parsed.schema)
        ledger_migrate.check_running(tx, "here")
        patch_migrations(monkeypatch, *ALL, ADDING, CONTRACT)
        opening.create(database, ENVIRONMENT)
        patch_migrations(monkeypatch, *ALL)
        ledger_migrate.check_running(tx, "here")
        patch_migrations(monkeypatch, *ALL, ADDING, CONTRACT)
        opening.create(database, ENVIRONMENT, finish=True)
        ledger_migrate.check_running(tx, "here")
        patch_migrations(monkeypatch, *ALL)
        with pytest.raises(LedgerVersion, match="not compatible"):
            ledger_migrate.check_running(tx, "here")


@pytest.mark.slow
@pytest.mark.promise("deploy-two-phases")
def test_breaking_migration_is_refused_while_older_workers_are_running(
    postgres: PostgresServer, database: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    patch_migrations(monkeypatch, *ALL, ADDING)
    opening.create(database, ENVIRONMENT)
    insert_worker(database, __version__)
    insert_worker(database, "0.0.1", seen_ago_s=600)
    insert_worker(database, "0.0.2", stopped=True)
    patch_migrations(monkeypatch, *ALL, ADDING, CONTRACT, LATER)
    insert_worker(database, "0.0.9")
    before = dump(postgres, database)
    with pytest.raises(Conflict, match=r"running: host-a \(pid 77, redrive 0\.0\.9\)\n"):
        opening.create(database, ENVIRONMENT, finish=True)
    with pytest.raises(Conflict):
        opening.migration_script(database, ENVIRONMENT, finish=True)
    assert dump(postgres, database) == before
    assert opening.create(database, ENVIRONMENT, finish=True, force=True) == [CONTRACT, LATER]


# --- the printed SQL


@pytest.mark.slow
@pytest.mark.promise("postgres-migrations")
@pytest.mark.parametrize("state", ["nothing", "an empty schema", "the release before"])
@pytest.mark.full_except("nothing")
def test_printed_migration_sql_produces_the_same_schema_as_migrate(
    postgres: PostgresServer, database: str, monkeypatch: pytest.MonkeyPatch, state: str
) -> None:
    other_database = postgres.url(postgres.create_database())
    for url in (database, other_database):
        if state == "an empty schema":
            query(url, "CREATE SCHEMA redrive")
        elif state == "the release before":
            patch_migrations(monkeypatch, *ALL)
            opening.create(url, ENVIRONMENT)
    patch_migrations(monkeypatch, *ALL, ADDING, CONTRACT)
    first = opening.migration_script(database, ENVIRONMENT)
    assert first.startswith("-- Schema redrive of database")
    assert "{schema}" not in first
    psql(postgres, database, first)
    opening.create(other_database, ENVIRONMENT)
    assert dump(postgres, database) == dump(postgres, other_database)
    if state == "the release before":
        psql(postgres, database, opening.migration_script(database, ENVIRONMENT, finish=True))
        opening.create(other_database, ENVIRONMENT, finish=True)
        assert dump(postgres, database) == dump(postgres, other_database)
    assert opening.migration_script(database, ENVIRONMENT, finish=True) == ""
    assert opening.pending_migrations(database) == ((), ())
    assert_opens(database)
    postgres.drop_database(other_database.rpartition("/")[2])


@pytest.mark.slow
@pytest.mark.promise("postgres-migrations")
def test_running_the_printed_migration_sql_twice_fails_without_changes(postgres: PostgresServer, database: str) -> None:
    script = opening.migration_script(database, ENVIRONMENT)
    psql(postgres, database, script)
    before = dump(postgres, database)
    with pytest.raises(subprocess.CalledProcessError):
        psql(postgres, database, script)
    assert dump(postgres, database) == before

"""PostgreSQL upgrades beside a live application: locks, retries, interruptions, owners and logical replication."""

import subprocess
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from queue import SimpleQueue

import psycopg
import pytest
from tests.ledger.postgres.migration_support import dump, patch_migrations, psql, query
from tests.support.services.pgbouncer import PgBouncer
from tests.support.services.postgres import PostgresServer
from tests.support.waiting import until

from redrive import Redrive
from redrive.domain.policy import JOBS
from redrive.errors import Conflict, LedgerBusy, LedgerError, LedgerVersion
from redrive.ledger import opening
from redrive.ledger.migrate import SchemaMigration
from redrive.ledger.postgres import install, migrate
from redrive.ledger.postgres.migration_file import divide, split_statements

pytestmark = [
    pytest.mark.slow,
    pytest.mark.real_migrations,
    pytest.mark.critical,
    pytest.mark.promise("online-migrations"),
]

ENVIRONMENT = "development"
ALL = migrate.migrations()
NEXT = ALL[-1].version + 1
FIRST_RELEASED_VERSION = 7
SMALL_TABLES = {"ledger", "schema_migration", "operator_token", "alert_group", "maintenance", "work_counter"}
"""Tables that a migration may read in full while it holds locks."""
TWO_TABLES = SchemaMigration(
    NEXT,
    "two_tables",
    "ALTER TABLE {schema}.delivery_state ADD COLUMN extra integer;\n"
    "ALTER TABLE {schema}.event ADD COLUMN extra integer;\n",
)
INDEX = SchemaMigration(NEXT, "index", "CREATE INDEX identity_by_age ON {schema}.identity (first_seen);\n")
NEW_TABLE = SchemaMigration(NEXT + 1, "table", "CREATE TABLE {schema}.extra (id serial PRIMARY KEY);\n")
TABLE_STATE = """
    SELECT relname, (pg_relation_filenode(relid), seq_scan)::text FROM pg_stat_xact_user_tables
    WHERE schemaname = 'redrive'"""
LOCKS = """
    SELECT coalesce(i.indrelid, l.relation), l.mode FROM pg_locks l LEFT JOIN pg_index i ON i.indexrelid = l.relation
    WHERE l.pid = pg_backend_pid()"""
BLOCKING_MODES = {"ShareLock", "ShareRowExclusiveLock", "ExclusiveLock", "AccessExclusiveLock"}
WAITING_BUILDS = (
    "SELECT pid FROM pg_stat_progress_create_index WHERE datname = current_database() AND lockers_total > 0"
)


class Interrupted(Exception):
    pass


@pytest.fixture
def upgrade(database: str, monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    """Create the ledger, and return a function that adds migrations to this release."""
    opening.create(database, ENVIRONMENT)
    return lambda *migrations: patch_migrations(monkeypatch, *ALL, *migrations)


def create_at(url: str, version: int) -> None:
    """Create a ledger with the migrations up to a version, and only the functions that those need."""
    migrations = [migration for migration in ALL if migration.version <= version]
    needed = "clock_us" + "".join(migration.text for migration in migrations)
    functions = {
        install.created_function(statement): statement for statement in split_statements(install.functions()[0])
    }
    base = "SET LOCAL check_function_bodies = off;\n" + "".join(
        f"{statement};\n" for name, statement in functions.items() if name and name in needed
    )
    with pytest.MonkeyPatch.context() as patch:
        patch_migrations(patch, *migrations)
        patch.setattr(install, "functions", lambda: (base, "\n"))
        opening.create(url, ENVIRONMENT)


@contextmanager
def migrating(url: str) -> Iterator[tuple[Future[list[SchemaMigration]], Callable[[str], str]]]:
    """Migrate in a thread. Yield its result, and a function that waits for a progress line containing a text."""
    lines: SimpleQueue[str] = SimpleQueue()

    def wait_for(text: str) -> str:
        while text not in (line := lines.get(timeout=60)):
            pass
        return line

    executor = ThreadPoolExecutor(1)
    try:
        yield executor.submit(opening.create, url, ENVIRONMENT, progress=lines.put), wait_for
    finally:
        executor.shutdown(wait=False)


@contextmanager
def writing(url: str, table: str) -> Iterator[psycopg.Connection]:
    """Keep a transaction open that has the lock of a write to a table."""
    with psycopg.connect(url, application_name="checkout") as conn:
        conn.execute(f"LOCK TABLE redrive.{table} IN ROW EXCLUSIVE MODE")
        yield conn


def offline_work(conn: psycopg.Connection, transaction: str, expected_locks: tuple[str, ...]) -> set[str]:
    """Run a step's transaction, and return the existing tables that it scans under a lock or locks unexpectedly."""
    begin, _, statements = transaction.removesuffix("COMMIT;\n").partition(";")
    conn.execute(begin)
    tables = dict(conn.execute("SELECT relid, relname FROM pg_stat_user_tables").fetchall())
    before = set(conn.execute(TABLE_STATE))
    conn.execute(statements)
    scanned = {table for table, _ in before - set(conn.execute(TABLE_STATE))}
    locks = {(tables[oid], mode) for oid, mode in conn.execute(LOCKS) if oid in tables}
    conn.execute("COMMIT")
    locked = {table for table, mode in locks if mode in BLOCKING_MODES}
    if not locked:  # a scan then blocks others only if it locks the rows
        scanned &= {table for table, mode in locks if mode != "AccessShareLock"}
    return (scanned - SMALL_TABLES) | (locked - set(expected_locks))


def run_script_step_by_step(url: str, migrations: tuple[SchemaMigration, ...]) -> dict[str, set[str]]:
    """Run the printed script. Return the result of `offline_work` for each transaction that has any."""
    locks = {f"applying {migration.label}": divide(migration.text).tables for migration in migrations}
    problems = {}
    with psycopg.connect(url, autocommit=True) as conn:
        for step in opening.migration_script(url, ENVIRONMENT, finish=True).split("\n-- Step ")[1:]:
            title, _, text = step.partition(": ")[2].partition("\n")
            if not text.startswith("BEGIN"):
                for statement in split_statements(text):
                    conn.execute(statement)
            elif tables := offline_work(conn, text, locks.get(title, ())):
                problems[title] = tables
    return problems


def test_no_migration_scans_or_rewrites_a_table_or_takes_an_unplanned_lock(database: str) -> None:
    create_at(database, FIRST_RELEASED_VERSION)
    problems = run_script_step_by_step(database, ALL)
    # The cutover runs while every process is stopped. The first step checks that no worker is running.
    assert problems.pop(f"applying {ALL[3].label}") == {"worker"}
    assert ["_cutover" in title for title in problems] == [True]
    assert opening.pending_migrations(database) == ((), ())


def test_migrations_that_would_block_the_application_are_detected(database: str, upgrade: Callable[..., None]) -> None:
    scripts = (
        "ALTER TABLE {schema}.worker ALTER COLUMN pid TYPE numeric;",
        "ALTER TABLE {schema}.event ADD CHECK (destination <> '');",
        "UPDATE {schema}.attempt SET stack = NULL;",
        "DROP INDEX {schema}.delivery_state_claimable;",
    )
    migrations = tuple(SchemaMigration(NEXT + number, "offline", text) for number, text in enumerate(scripts))
    upgrade(*migrations)
    problems = run_script_step_by_step(database, migrations)
    assert list(problems.values()) == [{"worker"}, {"event"}, {"attempt"}, {"delivery_state"}]


def test_upgrade_interrupted_after_every_step_resumes_and_ends_like_a_new_ledger(
    postgres: PostgresServer, database: str
) -> None:
    create_at(database, FIRST_RELEASED_VERSION)
    step_count = opening.migration_script(database, ENVIRONMENT).count("\n-- Step ")
    started: list[str] = []

    def stop_at_second_step(line: str) -> None:
        started.append(line)
        if len(started) == 2:
            raise Interrupted

    for _ in range(step_count - 1):
        started.clear()
        with pytest.raises(Interrupted):
            opening.create(database, ENVIRONMENT, progress=stop_at_second_step)
        assert query(database, "SELECT max(version) FROM redrive.schema_migration") == [(ALL[2].version,)]
    with pytest.raises(LedgerVersion):
        opening.open_ledger(database, ENVIRONMENT)
    assert opening.create(database, ENVIRONMENT) == list(ALL[3:])
    name = postgres.create_database()
    opening.create(postgres.url(name), ENVIRONMENT)
    assert dump(postgres, database) == dump(postgres, postgres.url(name))
    postgres.drop_database(name)


@pytest.mark.parametrize("tables", [("event", "delivery_state"), ("delivery_state", "event")], ids="-".join)
def test_migration_yields_to_a_transaction_that_uses_its_tables_in_either_order(
    database: str, upgrade: Callable[..., None], tables: tuple[str, str]
) -> None:
    upgrade(TWO_TABLES)
    with writing(database, tables[0]) as application, migrating(database) as (result, wait_for):
        assert f"process {application.info.backend_pid} " in wait_for("'checkout'")
        # The migration neither holds a lock nor queues for one while that transaction lasts.
        for table in tables:
            query(database, f"BEGIN; LOCK TABLE redrive.{table} IN ROW EXCLUSIVE MODE NOWAIT; COMMIT")
        application.execute(f"LOCK TABLE redrive.{tables[1]} IN ROW EXCLUSIVE MODE NOWAIT")
        application.commit()
        assert result.result(60) == [TWO_TABLES]


def test_index_is_built_beside_writers_and_rebuilt_after_a_kill(database: str, upgrade: Callable[..., None]) -> None:
    upgrade(INDEX)
    validity = "SELECT indisvalid FROM pg_index WHERE indexrelid = 'redrive.identity_by_age'::regclass"
    with writing(database, "identity"), migrating(database) as (result, _):
        until(lambda: bool(query(database, WAITING_BUILDS)), description="the build waits")
        query(database, "BEGIN; LOCK TABLE redrive.identity IN ROW EXCLUSIVE MODE NOWAIT; COMMIT")
        query(database, f"SELECT pg_terminate_backend(pid) FROM ({WAITING_BUILDS}) AS builds")
        with pytest.raises(LedgerError):
            result.result(60)
    assert query(database, validity) == [(False,)]
    assert opening.create(database, ENVIRONMENT) == [INDEX]
    assert query(database, validity) == [(True,)]


def test_migration_continues_beside_the_index_build_of_a_killed_one(
    database: str, upgrade: Callable[..., None]
) -> None:
    upgrade(INDEX)
    waiting = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
    with ThreadPoolExecutor(1) as executor, writing(database, "identity") as application:
        executor.submit(query, database, "CREATE INDEX CONCURRENTLY identity_by_age ON redrive.identity (first_seen)")
        until(lambda: query(database, waiting) == [(1,)], description="the build waits")
        with migrating(database) as (result, _):
            until(lambda: query(database, waiting) == [(2,)], description="the migration waits")
            application.commit()
            assert result.result(60) == [INDEX]


@pytest.mark.full
def test_index_build_that_times_out_names_the_transaction_it_waits_for(
    database: str, upgrade: Callable[..., None], monkeypatch: pytest.MonkeyPatch
) -> None:
    upgrade(INDEX)
    monkeypatch.setattr(migrate, "LOCK_WAIT_S", 2.0)
    with writing(database, "identity"), pytest.raises(LedgerBusy, match="'checkout'"):
        opening.create(database, ENVIRONMENT)


@pytest.mark.parametrize("pooled", [False, True], ids=["direct", "pgbouncer"])
def test_second_migrator_waits_for_an_index_build_and_finds_nothing_to_do(
    postgres: PostgresServer, database: str, upgrade: Callable[..., None], pooled: bool
) -> None:
    upgrade(INDEX, NEW_TABLE)
    with PgBouncer.start(postgres) as pooler:
        url = pooler.url(database.rpartition("/")[2]) if pooled else database
        with writing(database, "identity") as application, migrating(url) as (first, wait_for_first):
            wait_for_first("identity_by_age")
            with migrating(url) as (second, wait_for_second):
                wait_for_second("another migration")
                application.commit()
                assert (first.result(60), second.result(60)) == ([INDEX, NEW_TABLE], [])
        assert query(url, "SHOW statement_timeout") == query(url, "SHOW lock_timeout") == [("0",)]


@pytest.mark.parametrize("method", ["command", "script"])
def test_migration_and_index_build_outlast_the_databases_timeouts(
    postgres: PostgresServer, database: str, upgrade: Callable[..., None], method: str
) -> None:
    query(database, "CREATE FUNCTION slow(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT $1 FROM pg_sleep(1.2)'")
    slow_index = "SELECT public.slow('');\nCREATE INDEX slow ON {schema}.ledger (public.slow(environment));\n"
    upgrade(SchemaMigration(NEXT, "slow", slow_index))
    timeouts = "SELECT name FROM pg_settings WHERE name IN ('statement_timeout', 'transaction_timeout')"  # since 17
    for (setting,) in query(database, timeouts):
        query(database, f"ALTER DATABASE {database.rpartition('/')[2]} SET {setting} = '1s'")
    if method == "script":
        psql(postgres, database, opening.migration_script(database, ENVIRONMENT))
    else:
        opening.create(database, ENVIRONMENT)
    assert opening.pending_migrations(database) == ((), ())


def test_printed_script_does_nothing_after_a_failed_step_even_if_errors_are_ignored(
    postgres: PostgresServer, database: str, upgrade: Callable[..., None]
) -> None:
    upgrade(SchemaMigration(NEXT, "failing", "SELECT 1 / 0;\n"), NEW_TABLE)
    before = dump(postgres, database)
    script = opening.migration_script(database, ENVIRONMENT)
    subprocess.run([postgres.bin / "psql", "-X", database], input=script, text=True, capture_output=True, timeout=60)
    assert dump(postgres, database) == before


@pytest.mark.parametrize("method", ["script", "command"])
@pytest.mark.parametrize("grantor", ["owner", "administrator"])
def test_tables_that_an_administrator_adds_get_the_default_privileges_in_use(
    postgres: PostgresServer, database: str, monkeypatch: pytest.MonkeyPatch, method: str, grantor: str
) -> None:
    owner, worker = (f"{role}_{database.rpartition('/')[2]}" for role in ("owner", "worker"))
    owner_url = database.replace("postgres@", f"{owner}@")
    query(database, f"CREATE ROLE {owner} LOGIN; CREATE ROLE {worker}; CREATE SCHEMA redrive AUTHORIZATION {owner}")
    query(
        owner_url if grantor == "owner" else database,
        f"ALTER DEFAULT PRIVILEGES IN SCHEMA redrive GRANT SELECT ON TABLES TO {owner}, {worker}",
    )
    opening.create(owner_url, ENVIRONMENT)
    patch_migrations(monkeypatch, *ALL, INDEX, NEW_TABLE)
    if method == "script":
        psql(postgres, database, opening.migration_script(owner_url, ENVIRONMENT))
    else:
        opening.create(database, ENVIRONMENT)
    assert query(
        database,
        "SELECT relowner::regrole::text, has_table_privilege(%s, oid, 'SELECT') FROM pg_class WHERE relname = 'extra'",
        worker,
    ) == [(owner if grantor == "owner" else "postgres", True)]
    query(database, f"DROP OWNED BY {owner}, {worker} CASCADE; DROP ROLE {owner}, {worker}")


@pytest.mark.parametrize("tables", ["ALL TABLES", "TABLES IN SCHEMA redrive", "TABLE redrive.event"])
def test_published_ledger_is_migrated_only_on_request(
    postgres: PostgresServer, database: str, upgrade: Callable[..., None], tables: str
) -> None:
    query(database, f"CREATE PUBLICATION warehouse FOR {tables}")
    assert opening.create(database, ENVIRONMENT) == []
    upgrade(TWO_TABLES)
    for action in (opening.create, opening.migration_script, opening.check_creation):
        with pytest.raises(Conflict, match="warehouse"):
            action(database, ENVIRONMENT)
    assert query(database, "SELECT max(abs(version)) FROM redrive.schema_migration") == [(NEXT - 1,)]
    assert opening.create(database, ENVIRONMENT, allow_published=True) == [TWO_TABLES]


def test_publication_of_the_applications_own_tables_does_not_matter(database: str) -> None:
    query(database, "CREATE TABLE orders (id integer PRIMARY KEY); CREATE PUBLICATION warehouse FOR TABLE orders")
    assert opening.create(database, ENVIRONMENT) == list(ALL)


@pytest.mark.full
def test_logical_replication_survives_creation_and_upgrade_when_the_hint_is_followed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with PostgresServer.start(durable=False, shared_buffers="32MB", settings={"wal_level": "logical"}) as server:
        publisher, subscriber = (server.url(server.create_database()) for _ in range(2))
        for url in (publisher, subscriber):
            query(url, "CREATE TABLE orders (id integer PRIMARY KEY)")
        query(publisher, "CREATE PUBLICATION warehouse FOR ALL TABLES")
        query(publisher, "SELECT pg_create_logical_replication_slot('warehouse', 'pgoutput')")
        query(
            subscriber,
            f"CREATE SUBSCRIPTION warehouse CONNECTION '{publisher}' PUBLICATION warehouse WITH (create_slot = false)",
        )
        for version in (42, ALL[-1].version):
            patch_migrations(monkeypatch, *(migration for migration in ALL if migration.version <= version))
            with pytest.raises(Conflict, match="warehouse"):
                opening.create(publisher, ENVIRONMENT)
            psql(server, subscriber, opening.migration_script(publisher, ENVIRONMENT, for_subscriber=True))
            opening.create(publisher, ENVIRONMENT, allow_published=True)
            query(subscriber, "ALTER SUBSCRIPTION warehouse REFRESH PUBLICATION")
            copying = "SELECT 1 FROM pg_subscription_rel WHERE srsubstate NOT IN ('r', 's')"
            until(lambda: not query(subscriber, copying), 300, description="the new tables are copied")  # noqa: B023
        with Redrive(publisher) as app:
            app.enqueue("work", 1, key="1", policy=JOBS, allow_unknown=True)
        query(publisher, "INSERT INTO orders VALUES (1)")
        until(lambda: bool(query(subscriber, "SELECT id FROM orders")), description="the order arrives")
        for table in ("schema_migration", "delivery"):
            assert sorted(query(subscriber, f"TABLE redrive.{table}")) == sorted(
                query(publisher, f"TABLE redrive.{table}")
            )

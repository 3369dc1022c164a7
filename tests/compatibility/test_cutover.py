"""The upgrade of an earlier release's ledger needs its workers stopped, and locks that release out."""

import re
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

import psycopg
import pytest
from tests.ledger.postgres.migration_support import patch_migrations
from tests.support import stored

from redrive import __version__
from redrive.errors import Conflict, LedgerVersion
from redrive.ledger import migrate, opening
from redrive.ledger.postgres.migration_file import split_statements
from redrive.ledger.sqlite.clock import wall_us

pytestmark = [pytest.mark.critical, pytest.mark.real_migrations, pytest.mark.promise("deploy-cutover")]
ENVIRONMENT = "test"
LAST_BEFORE_CUTOVER = "1.0.0rc2.dev0+244cc2f"
REMOVAL = re.compile(
    r"DROP\s+(TABLE(?!\s+temp\.)|VIEW|INDEX|FUNCTION|TYPE)\b|ALTER\s.*\s(DROP\s+(COLUMN|ATTRIBUTE)|RENAME)\b", re.DOTALL
)


def execute(url: str, text: str) -> list[Any]:
    """Run a statement in which ``@`` precedes the ledger's tables."""
    if opening.is_postgres(url):
        with psycopg.connect(url, autocommit=True) as conn:
            cursor = conn.execute(text.replace("@", "redrive."))
            return cursor.fetchall() if cursor.description else []
    with closing(sqlite3.connect(url.removeprefix("sqlite:///"), isolation_level=None)) as file:
        return file.execute(text.replace("@", "")).fetchall()


def snapshot(url: str) -> list[list[Any]]:
    return [execute(url, f"SELECT * FROM @{table} ORDER BY 1, 2") for table in ("schema_migration", "order_member")]


def start_worker(url: str) -> None:
    """Register a worker that reports this release's version, as builds from before the cutover do."""
    columns = "name, host, pid, version, routes, started_at, seen_at"
    execute(url, f"INSERT INTO @worker ({columns}) VALUES ('old', 'host-a', 77, '{__version__}', '[]', 0, {wall_us()})")


def load_stopped_ledger(url: str) -> None:
    stored.load(LAST_BEFORE_CUTOVER, url, "split-sequences")
    execute(url, "UPDATE @worker SET stopped_at = seen_at")


@pytest.mark.slow
def test_upgrade_waits_for_every_worker_and_then_locks_out_the_earlier_release(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    load_stopped_ledger(url)
    start_worker(url)
    before = snapshot(url)
    with pytest.raises(LedgerVersion, match="stop every process"):
        opening.open_ledger(url, ENVIRONMENT)
    for upgrade in (opening.create, opening.migration_script):
        with pytest.raises(Conflict, match=r"running: host-a \(pid 77, "):
            upgrade(url, ENVIRONMENT)
    assert snapshot(url) == before

    execute(url, "UPDATE @worker SET stopped_at = seen_at")
    assert "cutover" in [migration.name for migration in opening.create(url, ENVIRONMENT)]
    opening.open_ledger(url, ENVIRONMENT).close()

    migrated = snapshot(url)
    known = migrate.load("redrive.ledger.postgres" if opening.is_postgres(url) else "redrive.ledger.sqlite")
    cutover = migrate.cutover_version(known)
    patch_migrations(monkeypatch, *(migration for migration in known if migration.version < cutover))
    for use in (opening.open_ledger, opening.create):
        with pytest.raises(LedgerVersion, match=f"migration {cutover} is not compatible"):
            use(url, ENVIRONMENT)
    assert snapshot(url) == migrated


@pytest.mark.slow
@pytest.mark.full
def test_printed_upgrade_refuses_a_worker_that_started_after_it_was_printed(database: str) -> None:
    load_stopped_ledger(database)
    script = opening.migration_script(database, ENVIRONMENT)
    start_worker(database)
    before = snapshot(database)
    with psycopg.connect(database, autocommit=True) as conn:
        with pytest.raises(psycopg.Error, match=r"running: host-a \(pid 77, "):
            conn.execute(script.encode())
        conn.rollback()
        assert snapshot(database) == before
        conn.execute("UPDATE redrive.worker SET stopped_at = seen_at")
        conn.execute(script.encode())
    opening.open_ledger(database, ENVIRONMENT).close()


@pytest.mark.slow
def test_migration_never_drops_an_applications_table_named_ledger_feature(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path}/shop.db"
    execute(url, "CREATE TABLE ledger_feature (name)")
    with pytest.raises(Conflict, match="ledger_feature"):
        opening.create(url, ENVIRONMENT)
    assert execute(url, "SELECT name FROM sqlite_schema") == [("ledger_feature",)]


@pytest.mark.parametrize("dialect", ["sqlite", "postgres"])
def test_only_breaking_migrations_remove_anything_after_the_cutover(dialect: str) -> None:
    known = migrate.load(f"redrive.ledger.{dialect}")
    for migration in known:
        if migration.version >= migrate.cutover_version(known):
            removes = any(map(REMOVAL.match, split_statements(migration.text)))
            assert migration.breaking or not removes, f"mark {migration.label} with: -- breaking"


def test_sqlite_producer_that_was_left_running_cannot_write_after_the_upgrade(tmp_path: Path) -> None:
    path = tmp_path / "ledger.db"
    load_stopped_ledger(url := f"sqlite:///{path}")
    first_statement_of_every_write = "UPDATE clock SET now = max(now, 0) RETURNING now"
    with closing(sqlite3.connect(path, isolation_level=None)) as producer:
        assert producer.execute(first_statement_of_every_write).fetchall()
        opening.create(url, ENVIRONMENT)
        with pytest.raises(sqlite3.OperationalError, match="no such table"):
            producer.execute(first_statement_of_every_write)

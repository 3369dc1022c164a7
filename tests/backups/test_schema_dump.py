"""``init`` completes a ledger that was loaded from a schema-only dump, such as Rails's ``structure.sql``."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.ledger.postgres.migration_support import patch_migrations
from tests.support.managed_database import ManagedDatabase, managed_database
from tests.support.services.postgres import PostgresServer

from redrive import Redrive
from redrive.errors import LedgerCorrupt, LedgerVersion
from redrive.ledger import opening
from redrive.ledger.migrate import SchemaMigration
from redrive.ledger.postgres import migrate

pytestmark = [pytest.mark.slow, pytest.mark.critical]
HOLDS = {"table": "hold", "tenant": "tenant"}
CLEANUP = {"notes": {"table": "note", "tenant": "tenant", "age": "at", "keep": "30d", "holds": HOLDS}}


@pytest.fixture(scope="module")
def original(postgres: PostgresServer) -> Iterator[ManagedDatabase]:
    with managed_database(postgres) as database:
        database.run("CREATE TABLE note (id int PRIMARY KEY, tenant text NOT NULL, at timestamptz NOT NULL)")
        database.run("CREATE TABLE hold (tenant text PRIMARY KEY)")
        with Redrive(database.url(), cleanup=CLEANUP) as app:
            app.init()
            app.sweeps.install()
        yield database


@pytest.fixture
def copy(original: ManagedDatabase, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[ManagedDatabase]:
    options, file = getattr(request, "param", "--schema-only").split(), tmp_path / "structure.sql"
    original.client("pg_dump", *options, "--no-privileges", "--no-owner", "--file", file).check_returncode()
    with original.sibling() as database:
        database.client("psql", "--set=ON_ERROR_STOP=1", "--file", file).check_returncode()
        yield database


def row_counts(database: ManagedDatabase) -> dict[str, int]:
    return {name: len(rows) for name, rows in database.contents().items() if name.startswith("redrive.")}


@pytest.mark.real_migrations
def test_init_completes_the_ledger_and_a_sweep_obeys_holds(copy: ManagedDatabase) -> None:
    copy.run("INSERT INTO note VALUES (1, 'acme', '2020-01-01'), (2, 'held', '2020-01-01')")
    copy.run("INSERT INTO hold VALUES ('held')")
    with Redrive(copy.url(), environment="test", cleanup=CLEANUP) as app, copy.sibling() as new:
        assert app.init()
        assert not app.init()
        opening.create(new.url(), "test")
        assert row_counts(copy) == row_counts(new)
        app.sweeps.install()
        app.sweeps.run("notes")
        app.run(until_idle=True)
    assert copy.run("SELECT id FROM note") == [(2,)]


@pytest.mark.full
@pytest.mark.real_migrations
def test_dump_of_an_older_schema_is_completed_and_migrated(
    copy: ManagedDatabase, monkeypatch: pytest.MonkeyPatch
) -> None:
    known = migrate.migrations()
    added = SchemaMigration(known[-1].version + 1, "extra", "CREATE TABLE {schema}.extra (id int);\n")
    patch_migrations(monkeypatch, *known, added)
    opening.create(copy.url(), "test")
    assert copy.run("TABLE redrive.extra") == []
    label = copy.run("SELECT obj_description('redrive.schema_migration'::regclass)")
    assert label == [(f"redrive schema {added.version}",)]


@pytest.mark.full
@pytest.mark.parametrize(
    ("copy", "error"),
    [("--schema-only --no-comments", LedgerVersion), ("--section=pre-data", LedgerCorrupt)],
    indirect=["copy"],
)
def test_unknown_version_or_unfinished_restore_is_left_alone(copy: ManagedDatabase, error: type[Exception]) -> None:
    before = copy.contents()
    with pytest.raises(error) as refused:
        opening.create(copy.url(), "test")
    assert refused.value.hint
    assert copy.contents() == before

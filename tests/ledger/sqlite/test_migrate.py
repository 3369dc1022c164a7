"""Migrations: once, in order, under a lock, in two phases; edited, newer and half-done ones are noticed."""

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest
from tests.support.sqlite_subject import ENVIRONMENT, url

from redrive import __version__
from redrive.errors import Conflict, EnvironmentMismatch, LedgerCorrupt, LedgerVersion
from redrive.ledger import migrate as ledger_migrate
from redrive.ledger import opening
from redrive.ledger.migrate import SchemaMigration
from redrive.ledger.sqlite import migrate
from redrive.ledger.sqlite.clock import wall_us
from redrive.ledger.sqlite.connect import connect
from redrive.ledger.sqlite.ledger import SqliteLedger, create
from redrive.ledger.sqlite.tx import RawTx

pytestmark = [pytest.mark.real_migrations, pytest.mark.critical]

REQUIRED_CHANGES = """ALTER TABLE clock RENAME TO ledger_time;
ALTER TABLE ledger ADD COLUMN id TEXT;
ALTER TABLE ledger ADD COLUMN legacy_seq INTEGER;
"""
FIRST = SchemaMigration(1, "ledger", migrate.migrations()[0].text + REQUIRED_CHANGES)
"""The smallest schema that the current code can open."""
ADDING = SchemaMigration(2, "adding", "-- A step that only adds.\nCREATE TABLE added (a INTEGER) STRICT;\n")
BREAKING = SchemaMigration(2, "breaking", "-- breaking\nCREATE TABLE broken (a INTEGER) STRICT;\n")
CONTRACT = SchemaMigration(3, "contract", "-- breaking\nDROP TABLE added;\n")
LATER = SchemaMigration(4, "later", "CREATE TABLE later (a INTEGER) STRICT;\n")
FAILING = SchemaMigration(2, "failing", "CREATE TABLE half (a INTEGER);\nCREATE TABLE half (a INTEGER);\n")


def patch_migrations(monkeypatch: pytest.MonkeyPatch, *steps: SchemaMigration) -> None:
    """This release knows these steps."""
    monkeypatch.setattr(ledger_migrate, "load", lambda package: steps)


def dump(folder: Path) -> list[str]:
    with closing(sqlite3.connect(folder / "ledger.db")) as conn:
        version = conn.execute("PRAGMA user_version").fetchone()[0]
        return [*conn.iterdump(), str(version)]


def tables(folder: Path) -> set[str]:
    with closing(sqlite3.connect(folder / "ledger.db")) as conn:
        return {name for (name,) in conn.execute("SELECT name FROM sqlite_schema WHERE type = 'table'")}


def insert_worker(folder: Path, version: str, seen_ago_s: float = 1, stopped: bool = False) -> None:
    """A worker of another release."""
    with closing(sqlite3.connect(folder / "ledger.db")) as conn:
        text = (
            "INSERT INTO worker (name, host, pid, version, routes, started_at, seen_at, stopped_at)"
            " VALUES (?, 'host-a', 77, ?, '[]', 0, ?, ?)"
        )
        seen_at = wall_us() - int(seen_ago_s * 1e6)
        conn.execute(text, (f"w{version}{seen_ago_s}", version, seen_at, 1 if stopped else None))
        conn.commit()


@pytest.mark.slow
@pytest.mark.promise("migrations")
def test_a_new_file_becomes_a_ledger_and_doing_it_again_changes_nothing(tmp_path: Path) -> None:
    steps = create(url(tmp_path), ENVIRONMENT)
    assert [step.version for step in steps] == [step.version for step in migrate.migrations()]
    before = dump(tmp_path)
    assert create(url(tmp_path), ENVIRONMENT) == []
    assert create(url(tmp_path), ENVIRONMENT) == []
    assert dump(tmp_path) == before


@pytest.mark.slow
@pytest.mark.promise("migrations")
def test_applied_migrations_are_recorded(tmp_path: Path) -> None:
    create(url(tmp_path), ENVIRONMENT)
    with closing(sqlite3.connect(tmp_path / "ledger.db")) as conn:
        recorded = conn.execute("SELECT version, name, digest, breaking FROM schema_migration").fetchall()
    assert recorded == [(step.version, step.name, step.digest, step.breaking) for step in migrate.migrations()]


@pytest.mark.promise("migrations")
def test_migration_is_applied_to_an_existing_ledger(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    patch_migrations(monkeypatch, FIRST)
    create(url(tmp_path), ENVIRONMENT)
    patch_migrations(monkeypatch, FIRST, ADDING)
    with pytest.raises(LedgerVersion, match="schema 1, this release needs 2") as caught:
        SqliteLedger(url(tmp_path), ENVIRONMENT)
    assert caught.value.hint == "run: redrive ledger migrate"
    assert opening.pending_migrations(url(tmp_path)) == ((ADDING,), ())
    assert create(url(tmp_path), ENVIRONMENT) == [ADDING]
    SqliteLedger(url(tmp_path), ENVIRONMENT).close()


@pytest.mark.promise("ledger-refuses-newer")
def test_ledger_with_a_newer_breaking_migration_is_refused_unchanged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    patch_migrations(monkeypatch, FIRST, BREAKING)
    create(url(tmp_path), ENVIRONMENT)
    patch_migrations(monkeypatch, FIRST)
    before = dump(tmp_path)
    for action in (SqliteLedger, create):
        with pytest.raises(LedgerVersion, match="schema 2; migration 2 is not compatible") as caught:
            action(url(tmp_path), ENVIRONMENT)
        assert caught.value.hint is not None
        assert "upgrade redrive" in caught.value.hint
    assert dump(tmp_path) == before


@pytest.mark.promise("deploy-old-worker-leaves")
def test_ledger_with_a_newer_additive_migration_still_works(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    patch_migrations(monkeypatch, FIRST, ADDING)
    create(url(tmp_path), ENVIRONMENT)
    patch_migrations(monkeypatch, FIRST)
    before = dump(tmp_path)
    SqliteLedger(url(tmp_path), ENVIRONMENT).close()
    assert create(url(tmp_path), ENVIRONMENT) == []
    assert dump(tmp_path) == before


@pytest.mark.slow
@pytest.mark.promise("migrations")
def test_migration_edited_after_it_was_applied_is_detected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    patch_migrations(monkeypatch, FIRST)
    create(url(tmp_path), ENVIRONMENT)
    patch_migrations(
        monkeypatch, SchemaMigration(FIRST.version, FIRST.name, FIRST.text + "\n-- one more word\n"), ADDING
    )
    before = dump(tmp_path)
    with pytest.raises(LedgerCorrupt, match=r"migration 1 .* checksum"):
        create(url(tmp_path), ENVIRONMENT)
    assert dump(tmp_path) == before


@pytest.mark.promise("migrations")
def test_failed_migration_leaves_the_ledger_unchanged(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    patch_migrations(monkeypatch, FIRST)
    create(url(tmp_path), ENVIRONMENT)
    before = dump(tmp_path)
    patch_migrations(monkeypatch, FIRST, FAILING)
    with pytest.raises(Exception, match="half already exists"):
        create(url(tmp_path), ENVIRONMENT)
    assert dump(tmp_path) == before


def test_init_can_be_retried_after_a_failed_migration(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patched:
        patch_migrations(patched, FIRST, FAILING)
        with pytest.raises(Exception, match="half already exists"):
            create(url(tmp_path), ENVIRONMENT)
    assert len(create(url(tmp_path), ENVIRONMENT)) == len(migrate.migrations())


@pytest.mark.promise("ledger-environment")
def test_another_environments_ledger_is_not_migrated(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    patch_migrations(monkeypatch, FIRST)
    create(url(tmp_path), "prod")
    before = dump(tmp_path)
    patch_migrations(monkeypatch, FIRST, ADDING)
    with pytest.raises(EnvironmentMismatch):
        create(url(tmp_path), "staging")
    assert dump(tmp_path) == before


# --- two phases


@pytest.mark.promise("deploy-two-phases")
def test_breaking_migration_is_deferred_until_migrate_finish_so_both_versions_work(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    patch_migrations(monkeypatch, FIRST)
    create(url(tmp_path), ENVIRONMENT)
    patch_migrations(monkeypatch, FIRST, ADDING, CONTRACT)
    assert create(url(tmp_path), ENVIRONMENT) == [ADDING]
    assert opening.pending_migrations(url(tmp_path)) == ((), (CONTRACT,))
    assert create(url(tmp_path), ENVIRONMENT) == [], "nothing but --finish applies it"
    SqliteLedger(url(tmp_path), ENVIRONMENT).close()
    patch_migrations(monkeypatch, FIRST)
    SqliteLedger(url(tmp_path), ENVIRONMENT).close()  # and so does the old release
    patch_migrations(monkeypatch, FIRST, ADDING, CONTRACT)
    assert create(url(tmp_path), ENVIRONMENT, finish=True) == [CONTRACT]
    assert "added" not in tables(tmp_path)
    SqliteLedger(url(tmp_path), ENVIRONMENT).close()


@pytest.mark.promise("deploy-two-phases")
def test_new_ledger_applies_additive_and_breaking_migrations_at_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    patch_migrations(monkeypatch, FIRST, ADDING, CONTRACT, LATER)
    assert create(url(tmp_path), ENVIRONMENT) == [FIRST, ADDING, CONTRACT, LATER]
    assert opening.pending_migrations(url(tmp_path)) == ((), ())


@pytest.mark.promise("deploy-two-phases")
def test_migrations_after_a_pending_breaking_one_wait_for_migrate_finish(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    patch_migrations(monkeypatch, FIRST, ADDING)
    create(url(tmp_path), ENVIRONMENT)
    patch_migrations(monkeypatch, FIRST, ADDING, CONTRACT, LATER)
    assert create(url(tmp_path), ENVIRONMENT) == []
    with pytest.raises(LedgerVersion, match="schema 2, this release needs 4") as caught:
        SqliteLedger(url(tmp_path), ENVIRONMENT)
    assert "redrive ledger migrate --finish" in str(caught.value.hint)
    assert create(url(tmp_path), ENVIRONMENT, finish=True) == [CONTRACT, LATER]


@pytest.mark.promise("deploy-two-phases")
def test_breaking_migration_is_refused_while_older_workers_are_running(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    patch_migrations(monkeypatch, FIRST, ADDING)
    create(url(tmp_path), ENVIRONMENT)
    insert_worker(tmp_path, __version__)
    insert_worker(tmp_path, "0.0.1", seen_ago_s=600)
    insert_worker(tmp_path, "0.0.2", stopped=True)
    patch_migrations(monkeypatch, FIRST, ADDING, CONTRACT)
    insert_worker(tmp_path, "0.0.9")
    before = dump(tmp_path)
    with pytest.raises(Conflict, match=r"running: host-a \(pid 77, redrive 0\.0\.9\)\n") as caught:
        create(url(tmp_path), ENVIRONMENT, finish=True)
    assert "--force" in str(caught.value.hint)
    with pytest.raises(Conflict):
        opening.migration_script(url(tmp_path), ENVIRONMENT, finish=True)
    assert dump(tmp_path) == before
    assert create(url(tmp_path), ENVIRONMENT) == [], "the first phase is nobody's harm"
    assert create(url(tmp_path), ENVIRONMENT, finish=True, force=True) == [CONTRACT]


@pytest.mark.promise("deploy-two-phases")
def test_worker_of_the_current_version_does_not_block_a_breaking_migration(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    patch_migrations(monkeypatch, FIRST, ADDING)
    create(url(tmp_path), ENVIRONMENT)
    insert_worker(tmp_path, __version__)
    patch_migrations(monkeypatch, FIRST, ADDING, CONTRACT)
    assert create(url(tmp_path), ENVIRONMENT, finish=True) == [CONTRACT]


@pytest.mark.promise("deploy-old-worker-leaves")
def test_running_worker_is_affected_only_by_breaking_migrations(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    patch_migrations(monkeypatch, FIRST)
    create(url(tmp_path), ENVIRONMENT)
    with closing(connect(tmp_path / "ledger.db")) as conn:
        ledger_migrate.check_running(RawTx(conn), "here")
        patch_migrations(monkeypatch, FIRST, ADDING, CONTRACT)
        create(url(tmp_path), ENVIRONMENT)
        patch_migrations(monkeypatch, FIRST)
        ledger_migrate.check_running(RawTx(conn), "here")
        patch_migrations(monkeypatch, FIRST, ADDING, CONTRACT)
        create(url(tmp_path), ENVIRONMENT, finish=True)
        ledger_migrate.check_running(RawTx(conn), "here")
        patch_migrations(monkeypatch, FIRST)
        with pytest.raises(LedgerVersion, match=r"here .*schema 3.*migration 3 .*not compatible"):
            ledger_migrate.check_running(RawTx(conn), "here")


@pytest.mark.parametrize("start", [(), (FIRST,), (FIRST, ADDING)], ids=["new", "first", "both"])
def test_printed_migration_sql_produces_the_same_schema_as_migrate(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, start: tuple[SchemaMigration, ...]
) -> None:
    for name in ("one", "two"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "ledger.db").touch()
        if start:
            patch_migrations(monkeypatch, *start)
            create(url(tmp_path / name), ENVIRONMENT, None)
    patch_migrations(monkeypatch, FIRST, ADDING, CONTRACT)
    script = opening.migration_script(url(tmp_path / "one"), ENVIRONMENT, finish=True)
    with closing(sqlite3.connect(tmp_path / "one" / "ledger.db")) as conn:
        conn.executescript(script)
    create(url(tmp_path / "two"), ENVIRONMENT, finish=True)
    assert opening.migration_script(url(tmp_path / "one"), ENVIRONMENT, finish=True) == ""
    for name in ("one", "two"):
        with closing(sqlite3.connect(tmp_path / name / "ledger.db")) as conn:
            assert conn.execute("PRAGMA journal_mode").fetchone() == ("wal",)
            conn.execute("UPDATE schema_migration SET applied_at = 0")
            conn.execute("UPDATE ledger SET created_at = 0, id = NULL")
            conn.execute("UPDATE ledger_time SET now = 0")
            conn.commit()
    assert dump(tmp_path / "one") == dump(tmp_path / "two")
    SqliteLedger(url(tmp_path / "one"), ENVIRONMENT).close()


@pytest.mark.promise("deploy-two-phases")
@pytest.mark.parametrize(
    ("version", "release", "older"),
    [
        ("0.1.0", "0.2.0", True),
        ("0.2.0", "0.2.0", False),
        ("0.2", "0.2.0", False),
        ("0.10.0", "0.9.1", False),
        ("0.9.1", "0.10.0", True),
        ("0.2.0rc1", "0.2.0", True),
        ("0.2.0", "0.2.0rc1", False),
        ("1.0.0rc1", "1.0.0rc2.dev0", True),
        ("1.0.0rc2.dev0", "1.0.0rc1", False),
        ("1.0.0rc2.dev0", "1.0.0rc2", True),
        ("1.0.0rc2", "1.0.0rc2.dev9", False),
        ("0.2.0.dev3", "0.2.0a1", True),
        ("0.2.0", "0.2.0.post1", True),
        ("0.3.0+local", "0.2.0", False),
        ("nonsense", "0.2.0", True),
        ("", "0.2.0", True),
    ],
)
def test_version_comparison_identifies_the_older_release(version: str, release: str, older: bool) -> None:
    assert ledger_migrate.is_older(version, release) is older


def test_statements_are_split_where_they_end_and_not_inside_a_trigger() -> None:
    text = """-- A comment; with a semicolon.

CREATE TABLE a (
  b TEXT DEFAULT ';'   -- inline; comment
);
CREATE TRIGGER t BEFORE UPDATE ON a
WHEN NEW.b <> 'x;y'
BEGIN
  UPDATE a SET b = 1;
  SELECT RAISE(ABORT, 'no; never');
END;
-- another
CREATE TRIGGER u BEFORE DELETE ON a BEGIN SELECT RAISE(ABORT, 'x'); END;
CREATE INDEX i ON a (b);
"""
    statements = list(migrate.statements(text))
    assert [statement.split()[1] + " " + statement.split()[2] for statement in statements] == [
        "TABLE a",
        "TRIGGER t",
        "TRIGGER u",
        "INDEX i",
    ]
    with closing(sqlite3.connect(":memory:")) as conn:
        for statement in statements:
            conn.execute(statement)
        conn.execute("INSERT INTO a DEFAULT VALUES")
        with pytest.raises(sqlite3.IntegrityError, match="no; never"):
            conn.execute("UPDATE a SET b = 'z'")


def test_migration_that_ends_mid_statement_is_refused() -> None:
    with pytest.raises(LedgerCorrupt, match="middle of a statement"):
        list(migrate.statements("CREATE TABLE a (b TEXT);\nCREATE TABLE c (d TEXT)\n"))


@pytest.mark.promise("deploy-two-phases")
def test_only_a_standalone_comment_marks_a_migration_as_breaking() -> None:
    assert BREAKING.breaking
    assert not ADDING.breaking
    assert not SchemaMigration(3, "x", "-- this is not breaking anything\nSELECT '-- breaking';\n").breaking


@pytest.mark.slow
def test_ledger_can_share_a_file_with_a_django_json_field(tmp_path: Path) -> None:
    path = tmp_path / "ledger.db"
    with closing(sqlite3.connect(path, isolation_level=None)) as conn:
        conn.execute("CREATE TABLE shop_order (data text CHECK (JSON_VALID(data) OR data IS NULL))")
        conn.execute("INSERT INTO shop_order VALUES ('{}')")
    assert len(create(f"sqlite:///{path}", ENVIRONMENT)) == len(migrate.migrations())
    with closing(connect(path)) as conn:
        assert conn.execute("PRAGMA integrity_check").fetchall() == [("ok",)]

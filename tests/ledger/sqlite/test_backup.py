"""A copy of a ledger in use holds everything, and a restored one goes on from there."""

import re
import shutil
import sqlite3
import subprocess
from contextlib import closing
from pathlib import Path

import pytest
from tests.support.cli_rig import APP, call, ok, run, spawn, wait_for_exit
from tests.support.services.postgres import PostgresServer
from tests.support.waiting import until

from redrive import Redrive
from redrive.ledger.integrity.verify import verify

pytestmark = [pytest.mark.slow, pytest.mark.critical]

SHORT_LEASE = ("--lease", "1s", "--reap", "50ms")
"""The copy's leases must expire before its work can finish."""


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "shop.py").write_text(APP)
    return tmp_path


def enqueue(app: Redrive, count: int) -> None:
    app.handler("work")(lambda context, payload: None)
    for n in range(count):
        app.enqueue("work", n, key=f"k{n}")


def delivery_counts(ledger: str) -> tuple[int, int]:
    """How many deliveries the ledger has, and how many of them are delivered."""
    status = ok("status", "--ledger", ledger, "-o", "json").json
    return status["accepted"]["count"], status["dispositions"]["delivered"]["count"]


@pytest.mark.alone
@pytest.mark.promise("backup")
def test_backup_taken_while_a_worker_runs_is_complete_and_restorable(folder: Path) -> None:
    ok("init")
    with Redrive("sqlite:///redrive.db") as app:
        enqueue(app, 300)
        worker = spawn("worker", "--app", "shop:app", "--slots", "2", *SHORT_LEASE, cwd=folder)
        try:
            until(lambda: delivery_counts("sqlite:///redrive.db")[1])
            assert ok("ledger", "backup", "copy.db").out == "copied the ledger to copy.db\n"
        finally:
            worker.terminate()
            wait_for_exit(worker)
    assert sorted(path.name for path in folder.glob("*copy*")) == ["copy.db"]
    assert (folder / "copy.db").stat().st_mode == (folder / "redrive.db").stat().st_mode

    accepted, before = delivery_counts("sqlite:///copy.db")
    assert accepted == 300
    assert before >= 1
    ok("ledger", "verify", "--ledger", "sqlite:///copy.db")

    for name in ("redrive.db-wal", "redrive.db-shm"):
        (folder / name).unlink(missing_ok=True)
    shutil.move("copy.db", "redrive.db")
    ok("ledger", "declare-original", "--reason", "restored", "--yes")
    assert call("up", "--app", "shop:app", "--until-idle", *SHORT_LEASE, cwd=folder).code == 0
    assert delivery_counts("sqlite:///redrive.db") == (300, 300)
    ok("ledger", "verify")


def test_backup_does_not_overwrite_an_existing_file(folder: Path) -> None:
    ok("init")
    (folder / "there").write_text("mine")
    result = run("ledger", "backup", "there")
    assert result.code == 6
    assert "there already exists" in result.err
    assert (folder / "there").read_text() == "mine"
    result = run("ledger", "backup", "nowhere/copy.db")
    assert (result.code, result.err.count("No such file or directory")) == (2, 1)
    assert run("ledger", "backup", "copy.db", "--environment", "other").code == 4
    assert run("ledger", "backup", "copy.db", "--ledger", "sqlite:///none.db").code == 1
    assert not list(folder.glob("*copy*"))


def create_application_tables() -> None:
    """Put tables of an application's own into the ledger's file, as Django makes them and as a person damages them."""
    with closing(sqlite3.connect("redrive.db", isolation_level=None)) as conn:
        conn.create_function("regexp", 2, lambda pattern, text: bool(re.search(pattern, text)))
        conn.create_collation("german", lambda left, right: (left > right) - (left < right))
        conn.execute(
            "CREATE TABLE shop_coupon (code TEXT CHECK (code REGEXP '^[A-Z]+$'), left INTEGER CHECK (left >= 0))"
        )
        conn.execute("CREATE INDEX coupon_by_code ON shop_coupon (code COLLATE german)")
        conn.execute("PRAGMA ignore_check_constraints = ON")
        conn.execute("INSERT INTO shop_coupon VALUES ('SPRING', -1), ('SUMMER', 2)")


@pytest.mark.promise("backup", "ledger-beside-tables")
def test_application_tables_are_copied_without_integrity_checks(folder: Path) -> None:
    create_application_tables()
    ok("init")
    ok("ledger", "backup", "copy.db")
    with closing(sqlite3.connect("copy.db")) as conn:
        assert conn.execute("SELECT * FROM shop_coupon").fetchall() == [("SPRING", -1), ("SUMMER", 2)]
    with Redrive("sqlite:///copy.db") as app:
        assert verify(app.ledger, quick_check=True).problems == ()


@pytest.mark.promise("backup")
@pytest.mark.parametrize("with_app_tables", [False, True])
def test_backup_of_a_corrupt_ledger_fails(folder: Path, with_app_tables: bool) -> None:
    if with_app_tables:
        create_application_tables()
    ok("init")
    with Redrive("sqlite:///redrive.db") as app:
        enqueue(app, 300)
    with closing(sqlite3.connect("redrive.db")) as conn:
        conn.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        (page,) = conn.execute("SELECT rootpage FROM sqlite_schema WHERE name = 'attempt'").fetchone()
        (size,) = conn.execute("PRAGMA page_size").fetchone()
    with (folder / "redrive.db").open("r+b") as file:
        file.seek((page - 1) * size)
        file.write(b"\xaa" * size)
    result = run("ledger", "backup", "copy.db")
    assert (result.code, "ledger redrive.db is corrupt" in result.err) == (1, True), result.err
    assert not list(folder.glob("*copy*"))


@pytest.mark.promise("backup")
def test_the_documented_dump_of_a_postgres_ledger_can_be_restored(database: str, postgres: PostgresServer) -> None:
    with Redrive(database) as app:
        app.init()
        enqueue(app, 30)
    result = run("ledger", "backup", "redrive.dump", "--ledger", database)
    assert result.code == 2
    assert "pg_dump --format=custom --schema=redrive --file=redrive.dump" in result.err.replace("\n", " ")
    dump = ["--format=custom", "--schema=redrive", "--file=redrive.dump", database]
    subprocess.run([postgres.bin / "pg_dump", *dump], check=True, timeout=60)
    name = postgres.create_database()
    try:
        restored = postgres.url(name)
        subprocess.run([postgres.bin / "pg_restore", f"--dbname={restored}", "redrive.dump"], check=True, timeout=60)
        assert delivery_counts(restored) == (30, 0)
        ok("ledger", "verify", "--ledger", restored)
        with Redrive(restored) as app:
            app.handler("work")(lambda context, payload: None)
            app.declare_original(reason="restored")
            app.run(until_idle=True)
        assert delivery_counts(restored) == (30, 30)
    finally:
        postgres.drop_database(name)


def test_copy_without_a_write_ahead_log_is_usable() -> None:
    ok("init")
    with Redrive("sqlite:///redrive.db") as app:
        enqueue(app, 2)
    with closing(sqlite3.connect("redrive.db")) as conn:
        conn.execute("VACUUM INTO 'copy.db'")

    with Redrive("sqlite:///copy.db") as app:
        enqueue(app, 3)
    assert delivery_counts("sqlite:///copy.db") == (3, 0)

"""Printing the installation's SQL, removing unused guards, uninstalling, and logical replication."""

import sqlite3
import subprocess
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy as sa
from tests.support.services.needs import required
from tests.support.services.postgres import PostgresServer
from tests.support.swept_support import HOLDS, POLICY, Swept
from tests.support.waiting import until

from redrive import Redrive
from redrive.errors import ConfigError, Conflict

pytestmark = pytest.mark.slow

NOTES = {**POLICY, "holds": HOLDS}
UNHELD = {**POLICY, "holds": False}
ROWS = "INSERT INTO note VALUES (1, 'acme', '2020-01-01'), (2, 'acme', '2020-01-01')"
HOLD = "INSERT INTO hold VALUES (1, 'acme', 1, NULL)"


def application(swept: Swept, **policies: dict[str, Any]) -> Redrive:
    """Return an application that has not installed anything."""
    app = Redrive(swept.ledger, cleanup={name: {"database": swept.url, **rule} for name, rule in policies.items()})
    app.init()
    return app


def dump_schema(swept: Swept) -> list[str]:
    if swept.engine.name == "sqlite":
        with swept.engine.connect() as db:
            return sorted(db.scalars(sa.text("SELECT coalesce(sql, name) FROM sqlite_master")))
    dump = subprocess.check_output([required("PostgreSQL") / "pg_dump", "--schema-only", swept.url], text=True)
    return [line for line in dump.splitlines() if not line.startswith("\\")]  # \restrict has a random key


def migrate(url: str, script: str) -> None:
    """Run a script with the database's own client, as a migration tool would."""
    if url.startswith("sqlite"):
        with closing(sqlite3.connect(url.removeprefix("sqlite:///"))) as db:
            db.executescript(f"BEGIN;\n{script}\nCOMMIT;")
    else:
        psql = [required("PostgreSQL") / "psql", "-Xq1", "-v", "ON_ERROR_STOP=1", "-f", "-", url]
        subprocess.run(psql, input=f"SET search_path = '';\n{script}", text=True, check=True)


def is_guarded(swept: Swept) -> bool:
    return any("redrive_hold_placed" in line for line in dump_schema(swept))


def test_printed_sql_equals_install_and_uninstall_restores_the_database(swept: Swept) -> None:
    swept.make()
    swept.do(ROWS, HOLD)
    original = dump_schema(swept)
    with application(swept, notes={**NOTES, "archive": "30d"}) as app:
        script = app.sweeps.install_sql()
        assert dump_schema(swept) == original
        app.sweeps.install()
        installed = dump_schema(swept)
        assert app.sweeps.uninstall(reason="moving out")
        assert dump_schema(swept) == original
        assert not app.sweeps.uninstall()

        migrate(swept.url, script)
        assert dump_schema(swept) == installed
        assert app.sweeps.install_sql() == ""
        assert swept.sweep(notes=NOTES) == {"acme": "done"}
        assert swept.notes() == [1]
        migrate(swept.url, app.sweeps.uninstall_sql())
        assert dump_schema(swept) == original


def test_install_removes_a_legal_hold_trigger_that_no_policy_needs(swept: Swept) -> None:
    swept.make()
    with swept.app(notes=NOTES):
        assert is_guarded(swept)
    with swept.app(notes={**UNHELD, "age": "misspelled"}):
        assert is_guarded(swept)
    with swept.app(notes=UNHELD):
        assert not is_guarded(swept)


def test_legal_hold_trigger_of_another_app_stays_until_install_unregisters_its_policy(
    swept: Swept, caplog: pytest.LogCaptureFixture
) -> None:
    swept.make()
    with swept.app(theirs=NOTES), swept.app(ours=NOTES), swept.app(ours=UNHELD) as app:
        assert is_guarded(swept)
        assert "--forget theirs" in caplog.text
        with pytest.raises(Conflict, match="theirs"):
            app.sweeps.uninstall()
        app.sweeps.install(forget=["theirs"])
        assert not is_guarded(swept)


@pytest.mark.full_except("sqlite")
def test_uninstall_refuses_during_a_sweep_unless_forced(swept: Swept) -> None:
    swept.make()
    swept.do(ROWS)
    original = dump_schema(swept)
    with swept.app(notes=NOTES) as app:
        sweep = app.sweeps.run("notes").id
        with pytest.raises(Conflict, match=sweep):
            app.sweeps.uninstall()
        assert is_guarded(swept)
        app.sweeps.uninstall(force=True)
    assert dump_schema(swept) == original
    swept.do(HOLD)


@pytest.mark.parametrize("table", ["redrive_archive_part", "redrive_outbox"])
def test_uninstall_refuses_to_lose_archived_rows_or_pending_jobs(swept: Swept, table: str) -> None:
    swept.make()
    with swept.app(notes=NOTES) as app:
        swept.do(f"CREATE TABLE {table} AS SELECT 1 AS id, 'batch' AS archive")
        with pytest.raises(Conflict, match=table):
            app.sweeps.uninstall()
        swept.do(f"DELETE FROM {table}")
        assert app.sweeps.uninstall()


def test_legal_hold_change_counter_has_one_row_per_tenant_on_sqlite(tmp_path: Path) -> None:
    swept = Swept.at(f"sqlite:///{tmp_path}/shop.db", tmp_path)
    swept.make()
    with swept.app(notes=NOTES), swept.engine.begin() as db:
        db.exec_driver_sql("INSERT INTO hold (tenant) VALUES ('acme'), ('ACME'), ('globex')")
        db.exec_driver_sql("INSERT OR REPLACE INTO hold (tenant) VALUES ('acme')")
        db.exec_driver_sql("UPDATE hold SET note = 1")
        assert db.exec_driver_sql("SELECT * FROM redrive_hold_change ORDER BY 1").all() == [("acme", 6), ("globex", 2)]
    swept.engine.dispose()


@pytest.mark.parametrize("publication", ["ALL TABLES", "TABLE note"])
def test_install_is_refused_only_if_a_replication_publication_includes_its_tables(
    swept_postgres: Swept, publication: str
) -> None:
    swept_postgres.make()
    swept_postgres.do(f"CREATE PUBLICATION warehouse FOR {publication}")
    with application(swept_postgres, notes=NOTES) as app:
        if publication == "ALL TABLES":
            with pytest.raises(ConfigError, match="warehouse"):
                app.sweeps.install()
            assert not is_guarded(swept_postgres)
            app.sweeps.install(allow_published=True)
        app.sweeps.install()
        notes = [finding.stops for finding in app.sweeps.check() if "warehouse" in finding.what]
    assert notes == [False] * (publication == "ALL TABLES")


@pytest.mark.full
def test_logical_replication_keeps_working_after_the_suggested_fix(tmp_path: Path) -> None:
    with PostgresServer.start(durable=False, shared_buffers="32MB", settings={"wal_level": "logical"}) as server:
        publisher, subscriber = (Swept.at(server.url(server.create_database()), tmp_path) for _ in range(2))
        for database in (publisher, subscriber):
            database.make()
        publisher.do("CREATE PUBLICATION warehouse FOR ALL TABLES")
        publisher.do("SELECT pg_create_logical_replication_slot('warehouse', 'pgoutput')")
        subscriber.do(
            f"CREATE SUBSCRIPTION warehouse CONNECTION '{publisher.url}' PUBLICATION warehouse"
            " WITH (create_slot = false, copy_data = false)"
        )
        policy = {**NOTES, "archive": "30d"}
        with application(publisher, notes=policy) as app:
            with pytest.raises(ConfigError, match="warehouse"):
                app.sweeps.install()
            migrate(subscriber.url, app.sweeps.install_sql())
            app.sweeps.install(allow_published=True)
        with server.connect(subscriber.url.rpartition("/")[2]) as db:
            db.execute("ALTER SUBSCRIPTION warehouse REFRESH PUBLICATION")
        publisher.do(ROWS, HOLD, *["UPDATE hold SET note = 1"] * 200)  # enough changes for the batch to merge them
        assert publisher.sweep(notes=policy) == {"acme": "done"}
        publisher.do("INSERT INTO note VALUES (3, 'acme', now())")
        until(lambda: subscriber.notes() == [1, 3] and subscriber.count("redrive_receipt"))
        until(lambda: subscriber.count("redrive_guard") == 2 * publisher.count("redrive_guard"))
        until(lambda: subscriber.count("redrive_archive_row") == 1)
        for database in (publisher, subscriber):
            database.engine.dispose()

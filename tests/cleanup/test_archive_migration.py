"""Archives and outbox entries that the source of 0.6.0 wrote are migrated whole, and are then safe from it."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Callable
from contextlib import closing, nullcontext
from typing import Any
from urllib.parse import urlsplit

import pytest
from tests.cleanup.archive_support import (
    ARCHIVED,
    add_lines,
    add_notes,
    contents,
    end_undo_period,
    role_url,
    run_sweep,
    tables_showing,
    upkeep,
)
from tests.compatibility.record import commits, extract
from tests.support.cli_rig import environment
from tests.support.services.needs import required
from tests.support.swept_support import HOLDS, POLICY, Swept

from redrive import Redrive
from redrive.cleanup.archive_migration import migrate_next
from redrive.cleanup.installation import plan_install
from redrive.cleanup.target import SweptDatabase
from redrive.errors import ConfigError

pytestmark = pytest.mark.full
FIRST, SECOND = "notes:2026-08-01T00:00Z", "notes:2026-08-02T00:00Z"
PROGRAM = """
import datetime, json, sys, redrive

def install():
    app.init()
    app.sweeps.install()

def sweep(day):
    app.sweeps.run("notes", datetime.datetime(2026, 8, day, tzinfo=datetime.UTC))
    app.run(burst=True)

def fails(call):
    try:
        call()
    except (TypeError, redrive.errors.Conflict):
        return True

with redrive.Redrive(sys.argv[1], cleanup={"notes": json.loads(sys.argv[2])}) as app:
    exec(sys.argv[3])
"""
Released = Callable[..., str]


@pytest.fixture(scope="module")
def released(tmp_path_factory: pytest.TempPathFactory) -> Released:
    """Runs statements with the source of 0.6.0, and returns their output."""
    folder = tmp_path_factory.mktemp("release")
    extract(commits()["0.6.0"], folder)

    def run(swept: Swept, statements: str, policy: dict[str, Any] = ARCHIVED) -> str:
        command = [sys.executable, "-c", PROGRAM, swept.ledger, json.dumps({"database": swept.url, **policy})]
        env = environment(PYTHONPATH=str(folder / "src"))
        return subprocess.check_output([*command, statements], env=env, text=True, timeout=300)

    return run


def worker_url(swept: Swept) -> Any:
    if swept.engine.name == "sqlite":
        return nullcontext(swept.url)
    return role_url(swept, "SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public, redrive_cleanup")


def test_interrupted_migration_resumes_and_keeps_every_value(swept: Swept, released: Released) -> None:
    swept.make()
    add_notes(swept, 1, 2)
    add_notes(swept, 3, tenant="zenith")
    add_lines(swept, 1, 3, columns=", price FLOAT DEFAULT 0.1, \"it's\" TEXT DEFAULT 'é\\\"', image BYTEA")
    swept.do(
        "CREATE TABLE pin (id INTEGER PRIMARY KEY, note INTEGER REFERENCES note (id) ON DELETE SET NULL)",
        "CREATE INDEX pin_note ON pin (note)",
        "INSERT INTO pin VALUES (1, 2)",
    )
    if swept.engine.name == "sqlite":
        swept.do("UPDATE line SET image = iif(note = 1, x'00ff', 'a' || char(0) || 'b')")
    before = contents(swept)
    exported = json.loads(released(swept, f"install(); sweep(1); print(json.dumps([*app.sweeps.export({FIRST!r})]))"))
    with (
        Redrive(swept.ledger, cleanup={"notes": {**ARCHIVED, "database": swept.url}}) as app,
        closing(SweptDatabase(swept.url, swept.ledger)) as target,
    ):
        app.init()
        assert app.sweeps.show(FIRST).archive.records == 3
        for step in (
            lambda: target.alter_schema(lambda db: plan_install(db, [app.sweeps.policy("notes")]).apply(db)),
            lambda: migrate_next(target),
            app.sweeps.install,
        ):
            with pytest.raises(ConfigError) as refusal:
                app.sweeps.restore(FIRST, reason="too early")
            assert "sweep install" in refusal.value.hint
            step()
        assert (list(app.sweeps.export(FIRST)), app.sweeps.install_sql()) == (exported, "")
        assert app.sweeps.restore(FIRST, reason="mistake").restored == 3
    assert contents(swept) == before


def test_older_worker_keeps_archiving_but_cannot_empty_a_migrated_archive(swept: Swept, released: Released) -> None:
    swept.make()
    add_notes(swept, 1)
    released(swept, "install(); sweep(1)")
    swept.do("UPDATE redrive_archive SET expires_at = 1, due_at = 1")
    with worker_url(swept) as url, swept.app(notes=ARCHIVED):
        add_notes(swept, 2)
        policy = {**ARCHIVED, "database": url}
        calls = (
            f"[*app.sweeps.export({FIRST!r})]",
            f"app.sweeps.restore({FIRST!r}, reason='r')",
            "app.sweeps.uninstall()",
        )
        released(swept, "sweep(2);" + ";".join(f"assert fails(lambda: {call})" for call in calls), policy)
        with Redrive(swept.ledger, cleanup={"notes": policy}) as app:
            assert [row["record"] for sweep in (FIRST, SECOND) for row in app.sweeps.export(sweep)] == ["1", "2"]
            add_notes(swept, 3)
            sweeps = FIRST, SECOND, run_sweep(app)
            assert [app.sweeps.show(sweep).archive.erased for sweep in sweeps] == [1, 0, 0]
            end_undo_period(swept)
            upkeep(app)
    assert swept.count("redrive_archive_row") == 0


def test_pending_jobs_are_migrated_and_run_once(swept: Swept, released: Released) -> None:
    policy = {**POLICY, "holds": HOLDS, "after_delete": {"handler": "forget", "columns": ["id", "body"]}}
    swept.make()
    swept.do("ALTER TABLE note ADD body TEXT DEFAULT 'diagnosis'")
    add_notes(swept, 1)
    released(swept, "install(); sweep(1)", policy)
    with worker_url(swept) as url, swept.app(notes=policy):
        if swept.engine.name == "postgresql":
            with role_url(swept, "pg_read_all_data") as analyst:
                assert tables_showing(analyst, "diagnosis") == []
        add_notes(swept, 2)
        policy["database"], notes = url, []
        released(swept, "sweep(2)", policy)
        with Redrive(swept.ledger, cleanup={"notes": policy}) as app:
            app.handler("forget")(lambda context, payload: notes.append(payload["id"]))
            app.run(burst=True)
    assert (sorted(notes), swept.count("redrive_outbox_payload")) == ([1, 2], 0)


def test_value_above_the_limit_of_jsonb_is_migrated(swept: Swept, released: Released) -> None:
    policy = {**ARCHIVED, "statement_timeout": "60s"}
    swept.make()
    add_notes(swept, *range(950))
    body = "id || " + ("hex(zeroblob(150000))" if swept.engine.name == "sqlite" else "repeat('0', 300000)")
    swept.do("ALTER TABLE note ADD body TEXT", f"UPDATE note SET body = {body}")
    released(swept, "install(); sweep(1)", policy)
    with swept.engine.begin() as db:
        assert db.exec_driver_sql("SELECT length(data) FROM redrive_archive_part").scalar_one() > 2**28
    with swept.app(notes=policy) as app:
        assert app.sweeps.restore(FIRST, reason="mistake").restored == 950
    with swept.engine.begin() as db:
        assert db.exec_driver_sql(f"SELECT count(*) FROM note WHERE body = {body}").scalar_one() == 950


def test_upgrade_is_refused_while_it_would_break_a_backup_role(swept_postgres: Swept, released: Released) -> None:
    swept = swept_postgres
    swept.make()
    add_notes(swept, 1)
    released(swept, "install(); sweep(1)")
    with (
        Redrive(swept.ledger, cleanup={"notes": {**ARCHIVED, "database": swept.url}}) as app,
        role_url(swept, "pg_read_all_data") as backup_url,
    ):
        app.init()
        grant = f"ALTER ROLE {urlsplit(backup_url).username} BYPASSRLS"
        with pytest.raises(ConfigError) as refusal:
            app.sweeps.install()
        assert grant in refusal.value.hint
        assert grant in app.sweeps.install_sql()
        swept.do(grant)
        app.sweeps.install()
        assert "redrive_archive_row_data" in subprocess.check_output(
            [required("PostgreSQL") / "pg_dump", backup_url], text=True
        )

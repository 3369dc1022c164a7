"""Archives and outbox entries that the source of 0.6.0 wrote are migrated whole, and are then safe from it."""

from __future__ import annotations

import json
from contextlib import closing, nullcontext
from datetime import UTC, datetime
from typing import Any

import pytest
from tests.cleanup.archive_support import (
    ARCHIVED,
    add_lines,
    add_notes,
    contents,
    role_url,
    tables_showing,
)
from tests.cleanup.released_worker import FIRST, Released
from tests.support.swept_support import HOLDS, POLICY, Swept

from redrive import Redrive
from redrive.cleanup.archives.archive_migration import migrate_next
from redrive.cleanup.selection.target import SweptDatabase
from redrive.cleanup.setup.installation import plan_install
from redrive.errors import ConfigError

pytestmark = [pytest.mark.full, pytest.mark.real_migrations]


@pytest.fixture(scope="module")
def released(tmp_path_factory: pytest.TempPathFactory) -> Released:
    return Released("0.6.0", tmp_path_factory.mktemp("release"))


def worker_url(swept: Swept) -> Any:
    if swept.engine.name == "sqlite":
        return nullcontext(swept.url)
    return role_url(swept, "SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public, redrive_cleanup")


def sweep_beside_older_worker(swept: Swept, released: Released, policy: dict[str, Any]) -> None:
    """Run the second sweep with 0.6.0. On PostgreSQL it refuses the views, and this release takes over."""
    if swept.engine.name == "sqlite":
        released(swept, "sweep(2)", policy)
        return
    notes = swept.notes()
    released(swept, "assert fails(lambda: sweep(2))", policy)
    assert swept.notes() == notes
    with Redrive(swept.ledger, cleanup={"notes": policy}) as app:
        app.sweeps.run("notes", datetime(2026, 8, 2, tzinfo=UTC))
        app.run(burst=True)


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


def test_pending_jobs_are_migrated_and_run_once(swept: Swept, released: Released) -> None:
    policy = {**POLICY, "holds": HOLDS, "after_delete": {"handler": "forget", "columns": ["id", "body"]}}
    swept.make()
    swept.do("ALTER TABLE note ADD body TEXT DEFAULT 'diagnosis'")
    add_notes(swept, 1)
    released(swept, "install(); sweep(1)", policy)
    with worker_url(swept) as url, swept.app(notes=policy):
        if swept.engine.name == "postgresql":
            with role_url(swept, "SELECT ON redrive_outbox, redrive_outbox_payload") as analyst:
                assert tables_showing(analyst, "diagnosis") == []
        add_notes(swept, 2)
        policy["database"], notes = url, []
        sweep_beside_older_worker(swept, released, policy)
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

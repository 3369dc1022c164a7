"""Archives and outbox entries that 0.6.0 wrote are migrated whole."""

from contextlib import closing, nullcontext
from typing import Any

import pytest
from tests.support import stored
from tests.support.swept_support import HOLDS, POLICY, Swept
from tests.sweeps.archive_support import (
    ARCHIVED,
    add_notes,
    contents,
    role_url,
    run_sweep,
    tables_showing,
)

from redrive import Redrive
from redrive.errors import ConfigError
from redrive.sweeps.archives.archive_migration import migrate_next
from redrive.sweeps.selection.target import SweptDatabase
from redrive.sweeps.setup.installation import plan_install

pytestmark = pytest.mark.full
FIRST = "notes:2026-08-01T00:00Z"


def worker_url(swept: Swept) -> Any:
    if swept.engine.name == "sqlite":
        return nullcontext(swept.url)
    return role_url(swept, "SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public, redrive_cleanup")


def test_interrupted_migration_resumes_and_keeps_every_value(swept: Swept) -> None:
    stored.load("0.6.0", swept.url, "values")
    before, exported = stored.read_json("0.6.0", swept.url, "values").values()
    with (
        Redrive(swept.ledger, cleanup={"notes": {**ARCHIVED, "database": swept.url}}) as app,
        closing(SweptDatabase(swept.url, swept.ledger)) as target,
    ):
        app.init()
        assert app.sweeps.show(FIRST).archive.records == 3
        for step in (
            lambda: target.write_with_retries(lambda db: plan_install(db, [app.sweeps.policy("notes")]).apply(db)),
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


def test_pending_jobs_are_migrated_and_run_once(swept: Swept) -> None:
    policy = {**POLICY, "holds": HOLDS, "after_delete": {"handler": "forget", "columns": ["id", "body"]}}
    stored.load("0.6.0", swept.url, "outbox")  # note 1 is deleted, and its job is pending
    with worker_url(swept) as url, swept.app(notes=policy):
        if swept.engine.name == "postgresql":
            with role_url(swept, "SELECT ON redrive_outbox, redrive_outbox_payload") as analyst:
                assert tables_showing(analyst, "diagnosis") == []
        add_notes(swept, 2)
        policy["database"], notes = url, []
        with Redrive(swept.ledger, cleanup={"notes": policy}) as app:
            app.handler("forget")(lambda context, payload: notes.append(payload["id"]))
            run_sweep(app)
            app.run(burst=True)
    assert (sorted(notes), swept.count("redrive_outbox_payload")) == ([1, 2], 0)


def test_value_above_the_limit_of_jsonb_is_migrated(swept: Swept) -> None:
    policy = {**ARCHIVED, "statement_timeout": "60s"}
    stored.load("0.6.0", swept.url, "batch")  # 950 notes, whose bodies are their ID and an @
    zeros = "hex(zeroblob(150000))" if swept.engine.name == "sqlite" else "repeat('0', 300000)"
    body = f"id || {zeros}"
    swept.do(f"UPDATE redrive_archive_part SET data = replace(data, '@', {zeros})")
    with swept.engine.begin() as db:
        assert db.exec_driver_sql("SELECT length(data) FROM redrive_archive_part").scalar_one() > 2**28
    with swept.app(notes=policy) as app:
        assert app.sweeps.restore(FIRST, reason="mistake").restored == 950
    with swept.engine.begin() as db:
        assert db.exec_driver_sql(f"SELECT count(*) FROM note WHERE body = {body}").scalar_one() == 950

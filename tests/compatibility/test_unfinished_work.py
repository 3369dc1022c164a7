"""The current code takes over the replays, schedules, sweeps and tokens in ledgers that the baseline wrote."""

from __future__ import annotations

import json
import runpy
import sqlite3
import time
from contextlib import closing
from pathlib import Path

import psycopg
import pytest
from tests.compatibility import evidence, record, transcript
from tests.compatibility.test_ledgers import soon_after

from redrive import WorkerSettings
from redrive.domain.gates import Gate, GateKind
from redrive.errors import Unauthenticated

BASELINE = Path(__file__).parent / "0.3.0+35eea32"
SWEEPS = ("notes:2026-01-01T00:00Z", "uploads:2026-01-01T00:00Z")


def check_upgrade(dialect: str, url: str, monkeypatch: pytest.MonkeyPatch, description: str | None = None) -> None:
    monkeypatch.setenv("REDRIVE_LEDGER", url)
    shop = runpy.run_path(str(BASELINE / "shop.py"), run_name="shop")
    before = json.loads(description or (BASELINE / f"{dialect}.json").read_text(encoding="utf-8"))

    def column(query: str) -> list[object]:
        with shop["database"].connect() as db:
            return sorted(db.exec_driver_sql(query).scalars())

    app = shop["build"](clock=soon_after(before), worker=WorkerSettings(solo_children=0, lease_s=2))
    hourly = []
    app.schedule("hourly", every="1h")(lambda ctx, job: hourly.append(job["due"]))
    with app:
        app.init()
        assert list(transcript.missed("the ledger", before, evidence.read(app))) == []
        checkpoint = app.audit.verify().checkpoint

        admin, revoked, scoped = (
            column(f"SELECT secret FROM api_token WHERE name = '{name}'")[0] for name in ("admin", "revoked", "scoped")
        )
        assert app.tokens.actor(admin).sees_all
        assert [app.tokens.actor(scoped).may_touch(tenant) for tenant in ("finished", "other")] == [True, False]
        with pytest.raises(Unauthenticated):
            app.tokens.actor(revoked)

        # One sweep has a paused tenant. The worker of the other was killed after its first batch.
        assert column("SELECT id FROM note") == [4, 5, 6, 7, 8]
        assert column("SELECT id FROM archived") == [1, 2]
        (replay,) = app.releases.going_out()
        assert 0 < replay.released < replay.selected
        assert "done" in [plan.state for plan in app.plans.list()]

        app.operations.pausing.resume(Gate(GateKind.TENANT, "globex"), reason="upgraded")
        deadline = time.monotonic() + 60
        while app.releases.going_out():
            assert time.monotonic() < deadline
            app.releases.step(replay.id)
            app.run(until_idle=True)

        assert app.plans.show(replay.id).delivered == 4
        assert column("SELECT id FROM note") == [5, 8], "the held row and the recent row remain"
        assert column("SELECT id FROM upload") == [8]
        assert column("SELECT id FROM archived") == [1, 2, 3, 4, 5, 6, 7]
        assert [(view.open, view.deleted, view.held) for view in map(app.sweeps.show, SWEEPS)] == [(0, 5, 1), (0, 7, 0)]
        assert [app.sweeps.verify(view.id).problems for view in app.sweeps.latest()] == [()] * 3
        assert len(hourly) == len(set(hourly)) > 0, "the schedule catches up from its stored position"
        assert app.operations.verify().problems == ()
        assert app.audit.verify(checkpoint).ok


@pytest.mark.promise("deploy-earlier-ledger")
def test_unfinished_replays_schedules_and_sweeps_continue_after_an_upgrade_on_sqlite(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with closing(sqlite3.connect(tmp_path / "shop.db")) as connection:
        connection.executescript((BASELINE / "sqlite.sql").read_text(encoding="utf-8"))
    check_upgrade("sqlite", f"sqlite:///{tmp_path}/shop.db", monkeypatch)


@pytest.mark.promise("deploy-earlier-ledger")
def test_unfinished_replays_schedules_and_sweeps_continue_after_an_upgrade_on_postgres(
    database: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with psycopg.connect(database) as connection:
        connection.execute((BASELINE / "postgresql.sql").read_bytes())
    check_upgrade("postgresql", database, monkeypatch)


@pytest.mark.promise("deploy-earlier-ledger")
@pytest.mark.full
@pytest.mark.parametrize("dialect", ["sqlite", "postgresql"])
@pytest.mark.parametrize("build", record.commits(since="0.4.0"))
def test_unfinished_replays_schedules_and_sweeps_of_builds_since_0_4_0_survive_an_upgrade(
    build: str, dialect: str, database: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each build runs the baseline's session from its own source, and so installs its own tables for sweeps."""
    source, project = tmp_path / "source", tmp_path / "project"
    project.mkdir()
    url = database if dialect == "postgresql" else f"sqlite:///{project}/shop.db"
    record.extract(record.commits()[build], source)
    transcript.lay_out(BASELINE, project)
    commands = [step.command for step in transcript.read(BASELINE / "session.txt")]
    transcript.play(commands, project, source / "src", {"REDRIVE_LEDGER": url})
    check_upgrade(dialect, url, monkeypatch, record.run(source, "evidence", url))

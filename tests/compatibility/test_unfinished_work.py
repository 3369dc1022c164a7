"""The current code takes over the replays, schedules, sweeps and tokens in ledgers that the baseline wrote."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

import psycopg
import pytest
from packaging.version import Version
from tests.compatibility import record, transcript
from tests.compatibility.upgrades import BASELINE, check_upgrade

pytestmark = [pytest.mark.real_migrations, pytest.mark.critical]


@pytest.mark.slow
@pytest.mark.promise("deploy-earlier-ledger")
def test_unfinished_replays_schedules_and_sweeps_continue_after_an_upgrade_on_sqlite(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with closing(sqlite3.connect(tmp_path / "shop.db")) as connection:
        connection.executescript((BASELINE / "sqlite.sql").read_text(encoding="utf-8"))
    check_upgrade("sqlite", f"sqlite:///{tmp_path}/shop.db", monkeypatch)


@pytest.mark.slow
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
    released = 2 if Version(build) < Version("1.0.0rc1") else 4  # since then, a waiting canary does not stop its replay
    check_upgrade(dialect, url, monkeypatch, record.run(source, "evidence", url), released=released)

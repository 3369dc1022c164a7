"""The current code takes over the replays, schedules, sweeps and tokens in ledgers that the baseline wrote."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

import psycopg
import pytest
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

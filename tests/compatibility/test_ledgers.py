"""Ledgers that earlier releases have written, with work in every disposition, are taken over whole and worked off."""

from __future__ import annotations

import json
import sqlite3
from contextlib import closing
from pathlib import Path

import psycopg
import pytest
from tests.compatibility import evidence
from tests.compatibility.upgrades import (
    HERE,
    RELEASES,
    check,
    soon_after,
)

from redrive import Redrive

pytestmark = [pytest.mark.real_migrations, pytest.mark.critical]


@pytest.mark.slow
@pytest.mark.promise("deploy-earlier-ledger", "identity-across-versions")
@pytest.mark.parametrize("release", RELEASES)
@pytest.mark.full_except("0.3.0")
def test_sqlite_ledger_of_an_earlier_version_upgrades_intact_and_its_pending_jobs_complete(
    release: str, tmp_path: Path
) -> None:
    with closing(sqlite3.connect(tmp_path / "ledger.db")) as connection:
        connection.executescript((HERE / release / "sqlite.sql").read_text(encoding="utf-8"))
    check(release, (HERE / release / "sqlite.json").read_text(encoding="utf-8"), f"sqlite:///{tmp_path / 'ledger.db'}")


@pytest.mark.slow
@pytest.mark.promise("deploy-earlier-ledger", "identity-across-versions")
@pytest.mark.parametrize("release", RELEASES[1:])
@pytest.mark.full_except("0.3.0")
def test_postgres_ledger_of_an_earlier_version_upgrades_intact_and_its_pending_jobs_complete(
    release: str, database: str
) -> None:
    with psycopg.connect(database) as connection:
        connection.execute((HERE / release / "postgresql.sql").read_bytes())
    check(release, (HERE / release / "postgresql.json").read_text(encoding="utf-8"), database)


@pytest.mark.slow
@pytest.mark.promise("deploy-earlier-ledger", "identity-across-versions")
@pytest.mark.parametrize("dialect", ["sqlite", "postgresql"])
def test_job_results_and_deduplication_keys_survive_an_upgrade_from_0_5_0(
    dialect: str, database: str, tmp_path: Path
) -> None:
    dump = (HERE / "0.5.0" / f"{dialect}.sql").read_text(encoding="utf-8")
    before = json.loads((HERE / "0.5.0" / f"{dialect}.json").read_text(encoding="utf-8"))
    if dialect == "sqlite":
        url = f"sqlite:///{tmp_path}/shop.db"
        with closing(sqlite3.connect(tmp_path / "shop.db")) as connection:
            connection.executescript(dump)
    else:
        url = database
        with psycopg.connect(url) as server:
            server.execute(dump.encode())
    with Redrive(url, clock=soon_after(before)) as app:
        app.init()
        assert evidence.changes(before, app) == []
        (total,) = (view.id for view in app.operations.search(limit=100).items if view.handler == "total")
        assert app.results.wait(total, 10) == "9.75"
        app.handler("sync")(lambda ctx, payload: None)
        assert not app.enqueue("sync", {"customer": 8}, key=8, if_pending="keep").created
        assert app.operations.verify().problems == ()
        assert app.audit.verify().ok

"""The current code takes over the events, alerts, archives, erasures and parked jobs that 0.7.0 left."""

from __future__ import annotations

import json
import runpy
from dataclasses import replace
from pathlib import Path

import psycopg
import pytest
from tests.compatibility import evidence, record
from tests.compatibility.upgrades import migrate_and_copy, restore, soon_after
from tests.support.cli_rig import receiver
from tests.support.raw_sql import execute

from redrive.domain.gates import Gate, GateKind
from redrive.domain.units import MINUTE
from redrive.errors import ConfigError

pytestmark = [pytest.mark.full, pytest.mark.real_migrations, pytest.mark.promise("deploy-earlier-ledger")]
RECORDING = record.HERE / "0.7.0"


def check_upgrade(
    url: str,
    description: str,
    folder: Path,
    monkeypatch: pytest.MonkeyPatch,
    shop_url: str,
    dead_letter_severity: str = "warning",
) -> None:
    """Finish the work in the ledger at ``url``. The application's own tables are at ``shop_url``."""
    before = json.loads(description)
    waiting = {
        delivery["key"]: name
        for name, delivery in before.items()
        if name.startswith("dlv_") and delivery["disposition"] == "waiting" and delivery["tenant"] != "umbrella"
    }
    assert waiting.keys() == {"balance", "cli", "remote", "limited-1", "limited-2", "limited-3"}
    monkeypatch.chdir(folder)
    clock, skipped_us = soon_after(before), 0
    with receiver() as server:
        monkeypatch.setenv("REDRIVE_LEDGER", url)
        monkeypatch.setenv("PORT", str(server.port))
        shop = runpy.run_path(str(RECORDING / "shop.py"), run_name="shop")
        if shop_url != url:
            shop["NOTES"]["database"] = shop_url
        with shop["build"](clock=lambda: clock() + skipped_us, alerts="page")[0] as app:
            app.init()
            assert evidence.changes(before, app) == []
            checkpoint = app.audit.verify().checkpoint
            old_dead_letters = [blocker for blocker in app.insight.health().blockers if blocker.code == "dead_letters"]
            assert [blocker.severity for blocker in old_dead_letters] == [dead_letter_severity]
            assert [erasure.tenant for erasure in app.erasures.unfinished()] == ["umbrella"]
            edited = shop["build"]({**shop["NOTES"], "holds": False}, clock=clock)[0]
            with edited, pytest.raises(ConfigError, match="legal_hold"):
                edited.sweeps.run("notes")

            # Use the archive before a worker runs, because it expires by the database's own clock.
            app.sweeps.install()
            app.sweeps.erase("globex", table="note", key={"id": 4}, reason="ticket 4")
            assert app.sweeps.restore(shop["SWEEP"], tenant="globex", reason="mistake").restored == 1

            (orders,) = app.destinations.list()
            app.destinations.update("orders", replace(orders.settings, url=server.url("/200")), tenant="globex")
            app.recover(handler="charge", tenant="globex", reason="fixed")
            for _ in range(3):  # an alert resolves once its incident has stayed away
                app.run(burst=True)
                skipped_us += MINUTE
            limited = [app.operations.show(waiting[f"limited-{number}"]).disposition for number in (1, 2, 3)]
            assert limited == ["delivered", "waiting", "waiting"]
            app.limits.clear(Gate(GateKind.TENANT, "initech"))
            app.run(burst=True)

            assert {app.operations.show(name).disposition for name in waiting.values()} == {"delivered"}
            assert [app.erasures.show(tenant).state for tenant in ("hooli", "umbrella")] == ["done"] * 2
            assert "umbrella" not in {view.tenant for view in app.operations.search(limit=100).items}
            assert list(app.sweeps.export(shop["SWEEP"])) == []
            assert app.operations.verify().problems == ()
            assert app.audit.verify(checkpoint).ok

    assert [notice["status"] for notice in shop["notices"] if notice["code"] == "sequence_stopped"] == ["resolved"]
    assert sorted(execute(shop_url, "SELECT id FROM note")) == [(1,), (3,), (5,)]
    assert sorted(execute(shop_url, "SELECT note_id FROM bookmark")) == [(1,), (3,)]
    received = {(headers["redrive-event-version"], json.loads(body).get("order")) for _, headers, body in server.seen}
    assert received == {("2", 2), ("3", 3), ("4", None)}


def test_unfinished_work_of_0_7_0_completes_on_sqlite(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    url, description = restore(RECORDING, tmp_path)
    check_upgrade(url, description, tmp_path, monkeypatch, url)


def test_unfinished_work_of_0_7_0_completes_on_postgres(
    database: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with psycopg.connect(database) as connection:
        connection.execute((RECORDING / "postgresql.sql").read_bytes())
    assert execute(database, "SELECT count(*) FROM redrive.delivery_state WHERE parked") == [(3,)]
    description = (RECORDING / "postgresql.json").read_text(encoding="utf-8")
    check_upgrade(database, description, tmp_path, monkeypatch, database)


def test_unfinished_work_of_0_7_0_completes_after_a_ledger_copy(
    database: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    url, description = restore(RECORDING, tmp_path)
    migrate_and_copy(url, description, database)
    check_upgrade(database, description, tmp_path, monkeypatch, url)

"""The current code takes over the events, alerts, archives, erasures and parked jobs that 0.7.0 left."""

import json
import runpy
from dataclasses import replace
from pathlib import Path

import pytest
from tests.compatibility import evidence
from tests.compatibility.upgrades import ROUTES, load_ledger, soon_after
from tests.support import stored
from tests.support.cli_rig import receiver
from tests.support.raw_sql import execute

from redrive.domain.limits import Gate, GateKind
from redrive.domain.units import MINUTE
from redrive.errors import ConfigError

pytestmark = [pytest.mark.full, pytest.mark.real_migrations, pytest.mark.promise("deploy-earlier-ledger")]
RECORDING = stored.STORED / "0.7.0"


@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.parametrize("version", ["0.7.0", "0.8.0.dev0+13a9936", "0.9.0.dev0+fa43953"])
def test_unfinished_work_of_0_7_0_completes(
    request: pytest.FixtureRequest, version: str, route: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    url, shop_url, before = load_ledger(version, route, request)
    waiting = {
        delivery["key"]: name
        for name, delivery in before.items()
        if name.startswith("dlv_") and delivery["disposition"] == "waiting" and delivery["tenant"] != "umbrella"
    }
    assert waiting.keys() == {"balance", "cli", "remote", "limited-1", "limited-2", "limited-3"}
    monkeypatch.chdir(tmp_path)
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
            assert [blocker.severity for blocker in old_dead_letters] == ["warning"]
            assert [erasure.tenant for erasure in app.erasures.unfinished()] == ["umbrella"]
            edited = shop["build"]({**shop["NOTES"], "holds": False}, clock=clock)[0]
            with edited:
                with pytest.raises(ConfigError, match="redrive sweep install"):
                    edited.sweeps.run("notes")
                app.sweeps.install()
                with pytest.raises(ConfigError, match="legal_hold"):
                    edited.sweeps.run("notes")

            # Use the archive before a worker runs, because it expires by the database's own clock.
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

    assert sorted(shop["charges"]) == [1, 2, 3, 5, 5], "three limited jobs, a replayed one and its successor"
    assert len(server.seen) == 3
    assert [notice["status"] for notice in shop["notices"] if notice["code"] == "sequence_stopped"] == ["resolved"]
    assert sorted(execute(shop_url, "SELECT id FROM note")) == [(1,), (3,), (5,)]
    assert sorted(execute(shop_url, "SELECT note_id FROM bookmark")) == [(1,), (3,)]
    received = {(headers["redrive-event-version"], json.loads(body).get("order")) for _, headers, body in server.seen}
    assert received == {("2", 2), ("3", 3), ("4", None)}

"""The current code takes over the jobs, schedules, alert, holds and message tombstone that 1.0.0rc1 left."""

import json
import runpy
import time
from datetime import UTC, datetime
from typing import Any

import pytest
from tests.compatibility import evidence
from tests.compatibility.upgrades import ROUTES, load_ledger, soon_after
from tests.support import stored
from tests.support.raw_sql import execute

from redrive import Redrive
from redrive.domain.identity import from_text
from redrive.ledger.statements import sql
from redrive.ledger.tables import message_tombstones, schedules

pytestmark = [pytest.mark.full, pytest.mark.real_migrations, pytest.mark.promise("deploy-earlier-ledger")]
RECORDING = stored.STORED / "1.0.0rc1"
ERASED_MESSAGE_ID = "dlv_0vx7y183wft33cxe800r0rkmxn"


@pytest.mark.parametrize("route", ROUTES)
def test_unfinished_work_of_1_0_0rc1_completes(
    request: pytest.FixtureRequest, route: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    url, shop_url, before = load_ledger(RECORDING.name, route, request)
    monkeypatch.setenv("REDRIVE_LEDGER", url)
    shop = runpy.run_path(str(RECORDING / "shop.py"), run_name="shop")
    if shop_url != url:
        shop["NOTES"]["database"] = shop_url
    skipped_s = [0]
    clock = soon_after(before, lambda: time.monotonic() + skipped_s[0])
    app, reindex, update, *_ = shop["build"](index_is_up=True, clock=clock)
    app.handler("report")(lambda ctx, payload: shop["calls"].append(["report", ctx.tenant]))
    with app:
        app.init()
        assert evidence.changes(before, app) == []
        check_tombstone(app, shop["MESSAGE"])
        notices = [json.loads(row[1]) for row in app.ledger.read_sync(lambda tx: tx.rows(sql("alert_notices")))]
        (alert,) = [notice for notice in notices if notice["status"] == "opened" and notice["code"] != "digest"]
        assert not reindex.using(key=9, debounce="5s").enqueue(9).created
        assert not update.using(key="patch-1").enqueue(shop["Patch"](note=None)).created
        for _ in range(3):  # the tenant's second run waits for its first
            skipped_s[0] += 300
            app.run(burst=True)
        check_jobs(app, shop["calls"])
        (state,) = app.ledger.read_sync(lambda tx: schedules.list_schedules(tx, clock(), "close-books"))
        assert (state.application, state.definition) == ("default", "eb0b9796f6db58b2"), "the digest that rc1 stored"

        (dead_letter,) = app.operations.dead_letters().items  # the cancelled one stays closed
        app.cancel(dead_letter.delivery, reason="no such customer")
        for _ in range(3):
            skipped_s[0] += 300
            app.run(burst=True)
        assert [(notice["id"], notice["status"]) for notice in shop["notices"]] == [(alert["id"], "resolved")]

        check_holds(app, shop, shop_url)
        assert app.operations.verify().problems == ()
        assert app.audit.verify().ok


def check_tombstone(app: Redrive, body: bytes) -> None:
    """Check that an import would recognise the erased tenant's message."""
    message_id = from_text("dlv", ERASED_MESSAGE_ID)
    tenant = app.ledger.read_sync(lambda tx: message_tombstones.find_tenant(tx, message_id, body))
    assert tenant == message_tombstones.ERASED


def check_jobs(app: Redrive, calls: list[list[Any]]) -> None:
    """Check that each pending job ran once, and that the cancelled correction did not run."""
    mail = [address for task, address in calls if task == "mail"]
    assert (sorted(mail[:-1]), mail[-1]) == (["page-0@example.com", "page-1@example.com"], "done@example.com")
    assert sorted(call for call in calls if call[0] != "mail") == [
        ["reindex", 9],
        ["report", "acme"],
        ["report", "acme"],
        ["update", {"note": None}],
    ]
    (batch,) = app.batches.list().items
    assert (batch.state, batch.succeeded) == ("succeeded", 3)


def check_holds(app: Redrive, shop: dict[str, Any], shop_url: str) -> None:
    """Check that the recorded hold source cannot be dropped, and that a held note keeps its reply."""
    unprotected = Redrive(app.url, cleanup={"notes": shop["NOTES"] | {"holds": False, "database": shop_url}})
    with unprotected:
        assert any(finding.stops and "legal_hold" in finding.what for finding in unprotected.sweeps.check())
    assert not [finding.what for finding in app.sweeps.check() if "upgrade" in finding.what], "reports missed holds"
    app.sweeps.run("notes", datetime(2026, 1, 1, tzinfo=UTC))
    app.run(burst=True)
    assert execute(shop_url, "SELECT id, root FROM note ORDER BY id") == [(1, None), (2, 1)]

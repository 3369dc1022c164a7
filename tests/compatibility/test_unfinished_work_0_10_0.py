"""The current code takes over the checkpoint, limits, expected cause, services and archive that 0.10.0 left."""

import json
import runpy
from datetime import UTC, datetime
from typing import Any

import pytest
from tests.compatibility import evidence
from tests.compatibility.upgrades import ROUTES, load_ledger, soon_after
from tests.support import stored
from tests.support.cli_rig import Receiver, receiver
from tests.support.raw_sql import execute

from redrive import Redrive, Task
from redrive.config import settings
from redrive.errors import TooMuchWaiting

pytestmark = [pytest.mark.full, pytest.mark.real_migrations, pytest.mark.promise("deploy-earlier-ledger")]
RECORDING = stored.STORED / "0.10.0"


@pytest.mark.parametrize("route", ROUTES)
def test_unfinished_work_of_0_10_0_completes(
    request: pytest.FixtureRequest, route: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    url, shop_url, before = load_ledger(RECORDING.name, route, request)
    with receiver() as server:
        monkeypatch.setenv("REDRIVE_LEDGER", url)
        monkeypatch.setenv("PORT", str(server.port))
        for name in ("JOBS_URL", "PAGES_URL", "JOBS_SECRET"):
            monkeypatch.setenv(name, "")  # shop.py sets these, which must not outlast the test
        shop = runpy.run_path(str(RECORDING / "shop.py"), run_name="shop")
        del shop["POLICIES"]["notes"]["references"]  # leaves only the reference that 0.10.0 installed
        if shop_url != url:
            for policy in shop["POLICIES"].values():
                policy["database"] = shop_url
        app, mail, _ = shop["build"](clock=soon_after(before))
        with app:
            app.init()
            assert evidence.changes(before, app) == []
            check_limits(app)
            check_services(app, server)
            assert shop["exported_pages"] == [{"page": 1, "saved": 1}, {"page": 2, "saved": 1}]
            assert shop["sent_mail"] == [["globex", "exports@example.com"]]
            check_expected_cause(app, mail)
            check_archive(app, shop["SWEEP"], shop_url)
            assert shop["removed_files"] == []
            assert app.operations.verify().problems == ()
            assert app.audit.verify().ok


def check_limits(app: Redrive) -> None:
    limits = {
        (limit.kind, limit.name, limit.handler): (limit.concurrency, limit.inherited, limit.exempt)
        for limit in app.limits.list()
    }
    assert limits["tenant", "acme", None] == (5, ("concurrency",), False)
    assert limits["tenant", "globex", None] == (20, ("max_waiting",), False)
    assert limits["tenant", "*", "export"] == (1, (), False)
    assert limits["tenant", "staff", "export"] == (None, (), True)
    assert limits["destination", "*", None] == (4, (), False)
    for tenant in ["newcomer"] * 10 + ["staff"] * 11:
        app.enqueue("report", {}, tenant=tenant)
    with pytest.raises(TooMuchWaiting):
        app.enqueue("report", {}, tenant="newcomer")


def check_services(app: Redrive, server: Receiver) -> None:
    """Run the pending jobs. The service rejects its own, and is then told about that dead letter."""
    server.answers["/jobs"] = 500
    server.bodies["/jobs"] = b'{"outcome": "permanent"}'
    app._services = settings.load(environ={}, cwd=RECORDING).services  # as `redrive worker` does
    (render_id,) = app.publish("pages.render", {}, tenant="acme").deliveries
    app.run(burst=True)
    assert app.show(render_id).disposition == "delivered"
    job, death = (json.loads(body) for path, _, body in server.seen if path == "/jobs")
    assert (job["type"], death["type"]) == ("jobs.import", "redrive.job.dead")
    assert (death["data"]["key"], death["data"]["data"]) == ("import-7", {"file": 7})


def check_expected_cause(app: Redrive, mail: Task[..., Any]) -> None:
    for tenant, is_incident in (("acme", False), ("initech", True)):
        mail.using(tenant=tenant).enqueue("nobody")
        app.run(burst=True)
        incidents = [blocker.name for blocker in app.insight.health().blockers if blocker.severity == "incident"]
        assert ("mail" in incidents) == is_incident
    (cause,) = app.dead_letters.list_expected()
    assert (cause.tenant, cause.reason, cause.dead_letters.count) == ("acme", "typos", 2)
    app.dead_letters.unmark(cause.id, reason="validated")
    assert not app.dead_letters.list_expected()


def check_archive(app: Redrive, sweep_id: str, shop_url: str) -> None:
    """Check that an archived note keeps its expired contact, and that a note without a tenant can be restored."""
    sweep = app.sweeps.run("contacts", datetime(2026, 1, 2, tzinfo=UTC))
    app.run(burst=True)
    sweep = app.sweeps.show(sweep.id)
    assert (sweep.deleted, sweep.waiting, sweep.without_tenant) == (0, 1, 1)
    app.sweeps.install()
    assert app.sweeps.restore(sweep_id, reason="mistake").restored == 2
    notes = "SELECT note.tenant_id, contact.id FROM note LEFT JOIN contact ON contact.id = contact_id ORDER BY note.id"
    assert execute(shop_url, notes) == [("acme", 1), (None, None)]

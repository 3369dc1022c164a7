"""The current code takes over the service, private types, acknowledgements and withheld job that 0.9.0 left."""

import runpy

import pytest
from tests.compatibility import evidence
from tests.compatibility.upgrades import ROUTES, load_ledger, soon_after
from tests.support import stored
from tests.support.cli_rig import receiver
from tests.support.raw_sql import execute

from redrive.config import settings
from redrive.domain.actor import Role
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.replays.preview import Selection
from redrive.webhooks.services import DeclaredServices

pytestmark = [pytest.mark.full, pytest.mark.real_migrations, pytest.mark.promise("deploy-earlier-ledger")]
RECORDING = stored.STORED / "0.9.0"


@pytest.mark.parametrize("route", ROUTES)
def test_unfinished_work_of_0_9_0_completes(
    request: pytest.FixtureRequest, route: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    url, shop_url, before = load_ledger(RECORDING.name, route, request)
    deliveries = [delivery for name, delivery in before.items() if name.startswith("dlv_")]
    delayed_ids = [delivery["id"] for delivery in deliveries if delivery["event_type"] == "jobs.remind"]
    (withheld_id,) = (delivery["id"] for delivery in deliveries if delivery["destination"] == "redrive.withheld")
    ((secret,),) = execute(shop_url, "SELECT secret FROM api_token")
    with receiver() as server:
        for name, value in {"REDRIVE_LEDGER": url, "PORT": str(server.port), "JOBS_URL": "", "JOBS_SECRET": ""}.items():
            monkeypatch.setenv(name, value)  # shop.py sets the last two, which must not outlast the test
        shop = runpy.run_path(str(RECORDING / "shop.py"), run_name="shop")
        monkeypatch.setenv("JOBS_URL", server.url("/200"))
        if shop_url != url:
            shop["NOTES"]["database"] = shop_url
        with shop["build"](clock=soon_after(before))[0] as app:
            app.init()
            assert evidence.changes(before, app) == []
            assert app.tokens.authenticate(secret).role is Role.PORTAL
            assert app.publish("export.library", {}, tenant="acme").warning
            assert not app.publish("export.client", {}, tenant="acme").warning
            for handler, unacknowledged in (("charge", 0), ("http/jobs.report", 2)):
                selection = Selection(DeadLetterFilter(handler=handler))
                assert app.dead_letters.acknowledge(selection, reason="known") == unacknowledged
            (report_id,) = app.publish("jobs.report", {}, tenant="acme").deliveries
            assert app.show(report_id).max_attempts == 1

            services = settings.load(environ={}, cwd=RECORDING).services
            DeclaredServices(app.ledger, services, app.address_policy).apply()
            app.run(burst=True)
            assert [app.show(job_id).disposition for job_id in (*delayed_ids, report_id)] == ["delivered"] * 3
            assert len(server.seen) == 3
            assert shop["removed_files"] == []
            app.resume(withheld_id, reason="checked")
            app.run(burst=True)
            assert shop["removed_files"] == ["shared.pdf"]
            assert app.sweeps.show(shop["SWEEP"]).archive.records == 1
            assert app.operations.verify().problems == ()
            assert app.audit.verify().ok

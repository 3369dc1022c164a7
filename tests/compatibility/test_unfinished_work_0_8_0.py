"""The current code takes over the job types, channels, version schemas, endpoint keys and links that 0.8.0 left."""

import json
import runpy
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from tests.compatibility import evidence
from tests.compatibility.upgrades import ROUTES, load_ledger, soon_after
from tests.support import stored
from tests.support.cli_rig import receiver
from tests.support.raw_sql import execute

from redrive import AddressPolicy

pytestmark = [pytest.mark.full, pytest.mark.real_migrations, pytest.mark.promise("deploy-earlier-ledger")]
RECORDING = stored.STORED / "0.8.0"


@pytest.mark.parametrize("route", ROUTES)
def test_unfinished_work_of_0_8_0_completes(
    request: pytest.FixtureRequest, route: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    url, shop_url, before = load_ledger(RECORDING.name, route, request)
    waiting = {
        delivery["key"]: name
        for name, delivery in before.items()
        if name.startswith("dlv_") and delivery["disposition"] == "waiting"
    }
    assert waiting.keys() == {"job", "channel", "valid", "invalid"}
    (endpoint,) = (item for item in before["endpoints"] if item["tenant"] == "acme" and item["channels"])
    ((link,),) = execute(shop_url, "SELECT url FROM portal_link")
    monkeypatch.chdir(tmp_path)
    clock = soon_after(before)
    with receiver() as server:
        monkeypatch.setenv("REDRIVE_LEDGER", url)
        monkeypatch.setenv("PORT", str(server.port))
        shop = runpy.run_path(str(RECORDING / "shop.py"), run_name="shop")
        if shop_url != url:
            shop["NOTES"]["database"] = shop_url
        with shop["build"](clock=clock)[0] as app:
            app.init()
            assert evidence.changes(before, app) == []
            audit_report = app.audit.verify()
            assert audit_report.ok, "the audit log spans two changes of the environment"
            session = app.tokens._sign_in(link.partition("token=")[2], source="portal")
            assert app.tokens.authenticate(session, source="portal").read_only

            with shop["build"](clock=clock)[0] as web:  # accepts the recorded URL, and sends nothing
                web.endpoint_address_policy = AddressPolicy.build(
                    ["127.0.0.1/32"], [urlsplit(endpoint["url"]).port], allow_http=True
                )
                options = {"event_types": ["task.*"], "channels": ["project-1"], "idempotency_key": "sign-up"}
                assert web.endpoints("acme").create(endpoint["url"], **options).id == endpoint["id"]

            # The endpoint shares its receiver with the internal destination, which needs an explicit exemption.
            app.endpoint_address_policy = AddressPolicy.build(["127.0.0.1/32"], [server.port], allow_http=True)
            app.endpoints("acme").update(endpoint["id"], url=server.url("/200"))
            for destination in app.destinations.list():
                if destination.name in ("jobs", "orders"):
                    settings = replace(destination.settings, url=server.url("/200"))
                    app.destinations.update(destination.destination_id, settings, tenant=destination.tenant)

            assert app.publish("task.done", {"task": 4}, tenant="acme", channels=["project-2"]).deliveries == ()
            (job_id,) = app.publish("jobs.mail", {"order": 4}, tenant="globex").deliveries
            assert app.show(job_id).handler == "http/jobs.mail"
            app.run(burst=True)

            outcomes = {key: app.show(name).last_category for key, name in waiting.items()}
            assert outcomes == {"job": "ok", "channel": "ok", "valid": "ok", "invalid": "payload_invalid"}
            assert app.operations.verify().problems == ()
            assert app.audit.verify(audit_report.checkpoint).ok

    expected = [
        {"type": "jobs.receipt", "version": None, "tenant": "globex", "data": {"order": 2}},
        {"type": "jobs.mail", "version": None, "tenant": "globex", "data": {"order": 4}},
        {"task": 3},
        {"total": 5},
    ]
    assert sorted((json.loads(body) for _, _, body in server.seen), key=str) == sorted(expected, key=str)

"""The current code finishes the sequences, batches, schedules and webhooks in the ledgers that 0.6.0 wrote."""

import hmac
import json
import runpy
import time
from pathlib import Path
from unittest import mock
from uuid import UUID

import pytest
from tests.compatibility import evidence
from tests.compatibility.upgrades import ROUTES, finish_replay, load_ledger, soon_after
from tests.support import stored
from tests.support.cli_rig import receiver
from tests.support.raw_sql import execute

from redrive.domain.actor import Role
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.replays.preview import Selection
from redrive.receiver import verify

pytestmark = [pytest.mark.full, pytest.mark.real_migrations, pytest.mark.promise("deploy-earlier-ledger")]
RECORDING = stored.STORED / "0.6.0"


@pytest.mark.parametrize("route", ROUTES)
def test_unfinished_work_of_0_6_0_completes(
    request: pytest.FixtureRequest, route: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    url, shop_url, before = load_ledger(RECORDING.name, route, request)
    unfinished = {
        delivery["key"]: name
        for name, delivery in before.items()
        if name.startswith("dlv_") and delivery["disposition"] in ("waiting", "dead") and delivery["tenant"] == "globex"
    }
    assert unfinished.keys() == {
        "charge",
        "invoice",
        "thank",
        "count",
        "recount",
        "retrying",
        "later",
        "pending",
        "3",
        "4",
    }
    monkeypatch.chdir(tmp_path)
    clock = soon_after(before)
    # On SQLite, the host's clock decides whether the recorded secret's overlap has ended.
    monkeypatch.setattr("redrive.webhooks.handler.time", mock.Mock(wraps=time, time_ns=lambda: clock() * 1000))
    with receiver() as server:
        monkeypatch.setenv("REDRIVE_LEDGER", url)
        monkeypatch.setenv("PORT", str(server.port))
        shop = runpy.run_path(str(RECORDING / "shop.py"), run_name="shop")
        if shop_url != url:
            for policy in shop["CLEANUP"].values():
                policy["database"] = shop_url
        with shop["build"](clock=clock)[0] as app:
            app.init()
            assert evidence.changes(before, app) == []
            checkpoint = app.audit.verify().checkpoint
            ((token,),) = execute(shop_url, "SELECT secret FROM api_token")
            customer = app.tokens.authenticate(token)
            assert (customer.role, customer.tenants) == (Role.CUSTOMER, {"globex"})
            (endpoint,) = app.endpoints("globex").list(actor=customer)
            assert endpoint.status == "failing"
            app.endpoints("globex").update(endpoint.id, url=server.url("/200"), actor=customer)

            app.run(until_idle=True)
            assert [app.operations.show(unfinished[key]).hold for key in ("invoice", "thank")] == ["blocked"] * 2
            replay = app.plans.create(Selection(DeadLetterFilter(handler="step")), reason="fixed", start=True)
            finish_replay(app, replay.id)

            assert {app.operations.show(name).disposition for name in unfinished.values()} == {"delivered"}
            assert app.results.wait(unfinished["pending"], 10) == f"{UUID(int=8)!r} {{'request': 8}}"
            assert [batch.state for batch in app.batches.list(tenant="globex").items] == ["succeeded"]
            assert app.endpoints("globex").get(endpoint.id).status != "failing"
            app.sweeps.install()
            assert app.sweeps.restore("notes:2026-01-01T00:00Z", reason="mistake").restored == 1
            assert app.operations.verify().problems == ()
            assert app.audit.verify(checkpoint).ok

    lines = (tmp_path / "trace").read_text().splitlines()
    steps = [line.removeprefix("step ") for line in lines if line.startswith("step ")]
    assert steps == ["count", "recount", "charge", "invoice", "thank"]
    assert sorted(line for line in lines if line.endswith("]")) == ["complete [5, 6]", "success [5, 6]"]
    assert {line for line in lines if line.startswith("digest ")} == {"digest hourly digest"}
    assert sorted(execute(shop_url, "SELECT id FROM note")) == [(1,), (2,)]
    assert [json.loads(body)["order"] for _, _, body in server.seen] == [3, 4]
    for _, headers, body in server.seen:
        for secret in (shop["SECRET"], shop["NEXT_SECRET"]):
            verify(secret, headers, body, now=int(headers["webhook-timestamp"]))
        assert headers["x-hook-signature"] == hmac.digest(shop["NEXT_SECRET"].encode(), body, "sha512").hex()
        assert headers["x-api-key"] == "their-key"

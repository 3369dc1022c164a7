"""The work that ``sample_ledger.py`` left behaves after an upgrade as it would have without one."""

import json
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest
from packaging.version import Version
from tests.compatibility import evidence, record
from tests.compatibility.sample_ledger import KEYS, SECRET, Patch, Shop
from tests.compatibility.upgrades import soon_after
from tests.support import stored
from tests.support.cli_rig import Receiver, receiver
from tests.support.raw_sql import execute

from redrive import Redrive
from redrive.receiver import verify
from redrive.testing import Clock

pytestmark = [
    pytest.mark.slow,
    pytest.mark.critical,
    pytest.mark.real_migrations,
    pytest.mark.promise("deploy-earlier-ledger", "identity-across-versions"),
]
RUNNABLE = {
    *("upgrade", "count", "recount", "sync", "limited", "replaying"),
    *("march", "march payout", "update {'note': None}"),
}
"""The calls of the stored jobs that nothing delays."""
RUNNABLE_SINCE_1_0_0RC2 = {"password", "fresh", "clean up after export"}
"""The calls of a sensitive job, a job that can expire, and a failure callback. The job ``stale`` expires."""
DEFERRED = {
    *("pay", "receipt", "ship", "track", "refund", "close", "reindex", "held", "paused run", "paused stop"),
    *("february 2", "february payout", "february report", "onboard", "survey for default", "digest for acme"),
}
"""The calls that await their time, an operator or another job."""
SEQUENCES = [
    ["pay", "receipt", "ship", "track", "reconcile", "deliver"],
    ["refund", "close", "forget"],
    ["february 2", "february payout"],
    ["march", "march payout"],
]
"""Calls that must keep their order. ``reconcile``, ``deliver`` and ``forget`` are enqueued after the upgrade."""


@pytest.fixture
def hooks() -> Iterator[Receiver]:
    with receiver() as server:
        yield server


def check_deduplication(shop: Shop) -> None:
    repeats = [
        *(shop.step.using(key=key).enqueue("invoice") for key in KEYS),
        shop.enqueue("pay", sequence="order:1", destination="payments"),
        shop.enqueue("trial", sequence="order:2", on_dead="continue"),
        shop.enqueue("sync", if_pending="keep"),
        shop.enqueue("reindex", debounce="2h"),
        shop.update.using(key="patch").enqueue(Patch(note=None)),
        shop.app.batch([shop.spec("january")], on_success=shop.spec("january payout"), key="january"),
        shop.app.batch([shop.spec("march")], on_success=shop.spec("march payout"), key=3),
        shop.app.publish("order.paid", {"order": 1}, event_id=1, tenant="acme", sequence="orders"),
    ]
    assert [repeat for repeat in repeats if repeat.created] == []


def redirect_webhooks(shop: Shop, hooks: Receiver) -> None:
    (endpoint,) = shop.app.endpoints("acme").list()
    shop.app.endpoints("acme").update(endpoint.id, url=hooks.url("/200"))
    crm = shop.app.destinations.get("crm", tenant="acme").settings
    shop.app.destinations.update("crm", replace(crm, url=hooks.url("/204")), tenant="acme")


def check_webhooks(hooks: Receiver) -> None:
    for receiver_path in ("/200", "/204"):
        assert [json.loads(body)["order"] for path, _, body in hooks.seen if path == receiver_path] == [1, 2]
    for path, headers, body in hooks.seen:
        if path == "/200":
            verify(SECRET, headers, body, now=int(headers["webhook-timestamp"]))
            assert headers["x-plan"] == "gold"


@pytest.mark.parametrize("version", stored.versions("sqlite.sql", since="1.0.0rc2.dev0"))
def test_stored_work_keeps_its_order_and_runs_once(version: str, url: str, hooks: Receiver) -> None:
    stored.load(version, url)
    before = stored.read_json(version, url)
    clock = Clock(datetime.fromtimestamp(soon_after(before)() / 1e6, UTC))
    shop = Shop(url, port=hooks.port, clock=clock)
    runnable = RUNNABLE | RUNNABLE_SINCE_1_0_0RC2 if Version(version) >= Version("1.0.0rc2") else RUNNABLE
    with shop.app as app:
        app.init()
        assert evidence.changes(before, app) == []
        if Version(version) >= Version("1.0.0rc2"):  # earlier ledgers do not know that they were restored
            app.declare_original(reason="restored")
        assert app.operations.verify().problems == ()
        checkpoint = app.audit.verify().checkpoint
        ((token,),) = execute(url, "SELECT secret FROM api_token")
        assert app.tokens.authenticate(token).tenants == {"acme"}
        check_deduplication(shop)
        redirect_webhooks(shop, hooks)

        shop.enqueue("reconcile", sequence="order:1", destination="payments")
        shop.enqueue("deliver", sequence="order:1", destination="warehouse")
        shop.enqueue("forget", sequence="order:3")
        app.releases._step(app.releases.list_running()[0].id)
        app.run(burst=True)
        assert set(shop.calls) == runnable
        check_webhooks(hooks)
        assert execute(url, "SELECT id FROM log") == [(151,)], "the open sweep needs no confirmation"

        ids = {job["key"]: name for name, job in before.items() if name.startswith("dlv_")}
        app.recover(ids["refund"], reason="fixed")
        for tenant in ("paused-run", "paused-stop"):
            app.resume(tenant=tenant, reason="done")
        app.resume(ids["held"], reason="reviewed")
        app.run(burst=True)
        clock.advance("23h")
        app.run(burst=True)
        clock.advance("1s")

        assert app.operations.verify().problems == ()
        assert app.audit.verify(checkpoint).ok
    assert Counter(shop.calls) == Counter(runnable | DEFERRED | {"reconcile", "deliver", "forget"})
    for sequence in SEQUENCES:
        assert [call for call in shop.calls if call in sequence] == sequence
    assert len(hooks.seen) == 4


def finish_workflow(url: str, folder: Path) -> list[str]:
    return record.run(record.ROOT, folder, "sample_workflow", url, "finish").splitlines()


def test_sample_workflow_is_left_half_finished(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path}/shop.db"
    assert record.run(record.ROOT, tmp_path, "sample_workflow", url) == "price 20\n"
    assert finish_workflow(url, tmp_path) == ["price 22", "42 cents"]


@pytest.mark.parametrize("version", stored.versions("workflow.sqlite.sql"))
def test_stored_workflow_finishes_without_repeating_a_task(version: str, url: str, tmp_path: Path) -> None:
    stored.load(version, url, "workflow")
    with Redrive(url, name="shop", clock=Clock(datetime(2027, 1, 1, 1, tzinfo=UTC))) as app:
        app.init()
        app.declare_original(reason="restored")
    assert finish_workflow(url, tmp_path) == ["price 22", "42 cents"]


@pytest.mark.parametrize("program", ["sample_ledger", "sample_archive"])
def test_current_source_can_be_recorded(program: str, tmp_path: Path) -> None:
    record.run(record.ROOT, tmp_path, program, f"sqlite:///{tmp_path}/shop.db")

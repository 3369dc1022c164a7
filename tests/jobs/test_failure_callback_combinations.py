"""``on_failure`` with the other options of a job, with operations on its tenant and ledger, and in the interfaces."""

import subprocess
import sys

import pytest
from starlette.testclient import TestClient
from tests.support import callback_rig
from tests.support.cli_rig import ok
from tests.support.console_rig import SAME_ORIGIN
from tests.support.copies import copy_of
from tests.support.waiting import DEADLINE_S

from redrive import Context, Permanent, Policy, Redrive
from redrive.console import Console
from redrive.domain.actor import Role
from redrive.domain.sensitive import is_encrypted
from redrive.types import RetentionRules
from redrive.webhooks.payload_cipher import PayloadCipher

pytestmark = pytest.mark.slow
shop = callback_rig.shop
MARKER = 918273645546372819
ISOLATED_SHOP = """
import os, sys
from redrive import Failure, Redrive

app = Redrive(os.environ["SHOP_LEDGER"], environment="test")

@app.task(name="failed", isolate=True)
def failed(report: int, failure: Failure):
    return [report, failure.task, os.getpid()]

@app.task(name="export", isolate=True, max_attempts=1, on_failure=failed)
def export(report: int):
    os._exit(7)

if __name__ == "__main__":
    export.enqueue(3)
    app.run(until_idle=True)
    print(os.getpid())
"""


def stored_payloads(shop, handler):
    query = "SELECT payload FROM {schema}.delivery WHERE handler = $1::text"
    if shop.url.startswith("sqlite"):
        query = "SELECT payload FROM delivery WHERE handler = ?1"
    return [bytes(payload) for (payload,) in shop.app.ledger.read_sync(lambda tx: tx.rows(query, (handler,)))]


@pytest.mark.parametrize(
    "options",
    [
        {"key": "k"},
        {"key": "k", "if_pending": "keep"},
        {"key": "k", "if_pending": "replace", "pool": "reports"},
        {"key": "k", "debounce": "1m"},
    ],
    ids=["key", "keep", "replace", "debounce"],
)
def test_merged_calls_have_one_callback(shop, options):
    export = shop.register(on_failure=None).using(**options)
    export.using(on_failure="failed").enqueue(1)
    last = 2 if "debounce" in options or "pool" in options else 1
    export.enqueue(last)
    shop.clock.advance("2m")
    shop.work()
    assert [failure.arguments for failure in shop.calls] == [{"report": last}]


def test_batch_member_and_batch_callback_each_have_their_callback(shop):
    export = shop.register(on_failure=None).using(on_failure="failed")
    batch = shop.app.batch([export.spec(1)], on_complete=export.spec(2))
    for _ in range(2):
        shop.work()
        shop.clock.advance("1m")
    assert [failure.arguments["report"] for failure in shop.calls] == [1, 2]
    assert len(list(batch.members())) == 1


def test_callback_starts_without_its_jobs_checkpoint_or_delay(shop):
    shop.app.handler("undo")(lambda ctx, payload: shop.calls.append(ctx.saved))

    @shop.app.task(name="pages", on_failure="undo")
    def pages(ctx: Context) -> None:
        ctx.checkpoint(3)
        raise Permanent("rejected")

    pages.using(delay="1h").enqueue()
    shop.clock.advance("1h")
    shop.work()
    assert shop.calls == [None]


def test_paused_callback_waits(shop):
    shop.register().enqueue()
    shop.app.pause(handler="failed", as_is=True, reason="test")
    shop.work()
    assert [view.disposition for view in shop.callbacks()] == ["waiting"]
    shop.app.resume(handler="failed", reason="test")
    shop.work()
    assert len(shop.calls) == 1


def test_erasing_a_tenant_deletes_its_waiting_callback(shop):
    shop.register().using(tenant="acme").enqueue()
    shop.app.pause(handler="failed", as_is=True, reason="test")
    shop.work()
    assert shop.callbacks()
    shop.app.erase_tenant("acme", reason="account closed")
    assert not shop.app.operations.search().items


def test_key_that_is_reused_after_retention_gets_a_new_callback(shop):
    export = shop.register({"policy": Policy(max_age="900d")}).using(key="k")
    shop.app.pause(handler="failed", as_is=True, reason="keep the first callback")
    job = export.enqueue(1)
    shop.work()
    shop.app.cancel(job.id, dead=True, reason="test")
    for _ in ("delivery", "key"):
        shop.clock.advance("400d")
        shop.app.operations.purge(RetentionRules(cancelled="1h", dead="1h", identity="30d"), actor="ada")
    assert export.enqueue(2).created
    shop.app.resume(handler="failed", reason="test")
    shop.work()
    assert sorted(failure.arguments["report"] for failure in shop.calls) == [1, 2]


def test_adopted_copy_runs_no_inherited_callback(request, own_shop):
    shop = own_shop
    export = shop.register(policy=Policy(max_age="1h"))
    shop.app.pause(handler="failed", as_is=True, reason="test")
    export.enqueue()
    shop.work()
    export.enqueue()
    shop.app.close()
    shop.clock.advance("2h")
    with copy_of(shop.url, request) as url, Redrive(url, environment="staging", clock=shop.clock) as staging:
        staging.adopt_ledger("test", reason="refresh", force=True, progress=lambda line: shop.clock.advance("70s"))
        staging.run(burst=True)
        states = sorted((view.handler, view.disposition) for view in staging.operations.search().items)
        assert states == [("export", "cancelled"), ("export", "dead"), ("failed", "cancelled")]
        assert not staging.operations.verify().problems


@pytest.fixture(params=["sqlite", "postgres"])
def own_shop(request, tmp_path):
    """A shop in a database of its own, which can be copied."""
    url = f"sqlite:///{tmp_path}/l.db" if request.param == "sqlite" else request.getfixturevalue("database")
    shop = callback_rig.Shop(url)
    with shop.app:
        yield shop


def test_sensitive_jobs_callback_is_encrypted_without_the_key_and_outlives_the_job(shop):
    export = shop.register(sensitive=True, max_attempts=1)
    shop.work()
    job = export.enqueue(MARKER)
    shop.claim_and_vanish()
    shop.reap_elsewhere()
    shop.app.cancel(job.id, dead=True, reason="discard")
    (view,), (payload,) = shop.callbacks(), stored_payloads(shop, "failed")
    assert stored_payloads(shop, "export") == [b""]
    assert is_encrypted(view.content_type)
    assert str(MARKER).encode() not in payload

    shop.work()
    assert [failure.arguments for failure in shop.calls] == [{"report": MARKER}]
    assert str(MARKER) not in repr(shop.calls)
    assert stored_payloads(shop, "failed") == [b""]


def test_corrupt_sensitive_payload_runs_the_callback(shop, monkeypatch):
    export, encrypt = shop.register(sensitive=True), PayloadCipher.encrypt
    with monkeypatch.context() as patch:
        patch.setattr(PayloadCipher, "encrypt", lambda self, kind, tenant, data: encrypt(self, kind, "other", data))
        export.enqueue(MARKER)
    shop.work()
    assert [(failure.category, failure.arguments) for failure in shop.calls] == [("undecodable", None)]


def test_show_and_console_lead_from_a_job_to_its_callback_and_back(shop):
    job = shop.register().enqueue()
    shop.work()
    (callback,) = shop.callbacks()
    with TestClient(Console(shop.app), headers=SAME_ORIGIN) as browser:
        browser.post("/sign-in", data={"token": shop.app.tokens.create("ada", Role.VIEWER)[0]})
        for shown, linked in ((job.id, callback.id), (callback.id, job.id)):
            assert f'href="/deliveries/{linked}"' in browser.get(f"/deliveries/{shown}").text
            assert linked in ok("show", shown, "--ledger", shop.url, "--environment", "test").out


@pytest.mark.full
def test_isolated_job_that_exits_has_an_isolated_callback(own_shop, tmp_path, monkeypatch):
    (tmp_path / "shop.py").write_text(ISOLATED_SHOP)
    monkeypatch.setenv("SHOP_LEDGER", own_shop.url)
    worker = subprocess.run(
        [sys.executable, "shop.py"], cwd=tmp_path, capture_output=True, timeout=DEADLINE_S, check=True
    )
    (callback,) = own_shop.callbacks()
    *arguments, pid = own_shop.app.operations.result(callback.id).value
    assert arguments == [3, "export"]
    assert pid != int(worker.stdout)

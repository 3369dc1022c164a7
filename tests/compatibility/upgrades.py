"""Restores the ledgers of earlier releases, and checks them after an upgrade."""

import asyncio
import runpy
import time
from collections.abc import Callable
from dataclasses import replace
from datetime import datetime
from typing import Any

import pytest
from tests.compatibility import evidence
from tests.support import stored
from tests.support.cli_rig import receiver
from tests.support.waiting import until
from tests.support.worker_time import LeaseClock

from redrive import Redrive, WorkerSettings
from redrive.domain.actor import Actor, Role
from redrive.domain.identity import Key
from redrive.domain.limits import Gate, GateKind
from redrive.errors import Unauthenticated
from redrive.ledger.transfer.copy import copy_ledger
from redrive.operations.limits.scopes import scope_options
from redrive.webhooks.guard import AddressPolicy

ROUTES = ("sqlite", "postgres", "copied-to-postgres")
"""Where a stored ledger continues: in its own database, or after ``redrive ledger copy``."""
HANDLERS = ("welcome", "invoice", "call", "book", "sweep", "import", "mail", "sync", "die", "report")
FINISHED_JOBS: dict[str, list[tuple[str, Any, Key, str]]] = {
    "0.1.0": [("welcome", {"name": "Ada"}, "user-7", "default"), ("invoice", {"amount": 5}, ("order", 1), "acme")],
    "0.2.0": [("report", {"year": "last"}, "last year", "default")],  # only its identity is kept
    "0.3.0": [("report", {"year": "last"}, "last year", "default"), ("mail", {"name": "Ada"}, ("user", 7), "gold")],
}
"""Work that each ledger knows: (handler, payload, key, tenant)."""
FINISHED_JOBS["0.3.0+26d8899"] = FINISHED_JOBS["0.3.0"]
EARLY_VERSIONS = list(FINISHED_JOBS)
ANN = Actor("ann", Role.ADMIN, "cli")
"""Earlier releases knew no roles: her entries go on where theirs end."""
BASELINE = stored.STORED / "0.3.0+35eea32"
SWEEPS = ("notes:2026-01-01T00:00Z", "uploads:2026-01-01T00:00Z")


def check(release: str, url: str, before: dict[str, Any]) -> None:
    """Take over the ledger at ``url``, which the release's own code has left and described."""
    with receiver() as server, pytest.MonkeyPatch.context() as monkeypatch:
        # A short lease: what the release left leased is lost, and a worker that starts waits for others in proportion.
        worker = WorkerSettings(slots=10, solo_children=0, lease_s=2)
        app = Redrive(url, clock=soon_after(before, LeaseClock(monkeypatch).seconds), worker=worker)
        app.address_policy = AddressPolicy.build(["127.0.0.0/8"], [server.port], allow_http=True)
        executed_ids: list[str] = []
        for name in HANDLERS:
            app.handler(name, decoders={1: bytes.decode, 2: bytes.decode})(
                lambda ctx, _: executed_ids.append(ctx.delivery_id)
            )
        with app:
            app.init()
            assert evidence.changes(before, app) == []
            assert app.operations.verify().problems == ()
            audit_report = app.audit.verify()
            assert (audit_report.ok, audit_report.entries > 5) == (True, True)
            assert len(app.audit.list(limit=100).items) == audit_report.entries
            for handler, payload, key, tenant in FINISHED_JOBS[release]:
                assert not app.enqueue(handler, payload, key=key, tenant=tenant).created
            unblock_all_work(app, server.url("/200"))
            asyncio.run(app.work(until_idle=True))
            after = evidence.read(app)
            assert app.operations.verify().problems == ()
            assert app.audit.verify(audit_report.checkpoint or "").ok
    live = {
        delivery_id
        for delivery_id, delivery in before.items()
        if delivery_id[:4] == "dlv_" and delivery["disposition"] in ("waiting", "leased")
    }
    assert len(live) > 2
    assert {after[delivery_id]["disposition"] for delivery_id in live} == {"delivered"}
    assert sorted(live) == sorted([*executed_ids, *(headers["webhook-id"] for _, headers, _ in server.seen)])
    for delivery_id in before.keys() & after.keys() - live:
        if delivery_id.startswith("dlv_"):
            assert (
                list(evidence.compare("attempts", before[delivery_id]["attempts"], after[delivery_id]["attempts"]))
                == []
            )
            assert after[delivery_id]["disposition"] == before[delivery_id]["disposition"]


def finish_replay(app: Redrive, replay_id: str) -> None:
    """Release and run a replay's deliveries until no replay is running."""

    def step() -> bool:
        app.releases._step(replay_id)
        app.run(until_idle=True)
        return not app.releases.list_running()

    until(step)


def soon_after(snapshot: dict[str, Any], seconds: Callable[[], float] = time.monotonic) -> Callable[[], int]:
    """A clock that goes on an hour and a half after a ledger was left: its work is due, and has not grown too old."""
    times = [entry["at"] for delivery in snapshot.values() if "timeline" in delivery for entry in delivery["timeline"]]
    offset_s = datetime.fromisoformat(max(times)).timestamp() + 5400 - seconds()
    return lambda: int((offset_s + seconds()) * 1_000_000)


def unblock_all_work(app: Redrive, url: str) -> None:
    """End what keeps work back: holds, pauses, and destinations that are disabled or not there any more."""
    for pause in app.list_pauses():
        app.resume(**scope_options(Gate(GateKind[pause.kind.upper()], pause.name)), reason="the upgrade is done")
    for view in app.operations.search(limit=100).items:
        if view.hold == "operator":
            app.resume(view.id, reason="the upgrade is done")
    for destination in app.destinations.list():
        app.destinations.update(
            destination.name, replace(destination.settings, url=url, secrets=()), tenant=destination.tenant, actor=ANN
        )
        app.destinations.enable(destination.name, tenant=destination.tenant)


def check_upgrade(url: str, before: dict[str, Any], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("REDRIVE_LEDGER", url)
    shop = runpy.run_path(str(BASELINE / "shop.py"), run_name="shop")

    def column(query: str) -> list[object]:
        with shop["database"].connect() as db:
            return sorted(db.exec_driver_sql(query).scalars())

    app = shop["build"](
        clock=soon_after(before, LeaseClock(monkeypatch).seconds), worker=WorkerSettings(solo_children=0, lease_s=2)
    )
    hourly = []
    app.schedule("hourly", every="1h")(lambda ctx, job: hourly.append(job["due"]))
    with app:
        app.init()
        assert evidence.changes(before, app) == []
        checkpoint = app.audit.verify().checkpoint
        app.sweeps.install()

        admin, revoked, scoped = (
            column(f"SELECT secret FROM api_token WHERE name = '{name}'")[0] for name in ("admin", "revoked", "scoped")
        )
        assert app.tokens.authenticate(admin).is_unrestricted
        assert [app.tokens.authenticate(scoped).may_access_tenant(tenant) for tenant in ("finished", "other")] == [
            True,
            False,
        ]
        with pytest.raises(Unauthenticated):
            app.tokens.authenticate(revoked)

        # One sweep has a paused tenant. The worker of the other was killed after its first batch.
        assert column("SELECT id FROM note") == [4, 5, 6, 7, 8]
        assert column("SELECT id FROM archived") == [1, 2]
        (replay,) = app.releases.list_running()
        assert (replay.released, replay.selected) == (2, 4)
        assert "done" in [plan.state for plan in app.plans.list()]

        app.resume(tenant="globex", reason="upgraded")
        finish_replay(app, replay.id)

        assert app.plans.show(replay.id).delivered == 4
        assert column("SELECT id FROM note") == [5, 8], "the held row and the recent row remain"
        assert column("SELECT id FROM upload") == [8]
        assert column("SELECT id FROM archived") == [1, 2, 3, 4, 5, 6, 7]
        assert [(view.open, view.deleted, view.held) for view in map(app.sweeps.show, SWEEPS)] == [(0, 5, 1), (0, 7, 0)]
        assert [app.sweeps.verify(view.id).problems for view in app.sweeps.latest()] == [()] * 3
        assert len(hourly) == len(set(hourly)) > 0, "the schedule catches up from its stored position"
        assert app.operations.verify().problems == ()
        assert app.audit.verify(checkpoint).ok


def load_ledger(version: str, route: str, request: pytest.FixtureRequest) -> tuple[str, str, dict[str, Any]]:
    """Load a stored database. Return the URLs of its ledger and its application's tables, and its snapshot."""
    file_url = f"sqlite:///{request.getfixturevalue('tmp_path')}/shop.db"
    url = file_url if route == "sqlite" else request.getfixturevalue("database")
    shop_url = url if route == "postgres" else file_url
    stored.load(version, shop_url)
    before = stored.read_json(version, shop_url)
    if url != shop_url:
        migrate_and_copy(shop_url, before, url)
    return url, shop_url, before


def migrate_and_copy(url: str, snapshot: dict[str, Any], target: str) -> None:
    now = soon_after(snapshot)() - 1_000_000
    with Redrive(url, clock=lambda: now) as old, Redrive(target, clock=lambda: now) as new:
        old.init()
        before, checkpoint = evidence.read(old), old.audit.verify().checkpoint
        copy_ledger(old.url, target, old.environment, actor="operator", ledger_only=True, clock=lambda: now)
        assert evidence.read(new) == before
        assert new.audit.verify(checkpoint).ok

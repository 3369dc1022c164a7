"""Resending events, backfilling and removing destinations, and replays with a blocked destination."""

from __future__ import annotations

import html
import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from tests.acceptance.cli_rig import LOCAL, ok, receiver, run
from tests.acceptance.console_rig import BUSY, HOUR, INVALID, OK, SECOND, Night, night
from tests.contract.reads_support import LEDGERS, place
from tests.contract.redrive_support import sound

from redrive import DestinationSettings, Policy
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Actor, Role
from redrive.domain.gates import Gate, GateKind, Rate
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.errors import Conflict, Forbidden, InvalidInput, NotFound, RedriveError
from redrive.ledger.queries.criteria import AuditFilter, DeadLetterFilter, DeliveryFilter
from redrive.ledger.tables.retention import RetentionRules
from redrive.recovery import obstacles
from redrive.recovery.plans import Pacing
from redrive.recovery.preview import Selection
from redrive.recovery.resend import Resend
from redrive.webhooks import removal

FAST = Pacing(rate=Rate.parse("100/s"), canary=2)
CRM = Resend(destination="crm")
BACKFILL = Resend(destination="new", backfill=True)
RETRYING = Policy(max_attempts=5, max_age=24 * HOUR)
THROTTLED = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_429, status=429, retry_after_us=600 * SECOND)
sqlite_only = pytest.mark.parametrize("here", ["sqlite"], indirect=True)


@pytest.fixture(params=LEDGERS)
def here(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Night]:
    with night(place(request, tmp_path)) as made:
        made.destination("crm", policy=RETRYING)
        yield made
        sound(made.desk)


@pytest.fixture
def address(here: Night) -> Iterator[str]:
    server = AsgiServer(Api(here.app), "127.0.0.1", 0, only=True)
    yield server.address
    server.close()


def delivered(here: Night, count: int, **options: Any) -> list[str]:
    deliveries = here.publish(count, **options)
    here.work()
    here.desk.pass_time(SECOND)
    return deliveries


def start(here: Night, selection: Resend | Selection, pacing: Pacing = FAST) -> str:
    return here.app.plans.create(selection, reason="restored", pacing=pacing, start=True).id


def states(here: Night, **filters: Any) -> list[str]:
    return sorted(one.disposition for one in here.app.operations.search(DeliveryFilter(**filters), limit=1000).items)


def test_resend_creates_linked_deliveries_of_the_same_event(here: Night) -> None:
    originals, operations = delivered(here, 3), here.app.operations
    plan = start(here, CRM)
    assert here.app.plans.preview(CRM).left_out == {"elsewhere": 3}
    here.release()
    first, cursor = here.app.plans.items(plan, limit=2)
    rest, end = here.app.plans.items(plan, after=cursor)
    assert ([item.original for item in (*first, *rest)], end) == (originals, None)
    for item in (*first, *rest):
        copy, original = operations.show(item.delivery), operations.show(item.original)
        assert (copy.disposition, copy.event_id, copy.max_attempts) == ("delivered", original.event_id, 3)
        assert operations.payload(copy.id) == operations.payload(original.id)
        assert any(copy.id in entry.text for entry in operations.timeline(original.id))
        assert any(original.id in entry.text for entry in operations.timeline(copy.id))
    assert here.app.plans.preview(CRM).selected == 3
    assert list(here.app.publish("lease.paid", {"n": 1}, event_id="E-1", tenant="acme").deliveries) == originals[:1]


def test_approving_halting_and_resuming_a_resend_leaves_no_dead_letters(here: Night) -> None:
    delivered(here, 11)
    plan, releases = start(here, CRM), here.app.releases
    with pytest.raises(Conflict):
        releases.start(plan)
    delivered(here, 1)
    assert here.app.plans.diff(plan).new == 1
    here.app.plans.approve(plan, reason="checked", actor="grace")
    releases.start(plan)
    releases.step(plan)
    assert states(here, redrive=plan) == ["waiting"] * 2
    assert releases.halt(plan, reason="wait").progress.to_go == 11
    assert here.work() == 0
    releases.resume(plan, reason="go")
    here.release()
    assert states(here, redrive=plan) == ["cancelled"] * 2 + ["delivered"] * 11
    assert not here.app.operations.dead_letters(DeadLetterFilter(state=None)).items


def test_failing_canary_halts_a_resend(here: Night) -> None:
    delivered(here, 6)
    plan = start(here, CRM)
    here.release(INVALID)
    view = here.app.plans.show(plan)
    assert (view.state, view.failed, view.progress.to_go) == ("halted", 2, 4)
    assert len(here.app.operations.dead_letters(DeadLetterFilter(redrive=plan)).items) == 2


def test_older_workers_cannot_skip_or_repeat_items(here: Night) -> None:
    delivered(here, 3)
    here.app.releases.step(start(here, CRM))
    for change in ("'skipped', why = 'purged' WHERE state = 'to_go'", "'to_go' WHERE state = 'under_way'"):
        with pytest.raises(RedriveError, match="goes out once"):
            here.desk.change(f"UPDATE @redrive_item SET state = {change}")


def test_backfill_sends_each_missed_event_once(here: Night) -> None:
    (failed,) = here.publish()
    here.work(INVALID)
    here.app.dead_letters.correct(failed, {"only": "crm"}, reason="fixed")
    delivered(here, 2)
    since = here.desk.now
    here.app.destinations.remove("crm", tenant="acme", reason="replaced")
    here.publish()
    here.publish(event_type="user.created")
    here.publish(tenant="other")
    new = here.destination("new")
    here.app.destinations.update(new, DestinationSettings("https://example.org/", ("lease.*",)), tenant="acme")
    delivered(here, 1)
    preview = here.app.plans.preview(BACKFILL)
    assert (preview.selected, preview.left_out) == (4, {"already_sent": 1, "unsubscribed": 1})
    assert here.app.plans.preview(replace(BACKFILL, since=since)).selected == 1
    for _ in range(2):
        here.app.plans.create(BACKFILL, reason="new endpoint", seen=preview, start=True)
    here.release()
    assert states(here, destination=new) == ["delivered"] * 5
    assert here.app.plans.preview(BACKFILL).selected == 0


def test_retention_keeps_the_payload_of_a_queued_copy_and_the_rest_is_skipped(here: Night) -> None:
    delivered(here, 3)
    here.desk.pass_time(100 * 24 * HOUR)
    plan = start(here, CRM)
    here.app.releases.step(plan)
    here.desk.pass_time(3 * HOUR)
    here.app.operations.purge(RetentionRules.parse({"delivered": "30d"}), actor="ada")
    here.release()
    items, _ = here.app.plans.items(plan)
    assert [item.why or item.state for item in items] == ["delivered", "delivered", "payload_deleted"]
    assert here.app.operations.payload(items[0].delivery)[1] == b'{"n":1}'


@pytest.mark.parametrize(
    "fields", [{}, {"destination": " "}, {"tenant": "a", "backfill": True}, {"deliveries": ("x",), "since": 0}]
)
def test_vague_selection_is_rejected(fields: dict[str, Any]) -> None:
    with pytest.raises(InvalidInput):
        Resend(**fields)


def test_removal_stops_fan_out_cancels_pending_deliveries_and_keeps_history(here: Night) -> None:
    registry, crm = here.app.destinations, here.ids["crm"]
    delivered(here, 1)
    here.publish()
    here.work(INVALID)
    replay = start(here, Selection())
    here.publish(3)
    (running,) = here.desk.reserve(1)
    here.app.operations.pausing.pause(Gate(GateKind.DESTINATION, crm), reason="down")
    assert registry.preview_removal(crm) == registry.remove(crm, reason="left") == removal.RemovalImpact(crm, 2, 1, 1)
    here.desk.end(running, BUSY)
    here.release()
    assert here.publish() == registry.list() == list(here.app.operations.pausing.active_pauses().pauses) == []
    assert states(here) == ["cancelled"] * 3 + ["dead", "delivered"]
    assert here.app.plans.show(replay).skipped == 1
    assert here.app.plans.preview(Selection()).left_out == here.app.plans.preview(Resend(destination=crm)).left_out
    assert crm not in str(here.app.operations.status().as_dict())
    for revive in (registry.enable, lambda one: registry.update(one, registry.get(one).settings)):
        with pytest.raises(Conflict):
            revive(crm)
    registry.remove(here.destination("crm"), reason="left again")
    assert len(registry.list(removed=True)) == 2
    assert len(here.app.audit.list(AuditFilter(action="destination.remove")).items) == 2


def test_workers_finish_an_interrupted_removal(here: Night, monkeypatch: pytest.MonkeyPatch) -> None:
    here.publish(5)
    monkeypatch.setattr(removal, "_BATCH", 2)
    with monkeypatch.context() as patch:
        patch.setattr(removal, "cancel_pending", lambda *_: (0, 0))
        here.app.destinations.remove("crm", tenant="acme", reason="left")
    assert here.app.destinations.reconcile() == 5
    assert states(here) == ["cancelled"] * 5


@sqlite_only
def test_roles_and_tenants_apply_in_the_library_and_the_client(here: Night, address: str) -> None:
    (original,), crm = delivered(here, 1), here.ids["crm"]
    for role, tenant in ((Role.VIEWER, "acme"), (Role.ADMIN, "other")):
        actor = Actor("eve", role, tenants=frozenset({tenant}))
        with Client(address, here.token(tenant, role, [tenant])) as client:
            for backend in (client, here.app):
                for chosen in (Resend(destination=crm), Resend(tenant="acme"), Resend(deliveries=(original,))):
                    with pytest.raises((Forbidden, NotFound)):
                        backend.plans.create(chosen, reason="no", actor=actor)
                with pytest.raises((Forbidden, NotFound)):
                    backend.destinations.remove(crm, reason="no", actor=actor)
    with Client(address, here.token("ada", Role.OPERATOR, ["acme"])) as client:
        preview = client.plans.preview(replace(CRM, since=0))
        delivered(here, 1)
        with pytest.raises(Conflict):
            client.plans.create(CRM, reason="restored", seen=preview)
        plan = client.plans.create(Resend(deliveries=(original,)), reason="restored", start=True)
        here.release()
        assert [(item.original, item.state) for item in client.plans.items(plan.id)[0]] == [(original, "delivered")]
        here.publish()
        assert client.destinations.preview_removal("crm") == client.destinations.remove("crm", reason="left")
        assert client.destinations.get("crm~removed").removed


@sqlite_only
def test_console_resends_exactly_the_preview_and_removes_after_confirmation(here: Night) -> None:
    delivered(here, 2)
    browser, crm = here.browser("ada", Role.OPERATOR, ["acme"]), here.ids["crm"]
    page = browser.get("/resends/new", params={"destination": crm, "since": "1h"}).text
    action, inputs = re.findall(r'action="(/resends\?[^"]+)"(.*?)</form>', page, re.DOTALL)[0]
    form = dict(re.findall(r'name="([\w-]+)"[^>]* value="([^"]*)"', inputs)) | {"reason": "restored"}
    here.desk.pass_time(SECOND)
    delivered(here, 1)
    assert browser.post(html.unescape(action), data=form | {"seen-digest": "stale"}).status_code == 409
    assert [browser.post(html.unescape(action), data=form).status_code for _ in range(2)] == [200, 200]
    here.release()
    assert [view.delivered for view in here.app.plans.list()] == [2]
    for name, status in (("wrong", 422), ("crm", 200)):
        assert browser.post(f"/destinations/{crm}/remove", data={"name": name, "reason": "left"}).status_code == status
        assert here.app.destinations.get(crm).removed is (status == 200)
    assert crm not in browser.get("/destinations").text


@pytest.mark.parametrize("code", ["paused", "blocked", "limited"])
def test_blocked_destination_is_named_and_does_not_stall_the_others(here: Night, code: str) -> None:
    here.app.plans.set_approval_threshold(None, reason="test")
    healthy, gate = here.destination("erp"), Gate(GateKind.DESTINATION, here.ids["crm"])
    here.publish(12)
    here.work(INVALID)
    plan, releases = start(here, Selection(), FAST), here.app.releases
    if code == "paused":
        here.app.operations.pausing.pause(gate, reason="down")
    elif code == "limited":
        here.app.limits.set(gate, rate=Rate.parse("1/h"))
    releases.set_rate(plan, Rate.parse("4/s"), reason="small batches")
    for _ in range(20):
        releases.step(plan)
        here.work({"crm": THROTTLED if code == "blocked" else OK})
        here.desk.pass_time(SECOND)
    assert states(here, destination=healthy) == ["delivered"] * 12
    assert states(here, destination=gate.name).count("dead") >= 12 - 4  # at most one second's worth was queued
    (obstacle,) = releases.obstacles(plan)
    assert (obstacle.code, "crm" in obstacle.text) == (code, True)
    page = here.browser().get(f"/redrives/{plan}").text
    assert "crm" in re.findall(r'id="lead".*', page)[0]
    assert "finishing at" not in page
    if code == "paused":
        here.app.operations.pausing.resume(gate, reason="up")
    elif code == "limited":
        here.app.limits.clear(gate)
    here.desk.pass_time(HOUR)
    here.release()
    assert here.app.plans.show(plan).delivered == 24


def test_replay_passes_more_blocked_items_than_one_step_reads(here: Night, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(obstacles, "_PAGE", 2)
    monkeypatch.setattr(obstacles, "_PAGES", 1)
    here.destination("bank", "zoe")
    for count, tenant in ((9, "acme"), (1, "zoe")):
        here.publish(count, tenant)
        here.work(INVALID)
    plan, releases = start(here, Selection()), here.app.releases
    here.app.destinations.disable("crm", tenant="acme", reason="down")
    releases.step(plan)
    here.app.destinations.reconcile()
    for _ in range(5):
        releases.step(plan)
        here.work()
    assert states(here, tenant="zoe") == ["delivered"]
    assert [one.code for one in releases.obstacles(plan)] == ["disabled"]
    assert [releases.advance(), releases.advance()] == [True, False]


@sqlite_only
def test_tenant_token_learns_that_a_shared_replay_was_not_halted(here: Night, address: str) -> None:
    here.destination("bank", "zoe")
    own, *shared = here.publish(2) + here.publish(1, "zoe")
    here.work(INVALID)
    plans = [start(here, Selection(deliveries=tuple(ids))) for ids in ([own], shared)]
    for tenant, fails in (("other", False), ("acme", True)):
        env = {"REDRIVE_LEDGER": address, "REDRIVE_TOKEN": here.token(tenant, Role.OPERATOR, [tenant])}
        result = run("release", "halt", "--all", "--reason", "stop", env=env)
        assert bool(result.code) is fails, result
        assert "zoe" not in result.err
    assert [here.app.plans.show(plan).state for plan in plans] == ["halted", "releasing"]


def test_cli_resend_reaches_a_receiver_before_an_idle_worker_exits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    as_json = ("--reason", "restored", "-o", "json")
    with receiver() as far:
        settings = 'ledger = "sqlite:///ledger.db"\nenvironment = "test"\n'
        Path("redrive.toml").write_text(settings + LOCAL.format(port=far.port))
        ok("init")
        ok("destination", "add", "crm", far.url("/crm"), "--allow-http")
        for number in range(4):
            ok("publish", "order.paid", str(number), "--event-id", str(number))
        ok("worker", "--until-idle")
        ok("plan", "rules", "--approve-over", "1", *as_json)
        resend = ("resend", "--destination", "crm", "--canary", "1", "--yes", *as_json)
        assert ok("plan", "reject", run(*resend).json["id"], *as_json).json["state"] == "rejected"
        assert ok("release", "end", run(*resend).json["id"], *as_json).json["state"] == "ended"
        plan = run(*resend).json["id"]
        assert "order.paid" in ok("plan", "show", plan).out
        assert ok("plan", "approve", plan, "--actor", "grace", *as_json).json["approver"] == "grace"
        assert [one["code"] for one in ok("release", "start", plan, "-o", "json").json["obstacles"]] == ["no_worker"]
        watching = run("release", "watch", plan, "--wait", "1ms").err
        assert "redrive worker" in watching.splitlines()[0]
        assert "10/s" not in watching
        for target, key in ((plan, "id"), ("--all", "halted")):
            assert plan in ok("release", "halt", target, *as_json).json[key]
            assert ok("release", "resume", plan, *as_json).json["state"] == "releasing"
        assert ok("release", "set-rate", plan, "8/s", *as_json).json["pace"] == "8/s"
        ok("worker", "--until-idle")
    assert ok("release", "report", plan, "-o", "json").json["state"] == "done"
    assert len({headers["webhook-id"] for _, headers, _ in far.seen}) == len(far.seen) == 8
    assert len({(headers["redrive-event-id"], body) for _, headers, body in far.seen}) == 4
    assert not ok("destination", "remove", "crm", "-o", "json").json["removed"]
    assert ok("destination", "remove", "crm", "--yes", *as_json).json["removed"]
    assert "crm~removed" in ok("destination", "list", "--removed").out
    assert ok("delivery", "list", "--destination", "crm~removed").out.count("delivered") >= 8
    ok("verify")
    ok("doctor")

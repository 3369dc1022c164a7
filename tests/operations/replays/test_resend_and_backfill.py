"""Resending events, backfilling and removing destinations, and replays with a blocked destination."""

import html
import re
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from tests.support.cli_rig import LOCAL, ok, receiver, run
from tests.support.console_rig import BUSY, HOUR, INVALID, OK, SECOND, ConsoleRig, console_rig
from tests.support.plans import AnySelection, start_replay_or_resend
from tests.support.policies import full_policy
from tests.support.reads_support import LEDGERS, ledger_location
from tests.support.replay_support import assert_consistent

from redrive import DestinationSettings
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Actor, Role
from redrive.domain.limits import Gate, GateKind, Rate
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.errors import Conflict, Forbidden, InvalidInput, NotFound, RedriveError
from redrive.ledger.postgres.tx import PsycopgTx
from redrive.ledger.queries.criteria import AuditFilter, DeadLetterFilter, DeliveryFilter
from redrive.ledger.stats import replay_scan
from redrive.ledger.tables.retention import RetentionRules
from redrive.ledger.times import format_iso
from redrive.operations.limits.scopes import scope_options
from redrive.operations.replays import resend
from redrive.operations.replays.driver import ReplayDriver
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection
from redrive.webhooks import removal

FAST = Pacing(rate=Rate.parse("100/s"), canary=2)
CRM = {"destination": "crm"}
BACKFILL = {"destination": "new", "backfill": True}
RETRYING = full_policy(max_attempts=5, max_age=24 * HOUR)
THROTTLED = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_429, status=429, retry_after_us=600 * SECOND)
sqlite_only = pytest.mark.parametrize("scenario", ["sqlite"], indirect=True)


@pytest.fixture(params=LEDGERS)
def scenario(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(ledger_location(request, tmp_path)) as new_scenario:
        new_scenario.destination("crm", policy=RETRYING)
        yield new_scenario
        assert_consistent(new_scenario.desk)


@pytest.fixture
def address(scenario: ConsoleRig) -> Iterator[str]:
    server = AsgiServer(Api(scenario.app), "127.0.0.1", 0, only=True)
    yield server.address
    server.close()


def publish_and_deliver(scenario: ConsoleRig, count: int, **options: Any) -> list[str]:
    deliveries = scenario.publish(count, **options)
    scenario.work()
    scenario.desk.pass_time(SECOND)
    return deliveries


def start_plan(scenario: ConsoleRig, selection: AnySelection, pacing: Pacing = FAST) -> str:
    return start_replay_or_resend(scenario.app, selection, pacing, reason="restored").id


def states(scenario: ConsoleRig, **filters: Any) -> list[str]:
    return sorted(
        delivery.disposition for delivery in scenario.app.operations.search(DeliveryFilter(**filters), limit=1000).items
    )


@pytest.mark.slow
def test_resend_creates_linked_deliveries_of_the_same_event(scenario: ConsoleRig) -> None:
    originals, operations = publish_and_deliver(scenario, 3), scenario.app.operations
    plan = start_plan(scenario, CRM)
    assert scenario.app.preview_resend(**CRM).left_out == {"elsewhere": 3}
    scenario.release()
    first_page, cursor = scenario.app.plans.items(plan, limit=2)
    second_page, last_cursor = scenario.app.plans.items(plan, after=cursor)
    assert ([item.original for item in (*first_page, *second_page)], last_cursor) == (originals, None)
    for item in (*first_page, *second_page):
        copy, original = operations.show(item.delivery), operations.show(item.original)
        assert (copy.disposition, copy.event_id, copy.max_attempts) == ("delivered", original.event_id, 3)
        assert operations.payload(copy.id) == operations.payload(original.id)
        assert any(copy.id in entry.text for entry in operations.timeline(original.id))
        assert any(original.id in entry.text for entry in operations.timeline(copy.id))
    assert scenario.app.preview_resend(**CRM).selected == 3
    assert list(scenario.app.publish("lease.paid", {"n": 1}, event_id="E-1", tenant="acme").deliveries) == originals[:1]


@pytest.mark.slow
def test_approving_halting_and_resuming_a_resend_leaves_no_dead_letters(scenario: ConsoleRig) -> None:
    publish_and_deliver(scenario, 11)
    plan, releases = start_plan(scenario, CRM), scenario.app.releases
    with pytest.raises(Conflict):
        releases.start(plan)
    publish_and_deliver(scenario, 1)
    assert scenario.app.plans.diff(plan).new == 1
    scenario.app.plans.approve(plan, reason="checked", actor="grace")
    releases.start(plan)
    releases._step(plan)
    assert states(scenario, redrive=plan) == ["waiting"] * 2
    assert releases.halt(plan, reason="wait").progress.remaining == 11
    assert scenario.work() == 0
    releases.resume(plan, reason="go")
    scenario.release()
    assert states(scenario, redrive=plan) == ["cancelled"] * 2 + ["delivered"] * 11
    assert not scenario.app.operations.dead_letters(DeadLetterFilter(state=None)).items


@pytest.mark.slow
def test_repeating_a_paused_resend_selects_none_of_its_events(scenario: ConsoleRig) -> None:
    publish_and_deliver(scenario, 6)
    plan, releases = start_plan(scenario, CRM), scenario.app.releases
    releases._step(plan)
    assert scenario.work() == 2
    releases.halt(plan, reason="too fast")
    releases._step(plan)
    assert scenario.app.plans.show(plan).delivered == 2
    preview = scenario.app.preview_resend(**CRM)
    assert (preview.selected, list(preview.left_out)) == (0, ["elsewhere"])
    releases.end(plan, reason="start again")
    assert scenario.app.preview_resend(**CRM).selected == 6


@pytest.mark.slow
def test_resending_delivered_webhooks_halts_when_the_initial_trial_batch_fails(scenario: ConsoleRig) -> None:
    publish_and_deliver(scenario, 6)
    plan = start_plan(scenario, CRM)
    scenario.release(INVALID)
    view = scenario.app.plans.show(plan)
    assert (view.state, view.failed, view.progress.remaining) == ("halted", 2, 4)
    assert len(scenario.app.operations.dead_letters(DeadLetterFilter(redrive=plan)).items) == 2


@pytest.mark.slow
def test_repeated_resend_leaves_its_dead_letters_to_a_recovery(scenario: ConsoleRig) -> None:
    publish_and_deliver(scenario, 6)
    failed_plan = start_plan(scenario, CRM)
    scenario.release(INVALID)
    scenario.app.releases.end(failed_plan, reason="the receiver was not ready")
    preview = scenario.app.preview_resend(**CRM)
    assert (preview.selected, preview.left_out) == (4, {"not_delivered": 2})
    start_plan(scenario, CRM)
    scenario.release()
    start_plan(scenario, Selection(DeadLetterFilter(redrive=failed_plan)))
    scenario.release()
    assert states(scenario) == ["delivered"] * 12


@pytest.mark.slow
def test_cancelling_a_failed_copy_allows_another_resend(scenario: ConsoleRig) -> None:
    publish_and_deliver(scenario, 1)
    start_plan(scenario, CRM)
    scenario.release(INVALID)
    scenario.app.cancel(destination="crm", dead=True, reason="resending instead")
    assert scenario.app.preview_resend(**CRM).selected == 1


def test_resend_is_refused_if_another_was_planned_since_its_preview(scenario: ConsoleRig) -> None:
    publish_and_deliver(scenario, 3)
    preview = scenario.app.preview_resend(**CRM)
    start_plan(scenario, CRM)
    with pytest.raises(Conflict):
        start_replay_or_resend(scenario.app, CRM, FAST, reason="restored", seen=preview)
    scenario.release()
    assert states(scenario) == ["delivered"] * 6


def test_database_rejects_updates_that_would_skip_or_repeat_a_webhook_being_resent(scenario: ConsoleRig) -> None:
    publish_and_deliver(scenario, 3)
    scenario.app.releases._step(start_plan(scenario, CRM))
    for change in ("'skipped', why = 'purged' WHERE state = 'to_go'", "'to_go' WHERE state = 'under_way'"):
        with pytest.raises(RedriveError, match="goes out once"):
            scenario.desk.change(f"UPDATE @redrive_item SET state = {change}")


@pytest.mark.slow
def test_backfill_sends_each_missed_event_once(scenario: ConsoleRig) -> None:
    (failed,) = scenario.publish()
    scenario.work(INVALID)
    scenario.app.correct(failed, {"only": "crm"}, reason="fixed")
    publish_and_deliver(scenario, 2)
    since = scenario.desk.now
    scenario.app.destinations.remove("crm", tenant="acme", reason="replaced")
    scenario.publish()
    scenario.publish(event_type="user.created")
    scenario.publish(tenant="other")
    new = scenario.destination("new")
    scenario.app.destinations.update(new, DestinationSettings("https://example.org/", ("lease.*",)), tenant="acme")
    publish_and_deliver(scenario, 1)
    preview = scenario.app.preview_resend(**BACKFILL)
    assert (preview.selected, preview.left_out) == (4, {"already_sent": 1, "unsubscribed": 1})
    assert scenario.app.preview_resend(**BACKFILL, since=format_iso(since)).selected == 1
    for _ in range(2):
        scenario.app.resend(
            **BACKFILL,
            reason="new endpoint",
            seen=preview,
        )
    scenario.release()
    assert states(scenario, destination=new) == ["delivered"] * 5
    assert scenario.app.preview_resend(**BACKFILL).selected == 0


@pytest.mark.slow
def test_purge_keeps_payloads_already_queued_for_resending_and_the_resend_skips_purged_ones(
    scenario: ConsoleRig,
) -> None:
    publish_and_deliver(scenario, 3)
    scenario.desk.pass_time(100 * 24 * HOUR)
    plan = start_plan(scenario, CRM)
    scenario.app.releases._step(plan)
    scenario.desk.pass_time(3 * HOUR)
    scenario.app.operations.purge(RetentionRules.parse({"delivered": "30d"}), actor="ada")
    scenario.release()
    items, _ = scenario.app.plans.items(plan)
    assert [item.why or item.state for item in items] == ["delivered", "delivered", "payload_deleted"]
    assert scenario.app.operations.payload(items[0].delivery)[1] == b'{"n":1}'


@pytest.mark.slow
def test_resend_since_includes_earlier_events_that_were_delivered_late(
    scenario: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(resend, "_SCAN_SIZE", 2, raising=False)
    (replayed,) = scenario.publish()
    scenario.work(INVALID)
    publish_and_deliver(scenario, 5)
    (backlogged,) = scenario.publish()
    scenario.desk.pass_time(HOUR)
    since = scenario.desk.now
    start_plan(scenario, Selection(deliveries=(replayed,)))
    scenario.release()
    (recent,) = publish_and_deliver(scenario, 1)
    for selection in (CRM, {"tenant": "acme"}, {}):
        assert [copy.original for copy in scenario.app.preview_resend(**selection, since=format_iso(since)).copies] == [
            replayed,
            backlogged,
            recent,
        ]


@pytest.mark.slow
@pytest.mark.parametrize("is_cancelled", [False, True])
def test_backfill_is_not_repeated_after_retention_deletes_its_delivery(
    scenario: ConsoleRig, is_cancelled: bool
) -> None:
    scenario.publish()
    scenario.work(INVALID)  # the dead letter keeps the event
    new = scenario.destination("new")
    scenario.app.releases._step(start_plan(scenario, BACKFILL))
    if is_cancelled:
        scenario.app.cancel(destination="new", tenant="acme", reason="not wanted")
    scenario.release()
    scenario.desk.pass_time(31 * 24 * HOUR)
    scenario.app.operations.purge(RetentionRules.parse({"delivered": "30d", "cancelled": "30d"}), actor="ada")
    assert states(scenario, destination=new) == []
    assert scenario.app.preview_resend(**BACKFILL).left_out == {"already_sent": 1}


@sqlite_only
@pytest.mark.parametrize(
    "fields", [{}, {"destination": " "}, {"tenant": "a", "backfill": True}, {"deliveries": ("x",), "since": "1h"}]
)
def test_resend_with_an_underspecified_filter_is_rejected(scenario: ConsoleRig, fields: dict[str, Any]) -> None:
    with pytest.raises(InvalidInput):
        scenario.app.preview_resend(**fields)


@pytest.mark.slow
def test_removing_a_destination_stops_fan_out_cancels_pending_deliveries_and_keeps_history(
    scenario: ConsoleRig,
) -> None:
    registry, crm = scenario.app.destinations, scenario.ids["crm"]
    publish_and_deliver(scenario, 1)
    scenario.publish()
    scenario.work(INVALID)
    replay = start_plan(scenario, Selection())
    scenario.publish(3)
    (running,) = scenario.desk.reserve(1)
    scenario.app.pause(destination=crm, as_is=True, reason="down")
    assert registry.preview_removal(crm) == registry.remove(crm, reason="left") == removal.RemovalImpact(crm, 2, 1, 1)
    scenario.desk.end(running, BUSY)
    scenario.release()
    assert scenario.publish() == registry.list() == list(scenario.app.list_pauses()) == []
    assert states(scenario) == ["cancelled"] * 3 + ["dead", "delivered"]
    assert scenario.app.plans.show(replay).skipped == 1
    assert scenario.app.plans.preview(Selection()).left_out == scenario.app.preview_resend(destination=crm).left_out
    assert crm not in str(scenario.app.operations.status().as_dict())
    for revive in (
        registry.enable,
        lambda destination_id: registry.update(destination_id, registry.get(destination_id).settings),
    ):
        with pytest.raises(Conflict):
            revive(crm)
    registry.remove(scenario.destination("crm"), reason="left again")
    assert len(registry.list(removed=True)) == 2
    assert len(scenario.app.audit.list(AuditFilter(action="destination.remove")).items) == 2


@pytest.mark.slow
@pytest.mark.parametrize("scenario", ["postgres"], indirect=True)
def test_round_trips_of_a_removal_do_not_grow_with_the_backlog(scenario: ConsoleRig) -> None:
    def count_round_trips(destination_id: str, backlog: int) -> int:
        scenario.publish(backlog)
        with (
            mock.patch.object(PsycopgTx, "_execute", autospec=True, side_effect=PsycopgTx._execute) as execute,
            mock.patch.object(PsycopgTx, "many", autospec=True, side_effect=PsycopgTx.many) as many,
        ):
            assert scenario.app.destinations.remove(destination_id, reason="left").waiting == backlog
        return execute.call_count + many.call_count

    small_backlog = count_round_trips(scenario.ids["crm"], 2)
    assert count_round_trips(scenario.destination("erp"), 10) <= small_backlog
    assert states(scenario) == ["cancelled"] * 12


def test_reconcile_cancels_deliveries_left_pending_when_removing_a_destination_was_interrupted(
    scenario: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    scenario.publish(5)
    monkeypatch.setattr(removal, "_BATCH", 2)
    with monkeypatch.context() as patch:
        patch.setattr(removal, "cancel_pending", lambda *_: (0, 0))
        scenario.app.destinations.remove("crm", tenant="acme", reason="left")
    assert scenario.app.destinations._reconcile() == 5
    assert states(scenario) == ["cancelled"] * 5


@pytest.mark.slow
@sqlite_only
def test_resend_and_destination_removal_enforce_roles_and_tenants(scenario: ConsoleRig, address: str) -> None:
    (original,), crm = publish_and_deliver(scenario, 1), scenario.ids["crm"]
    for role, tenant in ((Role.VIEWER, "acme"), (Role.ADMIN, "other")):
        actor = Actor("eve", role, tenants=frozenset({tenant}))
        with Client(address, scenario.token(tenant, role, [tenant])) as client:
            for backend in (client, scenario.app):
                for selection in ({"destination": crm}, {"tenant": "acme"}, {"deliveries": (original,)}):
                    with pytest.raises((Forbidden, NotFound)):
                        backend.resend(**selection, reason="no", actor=actor)
                with pytest.raises((Forbidden, NotFound)):
                    backend.destinations.remove(crm, reason="no", actor=actor)
    with Client(address, scenario.token("ada", Role.OPERATOR, ["acme"])) as client:
        preview = client.preview_resend(**CRM, since=format_iso(0))
        publish_and_deliver(scenario, 1)
        with pytest.raises(Conflict):
            client.resend(**CRM, reason="restored", seen=preview)
        plan = client.resend(original, reason="restored")
        scenario.release()
        assert [(item.original, item.state) for item in client.plans.items(plan.id)[0]] == [(original, "delivered")]
        scenario.publish()
        assert client.destinations.preview_removal("crm") == client.destinations.remove("crm", reason="left")
        assert client.destinations.get("crm~removed").removed


@pytest.mark.slow
@sqlite_only
def test_console_resends_only_previewed_deliveries_and_removes_a_destination_after_confirmation(
    scenario: ConsoleRig,
) -> None:
    publish_and_deliver(scenario, 2)
    browser, crm = scenario.browser("ada", Role.OPERATOR, ["acme"]), scenario.ids["crm"]
    page = browser.get("/resends/new", params={"destination": crm, "since": "1h"}).text
    action, inputs = re.findall(r'action="(/resends\?[^"]+)"(.*?)</form>', page, re.DOTALL)[0]
    form = dict(re.findall(r'name="([\w-]+)"[^>]* value="([^"]*)"', inputs)) | {"reason": "restored"}
    scenario.desk.pass_time(SECOND)
    publish_and_deliver(scenario, 1)
    assert browser.post(html.unescape(action), data=form | {"seen-digest": "stale"}).status_code == 409
    assert [browser.post(html.unescape(action), data=form).status_code for _ in range(2)] == [200, 200]
    scenario.release()
    assert [view.delivered for view in scenario.app.plans.list()] == [2]
    for name, status in (("wrong", 422), ("crm", 200)):
        assert browser.post(f"/destinations/{crm}/remove", data={"name": name, "reason": "left"}).status_code == status
        assert scenario.app.destinations.get(crm).removed is (status == 200)
    assert crm not in browser.get("/destinations").text


@pytest.mark.full
@pytest.mark.parametrize("code", ["paused", "blocked", "limited"])
def test_replay_reports_a_blocked_destination_and_keeps_sending_to_the_others(scenario: ConsoleRig, code: str) -> None:
    scenario.app.plans.set_approval_threshold(None, reason="test")
    healthy, gate = scenario.destination("erp"), Gate(GateKind.DESTINATION, scenario.ids["crm"])
    scenario.publish(12)
    scenario.work(INVALID)
    plan, releases = start_plan(scenario, Selection(), FAST), scenario.app.releases
    if code == "paused":
        scenario.app.pause(**scope_options(gate), reason="down")
    elif code == "limited":
        scenario.app.limits.set(gate, rate=Rate.parse("1/h"))
    releases.set_rate(plan, Rate.parse("4/s"), reason="small batches")
    for _ in range(20):
        releases._step(plan)
        scenario.work({"crm": THROTTLED if code == "blocked" else OK})
        scenario.desk.pass_time(SECOND)
    assert states(scenario, destination=healthy) == ["delivered"] * 12
    assert states(scenario, destination=gate.name).count("dead") >= 12 - 4  # at most one second's worth was queued
    (obstacle,) = releases.obstacles(plan)
    assert (obstacle.code, "crm" in obstacle.text) == (code, True)
    page = scenario.browser().get(f"/redrives/{plan}").text
    assert "crm" in re.findall(r'id="lead".*', page)[0]
    assert "finishing at" not in page
    if code == "paused":
        scenario.app.resume(**scope_options(gate), reason="up")
    elif code == "limited":
        scenario.app.limits.clear(gate)
    scenario.desk.pass_time(HOUR)
    scenario.release()
    assert scenario.app.plans.show(plan).delivered == 24


@pytest.mark.slow
def test_replay_reaches_other_destinations_behind_many_deliveries_to_a_disabled_one(
    scenario: ConsoleRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(replay_scan, "_PAGE", 2)
    monkeypatch.setattr(replay_scan, "_PAGES", 1)
    scenario.destination("bank", "zoe")
    for count, tenant in ((9, "acme"), (1, "zoe")):
        scenario.publish(count, tenant)
        scenario.work(INVALID)
    plan, releases = start_plan(scenario, Selection()), scenario.app.releases
    scenario.app.destinations.disable("crm", tenant="acme", reason="down")
    releases._step(plan)
    scenario.app.destinations._reconcile()
    for _ in range(5):
        releases._step(plan)
        scenario.work()
    assert states(scenario, tenant="zoe") == ["delivered"]
    assert [obstacle.code for obstacle in releases.obstacles(plan)] == ["disabled"]
    driver = ReplayDriver(scenario.app.ledger)
    rounds = [driver.step_all(0.0, force=True) for _ in range(2)]
    assert [result.has_progressed or result.has_more for result in rounds] == [True, False]


@sqlite_only
def test_halt_all_with_a_tenant_token_reports_a_multi_tenant_replay_it_cannot_halt(
    scenario: ConsoleRig, address: str
) -> None:
    scenario.destination("bank", "zoe")
    own_delivery, *shared = scenario.publish(2) + scenario.publish(1, "zoe")
    scenario.work(INVALID)
    plans = [start_plan(scenario, Selection(deliveries=tuple(ids))) for ids in ([own_delivery], shared)]
    for tenant, fails in (("other", False), ("acme", True)):
        env = {"REDRIVE_LEDGER": address, "REDRIVE_TOKEN": scenario.token(tenant, Role.OPERATOR, [tenant])}
        result = run("replay", "halt", "--all", "--reason", "stop", env=env)
        assert bool(result.code) is fails, result
        assert "zoe" not in result.err
    assert [scenario.app.plans.show(plan).state for plan in plans] == ["halted", "releasing"]


@pytest.mark.slow
def test_cli_resend_reaches_a_receiver_before_an_idle_worker_exits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    as_json = ("--reason", "restored", "-o", "json")
    with receiver() as server:
        settings = 'ledger = "sqlite:///ledger.db"\nenvironment = "test"\n'
        Path("redrive.toml").write_text(settings + LOCAL.format(port=server.port))
        ok("init")
        ok("destination", "add", "crm", server.url("/crm"), "--allow-http")
        for number in range(4):
            ok("publish", "order.paid", str(number), "--event-id", str(number))
        ok("worker", "--until-idle")
        ok("replay", "rules", "--approve-over", "1", *as_json)
        resend = ("resend", "--destination", "crm", "--canary", "1", "--yes", *as_json)
        assert ok("replay", "reject", run(*resend).json["id"], *as_json).json["state"] == "rejected"
        assert ok("replay", "end", run(*resend).json["id"], *as_json).json["state"] == "ended"
        plan = run(*resend).json["id"]
        assert "order.paid" in ok("show", plan).out
        assert ok("replay", "approve", plan, "--actor", "grace", *as_json).json["approver"] == "grace"
        assert [obstacle["code"] for obstacle in ok("replay", "start", plan, "-o", "json").json["obstacles"]] == [
            "no_worker"
        ]
        watch_output = run("replay", "watch", plan, "--wait", "1ms").err
        assert "redrive worker" in watch_output.splitlines()[0]
        assert "10/s" not in watch_output
        for target, key in ((plan, "id"), ("--all", "halted")):
            assert plan in ok("replay", "halt", target, *as_json).json[key]
            assert ok("replay", "resume", plan, *as_json).json["state"] == "releasing"
        assert ok("replay", "set-rate", plan, "8/s", *as_json).json["pace"] == "8/s"
        ok("worker", "--until-idle")
    assert ok("replay", "report", plan, "-o", "json").json["state"] == "done"
    assert len({headers["webhook-id"] for _, headers, _ in server.seen}) == len(server.seen) == 8
    assert len({(headers["redrive-event-id"], body) for _, headers, body in server.seen}) == 4
    assert not ok("destination", "remove", "crm", "-o", "json").json["removed"]
    assert ok("destination", "remove", "crm", "--yes", *as_json).json["removed"]
    assert "crm~removed" in ok("destination", "list", "--removed").out
    assert ok("delivery", "list", "--destination", "crm~removed").out.count("delivered") >= 8
    ok("ledger", "verify")
    ok("doctor")


def test_resend_by_event_id_sends_the_last_correction(saas: Any) -> None:
    saas.configure(policy={"max_attempts": 1})
    saas.acme.create(saas.hooks.url("/acme"))
    (delivery,) = saas.app.publish("order.paid", {"try": 0}, event_id="order-1", tenant="acme").deliveries
    saas.hooks.answers["/acme"] = 400
    for number in (1, 2):
        saas.work()
        with pytest.raises(InvalidInput, match="no events to send"):
            saas.app.resend(event_id="order-1", reason="restored")
        delivery = saas.app.correct(delivery, {"try": number}, reason="typo").id
    saas.hooks.answers.clear()
    saas.work()
    assert saas.app.resend(event_id="order-1", tenant="acme", reason="restored").selected == 1
    for _ in range(2):
        saas.work(after=5)
    assert [body for _, _, body in saas.hooks.seen] == [b'{"try":%d}' % number for number in (0, 1, 2, 2)]


@pytest.mark.parametrize("by_id", [True, False])
def test_resend_includes_a_dead_letter_that_was_closed_as_applied(saas: Any, by_id: bool) -> None:
    saas.configure(policy={"max_attempts": 1})
    saas.acme.create(saas.hooks.url("/acme"))
    applied, discarded, _ = deliveries = [saas.publish().deliveries[0] for _ in range(3)]
    saas.hooks.answers["/acme"] = 504
    saas.work()
    saas.app.cancel(applied, resolved="applied", reason="the receiver has it")
    saas.app.cancel(discarded, reason="not needed")
    saas.hooks.answers.clear()
    saas.hooks.seen.clear()
    resend_events = partial(saas.app.resend, reason="restored")
    assert resend_events(deliveries) if by_id else resend_events(tenant="acme", since="1h")
    for _ in range(2):
        saas.work(after=5)
    assert [body for _, _, body in saas.hooks.seen] == [b'{"order":1}']

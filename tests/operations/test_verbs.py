"""The verbs of the application and the client take the CLI's names, IDs and filters."""

from datetime import UTC, datetime, timedelta

import pytest
from tests.support.console_rig import BUSY, INVALID, OK
from tests.support.world import world as open_world

from redrive import Conflict, InvalidInput, NotFound
from redrive.domain.filters import FilterOptions
from redrive.domain.identity import attempt_id, from_text, to_text
from redrive.ledger.queries.criteria import PARAMETERS, DeadLetterFilter

pytestmark = [pytest.mark.slow, pytest.mark.promise("python-verbs")]


@pytest.fixture
def world(tmp_path):
    with open_world(tmp_path / "ledger.db", tmp_path, sweep=False) as opened:
        yield opened


@pytest.fixture(params=["library", "client"])
def backend(request, world):
    return world.app if request.param == "library" else world.client()


@pytest.fixture
def rig(world):
    """The ledger, with a webhook destination ``crm`` of the tenant ``globex`` and no running replay."""
    for tenant in (world.own, world.other):
        world.app.releases.end(tenant.running, reason="not needed")
    world.night.ids["crm"] = world.app.destinations.add("crm", world.settings, tenant="globex").destination_id
    return world.night


def test_pause_by_name_stops_webhooks_until_resume(rig, backend):
    rig.publish(3, "globex")
    pause = backend.pause(destination="crm", duration="2h", reason="maintenance")
    assert (pause.name, pause.until_at - pause.paused_at, pause.age) == (rig.ids["crm"], 7_200_000_000, "stop")
    assert rig.work() == 0
    with pytest.raises(Conflict):
        backend.pause(destination="crm", tenant="globex", reason="again")
    report = backend.resume(destination="crm", tenant="globex", reason="done")
    assert (report.ended, report.pause.reason, report.in_doubt.count) == ("pause", "maintenance", 0)
    assert rig.work() == 3


def test_resolving_ids_reports_those_that_are_still_pending(rig, backend):
    (dead,) = rig.publish(1, "globex")
    rig.work(INVALID)
    (pending,) = rig.publish(1, "globex")
    with pytest.raises(Conflict):
        backend.cancel([dead, pending], resolved="applied", reason="the receiver has both")
    assert not backend.operations.dead_letters(DeadLetterFilter(destination="crm", tenant="globex")).items
    assert backend.cancel([dead, pending], reason="the receiver has both").cancelled == 1


def test_pause_takes_an_unused_name_only_as_is(backend):
    for kind in ("handler", "tenant", "destination"):
        with pytest.raises(NotFound):
            backend.pause(**{kind: "future"}, reason="before the launch")
        assert backend.pause(**{kind: "future"}, as_is=True, reason="before the launch").name == "future"
        assert backend.resume(**{kind: "future"}, reason="launched").ended == "pause"


def test_resume_enables_a_disabled_destination_only_with_force(rig, backend):
    rig.app.destinations.disable("crm", tenant="globex", reason="the customer asked")
    backend.pause(destination="crm", reason="maintenance")
    assert backend.resume(destination="crm", reason="done").still_disabled
    with pytest.raises(NotFound) as caught:
        backend.resume(destination="crm", tenant="globex", reason="done")
    assert "`force`" in caught.value.hint
    assert not backend.show("crm", tenant="globex").enabled
    assert backend.resume(destination="crm", tenant="globex", force=True, reason="done").ended == "disabled"
    assert backend.show("crm", tenant="globex").enabled


def test_pause_and_resume_take_a_delivery_or_a_replay(world, backend):
    own = world.own
    assert backend.pause(own.waiting, reason="checking").hold == backend.show(own.held).hold
    assert backend.resume(own.waiting, reason="checked").ended == "hold"
    assert backend.show(own.waiting).hold != backend.show(own.held).hold
    assert backend.pause(own.running, reason="checking").state == "halted"
    assert backend.cancel(own.running, reason="not needed").replay.state == "ended"


def test_cancel_takes_ids_of_any_state_and_filters(rig, backend):
    dead = rig.publish(3, "globex")
    rig.work(BUSY)
    waiting = rig.publish(4, "globex")
    assert backend.cancel(dead[0], reason="test data").cancelled == 1
    assert backend.cancel(waiting[0], reason="test data").cancelled == 1
    report = backend.cancel([waiting[1], dead[1]], reason="test data")
    assert (report.cancelled, report.skipped) == (2, {})
    assert backend.cancel(destination="crm", until=datetime(2020, 1, 1, tzinfo=UTC), reason="old").cancelled == 0
    assert backend.cancel(destination="crm", state="waiting", reason="test data").cancelled == 2
    assert backend.cancel(destination="crm", dead=True, status=404, reason="test data").cancelled == 0
    assert backend.cancel(destination="crm", dead=True, reason="test data").cancelled == 1
    assert {backend.show(delivery).disposition for delivery in waiting} == {"cancelled"}
    assert not rig.app.operations.dead_letters(DeadLetterFilter(tenant="globex")).items


def test_recover_takes_a_failure_group_or_delivery_ids(rig, backend):
    first, *_ = rig.publish(3, "globex")
    rig.work(BUSY)
    rig.tested("crm", "ada")
    (group,) = backend.failures.list(tenant="globex").groups
    assert backend.recover([first], rate="5/s", reason="fixed").replay.selected == 1
    assert backend.recover(group.id, reason="fixed").replay.selected == 2


def test_resend_starts_a_replay_of_delivered_events(rig, backend):
    with pytest.raises(InvalidInput, match="no events to send"):
        backend.resend(destination="crm", reason="restored")
    first, _ = rig.publish(2, "globex")
    rig.work(OK)
    replay = backend.resend(first, canary=0, reason="restored")
    assert (replay.selected, replay.state) == (1, "releasing")
    backend.cancel(replay.id, reason="too few")
    assert backend.resend(destination="crm", since=timedelta(days=3000), reason="restored").selected == 2


def test_correct_returns_the_new_delivery(rig, backend):
    (dead,) = rig.publish(1, "globex")
    rig.work(BUSY)
    new = backend.correct(dead, {"total": 5}, allow_in_doubt=True, reason="wrong total")
    assert (new.disposition, rig.app.operations.payload(new.id)[1]) == ("waiting", b'{"total":5}')


def test_show_takes_every_kind_of_id(world, backend):
    own = world.own
    world.add_sweep()
    for subject in (own.dead, own.batch, own.planned, own.failure, world.sweep):
        assert backend.show(subject).id == subject
    assert backend.show(own.destination_name, tenant=own.name).destination_id == own.destination
    assert backend.show(own.event) == backend.history.event(own.event)
    assert backend.show(to_text("att", attempt_id(from_text("dlv", own.dead), 1))).id == own.dead


def test_mistakes_change_nothing_and_name_the_keyword(world):
    app, own = world.app, world.own
    before = world.snapshot(own)
    for verb, arguments, keywords, param in [
        (app.cancel, [], {}, None),
        (app.cancel, [], {"dead": True}, None),
        (app.cancel, [None], {"tenant": own.name}, "deliveries"),
        (app.cancel, [own.waiting], {"tenant": None}, "tenant"),
        (app.cancel, [], {"handler": "webhook", "tenant": None}, "tenant"),
        (app.cancel, [], {"tenant": own.name, "handler": None}, "handler"),
        (app.cancel, [], {"tenant": own.name, "event_type": None}, "event_type"),
        (app.resend, [], {"event_type": "order.paid", "tenant": None}, "tenant"),
        (app.resend, [], {"tenant": own.name, "event_id": None}, "event_id"),
        (app.resend, [], {"destination": own.destination, "event_id": None}, "event_id"),
        (app.cancel, [], {"tenant": own.name, "state": []}, "state"),
        (app.pause, [own.waiting], {"tenant": None}, "tenant"),
        (app.cancel, [[]], {"tenant": own.name}, "deliveries"),
        (app.cancel, [], {"tenant": own.name, "handler": ""}, "handler"),
        (app.cancel, [], {"tenant": own.name, "since": 3600}, "since"),
        (app.cancel, [], {"tenant": own.name, "category": "typo"}, "category"),
        (app.cancel, [own.waiting], {"handler": "webhook"}, "handler"),
        (app.cancel, [own.failure], {}, "id"),
        (app.pause, [None], {"tenant": own.name}, "subject"),
        (app.pause, [own.waiting], {"duration": "1h"}, "duration"),
        (app.pause, [], {"handler": "webhook", "tenant": own.name}, "gate"),
        (app.pause, [], {"handler": "webhok"}, "handler"),
        (app.recover, [own.dead], {"resume": True}, "resume"),
    ]:
        with pytest.raises((InvalidInput, NotFound)) as caught:
            verb(*arguments, **keywords, reason="testing")
        assert caught.value.param == param, (verb, arguments, keywords)
        assert "--" not in f"{caught.value} {caught.value.hint}"
    with pytest.raises(TypeError, match="eror"):
        app.cancel(tenant=own.name, eror="KeyError", reason="testing")
    assert world.snapshot(own) == before


def test_every_filter_of_the_cli_has_a_typed_keyword():
    assert FilterOptions.__annotations__.keys() == {row.name for row in PARAMETERS}


def test_recover_says_why_deliveries_were_left_out(rig, backend):
    rig.publish(3, "globex")
    rig.work(BUSY)
    backend.pause(destination="crm", reason="incident")
    report = backend.recover(destination="crm", reason="fixed")
    assert (report.replay, report.left_out, report.left_out_reasons) == (None, 3, {"paused": 3})


def test_verbs_take_a_task_as_the_handler(world, backend):
    task = world.app.task(name="shop.export")(lambda: None)
    task.enqueue()
    assert backend.pause(handler=task, reason="incident").name == task.name
    assert backend.recover(handler=task, reason="fixed").replay is None
    assert backend.resume(handler=task, reason="fixed").ended == "pause"
    assert backend.cancel(handler=task, reason="not needed").cancelled == 1

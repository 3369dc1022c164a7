"""A sensitive event's payload is erased once none of its deliveries can be sent."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from tests.support.cli_rig import receiver
from tests.support.copies import copy_of
from tests.support.fleet_support import execute
from tests.support.policies import full_policy
from tests.support.sensitive_rig import SECRET_KEYS, count_stored
from tests.support.sensitive_rig import rig as rig
from tests.support.waiting import DEADLINE_S, until

from redrive import AddressPolicy, Conflict, DestinationSettings, Redrive
from redrive.ledger.lifecycle import event_copies
from redrive.ledger.maintenance import sensitive
from redrive.operations.replays.preview import Selection
from redrive.types import RetentionRules

pytestmark = [pytest.mark.slow, pytest.mark.promise("sensitive-erased")]
on_postgres = pytest.mark.parametrize("url", ["postgres"], indirect=True)
BODY = b'{"token":"secret"}'


@pytest.fixture
def hooks(rig):
    with receiver() as hooks:
        rig.app.address_policy = AddressPolicy.build(["127.0.0.0/8"], [hooks.port], allow_http=True)
        rig.app.endpoint_address_policy = rig.app.address_policy
        yield hooks


def add_destination(rig, hooks, name):
    settings = DestinationSettings(hooks.url(f"/{name}"), allow_http=True, policy=full_policy(max_attempts=1))
    rig.app.destinations.add(name, settings)


def publish(rig):
    return rig.app.publish("user.reset", {"token": "secret"}, event_id="reset-1", sensitive=True)


def deliveries(rig, state):
    return [view.id for view in rig.app.operations.search().items if view.disposition == state]


def erase(rig):
    return sensitive.erase_due(rig.app.ledger, threading.Event())


def deliver_without_erasing(rig, monkeypatch):
    publish(rig)
    with monkeypatch.context() as patch:
        patch.setattr(sensitive, "erase_page", lambda tx, now: False)
        rig.run()
    assert rig.stored() == {"events": 1}


@pytest.mark.parametrize(
    "ending", ["replay", *(pytest.param(name, marks=pytest.mark.full) for name in ("discard", "correct"))]
)
def test_event_is_erased_when_its_last_dead_letter_is_resolved(rig, hooks, ending):
    for name in ("up", "down"):
        add_destination(rig, hooks, name)
    hooks.answers["/down"] = 400
    publish(rig)
    rig.run()
    rig.run(7200)
    assert rig.stored() == {"events": 1}
    (dead,), hooks.answers["/down"] = deliveries(rig, "dead"), 200
    if ending == "replay":
        rig.app.plans.create(Selection(deliveries=(dead,)), reason="fixed", start=True)
    elif ending == "discard":
        rig.app.cancel(dead, reason="obsolete")
    else:
        rig.app.correct(dead, {"token": "secret"}, reason="typo")
    rig.run(60)
    assert [body for _, _, body in hooks.seen] == [BODY] * (2 if ending == "discard" else 3)
    assert rig.stored() == {}
    assert not execute(rig.url, "SELECT 1 FROM {s}event WHERE length(payload) > 0 AND event_type = 'user.reset'")


def test_event_without_deliveries_is_erased(rig):
    publish(rig)
    rig.run()
    assert rig.stored() == {}


@pytest.mark.full
def test_cancelled_event_is_erased_and_still_deduplicated_and_purged(rig, hooks):
    add_destination(rig, hooks, "crm")
    publish(rig)
    rig.app.cancel(deliveries(rig, "waiting")[0], reason="unwanted")
    rig.run()
    publish(rig)
    assert (rig.stored(), deliveries(rig, "waiting")) == ({}, [])
    rig.run(7200)
    rig.app.operations.purge(RetentionRules.parse({"cancelled": "1h"}), actor="ada")
    assert execute(rig.url, "SELECT count(purged_at) FROM {s}event") == [(1,)]
    assert rig.stored() == {}


def test_resend_and_backfill_leave_out_an_erased_event_with_the_reason(rig, hooks):
    add_destination(rig, hooks, "crm")
    publish(rig)
    rig.run()
    add_destination(rig, hooks, "new")
    for selection in ({"destination": "crm"}, {"destination": "new", "backfill": True}):
        preview = rig.app.preview_resend(**selection)
        assert (preview.selected, preview.left_out) == (0, {"payload_deleted": 1})


@pytest.mark.full
def test_planned_backfill_skips_an_event_that_is_erased_first(rig, hooks, monkeypatch):
    add_destination(rig, hooks, "crm")
    deliver_without_erasing(rig, monkeypatch)
    add_destination(rig, hooks, "new")
    rig.app.resend(destination="new", backfill=True, reason="new endpoint")
    assert erase(rig)
    rig.run(60)
    assert execute(rig.url, "SELECT state, why FROM {s}redrive_item") == [("skipped", "payload_deleted")]
    assert len(hooks.seen) == 1


@pytest.mark.full
def test_customer_cannot_resend_an_erased_event(rig, hooks):
    endpoints = rig.app.endpoints("default")
    endpoints.create(hooks.url("/customer"))
    publish(rig)
    rig.run()
    with pytest.raises(Conflict, match="payload has been erased"):
        endpoints.resend(deliveries(rig, "delivered")[0])


def wait_for_lock(rig):
    query = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
    until(lambda: execute(rig.url, query))


@on_postgres
@pytest.mark.parametrize("kind", ["resend", "backfill"])
def test_erasure_waits_for_an_uncommitted_copy_and_leaves_it_the_payload(rig, hooks, monkeypatch, kind):
    endpoints = rig.app.endpoints("default")
    endpoints.create(hooks.url("/customer"))
    deliver_without_erasing(rig, monkeypatch)
    insert, erasures = event_copies.insert, []

    def insert_during_erasure(*arguments):
        erasures.append(pool.submit(erase, rig))
        wait_for_lock(rig)
        return insert(*arguments)

    monkeypatch.setattr(event_copies, "insert", insert_during_erasure)
    with ThreadPoolExecutor(1) as pool:
        if kind == "resend":
            endpoints.resend(deliveries(rig, "delivered")[0])
        else:
            add_destination(rig, hooks, "new")
            rig.app.resend(destination="new", backfill=True, reason="new endpoint")
            rig.app.releases._step(execute(rig.url, "SELECT redrive_id FROM {s}redrive")[0][0])
        assert erasures[0].result(DEADLINE_S)
    assert rig.stored() == {"events": 1}
    rig.run(60)
    assert [body for _, _, body in hooks.seen] == [BODY, BODY]
    assert rig.stored() == {}


@on_postgres
def test_resend_waits_for_an_uncommitted_erasure_and_is_refused(rig, hooks, monkeypatch):
    endpoints = rig.app.endpoints("default")
    endpoints.create(hooks.url("/customer"))
    deliver_without_erasing(rig, monkeypatch)
    (delivery,) = deliveries(rig, "delivered")

    def erase_during_resend(tx, now):
        sensitive.erase_page(tx, now)
        resend = pool.submit(endpoints.resend, delivery)
        wait_for_lock(rig)
        return resend

    with ThreadPoolExecutor(1) as pool, pytest.raises(Conflict, match="payload has been erased"):
        rig.app.ledger.transact_sync(erase_during_resend, "maintenance").result(DEADLINE_S)
    assert rig.stored() == {}


@pytest.mark.full
def test_adopted_copy_has_no_sensitive_event(rig, hooks, url, request):
    add_destination(rig, hooks, "down")
    hooks.answers["/down"] = 400
    publish(rig)
    rig.run()
    rig.app.publish("user.reset", {}, event_id="pending", sensitive=True)
    assert rig.stored() == {"events": 2}
    with (
        copy_of(url, request) as copy_url,
        Redrive(copy_url, environment="staging", clock=rig.clock, secret_keys=SECRET_KEYS) as staging,
    ):
        staging.adopt_ledger("development", reason="refresh")
        assert count_stored(copy_url) == {}
        assert staging.operations.verify().problems == ()

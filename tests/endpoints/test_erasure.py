"""Erasing one event's payload."""

from functools import partial

import pytest
from tests.support.endpoints_rig import CUSTOMER, concurrently

from redrive import UNIQUE, Conflict, DestinationSettings, NotFound
from redrive.ledger.tables.retention import RetentionRules
from redrive.operations.replays.preview import Selection

STORED_PAYLOAD = {"sqlite": "SELECT payload FROM event", "postgres": "SELECT payload FROM redrive.event"}
pytestmark = pytest.mark.promise("payload-erasure")
on_sqlite_by_default = pytest.mark.full_except("sqlite")
PERSONAL = {"email": "person@example.com"}


def publish(saas, event_id="personal"):
    return saas.app.publish("order.paid", PERSONAL, event_id=event_id, tenant="acme")


def purge(saas, after, **rules):
    saas.clock.advance(after)
    counts = saas.app.operations.purge(RetentionRules.parse(rules), actor="operator")
    assert not saas.app.operations.verify().problems
    return counts


@pytest.mark.slow
def test_erasure_deletes_the_bytes_and_nothing_more_is_sent(saas):
    saas.configure(overrides={"400": "permanent"})
    saas.hooks.answers.update({"/delivered": 200, "/retrying": 500, "/dead": 400, "/held": 200})
    endpoints = [saas.acme.create(saas.hooks.url(path)) for path in saas.hooks.answers]
    saas.acme.disable(endpoints[-1])
    event = publish(saas)
    saas.work()
    dead_id = saas.acme.deliveries(endpoints[2]).items[0].id
    selection = Selection(deliveries=(dead_id,))
    replay = saas.app.plans.create(selection, reason="fixed", start=True, attended=True)
    with pytest.raises(NotFound):
        saas.zenith.erase_payload(event.event_id)
    for event_id in ("personal", event.event_id):
        saas.acme.erase_payload(event_id, actor=CUSTOMER)
    saas.acme.enable(endpoints[-1])
    saas.app.releases._step(replay.id)
    for endpoint in endpoints:
        assert saas.acme.recover(endpoint, since="1h").replayed == 0
    for delivery_id in event.deliveries:
        assert saas.acme.payload(delivery_id) is None
        with pytest.raises(Conflict):
            saas.app.operations.payload(delivery_id)
        with pytest.raises(Conflict):
            saas.acme.resend(delivery_id)
    assert sorted(publish(saas).deliveries) == sorted(event.deliveries)
    saas.work(after="1h")
    statuses = [saas.acme.deliveries(endpoint).items[0].status for endpoint in endpoints]
    assert (statuses, len(saas.hooks.seen)) == (["succeeded", "cancelled", "failed", "cancelled"], 3)
    ((stored_payload,),) = saas.app.ledger.read_sync(lambda tx: tx.rows(STORED_PAYLOAD[tx.dialect]))
    assert not stored_payload
    assert (len(saas.audited("event.payload_erased")), saas.app.operations.dead_letters().items) == (1, [])


@pytest.mark.slow
@pytest.mark.parametrize("corrections", [1, 2])
def test_erasure_deletes_and_cancels_the_corrections(saas, corrections):
    saas.configure(overrides={"400": "permanent"})
    saas.hooks.answers["/acme"] = 400
    saas.acme.create(saas.hooks.url("/acme"))
    delivery_ids = list(publish(saas).deliveries)
    for number in range(corrections):
        saas.work()
        delivery_ids.append(saas.app.correct(delivery_ids[-1], {**PERSONAL, "fix": number}, reason="fixed").id)
    saas.acme.erase_payload("personal", actor=CUSTOMER)
    saas.work()
    assert saas.received() == delivery_ids[:-1]
    assert not any(saas.acme.payload(delivery_id) for delivery_id in delivery_ids)


@pytest.mark.slow
def test_customer_erases_another_destinations_correction_only_after_its_delivery(saas):
    saas.hooks.answers.update({"/acme": 200, "/crm": 400})
    saas.acme.create(saas.hooks.url("/acme"))
    saas.app.destinations.add("crm", DestinationSettings(saas.hooks.url("/crm"), allow_http=True), tenant="acme")
    publish(saas)
    saas.work()
    (dead_letter,) = saas.app.operations.dead_letters().items
    correction = saas.app.correct(dead_letter.delivery, {**PERSONAL, "fix": 1}, reason="fixed")
    with pytest.raises(Conflict):
        saas.acme.erase_payload("personal", actor=CUSTOMER)
    saas.hooks.answers["/crm"] = 200
    saas.work()
    saas.acme.erase_payload("personal", actor=CUSTOMER)
    with pytest.raises(Conflict):
        saas.app.operations.payload(correction.id)


@pytest.mark.slow
@on_sqlite_by_default
@pytest.mark.parametrize(("response", "status"), [(200, "succeeded"), (500, "cancelled")])
def test_attempt_that_runs_during_the_erasure_is_the_last(saas, response, status):
    saas.acme.create(saas.hooks.url("/acme"))
    (delivery_id,) = publish(saas).deliveries
    saas.hooks.answers["/acme"] = response
    saas.hooks.act = lambda headers, body: saas.acme.erase_payload("personal") or {}
    saas.work()
    saas.work(after="1h")
    assert (saas.acme.delivery(delivery_id).status, saas.received()) == (status, [delivery_id])


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.full_except("postgres")
def test_resend_that_races_with_the_erasure_is_refused_or_cancelled(saas):
    saas.acme.create(saas.hooks.url("/acme"))
    events = [publish(saas, number) for number in range(10)]
    saas.work()
    for event in events:
        resend = partial(saas.acme.resend, event.deliveries[0])
        erased, *resent = concurrently(partial(saas.acme.erase_payload, event.event_id), resend, resend)
        assert erased is None
        assert all(type(copy) is Conflict or saas.acme.delivery(copy.id).status == "cancelled" for copy in resent)
    saas.work()
    assert len(saas.received()) == 10


@pytest.mark.slow
@on_sqlite_by_default
def test_only_staff_can_erase_an_event_that_a_staff_destination_needs(saas):
    saas.app.destinations.add("crm", DestinationSettings(saas.hooks.url("/crm"), allow_http=True), tenant="acme")
    publish(saas, "internal")
    saas.acme.create(saas.hooks.url("/acme"))
    publish(saas)
    for event_id, error in (("internal", NotFound), ("personal", Conflict), ("unknown", NotFound)):
        with pytest.raises(error):
            saas.acme.erase_payload(event_id, actor=CUSTOMER)
    saas.acme.erase_payload("personal")
    saas.work()
    assert [path for path, *_ in saas.hooks.seen] == ["/crm"]


@pytest.mark.slow
def test_retention_keeps_an_erased_event_until_its_last_delivery_is_deleted(saas):
    saas.acme.create(saas.hooks.url("/delivered"))
    saas.publish()
    saas.acme.disable(saas.acme.create(saas.hooks.url("/cancelled"), event_types=["order.paid"]))
    events = [publish(saas), publish(saas, UNIQUE)]
    saas.publish("order.refunded")
    saas.work()
    for event in events:
        saas.acme.erase_payload(event.event_id)
    assert purge(saas, "2d", delivered="1d", identity="1d").delivered == 4
    purge(saas, "2d", delivered="1d", identity="1d")
    publish(saas)
    saas.work()
    assert (len(saas.received()), saas.app.operations._event_payload("acme", "personal")[1]) == (4, b"")
    assert purge(saas, "1d", cancelled="1d", identity="1d").cancelled == 2
    assert saas.app.operations._event_payload("acme", "personal") is None


@pytest.mark.slow
@pytest.mark.full_except("finished", "sqlite")
@pytest.mark.parametrize("is_in_flight", [False, True], ids=["finished", "in_flight"])
def test_erasure_clears_the_responses_that_may_quote_the_payload(saas, is_in_flight):
    saas.acme.create(saas.hooks.url("/acme"))
    saas.hooks.answers["/acme"], saas.hooks.bodies["/acme"] = 422, b"unknown person Ada Lovelace"
    (erased_id,), (other_id,) = publish(saas).deliveries, publish(saas, "other").deliveries

    def erase_during_request(headers, body):
        if is_in_flight and headers["webhook-id"] == erased_id:
            saas.acme.erase_payload("personal")
        return {}

    saas.hooks.act = erase_during_request
    saas.work()
    if not is_in_flight:
        saas.acme.erase_payload("personal", actor=CUSTOMER)
    (erased,), (other,) = saas.app.operations.attempts(erased_id), saas.app.operations.attempts(other_id)
    assert (erased.status, erased.excerpt) == (422, None)
    assert "Lovelace" in other.excerpt

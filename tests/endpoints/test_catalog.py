"""Once an event catalog exists, customers' endpoints get only the types that it lists."""

import asyncio
from pathlib import Path

import psycopg
import pytest
from tests.support.cli_rig import ok
from tests.support.endpoints_rig import CUSTOMER, add_internal

from redrive import Conflict, DestinationSettings, Event, InvalidInput

pytestmark = [pytest.mark.slow, pytest.mark.promise("endpoint-catalog")]

CATALOG = {"order.paid": {"description": "Paid \u2713 \\u0000", "example": {"fraud.suspected": "\0"}}}
each_publisher = pytest.mark.parametrize("publisher", ["own catalog", "stored catalog"])


def received_types(saas, path):
    return sorted(headers["redrive-event-type"] for seen_path, headers, _ in saas.hooks.seen if seen_path == path)


def use_catalog(saas, publisher):
    saas.configure(event_types=CATALOG)
    if publisher == "stored catalog":
        saas.work()
        saas.app.endpoint_template = None


@each_publisher
def test_only_endpoints_miss_an_unlisted_type(saas, publisher):
    everything = saas.acme.create(saas.hooks.url("/everything"))
    saas.acme.create(saas.hooks.url("/pattern"), event_types=["order.*", "fraud.suspected"])
    saas.app.destinations.add("staff", DestinationSettings(saas.hooks.url("/staff"), allow_http=True), tenant="acme")
    saas.publish("order.flagged")  # fills the cache of recipients
    saas.work()
    saas.hooks.seen.clear()
    use_catalog(saas, publisher)

    assert len(saas.publish("order.paid").deliveries) == 3
    assert len(saas.publish("order.flagged").deliveries) == 1
    assert len(saas.publish("fraud.suspected", sequence="order-1").deliveries) == 1
    assert not saas.publish("fraud.suspected", destination=everything.id).deliveries
    saas.work()

    assert received_types(saas, "/everything") == received_types(saas, "/pattern") == ["order.paid"]
    assert received_types(saas, "/staff") == ["fraud.suspected", "order.flagged", "order.paid"]
    assert not saas.app.preview_resend(destination=everything.id, backfill=True).copies


@pytest.mark.parametrize("saas", ["postgres"], indirect=True)
def test_sql_follows_the_catalog_that_init_stores(saas, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    saas.acme.create(saas.hooks.url("/acme"))
    statement = "SELECT cardinality(deliveries) FROM redrive.publish(%s, '{}', %s, 'acme')"
    with psycopg.connect(saas.url, autocommit=True) as connection:
        for listed, counts in ((["order.paid"], [1, 0]), (["order.paid", "order.sent"], [1, 1]), ([], [1, 1])):
            Path("redrive.toml").write_text(f"endpoint_template.event_types = {listed}")
            ok("init", "--ledger", saas.url, "--environment", "development")
            keys = {name: f'"{name} {len(listed)}"' for name in ("order.paid", "order.sent")}
            assert [connection.execute(statement, item).fetchone()[0] for item in keys.items()] == counts


@each_publisher
def test_publish_warns_if_the_catalog_removes_every_recipient(saas, publisher):
    endpoint = saas.acme.create(saas.hooks.url("/acme"), event_types=["order.*"])
    use_catalog(saas, publisher)
    saas.acme.remove(saas.acme.create(saas.hooks.url("/removed")))

    for options in ({}, {"sequence": "order-1"}, {"destination": endpoint.id}):
        assert "order.piad was not sent, because the event catalog" in saas.publish("order.piad", **options).warning
    audiences = [("order.paid", "acme"), ("order.piad", "acme"), ("order.piad", "zenith"), ("user.added", "acme")]
    results = saas.app.publish_many([Event(name, {}, tenant=tenant) for name, tenant in audiences])
    assert [bool(result.warning) for result in results] == [False, True, False, False]


@each_publisher
def test_job_may_not_make_a_listed_type_private(saas, publisher):
    add_internal(saas)
    saas.acme.create(saas.hooks.url("/acme"))
    use_catalog(saas, publisher)

    async def publish_together():
        calls = [saas.app.publish_async(name, {}, tenant="acme", destination="jobs") for name in names]
        return await asyncio.gather(*calls, return_exceptions=True)

    names = ["mail.sent", "order.paid", "mail.sent"] * 3
    assert [isinstance(result, InvalidInput) for result in asyncio.run(publish_together())] == [False, True, False] * 3
    assert saas.publish("order.paid").deliveries
    assert saas.publish("order.paid", destination="jobs").deliveries  # customers get the type, so it stays public


@pytest.mark.parametrize("history", ["released", "subscribed", "private"])
def test_job_may_have_a_listed_type_that_it_does_not_make_private(saas, history):
    add_internal(saas, event_types=("order.paid" if history == "subscribed" else "jobs.**",))
    if history == "released":
        saas.app.destinations.release_type("order.paid", reason="for both")
    elif history == "private":
        saas.publish("order.paid", destination="jobs")
    saas.configure(event_types=CATALOG)
    assert saas.publish("order.paid", destination="jobs").deliveries


@pytest.mark.parametrize("saas", ["postgres"], indirect=True)
def test_sql_warns_of_an_unlisted_type_and_refuses_a_job_of_a_listed_one(saas):
    add_internal(saas)
    saas.acme.create(saas.hooks.url("/acme"))
    use_catalog(saas, "stored catalog")
    statement = "SELECT redrive.warning(event_id) FROM redrive.publish(%s, '{}', '0', %s, destination => %s)"
    with psycopg.connect(saas.url, autocommit=True) as connection:
        notices = []
        connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        with pytest.raises(psycopg.errors.InvalidParameterValue, match="event catalog"):
            connection.execute(statement, ("order.paid", "acme", "jobs"))
        assert connection.execute(statement, ("order.piad", "zenith", None)).fetchone() == (None,)
        (warning,) = connection.execute(statement, ("order.piad", "acme", None)).fetchone()
    assert warning == saas.publish("order.piad").warning
    assert notices == ["redrive: " + warning.partition(";")[0]]


def test_earlier_events_of_an_unlisted_type_are_not_sent_again(saas):
    endpoint = saas.acme.create(saas.hooks.url("/acme"), event_types=["fraud.*"])
    saas.configure(policy={"max_attempts": 1})
    (delivered,) = saas.publish("fraud.suspected").deliveries
    saas.work()
    saas.hooks.answers["/acme"] = 500
    (failed,) = saas.publish("fraud.scored").deliveries
    saas.work()
    saas.configure(event_types=CATALOG)
    saas.work()

    for delivery in (delivered, failed):
        with pytest.raises(Conflict):
            saas.acme.resend(delivery, actor=CUSTOMER)
    with pytest.raises(Conflict):
        saas.acme.send_example(endpoint, actor=CUSTOMER)
    assert not saas.acme.recover(endpoint, since="1h", actor=CUSTOMER).replayed
    saas.acme.resume(endpoint, actor=CUSTOMER)
    saas.app.recover(destination=endpoint.id, reason="fixed")
    assert not saas.app.preview_resend(destination=endpoint.id).copies
    saas.work(after="1h")

    assert saas.acme.delivery(failed).status == "failed"
    assert len(saas.received()) == 2


def test_new_type_waits_for_a_worker_whose_catalog_lists_it(saas):
    saas.configure(event_types=["order.paid"])
    saas.acme.create(saas.hooks.url("/acme"))
    with saas.application(endpoint_template={"event_types": ["order.paid", "order.sent"]}) as newer:
        newer.publish("order.sent", {}, tenant="acme")
        saas.work()
        assert not saas.received()
        saas.clock.advance("10m")
        newer.run(burst=True)
    assert received_types(saas, "/acme") == ["order.sent"]

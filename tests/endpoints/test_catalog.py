"""Once an event catalog exists, customers' endpoints get only the types that it lists."""

from pathlib import Path

import psycopg
import pytest
from tests.support.cli_rig import ok
from tests.support.endpoints_rig import CUSTOMER

from redrive import Conflict, DestinationSettings

pytestmark = [pytest.mark.slow, pytest.mark.promise("endpoint-catalog")]

CATALOG = {"order.paid": {"description": "Paid \u2713 \\u0000", "example": {"fraud.suspected": "\0"}}}


def received_types(saas, path):
    return sorted(headers["redrive-event-type"] for seen_path, headers, _ in saas.hooks.seen if seen_path == path)


@pytest.mark.parametrize("publisher", ["own catalog", "stored catalog"])
def test_only_endpoints_miss_an_unlisted_type(saas, publisher):
    everything = saas.acme.create(saas.hooks.url("/everything"))
    saas.acme.create(saas.hooks.url("/pattern"), event_types=["order.*", "fraud.suspected"])
    saas.app.destinations.add("staff", DestinationSettings(saas.hooks.url("/staff"), allow_http=True), tenant="acme")
    saas.publish("order.flagged")  # fills the cache of recipients
    saas.work()
    saas.hooks.seen.clear()
    saas.configure(event_types=CATALOG)
    if publisher == "stored catalog":
        saas.work()
        saas.app.endpoint_template = None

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

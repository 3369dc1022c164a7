"""Channels, by which an endpoint restricts itself to some of its tenant's events."""

import json
from contextlib import closing
from dataclasses import replace

import psycopg
import pytest
from tests.support.cli_rig import ok
from tests.support.endpoints_rig import CUSTOMER
from tests.support.portal_rig import Visitor, errors

from redrive import Conflict, DestinationSettings, Event, InvalidInput
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role

pytestmark = [pytest.mark.slow, pytest.mark.promise("channels")]

on_sqlite = pytest.mark.parametrize("saas", ["sqlite"], indirect=True)
on_postgres = pytest.mark.parametrize("saas", ["postgres"], indirect=True)
INVALID = [[""], ["a b"], [1], [None], [["a"]], {"a": 1}, [f"c{number}" for number in range(11)]]


@pytest.fixture
def endpoints(saas):
    """The IDs of acme's endpoints, by their channels. Another tenant has an endpoint for the same channels."""
    saas.zenith.create(saas.hooks.url("/zenith"), channels=["a", "b"])
    return {names: saas.acme.create(saas.hooks.url(f"/{names}"), channels=list(names)).id for names in ("", "a", "bc")}


def recipients(saas, endpoints, deliveries):
    names = {endpoint_id: name for name, endpoint_id in endpoints.items()}
    return sorted(names[saas.app.operations.show(delivery_id).destination] for delivery_id in deliveries)


def test_event_reaches_the_unrestricted_endpoints_and_those_that_share_a_channel(saas, endpoints):
    expected = {(): [""], ("a",): ["", "a"], ("c", "a"): ["", "a", "bc"], ("A", "bc"): [""]}
    publications = saas.app.publish_many(Event("task.done", {}, tenant="acme", channels=names) for names in expected)
    assert [recipients(saas, endpoints, event.deliveries) for event in publications] == list(expected.values())
    assert recipients(saas, endpoints, saas.publish(destination=endpoints["a"]).deliveries) == ["a"]
    saas.acme.update(endpoints["a"], event_types=["invoice.*"], actor=CUSTOMER)
    assert saas.acme.get(endpoints["a"]).channels == ("a",)
    saas.acme.update(endpoints["bc"], channels=[], actor=CUSTOMER)
    assert recipients(saas, endpoints, saas.publish(channels="a").deliveries) == ["", "bc"]


def test_channels_are_part_of_an_events_identity_in_any_order(saas):
    def publish(channels):
        return saas.app.publish("task.done", {}, event_id=1, channels=channels)

    assert [publish(channels).created for channels in (["a", "B"], ["B", "a", "a"])] == [True, False]
    for channels in ([], ["a"]):
        with pytest.raises(Conflict):
            publish(channels)


def test_backfill_follows_the_current_channels_until_it_sends(saas):
    in_a, in_b, _ = (saas.publish(channels=names).event_id for names in (["a"], ["b", "c"], []))
    endpoint = saas.acme.create(saas.hooks.url("/acme"), channels=["a", "b"])
    backfill = {"destination": endpoint.id, "backfill": True}
    preview = saas.app.preview_resend(**backfill)
    assert ({copy.event for copy in preview.copies}, preview.left_out) == ({in_a, in_b}, {"unsubscribed": 1})
    saas.app.resend(
        **backfill,
        reason="new project",
    )
    saas.acme.update(endpoint, channels=["c"])
    for _ in range(3):
        saas.work(after=30)
    assert [headers["redrive-event-id"] for _, headers, _ in saas.hooks.seen] == [in_b]


@on_postgres
def test_sql_takes_channels_and_rejects_the_same_values_as_python(saas, endpoints):
    event = {"event_type": "task.done", "payload": {}, "event_id": 2, "tenant": "acme"}
    with psycopg.connect(saas.url, autocommit=True) as conn:

        def publish_many(channels):
            items = json.dumps([event | {"channels": channels}])
            return conn.execute("SELECT deliveries FROM redrive.publish_many(%s)", [items]).fetchone()[0]

        query = "SELECT deliveries FROM redrive.publish('task.done', '{}', '1', 'acme', channels => '{a}')"
        assert recipients(saas, endpoints, *conn.execute(query).fetchone()) == ["", "a"]
        assert recipients(saas, endpoints, publish_many(["c", "Z", "c"])) == ["", "bc"]
        assert not saas.app.publish(**event, channels=["Z", "c"]).created
        for channels in INVALID:
            with pytest.raises(psycopg.errors.InvalidParameterValue):
                publish_many(channels)
            with pytest.raises(InvalidInput):
                saas.app.publish(**event, channels=channels)


@on_sqlite
def test_client_and_cli_pass_channels(saas, endpoints):
    options = ("--tenant", "acme", "--ledger", saas.url, "-o", "json")
    deliveries = ok("publish", "task.done", "--unique", "--channel", "a", *options).json["deliveries"]
    assert recipients(saas, endpoints, deliveries) == ["", "a"]
    added = ok("destination", "add", "crm", "https://crm.example/", "--channel", "a", "--channel", "b", *options)
    assert added.json["channels"] == ["a", "b"]
    server = AsgiServer(Api(saas.app), "127.0.0.1", 0, only=True)
    with closing(server), Client(server.address, saas.app.tokens.create("ada", Role.ADMIN)[0]) as client:
        assert client.endpoints("acme").update(endpoints["a"], channels=["d"]).channels == ("d",)
        publication = client.publish("task.done", {}, event_id=1, tenant="acme", channels=["d"])
        assert recipients(saas, endpoints, publication.deliveries) == ["", "a"]
        settings = DestinationSettings(saas.hooks.url("/erp"), allow_http=True, channels=("a",))
        assert client.destinations.add("erp", settings).settings.channels == ("a",)
        assert client.destinations.update("erp", replace(settings, channels=())).settings.channels == ()


@on_sqlite
def test_customer_sets_and_clears_channels_in_the_portal(saas):
    visitor, url = Visitor(saas.app), saas.hooks.url("/acme")
    assert errors(visitor.post("/endpoints/new", url=url, channels="project/1")).keys() == {"channels"}
    assert "project-2" in visitor.post("/endpoints/new", url=url, channels="project-2, project-1").text
    [endpoint] = saas.acme.list()
    assert endpoint.channels == ("project-1", "project-2")
    assert 'value="project-1, project-2"' in visitor.get(f"/endpoints/{endpoint.id}/edit").text
    visitor.post(f"/endpoints/{endpoint.id}/edit", url=url, channels="")
    assert saas.acme.get(endpoint).channels == ()

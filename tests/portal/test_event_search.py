"""Finding an endpoint's deliveries by event ID."""

import re
from contextlib import closing
from uuid import UUID

import pytest
from tests.support.endpoints_rig import saas_rig
from tests.support.portal_rig import Visitor

from redrive import UNIQUE, DestinationSettings
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role

pytestmark = pytest.mark.slow


@pytest.fixture
def shop(url, monkeypatch):
    with saas_rig(url, monkeypatch) as rig:
        yield rig


def test_every_kind_of_id_finds_its_delivery_and_no_other(shop):
    endpoint = shop.acme.create(shop.hooks.url("/a"))
    shop.zenith.create(shop.hooks.url("/z"))
    shop.app.destinations.add("staff", DestinationSettings(shop.hooks.url("/s"), allow_http=True), tenant="acme")
    typed_as = {"a/b": "a/b", 7: "7", ("paid", 7): "paid/7", UUID(int=1): str(UUID(int=1)), "evt_1": "evt_1"}
    for key, typed in {**typed_as, UNIQUE: None, b"raw": None, "x" * 300: None}.items():
        own, foreign = (shop.app.publish("order.paid", {}, event_id=key, tenant=name) for name in ("acme", "zenith"))
        (delivery,) = shop.acme.deliveries(endpoint, limit=1).items
        for text in filter(None, (typed, delivery.event_id, f" {delivery.id} ")):
            assert shop.acme.deliveries(endpoint, event_id=text).items == (delivery,)
    others = {*own.deliveries, *foreign.deliveries, foreign.event_id} - {delivery.id}
    for text in (*others, "", "/", "%", "\0", "\ud800", "9" * 5000, "dlv_x"):
        assert shop.acme.deliveries(endpoint, event_id=text).items == ()
    assert shop.acme.deliveries(endpoint, event_id="7", status="failed").items == ()


@pytest.mark.parametrize("url", ["sqlite"], indirect=True)
def test_portal_and_api_find_an_event_and_its_resent_copy(shop):
    endpoint = shop.acme.create(shop.hooks.url("/a"))
    (original,) = shop.app.publish("order.paid", {}, event_id='<i>"7', tenant="acme").deliveries
    shop.publish()
    shop.work()
    copy = shop.acme.resend(original).id
    visitor, path = Visitor(shop.app), f"/endpoints/{endpoint.id}"
    hidden = re.findall(r'role="search".*\s*<input type="hidden" name="(\w+)" value="(\w+)"', visitor.get(path).text)
    page = visitor.get(path, params={**dict(hidden), "event_id": '<i>"7'})
    assert (re.findall(r"/deliveries/(dlv_\w+)", page.text), page.history, "<i>" in page.text) == (
        [copy, original],
        [],
        False,
    )
    token = shop.app.tokens.create("support", Role.VIEWER, tenants=["acme"])[0]
    with (
        closing(AsgiServer(Api(shop.app), "127.0.0.1", 0, only=True)) as server,
        Client(server.address, token) as client,
    ):
        older = client.endpoints("acme").deliveries(endpoint.id, event_id='<i>"7', after=copy)
    assert [item.id for item in older.items] == [original]

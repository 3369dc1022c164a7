"""The URL, headers and body of an endpoint's requests."""

import json
from contextlib import closing
from datetime import date
from decimal import Decimal
from uuid import UUID

import pytest
from tests.support.portal_rig import Visitor

from redrive import EndpointTemplate, Event, InvalidInput
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role

on_sqlite_by_default = pytest.mark.full_except("sqlite")


@pytest.mark.slow
@on_sqlite_by_default
def test_attempts_before_a_url_change_are_marked(saas):
    endpoint = saas.acme.create(saas.hooks.url("/old"))
    saas.hooks.answers["/old"] = 500
    (delivery_id,) = saas.publish().deliveries
    saas.work()
    saas.clock.advance(1)
    saas.acme.update(endpoint, url=saas.hooks.url("/new"))
    saas.work(after="1h")
    saas.clock.advance(1)
    saas.acme.rotate_secret(endpoint)
    assert Visitor(saas.app).get(f"/deliveries/{delivery_id}").text.count("data-previous-url") == 1
    assert [attempt.used_previous_url for attempt in saas.acme.attempts(delivery_id)] == [True, False]


@pytest.mark.slow
@on_sqlite_by_default
def test_template_headers_apply_unless_the_endpoint_has_its_own(saas):
    plain = saas.acme.create(saas.hooks.url("/plain"))
    saas.acme.create(saas.hooks.url("/own"), headers={"user-agent": "Mine"})
    for template, expected in (({"User-Agent": "Shop/1"}, "Shop/1"), ({}, "redrive")):
        saas.configure(headers=template)
        saas.publish()
        saas.work(after=1)
        assert {path: sent["user-agent"] for path, sent, _ in saas.hooks.seen} == {"/plain": expected, "/own": "Mine"}
        assert saas.acme.get(plain).header_names == ()


@pytest.mark.parametrize("headers", [{"A": "env:HOME"}, {"A": "stored:secret-1"}, {"Cookie": "a"}, {"Host": "a"}, "a"])
def test_template_refuses_credentials_and_invalid_headers(headers):
    with pytest.raises(InvalidInput) as error:
        EndpointTemplate(headers=headers)
    assert error.value.param == "headers"


@pytest.mark.slow
@on_sqlite_by_default
def test_typed_values_and_integer_tenants_are_published_as_text(saas):
    typed = {"id": UUID(int=1), "lines": [(Decimal("1.10"), date(2030, 1, 2))]}
    plain = {"id": str(UUID(int=1)), "lines": [["1.10", "2030-01-02"]]}
    saas.app.endpoints("7").create(saas.hooks.url("/"))
    first = saas.app.publish("order.paid", typed, event_id=1, tenant="7")
    token, _ = saas.app.tokens.create("shop", Role.ADMIN)
    with (
        closing(AsgiServer(Api(saas.app), "127.0.0.1", 0, only=True)) as server,
        Client(server.address, token) as client,
    ):
        for backend in (saas.app, client):
            assert json.loads(backend.endpoints(7).payload(first.deliveries[0]).body) == plain
            assert backend.publish("order.paid", typed, event_id=1, tenant=7).deliveries == first.deliveries
            assert not backend.publish_many([Event("order.paid", plain, 1, 7)])[0].created
    with pytest.raises(InvalidInput):
        saas.app.publish("order.paid", {}, event_id=2, tenant=True)

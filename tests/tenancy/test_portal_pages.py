"""No portal page or form shows or changes another tenant's data, or a destination that belongs to staff."""

import pytest
from tests.support.portal_rig import Visitor, fill, shop_rig

from redrive import DestinationSettings
from redrive.portal import Portal

pytestmark = pytest.mark.promise("tenant-scope")

ENDPOINT, DELIVERY = "/endpoints/{portal_endpoint}", "/deliveries/{portal_delivery}"
FORMS = {
    "/": None,
    "/events": None,
    "/endpoints/new": {},
    ENDPOINT: None,
    DELIVERY: None,
    f"{ENDPOINT}/edit": {"description": "changed"},
    f"{ENDPOINT}/secret": {},
    f"{ENDPOINT}/rotate": {"overlap": "0s"},
    f"{ENDPOINT}/headers": {"name": "X-New", "value": "1"},
    f"{ENDPOINT}/headers/remove": {"name": "X-Key"},
    f"{ENDPOINT}/example": {"event_type": "order.paid"},
    f"{ENDPOINT}/recover": {"period": "7d"},
    f"{DELIVERY}/resend": {},
    f"{ENDPOINT}/dismiss": {},
    f"{DELIVERY}/erase": {},
    f"{ENDPOINT}/disable": {},
    f"{ENDPOINT}/resume": {},
    f"{ENDPOINT}/remove": {},
}
"""Valid fields for each route, in an order in which all succeed. None means that the route has no form."""
WITHOUT_TENANT_DATA = {"/assets/{portal_asset}", "/login", "/logout", "/notice", "/{portal_path:path}"}


@pytest.fixture(params=["sqlite", "postgres"])
def shop(request, tmp_path, monkeypatch):
    url = request.getfixturevalue("database") if request.param == "postgres" else f"sqlite:///{tmp_path}/shop.db"
    with shop_rig(url, monkeypatch) as rig:
        yield rig


@pytest.mark.full_except("sqlite")
def test_every_page_and_form_stays_inside_the_customers_endpoints(shop):
    routes = {route.path: "POST" in route.methods for route in Portal(shop.app, name="Shop")._router.routes}
    cases = {route: fields is not None for route, fields in FORMS.items()}
    assert {route: routes[route] for route in routes.keys() - WITHOUT_TENANT_DATA} == cases, "add the route to FORMS"

    private_url = shop.hooks.url("/private")
    other = shop.zenith.create(private_url, description="private", headers={"X-Key": "1"})
    staff = shop.app.destinations.add("audit", DestinationSettings(private_url, allow_http=True), tenant="acme")
    foreign = {
        endpoint_id: shop.app.publish("order.paid", {"private": 1}, event_id="x", tenant=tenant).deliveries[0]
        for tenant, endpoint_id in (("zenith", other.id), ("acme", staff.destination_id))
    }
    own = shop.acme.create(shop.hooks.url("/own"), headers={"X-Key": "1"})
    (own_delivery,) = shop.publish(destination=own.id).deliveries
    visitor = Visitor(shop.app)
    common_fields = {"account": visitor.account(), "url": shop.hooks.url("/changed")}

    def snapshot():
        deliveries = [shop.app.operations.show(delivery) for delivery in foreign.values()]
        payload = shop.zenith.payload(foreign[other.id])
        return shop.zenith.list(), shop.app.destinations.get(staff.destination_id).settings, deliveries, payload

    def statuses(route, endpoint_id, delivery_id, **extra_fields):
        path, fields = fill(route, endpoint_id, delivery_id), FORMS[route]
        responses = [visitor.get(path, params=extra_fields)]
        if fields is not None:
            responses.append(visitor.post(path, **common_fields, **fields, **extra_fields))
        for response in responses:
            private = ("private", "zenith", other.secret, *foreign, *foreign.values())
            assert [text for text in private if text in response.text] == [], path
        return {response.status_code for response in responses}

    before, audit_before = snapshot(), shop.app.audit.list().items
    for endpoint_id, delivery_id in foreign.items():
        for route in FORMS:
            if "{" in route:
                assert statuses(route, endpoint_id, delivery_id) == {404}, route
        assert statuses(ENDPOINT, own.id, own_delivery, after=delivery_id) == {404}
    assert shop.app.audit.list().items == audit_before
    smuggled = {"org": "zenith", "portal_endpoint": other.id, "portal_delivery": foreign[other.id]}
    for route in FORMS:
        assert statuses(route, own.id, own_delivery, **smuggled) == {200}, route
    assert snapshot() == before

"""Read-only links and actors."""

import re

import pytest
from starlette.testclient import TestClient
from tests.support.portal_rig import MOUNT, Visitor, action_routes, fill, shop_rig

from redrive.access.declaration import operations_of
from redrive.api import Api
from redrive.domain.actor import Actor, Role
from redrive.endpoints.service import Endpoints
from redrive.errors import Forbidden, InvalidInput, Unauthenticated
from redrive.portal.application import VIEWS

pytestmark = pytest.mark.promise("portal-read-only")
VIEWER = Actor("bob", Role.CUSTOMER, tenants=frozenset({"acme"}), read_only=True)
READS = {"list", "get", "event_types", "deliveries", "delivery", "blockers", "attempts", "payload"}


@pytest.fixture
def shop(tmp_path, monkeypatch):
    with shop_rig(f"sqlite:///{tmp_path}/shop.db", monkeypatch) as rig:
        yield rig


def token_of(link):
    return link.partition("token=")[2]


@pytest.mark.slow
@pytest.mark.parametrize("sign_in", ["link", "login"])
def test_visitor_sees_deliveries_but_no_form_and_changes_nothing(shop, sign_in):
    endpoint = shop.acme.create(shop.hooks.url("/"), headers={"X-Key": "value"})
    (delivery_id,) = shop.publish().deliveries
    shop.work()
    visitor = Visitor(shop.app, None, resolve_tenant=lambda request: VIEWER if sign_in == "login" else None)
    if sign_in == "link":
        visitor.get(shop.acme.portal_link("/", read_only=True))
    audit_entries = len(list(shop.app.audit.export()))

    for route, view in VIEWS.items():
        page = visitor.get(fill(route, endpoint.id, delivery_id))
        assert page.status_code == (403 if view.dialog else 200), route
        for link in re.findall(rf'href="{MOUNT}([^"#]*)', page.text) if not view.action else ():
            assert visitor.get(link.replace("&amp;", "&")).status_code == 200, link
        assert set(re.findall(rf'method="post" action="{MOUNT}([^?]*)', page.text)) <= {"/logout"}
    assert 'id="payload"' in visitor.get(f"/deliveries/{delivery_id}").text

    account = re.search(r"portal_account=(\w+)", visitor.get("/").text)[1]
    fields = {"url": shop.hooks.url("/new"), "name": "X-Key", "value": "new", "overlap": "1h", "period": "1h"}
    for route in action_routes():
        response = visitor.post(fill(route, endpoint.id, delivery_id), account=account, **fields)
        assert (response.status_code, endpoint.secret in response.text) == (403, False), route
    assert len(list(shop.app.audit.export())) == audit_entries


def test_only_reading_operations_accept_a_read_only_actor():
    allowed = set()
    for method in operations_of(Endpoints):
        try:
            method.operation.authorize(VIEWER.within("acme"))
        except Forbidden:
            continue
        allowed.add(method.__name__)
    assert allowed == READS


def test_staff_cannot_be_read_only():
    with pytest.raises(InvalidInput) as error:
        Actor("ada", Role.ADMIN, read_only=True)
    assert error.value.param == "read_only"


def test_holder_cannot_turn_a_read_only_secret_into_a_full_one(shop):
    session = shop.app.tokens._sign_in(token_of(shop.acme.portal_link("/", read_only=True)), source="portal")
    assert shop.app.tokens.authenticate(session, source="portal").read_only
    with pytest.raises(Unauthenticated):
        shop.app.tokens.authenticate(f"portal_{session.partition('_')[2]}", source="portal")
    assert shop.app.tokens.revoke_sessions(tenant="acme").sessions == 1


def test_each_tab_keeps_the_access_of_its_link_until_one_signs_out(shop):
    visitor = Visitor(shop.app, None)
    tabs = [visitor.get(shop.acme.portal_link("/", read_only=read_only)).url.params for read_only in (False, True)]
    assert [visitor.get("/endpoints/new", params=tab).status_code for tab in tabs] == [200, 403]
    assert "Continue in acme (read-only)" in visitor.get("/").text
    visitor.post(f"/logout?{tabs[1]}", account="")
    assert [visitor.get("/", params=tab).status_code for tab in tabs] == [403, 403]


def test_read_only_link_is_refused_if_the_hosts_login_has_full_access(shop, caplog):
    endpoint = shop.acme.create(shop.hooks.url("/"))
    page = Visitor(shop.app).get(shop.acme.portal_link("/", read_only=True))
    assert (page.status_code, endpoint.id in page.text) == (409, False)
    assert "read_only=True" in caplog.text
    viewer = Visitor(shop.app, None, resolve_tenant=lambda request: VIEWER)
    assert endpoint.id in viewer.get(shop.acme.portal_link("/", read_only=True)).text


@pytest.mark.slow
def test_api_keeps_the_hosts_user_read_only(shop):
    endpoint = shop.acme.create(shop.hooks.url("/"))
    browser = TestClient(Api(shop.app, resolve_actor=lambda request: VIEWER), headers={"sec-fetch-site": "same-origin"})
    assert browser.get(f"/api/v1/endpoints/{endpoint.id}").status_code == 200
    for body in ({}, {"restrict": {"role": "customer", "read_only": False}}):
        assert browser.post(f"/api/v1/endpoints/{endpoint.id}/disable", json=body).status_code == 403

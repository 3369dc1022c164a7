"""Tokens with the portal role, which create and revoke portal links."""

import pytest
from starlette.testclient import TestClient
from tests.support.portal_rig import MOUNT, Visitor, shop_rig

from redrive.api import Api
from redrive.domain.actor import Role
from redrive.domain.selectors import without_none
from redrive.errors import Unauthenticated

LINK, REVOKE = "/endpoints/portal-link", "/sessions/revoke"


@pytest.fixture
def shop(url, monkeypatch):
    with shop_rig(url, monkeypatch) as rig:
        yield rig


def poster(shop, role, tenants=None):
    secret, _ = shop.app.tokens.create("shop", role, **without_none(tenants=tenants))
    client = TestClient(Api(shop.app), headers={"authorization": f"Bearer {secret}"})
    return lambda path, **body: client.post(f"/api/v1{path}", json=body)


def test_portal_token_opens_and_ends_sessions_of_its_tenants(shop):
    post, visitor = poster(shop, Role.PORTAL, ["acme"]), Visitor(shop.app, None)
    page = visitor.client.get(post(LINK, tenant="acme", portal_url=MOUNT).json()["url"])
    assert page.status_code == 200
    assert post(LINK, tenant="zenith", portal_url=MOUNT).status_code == 403
    assert post(REVOKE, tenant="zenith").status_code == 403
    assert post(REVOKE, tenant="acme").json()["sessions"] == 1
    assert visitor.client.get(page.url).status_code == 403


def test_portal_token_cannot_sign_in_or_sign_staff_out(shop):
    assert poster(shop, Role.PORTAL)(REVOKE, user="ann").status_code == 403
    secret, _ = shop.app.tokens.create("shop", Role.PORTAL, tenants=["acme"])
    for source in ("console", "portal"):
        with pytest.raises(Unauthenticated):
            shop.app.tokens._sign_in(secret, source=source)


def test_other_roles_cannot_act_as_the_portal_role(shop):
    for role in (Role.CUSTOMER, Role.VIEWER, Role.OPERATOR, Role.APPROVER):
        post = poster(shop, role, ["acme"])
        assert post(LINK, tenant="acme", portal_url=MOUNT, restrict={"role": "portal"}).status_code == 403

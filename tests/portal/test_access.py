"""Signing in to the portal: the host's login, single-use links, and forged or stale forms."""

import pytest
from starlette.exceptions import HTTPException
from tests.support.portal_rig import MOUNT, Visitor, action_routes, fill, shop_rig

from redrive.domain.actor import Actor, Role

ACME = frozenset({"acme"})


@pytest.fixture
def shop(tmp_path, monkeypatch):
    with shop_rig(f"sqlite:///{tmp_path}/shop.db", monkeypatch) as rig:
        yield rig


def link(endpoints, **options):
    return endpoints.portal_link(MOUNT, **options).removeprefix(MOUNT)


def last_actor(shop):
    entry = shop.app.audit.list().items[0].entry
    return entry.actor, entry.role, entry.source


@pytest.mark.slow
@pytest.mark.parametrize("scheme", ["http", "https"])
def test_link_opens_one_session_and_leaves_the_address_bar(shop, scheme):
    visitor, other = (Visitor(shop.app, None, f"{scheme}://testserver", resolve_tenant=None) for _ in range(2))
    path = link(shop.acme, user="ada")
    assert visitor.get("/").status_code == 403
    assert visitor.client.head(MOUNT + path).status_code == 200
    page = visitor.get(path)
    assert (page.status_code, page.url.path, list(page.url.params)) == (200, f"{MOUNT}/", ["portal_account"])
    cookie, *attributes = page.history[0].headers["set-cookie"].split("; ")
    assert {"HttpOnly", "SameSite=lax", f"Path={MOUNT}"} <= set(attributes)
    assert ("Secure" in attributes) == (scheme == "https")
    visitor.post("/endpoints/new", url=shop.hooks.url("/a"))
    assert (len(shop.acme.list()), last_actor(shop)) == (1, ("ada", "customer", "portal"))
    assert (other.get(path).status_code, other.get("/").status_code) == (403, 403)
    assert other.get("/", headers={"cookie": cookie}).status_code == 200
    assert visitor.post("/logout").status_code == 403
    assert (other.get("/", headers={"cookie": cookie}).status_code, len(visitor.client.cookies)) == (403, 0)


def test_expired_links_expired_sessions_and_staff_tokens_are_refused(shop):
    visitor = Visitor(shop.app, None, resolve_tenant=None, back_url="/home")
    expired, valid = link(shop.acme, expires_in="1m"), link(shop.acme)
    shop.clock.advance("2m")
    staff_token = shop.app.tokens.create("ops", Role.ADMIN, tenants=ACME)[0]
    assert visitor.client.get(f"{MOUNT}/login", params={"token": staff_token}).status_code == 403
    for path in (expired, "/login?token=%ff", "/login"):
        page = visitor.get(path)
        assert (page.status_code, 'href="/home"' in page.text, len(visitor.client.cookies)) == (403, True, 0)
    assert visitor.get(valid).status_code == 200
    shop.clock.advance("13h")
    assert visitor.get("/").status_code == 403


def test_host_login_takes_precedence_over_a_link(shop):
    endpoint, visitor = shop.acme.create(shop.hooks.url("/a")), Visitor(shop.app)
    assert visitor.get(link(shop.zenith)).status_code == 409
    assert endpoint.id in visitor.get(link(shop.acme)).text
    visitor.client.cookies.delete("org")
    assert visitor.get("/").status_code == 403


@pytest.mark.parametrize("identity", [7, Actor("ada", Role.CUSTOMER, tenants=frozenset({7}))], ids=["tenant", "actor"])
def test_hosts_login_may_have_an_integer_tenant(shop, identity):
    endpoint = shop.app.endpoints(7).create(shop.hooks.url("/a"))
    assert endpoint.id in Visitor(shop.app, None, resolve_tenant=lambda request: identity).get("/").text


def test_signed_out_visitor_is_sent_to_the_login_page(shop):
    visitor = Visitor(shop.app, None, login_url="/login?app=1")
    response = visitor.get("/events?a=b", follow_redirects=False)
    assert response.headers["location"] == "/login?app=1&next=%2Fsettings%2Fwebhooks%2Fevents%3Fa%3Db"
    assert visitor.post("/endpoints/new", account="", url=shop.hooks.url("/a")).status_code == 403


def test_resolver_can_answer_with_an_http_exception(shop):
    def require_login(request):
        raise HTTPException(401)

    assert Visitor(shop.app, resolve_tenant=require_login).get("/").status_code == 401


def test_admin_from_the_resolver_acts_as_a_customer(shop):
    async def admin(request):
        return Actor("root", Role.ADMIN, "console", ACME)

    visitor = Visitor(shop.app, resolve_tenant=admin)
    visitor.post("/endpoints/new", url=shop.hooks.url("/a"))
    assert last_actor(shop) == ("root", "customer", "portal")
    (endpoint,) = shop.acme.list()
    shop.app.destinations.disable(endpoint.id, reason="abuse")
    assert visitor.post(f"/endpoints/{endpoint.id}/resume").status_code == 409


def test_resolver_must_name_exactly_one_whole_tenant(shop):
    for identity in (
        *("", False, 7.5, Actor("root", Role.ADMIN)),
        Actor("ada", Role.ADMIN, tenants=ACME | {"zenith"}),
        Actor("ada", Role.ADMIN, tenants=ACME, event_types=frozenset({"order.*"})),
    ):
        assert Visitor(shop.app, resolve_tenant=lambda request, value=identity: value).get("/").status_code == 500


@pytest.mark.slow
def test_cross_site_posts_change_nothing(shop):
    endpoint, visitor = shop.acme.create(shop.hooks.url("/a")), Visitor(shop.app)
    (delivery,) = shop.publish().deliveries
    fields, before = {"account": visitor.account(), "url": shop.hooks.url("/b")}, shop.app.audit.list().items
    for route in (*action_routes(), "/logout"):
        for headers in ({}, {"sec-fetch-site": "same-site"}, {"origin": shop.hooks.url("")}, {"origin": "null"}):
            assert visitor.post(fill(route, endpoint.id, delivery), headers, **fields).status_code == 403
    assert shop.app.audit.list().items == before
    assert visitor.post("/endpoints/new", {"origin": "http://testserver"}, **fields).status_code == 200


def test_oversized_and_malformed_forms_are_refused(shop):
    visitor = Visitor(shop.app)
    assert visitor.post("/endpoints/new", description="x" * 70_000).status_code == 413
    headers = {"sec-fetch-site": "same-origin"}
    assert visitor.client.post(f"{MOUNT}/endpoints/new", json={}, headers=headers).status_code == 400


@pytest.mark.promise("tenant-scope")
def test_form_opened_before_switching_tenant_changes_nothing(shop):
    visitor = Visitor(shop.app)
    acme_account = visitor.account()
    visitor.client.cookies.set("org", "zenith")
    assert visitor.post("/endpoints/new", account=acme_account, url=shop.hooks.url("/a")).status_code == 409
    assert shop.acme.list() == shop.zenith.list() == []

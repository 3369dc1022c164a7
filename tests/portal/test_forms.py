"""Stale and repeated forms, and the browser's history after a POST."""

import html
import re
import secrets
import zlib
from base64 import urlsafe_b64decode

import pytest
from starlette.testclient import TestClient
from tests.support.portal_rig import MOUNT, TEMPLATE, Visitor, action_routes, errors, fill, shop_rig

from redrive.api import Api
from redrive.domain.actor import Actor, Role

pytestmark = pytest.mark.slow
BROWSER = {"accept": "text/html", "sec-fetch-site": "same-origin"}


@pytest.fixture
def shop(tmp_path, monkeypatch):
    with shop_rig(f"sqlite:///{tmp_path}/shop.db", monkeypatch) as rig:
        yield rig


@pytest.fixture
def visitor(shop):
    return Visitor(shop.app)


def hidden_fields(page):
    fields = re.findall(r'type="hidden" name="(account|etag|form_id)" value="([^"]*)"', page.text)
    return {name: html.unescape(value) for name, value in fields}


def test_stale_edit_is_refused_with_its_input_and_the_saved_value(shop, visitor):
    endpoint = shop.acme.create(shop.hooks.url("/old"))
    path, typed = f"/endpoints/{endpoint.id}/edit", {"url": endpoint.url, "description": "Billing"}
    opened = hidden_fields(visitor.get(path))
    current = shop.acme.update(endpoint, url=shop.hooks.url("/new"))
    invalid = visitor.post(path, **opened, url="")
    refused = visitor.post(path, **hidden_fields(invalid), **typed)
    assert (invalid.status_code, refused.status_code, shop.acme.get(endpoint)) == (422, 412, current)
    assert 'name="description" value="Billing"' in refused.text
    assert re.search(r"data-saved>.*?<strong>(.*?)<", refused.text)[1] == current.url
    visitor.post(path, **hidden_fields(refused), **typed | {"url": current.url})
    assert shop.acme.get(endpoint).description == "Billing"


def test_every_form_that_changes_settings_is_refused_after_another_change(shop, visitor):
    endpoint = shop.acme.create(shop.hooks.url("/a"), headers={"X-Key": "1"})
    changes = {
        "edit": lambda: shop.acme.update(endpoint, channels=["eu"]),
        "headers": lambda: shop.acme.update(endpoint, headers={"X-Key": "2"}),
        "headers/remove": lambda: shop.acme.update(endpoint, description="Billing"),
        "rotate": lambda: shop.acme.rotate_secret(endpoint),
        "disable": lambda: shop.acme.update(endpoint, event_types=["order.paid"]),
        "remove": lambda: shop.acme.update(endpoint, url=shop.hooks.url("/b")),
    }
    typed = {"url": endpoint.url, "name": "X-Key", "value": "3", "overlap": "0s"}
    for form, change in changes.items():
        path = f"/endpoints/{endpoint.id}/{form}"
        opened, current = hidden_fields(visitor.get(path)), change()
        refused = visitor.post(path, **opened, **typed)
        assert (refused.status_code, list(errors(refused)), shop.acme.get(endpoint)) == (412, [None], current), form


def test_api_honours_if_match(shop):
    endpoint, admin = shop.acme.create(shop.hooks.url("/a")), Actor("ada", Role.CUSTOMER, tenants=frozenset({"acme"}))
    client = TestClient(Api(shop.app, resolve_actor=lambda request: admin), headers={"sec-fetch-site": "same-origin"})
    url = f"/api/v1/endpoints/{endpoint.id}"
    headers = {"if-match": client.get(url).headers["etag"]}
    assert [client.patch(url, json={"description": text}, headers=headers).status_code for text in "ab"] == [200, 412]


def test_form_that_is_posted_twice_adds_one_endpoint_and_confirms_it(shop, visitor):
    opened = hidden_fields(visitor.get("/endpoints/new"))
    results = [visitor.post("/endpoints/new", **opened, url=shop.hooks.url("/a")) for _ in range(2)]
    assert (len(shop.acme.list()), ['role="status"' in page.text for page in results]) == (1, [True, True])


def test_every_post_ends_in_a_get_that_changes_nothing_when_repeated(shop, visitor):
    endpoint = shop.acme.create(shop.hooks.url("/a"))
    (delivery,) = shop.publish().deliveries
    account = visitor.account()
    cases = [(fill(route, endpoint.id, delivery), account, BROWSER) for route in action_routes()]
    cases += [("/endpoints/new", "other", BROWSER), ("/endpoints/new", account, {"accept": "text/html"})]
    cases += [("/missing", account, BROWSER), ("/logout", account, BROWSER)]
    statuses = set()
    for path, form_account, headers in cases:
        page = visitor.post(path, headers, account=form_account)
        statuses.add(page.status_code)
        audit = shop.app.audit.list().items
        reloaded = visitor.client.get(page.url)
        assert (page.request.method, endpoint.secret in reloaded.text) == ("GET", False), path
        assert shop.app.audit.list().items == audit, path
    assert statuses == {200, 403, 404, 409, 422}


def test_no_secret_reaches_a_url_a_cookie_or_a_cache(shop, visitor):
    endpoint = shop.acme.create(shop.hooks.url("/a"))
    typed = {"url": "https://ada:planted@example.com/#", "name": "Host", "value": "planted"}
    for form in ("edit", "headers", "secret"):
        page = visitor.post(f"/endpoints/{endpoint.id}/{form}", **typed)
        (redirect,) = page.history
        cookie = zlib.decompress(urlsafe_b64decode(redirect.cookies["portal_handover"] + "=="))
        assert not re.search("planted|whsec_", f"{page.url} {cookie}")
        assert (page.headers["cache-control"], list(visitor.client.cookies)) == ("no-store", ["org"])
    assert (endpoint.secret in page.text, len(shop.audited("endpoint.secret_revealed"))) == (True, 1)


def test_handover_is_only_for_its_own_page(shop, visitor):
    first, second = (f"{MOUNT}/endpoints/{shop.acme.create(shop.hooks.url(path)).id}/secret" for path in ("/a", "/b"))
    visitor.client.post(first, data={"account": visitor.account()}, headers=BROWSER, follow_redirects=False)
    assert ['id="secret"' in visitor.client.get(url).text for url in (second, first, first)] == [False, True, False]
    assert visitor.client.get(first, headers={"cookie": "org=acme; portal_handover=damaged"}).status_code == 200


def test_form_that_is_too_large_for_a_cookie_keeps_its_input(visitor):
    description = secrets.token_hex(5_000)
    page = visitor.post("/endpoints/new", url="", description=description)
    assert (page.status_code, description in page.text) == (422, True)


def test_second_rotation_warns_that_it_shortens_the_first_overlap(shop, visitor):
    endpoint = shop.acme.create(shop.hooks.url("/a"))
    path = f"/endpoints/{endpoint.id}/rotate"
    assert "data-earlier-secret" not in visitor.get(path).text
    first = shop.acme.rotate_secret(endpoint, overlap="7d")
    assert "data-earlier-secret" in visitor.get(path).text
    visitor.post(path, overlap="1h")
    assert shop.acme.get(endpoint).previous_secret_expires_at < first.previous_secret_expires_at


def test_rotation_with_mixed_formats_offers_an_overlap_and_names_the_header_without_one(shop, visitor):
    endpoint = shop.acme.create(shop.hooks.url("/a"), signatures=["github", "standard"])
    page = visitor.get(f"/endpoints/{endpoint.id}/rotate").text
    assert 'name="overlap" value="24h" checked' in page
    assert "<code>x-hub-signature-256</code> header switches" in page.lower()


def test_pages_say_why_there_is_no_response_to_show(shop, visitor):
    names = ("disabled", "silent", "working")
    disabled, silent, working = (shop.acme.create(shop.hooks.url(f"/{name}")) for name in names)
    shop.acme.disable(disabled)
    shop.hooks.answers["/silent"] = 0
    shop.publish()
    shop.work()

    def response_column(endpoint):
        return re.findall(r'class="response">(.*?)<', visitor.get(f"/endpoints/{endpoint.id}").text)

    assert response_column(silent) == ["No response"]
    assert "data-body-not-kept" in visitor.get(f"/deliveries/{shop.acme.deliveries(working).items[0].id}").text
    shop.work("10d")
    assert response_column(disabled) == ["Expired"]


def test_dismiss_is_refused_if_more_events_have_failed_than_its_page_showed(shop, visitor):
    shop.configure(**{**TEMPLATE, "policy": {"max_attempts": 1}})
    endpoint = shop.acme.create(shop.hooks.url("/old"))
    shop.hooks.answers["/old"] = 500
    shop.publish()
    shop.publish()
    shop.work()
    shop.acme.update(endpoint, url=shop.hooks.url("/new"))
    path = f"/endpoints/{endpoint.id}"
    assert 'name="failed" value="2"' in visitor.get(path).text

    assert visitor.post(f"{path}/dismiss", failed="1").status_code == 409
    assert shop.acme.get(endpoint).missed.failed == 2
    visitor.post(f"{path}/dismiss", failed="2")
    assert shop.acme.get(endpoint).missed.failed == 0

"""The portal's pages and forms, without a browser."""

import html
import json
import logging
import re
from urllib.parse import parse_qs, urlsplit

import pytest
from standardwebhooks import Webhook
from tests.support.portal_rig import MOUNT, TEMPLATE, Visitor, action_routes, errors, fill, shop_rig

from redrive import AddressPolicy, ConfigError, Redrive
from redrive.portal import Portal, pages
from redrive.portal.application import VIEWS
from redrive.portal.formatting import MAX_SHOWN_CHARS, pretty_json


@pytest.fixture
def shop(tmp_path, monkeypatch):
    with shop_rig(f"sqlite:///{tmp_path}/shop.db", monkeypatch) as rig:
        yield rig


@pytest.fixture
def visitor(shop):
    return Visitor(shop.app)


def text_of(markup):
    return html.unescape(re.sub(r"<[^>]*>", "", markup))


@pytest.mark.slow
def test_customer_edits_subscriptions_headers_and_state(shop, visitor):
    selection = {"events": "selected", "event:invoice.sent": "on", "patterns": "order.*"}
    page = visitor.post("/endpoints/new", url=shop.hooks.url("/a"), description="Billing", **selection)
    (endpoint,) = shop.acme.list()
    path = f"/endpoints/{endpoint.id}"
    assert (page.url.path, endpoint.event_types) == (MOUNT + path, ("invoice.sent", "order.*"))
    form = visitor.get(f"{path}/edit").text
    assert ('name="event:invoice.sent" checked' in form, 'name="patterns" value="order.*"' in form) == (True, True)

    for name, value in (("X-Key", "replaced"), ("X-Team", "ops"), ("X-Old", "removed"), ("x-key", "planted")):
        assert "planted" not in visitor.post(f"{path}/headers", name=name, value=value).text
    visitor.post(f"{path}/headers/remove", name="X-Old")
    visitor.post(f"{path}/edit", url=shop.hooks.url("/b"), events="all", **{"event:order.paid": "on"})
    assert shop.acme.get(endpoint).event_types == ("*",)
    assert "All events" in visitor.get("/").text
    page = visitor.post(f"{path}/example", event_type="order.refunded")
    shop.work()
    ((target, headers, body),) = shop.hooks.seen
    assert (target, headers["x-key"], headers["x-team"], "x-old" in headers) == ("/b", "planted", "ops", False)
    assert json.loads(body) == {"order": 1042, "example": True}
    assert page.url.path == f"{MOUNT}/deliveries/{headers['webhook-id']}"

    copy = visitor.post(f"/deliveries/{headers['webhook-id']}/resend").url.path.rpartition("/")[2]
    assert "1042" not in text_of(visitor.post(f"/deliveries/{copy}/erase").text)
    assert (shop.acme.delivery(copy).status, shop.acme.payload(copy)) == ("cancelled", None)
    assert f"{path}/resume" in visitor.post(f"{path}/disable").text
    assert errors(visitor.post(f"{path}/example")).keys() == {None}
    visitor.post(f"{path}/resume")
    assert shop.acme.get(endpoint).status == "active"
    assert (visitor.post(f"{path}/remove").url.path, shop.acme.list()) == (f"{MOUNT}/", [])


@pytest.mark.slow
def test_delayed_event_offers_resend_only_once_it_is_due(shop, visitor):
    endpoint = shop.acme.create(shop.hooks.url("/a"))
    (delivery_id,) = shop.publish(delay="10m").deliveries
    shop.publish(delay="10m", sequence="a")
    (follower_id,) = shop.publish(sequence="a").deliveries
    path = f"/deliveries/{delivery_id}"
    assert f"{path}/resend" not in visitor.get(path).text
    assert f"{follower_id}/resend" not in visitor.get(f"/deliveries/{follower_id}").text
    assert [delivery.is_delayed for delivery in shop.acme.deliveries(endpoint).items] == [False, True, True]
    shop.clock.advance("11m")
    assert f"{path}/resend" in visitor.get(path).text
    assert not errors(visitor.post(f"{path}/resend"))


@pytest.mark.slow
def test_get_requests_change_nothing_and_never_show_a_secret(shop, visitor):
    endpoint = shop.acme.create(shop.hooks.url("/a").replace("//", "//ada:planted@"), headers={"X-Key": "planted"})
    (delivery,) = shop.publish().deliveries
    before = shop.app.audit.list().items
    for path in (*(fill(route, endpoint.id, delivery) for route in VIEWS), "/assets/portal.css", "/assets/portal.js"):
        page = visitor.get(path)
        assert (page.status_code, endpoint.secret in page.text, "planted" in page.text) == (200, False, False), path
    assert shop.app.audit.list().items == before
    page = visitor.post(f"/endpoints/{endpoint.id}/secret")
    assert (endpoint.secret in page.text, page.headers["cache-control"]) == (True, "no-store")


@pytest.mark.slow
def test_imported_text_secret_is_also_shown_in_the_form_that_libraries_verify(shop, visitor):
    endpoint = shop.acme.create(shop.hooks.url("/a"), secret="their old secret")
    shop.publish()
    shop.work()
    ((_, headers, body),) = shop.hooks.seen
    page = visitor.post(f"/endpoints/{endpoint.id}/secret").text
    Webhook(page.partition('id="library-secret">')[2].partition("<")[0]).verify(body, headers)


@pytest.mark.slow
def test_deliveries_are_filtered_and_paged(shop, visitor, monkeypatch):
    monkeypatch.setattr(pages, "PAGE_SIZE", 2)
    path = f"/endpoints/{shop.acme.create(shop.hooks.url('/a')).id}"
    succeeded = [shop.publish().deliveries[0] for _ in range(3)]
    shop.work()
    (pending,) = shop.publish().deliveries

    def listed(page):
        return re.findall(r"/deliveries/(\w+)\?", page.text)

    assert listed(visitor.get(path)) == listed(visitor.get(f"{path}?status=nonsense")) == [pending, succeeded[2]]
    first = visitor.get(f"{path}?status=succeeded")
    older = html.unescape(re.search(rf'rel="next" href="{MOUNT}([^"]*)"', first.text)[1])
    assert listed(first) + listed(visitor.get(older)) == succeeded[::-1]
    for missing in (f"{path}?after=dlv_%00", "/endpoints/%00", "/deliveries/%ff", "/nothing", "/assets/nothing"):
        assert visitor.get(missing).status_code == 404


@pytest.mark.slow
def test_invalid_input_is_shown_again_with_a_sentence_beside_its_field(shop, visitor):
    url = shop.hooks.url("/a")
    path = f"/endpoints/{shop.acme.create(url).id}"
    endpoint_cases = [
        ({"url": ""}, "url"),
        ({"url": url.removeprefix("http://")}, "url"),
        ({"url": f"{url}#fragment"}, "url"),
        ({"url": url, "description": "x" * 201}, "description"),
        ({"url": url, "events": "selected"}, "event_types"),
        ({"url": url, "events": "selected", "patterns": "order.payed"}, "event_types"),
        ({"url": url, "events": "selected", "patterns": "ord*"}, "event_types"),
    ]
    cases = [(form, *case) for form in ("/endpoints/new", f"{path}/edit") for case in endpoint_cases]
    cases += [
        (f"{path}/headers", {"name": "Host", "value": "planted"}, "headers"),
        (f"{path}/headers", {"name": "X-Key", "value": "planted\r\nX-Other: 1"}, "headers"),
        (f"{path}/recover", {"period": "custom", "since": ""}, "since"),
        (f"{path}/recover", {"period": "custom", "since": "9999-01-01T00:00"}, "since"),
        (f"{path}/rotate", {"overlap": "forever"}, "overlap"),
        (f"{path}/example", {"event_type": "order.payed"}, "event_type"),
    ]
    for form, fields, field in cases:
        page = visitor.post(form, **fields)
        assert (page.status_code, list(errors(page))) == (422, [field]), fields
        assert re.fullmatch(r"[A-Z][^_]*\.", errors(page)[field])
        assert "planted" not in page.text
        for name in fields.keys() & {"url", "description", "patterns", "name", "since"}:
            assert f'name="{name}" value="{fields[name]}"' in page.text
    assert [endpoint.url for endpoint in shop.acme.list()] == [url]


@pytest.mark.parametrize("start", ["http://ada:planted@", "ada:planted@", "http://planted@", "http://ada:planted/#@"])
def test_rejected_form_does_not_repeat_the_password_of_a_url(shop, visitor, start):
    page = visitor.post("/endpoints/new", url=f"{start}127.0.0.1:{shop.hooks.port}/kept", events="selected")
    assert (page.status_code, "planted" in page.text, "/kept" in page.text) == (422, False, True)


@pytest.mark.slow
def test_blocked_urls_and_quotas_are_explained_without_hints(shop, visitor):
    limits = {"max_endpoints": 1, "resend_limit": "1/h"}
    shop.app.configure_webhooks(endpoint_template={**TEMPLATE, **limits})
    url = shop.hooks.url("/a")
    example = f"/endpoints/{shop.acme.create(url).id}/example"
    assert visitor.post(example).status_code == 200
    limited, over_quota = visitor.post(example), visitor.post("/endpoints/new", url=url)
    assert (limited.status_code, limited.headers["retry-after"], list(errors(limited))) == (429, "3600", [None])
    assert (over_quota.status_code, list(errors(over_quota)), "max_endpoints" in over_quota.text) == (
        409,
        [None],
        False,
    )
    shop.app.endpoint_address_policy = AddressPolicy.build([], [shop.hooks.port])
    for blocked in (url, url.replace("http", "https")):
        page = visitor.post("/endpoints/new", url=blocked)
        assert (list(errors(page)), "allowed_private" in page.text) == (["url"], False)


@pytest.mark.slow
def test_hostile_text_stays_text(shop):
    hostile = '"><script>alert(1)</script>{{7*7}}'
    catalog = {"order.paid": {"description": hostile, "example": {hostile: hostile}}}
    shop.app.configure_webhooks(endpoint_template={"event_types": catalog})
    visitor = Visitor(shop.app, name=hostile)
    endpoint = shop.acme.create(shop.hooks.url("/'&lt;"), description=hostile, headers={"X-'&lt": "1"})
    responses = []
    for content_type, payload in (("application/json", {hostile: [hostile]}), ("text/html", hostile)):
        options = {"event_id": content_type, "tenant": "acme", "content_type": content_type}
        (delivery,) = shop.app.publish("order.paid", payload, **options).deliveries
        responses += [visitor.get(fill(route, endpoint.id, delivery), params={"done": hostile}) for route in VIEWS]
    fields = dict.fromkeys(("url", "description", "patterns", "name", "since", "event_type"), hostile)
    for route in action_routes():
        if VIEWS[route].fields:
            responses.append(visitor.post(fill(route, endpoint.id, delivery), events="selected", **fields))
    for response in responses:
        assert "<script>alert" not in response.text
        assert hostile in html.unescape(response.text)
        assert "default-src 'none'; script-src 'self'; style-src 'self'" in response.headers["content-security-policy"]


def test_payload_formatting_keeps_every_value_as_it_was_sent():
    body = '{"a":1.10,"b":[12345678901234567890,{}, "x\\":,"],"a" : null}'
    expected = '{\n  "a": 1.10,\n  "b": [\n    12345678901234567890,\n    {},\n    "x\\":,"\n  ],\n  "a": null\n}'
    assert text_of(pretty_json(body)) == expected
    for unformatted in ("<xml/>", "[" * 50_000):
        assert text_of(pretty_json(unformatted)) == unformatted
    assert len(pretty_json(json.dumps([1] * MAX_SHOWN_CHARS))) == MAX_SHOWN_CHARS


def test_catalog_explains_only_the_signatures_that_the_customer_receives(shop, visitor):
    shop.acme.create(shop.hooks.url("/a"), signatures=["github"])
    shop.zenith.create(shop.hooks.url("/z"), signatures=["stripe"])
    page = visitor.get("/events").text
    assert [name in page for name in ("X-Hub-Signature", "Stripe-Signature", "webhook-signature")] == [
        True,
        False,
        False,
    ]


@pytest.mark.slow
def test_server_faults_get_a_neutral_page_and_a_log_line(shop, tmp_path, caplog):
    def broken_login(request):
        raise RuntimeError("planted")

    endpoint = shop.acme.create(shop.hooks.url("/a"))
    with shop.application(secret_keys=[]) as keyless, Redrive(f"sqlite:///{tmp_path}/missing/shop.db") as offline:
        responses = [
            Visitor(keyless).post(f"/endpoints/{endpoint.id}/secret"),
            Visitor(keyless).post("/endpoints/new", url=shop.hooks.url("/b")),
            Visitor(offline).get("/"),
            Visitor(shop.app, resolve_tenant=broken_login).get("/"),
        ]
    assert [response.status_code for response in responses] == [503, 503, 500, 500]
    records = [record for record in caplog.records if record.name == "redrive.portal"]
    for response, record in zip(responses, records, strict=True):
        assert (record.levelno, record.args[0] in response.text) == (logging.ERROR, True)
        assert not re.search("secret_keys|shop.db|planted", response.text)


@pytest.mark.parametrize(
    "option",
    [{"name": ""}, {"color": "red; }"}, {"logo": "https://a; script-src *"}, {"back_url": "javascript:alert(1)"}],
)
def test_invalid_branding_is_rejected_at_startup(option):
    with pytest.raises(ConfigError) as raised:
        Portal(Redrive(), **{"name": "Shop", **option})
    assert raised.value.param in option


def test_only_the_logo_may_come_from_another_origin(shop):
    page = Visitor(shop.app, logo=shop.hooks.url("/logo.png")).get("/")
    assert f"img-src 'self' data: {shop.hooks.url('')};" in page.headers["content-security-policy"]
    assert page.headers["content-security-policy"].count("http") == 1


@pytest.mark.slow
def test_catalog_examples_and_deliveries_have_the_event_version(shop):
    shop.configure(event_types={"order.paid": {"version": 2}})
    endpoint = shop.acme.create(shop.hooks.url("/"))
    with shop.application() as web_process:  # it has only the stored template
        visitor = Visitor(web_process)
        assert "<dt>Version</dt><dd>2</dd>" in visitor.post(f"/endpoints/{endpoint.id}/example").text
        assert all("Version 2" in visitor.get(path).text for path in ("/events", f"/endpoints/{endpoint.id}"))
    shop.work()
    assert [headers["redrive-event-version"] for _, headers, _ in shop.hooks.seen] == ["2"]


@pytest.mark.slow
def test_every_link_and_form_keeps_the_account_in_its_query(shop, visitor):
    endpoint = shop.acme.create(shop.hooks.url("/a"))
    shop.publish()
    shop.work()
    delivery_id = re.search(r"dlv_\w+", visitor.get(f"/endpoints/{endpoint.id}").text)[0]
    markup = "".join(visitor.get(fill(route, endpoint.id, delivery_id)).text for route in VIEWS)
    markup += visitor.post(f"/endpoints/{endpoint.id}/secret").text
    urls = {urlsplit(html.unescape(url)) for url in re.findall(rf'="({MOUNT}/(?!assets/)[^"]*)', markup)}
    account = visitor.account()
    assert [url for url in urls if parse_qs(url.query).get("portal_account") != [account]] == []
    assert "signing" in {url.fragment for url in urls}
    assert all(f'account" value="{account}"' in form for form in re.findall("<form.*?</form>", markup, re.S))

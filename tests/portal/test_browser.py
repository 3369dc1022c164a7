"""The portal in Chromium. Set ``PORTAL_SCREENSHOTS`` to a folder to save a picture of each checked page."""

import contextlib
import os
import re
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect
from standardwebhooks import Webhook
from tests.support.console_people import launch_browser
from tests.support.portal_rig import MOUNT, fill, host, shop_rig

from redrive.console.server import AsgiServer
from redrive.portal.application import VIEWS


@pytest.fixture(scope="module")
def chromium():
    with launch_browser() as browser:
        yield browser


@pytest.fixture
def shop(tmp_path, monkeypatch):
    with shop_rig(f"sqlite:///{tmp_path}/shop.db", monkeypatch) as rig:
        yield rig


@contextlib.contextmanager
def open_portal(chromium, shop, *, scripts=True, **branding):
    """Yield a page that a portal link has opened. Fail if the browser logs an error, such as a CSP violation."""
    site, messages = host(shop.app, resolve_tenant=None, back_url="/", **branding), []
    options = {"java_script_enabled": scripts, "timezone_id": "Asia/Tokyo"}
    with (
        contextlib.closing(AsgiServer(site, "127.0.0.1", 0, only=True)) as server,
        chromium.new_context(base_url=server.address, **options) as context,
    ):
        context.grant_permissions(["clipboard-read", "clipboard-write"])
        page = context.new_page()
        page.on("console", lambda message: messages.append(message.text))
        page.on("pageerror", lambda error: messages.append(str(error)))
        page.goto(shop.acme.portal_link(MOUNT))
        yield page
    assert [text for text in messages if not re.search(r"with a status of 4\d\d", text)] == []


def work(shop, after=0):
    with ThreadPoolExecutor(1) as executor:  # Playwright has an event loop in this thread
        executor.submit(shop.work, after).result()


def press(page, name, role="button"):
    with page.expect_navigation():
        page.get_by_role(role, name=name, exact=True).last.click()


def check(page, name):
    """Assert that a page passes axe and fits the window, on a desktop and on a phone."""
    for width in (390, 1280):
        page.set_viewport_size({"width": width, "height": 800})
        if folder := os.environ.get("PORTAL_SCREENSHOTS"):
            page.screenshot(path=f"{folder}/{name}-{width}.png", full_page=not page.get_by_role("dialog").count())
        assert page.evaluate("document.documentElement.scrollWidth") <= width, name
        violations = Axe().run(page).response["violations"]
        assert [(item["id"], item["nodes"][0]["html"]) for item in violations] == [], (name, width)


@pytest.mark.full
@pytest.mark.parametrize("mode", ["with-scripts", "with-axe", "without-scripts"])
def test_customer_registers_an_endpoint_fixes_it_recovers_and_rotates(chromium, shop, mode):
    scripts = mode != "without-scripts"
    inspect = check if mode == "with-axe" else lambda page, name: None
    shop.hooks.answers["/broken"] = 500
    with open_portal(chromium, shop, scripts=scripts) as page:
        press(page, "Add endpoint", "link")
        page.get_by_label("Endpoint URL").fill(shop.hooks.url("/broken").removeprefix("http://"))
        page.get_by_label("Description").fill("Order fulfilment")
        page.get_by_label("Selected events").check()
        page.get_by_label("order.paid").check()
        press(page, "Add endpoint")
        expect(page.get_by_label("Endpoint URL")).to_have_attribute("aria-invalid", "true")
        inspect(page, "add-error")
        page.get_by_label("Endpoint URL").fill(shop.hooks.url("/broken"))
        press(page, "Add endpoint")
        press(page, "Reveal")
        old_secret = page.inner_text("#secret")

        missed = {shop.publish().deliveries[0] for _ in range(3)}
        work(shop)
        work(shop, "1m")
        missed.add(shop.publish().deliveries[0])
        work(shop)
        press(page, "Hide", "link")
        expect(page.locator(".title .badge")).to_have_text("Failing")
        expect(page.locator("#deliveries .badge")).to_have_text(["Retrying", "Failed", "Failed", "Failed"])
        inspect(page, "endpoint-failing")
        press(page, "order.paid", "link")
        expect(page.locator(".attempts strong")).to_have_text(["500 Internal Server Error"] * 2)
        inspect(page, "delivery-failed")

        press(page, shop.hooks.url("/broken"), "link")
        press(page, "Edit endpoint", "link")
        page.get_by_label("Endpoint URL").fill(shop.hooks.url("/fixed"))
        press(page, "Save changes")
        press(page, "Resend by period", "link")
        page.get_by_label("A specific time").check()
        zone = "Asia/Tokyo" if scripts else "UTC"
        page.get_by_label(f"Since {zone}").fill(time_in(zone))
        press(page, "Resend events")
        work(shop, 1)
        if not scripts:
            page.reload()
        expect(page.locator("#deliveries .badge")).to_have_text(["Succeeded"] * 4)
        expect(page.locator(".title .badge")).to_have_text("Active")
        assert {headers["webhook-id"] for path, headers, _ in shop.hooks.seen if path == "/fixed"} == missed

        press(page, "Rotate", "link")
        press(page, "Rotate secret")
        press(page, "Reveal")
        new_secret = page.inner_text("#secret")
        if scripts:
            page.get_by_label("Copy the signing secret").click()
            assert page.evaluate("navigator.clipboard.readText()") == new_secret
        shop.publish()
        work(shop)
        _, headers, body = shop.hooks.seen[-1]
        assert new_secret != old_secret
        assert Webhook(new_secret).verify(body, headers) == Webhook(old_secret).verify(body, headers)
        press(page, "Event catalog", "link")
        inspect(page, "catalog")


def time_in(zone):
    """Return the time of ten minutes ago, as a visitor in ``zone`` types it."""
    return f"{datetime.now(ZoneInfo(zone)) - timedelta(minutes=10):%Y-%m-%dT%H:%M}"


@pytest.mark.full
def test_every_page_and_form_is_accessible_and_fits_the_window(chromium, shop):
    with open_portal(chromium, shop, color="#0a7d55") as page:
        check(page, "endpoints-empty")
        options = {"description": "Order fulfilment", "headers": {"X-Api-Key": "1", "X-Region": "eu"}}
        endpoint = shop.acme.create(shop.hooks.url("/orders"), event_types=["order.paid", "order.refunded"], **options)
        shop.acme.create(shop.hooks.url("/accounting"), description="Accounting", event_types=["invoice.sent"])
        disabled = shop.acme.disable(shop.acme.create(shop.hooks.url("/" + "long" * 30)))
        shop.hooks.answers["/accounting"] = 503
        for event_type in ("order.paid", "invoice.sent", "order.paid", "order.refunded") * 7:
            shop.publish(event_type)
        delivery = shop.acme.send_example(endpoint)
        work(shop)
        for route, view in VIEWS.items():
            if view.dialog or not view.action:
                page.goto(MOUNT + fill(route, endpoint.id, delivery.id))
                check(page, view.dialog or view.page.__name__)
        page.goto(f"{MOUNT}/endpoints/{disabled.id}?status=failed")
        press(page, "Reveal")
        check(page, "endpoint-disabled")
        page.context.clear_cookies()
        page.goto(f"{MOUNT}/login?token=used")
        check(page, "link-expired")


@pytest.mark.full
@pytest.mark.parametrize("color", ["#fff", "#ffe01b", "#777777", "#000"])
def test_any_brand_colour_keeps_text_readable(chromium, shop, color):
    with open_portal(chromium, shop, color=color) as page:
        check(page, f"color-{color[1:]}")


@pytest.mark.slow
@pytest.mark.promise("portal-tab-account")
@pytest.mark.full_except("with-scripts")
@pytest.mark.parametrize("mode", ["with-scripts", "with-axe", "without-scripts"])
def test_two_tabs_keep_working_in_their_own_accounts(chromium, shop, mode):
    inspect = check if mode == "with-axe" else lambda page, name: None
    with open_portal(chromium, shop, scripts=mode != "without-scripts") as acme_tab:
        zenith_tab = acme_tab.context.new_page()
        zenith_tab.goto(shop.zenith.portal_link(MOUNT))
        for tenant, tab in (("acme", acme_tab), ("zenith", zenith_tab)):
            press(tab, "Add endpoint", "link")
            expect(tab.get_by_role("dialog").locator(".account strong")).to_have_text(tenant)
            tab.get_by_label("Endpoint URL").fill(shop.hooks.url(f"/{tenant}"))
            inspect(tab, f"tab-{tenant}-form")
            press(tab, "Add endpoint")
            tab.reload()
            expect(tab.locator("header .account strong")).to_have_text(tenant)
            assert [endpoint.url for endpoint in shop.app.endpoints(tenant).list()] == [shop.hooks.url(f"/{tenant}")]
            inspect(tab, f"tab-{tenant}")

        zenith_tab.goto(f"{MOUNT}/events")
        inspect(zenith_tab, "choose-account")
        press(zenith_tab, "Continue in zenith", "link")
        press(zenith_tab, "Sign out")
        assert zenith_tab.go_back().status == 403
        press(acme_tab, "Endpoints", "link")
        expect(acme_tab.locator("header .account strong")).to_have_text("acme")


@pytest.mark.full
@pytest.mark.parametrize(
    ("options", "expected"),
    [({}, ["light", "light"]), ({"color_scheme": "auto"}, ["light", "dark"]), ({"color_scheme": "dark"}, ["dark"] * 2)],
)
def test_dark_mode_is_opt_in(chromium, shop, options, expected):
    with open_portal(chromium, shop, **options) as page:
        for preference, scheme in zip(("light", "dark"), expected, strict=True):
            page.emulate_media(color_scheme=preference)
            expect(page.locator("html")).to_have_css("color-scheme", scheme)


@pytest.mark.full
@pytest.mark.parametrize("color", ["#4f46e5", "#000"])
def test_dark_mode_keeps_its_contrast(chromium, shop, color):
    endpoint = shop.acme.create(shop.hooks.url("/old"))
    (delivery_id,) = shop.publish().deliveries
    shop.hooks.answers["/old"] = 410
    work(shop)
    paths = {"endpoint": f"endpoints/{endpoint.id}", "delivery": f"deliveries/{delivery_id}", "new": "endpoints/new"}
    with open_portal(chromium, shop, color=color, color_scheme="dark") as page:
        for name, path in paths.items():
            page.goto(f"{MOUNT}/{path}")
            check(page, f"dark-{color[1:]}-{name}")


@pytest.mark.full
def test_customer_finds_the_blocking_event_and_resumes(chromium, shop):
    endpoint = shop.acme.create(shop.hooks.url("/old"))
    delivery_ids = [shop.publish(sequence="a", on_dead="block").deliveries[0] for _ in range(3)]
    shop.hooks.answers["/old"] = 410
    work(shop)
    shop.clock.advance(1)
    shop.acme.update(endpoint, url=shop.hooks.url("/new"))
    with open_portal(chromium, shop) as page:
        press(page, shop.hooks.url("/new"), "link")
        check(page, "endpoint-gone")
        shop.acme.enable(endpoint)
        work(shop)
        page.reload()
        expect(page.locator(".badge")).to_have_text(["Blocked", "Blocked", "Blocked", "Failed"])
        check(page, "endpoint-blocked")
        press(page, delivery_ids[0], "link")
        check(page, "delivery-blocking")
        page.goto(f"{MOUNT}/deliveries/{delivery_ids[1]}")
        check(page, "delivery-blocked")
        press(page, "Resume")
        work(shop, 1)
        expect(page.locator(".badge")).to_have_text(["Active", *["Succeeded"] * 3])
    assert shop.received("/new") == delivery_ids

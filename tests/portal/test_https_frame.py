"""The portal in Chromium, framed by a page of another HTTPS host."""

import contextlib
import html
import socket
import ssl
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import uvicorn
from playwright.sync_api import expect
from starlette.responses import HTMLResponse
from tests.support.certificates import Authority
from tests.support.console_people import launch_browser
from tests.support.portal_rig import MOUNT, host, shop_rig
from tests.support.scripted_server import OK, ReadRequest, ScriptedServer, Send

from redrive import AddressPolicy

pytestmark = [pytest.mark.slow, pytest.mark.promise("portal-embedding")]
LOOPBACK_ONLY = ("--no-proxy-server", "--host-resolver-rules=MAP *.shop.test 127.0.0.1, MAP * ~NOTFOUND")
PAYLOAD = '{"order":7,\r\n "note":"<é> \\"&amp;\\""}'


@contextlib.contextmanager
def serve_https(application, authority, name):
    """Serve an ASGI application on a loopback port, and yield its origin."""
    pair = authority.issue(name, host=name)
    files = {"ssl_certfile": pair.cert_file, "ssl_keyfile": pair.key_file}
    server = uvicorn.Server(uvicorn.Config(application, interface="asgi3", lifespan="off", log_config=None, **files))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=server.run, args=([listener],))
        thread.start()
        try:
            yield f"https://{name}:{listener.getsockname()[1]}"
        finally:
            server.should_exit = True
            thread.join()


@pytest.fixture
def shop(tmp_path, monkeypatch):
    with shop_rig(f"sqlite:///{tmp_path}/shop.db", monkeypatch) as rig:
        yield rig


@pytest.fixture
def authority(tmp_path):
    return Authority(tmp_path, "ca")


@pytest.fixture
def untrusted_url(shop, authority):
    """The URL of a receiver whose certificate comes from an authority that workers do not trust."""
    pair = authority.issue("receiver", host="127.0.0.1")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pair.cert_file, pair.key_file)
    with ScriptedServer([ReadRequest(), Send(OK)], tls=context) as server:
        ports = [server.port, shop.hooks.port]
        shop.app.endpoint_address_policy = AddressPolicy.build(["127.0.0.1/32"], ports, allow_http=True)
        yield f"https://127.0.0.1:{server.port}/"
        assert server.requests == []


@pytest.fixture
def frame(shop, authority):
    """The portal at webhooks.shop.test, in a page of app.shop.test."""

    async def settings_page(scope, receive, send):
        markup = f'<iframe src="{html.escape(link)}" allow="clipboard-write" width="1200" height="700"></iframe>'
        await HTMLResponse(markup)(scope, receive, send)

    with (
        serve_https(settings_page, authority, "app.shop.test") as origin,
        serve_https(
            host(shop.app, resolve_tenant=None, embed_origins=[origin]), authority, "webhooks.shop.test"
        ) as url,
        launch_browser(*LOOPBACK_ONLY) as browser,
    ):
        link = shop.acme.portal_link(url + MOUNT)
        permissions = ["clipboard-read", "clipboard-write"]
        page = browser.new_page(ignore_https_errors=True, permissions=permissions, timezone_id="Asia/Tokyo")
        page.goto(origin)
        yield page.frames[1]


def press(frame, name, role="button"):
    with frame.expect_navigation():
        frame.get_by_role(role, name=name, exact=True).last.click()


def go_back(frame):
    with frame.expect_navigation():
        frame.page.evaluate("history.back()")


def work(shop):
    with ThreadPoolExecutor(1) as executor:  # Playwright has an event loop in this thread
        executor.submit(shop.work, 1).result()


def test_customer_fixes_an_invalid_certificate_without_leaving_the_frame(shop, untrusted_url, frame):
    assert [(cookie["domain"], cookie["secure"]) for cookie in frame.page.context.cookies()] == [
        ("webhooks.shop.test", True)
    ]
    press(frame, "Add endpoint", "link")
    frame.get_by_label("Endpoint URL").fill(untrusted_url)
    press(frame, "Add endpoint")
    (endpoint,) = shop.acme.list()
    # The second half of a double click, which lands on a link of the new page.
    assert not frame.get_by_role("link", name="Edit endpoint").evaluate(
        "link => link.dispatchEvent(new MouseEvent('click', {detail: 2, bubbles: true, cancelable: true}))"
    )
    expect(frame.get_by_role("status")).to_be_visible()

    press(frame, "Reveal")
    expect(frame.locator("#secret")).to_have_text(shop.acme.reveal_secret(endpoint))
    press(frame, "verify", "link")
    go_back(frame)
    expect(frame.get_by_role("button", name="Reveal")).to_be_visible()
    assert "whsec_" not in frame.content()

    shop.app.publish("order.paid", PAYLOAD.encode(), event_id=7, tenant="acme", content_type="application/json")
    work(shop)
    press(frame, "Endpoints", "link")
    press(frame, untrusted_url, "link")
    press(frame, "Pending", "link")
    frame.get_by_label("Filter by type").fill("order.paid")
    frame.get_by_label("Period", exact=True).select_option("custom")
    frame.get_by_label("From Asia/Tokyo").fill("2020-01-01T09:00")
    press(frame, "Find")
    assert {"status=pending", "since_offset=-540"} <= set(frame.url.split("&"))
    press(frame, "order.paid", "link")
    expect(frame.locator(".attempts")).to_contain_text("certificate is not valid")

    press(frame, untrusted_url, "link")
    press(frame, "Edit endpoint", "link")
    shop.acme.update(endpoint, description="Changed in another tab")
    frame.get_by_label("Endpoint URL").fill(shop.hooks.url("/fixed"))
    press(frame, "Save changes")
    expect(frame.locator("[data-saved] strong")).to_have_text([untrusted_url, "Changed in another tab"])
    press(frame, "Save changes")
    go_back(frame)
    expect(frame.get_by_label("Endpoint URL")).to_have_value(shop.hooks.url("/fixed"))
    press(frame, "Cancel", "link")

    press(frame, "order.paid", "link")
    press(frame, "Resend")
    work(shop)
    expect(frame.locator(".title .badge")).to_have_text("Succeeded")
    frame.get_by_label("Copy the payload").click()
    expect(frame.get_by_label("Copy the payload")).to_have_text("Copied")
    ((_, _, signed_body),) = shop.hooks.seen
    assert frame.page.evaluate("navigator.clipboard.readText()").encode() == signed_body == PAYLOAD.encode()

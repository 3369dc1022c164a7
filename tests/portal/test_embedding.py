"""The portal in a frame of the application's page."""

import contextlib
import html

import pytest
from playwright.sync_api import expect
from starlette.applications import Starlette
from starlette.responses import HTMLResponse
from starlette.routing import Route
from tests.support.console_people import launch_browser
from tests.support.portal_rig import MOUNT, Visitor, host, shop_rig

from redrive.config.portal import parse_portal_options
from redrive.console.server import AsgiServer
from redrive.errors import ConfigError
from redrive.portal import Portal

pytestmark = pytest.mark.promise("portal-embedding")
ORIGIN = "https://app.example.com"
FRAME = {"sec-fetch-dest": "iframe", "sec-fetch-site": "same-site"}


@pytest.fixture
def shop(tmp_path, monkeypatch):
    with shop_rig(f"sqlite:///{tmp_path}/shop.db", monkeypatch) as rig:
        yield rig


def ancestors(response):
    return response.headers["content-security-policy"].partition("frame-ancestors ")[2]


def test_only_listed_origins_on_the_same_site_may_frame_the_portal(shop):
    assert ancestors(Visitor(shop.app).get("/", headers=FRAME)) == "'none'"
    options = parse_portal_options({"embed_origins": ["self", ORIGIN]}, "portal_options")
    visitor = Visitor(shop.app, **options)
    assert ancestors(visitor.get("/", headers=FRAME)) == f"'self' {ORIGIN}"
    assert ancestors(visitor.get("/", headers=FRAME | {"sec-fetch-site": "cross-site"})) == "'none'"


def test_embedding_page_cannot_post_forms(shop):
    visitor = Visitor(shop.app, embed_origins=[ORIGIN])
    assert visitor.post("/endpoints/new", FRAME | {"origin": ORIGIN}, url=shop.hooks.url("/")).status_code == 403


def test_signed_out_frame_links_to_the_login_page_instead_of_loading_it(shop):
    page = Visitor(shop.app, None, embed_origins=[ORIGIN], login_url="/login").get("/", headers=FRAME)
    assert (page.status_code, 'href="/login" target="_top"' in page.text) == (403, True)


@pytest.mark.parametrize(
    "origins",
    [ORIGIN, ["*"], ["https:"], ["https://*.example.com"], [f"{ORIGIN}/page"], [f"{ORIGIN}; img-src *"], [None]],
)
def test_anything_but_a_list_of_origins_is_refused(origins):
    with pytest.raises(ConfigError) as error:
        Portal(None, name="Shop", embed_origins=origins)
    assert error.value.param == "embed_origins"


@pytest.mark.slow
def test_portal_works_in_an_allowed_page_and_is_refused_in_others(shop):
    def serve(application):
        server = stack.enter_context(contextlib.closing(AsgiServer(application, "127.0.0.1", 0, only=True)))
        return server.address

    def settings_page(request):
        link = shop.acme.portal_link(portal + MOUNT)
        return HTMLResponse(f'<iframe src="{html.escape(link)}" width="1100" height="700"></iframe>')

    with contextlib.ExitStack() as stack:
        allowed, unlisted = (serve(Starlette(routes=[Route("/", settings_page)])) for _ in range(2))
        other_site = allowed.replace("127.0.0.1", "localhost")
        portal = serve(host(shop.app, resolve_tenant=None, embed_origins=[allowed, other_site]))
        page = stack.enter_context(launch_browser()).new_page()

        page.goto(allowed)
        frame = page.frame_locator("iframe")
        frame.get_by_role("link", name="Add endpoint").click()
        frame.get_by_label("Endpoint URL").fill(shop.hooks.url("/"))
        frame.get_by_role("button", name="Add endpoint").click()
        frame.get_by_role("button", name="Reveal").click()
        expect(frame.locator("#secret")).to_have_text(shop.acme.reveal_secret(shop.acme.list()[0]))
        expect(frame.locator(".brand")).to_have_count(0)

        for origin in (unlisted, other_site):
            with page.expect_event("requestfailed") as failed:
                page.goto(origin)
            assert (failed.value.url.startswith(portal), failed.value.failure) == (True, "net::ERR_BLOCKED_BY_RESPONSE")

"""The console in Chromium, on PostgreSQL, mounted in a host application that signs users in, behind nginx."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import expect
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import HTMLResponse, RedirectResponse, Response
from starlette.routing import Mount, Route
from tests.support.console_people import PageDriver, launch_browser
from tests.support.console_rig import INVALID, ConsoleRig, console_rig
from tests.support.reads_support import ledger_location
from tests.support.services.nginx import nginx_proxy

from redrive.console import Console
from redrive.console.server import AsgiServer
from redrive.domain.actor import Actor, Role
from redrive.domain.limits import Gate

pytestmark = pytest.mark.slow


@pytest.fixture(params=["postgres"])
def rig(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ConsoleRig]:
    with console_rig(ledger_location(request, tmp_path)) as rig:
        yield rig


async def log_in(request: Request) -> Response:
    if request.method == "GET":
        return HTMLResponse('<form method="post"><button>Log in</button></form>')
    response = RedirectResponse("/redrive/", 303)
    response.set_cookie("host_user", "ada", secure=True)
    return response


def host_user(request: Request) -> Actor | None:
    name = request.cookies.get("host_user")
    return Actor(name, Role.OPERATOR, "host") if name else None


@pytest.fixture
def url(rig: ConsoleRig, tmp_path: Path) -> Iterator[str]:
    console = Console(rig.app, resolve_actor=host_user)
    host = Starlette(routes=[Route("/redrive/login", log_in, methods=["GET", "POST"]), Mount("/redrive", console)])
    with (
        closing(AsgiServer(host, "127.0.0.1", 0, only=True, trusted_proxies=["127.0.0.1"])) as server,
        nginx_proxy(tmp_path, urlsplit(server.address).port or 0) as origin,
    ):
        yield f"{origin}/redrive"


@pytest.mark.promise("console-forms")
def test_operator_signs_in_edits_limits_and_goes_back(rig: ConsoleRig, url: str) -> None:
    rig.destination("crm")
    (dead,) = rig.publish()
    rig.work(INVALID)
    initech = Gate.for_tenant("initech")

    def concurrency() -> dict[str, int | None]:
        return {view.name: view.concurrency for view in rig.app.limits.list() if view.kind == "tenant"}

    with launch_browser() as chromium:
        context = chromium.new_context(ignore_https_errors=True)
        page = context.new_page()
        driver = PageDriver(page, keyboard=False)
        posted: list[str] = []
        page.on("request", lambda request: posted.append(request.url) if request.method == "POST" else None)

        page.goto(f"{url}/")
        expect(page.locator("h1")).to_contain_text("not signed in")
        page.goto(f"{url}/login")
        driver.press("Log in")
        expect(page.locator(".who")).to_contain_text("ada")

        driver.press("Limits", "link", within="header")
        for name, text in {"tenant": "initech", "concurrency": "2", "reason": "noisy"}.items():
            driver.fill(name, text)
        page.keyboard.press("Enter")
        expect(page.locator("main").get_by_role("status")).to_contain_text("tenant initech")
        assert page.url.startswith(f"{url}/limits?tenant=initech")
        assert concurrency() == {"initech": 2}

        # The table follows a colleague's change. The form keeps its input, and is then refused as stale.
        driver.fill("concurrency", "3")
        driver.fill("reason", "still noisy")
        rig.app.limits.set(initech, concurrency=77, actor="grace")
        expect(page.locator("#limits")).to_contain_text("77")
        driver.press("Save limits")
        expect(page.locator("#wrong")).to_be_visible()
        expect(page.locator("form.next")).to_contain_text("Current value: 77")
        expect(page.get_by_label("Max concurrency")).to_have_value("3")
        assert concurrency() == {"initech": 77}
        driver.press("Save limits")
        expect(page.locator("main").get_by_role("status")).to_contain_text("max concurrency 3")

        page.goto(f"{url}/deliveries/{dead}")
        driver.press("Show payload")
        expect(page.locator("pre")).to_be_visible()
        page.wait_for_load_state()
        posted.clear()
        page.reload()
        expect(page.get_by_role("button", name="Show payload")).to_be_visible()
        for path in (f"/deliveries/{dead}", *["/limits?tenant=initech"] * 3):
            response = page.go_back()
            assert response is not None
            assert (response.url.partition("&done=")[0], response.status) == (url + path, 200)
        assert (posted, concurrency()) == ([], {"initech": 3})

        driver.press("Theme t")
        page.locator("html[data-theme]").wait_for()
        (theme,) = (cookie for cookie in context.cookies() if cookie["name"] == "redrive_theme")
        assert (theme["path"], theme["secure"]) == ("/redrive", True)  # the scheme comes from X-Forwarded-Proto

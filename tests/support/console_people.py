"""Playwright helpers for console tests."""

import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any, Final

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, Locator, Page, expect, sync_playwright
from tests.support.console_rig import (
    ConsoleRig,
)
from tests.support.services.needs import required

from redrive.console import Console
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role

_EXPECTED_ERROR: Final = re.compile(r"with a status of (404|409|422)\b")
"""Chromium's log message for expected error pages: rejected forms and missing objects."""
COLOR_SCHEMES: Final[dict[int, Any]] = {1280: "light", 390: "dark"}
"""Theme by viewport width. Pages share styles, so most are checked in only one combination."""


@contextmanager
def launch_browser(*flags: str) -> Iterator[Browser]:
    """Launch the system's Chromium."""
    chromium = required("Chromium")
    expect.set_options(timeout=30_000)  # the default of 5 s is too short on a busy machine
    with sync_playwright() as playwright:
        # Containers have no user namespaces for its sandbox, and it visits nothing but the console that is served here.
        browser = playwright.chromium.launch(executable_path=chromium, args=["--no-sandbox", *flags])
        yield browser
        browser.close()


@contextmanager
def serve_console(rig: ConsoleRig) -> Iterator[str]:
    """Serve the console on a free port and yield its URL."""
    server = AsgiServer(Console(rig.app), "127.0.0.1", 0, only=True)
    try:
        yield server.address
    finally:
        server.close()


@contextmanager
def signed_in_page(
    chromium: Browser, rig: ConsoleRig, address: str, name: str, role: Role, *, still: bool = False, **options: Any
) -> Iterator[Page]:
    """Yield a signed-in browser page. Fail if the browser logs an unexpected message.

    ``still`` disables automatic refresh, because a key press during a reload never returns.
    """
    context = chromium.new_context(**options)
    if still:
        context.add_init_script("window.setInterval = () => 0")
    page = context.new_page()
    messages: list[str] = []
    page.on("console", lambda message: messages.append(message.text))
    page.on("pageerror", lambda error: messages.append(str(error)))
    page.goto(f"{address}/sign-in/{rig.app.tokens._create_sign_in_link(name, role)}")
    page.wait_for_url(f"{address}/")
    yield page
    context.close()
    assert [text for text in messages if not _EXPECTED_ERROR.search(text)] == []


class PageDriver:
    """Operates a page with the mouse, or with the keyboard only."""

    def __init__(self, page: Page, *, keyboard: bool) -> None:
        self.page, self.keyboard = page, keyboard

    def press(self, name: str, role: Any = "button", within: str = "body") -> None:
        """Activate a button or link by its accessible name."""
        locator = self.page.locator(within).get_by_role(role, name=name, exact=True).first
        if not self.keyboard:
            locator.click()
            return
        self._tab_to(locator)
        with self.page.expect_navigation():
            self.page.keyboard.press("Enter")

    def expand(self, text: str) -> None:
        """Open the disclosure whose summary has this text."""
        locator = self.page.locator("summary", has_text=text).first
        if not self.keyboard:
            locator.click()
            return
        self._tab_to(locator)
        self.page.keyboard.press("Enter")

    def fill(self, name: str, text: str, within: str = "main") -> None:
        """Fill in a field inside the selector ``within``."""
        locator = self.page.locator(f"{within} [name={name}]")
        if not self.keyboard:
            locator.fill(text)
            return
        self._tab_to(locator)
        self.page.keyboard.press("Control+A")
        self.page.keyboard.type(text)

    def _tab_to(self, locator: Locator) -> None:
        element = locator.element_handle()
        for _ in range(200):
            if self.page.evaluate("one => one === document.activeElement", element):
                return
            self.page.keyboard.press("Tab")
        raise AssertionError(f"no Tab leads to {locator}")


def page_problems(page: Page, name: str, *, frame: bool = False, looks: Iterable[int] = (1280, 390)) -> Iterator[str]:
    """Yield horizontal overflows at each width, and axe violations at the widths in ``looks``.

    ``frame`` includes the shared header and footer.
    """
    for width in (768, 1600, 1280, 390):
        page.set_viewport_size({"width": width, "height": 900})
        overflow_px = page.evaluate("document.documentElement.scrollWidth - innerWidth")
        if overflow_px > 0:
            yield f"{name} {width}: {overflow_px} px too wide"
        if width in looks:
            page.emulate_media(color_scheme=COLOR_SCHEMES[width])
            violations = Axe().run(page, None if frame else "main").response["violations"]
            yield from (
                f"{name} {COLOR_SCHEMES[width]}: {violation['id']} {violation['nodes'][0]['html'][:200]}"
                for violation in violations
            )

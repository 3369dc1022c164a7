"""Playwright helpers for console tests."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

from playwright.sync_api import Browser, Locator, Page, sync_playwright
from tests.acceptance.console_rig import Night
from tests.services.needs import required

from redrive.console import Console
from redrive.console.server import AsgiServer
from redrive.domain.actor import Role

_REFUSED: Final = re.compile(r"with a status of (404|409|422)\b")
"""Chromium's log message for expected error pages: rejected forms and missing objects."""


@contextmanager
def started() -> Iterator[Browser]:
    """Launch the system's Chromium."""
    chromium = required("Chromium")
    with sync_playwright() as playwright:
        # Containers have no user namespaces for its sandbox, and it visits nothing but the console that is served here.
        made = playwright.chromium.launch(executable_path=chromium, args=["--no-sandbox"])
        yield made
        made.close()


@contextmanager
def served(here: Night) -> Iterator[str]:
    """Serve the console on a free port and yield its URL."""
    server = AsgiServer(Console(here.app), "127.0.0.1", 0, only=True)
    try:
        yield server.address
    finally:
        server.close()


@contextmanager
def person(
    chromium: Browser, here: Night, address: str, name: str, role: Role, *, still: bool = False, **options: Any
) -> Iterator[Page]:
    """Yield a signed-in browser page. Fail if the browser logs an unexpected message.

    ``still`` disables automatic refresh, because a key press during a reload never returns.
    """
    context = chromium.new_context(**options)
    if still:
        context.add_init_script("window.setInterval = () => 0")
    page = context.new_page()
    said: list[str] = []
    page.on("console", lambda message: said.append(message.text))
    page.on("pageerror", lambda error: said.append(str(error)))
    page.goto(f"{address}/sign-in/{here.app.tokens.create_sign_in_link(name, role)}")
    page.wait_for_url(f"{address}/")
    yield page
    context.close()
    assert [text for text in said if not _REFUSED.search(text)] == []


class Hands:
    """Operates a page with the mouse, or with the keyboard only."""

    def __init__(self, page: Page, *, keyboard: bool) -> None:
        self.page, self.keyboard = page, keyboard

    def press(self, name: str, role: Any = "button", within: str = "body") -> None:
        """Activate a button or link by its accessible name."""
        wanted = self.page.locator(within).get_by_role(role, name=name, exact=True).first
        if not self.keyboard:
            wanted.click()
            return
        self._reach(wanted)
        with self.page.expect_navigation():
            self.page.keyboard.press("Enter")

    def fill(self, name: str, text: str, within: str = "main") -> None:
        """Fill in a field inside the selector ``within``."""
        wanted = self.page.locator(f"{within} [name={name}]")
        if not self.keyboard:
            wanted.fill(text)
            return
        self._reach(wanted)
        self.page.keyboard.press("Control+A")
        self.page.keyboard.type(text)

    def _reach(self, wanted: Locator) -> None:
        found = wanted.element_handle()
        for _ in range(200):
            if self.page.evaluate("one => one === document.activeElement", found):
                return
            self.page.keyboard.press("Tab")
        raise AssertionError(f"no Tab leads to {wanted}")

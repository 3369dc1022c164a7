"""Reads console pages and submits their forms, without a browser."""

import html
import re
import threading
from collections.abc import Callable
from typing import Any

import pytest
from starlette.testclient import TestClient
from tests.support.waiting import DEADLINE_S, until

from redrive.operations.replays.plans import Plans


def page_text(client: TestClient, path: str, status: int = 200) -> str:
    """Fetch a page and return its visible text."""
    response = client.get(path)
    assert response.status_code == status, response.text
    return visible(response.text)


def visible(page: str) -> str:
    bare = re.sub(r"<svg.*?</svg>|<head>.*?</head>", " ", page, flags=re.DOTALL)
    return " ".join(html.unescape(re.sub(r"<[^>]+>", " ", bare)).split())


def link(page: str, label: str) -> str:
    """Return the URL of the first link whose text starts with ``label``."""
    match = re.search(rf'<a [^>]*href="([^"]*)"[^>]*>(?:<svg.*?</svg>)?\s*{re.escape(label)}', page)
    assert match, f"no link {label!r}"
    return html.unescape(match[1])


def plan_replay(client: TestClient, page: str, recover_label: str) -> str:
    """Follow a link to the recovery preview, and from there return the replay form."""
    return client.get(link(client.get(link(page, recover_label)).text, "Plan a replay")).text


def form(page: str, button: str) -> tuple[str, dict[str, str]]:
    """Return the action URL and field values of the form with this button."""
    for action, inside in re.findall(r'<form[^>]* method="post" action="([^"]*)"[^>]*>(.*?)</form>', page, re.DOTALL):
        if match := re.search(rf"<button([^>]*)>(?:<svg.*?</svg>)?\s*{re.escape(button)}", inside):
            fields = re.findall(r'<input[^>]* name="([^"]*)"[^>]* value="([^"]*)"', inside)
            form_action = re.search(r'formaction="([^"]*)"', match[1])
            return html.unescape(form_action[1] if form_action else action), {
                name: html.unescape(value) for name, value in fields
            }
    raise AssertionError(f"no form {button!r}")


def press(client: TestClient, page: str, button: str, **fields: str) -> str:
    """Submit a form and return the resulting page."""
    action, filled = form(page, button)
    headers = {"content-type": "application/x-www-form-urlencoded"}  # which browsers send with an empty form too
    response = client.post(action, data=filled | fields, headers=headers)
    assert response.status_code == 200, visible(response.text)
    return response.text


def when_ready(client: TestClient, response: Any) -> Any:
    """Reload a page until its background task has finished, and return the last response."""
    responses = [response]

    def is_ready() -> bool:
        if 'aria-busy="true"' not in responses[-1].text:
            return True
        responses.append(client.get(responses[-1].url))
        return False

    until(is_ready)
    return responses[-1]


class BlockedPlans:
    """Blocks the previews selected by ``which`` until the test sets ``go``."""

    def __init__(
        self,
        monkeypatch: pytest.MonkeyPatch,
        name: str = "preview",
        should_block: Callable[[Any], bool] = lambda selection: True,
    ) -> None:
        self.begun, self.go = 0, threading.Event()
        original = getattr(Plans, name)

        def blocking(plans: Plans, selection: Any, **options: Any) -> Any:
            self.begun += 1
            assert not should_block(selection) or self.go.wait(DEADLINE_S)
            return original(plans, selection, **options)

        monkeypatch.setattr("redrive.console.background_queries.MAX_INLINE_DELIVERIES", 2)
        monkeypatch.setattr(Plans, name, blocking)

"""A ledger behind a running server, for actions through the CLI, the REST API and the console."""

import html
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from starlette.testclient import TestClient
from tests.support.console_rig import HOUR, ConsoleRig, console_rig
from tests.support.policies import full_policy

from redrive.api import Api
from redrive.console.server import AsgiServer

SLOW = full_policy(max_attempts=3, max_age=24 * HOUR, base=HOUR, cap=HOUR)
CONFIRM = ("--reason", "fixed", "--yes")


@pytest.fixture
def testbed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ConsoleRig]:
    monkeypatch.chdir(tmp_path)
    Path("redrive.toml").write_text("recovery.approve_discard_over = 2")
    with console_rig(tmp_path / "ledger.db", approve_discard_over=2) as console:
        console.destination("crm", policy=SLOW)
        yield console
        assert console.app.operations.verify().problems == ()


@pytest.fixture
def address(testbed: ConsoleRig) -> Iterator[str]:
    server = AsgiServer(Api(testbed.app), "127.0.0.1", 0, only=True)
    yield server.address
    server.close()


@pytest.fixture
def cli(testbed: ConsoleRig, address: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Point the CLI at the REST API, so that it uses the test's clock and also exercises the client."""
    monkeypatch.setenv("REDRIVE_LEDGER", address)
    monkeypatch.setenv("REDRIVE_TOKEN", testbed.token("ann"))


def submit(browser: TestClient, page: Any, **fields: str) -> Any:
    """Submit the confirmation form of a preview page."""
    ((action, form),) = re.findall(r'next" method="post" action="([^"]*)"(.*?)</form>', page.text, re.DOTALL)
    values = dict(re.findall(r'<input[^>]* name="([^"]*)"[^>]* value="([^"]*)"', form))
    return browser.post(html.unescape(action), data={**values, "reason": "checked", **fields})

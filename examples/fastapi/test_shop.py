"""Example tests of tasks in a FastAPI application."""

from collections.abc import Iterator
from pathlib import Path

import pytest
import shop
from fastapi.testclient import TestClient
from sqlalchemy import create_engine

from redrive.testing import Sandbox


@pytest.fixture
def sandbox(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Sandbox]:
    """Run the shop against a temporary database."""
    url = f"sqlite:///{tmp_path}/shop.db"
    monkeypatch.setattr(shop, "engine", create_engine(url))
    with Sandbox(shop.jobs) as sandbox:
        yield sandbox
    shop.engine.dispose()


def test_welcome_email_is_retried_with_the_same_id(sandbox: Sandbox, monkeypatch: pytest.MonkeyPatch) -> None:
    sent: list[str] = []

    def busy_once(to: str, subject: str, message_id: str) -> bool:
        sent.append(message_id)
        return len(sent) > 1

    monkeypatch.setattr(shop, "send_mail", busy_once)
    with TestClient(shop.api) as client:
        assert client.post("/customers", json={"email": "ada@example.org"}).status_code == 201
    sandbox.assert_enqueued(shop.welcome, {"email": "ada@example.org"}, times=1)
    assert sent == []  # nothing runs until drain()

    sandbox.drain()
    assert len(sent) == 2
    assert len(set(sent)) == 1  # the retry has the same ID, so the mail server can deduplicate

"""The Python examples in the guides behave as described."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from types import ModuleType
from unittest.mock import Mock, patch

import pytest
from fastapi.testclient import TestClient
from sqlalchemy import Engine, text
from tests.support.cli_rig import ok
from tests.support.pages import examples

from redrive import Redrive, Unknown
from redrive.testing import Sandbox

pytestmark = pytest.mark.slow

Load = Callable[[str], ModuleType]


@pytest.fixture
def load(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Load]:
    """Run all examples of a page as one script in an empty directory."""
    monkeypatch.chdir(tmp_path)
    module = ModuleType("__main__")

    def run(page: str) -> ModuleType:
        exec(compile("\n".join(examples(page)), f"{page}.md", "exec", dont_inherit=True), vars(module))
        return module

    yield run
    for value in vars(module).values():
        if isinstance(value, Redrive):
            value.close()
        elif isinstance(value, Engine):
            value.dispose()


def test_schedule_example_passes_its_payload_and_due_time(load: Load, capsys: pytest.CaptureFixture[str]) -> None:
    app = load("jobs/schedules").app
    assert app.tenant_schedules.payload("digest", tenant="acme") == {"days": 7}
    app.schedules.run("report", at=datetime(2026, 8, 21, tzinfo=UTC))
    app.run(burst=True)
    assert "1 days before 2026-08-21" in capsys.readouterr().out


@pytest.mark.parametrize(("lookups", "charges"), [([True], 1), ([False], 2), ([None, True], 1)])
def test_payment_example_checks_for_an_existing_charge_before_retrying(
    load: Load, lookups: list[bool | None], charges: int
) -> None:
    page = load("jobs/retries")
    page.payments = Mock(exists=Mock(side_effect=lookups), charge=Mock(side_effect=[Unknown(), None]))
    with Sandbox(page.app) as sandbox:
        page.charge.enqueue(4200)
        sandbox.drain()
    assert (page.payments.exists.call_count, page.payments.charge.call_count) == (len(lookups), charges)


def test_outbox_example_commits_or_rolls_back_the_order_row_and_its_event_together(load: Load) -> None:
    page = load("jobs/transactions")
    page.place_order("A-1")
    with patch.object(page, "award_points", Mock(using=Mock(side_effect=RuntimeError))), pytest.raises(RuntimeError):
        page.place_order("A-2")
    page.app.run(burst=True)
    with page.engine.connect() as connection:
        assert connection.execute(text("SELECT * FROM orders")).all() == [("A-1", 10)]
    republished = [page.app.publish("order.placed", {"id": key}, event_id=("placed", key)) for key in ("A-1", "A-2")]
    assert [event.created for event in republished] == [False, True]


def test_a_destination_is_registered_and_changed(load: Load) -> None:
    export, *commands = "".join(examples("webhooks/sending", "sh")).replace("\\\n", "").splitlines()
    for command in commands:
        ok(*shlex.split(command)[1:], env={"REDRIVE_LEDGER": export.removeprefix("export REDRIVE_LEDGER=")})
    page = load("webhooks/sending")
    assert len(page.event.deliveries) == 1
    settings = page.app.destinations.get("accounting", tenant="acme").settings
    assert (settings.timeouts.total, len(settings.secrets)) == (60, 2)
    assert page.app.publish("order.item.added", {}, event_id="item", tenant="acme").deliveries == ()


def test_fastapi_enqueues_one_job_per_customer(load: Load, capsys: pytest.CaptureFixture[str]) -> None:
    page = load("start/fastapi")
    with TestClient(page.api) as client:
        for _ in range(2):
            assert client.post("/customers", json={"email": "ada@example.org"}).status_code == 201
    page.jobs.run(burst=True)
    assert capsys.readouterr().out == "mail to ada@example.org\n"

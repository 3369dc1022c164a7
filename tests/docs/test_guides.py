"""The Python examples in the guides behave as described."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from pathlib import Path
from types import ModuleType
from unittest.mock import Mock, patch

import pytest
from fastapi.testclient import TestClient
from sqlalchemy import Engine, text
from tests.support.pages import examples

from redrive import Conflict, Redrive, Unknown
from redrive.testing import Sandbox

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


def test_jobs_example_deduplicates_by_key_and_distinguishes_int_from_string_keys(
    load: Load, capsys: pytest.CaptureFixture[str]
) -> None:
    app = load("jobs").app
    app.run(burst=True)
    assert capsys.readouterr().out == "invoice for A-1\n"
    assert not app.enqueue("invoice", {"id": "A-1"}, key="A-1").created
    with pytest.raises(Conflict):
        app.enqueue("invoice", {"id": "A-2"}, key="A-1")
    assert all(app.enqueue("invoice", {}, key=key).created for key in (7, "7"))


@pytest.mark.slow
@pytest.mark.parametrize(("lookups", "charges"), [([True], 1), ([False], 2), ([None, True], 1)])
def test_payment_example_checks_for_an_existing_charge_before_retrying(
    load: Load, lookups: list[bool | None], charges: int
) -> None:
    page = load("retries")
    page.payments = Mock(exists=Mock(side_effect=lookups), charge=Mock(side_effect=[Unknown(), None]))
    with Sandbox(page.app) as sandbox:
        page.app.enqueue("charge", {"cents": 4200}, key="A-1")
        sandbox.drain()
    assert (page.payments.exists.call_count, page.payments.charge.call_count) == (len(lookups), charges)


def test_outbox_example_commits_or_rolls_back_the_order_row_and_its_event_together(load: Load) -> None:
    page = load("outbox")
    page.place_order("A-1")
    with patch.object(page.app, "enqueue", side_effect=RuntimeError), pytest.raises(RuntimeError):
        page.place_order("A-2")
    page.app.run(burst=True)
    with page.engine.connect() as connection:
        assert connection.execute(text("SELECT * FROM orders")).all() == [("A-1", 10)]
    republished = [page.app.publish("order.placed", {"id": key}, event_id=("placed", key)) for key in ("A-1", "A-2")]
    assert [event.created for event in republished] == [False, True]


def test_an_embedded_worker_runs_a_batch(load: Load, capsys: pytest.CaptureFixture[str]) -> None:
    page = load("asyncio")
    assert [job.created for job in page.jobs] == [n != 1 for n in range(100)]
    assert [event.created for event in page.events] == [True] * 100

    async def work() -> list[str]:
        lines: list[str] = []
        async with asyncio.timeout(60), page.background_worker():
            while len(lines) < 100:
                lines += capsys.readouterr().out.splitlines()
                await asyncio.sleep(0.01)
        return lines

    assert sorted(asyncio.run(work())) == sorted(f"reindexed {n}" for n in range(100))


def test_a_destination_is_registered_and_changed(load: Load) -> None:
    page = load("sending-webhooks")
    assert len(page.event.deliveries) == 1
    assert page.app.destinations.get("accounting", tenant="acme").settings == page.updated != page.current
    assert page.app.publish("order.item.added", {}, event_id="item", tenant="acme").deliveries == ()


@pytest.mark.slow
def test_fastapi_enqueues_one_job_per_customer(load: Load, capsys: pytest.CaptureFixture[str]) -> None:
    page = load("fastapi")
    with TestClient(page.api) as client:
        for _ in range(2):
            assert client.post("/customers", json={"email": "ada@example.org"}).status_code == 201
    page.jobs.run(burst=True)
    assert capsys.readouterr().out == "mail to ada@example.org\n"

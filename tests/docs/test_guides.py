"""The Python examples in the guides behave as described."""

from collections.abc import Callable, Iterator
from pathlib import Path
from types import ModuleType
from unittest.mock import Mock, patch

import pytest
from fastapi.testclient import TestClient
from sqlalchemy import Engine, text
from tests.support.pages import examples

from redrive import Redrive, Unknown
from redrive.testing import Sandbox

pytestmark = [pytest.mark.slow, pytest.mark.real_migrations]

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


def test_fastapi_enqueues_one_job_per_customer(load: Load, capsys: pytest.CaptureFixture[str]) -> None:
    page = load("start/fastapi")
    with TestClient(page.api) as client:
        for _ in range(2):
            assert client.post("/customers", json={"email": "ada@example.org"}).status_code == 201
    page.jobs.run(burst=True)
    assert capsys.readouterr().out == "mail to ada@example.org\n"

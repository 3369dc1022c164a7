"""A deploy whose jobs fail with several exceptions, and an API on its ledger."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.console_rig import ConsoleRig, console_rig
from tests.support.policies import full_policy
from tests.support.reads_support import LEDGERS, ledger_location

from redrive import UNIQUE, Context, Permanent, Redrive
from redrive.api import Api
from redrive.console.server import AsgiServer
from redrive.ledger.integrity.verify import verify


def invoice(ctx: Context, order: dict[str, Any]) -> None:
    vat = order["<vat>"]
    json.loads(order["lines"])
    if not vat:
        raise Permanent("no VAT number for ada@example.com")


ONCE = full_policy(max_attempts=1)


@pytest.fixture(params=LEDGERS)
def scenario(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ConsoleRig]:
    with console_rig(ledger_location(request, tmp_path)) as new_scenario:
        monkeypatch.setenv("REDRIVE_LEDGER", new_scenario.desk.url)
        monkeypatch.setenv("REDRIVE_ENVIRONMENT", "test")
        new_scenario.desk.change("UPDATE @worker SET stopped_at = 1")
        yield new_scenario
        assert verify(new_scenario.desk.ledger).problems == ()


@pytest.fixture
def api(scenario: ConsoleRig) -> Iterator[str]:
    server = AsgiServer(Api(scenario.app), "127.0.0.1", 0, only=True)
    yield server.address
    server.close()


def deploy(
    scenario: ConsoleRig, orders: list[Any], function: Any = invoice, tenant: str = "acme", **options: Any
) -> list[str]:
    """Enqueue the orders, run a worker with this version of the handler, and return the delivery IDs."""
    with Redrive(scenario.desk.url, environment="test", clock=scenario.desk.clock) as app:
        app.handler("invoice", **{"policy": ONCE, **options})(function)
        ids = [app.enqueue("invoice", order, key=UNIQUE, tenant=tenant).delivery_id for order in orders]
        app.run(burst=True)
    return ids

"""A JSON number with more digits than a double reaches the handler with all of them."""

import copy
import json
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
from pydantic import BaseModel, ConfigDict
from starlette.testclient import TestClient
from tests.support.cli_rig import ok, run
from tests.support.source_rig import Source

from redrive import Redrive
from redrive.api import Api
from redrive.domain.actor import Role
from redrive.domain.payload import LongDecimal
from redrive.receiver import sign, verify

pytestmark = pytest.mark.promise("exact-decimals")

AMOUNTS = ["0.123456789012345678901", "-12345678901234567.89", "0.1000000000000000000001"]


@dataclass
class Line:
    price: Decimal
    weight: float


class Invoice(BaseModel):
    model_config = ConfigDict(strict=True)
    due: date
    lines: tuple[Line, ...]


@pytest.fixture
def app(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Redrive]:
    monkeypatch.chdir(tmp_path)
    with Redrive() as app:
        app.init()
        yield app


@pytest.mark.slow
def test_consumed_decimals_reach_a_task_and_its_child(request: pytest.FixtureRequest, app: Redrive) -> None:
    booked = []

    @app.task(name="book")
    def book(details: dict[str, Any]) -> None:
        booked.append(str(details["fee"]))

    @app.task(name="ship")
    def ship(amount: Decimal, invoice: Invoice, details: dict[str, Any]) -> None:
        (line,) = invoice.lines
        booked.extend([str(amount), str(line.price)])
        assert line.weight == float(amount)
        book.enqueue(copy.deepcopy(details))

    source = Source("redis-stream", request)
    app.add_queues(source.create())
    invoice = {"due": "2026-01-31", "lines": [{"price": "N", "weight": "N"}]}
    message = json.dumps({"amount": "N", "invoice": invoice, "details": {"fee": "N"}})
    source.publish([message.replace('"N"', amount) for amount in AMOUNTS])
    app.run(until_idle=True)
    assert sorted(booked) == sorted(AMOUNTS * 3)


@pytest.mark.slow
def test_command_and_api_keep_decimals_and_tell_them_apart(app: Redrive) -> None:
    booked = []
    app.handler("book")(lambda ctx, payload: booked.append(str(payload["amount"])))
    app.run(burst=True)  # registers the handler
    ok("enqueue", "book", f'{{"amount": {AMOUNTS[2]}}}', "--key", "1", "--allow-unknown")
    assert run("enqueue", "book", '{"amount": 0.1}', "--key", "1", "--allow-unknown").code
    token = app.tokens.create("ada", Role.ADMIN)[0]
    headers = {"authorization": f"Bearer {token}", "content-type": "application/json"}
    body = json.dumps({"jobs": [{"handler": "book", "key": "2", "payload": {"amount": "N"}}]}).replace(
        '"N"', AMOUNTS[1]
    )
    response = TestClient(Api(app), headers=headers).post("/api/v1/jobs", content=body)
    assert response.is_success, response.text
    app.run(until_idle=True)
    assert sorted(booked) == AMOUNTS[1:]


def test_receiver_keeps_decimals() -> None:
    secret, body = "whsec_" + "a" * 32, f"[{', '.join(AMOUNTS)}]".encode()
    assert list(map(str, verify(secret, sign(secret, body), body).json())) == AMOUNTS


def test_forwarded_decimal_keeps_its_digits_beside_a_tagged_value(app: Redrive) -> None:
    received = []
    child = app.task(name="child")(lambda details: received.append(str(details["amounts"][0])))
    child.enqueue({"amounts": (LongDecimal("12345678901234567.89"),), "day": date(2027, 1, 1)})
    app.run(burst=True)
    assert received == ["12345678901234567.89"]

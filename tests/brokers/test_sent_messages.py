"""Routing keys, properties and FIFO order of the messages that ``app.send`` publishes."""

import asyncio
import json
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from botocore.client import BaseClient
from botocore.exceptions import ClientError, ReadTimeoutError
from tests.support.broker_rig import connect, new_queue

from redrive import Conflict, PayloadInvalid, Redrive
from redrive.domain.limits import Rate
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.preview import Selection

QUICK = {"max_attempts": 5, "base": "1ms", "cap": "5ms"}
EXCHANGE = {"kind": "rabbitmq", "url": "env:UNUSED", "exchange": "shop"}
FIFO = {"kind": "sqs", "queue": "orders.fifo"}


@pytest.fixture
def app(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Redrive]:
    on_postgres = getattr(request, "param", "") == "postgres"
    with Redrive(request.getfixturevalue("database") if on_postgres else f"sqlite:///{tmp_path}/ledger.db") as app:
        app.init()
        yield app


def drain(table: dict[str, Any], count: int) -> list[Any]:
    """Receive and delete messages, and return their bodies in the order of arrival."""
    bodies: list[Any] = []
    with connect(table) as client:
        while len(bodies) < count and (batch := client.receive(10, 1)):
            bodies += [json.loads(item.message.body) for item in batch]
            client.ack(batch)
        assert client.depth().ready == 0
    return bodies


def replay_all(app: Redrive) -> None:
    pacing = Pacing(rate=Rate(1000, per_us=1_000_000))
    app.plans.create(Selection(), reason="fixed", start=True, attended=True, pacing=pacing)
    app.run(until_idle=True)


def stored(app: Redrive, delivery_id: str) -> Any:
    return json.loads(app.operations.payload(delivery_id)[1])


@pytest.mark.slow
@pytest.mark.promise("send-group-order")
@pytest.mark.parametrize(
    ("app", "count"),
    [("sqlite", 6), *(pytest.param(ledger, 60, marks=pytest.mark.full) for ledger in ("sqlite", "postgres"))],
    indirect=["app"],
)
def test_fifo_group_arrives_in_order_despite_retries_and_lost_responses(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch, app: Redrive, count: int
) -> None:
    table = new_queue(request, "sqs.fifo", policy=QUICK)
    app.add_queues({"orders": table})
    with connect(table) as client:
        client.setup()
    refused, lost = set(range(0, count, 5)), set(range(3, count, 7))
    call = BaseClient._make_api_call

    def unreliable(client: Any, operation: str, arguments: Any) -> Any:
        numbers = {int(entry["MessageBody"]) for entry in arguments["Entries"]} if "Send" in operation else set()
        if numbers & refused:
            refused.difference_update(numbers)
            raise ClientError({"Error": {"Code": "Internal"}, "ResponseMetadata": {"HTTPStatusCode": 500}}, operation)
        response = call(client, operation, arguments)
        if numbers & lost:
            lost.difference_update(numbers)
            raise ReadTimeoutError(endpoint_url="")
        return response

    monkeypatch.setattr(BaseClient, "_make_api_call", unreliable)
    for number in range(count):
        app.send("orders", number, key=number, group="account-1")
    app.run(until_idle=True)
    assert (drain(table, count), refused, lost) == (list(range(count)), set(), set())
    assert app.operations.verify().ok


@pytest.mark.full
@pytest.mark.promise("send-group-order")
@pytest.mark.parametrize("app", ["sqlite", "postgres"], indirect=True)
def test_replay_publishes_sixty_dead_letters_of_a_fifo_group_in_order(
    request: pytest.FixtureRequest, app: Redrive
) -> None:
    table = new_queue(request, "sqs.fifo", policy={"max_attempts": 1})
    app.add_queues({"orders": table})
    app.worker_settings = replace(app.worker_settings, breaker=replace(app.worker_settings.breaker, enabled=False))
    for number in range(60):
        app.send("orders", number, key=number, group="account-1", on_dead="continue")
    app.run(until_idle=True)  # the queue does not exist yet
    assert app.operations.status().dead_letters_open.count == 60
    with connect(table) as client:
        client.setup()
    replay_all(app)
    assert drain(table, 60) == list(range(60))
    assert app.operations.verify().ok


def test_fifo_group_and_sequence_default_to_each_other(app: Redrive) -> None:
    app.add_queues({"orders": FIFO, "unordered": FIFO | {"ordered": False}, "standard": {"kind": "sqs"}})

    def send(queue: str, **options: Any) -> tuple[str | None, bool]:
        job = asyncio.run(app.send_async(queue, "body", key=repr(options), **options))
        return stored(app, job.delivery_id).get("group"), app.operations.show(job.delivery_id).hold == "blocked"

    assert send("orders", group="a", on_dead="block") == ("a", True)
    assert send("orders", sequence=7) == ("7", True)
    assert send("orders", sequence=7, tenant="acme") == ("acme:7", True)
    assert send("orders", sequence=7, group="a") == ("a", True)
    assert len(send("orders", sequence="not a group")[0] or "") == 64
    assert send("orders") == (None, False)
    assert send("unordered", group="a") == send("standard", group="a") == ("a", False)
    with pytest.raises(PayloadInvalid) as caught:
        app.send("orders", "body", key=1, group="not a group")
    assert caught.value.param == "group"


@pytest.mark.slow
def test_tenants_job_can_send_to_a_group_without_naming_a_tenant(app: Redrive) -> None:
    app.add_queues({"orders": FIFO})
    app.add_queues({"orders": replace(app.queues["orders"], sandboxed=True)})

    @app.handler("ship")
    async def ship(ctx: Any, payload: Any) -> None:
        await app.send_async("orders", 1, key=1, group="a")

    job = app.enqueue("ship", None, key=1, tenant="acme")
    app.run(burst=True)
    assert app.operations.show(job.delivery_id).disposition == "delivered"


@pytest.mark.slow
@pytest.mark.rabbitmq
def test_routing_key_and_properties_reach_rabbitmq(request: pytest.FixtureRequest, app: Redrive) -> None:
    table = new_queue(request, "rabbitmq")
    table |= {"exchange": table["queue"], "routing_key": "order.*"}
    app.add_queues({"orders": table})
    text = dict.fromkeys(("content_type", "content_encoding", "correlation_id", "reply_to", "message_id", "type"), "é")
    times = {"timestamp": datetime(2026, 1, 1, tzinfo=UTC), "expiration": timedelta(hours=1)}
    properties = text | times | {"priority": 3, "app_id": None}
    app.send("orders", b"\xff", key=1, routing_key="order.paid", properties=properties)
    asyncio.run(app.send_async("orders", [], key=2, routing_key="order.sent", properties={"message_id": "m"}))
    with pytest.raises(Conflict):
        app.send("orders", b"\xff", key=1, routing_key="order.sent", properties=properties)
    assert not asyncio.run(app.ledger.outstanding([("queue.orders", 1)]))
    with connect(table) as client:
        client.setup()
        app.run(burst=True)
        received = {item.route[1]: item.message.properties for item in client.take(2)}
    assert received == {
        "order.paid": text | {"timestamp": 1767225600, "expiration": "3600000", "priority": 3, "delivery_mode": 2},
        "order.sent": {"content_type": "application/json", "message_id": "m", "delivery_mode": 2},
    }
    assert app.operations.verify().ok


@pytest.mark.parametrize(
    ("table", "options"),
    [
        (FIFO, {"routing_key": "a"}),
        (FIFO, {"properties": {"correlation_id": "a"}}),
        ({"kind": "redis-stream", "url": "env:UNUSED"}, {"properties": {"content_type": "a"}}),
        ({"kind": "bullmq", "url": "env:UNUSED"}, {"routing_key": "a"}),
        ({"kind": "rabbitmq", "url": "env:UNUSED"}, {"routing_key": "a"}),
        *((EXCHANGE, {"routing_key": value}) for value in ("é" * 128, "\ud800", 1)),
        *((EXCHANGE, {"properties": value}) for value in ([], {"user_id": "a"}, {"type": 1}, {"priority": 256})),
        *((EXCHANGE, {"properties": {"expiration": value}}) for value in (-1, "1h", True, 10**12)),
        (EXCHANGE, {"properties": {"timestamp": datetime.fromisoformat("2026-01-01")}}),
    ],
)
def test_routing_key_or_property_that_the_broker_cannot_carry_is_refused(table: Any, options: Any) -> None:
    with Redrive(queues={"orders": table}) as app, pytest.raises(PayloadInvalid) as caught:
        app.send("orders", [], key=1, **options)
    assert {caught.value.param} == options.keys()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "routing_key", "disposition", "attempts"),
    [
        ({}, "no.subscriber", "dead", 1),
        pytest.param({"unroutable": "discard"}, None, "no_op", 1, marks=pytest.mark.full),
        pytest.param({}, None, "dead", 5, marks=pytest.mark.full),
        pytest.param({"unroutable": "dead"}, None, "dead", 1, marks=pytest.mark.full),
        pytest.param({"unroutable": "retry"}, "no.subscriber", "dead", 5, marks=pytest.mark.full),
    ],
)
def test_unroutable_option_decides_the_outcome_of_a_message_without_subscribers(
    request: pytest.FixtureRequest, app: Redrive, options: Any, routing_key: str | None, disposition: str, attempts: int
) -> None:
    table = new_queue(request, "rabbitmq", policy=QUICK)
    table |= {"exchange": table["queue"], "routing_key": "subscribed"}
    with connect(table) as client:
        client.setup()
    app.add_queues({"orders": table | {"routing_key": "no.subscriber"} | options})
    job = app.send("orders", 1, key=1, routing_key=routing_key)
    app.send("orders", 2, key=2, routing_key="subscribed")
    app.run(until_idle=True)
    view = app.operations.show(job.delivery_id)
    assert (view.disposition, view.attempt, drain(table, 1)) == (disposition, attempts, [2])
    if disposition == "dead":
        with connect(table | {"routing_key": "no.subscriber"}) as client:
            client.setup()
        replay_all(app)
        assert drain(table, 1) == [1]


@pytest.mark.full
def test_failed_replay_of_a_queue_does_not_suggest_a_destination_test(
    request: pytest.FixtureRequest, app: Redrive
) -> None:
    app.add_queues({"orders": new_queue(request, "sqs", policy={"max_attempts": 1})})
    app.send("orders", 1, key=1)
    app.run(until_idle=True)
    replay_all(app)
    with pytest.raises(Conflict) as caught:
        app.plans.create(Selection(), reason="again", start=True)
    assert (caught.value.param, "destination test" in str(caught.value.hint)) == ("attended", False)

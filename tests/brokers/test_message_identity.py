"""Which consumed messages are duplicates, and which only look alike."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any
from uuid import uuid4

import pytest
from tests.support.broker_rig import connect, new_queue
from tests.support.source_rig import FIXTURES, Source

from redrive import Permanent, Redrive
from redrive.brokers.broker import OutgoingMessage
from redrive.domain.message import QueueMessage
from redrive.testing import Clock

pytestmark = pytest.mark.slow
text_brokers = pytest.mark.parametrize("kind", ["redis-stream", "sqs"])


@pytest.fixture(autouse=True)
def app(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Redrive]:
    monkeypatch.chdir(tmp_path)
    with Redrive() as app:
        app.init()
        yield app


def consume(app: Redrive) -> list[Any]:
    """Run a worker until it is idle, and return the list that receives each job's payload."""
    payloads: list[Any] = []
    app.handler("ship")(lambda ctx, payload: payloads.append(payload))
    app.run(until_idle=True)
    return payloads


@text_brokers
@pytest.mark.parametrize("copied_from", ["another queue", "another body"])
def test_messages_that_inherit_a_delivery_id_all_run(
    request: pytest.FixtureRequest, app: Redrive, kind: str, copied_from: str
) -> None:
    source = Source(kind, request)
    upstream = Source(kind, request) if copied_from == "another queue" else source
    with connect(upstream.create()["orders"]) as service:
        service.send(QueueMessage(b"1" if copied_from == "another queue" else b"0"))
        service.ack(received := service.take(1))
    app.add_queues(source.create())
    source.publish([1, 1, 2], received[0].message.headers)
    assert (sorted(consume(app)), source.dead_bodies()) == ([1, 1, 2], [])


@text_brokers
def test_delivery_that_another_ledgers_outbox_publishes_twice_runs_once(
    request: pytest.FixtureRequest, app: Redrive, kind: str
) -> None:
    source = Source(kind, request)
    app.add_queues(queues := source.create())
    with connect(queues["orders"]) as outbox:
        outbox.publish([OutgoingMessage(QueueMessage(b"1"), "dlv_1")] * 2)
    assert (consume(app), source.remaining(), source.dead_bodies()) == ([1], 0, [])
    assert not app.enqueue("ship", 1, key=("orders", "dlv_1")).created  # the key that earlier releases derive


def send_from(url: str, table: dict[str, Any], messages: dict[int, Any]) -> None:
    """Send messages with their keys from another ledger."""
    with Redrive(url, queues={"orders": {name: table[name] for name in ("kind", "url", "queue")}}) as sender:
        sender.init()
        for key, body in messages.items():
            sender.send("orders", body, key=key)
        sender.run(until_idle=True)


@pytest.mark.parametrize("kind", [*FIXTURES, "sqs.fifo"])
def test_messages_of_two_ledgers_with_one_key_both_run_but_not_again_after_a_restore(
    request: pytest.FixtureRequest, app: Redrive, kind: str
) -> None:
    table = new_queue(request, kind, consume="ship")
    with connect(table) as client:
        client.setup()
        with Redrive("sqlite:///payment.db") as payment:
            payment.init()
        backup = Path("payment.db").read_bytes()
        send_from("sqlite:///payment.db", table, {1: "same", 2: "payment"})
        send_from("sqlite:///cart.db", table, {1: "same", 2: "cart"})
        Path("payment.db").write_bytes(backup)
        send_from("sqlite:///payment.db", table, {1: "same", 2: "payment"})
        assert client.depth().ready == (4 if kind == "sqs.fifo" else 6)
        app.add_queues({"orders": table | {"body": "bytes"}})
        assert (sorted(consume(app)), client.depth().dead) == ([b"cart", b"payment", b"same", b"same"], 0)


def test_replayed_dead_letter_is_a_duplicate_of_the_message_that_another_ledger_sent(
    request: pytest.FixtureRequest, app: Redrive
) -> None:
    table = new_queue(request, "rabbitmq", consume="ship")
    with connect(table) as client:
        client.setup()
        send_from("sqlite:///payment.db", table, {1: 1})
        client.reject(client.take(1))
        (dead_letter,) = client.take(1, dead=True)
        client.publish([OutgoingMessage(dead_letter.message, "dlv_2", 1, "importer")])
        client.publish([OutgoingMessage(dead_letter.message, "dlv_3", 1, "another importer")])
    app.add_queues({"orders": table})
    assert (consume(app), app.operations.status().duplicates.count) == ([1], 1)


@pytest.mark.critical
def test_delivery_from_before_the_upgrade_is_a_duplicate_of_its_copy_in_the_queue(
    request: pytest.FixtureRequest, app: Redrive
) -> None:
    source = Source("rabbitmq", request)
    app.add_queues(source.create())
    sent = app.send("orders", 1, key=1).delivery_id
    app.ledger.transact_sync(lambda tx, now: tx.run("UPDATE ledger SET legacy_seq = 1"))  # as migrated
    source.client.Producer().publish("1", source.queue, headers={"redrive-id": sent}, message_id=sent)
    payloads = consume(app)
    app.run(until_idle=True)
    assert (payloads, app.operations.status().duplicates.count, source.dead_bodies()) == ([1], 1, [])


@pytest.mark.parametrize(("header_count", "labels"), [(9, {"redrive-id"}), (10, set())])
def test_sqs_message_with_many_headers_keeps_them_all(
    request: pytest.FixtureRequest, header_count: int, labels: set[str]
) -> None:
    headers = {f"h{number}": "value" for number in range(header_count)}
    with connect(Source("sqs", request).create()["orders"]) as client:
        client.send(QueueMessage(b"1", headers))
        assert client.take(1)[0].message.headers.keys() == headers.keys() | labels


@pytest.mark.parametrize("store_headers", ["auto", "never"])
def test_message_with_another_routing_key_conflicts_and_can_be_replayed(
    request: pytest.FixtureRequest, app: Redrive, store_headers: str
) -> None:
    source = Source("rabbitmq", request)
    options = {"exchange": source.queue, "routing_key": "order.#", "store_headers": store_headers}
    app.add_queues(queues := source.create(key="id", **options))
    for event in ("order.created", "order.cancelled", "order.created"):
        source.client.Producer().publish({"id": 7}, event, exchange=source.queue)
    assert consume(app) == [{"id": 7}]
    with connect(queues["orders"]) as client:
        assert client.depth() == (0, 1)
        assert client.take(1, dead=True)[0].message.origin == {"queue": source.queue, "routing_key": "order.cancelled"}


@pytest.mark.parametrize("kind", FIXTURES)
@pytest.mark.full_except("redis-stream")
def test_message_with_other_headers_conflicts_unless_only_its_transport_differs(
    request: pytest.FixtureRequest, url: str, kind: str
) -> None:
    source = Source(kind, request)
    with Redrive(url, queues=source.create(key="id")) as app:
        app.init()
        source.publish([{"id": 1}], {"event": "created", "traceparent": "first"})
        source.publish([{"id": 2}])
        payloads = consume(app)
        app.enqueue("ship", {"id": 3}, key=3)
        source.publish([{"id": 1}], {"event": "created", "traceparent": "second", "x-retry-count": "1"})
        source.publish([{"id": 2}], {"redrive-id": "dlv_1", "X-Request-ID": "second"})
        source.publish([{"id": 1}, {"id": 2}, {"id": 3}], {"event": "cancelled"})
        app.run(until_idle=True)
        assert app.operations.verify().ok
    assert sorted(payload["id"] for payload in payloads) == [1, 2, 3]
    assert (source.remaining(), source.dead_bodies()) == (0, ['{"id": 1}', '{"id": 2}'])


@pytest.mark.parametrize("age", ["1h", "2d"], ids=["stored", "deleted by retention"])
def test_message_with_the_key_of_another_queues_message_conflicts(
    request: pytest.FixtureRequest, url: str, age: str
) -> None:
    reserved, released, clock = Source("redis-stream", request), Source("redis-stream", request), Clock()
    queues = {"reserved": reserved.create(key="id")["orders"], "released": released.create(key="id")["orders"]}
    with Redrive(url, queues=queues, clock=clock, retention={"delivered": "1d", "identity": "400d"}) as app:
        app.init()
        reserved.publish([{"id": 1}] * 2)
        payloads = consume(app)
        clock.advance(age)
        app.operations.purge(app.retention, actor="test")
        released.publish([{"id": 1}, {"id": 2}])
        app.run(until_idle=True)
    assert (payloads, reserved.dead_bodies(), released.dead_bodies()) == ([{"id": 1}, {"id": 2}], [], ['{"id": 1}'])


def test_message_with_headers_conflicts_once_retention_has_deleted_the_first_job(
    request: pytest.FixtureRequest, url: str
) -> None:
    source, clock = Source("redis-stream", request), Clock()
    retention = {"delivered": "1d", "identity": "400d"}
    with Redrive(url, queues=source.create(key="id"), clock=clock, retention=retention) as app:
        app.init()
        source.publish([{"id": 1}], {"event": "created"})
        source.publish([{"id": 2}])
        payloads = consume(app)
        clock.advance("2d")
        assert app.operations.purge(app.retention, actor="test")
        source.publish([{"id": 1}], {"event": "cancelled"})
        source.publish([{"id": 2}])
        app.run(until_idle=True)
    assert (len(payloads), source.remaining(), source.dead_bodies()) == (2, 0, ['{"id": 1}'])


@text_brokers
@pytest.mark.full_except("redis-stream")
def test_text_key_matches_the_job_whose_key_is_that_integer_or_uuid(
    request: pytest.FixtureRequest, url: str, kind: str
) -> None:
    source, order_id, payloads = Source(kind, request), uuid4(), []
    with Redrive(url, queues=source.create(key="order")) as app:
        app.init()

        @app.handler("ship")
        def ship(ctx: Any, payload: int) -> None:
            payloads.append(payload)
            raise Permanent("policy")

        source.publish([0], {"order": "5"})
        app.enqueue("ship", 1, key=2)
        app.enqueue("ship", 2, key=order_id)
        app.run(until_idle=True)
        assert not app.enqueue("ship", 0, key=5).created
        for payload, key in [(0, "5"), (1, "2"), (2, str(order_id)), (4, "02"), (5, "2")]:
            source.publish([payload], {"order": key})
        app.run(until_idle=True)
        assert app.operations.verify().ok
    assert (sorted(payloads), source.remaining(), source.dead_bodies()) == ([0, 1, 2, 4], 0, ["5"])

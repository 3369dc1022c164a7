"""An imported message returns to the queue whose consumer failed it, or is left out, on real retry topologies."""

import json
import secrets
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import amqp
import boto3
import pytest
import redis
from tests.support.broker_rig import connect, new_queue
from tests.support.cli_rig import ok, run
from tests.support.import_rig import Rabbit, configure
from tests.support.source_rig import running_worker
from tests.support.waiting import until

from redrive import Redrive
from redrive.brokers.adapters.sqs import SqsAdapter
from redrive.domain.message import QueueMessage
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.replays.preview import Selection

EVERYTHING = Selection(DeadLetterFilter(cause="imported"), allow_in_doubt=True)


@pytest.fixture(autouse=True)
def app(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Redrive]:
    monkeypatch.chdir(tmp_path)
    with Redrive() as app:
        yield app


@pytest.fixture
def rabbit(rabbitmq_url: str) -> Iterator[Rabbit]:
    with closing(Rabbit(rabbitmq_url)) as rabbit:
        yield rabbit


def import_from(app: Redrive, **queues: dict[str, Any]) -> Any:
    """Configure the queues, import through the first one, and return the counts."""
    configure(**queues)
    app.add_queues(queues)
    return ok("dead", "import", next(iter(queues)), "-o", "json").json


def replay(app: Redrive) -> dict[str, int]:
    """Publish every eligible letter, and return the numbers left out."""
    preview = app.plans.preview(EVERYTHING)
    expected = app.operations.status().dispositions["delivered"].count + preview.selected
    app.plans.create(EVERYTHING, reason="fixed", start=True, attended=True)
    with running_worker(app):
        until(lambda: app.operations.status().dispositions["delivered"].count == expected)
    return dict(preview.left_out)


def republish(rabbit: Rabbit, queue: str, body: str, headers: dict[str, Any]) -> None:
    """Publish as a framework does when it moves a failed message, and wait until the queue has it."""
    before = rabbit.depth(queue)
    rabbit.channel.basic_publish(amqp.Message(body.encode(), application_headers=headers), "", queue)
    until(lambda: rabbit.depth(queue) > before)


def bodies(rabbit: Rabbit, queue: str) -> list[str]:
    return sorted(message.body.decode() for message in rabbit.consume(queue))


def spring(exchange: str, key: str) -> dict[str, str]:
    return {"x-original-exchange": exchange, "x-original-routingKey": key, "x-exception-message": "failed"}


@pytest.mark.full
def test_messages_in_a_shared_error_queue_are_replayed_to_the_source_queue_in_their_framework_headers(
    rabbit: Rabbit, app: Redrive
) -> None:
    billing, shipping = rabbit.orders, rabbit.sibling
    for queue in (billing, shipping):
        republish(rabbit, rabbit.dead, f"1 {queue}", {"NServiceBus.FailedQ": queue})
        republish(rabbit, rabbit.dead, f"2 {queue}", {"MT-Fault-InputAddress": f"rabbitmq://localhost/{queue}"})
        republish(rabbit, rabbit.dead, f"3 {queue}", spring("", queue))
    republish(rabbit, rabbit.dead, "either subscriber", spring(rabbit.exchange, "order.paid"))
    republish(rabbit, rabbit.dead, "no evidence", {})
    counts = import_from(app, billing=rabbit.table(), shipping=rabbit.table(queue=shipping))
    assert (counts["imported"], counts["unknown_origin"]) == (8, 2)
    assert app.plans.preview(Selection(DeadLetterFilter(destination="shipping"), allow_in_doubt=True)).selected == 3
    assert replay(app) == {"unknown_origin": 2}
    for queue in (billing, shipping):
        assert bodies(rabbit, queue) == [f"{number} {queue}" for number in (1, 2, 3)]
    republish(rabbit, rabbit.dead, "later", spring("", shipping))
    assert "redrive recover --destination shipping --allow-in-doubt" in ok("dead", "import", "billing").err


@pytest.mark.full
def test_message_without_a_source_header_is_not_replayed_once_its_error_queue_is_found_to_be_shared(
    rabbit: Rabbit, app: Redrive
) -> None:
    republish(rabbit, rabbit.dead, "no evidence", {})
    assert import_from(app, billing=rabbit.table())["assumed_origin"] == 1
    assert app.plans.preview(EVERYTHING).selected == 1
    republish(rabbit, rabbit.dead, "parcel", {"NServiceBus.FailedQ": rabbit.sibling})
    for _ in range(2):
        import_from(app, billing=rabbit.table())
        assert app.plans.preview(EVERYTHING).left_out == {"unknown_origin": 2}
    import_from(app, billing=rabbit.table(default_origin=True))
    assert replay(app) == {"unknown_origin": 1}
    assert (bodies(rabbit, rabbit.orders), bodies(rabbit, rabbit.sibling)) == (["no evidence"], [])


@pytest.mark.full
def test_exchange_bindings_configured_after_import_determine_where_spring_amqp_messages_are_replayed(
    rabbit: Rabbit, app: Redrive
) -> None:
    for key in ("invoice.due", "order.paid", "parcel.sent"):
        republish(rabbit, rabbit.dead, key, spring(rabbit.exchange, key))
    assert import_from(app, billing=rabbit.table())["unknown_origin"] == 3
    billing = rabbit.table(bindings={rabbit.exchange: ["order.*", "invoice.*"]})
    shipping = rabbit.table(queue=rabbit.sibling, bindings={rabbit.exchange: ["order.*", "parcel.#"]})
    import_from(app, billing=billing, shipping=shipping)
    assert replay(app) == {"unknown_origin": 1}
    assert bodies(rabbit, rabbit.orders) == ["invoice.due"]
    (parcel,) = rabbit.consume(rabbit.sibling)
    route = parcel.delivery_info["exchange"], parcel.delivery_info["routing_key"]
    assert (parcel.body, route[1]) == (b"parcel.sent", "parcel.sent")

    republish(rabbit, rabbit.dead, "parcel.sent", parcel.headers | spring(*route))
    counts = import_from(app, billing=billing, shipping=shipping)
    assert (counts["failed_again"], counts["unknown_origin"]) == (1, 0)


@pytest.mark.slow
def test_import_is_refused_when_two_queues_are_marked_as_the_default_source(rabbit: Rabbit) -> None:
    republish(rabbit, rabbit.dead, "no evidence", {})
    configure(a=rabbit.table(default_origin=True), b=rabbit.table(queue=rabbit.sibling, default_origin=True))
    assert run("dead", "import", "a", "-o", "json").error["param"] == "queues"
    assert rabbit.depth(rabbit.dead) == 1


def declare(rabbit: Rabbit, queue: str, target: str, exchange: str = "", **arguments: Any) -> str:
    """Declare a queue that dead-letters to ``target``. ``message_ttl`` stands for ``x-message-ttl``."""
    arguments |= {"dead_letter_exchange": exchange, "dead_letter_routing_key": target}
    x_arguments = {f"x-{name.replace('_', '-')}": value for name, value in arguments.items()}
    rabbit.channel.queue_declare(queue, durable=True, auto_delete=False, arguments=x_arguments)
    return queue


def take(rabbit: Rabbit, queue: str) -> Any:
    return until(lambda: rabbit.channel.basic_get(queue, no_ack=True))


def reject(rabbit: Rabbit, queue: str, *, requeue: bool = False) -> None:
    message = until(lambda: rabbit.channel.basic_get(queue))
    rabbit.channel.basic_reject(message.delivery_tag, requeue=requeue)


def retry_loop_then_parking_lot(rabbit: Rabbit, queue: str) -> None:
    declare(rabbit, queue, declare(rabbit, f"{queue}-pause", queue, message_ttl=0))
    rabbit.publish(queue, b"parcel")
    reject(rabbit, queue)
    reject(rabbit, queue)
    rabbit.channel.basic_publish(take(rabbit, queue), "", rabbit.dead)


def tiers_without_a_rejection(rabbit: Rabbit, queue: str) -> None:
    declare(rabbit, queue, rabbit.dead)
    message = amqp.Message(b"parcel")
    for tier in ("5s", "1m"):
        rabbit.channel.basic_publish(message, "", declare(rabbit, f"{queue}.retry.{tier}", queue, message_ttl=0))
        message = take(rabbit, queue)
    rabbit.channel.basic_publish(message, "", rabbit.dead)


def expiry_from_a_dead_letter_queue(rabbit: Rabbit, queue: str) -> None:
    declare(rabbit, queue, declare(rabbit, f"{queue}-held", rabbit.dead, message_ttl=0))
    rabbit.channel.basic_publish(amqp.Message(b"parcel"), "", declare(rabbit, f"{queue}-later", queue, message_ttl=0))
    reject(rabbit, queue)


def rejection_from_a_dead_letter_queue(rabbit: Rabbit, queue: str) -> None:
    declare(rabbit, queue, declare(rabbit, f"{queue}.dlq", rabbit.dead))
    rabbit.publish(queue, b"parcel")
    reject(rabbit, queue)
    reject(rabbit, f"{queue}.dlq")


def another_services_retry_through_the_exchange(rabbit: Rabbit, queue: str) -> None:
    wait = declare(rabbit, f"{rabbit.exchange}.wait", "parcel.sent", rabbit.exchange, message_ttl=0)
    first = declare(rabbit, f"{rabbit.exchange}.audit", wait)
    rabbit.channel.queue_bind(declare(rabbit, queue, rabbit.dead), rabbit.exchange, "parcel.*")
    rabbit.publish(first, b"parcel")
    reject(rabbit, first)
    reject(rabbit, queue)
    rabbit.channel.queue_bind(rabbit.orders, rabbit.exchange, "parcel.*")


def quorum_delivery_limit(rabbit: Rabbit, queue: str) -> None:
    declare(rabbit, queue, rabbit.dead, queue_type="quorum", delivery_limit=1)
    rabbit.publish(queue, b"parcel")
    for _ in range(2):
        reject(rabbit, queue, requeue=True)


@pytest.mark.slow
def test_replayed_message_returns_to_its_source_queue_in_every_retry_topology(rabbit: Rabbit, app: Redrive) -> None:
    topologies = [
        retry_loop_then_parking_lot,
        tiers_without_a_rejection,
        expiry_from_a_dead_letter_queue,
        rejection_from_a_dead_letter_queue,
        another_services_retry_through_the_exchange,
        quorum_delivery_limit,
    ]
    queues = {fail.__name__: f"{rabbit.exchange}.{fail.__name__}" for fail in topologies}
    for fail in topologies:
        fail(rabbit, queues[fail.__name__])
    until(lambda: rabbit.depth(rabbit.dead) == len(queues))
    tables = {name: rabbit.table(queue=queue) for name, queue in queues.items()}
    assert import_from(app, billing=rabbit.table(), **tables)["unknown_origin"] == 0
    assert replay(app) == {}
    assert {name: bodies(rabbit, queue) for name, queue in queues.items()} == {name: ["parcel"] for name in queues}
    assert bodies(rabbit, rabbit.orders) == []


@pytest.mark.full
def test_message_in_a_shared_sqs_dead_letter_queue_is_replayed_only_if_its_source_is_known(
    sqs_url: str, app: Redrive, monkeypatch: pytest.MonkeyPatch
) -> None:
    billing, shipping, dead = (f"{name}-{secrets.token_hex(4)}" for name in ("billing", "shipping", "error"))
    tables = {
        name: {"kind": "sqs", "url": sqs_url, "queue": queue, "dead": dead}
        for name, queue in (("billing", billing), ("shipping", shipping))
    }
    configure(**tables)
    for name in tables:
        ok("queue", "setup", name)
    received = SqsAdapter._received

    def with_source(adapter: SqsAdapter, raw: dict[str, Any], *arguments: Any) -> Any:
        if raw["Body"] == "moved by SQS":  # the emulator omits this attribute
            raw["Attributes"]["DeadLetterQueueSourceArn"] = f"arn:aws:sqs:us-east-1:123456789012:{shipping}"
        return received(adapter, raw, *arguments)

    monkeypatch.setattr(SqsAdapter, "_received", with_source)
    envelope = json.dumps({"Headers": {"NServiceBus.FailedQ": shipping}, "Body": "e30="})
    address = {"MT-Fault-InputAddress": {"DataType": "String", "StringValue": f"amazonsqs://us-east-1/{billing}"}}
    with closing(boto3.client("sqs", endpoint_url=sqs_url)) as sqs:
        urls = {queue: sqs.get_queue_url(QueueName=queue)["QueueUrl"] for queue in (billing, shipping, dead)}
        sqs.send_message(QueueUrl=urls[dead], MessageBody="no evidence")
        assert import_from(app, billing=tables["billing"])["unknown_origin"] == 1

        for body, attributes in (("moved by SQS", {}), (envelope, {}), ("fault", address)):
            sqs.send_message(QueueUrl=urls[dead], MessageBody=body, MessageAttributes=attributes)
        with connect(tables["shipping"]) as consumer:
            consumer.send(QueueMessage(b"poison"))
            consumer.reject(consumer.take(1))
        assert import_from(app, **tables)["unknown_origin"] == 0
        assert replay(app) == {"unknown_origin": 1}
        for queue, expected in ((billing, {"fault"}), (shipping, {"moved by SQS", envelope, "poison"})):
            messages = sqs.receive_message(QueueUrl=urls[queue], MaxNumberOfMessages=10)["Messages"]
            assert {message["Body"] for message in messages} == expected


def test_poison_entry_in_a_shared_dead_letter_stream_records_its_source_stream(request: pytest.FixtureRequest) -> None:
    table = new_queue(request, "redis-stream")
    with connect(table) as client:
        client.send(QueueMessage(b"poison"))
        client.reject(client.take(1))
        assert client.take(1, dead=True)[0].message.headers["redrive-origin"] == table["queue"]


@pytest.mark.full
def test_bullmq_jobs_with_the_same_id_return_to_their_own_queues(request: pytest.FixtureRequest, app: Redrive) -> None:
    tables = {name: new_queue(request, "bullmq") for name in ("billing", "shipping")}
    with redis.Redis.from_url(tables["billing"]["url"]) as server:
        for table in tables.values():
            key = f"bull:{table['queue']}:"
            server.hset(key + "meta", "version", "bullmq:6.9.0")
            server.hset(key + "1", mapping={"name": "n", "data": "{}", "opts": "{}", "timestamp": 1, "finishedOn": 2})
            server.zadd(key + "failed", {"1": 2})
        assert import_from(app, **tables)["imported"] == 1
        assert replay(app) == {}
        assert [server.llen(f"bull:{table['queue']}:wait") for table in tables.values()] == [1, 0]

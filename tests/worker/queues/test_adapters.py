"""The broker adapters, against RabbitMQ, Redis, moto and Node BullMQ workers."""

import asyncio
import contextlib
import json
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any
from unittest.mock import ANY

import pika
import pytest
import redis
from tests.support.broker_rig import connect, new_queue, node_worker

from redrive.brokers.broker import OutgoingMessage, QueueMissing
from redrive.brokers.dead_letters import formats
from redrive.domain.message import ID_HEADER, QueueMessage, TypedHeader, decode, encode
from redrive.worker.queues.broker import check

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore:.*BlockingConnection:DeprecationWarning")]
OK = "delivered/ok"
KINDS = ["rabbitmq", "sqs", "sqs.fifo", "redis-stream"]


@pytest.fixture
def channel(rabbitmq_url: str) -> Iterator[Any]:
    with contextlib.closing(pika.BlockingConnection(pika.URLParameters(rabbitmq_url))) as connection:
        opened = connection.channel()
        opened.confirm_delivery()
        yield opened


@pytest.mark.parametrize("kind", KINDS)
def test_each_broker_adapter_can_publish_receive_ack_and_reject_messages(
    request: pytest.FixtureRequest, kind: str
) -> None:
    table = new_queue(request, kind, consume="handler")
    messages = [QueueMessage(f"é{n:02}".encode(), {"text": "é", "raw": b"\xff\x00"}) for n in range(12)]
    with connect(table) as client:
        assert client.setup()
        assert client.setup() == []
        assert client.send(*messages) == [OK] * 12
        assert client.depth() == (12, 0)
        batch = sorted(client.take(12), key=lambda item: item.message.body)
        for item, sent in zip(batch, messages, strict=True):
            assert (item.message.body, item.redelivered) == (sent.body, False)
            assert item.message.headers.items() > sent.headers.items()
        client.ack(batch[1:])
        client.reject(batch[:1])
    with connect(table) as client:
        assert client.depth() == (0, 1)
        (dead,) = client.take(1, dead=True)
        assert dead.message.body == messages[0].body
        assert dead.message.headers.items() >= batch[0].message.headers.items()
        assert client.retry_window_s() == (180 if "sqs" in kind else None)


@pytest.mark.parametrize(("kind", "options"), [("rabbitmq", {}), ("redis-stream", {"reclaim": "1ms"})])
def test_unacknowledged_messages_are_redelivered(request: pytest.FixtureRequest, kind: str, options: Any) -> None:
    table = new_queue(request, kind, **options)
    with connect(table) as client:
        client.setup()
        client.send(QueueMessage(b"acknowledged"), QueueMessage(b"abandoned"))
        first, second = client.take(2)
        client.ack([first])
    with connect(table) as client:
        (redelivery,) = client.take(1)
    assert (redelivery.id, redelivery.redelivered) == (second.id, True)


@pytest.mark.parametrize("kind", ["rabbitmq", "sqs", "exchange"])
def test_a_missing_queue_is_retryable(request: pytest.FixtureRequest, kind: str) -> None:
    table = new_queue(request, "sqs" if kind == "sqs" else "rabbitmq")
    if kind == "exchange":
        table |= {"exchange": table["queue"], "routing_key": "order.paid"}
    with connect(table) as client:
        assert client.send(QueueMessage(b"a"), QueueMessage(b"a")) == ["retryable/rejected"] * 2
        with pytest.raises(QueueMissing):
            client.receive(1, 0)
        client.setup()
        assert client.send(QueueMessage(b"b")) == [OK]
        assert client.take(1)[0].message.body == b"b"


@pytest.mark.parametrize(("exchange_type", "depth"), [("headers", 1), ("fanout", 2), ("topic", 2)])
def test_rabbitmq_setup_does_not_subscribe_an_existing_queue_to_all_of_a_headers_exchange(
    request: pytest.FixtureRequest, channel: Any, exchange_type: str, depth: int
) -> None:
    table = new_queue(request, "rabbitmq")
    name = table["queue"]
    channel.exchange_declare(name, exchange_type, durable=True)
    channel.queue_declare(name, durable=True)
    if exchange_type == "headers":
        channel.queue_bind(name, name, arguments={"region": "eu"})
    with connect(table | {"exchange": name}) as client:
        client.setup()
        client.send(QueueMessage(b"a", {"region": "eu"}), QueueMessage(b"b", {"region": "us"}))
        assert client.depth().ready == depth


def test_rabbitmq_reports_an_outcome_for_each_message_of_a_batch(request: pytest.FixtureRequest, channel: Any) -> None:
    table = new_queue(request, "rabbitmq")
    channel.queue_declare(table["queue"], durable=True, arguments={"x-max-length": 1, "x-overflow": "reject-publish"})
    with connect(table) as client:
        outcomes = client.send(QueueMessage(b"a", {"n": 2**70}), QueueMessage(b"b"), QueueMessage(b"c"))
    assert outcomes == ["permanent/payload_invalid", OK, "retryable/rejected"]


def test_rabbitmq_keeps_a_rejected_message_if_the_dead_letter_queue_is_missing(
    request: pytest.FixtureRequest, channel: Any
) -> None:
    table = new_queue(request, "rabbitmq")
    channel.queue_declare(table["queue"], durable=True)
    with connect(table) as client:
        client.send(QueueMessage(b"poison"))
        client.reject(client.take(1))
    with connect(table) as client:
        assert client.take(1)[0].message.body == b"poison"


def test_rabbitmq_replay_returns_a_dead_letter_unchanged_to_its_source_queue_only(
    request: pytest.FixtureRequest, channel: Any
) -> None:
    table = new_queue(request, "rabbitmq")
    queue, sibling = table["queue"], table["queue"] + "-sibling"
    when = datetime(2026, 1, 2, tzinfo=UTC)
    headers = {"float": 1766622000.123, "long": pika.data.LongLong(5), "mixed": [Decimal("1.50"), when, {"$bytes": 1}]}
    with connect(table | {"exchange": queue, "routing_key": "order.paid"}) as client:
        client.setup()
        channel.queue_declare(sibling, durable=True)
        channel.queue_bind(sibling, queue, "#")
        sent = pika.BasicProperties(headers=headers | {"CC": [sibling]}, expiration="0", user_id="guest", priority=3)
        channel.basic_publish(queue, "order.paid", b"\xff\x00", sent)
        (dead,) = client.take(1, dead=True)
        assert client.send(decode(encode(dead.message))) == [OK]
    method, properties, body = channel.basic_get(queue, auto_ack=True)
    assert properties.headers.pop(ID_HEADER)
    assert properties.headers.pop("redrive-check")
    assert (method.routing_key, body) == ("order.paid", b"\xff\x00")
    assert vars(properties) == vars(pika.BasicProperties(headers=headers, priority=3, delivery_mode=2))
    assert isinstance(properties.headers["long"], pika.data.LongLong)
    assert channel.basic_get(sibling)[0] is None


@pytest.mark.parametrize("kind", ["rabbitmq", "sqs"])
def test_replay_keeps_the_id_by_which_consumers_deduplicate_and_a_copy_gets_its_own(
    request: pytest.FixtureRequest, kind: str
) -> None:
    table = new_queue(request, kind)
    origin = {"queue": table["queue"]}
    replay = QueueMessage(b"replay", {ID_HEADER: "original"}, origin=origin)
    with connect(table) as client:
        client.setup()
        assert client.send(replay, replace(replay, body=b"copy", origin=origin | {"copy_of": "dlv_1"})) == [OK] * 2
        headers = {item.message.body: item.message.headers for item in client.take(2)}
    assert headers[b"replay"].keys() == {ID_HEADER, "redrive-replay-id"}
    assert headers[b"replay"][ID_HEADER] == "original"
    assert headers[b"copy"].keys() - {"redrive-check"} == {ID_HEADER}
    assert headers[b"copy"][ID_HEADER] != "original"


def test_rabbitmq_does_not_mistake_a_delay_queue_for_a_dead_letters_source_queue(
    request: pytest.FixtureRequest, channel: Any
) -> None:
    table = new_queue(request, "rabbitmq")
    queue, delay = table["queue"], table["queue"] + "-delay"
    forward = {"x-message-ttl": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}
    with connect(table) as client:
        client.setup()
        channel.queue_declare(delay, durable=True, arguments=forward)
        channel.basic_publish("", delay, b"delayed")
        method, _, _ = next(channel.consume(queue, inactivity_timeout=60))
        channel.basic_reject(method.delivery_tag, requeue=False)
        letter = formats.read("rabbitmq", client.take(1, dead=True)[0])
    assert (letter.origin, letter.reason) == (queue, "consumer_rejected")


@pytest.mark.rabbitmq
def test_rabbitmq_receives_all_requeued_messages_in_one_batch(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.brokers.adapters.amqp._REFILL_S", 60)
    with connect(new_queue(request, "rabbitmq")) as client:
        client.setup()
        client.send(*[QueueMessage(b"x" * 50_000)] * 60)
        client.take(60)
        client.close()
        assert len(client.receive(60, 60)) == 60


def test_rabbitmq_accepts_celerys_url_for_the_default_vhost(request: pytest.FixtureRequest, rabbitmq_url: str) -> None:
    url = rabbitmq_url.replace("/%2F", "//")
    with connect(new_queue(request, "rabbitmq", url=url)) as client:
        assert client.setup()
    assert asyncio.run(check(url, "testing")).state == "ok"


def test_sqs_fifo_deduplicates_retries_but_not_replays(request: pytest.FixtureRequest) -> None:
    message = QueueMessage(b"a", {"n": TypedHeader("Number.int", "7")}, "customer-1")
    with connect(new_queue(request, "sqs.fifo")) as client:
        client.setup()
        for generation in (0, 0, 1):
            client.publish([OutgoingMessage(message, "dlv_1", generation)])
        assert client.depth().ready == 2
        labels = {ID_HEADER: "dlv_1", "redrive-check": ANY}
        assert client.take(1)[0].message == replace(message, headers={**message.headers, **labels})


def test_sqs_omits_the_delivery_id_from_messages_at_the_attribute_or_size_limit(request: pytest.FixtureRequest) -> None:
    messages = [QueueMessage(b"a", {f"h{n}": "x" for n in range(10)}), QueueMessage(b"b" * 2**20)]
    with connect(new_queue(request, "sqs")) as client:
        client.setup()
        assert client.send(*messages) == [OK, OK]
        assert sorted((item.message for item in client.take(2)), key=lambda message: message.body) == messages


def test_a_stream_entry_without_a_body_is_read_as_json(request: pytest.FixtureRequest) -> None:
    table = new_queue(request, "redis-stream")
    with redis.Redis.from_url(table["url"]) as server, connect(table) as client:
        for order in ("1", "2"):  # the second round starts without the stream and its group
            server.xadd(table["queue"], {"order": order})
            assert json.loads(client.take(1)[0].message.body) == {"order": order}
            server.delete(table["queue"])


@pytest.mark.parametrize("version", [5, 6])
@pytest.mark.full
def test_bullmq_adds_reads_and_retries_jobs_of_a_node_worker(request: pytest.FixtureRequest, version: int) -> None:
    table = new_queue(request, "bullmq")
    node_worker(table, 0, version=version)
    job = OutgoingMessage(
        QueueMessage('{"to":"é"}'.encode(), {"name": "mail", "attempts": 1, "removeOnComplete": True}), "dlv_1"
    )
    expected = [{"id": "dlv_1", "name": "mail", "data": {"to": "é"}, "attempts": 1}]
    with connect(table) as client:
        client.publish([job, job])
        assert client.depth() == (1, 0)
        assert node_worker(table, 1, "fail", version) == expected
        first = decode(encode(client.take(1, dead=True)[0].message))
        assert (client.receive(10, 0, dead=True), client.depth()) == ([], (0, 1))
        assert client.send(first, first) == [OK, "no_op/nothing_to_do"]
        node_worker(table, 1, "fail", version)
        second = client.take(1, dead=True)[0].message
        assert client.send(first, second) == [OK, "no_op/nothing_to_do"]
        assert node_worker(table, 1, version=version) == expected
        assert client.send(second) == ["no_op/nothing_to_do"]
        with redis.Redis.from_url(table["url"]) as server:
            server.delete(f"bull:{table['queue']}:events")  # the only record of the completion
        assert client.send(replace(second, origin={**second.origin, "in_flow": True})) == ["permanent/gone"]
        assert client.send(replace(second, origin={**second.origin, "job_id": "999"})) == ["permanent/gone"]
        assert client.send(second, second) == [OK, "no_op/nothing_to_do"]
        assert client.send(replace(second, origin={**second.origin, "timestamp": 1})) == ["permanent/gone"]
        assert node_worker(table, 1, version=version) == expected


@pytest.mark.parametrize("version", [5, 6])
@pytest.mark.full
def test_bullmq_parent_is_retried_only_after_its_children_complete(
    request: pytest.FixtureRequest, version: int
) -> None:
    table = new_queue(request, "bullmq")
    node_worker(table, 2, "flow", version)
    with connect(table) as client:
        child, parent = (item.message for item in client.take(2, dead=True))
        assert client.send(parent, child, parent) == ["retryable/retry_requested", OK, "retryable/retry_requested"]
        assert client.depth() == (1, 1)
        assert [job["id"] for job in node_worker(table, 1, version=version)] == ["child"]
        assert client.send(parent) == [OK]
        assert [job["id"] for job in node_worker(table, 1, version=version)] == ["parent"]
        assert client.depth() == (0, 0)


def test_bullmq_paging_survives_ties_removals_and_clock_skew(request: pytest.FixtureRequest) -> None:
    table = new_queue(request, "bullmq")
    key = f"bull:{table['queue']}:"
    with redis.Redis.from_url(table["url"]) as server, connect(table) as client:
        now = server.time()[0] * 1000

        def fail(job_id: str, at: int) -> None:
            server.hset(key + job_id, mapping={"name": "n", "data": "{}", "timestamp": 1, "finishedOn": at})
            server.zadd(key + "failed", {job_id: at})

        for number in range(7):
            fail(str(number), now + number // 5)
        assert [item.id for item in client.take(2, dead=True)] == ["0", "1"]
        server.zrem(key + "failed", "0", "2")
        fail("late", now - 5000)
        assert [item.id for item in client.take(5, dead=True)] == ["3", "4", "5", "6", "late"]
        assert client.receive(2, 0, dead=True) == []


@pytest.mark.parametrize(("version", "target"), [("", "paused"), ("bullmq:5.81.6", "paused"), ("bullmq:6.9.0", "wait")])
def test_bullmq_job_for_a_paused_queue_goes_to_the_list_that_its_version_reads(
    request: pytest.FixtureRequest, version: str, target: str
) -> None:
    table = new_queue(request, "bullmq")
    with redis.Redis.from_url(table["url"]) as server, connect(table) as client:
        server.hset(f"bull:{table['queue']}:meta", mapping={"version": version, "paused": 1})
        assert client.send(QueueMessage(b"{}")) == [OK]
        assert (server.llen(f"bull:{table['queue']}:{target}"), client.depth().ready) == (1, 1)


@pytest.mark.parametrize("lifo", [False, True])
@pytest.mark.parametrize(("version", "legacy_count"), [("", 0), ("", 1), ("bullmq:5.81.6", 0), ("bullmq:6.9.0", 1)])
def test_bullmq_job_for_a_paused_queue_does_not_hide_its_backlog(
    request: pytest.FixtureRequest, version: str, legacy_count: int, lifo: bool
) -> None:
    import bullmq

    async def add_job_and_resume() -> int:
        queue = bullmq.Queue(table["queue"], {"connection": table["url"]})
        await queue.add("own", {})
        await queue.resume()
        counts = await queue.getJobCounts("waiting")
        await queue.close()
        return int(counts["waiting"])

    table = new_queue(request, "bullmq")
    key, backlog = f"bull:{table['queue']}:", [f"own-{number}".encode() for number in range(8000)]
    with redis.Redis.from_url(table["url"]) as server, connect(table) as client:
        server.hset(key + "meta", mapping={"version": version, "paused": 1})
        server.rpush(key + "wait", *backlog)
        if legacy_count:
            server.rpush(key + "paused", "legacy")
        assert client.send(QueueMessage(b"{}", {"lifo": lifo})) == [OK]
        assert not set(server.lrange(key + "paused", 0, -1)) & set(backlog)
        assert asyncio.run(add_job_and_resume()) == 8002 + legacy_count


@pytest.mark.full
@pytest.mark.rabbitmq
def test_rabbitmq_refuses_a_message_over_its_own_limit_permanently(request: pytest.FixtureRequest) -> None:
    with connect(new_queue(request, "rabbitmq")) as client:
        client.setup()
        outcomes = client.send(QueueMessage(b"x" * (2**27 + 1)), QueueMessage(b"small"))
        assert outcomes == ["permanent/payload_invalid", "unknown/connection_lost"]
        assert client.send(QueueMessage(b"small")) == [OK]

"""Messages that the ledger records as delivered survive a broker restart, or ``check`` says why they may not."""

from contextlib import closing
from pathlib import Path

import pytest
import redis
from tests.support.broker_rig import Client, connect, new_queue
from tests.support.import_rig import Rabbit
from tests.support.services.brokers import RabbitServer, RedisServer

from redrive import Redrive
from redrive.brokers import health
from redrive.brokers.settings import parse_queues
from redrive.domain.message import QueueMessage


def states(table: dict[str, object]) -> list[str]:
    return [finding.state for finding in health.check(parse_queues({"orders": table}).values(), None)]


def move_transient_messages(rabbit: Rabbit, client: Client) -> None:
    """Leave a replayed message in the queue, and a poison message in the dead-letter queue."""
    rabbit.fail([b"replayed"], delivery_mode=1)
    (letter,) = client.take(1, dead=True)
    client.ack([letter])
    rabbit.publish(rabbit.orders, b"poison")
    client.reject(client.take(1))
    client.close()
    assert client.send(letter.message) == ["delivered/ok"]


@pytest.mark.full
def test_non_persistent_messages_become_persistent_when_replayed_or_dead_lettered(rabbitmq_url: str) -> None:
    with closing(Rabbit(rabbitmq_url)) as rabbit, connect(rabbit.table()) as client:
        move_transient_messages(rabbit, client)
        messages = rabbit.consume(rabbit.orders) + rabbit.consume(rabbit.dead)
    modes = [(message.body, message.properties.get("delivery_mode")) for message in messages]
    assert modes == [(b"replayed", 2), (b"poison", 2)]


@pytest.mark.full
def test_non_persistent_messages_survive_a_broker_crash_once_replayed_or_dead_lettered() -> None:
    with RabbitServer() as server:
        rabbit = Rabbit(server.url)
        with closing(rabbit.connection), connect(rabbit.table()) as client:
            move_transient_messages(rabbit, client)
            assert client.send(QueueMessage(b"sent", properties={"delivery_mode": 1})) == ["delivered/ok"]
        server.restart()
        with connect(rabbit.table()) as client:
            ready, dead = client.depth()
            # The crash may also undo an acknowledgement, which only duplicates a message.
            assert {item.message.body for item in client.take(ready)} >= {b"replayed", b"sent"}
            assert b"poison" in {item.message.body for item in client.take(dead, dead=True)}


@pytest.mark.full
def test_check_warns_about_rabbitmq_queues_that_are_not_durable(rabbitmq_url: str) -> None:
    with closing(Rabbit(rabbitmq_url)) as rabbit:
        assert states(rabbit.table()) == ["ok"]
        for count, queue in enumerate((rabbit.orders, rabbit.dead), 1):
            rabbit.channel.queue_delete(queue)
            rabbit.channel.queue_declare(queue, durable=False, auto_delete=False)
            assert states(rabbit.table()) == ["ok", *["warning"] * count]


@pytest.mark.full
def test_broker_health_check_warns_when_the_consumed_rabbitmq_queue_is_a_stream(rabbitmq_url: str) -> None:
    with closing(Rabbit(rabbitmq_url)) as rabbit:
        for kind, warnings in (("quorum", []), ("stream", ["warning"])):
            rabbit.channel.queue_delete(rabbit.orders)
            rabbit.channel.queue_declare(
                rabbit.orders, durable=True, auto_delete=False, arguments={"x-queue-type": kind}
            )
            assert states(rabbit.table()) == ["ok"]
            assert states(rabbit.table(consume="ship", key="id")) == ["ok", *warnings]


@pytest.mark.parametrize("kind", ["redis-stream", "bullmq"])
def test_check_warns_about_redis_that_can_lose_messages(request: pytest.FixtureRequest, kind: str) -> None:
    with RedisServer() as server, redis.Redis.from_url(server.url) as client:
        table = new_queue(request, kind, url=server.url)
        client.hset(f"bull:{table['queue']}:meta", "version", "bullmq:6.9.0")
        assert states(table) == ["ok"]
        client.config_set("appendonly", "no")
        assert states(table) == ["ok", "warning"]
        client.config_set("maxmemory-policy", "volatile-lru")  # evicts only keys with an expiry
        assert states(table) == ["ok", "warning"]
        client.config_set("maxmemory-policy", "allkeys-lru")
        assert states(table) == ["ok", "warning", "warning"]


def test_check_warns_about_a_bullmq_queue_with_the_wrong_prefix(request: pytest.FixtureRequest) -> None:
    with RedisServer() as server, redis.Redis.from_url(server.url) as client:
        table = new_queue(request, "bullmq", url=server.url)
        client.hset(f"shop:{table['queue']}:meta", "version", "bullmq:6.9.0")
        assert states(table) == ["ok", "warning"]
        assert states(table | {"prefix": "shop"}) == ["ok"]


def test_status_reports_a_bullmq_queue_with_the_wrong_prefix_as_missing(
    request: pytest.FixtureRequest, tmp_path: Path
) -> None:
    table = new_queue(request, "bullmq")
    with Redrive(f"sqlite:///{tmp_path}/ledger.db") as app:
        app.init()
        app.add_queues({"right": table | {"prefix": "shop"}, "wrong": table})
        app.send("right", {}, key=1)
        app.run(burst=True)
        statuses = {status.name: (status.state, status.messages) for status in app.queue_status()}
    assert statuses == {"right": ("ok", 1), "wrong": ("missing", None)}

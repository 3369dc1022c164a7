"""A captured task is stored and replayed as it arrived."""

import asyncio
import base64
import json
import zlib
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from kombu import Producer, Queue
from tests.support import stored
from tests.support.celery_shop import Shop
from tests.support.waiting import until

from redrive.brokers.adapters import open_broker
from redrive.brokers.broker import OutgoingMessage
from redrive.contrib.celery import capture
from redrive.domain.message import QueueMessage, decode
from redrive.errors import Conflict, PayloadInvalid


def publish(shop: Shop, *messages: QueueMessage) -> list[str]:
    capture(shop.producer, shop.app)
    batch = [OutgoingMessage(message, "dlv_1") for message in messages]
    return [outcome.kind for outcome in asyncio.run(open_broker(shop.app.queues["celery"]).publish(batch))]


def send_bytes(shop: Shop, body: bytes, content_type: str, headers: dict[str, Any]) -> None:
    with shop.producer.connection_for_write() as connection:
        options = {"routing_key": shop.queue, "declare": [Queue(shop.queue)], "app_id": "till"}
        Producer(connection).publish(body, content_type=content_type, headers=headers, **options)


@pytest.mark.slow
@pytest.mark.promise("celery-original-message")
@pytest.mark.parametrize("broker", ["redis_url", pytest.param("rabbitmq_url", marks=pytest.mark.full)])
def test_encrypted_task_stays_encrypted_and_is_replayed_as_it_arrived(
    shop: Shop, broker: str, request: pytest.FixtureRequest
) -> None:
    shop.settings["broker_url"] = shop.producer.conf.broker_url = request.getfixturevalue(broker)
    shop.configure(celery={"accept_content": ["application/x-sealed"]}, capture={}, meddle=True)
    body = zlib.compress(base64.b85encode(json.dumps([["4111-card"], {"tenant": "acme"}, {}]).encode()), 1)
    headers = {"task": "shop.echo", "id": "1", "shop-tenant": {"name": "acme"}, "compression": "application/x-gzip"}
    send_bytes(shop, body, "application/x-sealed", headers | {"argsrepr": "('4111-card',)"})
    with shop.celery_worker("--pool", "solo"):
        (letter,) = shop.dead_letters(1)
    assert (letter.tenant, letter.last_error) == ("acme", "ValueError")
    assert not any(b"4111-card" in file.read_bytes() for file in Path().glob("redrive.db*"))
    with pytest.raises(Conflict, match="JSON"):
        shop.app.correct(letter.delivery, [[], {}, {}], reason="wrong card", allow_in_doubt=True)
    stored = decode(shop.app.operations.payload(letter.delivery)[1])
    assert stored.body == body
    assert publish(shop, stored) == ["delivered"]
    with shop.producer.connection_for_read() as connection:
        message = Queue(shop.queue, channel=connection.default_channel).get(no_ack=True)
    assert (message.body, message.content_type) == (zlib.decompress(body), "application/x-sealed")
    assert message.headers == headers | {"argsrepr": "(hidden)", "redrive-id": "dlv_1"}
    assert message.properties["app_id"] == "till"


@pytest.mark.full
def test_publish_signal_cannot_change_the_tenant_of_a_replay(shop: Shop) -> None:
    with shop.celery_worker():
        shop.send("echo", headers={"shop-tenant": {"name": "acme"}})
        shop.dead_letters(1)
        shop.configure(meddle=True)
        Path("fixed").touch()
        with shop.redrive_worker():
            assert shop.replay().delivered == 1
    assert shop.completed()[0][3] == {"shop-tenant": {"name": "acme"}}


@pytest.mark.full
def test_pickled_and_undecodable_tasks_are_stored_and_pickled_ones_replay(shop: Shop) -> None:
    shop.send("echo", {3}, serializer="pickle")
    send_bytes(shop, b"[[", "application/json", {"task": "shop.note", "id": "1"})
    send_bytes(shop, b"[[", "application/json", {"task": "shop.note", "id": "2", "compression": "application/x-gzip"})
    with shop.celery_worker():
        errors = {letter.last_error for letter in shop.dead_letters(3)}
    assert errors == {"kombu.exceptions.ContentDisallowed", "kombu.exceptions.DecodeError", "zlib.error"}
    shop.configure(celery={"accept_content": ["pickle"]})
    with shop.celery_worker(), shop.redrive_worker():
        shop.send("echo", {4}, serializer="pickle")
        shop.dead_letters(4)
        Path("fixed").touch()
        assert shop.replay(scope="shop.echo").delivered == 2
    assert sorted(row[1] for row in shop.completed()) == [["{3}"], ["{4}"]]


@pytest.mark.full
@pytest.mark.parametrize(("protocol", "compression"), [(1, None), (2, "gzip")])
def test_json_task_can_be_corrected(shop: Shop, protocol: int, compression: str | None) -> None:
    shop.producer.conf.task_protocol = protocol
    Path("fixed").touch()
    with shop.celery_worker(), shop.redrive_worker():
        task_id = shop.send("charge", 1, compression=compression)
        (letter,) = shop.dead_letters(1)
        other_task = {"task": "shop.note", "id": task_id, "args": [], "kwargs": {}}
        with pytest.raises(PayloadInvalid):
            shop.app.correct(letter.delivery, other_task, reason="typo", allow_in_doubt=True)
        shop.app.correct(letter.delivery, [[2], {}, None], reason="typo", allow_in_doubt=True)
        assert until(shop.completed) == [[task_id, 2, "euro"]]


@pytest.mark.slow
def test_replay_that_rabbitmq_cannot_route_or_refuses_is_not_delivered(shop: Shop, rabbitmq_url: str) -> None:
    with closing(Shop(rabbitmq_url)) as rabbit:
        full = Queue(f"{rabbit.queue}-full", queue_arguments={"x-max-length": 0, "x-overflow": "reject-publish"})
        with rabbit.producer.connection_for_write() as connection:
            full.declare(channel=connection.default_channel)
        routes = [{"queue": "deleted"}, {"queue": full.name}, {"exchange": "deleted"}, {"queue": rabbit.queue}]
        tasks = [QueueMessage(b"[[], {}, {}]", {"task": "a", "id": "1"}, origin={"celery": route}) for route in routes]
        assert publish(rabbit, *tasks) == ["retryable", "retryable", "retryable", "delivered"]


@pytest.mark.full
@pytest.mark.real_migrations
def test_dead_letters_of_0_6_0_replay(shop: Shop, tmp_path: Path) -> None:
    """One is compressed, and the other pickled."""
    url = f"sqlite:///{tmp_path}/stored.db"
    stored.load("0.6.0", url, "celery")
    shop.configure(url, celery={"accept_content": ["json", "pickle"], "task_default_queue": "orders"})
    shop.app.init()
    Path("fixed").touch()
    with shop.celery_worker(), shop.redrive_worker():
        assert shop.replay().delivered == 2
    assert sorted(row[1] for row in shop.completed()) == [[1], [2]]

"""Dead-letter queues filled and read with clients other than redrive's, and a project that has only a configuration."""

import json
import secrets
import subprocess
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import amqp
import boto3
from tests.support.cli_rig import ok, spawn, wait_for_exit
from tests.support.waiting import until

from redrive import Redrive
from redrive.domain.message import decode

REPLAY = ("replay", "--destination", "orders", "--reason", "fixed", "--yes", "--rate", "100/s", "-o", "json")
TIMEOUT_S = 180


def configure(**queues: Mapping[str, object]) -> None:
    """Write ``redrive.toml`` in the current directory and create the ledger."""
    lines = []
    for name, table in queues.items():
        lines += [f"[queues.{name}]", *(f"{key} = {_toml(value)}" for key, value in table.items())]
    Path("redrive.toml").write_text("\n".join(lines))
    ok("init")


def _toml(value: object) -> str:
    if isinstance(value, Mapping):
        return "{" + ", ".join(f"{json.dumps(key)} = {_toml(item)}" for key, item in value.items()) + "}"
    return json.dumps(value)


def import_letters(*options: str) -> Any:
    return ok("dead", "import", "orders", *options, "-o", "json").json


def stored_bodies() -> list[tuple[bytes, str]]:
    """Return the body and category of each dead letter."""
    query = "SELECT payload, category FROM delivery JOIN dead_letter USING (seq) ORDER BY seq"
    with Redrive() as app:
        return [
            (decode(payload).body, category) for payload, category in app.ledger.read_sync(lambda tx: tx.rows(query))
        ]


@contextmanager
def worker() -> Iterator[None]:
    """Run ``redrive worker`` without an application."""
    process = spawn("worker", cwd=Path.cwd())
    try:
        yield
    finally:
        process.terminate()
        result = wait_for_exit(process)
    assert result.code == 0, result


@contextmanager
def consuming(receive: Callable[[], list[Any]], count: int) -> Iterator[list[Any]]:
    """Receive ``count`` messages in a thread, because a replay ends only once its messages have been consumed."""
    messages: list[Any] = []

    def has_all() -> bool:
        messages.extend(receive())
        return len(messages) >= count

    with ThreadPoolExecutor(1) as thread:
        consumer = thread.submit(until, has_all, TIMEOUT_S)
        yield messages
        consumer.result()
    messages.extend(receive())


@contextmanager
def running(*command: object, **options: Any) -> Iterator[None]:
    with subprocess.Popen([str(word) for word in command], stdin=subprocess.DEVNULL, **options) as process:
        try:
            yield
        finally:
            process.kill()


class Rabbit:
    """Two queues that subscribe to one topic exchange and share a dead-letter queue."""

    def __init__(self, url: str) -> None:
        self.url, self.exchange = url, f"shop-{secrets.token_hex(4)}"
        self.orders, self.sibling, self.dead = (f"{self.exchange}.{name}" for name in ("orders", "sibling", "dlq"))
        self.connection = amqp.Connection(f"127.0.0.1:{urlsplit(url).port}", connect_timeout=60)
        self.connection.connect()
        self.channel = self.connection.channel()
        self.channel.auto_decode = False
        durable = {"durable": True, "auto_delete": False}
        self.channel.exchange_declare(self.exchange, "topic", **durable)
        self.channel.queue_declare(self.dead, **durable)
        self.arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": self.dead}
        for queue in (self.orders, self.sibling):
            self.channel.queue_declare(queue, arguments=self.arguments, **durable)
            self.channel.queue_bind(queue, self.exchange, "order.*")

    def close(self) -> None:
        for queue in (self.orders, self.sibling, self.dead):
            self.channel.queue_delete(queue)
        self.connection.close()

    def table(self, **options: object) -> dict[str, object]:
        route = {"exchange": self.exchange, "routing_key": "order.new"}
        return {"kind": "rabbitmq", "url": self.url, "queue": self.orders, "dead": self.dead, **route, **options}

    def depth(self, queue: str) -> int:
        return int(self.channel.queue_declare(queue, passive=True).message_count)

    def publish(self, queue: str, body: bytes) -> None:
        self.channel.basic_publish(amqp.Message(body), "", queue)

    def consume(self, queue: str, *, reject: bool = False) -> list[Any]:
        """Acknowledge or reject the waiting messages, and return them."""
        messages = []
        while (message := self.channel.basic_get(queue, no_ack=not reject)) is not None:
            messages.append(message)
            if reject:
                self.channel.basic_reject(message.delivery_tag, requeue=False)
        return messages

    def fail(self, bodies: list[bytes], **properties: Any) -> None:
        """Publish to both subscribers. The sibling processes the messages, and ``orders`` rejects them."""
        for body in bodies:
            self.channel.basic_publish(amqp.Message(body, **properties), self.exchange, "order.paid")
        until(lambda: self.depth(self.orders) == self.depth(self.sibling) == len(bodies))
        self.consume(self.sibling)
        self.consume(self.orders, reject=True)
        until(lambda: self.depth(self.dead) == len(bodies))


class Sqs:
    """A queue that dead-letters a message after one receipt."""

    def __init__(self, endpoint: str, suffix: str = "", visibility_s: int = 0) -> None:
        self.client = boto3.client("sqs", endpoint_url=endpoint)
        self.name, dead = (f"{word}-{secrets.token_hex(4)}{suffix}" for word in ("orders", "dlq"))
        self.table = {"kind": "sqs", "url": endpoint, "queue": self.name, "dead": dead}
        fifo = {"FifoQueue": "true"} if suffix else {}
        self.dead = self.client.create_queue(QueueName=dead, Attributes=fifo)["QueueUrl"]
        arn = self.client.get_queue_attributes(QueueUrl=self.dead, AttributeNames=["QueueArn"])["Attributes"]
        policy = json.dumps({"deadLetterTargetArn": arn["QueueArn"], "maxReceiveCount": 1})
        attributes = {"RedrivePolicy": policy, "VisibilityTimeout": str(visibility_s), **fifo}
        self.url = self.client.create_queue(QueueName=self.name, Attributes=attributes)["QueueUrl"]

    def close(self) -> None:
        self.client.close()

    def receive(self) -> list[Any]:
        everything = {"MessageAttributeNames": ["All"], "MessageSystemAttributeNames": ["All"]}
        return self.client.receive_message(QueueUrl=self.url, **everything).get("Messages", [])

"""Queues that tests fill and inspect with other clients, as a producer without redrive would."""

import asyncio
import contextlib
import io
import json
import logging
import secrets
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import boto3
import kombu
import pytest
import redis
from tests.support.cli_rig import ok

from redrive import Redrive

FIXTURES = {"rabbitmq": "rabbitmq_url", "redis-stream": "redis_url", "sqs": "sqs_url"}


class Source:
    """A uniquely named broker queue, configured as ``orders`` and consumed by the handler ``ship``."""

    def __init__(self, kind: str, request: pytest.FixtureRequest, url: str = "") -> None:
        self.kind, self.url = kind, url or request.getfixturevalue(FIXTURES[kind])
        self.queue = f"orders-{secrets.token_hex(6)}"
        self.dead = f"{self.queue}-dead"
        if kind == "rabbitmq":
            self.client = kombu.Connection(self.url, transport_options={"confirm_publish": True})
        elif kind == "sqs":
            self.client = boto3.client("sqs", endpoint_url=self.url)
        else:
            self.client = redis.Redis.from_url(self.url)
        request.addfinalizer(self.client.close)

    def configure(self, **options: Any) -> dict[str, Any]:
        """Write ``redrive.toml`` in the working directory, and return the same settings for ``Redrive(queues=...)``."""
        table = {"kind": self.kind, "url": self.url, "queue": self.queue, "dead": self.dead, "consume": "ship"}
        lines = [f"{name} = {json.dumps(value)}" for name, value in (table | options).items()]
        Path("redrive.toml").write_text("\n".join(["[queues.orders]", *lines, ""]))
        return {"orders": table | options}

    def create(self, *, quick_redelivery: bool = False, **options: Any) -> dict[str, Any]:
        """Configure and create the queue. ``quick_redelivery`` redelivers unacknowledged messages after 2 seconds."""
        if quick_redelivery and self.kind == "redis-stream":
            options["reclaim"] = "2s"
        queues = self.configure(**options)
        ok("queue", "setup", "orders")
        if quick_redelivery and self.kind == "sqs":
            # Repeated kills would otherwise use up maxReceiveCount.
            policy = json.loads(self.attributes(self.queue)["RedrivePolicy"]) | {"maxReceiveCount": 100}
            changes = {"VisibilityTimeout": "2", "RedrivePolicy": json.dumps(policy)}
            self.client.set_queue_attributes(QueueUrl=self._sqs_url(self.queue), Attributes=changes)
        return queues

    def publish(self, payloads: Sequence[Any], headers: Mapping[str, str] | None = None, to: str = "") -> None:
        """Publish strings unchanged, and other values as JSON. Every message gets its own ID."""
        bodies = [payload if isinstance(payload, str) else json.dumps(payload) for payload in payloads]
        headers, to = dict(headers or {}), to or self.queue
        if self.kind == "rabbitmq":
            producer = self.client.Producer()
            for body in bodies:
                producer.publish(body, to, delivery_mode=1, headers=headers, message_id=secrets.token_hex(8))
        elif self.kind == "sqs":
            attributes = {name: {"DataType": "String", "StringValue": value} for name, value in headers.items()}
            entries = [
                {"Id": str(n), "MessageBody": body, "MessageAttributes": attributes} for n, body in enumerate(bodies)
            ]
            url = self._sqs_url(to)
            for start in range(0, len(entries), 10):
                self.client.send_message_batch(QueueUrl=url, Entries=entries[start : start + 10])
        else:
            for body in bodies:
                self.client.xadd(to, {"body": body, **headers})

    def remaining(self) -> int:
        """Count the unacknowledged messages. RabbitMQ omits those that a connected consumer holds."""
        if self.kind == "rabbitmq":
            return self.client.default_channel.queue_declare(self.queue, passive=True).message_count
        if self.kind == "sqs":
            attributes = self.attributes(self.queue)
            return int(attributes["ApproximateNumberOfMessages"]) + int(
                attributes["ApproximateNumberOfMessagesNotVisible"]
            )
        (group,) = self.client.xinfo_groups(self.queue)
        return group["pending"] + len(self.client.xrange(self.queue, b"(" + group["last-delivered-id"]))

    def dead_bodies(self) -> list[str]:
        """Read the broker's dead-letter queue, sorted."""
        if self.kind == "rabbitmq":
            messages = iter(lambda: self.client.default_channel.basic_get(self.dead, no_ack=True), None)
            bodies = [message.body for message in messages]
        elif self.kind == "sqs":
            response = self.client.receive_message(QueueUrl=self._sqs_url(self.dead), MaxNumberOfMessages=10)
            bodies = [message["Body"] for message in response.get("Messages", [])]
        else:
            bodies = [fields[b"body"] for _, fields in self.client.xrange(self.dead)]
        return sorted(body if isinstance(body, str) else body.decode() for body in bodies)

    def attributes(self, name: str) -> dict[str, str]:
        """Return an SQS queue's attributes."""
        return self.client.get_queue_attributes(QueueUrl=self._sqs_url(name), AttributeNames=["All"])["Attributes"]

    def _sqs_url(self, name: str) -> str:
        return self.client.get_queue_url(QueueName=name)["QueueUrl"]


@contextlib.contextmanager
def running_worker(app: Redrive) -> Iterator[None]:
    """Run a worker in a thread for the duration of the block, and then raise any exception that ended it."""
    stop = asyncio.Event()
    with contextlib.closing(asyncio.new_event_loop()) as loop, ThreadPoolExecutor(1) as thread:
        worker = thread.submit(loop.run_until_complete, app.work(stop=stop))
        try:
            yield
        finally:
            loop.call_soon_threadsafe(stop.set)
            worker.result()


@contextlib.contextmanager
def captured_log() -> Iterator[io.StringIO]:
    """Capture redrive's log. ``caplog`` misses it once a command has configured logging."""
    handler = logging.StreamHandler(io.StringIO())
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(logging.getLogger("redrive"), "handlers", [handler])
        yield handler.stream

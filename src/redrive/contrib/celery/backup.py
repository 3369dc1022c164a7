"""Keeps results in Celery's broker if a worker stops while the ledger is unavailable, until a worker can store them."""

from __future__ import annotations

import contextlib
import json
import logging
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator
from dataclasses import asdict, fields
from typing import Any, Final

from kombu import Producer, Queue

from redrive.bridge.letters.evidence import ConsumerFailure
from redrive.bridge.letters.formats import BrokerDeadLetter
from redrive.contrib.celery.reports import TaskSuccess
from redrive.domain.outcome import Category
from redrive.errors import ConfigError

_log = logging.getLogger("redrive.celery")
TaskResult = BrokerDeadLetter | TaskSuccess
_TRANSPORT_OPTIONS: Final[dict[str, dict[str, int]]] = {
    "amqp": {"confirm_publish": True},
    "sqs": {"wait_time_seconds": 1},
}
"""Options by kind of broker, so that publishing is confirmed and reading an empty queue ends soon."""
_CONNECT_TIMEOUT_S: Final = 3.0


class BrokerBackup:
    """The queue ``redrive.NAME.unsaved`` on Celery's broker."""

    def __init__(self, celery_app: Any, name: str) -> None:
        self._celery_app = celery_app
        self.queue_name = f"redrive.{name}.unsaved"

    @contextlib.contextmanager
    def open(self) -> Iterator[Callable[[TaskResult], None]]:
        """Connect, and yield a function that adds one result. Raises an exception if the broker cannot keep results."""
        with self._connection() as connection:
            if connection.transport.driver_type == "memory":
                raise ConfigError("a broker in the worker's memory cannot keep task results")
            connection.ensure_connection(max_retries=0)
            Queue(self.queue_name).declare(channel=connection.default_channel)
            producer = Producer(connection, routing_key=self.queue_name)
            yield lambda result: producer.publish(_encode(result), content_type="application/json", delivery_mode=2)

    def restore(self, store: Callable[[TaskResult], None]) -> None:
        """Pass each kept result to ``store``, and remove it from the broker only when that call has ended."""
        with self._connection() as connection:
            connection.ensure_connection(max_retries=0)
            queue = Queue(self.queue_name, channel=connection.default_channel)
            try:
                queue.queue_declare(passive=True)  # creates the queue, except on Redis and RabbitMQ
            except connection.channel_errors:  # there is no such queue
                return
            while (message := queue.get(no_ack=False)) is not None:
                try:
                    store(_decode(message.body))
                except Exception as error:  # an invalid message must not block the others
                    _log.error("a message in %s was not stored, because of %s", self.queue_name, type(error).__name__)
                message.ack()

    def _connection(self) -> Any:
        connection = self._celery_app.connection_for_write(connect_timeout=_CONNECT_TIMEOUT_S)
        options = _TRANSPORT_OPTIONS.get(connection.get_transport_cls().driver_type, {})
        return connection.clone(transport_options={**connection.transport_options, **options})


def _encode(result: TaskResult) -> bytes:
    document = {"success": result._asdict()} if isinstance(result, TaskSuccess) else {"failure": asdict(result)}
    return json.dumps(document, default=lambda value: {"$bytes": b64encode(value).decode()}).encode()


def _decode(body: bytes | str) -> TaskResult:
    """Restore the result of :func:`_encode`. Fields that a later release has added are ignored."""
    document = json.loads(body, object_hook=lambda value: b64decode(value["$bytes"]) if "$bytes" in value else value)
    if "success" in document:
        return TaskSuccess(*(document["success"][name] for name in TaskSuccess._fields))
    values = _known_fields(BrokerDeadLetter, document["failure"])
    values["reason"] = Category(values["reason"])
    values["failure"] = ConsumerFailure(**_known_fields(ConsumerFailure, values["failure"]))
    return BrokerDeadLetter(**values)


def _known_fields(record: type[Any], values: dict[str, Any]) -> dict[str, Any]:
    return {field.name: values[field.name] for field in fields(record) if field.name in values}

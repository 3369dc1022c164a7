"""The queues in which task results wait on Celery's broker until the ledger has them, and their message format."""

from __future__ import annotations

import contextlib
import json
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator
from dataclasses import asdict, fields
from typing import Any

from redrive.bridge.letters.evidence import ConsumerFailure
from redrive.bridge.letters.formats import BrokerDeadLetter
from redrive.contrib.celery import transports
from redrive.contrib.celery.reports import TaskSuccess
from redrive.domain.outcome import Category

TaskResult = BrokerDeadLetter | TaskSuccess


class BrokerBackup:
    """The queue ``redrive.NAME.unsaved``, and ``redrive.NAME.unstorable`` for the results that the ledger refuses."""

    def __init__(self, celery_app: Any, name: str) -> None:
        self._celery_app = celery_app
        self.queue_name = f"redrive.{name}.unsaved"
        self.unstorable_queue_name = f"redrive.{name}.unstorable"

    @contextlib.contextmanager
    def connect(self) -> Iterator[transports.ReportTransport]:
        """Yield a connection to the broker."""
        transport, is_broken = transports.connect(self._celery_app), True
        try:
            yield transport
            is_broken = False
        finally:
            transport.close(is_broken=is_broken)

    @contextlib.contextmanager
    def open(self) -> Iterator[Callable[[TaskResult], None]]:
        """Connect, and yield a function that adds one result. Raises an exception if the broker cannot keep results."""
        with self.connect() as transport:
            yield lambda result: transport.publish(self.queue_name, encode_result(result))

    def restore(self, store: Callable[[TaskResult], None]) -> None:
        """Pass each waiting result to ``store``, and then delete it. After an exception, the result stays queued."""
        with self.connect() as transport:
            while transport.depth(self.queue_name) and (batch := transport.receive(self.queue_name, 1)):
                store(decode_result(transport.body(batch[0])))
                transport.settle(self.queue_name, batch)


def encode_result(result: TaskResult) -> bytes:
    """Encode a result. Only add fields to this format, because 0.6.0 deletes the messages that it cannot decode."""
    document = {"success": result._asdict()} if isinstance(result, TaskSuccess) else {"failure": asdict(result)}
    return json.dumps(document, default=lambda value: {"$bytes": b64encode(value).decode()}).encode()


def decode_result(body: bytes) -> TaskResult:
    """Decode a result of any release. A task's data is inside strings, so it is never taken for the bytes marker."""
    document = json.loads(body, object_hook=lambda value: b64decode(value["$bytes"]) if "$bytes" in value else value)
    if "success" in document:
        return TaskSuccess(
            **{name: value for name, value in document["success"].items() if name in TaskSuccess._fields}
        )
    values = _known_fields(BrokerDeadLetter, document["failure"])
    values["reason"] = Category(values["reason"])
    values["failure"] = ConsumerFailure(**_known_fields(ConsumerFailure, values["failure"]))
    return BrokerDeadLetter(**values)


def _known_fields(record: type[Any], values: dict[str, Any]) -> dict[str, Any]:
    return {field.name: values[field.name] for field in fields(record) if field.name in values}

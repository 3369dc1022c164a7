"""The queues in which task results wait on Celery's broker until the ledger has them, and their message format."""

import contextlib
import hashlib
import json
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator
from dataclasses import asdict, fields
from typing import Any, Final

from redrive.app import Redrive
from redrive.brokers.broker import ClaimRefused
from redrive.brokers.dead_letters.evidence import ConsumerFailure
from redrive.brokers.dead_letters.formats import BrokerDeadLetter
from redrive.contrib.celery import transports
from redrive.contrib.celery.reports import TaskSuccess
from redrive.domain.outcome import Category

TaskResult = BrokerDeadLetter | TaskSuccess
SHARED: Final = ""


class BrokerBackup:
    """The queue ``redrive.NAME.ID.unsaved``, and ``redrive.NAME.ID.unstorable`` for results that the ledger refuses.

    The first ledger that uses these queues claims them. All ledgers share the queues without an ID. A worker uses
    those if its broker refuses the others, and results from before an upgrade can wait in them. Each result therefore
    also names its owner.
    """

    def __init__(self, celery_app: Any, name: str, app: Redrive) -> None:
        self._celery_app, self._name, self._app = celery_app, name, app
        self.ledger_id: str | None = None
        """The ledger's ID, once this process has read it."""
        self._claimed: tuple[str, str] | None = None
        """The queue and the ledger ID of the last successful claim."""

    @property
    def queue_id(self) -> str:
        """The ID of this application's queues. It omits the ledger's ID, which is unknown while the ledger is down."""
        return _hash(self._app.environment, self._app.name, self._name)

    @property
    def earlier_queue_id(self) -> str:
        """The ID that earlier releases used. The ledger has not recorded it if their workers never reached it."""
        return _hash(self._app.environment, self._name, self._celery_app.main, self._celery_app.conf.task_default_queue)

    @property
    def queue_name(self) -> str:
        """The queue in which this application's results wait."""
        return self.name_of(self.queue_id)

    def name_of(self, queue_id: str, *, is_unstorable: bool = False) -> str:
        """Return a queue's name. With an ID, it has at most 56 characters, because SQS allows 80 with a prefix."""
        stem = self._name if queue_id == SHARED else f"{self._name[:24]}.{queue_id}"
        return f"redrive.{stem}.{'unstorable' if is_unstorable else 'unsaved'}"

    def check_owner(self, transport: transports.ReportTransport, *, claim: bool) -> None:
        """Raise :class:`ClaimRefused` if another ledger has the queue. With ``claim``, take it if none has."""
        queue, ledger_id = self.queue_name, self.ledger_id
        if ledger_id is None or self._claimed == (queue, ledger_id):
            return
        if release := transport.find_other_owner(queue, ledger_id, claim=claim):
            raise ClaimRefused(
                f"queue {self._name}: another ledger captures Celery's tasks on this broker as application "
                f"{self._app.name!r} in environment {self._app.environment!r}",
                param="name",
                hint="check the ledger's URL, or give this application its own name with Redrive(name=...); "
                f"if this ledger replaces the other, stop the old workers and {release}",
            )
        if claim:
            self._claimed = queue, ledger_id

    @contextlib.contextmanager
    def connect(self) -> Iterator[transports.ReportTransport]:
        """Yield a connection to the broker."""
        transport, is_broken = transports.connect(self._celery_app, self.name_of(SHARED)), True
        try:
            yield transport
            is_broken = False
        finally:
            transport.close(is_broken=is_broken)

    @contextlib.contextmanager
    def open(self) -> Iterator[Callable[[TaskResult], None]]:
        """Connect, and yield a function that adds one result. Raises an exception if the broker cannot keep results."""
        with self.connect() as transport:
            queue = self.queue_name
            if transport.probe(queue, transport.declare) is None:
                queue = self.name_of(SHARED)

            def publish(result: TaskResult) -> None:
                owner = {"queue": self.queue_id, "ledger": self.ledger_id}
                self.check_owner(transport, claim=True)  # a refused result goes directly to the ledger
                transport.publish(queue, encode_result(result, owner))

            yield publish


def _hash(*parts: object) -> str:
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:12]


def encode_result(result: TaskResult, owner: dict[str, Any] | None = None) -> bytes:
    """Encode a result. Only add fields to this format, because results wait in the broker across upgrades."""
    document = {"success" if isinstance(result, TaskSuccess) else "failure": asdict(result), "owner": owner or {}}
    return json.dumps(document, default=lambda value: {"$bytes": b64encode(value).decode()}).encode()


def decode_result(body: bytes) -> TaskResult:
    """Decode a result of any release. A task's data is inside strings, so it is never taken for the bytes marker."""
    document = json.loads(body, object_hook=lambda value: b64decode(value["$bytes"]) if "$bytes" in value else value)
    if "success" in document:
        return TaskSuccess(**_known_fields(TaskSuccess, document["success"]))
    values = _known_fields(BrokerDeadLetter, document["failure"])
    values["reason"] = Category(values["reason"])
    values["failure"] = ConsumerFailure(**_known_fields(ConsumerFailure, values["failure"]))
    return BrokerDeadLetter(**values)


def _known_fields(record: type[Any], values: dict[str, Any]) -> dict[str, Any]:
    return {field.name: values[field.name] for field in fields(record) if field.name in values}

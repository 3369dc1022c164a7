"""Reads a job's payload, idempotency key, tenant and sequence from a broker message."""

import contextlib
import hashlib
import logging
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, Final, NamedTuple

from redrive.brokers import sns
from redrive.brokers.broker import ReceivedMessage
from redrive.brokers.duplicates import hash_metadata
from redrive.brokers.settings import QueueSettings
from redrive.domain.delivery import NewDelivery
from redrive.domain.envelope import RAW_BYTES, payload_hash
from redrive.domain.identity import UNIQUE, Key, Unique
from redrive.domain.job_options import NO_OPTIONS
from redrive.domain.message import CHECK_HEADER, ID_HEADER, QueueMessage, TypedHeader, encode_metadata, id_checksum
from redrive.domain.ordering import Ordering
from redrive.domain.payload import parse_json_bytes
from redrive.domain.values import MAX_NAME
from redrive.errors import InvalidInput, PayloadInvalid, PayloadTooLarge

_WARNING_INTERVAL_S: Final = 30.0
_PLAIN_PROPERTIES: Final = {"content_type": "application/json", "content_encoding": "utf-8", "priority": 0}
"""The values that AMQP clients give these properties on every JSON message."""
_log = logging.getLogger("redrive.worker")


class IncomingJob(NamedTuple):
    """The job that a message describes.

    Attributes:
        payload: The parsed body, or None if the handler receives ``raw_body``.
        metadata: The encoded headers, properties and routing key, if they are to be stored.
    """

    payload: object
    key: Key | Unique
    tenant: str
    raw_body: bytes | None = None
    metadata: str | None = None
    sequence: str | None = None

    def complete(self, delivery: NewDelivery) -> NewDelivery:
        """Add the raw body, metadata and sequence to the delivery that was built from the other fields."""
        if self.raw_body is not None:
            digest = payload_hash(RAW_BYTES, self.raw_body)
            delivery = delivery._replace(payload=self.raw_body, content_type=RAW_BYTES, payload_hash=digest)
        if self.metadata is not None:
            delivery = delivery.with_options((delivery.options or NO_OPTIONS)._replace(message=self.metadata))
        if self.sequence is not None:
            delivery = delivery._replace(ordering=Ordering(None, self.sequence, blocks_when_dead=True))
        return delivery


class MessageReader:
    """Converts one queue's messages to jobs. ``max_bytes`` limits the body, and separately the stored headers."""

    def __init__(self, queue: QueueSettings, max_bytes: int) -> None:
        self._queue = queue
        self._max_bytes = max_bytes
        self._is_raw = queue.body == "bytes"
        self._is_ordered = queue.consumes_in_order
        self._warning_counts: Counter[str] = Counter()
        self._quiet_until: dict[str, float] = {}

    def read(self, received: ReceivedMessage) -> IncomingJob:
        """Decode a message. Raises :class:`InvalidInput`, without quoting any value, if it cannot become a job."""
        queue, body, message_id = self._queue, received.message.body, received.id
        envelope = _parse_if_json(body) if queue.kind == "sqs" and sns.ENVELOPE_MARK in body else None
        notification = None if envelope is None else sns.unwrap(envelope)
        if notification is not None and queue.unwrap_sns:
            body, message_id = notification.body, notification.properties["message_id"]
        if len(body) > self._max_bytes:
            raise PayloadTooLarge(f"the body is {len(body)} bytes, and max_payload is {self._max_bytes}")
        payload = None if self._is_raw else parse_json_bytes(body)
        key: Key | Unique | None = None
        tenant: str | int | None = "default"
        if queue.key is not None or queue.tenant is not None:
            sources = [(received.message.headers, envelope or (_parse_if_json(body) if self._is_raw else payload))]
            if notification is not None:
                sources.insert(0 if queue.unwrap_sns else 1, (notification.headers, _parse_if_json(notification.body)))
            if queue.tenant is not None and (tenant := _find(queue.tenant, sources)) is None:
                raise InvalidInput(f"the tenant is missing: there is no header or JSON field {queue.tenant!r}")
            key = None if queue.key is None else _find(queue.key, sources)
        return IncomingJob(
            payload,
            self._fallback_key(received, message_id) if key is None else key,
            str(tenant),
            body if self._is_raw else None,
            self._metadata(received, notification),
            self._sequence(received) if self._is_ordered else None,
        )

    def _fallback_key(self, received: ReceivedMessage, broker_id: str | None) -> Key | Unique:
        queue, headers = self._queue, received.message.headers
        message_id = (_read_field(ID_HEADER, headers, None) if headers else None) or broker_id
        if queue.key is not None:
            fallback = "deduplicated only by message ID" if message_id else "not deduplicated"
            self._warn(f"have no header or JSON field {queue.key!r}, so they are {fallback}; check key")
        if not message_id:
            return UNIQUE
        checksum, _, sender = str(headers.get(CHECK_HEADER, "")).partition(".")
        is_inherited = message_id != broker_id and checksum != id_checksum(
            queue.queue, message_id, received.message.body
        )
        if broker_id and is_inherited:
            # A service can copy the ID header to several new messages, which only their own IDs tell apart.
            message_id = f"{message_id} {broker_id}"
        # Two queues with the same handler, or two senders, can use the same ID for different messages.
        return (queue.name, message_id, sender) if sender else (queue.name, message_id)

    def _metadata(self, received: ReceivedMessage, notification: sns.Notification | None) -> str | None:
        """Encode the parts of a message that ``ctx.message`` returns. A key needs their hash, and the queue's name."""
        mode, message = self._queue.store_headers, received.message
        is_omitted = mode == "never" or (mode == "auto" and notification is None and _is_plain(received))
        if is_omitted and self._queue.key is None:
            return None
        headers = message.headers if notification is None else {**notification.headers, **message.headers}
        properties = {"message_id": received.id} if received.id else {}
        properties |= message.properties if notification is None else notification.properties
        source = {} if self._queue.key is None else {"queue": self._queue.name}
        fields: dict[str, Any] = {"headers": _without_broker_types(headers), "properties": properties, **source}
        if received.route is not None:
            fields["exchange"], fields["routing_key"] = received.route
        if message.group is not None:
            fields["group"] = message.group
        encoded = encode_metadata(fields)
        if is_omitted:
            return encode_metadata({"hash": hash_metadata(self._queue, encoded), **source})
        if len(encoded) <= self._max_bytes or not headers:
            return encoded
        self._warn(f"have headers larger than max_payload ({self._max_bytes} bytes), which ctx.message omits")
        return encode_metadata(fields | {"headers": {}, "truncated": True, "hash": hash_metadata(self._queue, encoded)})

    def _sequence(self, received: ReceivedMessage) -> str | None:
        """Return the name of the sequence that keeps a FIFO message's group in order."""
        group, delivery_id = received.message.group, received.message.headers.get(ID_HEADER)
        if group is None or group.rpartition("-")[0] == delivery_id:  # send gave this message a group of its own
            return None
        name = f"{self._queue.handler}:{group}"
        return name if len(name) <= MAX_NAME else hashlib.sha256(name.encode()).hexdigest()

    def _warn(self, problem: str) -> None:
        """Count a message that has a problem. Log the first at once, and then the running total at intervals."""
        self._warning_counts[problem] += 1
        if (now := time.monotonic()) >= self._quiet_until.get(problem, now):
            self._quiet_until[problem] = now + _WARNING_INTERVAL_S
            _log.warning("queue %s: messages (%d so far) %s", self._queue.name, self._warning_counts[problem], problem)


def find_tenants(queues: Sequence[QueueSettings], message: QueueMessage) -> set[str]:
    """Return the tenants of the jobs that a message would start if each of these queues received it."""
    tenants = set()
    for queue in queues:
        reader = MessageReader(replace(queue, key=None, store_headers="never"), len(message.body))
        with contextlib.suppress(InvalidInput):  # a poison message starts no job
            tenants.add(reader.read(ReceivedMessage(message, "")).tenant)
    return tenants


def _is_plain(received: ReceivedMessage) -> bool:
    """Return whether a message has nothing but a body, IDs and the properties that clients always set."""
    message = received.message
    if received.route is not None or message.group is not None or message.headers.keys() - {ID_HEADER, CHECK_HEADER}:
        return False
    for name, value in message.properties.items():
        if _PLAIN_PROPERTIES.get(name) != value and name != "message_id" and name != "delivery_mode":
            return False
    return True


def _without_broker_types(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {name: _without_broker_types(item) for name, item in value.items()}
    if isinstance(value, list):
        return [_without_broker_types(item) for item in value]
    return value.value if isinstance(value, TypedHeader) else value


def _parse_if_json(body: bytes) -> object:
    try:
        return parse_json_bytes(body)
    except PayloadInvalid:
        return None


def _find(name: str, sources: Sequence[tuple[Mapping[str, Any], object]]) -> str | int | None:
    """Return a header or JSON field from the first (headers, parsed body) pair that has it."""
    for headers, payload in sources:
        if (value := _read_field(name, headers, payload)) is not None:
            return value
    return None


def _read_field(name: str, headers: Mapping[str, Any], payload: object) -> str | int | None:
    """Return the header ``name``, or else the JSON field at that dotted path. An empty value counts as missing."""
    value = headers.get(name)
    if value in (None, "", b""):
        value = payload
        for part in name.split("."):
            value = value.get(part) if isinstance(value, dict) else None
    if isinstance(value, TypedHeader):
        value = value.value
    if isinstance(value, bytes):
        try:
            return value.decode() or None
        except UnicodeDecodeError:
            return value.hex()
    if value is None or value == "":
        return None
    if isinstance(value, bool) or not isinstance(value, str | int):
        raise InvalidInput(f"{name!r} must be a string or an integer, not {type(value).__name__}")
    return value

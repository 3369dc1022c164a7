"""Broker messages, and the JSON document in which the ledger stores them without losing types."""

import hashlib
import json
import math
from base64 import b64decode, b64encode
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from decimal import Decimal
from typing import Any, Final

from redrive.errors import PayloadInvalid

CONTENT_TYPE: Final = "application/vnd.redrive.message+json"
"""Content type of a delivery whose payload was written by :func:`encode`."""
ID_HEADER: Final = "redrive-id"
"""The header, attribute or stream field that carries the delivery ID."""
CHECK_HEADER: Final = "redrive-check"
"""Carries ``CHECKSUM.SENDER``: the :func:`id_checksum`, and a hash of the ID of the ledger that sent the message."""
REPLAY_HEADER: Final = "redrive-replay-id"
"""Carries the delivery ID of a replayed dead letter that keeps the ``redrive-id`` with which it was imported."""
ORIGIN_HEADER: Final = "redrive-origin"
"""The attribute or stream field that names the queue from which redrive moved a poison message."""


@dataclass(frozen=True, slots=True)
class TypedHeader:
    """A header value with a broker's own type, such as SQS's ``Number.int`` or AMQP's 64-bit ``long``."""

    type: str
    value: str | bytes | int


@dataclass(frozen=True, slots=True)
class QueueMessage:
    """The content of a message.

    Attributes:
        body: The message body. For BullMQ, the job's data as JSON.
        headers: AMQP headers, SQS message attributes, further Redis stream fields, or a BullMQ job's name and options.
        group: The SQS message group ID.
        properties: AMQP properties other than headers, such as ``content_type``.
        origin: Set on imported dead letters only. ``queue`` names the queue to return the message to, and is empty
            if that is unknown. RabbitMQ adds ``routing_key``, and BullMQ adds ``job_id``, ``timestamp`` and
            ``finished_on``.
        routing_key: The RabbitMQ routing key of a new message, in place of the queue's configured one.
    """

    body: bytes = field(repr=False)
    headers: Mapping[str, Any] = field(default_factory=dict, repr=False)
    group: str | None = None
    properties: Mapping[str, Any] = field(default_factory=dict, repr=False)
    origin: Mapping[str, Any] | None = None
    routing_key: str | None = None


@dataclass(frozen=True, slots=True)
class MessageMetadata:
    """The parts of a consumed broker message other than its body. Handlers read it as ``ctx.message``.

    Attributes:
        headers: AMQP headers, SQS and SNS message attributes, or further Redis stream fields.
        properties: ``message_id`` and the other AMQP properties, such as ``correlation_id``. An SNS notification
            has ``topic_arn``, ``subject`` and ``timestamp``.
        exchange: The RabbitMQ exchange, or None if the message was published directly to the queue.
        routing_key: The routing key with which the message was published to ``exchange``.
        group: The SQS message group ID.
        truncated: Whether ``headers`` is empty because the headers exceeded the payload size limit.
    """

    headers: Mapping[str, Any] = field(default_factory=dict, repr=False)
    properties: Mapping[str, Any] = field(default_factory=dict, repr=False)
    exchange: str | None = None
    routing_key: str | None = None
    group: str | None = None
    truncated: bool = False


def id_checksum(queue: str, delivery_id: object, body: bytes) -> str:
    """Tie a delivery ID to a broker's queue and a body, so that it is recognised if another message inherits it."""
    return hashlib.sha256(f"{queue}\n{delivery_id}\n".encode() + body).hexdigest()[:16]


def id_headers(queue: str, delivery_id: str, sender: str, message: QueueMessage) -> dict[str, str]:
    """Return the headers that identify a message. Consumers deduplicate a replay by those that it already has."""
    if message.origin is not None and "copy_of" not in message.origin and ID_HEADER in message.headers:
        return {REPLAY_HEADER: delivery_id}
    checksum = id_checksum(queue, delivery_id, message.body)
    return {ID_HEADER: delivery_id, CHECK_HEADER: f"{checksum}.{sender}" if sender else checksum}


def published_id(headers: Mapping[str, Any]) -> Any:
    """Return the header value that names the delivery that last published a message, or None."""
    return headers.get(REPLAY_HEADER, headers.get(ID_HEADER))


def encode_metadata(fields: Mapping[str, Any]) -> str:
    """Encode fields of :class:`MessageMetadata` as JSON, without losing the types of header values."""
    try:
        return json.dumps(_tag(fields), separators=(",", ":"))
    except ValueError, RecursionError:
        raise PayloadInvalid("a header is nested too deeply", param="headers") from None


def decode_metadata(text: str | None) -> MessageMetadata:
    """Restore the result of :func:`encode_metadata`. Fields that a later release has added are ignored."""
    fields = _DECODER.decode(text or "{}")
    return MessageMetadata(**{name: fields[name] for name in MessageMetadata.__match_args__ if name in fields})


def encode(message: QueueMessage) -> bytes:
    """Encode a message so that equal messages give equal bytes. Raises :class:`PayloadInvalid` for unknown types."""
    document: dict[str, Any] = {}
    try:
        document["body"] = message.body.decode()
    except UnicodeDecodeError:
        document["body"] = _tag(message.body)
    try:
        for name in ("headers", "group", "properties"):
            if value := getattr(message, name):
                document[name] = _tag(value)
        if message.origin is not None:
            document["origin"] = _tag(message.origin)
        if message.routing_key is not None:
            document["routing_key"] = message.routing_key
        return json.dumps(document, ensure_ascii=False, sort_keys=True, separators=(",", ":")).encode()
    except ValueError, RecursionError:
        raise PayloadInvalid("a header is not valid Unicode or is nested too deeply", param="headers") from None


def decode(payload: bytes, content_type: str = CONTENT_TYPE) -> QueueMessage:
    """Return the message stored in a delivery. A payload of any other content type is itself the message body."""
    if content_type != CONTENT_TYPE:
        return QueueMessage(payload, properties={"content_type": content_type})
    document = _DECODER.decode(payload.decode())
    body = document.pop("body")
    return QueueMessage(body.encode() if isinstance(body, str) else body, **document)


def _tag(value: Any) -> Any:
    """Convert a value to JSON, writing the types that JSON lacks as ``{"$type": ...}``."""
    match value:
        case float() if not math.isfinite(value):
            return {"$float": repr(value)}
        case None | str() | int() | float():
            return value
        case bytes():
            return {"$bytes": b64encode(value).decode()}
        case Decimal():
            return {"$decimal": str(value)}
        case datetime():
            return {"$time": value.isoformat()}
        case TypedHeader():
            return {"$typed": [value.type, _tag(value.value)]}
        case list() | tuple():
            return [_tag(item) for item in value]
        case Mapping() if all(isinstance(key, str) and key not in _TAGS for key in value):
            return {key: _tag(item) for key, item in value.items()}
        case Mapping():
            return {"$pairs": [[_tag(key), _tag(value[key])] for key in sorted(value, key=repr)]}
    raise PayloadInvalid(f"a header cannot contain a value of type {type(value).__name__}", param="headers")


def _untag(document: dict[str, Any]) -> Any:
    """Restore a value that :func:`_tag` wrote as an object such as ``{"$bytes": ...}``. Keep other objects as is."""
    tag = next(iter(document), "")
    return _TAGS[tag](document[tag]) if tag in _TAGS else document


_TAGS: Final[Mapping[str, Callable[[Any], Any]]] = {
    "$bytes": b64decode,
    "$decimal": Decimal,
    "$float": float,
    "$pairs": dict,
    "$time": datetime.fromisoformat,
    "$typed": lambda pair: TypedHeader(*pair),
}
_DECODER: Final = json.JSONDecoder(object_hook=_untag)

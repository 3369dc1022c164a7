"""Each broker's rules for messages. Producers check them before enqueuing, without the broker's client library."""

import math
import re
from collections.abc import Mapping
from datetime import datetime
from decimal import Decimal
from typing import Any, Final

from redrive.brokers.settings import QueueSettings
from redrive.domain.message import ID_HEADER, QueueMessage, TypedHeader, encode
from redrive.domain.payload import parse_json_bytes
from redrive.errors import PayloadInvalid, PayloadTooLarge

SQS_BYTES: Final = 2**20
"""SQS's size limit for a message, and also for a batch."""
SQS_ATTRIBUTES: Final = 10
STREAM_BODY: Final = "body"
"""The Redis stream field that holds the message body."""
_MAX_BYTES: Final = {"sqs": SQS_BYTES, "rabbitmq": 16 * 2**20, "redis-stream": 512 * 2**20, "bullmq": 512 * 2**20}
_AMQP_HEADER_BYTES: Final = 32_768
_NOT_XML: Final = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")
_SURROGATE: Final = re.compile("[\ud800-\udfff]")
_SQS_NAME: Final = re.compile(r"(?!aws\.|amazon\.)(?=.{1,256}\Z)[\w-]+(?:\.[\w-]+)*", re.ASCII | re.IGNORECASE)
_SQS_GROUP: Final = re.compile("[!-~]{1,128}")
_BULLMQ_OPTIONS: Final[Mapping[str, tuple[type, ...]]] = {
    "name": (str,),
    "lifo": (bool,),
    "backoff": (int, dict),
    **dict.fromkeys(("attempts", "delay", "priority"), (int,)),
    **dict.fromkeys(("removeOnComplete", "removeOnFail"), (bool, int, dict)),
}


def max_bytes(settings: QueueSettings) -> int:
    """Return the queue's message size limit."""
    return settings.max_message or _MAX_BYTES[settings.kind]


def check_message(settings: QueueSettings, message: QueueMessage) -> None:
    """Raise :class:`PayloadTooLarge` or :class:`PayloadInvalid` if the broker would refuse a new message."""
    if settings.kind == "celery":
        raise PayloadInvalid(
            f"queue {settings.name} only replays captured Celery tasks", param="queue", hint="use the task's delay()"
        )
    _check_size(settings, len(message.body))
    if message.group is not None and settings.kind != "sqs":
        raise PayloadInvalid(f"group applies only to SQS, and {settings.name} is {settings.kind}", param="group")
    if message.routing_key is not None:
        _check_routing_key(settings, message.routing_key)
    for name in message.headers:
        _require(isinstance(name, str) and name, "header names must be non-empty strings")
        _require(name != ID_HEADER, f"the header {ID_HEADER} is reserved for the delivery ID")
    if settings.kind == "sqs":
        _check_sqs(message)
        _check_size(settings, sqs_size(message.body, message.headers))
    elif settings.kind == "rabbitmq":
        _check_rabbitmq(message.headers)
    elif settings.kind == "bullmq":
        _check_bullmq(message)
    else:
        for name, value in message.headers.items():
            _require(name != STREAM_BODY, f"the stream field {STREAM_BODY} is reserved for the message body")
            _require(isinstance(value, str | bytes) or _is_number(value), f"{name!r} must be text, bytes or a number")


def is_sqs_group(value: object) -> bool:
    """Return whether a value is a valid SQS message group ID."""
    return isinstance(value, str) and _SQS_GROUP.fullmatch(value) is not None


def sqs_attribute(value: Any) -> tuple[str, str | bytes]:
    """Return the SQS data type and value of a header."""
    if isinstance(value, TypedHeader):
        return value.type, value.value if isinstance(value.value, bytes) else str(value.value)
    if isinstance(value, bytes):
        return "Binary", value
    return ("String", value) if isinstance(value, str) else ("Number", str(value))


def sqs_size(body: bytes, headers: Mapping[str, Any]) -> int:
    """Return a message's size as SQS counts it: the body, and each attribute's name, type and value."""
    parts = (part for name, value in headers.items() for part in (name, *sqs_attribute(value)))
    return len(body) + sum(len(part.encode() if isinstance(part, str) else part) for part in parts)


def _check_size(settings: QueueSettings, size: int) -> None:
    if size > max_bytes(settings):
        raise PayloadTooLarge(
            f"the message is {size} bytes, and the limit of queue {settings.name} is {max_bytes(settings)}",
            param="body",
            hint="send a reference to the data, or set max_message if the broker allows more",
        )


def _check_routing_key(settings: QueueSettings, routing_key: object) -> None:
    if settings.kind != "rabbitmq":
        problem = f"routing_key applies only to RabbitMQ, and {settings.name} is {settings.kind}"
        raise PayloadInvalid(problem, param="routing_key", hint="send the value in headers instead")
    if not settings.exchange:
        problem = f"routing_key requires an exchange, and queue {settings.name} has none"
        raise PayloadInvalid(problem, param="routing_key", hint=f"set exchange in [queues.{settings.name}]")
    if not is_short_string(routing_key):
        raise PayloadInvalid("routing_key must be text of at most 255 bytes", param="routing_key")


def is_short_string(value: object) -> bool:
    """Return whether a value is text that fits an AMQP short string."""
    return isinstance(value, str) and not _SURROGATE.search(value) and len(value.encode()) <= 255


def _check_sqs(message: QueueMessage) -> None:
    if not message.body or _NOT_XML.search(message.body.decode(errors="surrogateescape")):
        raise PayloadInvalid(
            "an SQS body must be non-empty UTF-8 text without control characters",
            param="body",
            hint="encode binary data as base64",
        )
    if message.group is not None and not is_sqs_group(message.group):
        raise PayloadInvalid(
            "group must be a string of 1 to 128 ASCII letters, digits or punctuation marks", param="group"
        )
    _require(len(message.headers) <= SQS_ATTRIBUTES, f"SQS allows at most {SQS_ATTRIBUTES} headers")
    for name, value in message.headers.items():
        _require(_SQS_NAME.fullmatch(name), f"{name[:80]!r} is not a valid SQS attribute name")
        valid = not _NOT_XML.search(value) if isinstance(value, str) else isinstance(value, bytes | TypedHeader)
        _require((valid and value) or _is_number(value), f"{name!r} must be non-empty text or bytes, or a number")


def _check_rabbitmq(headers: Mapping[str, Any]) -> None:
    if headers:
        _require("CC" not in headers and "BCC" not in headers, "the headers CC and BCC would route to other queues")
        size = len(encode(QueueMessage(b"", headers)))
        _require(size <= _AMQP_HEADER_BYTES, f"the headers are {size} bytes, and the limit is {_AMQP_HEADER_BYTES}")
        _require(_fits_amqp(headers), "a header name exceeds 255 bytes, or a value is outside the range of AMQP")


def _fits_amqp(value: Any) -> bool:
    match value:
        case Mapping():
            return all(isinstance(key, str) and len(key.encode()) < 256 and _fits_amqp(value[key]) for key in value)
        case list() | tuple():
            return all(map(_fits_amqp, value))
        case int():
            return -(2**63) <= value < 2**63
        case float():
            return math.isfinite(value)
        case Decimal():
            return value.is_finite() and abs(value.scaleb(max(0, -int(value.as_tuple().exponent)))) < 2**31
        case datetime():
            return value.year >= 1970
    return True


def _check_bullmq(message: QueueMessage) -> None:
    parse_json_bytes(message.body)
    for name, value in message.headers.items():
        _require(name in _BULLMQ_OPTIONS, f"BullMQ has no header {name!r}; use {', '.join(_BULLMQ_OPTIONS)}")
        types = _BULLMQ_OPTIONS[name]
        _require(type(value) in types, f"{name} must be {' or '.join(kind.__name__ for kind in types)}")
        for item in value.values() if isinstance(value, dict) else [value]:
            valid = isinstance(item, str) or (isinstance(item, int | float) and 0 <= item < 2**53)
            _require(valid, f"{name} has a negative, oversized or nested value")


def _is_number(value: Any) -> bool:
    return not isinstance(value, bool) and isinstance(value, int | float | Decimal) and Decimal(value).is_finite()


def _require(condition: object, problem: str) -> None:
    if not condition:
        raise PayloadInvalid(problem, param="headers")

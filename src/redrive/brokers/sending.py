"""Conversion of outgoing messages to deliveries."""

import hashlib
from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from redrive.brokers.limits import check_message, is_sqs_group
from redrive.brokers.settings import QueueSettings
from redrive.domain.celery_message import CAPTURED_VERSION
from redrive.domain.delivery import NewDelivery
from redrive.domain.envelope import CURRENT_VERSION, payload_hash
from redrive.domain.message import CONTENT_TYPE, QueueMessage, decode, encode
from redrive.domain.payload import canonical_json
from redrive.domain.payload_size import SizeLimit
from redrive.errors import InvalidInput, PayloadInvalid

ROUTED_VERSION: Final = 2
"""The envelope version of a message with a routing key or an expiration."""


def envelope_versions(settings: QueueSettings) -> frozenset[int]:
    """Return the envelope versions of the messages that can be sent to a queue."""
    if settings.kind == "celery":
        return frozenset({CURRENT_VERSION, CAPTURED_VERSION})
    return frozenset({CURRENT_VERSION, ROUTED_VERSION} if settings.kind == "rabbitmq" else {CURRENT_VERSION})


def group_of_sequence(tenant: str, sequence: str) -> str:
    """Return the SQS message group in which consumers receive a tenant's sequence in order."""
    name = sequence if tenant == "default" else f"{tenant}:{sequence}"
    return name if is_sqs_group(name) else hashlib.sha256(name.encode()).hexdigest()


def build_message(body: Any, headers: Mapping[str, Any] | None, group: str | None, limit: SizeLimit) -> QueueMessage:
    """Build a message from bytes, text, or any other value as JSON."""
    if headers is not None and not isinstance(headers, Mapping):
        raise PayloadInvalid(f"headers must be a mapping, not {type(headers).__name__}", param="headers")
    if headers:
        limit.check_value(headers)
    if isinstance(body, str):
        try:
            body = body.encode()
        except UnicodeEncodeError:
            raise PayloadInvalid("the body contains a lone surrogate", param="body") from None
    if isinstance(body, bytes | bytearray | memoryview):
        return QueueMessage(bytes(body), headers or {}, group)
    return QueueMessage(canonical_json(body, limit), headers or {}, group, {"content_type": "application/json"})


def admit_job(settings: QueueSettings, delivery: NewDelivery) -> NewDelivery:
    """Check a job enqueued for ``queue.NAME``, and set its destination so that the queue's limits apply."""
    if delivery.destination not in ("", settings.name):
        raise InvalidInput(f"the destination of {settings.handler} is always {settings.name}", param="destination")
    check_message(settings, QueueMessage(delivery.payload or b""))
    return delivery._replace(destination=settings.name)


def with_message(delivery: NewDelivery, message: QueueMessage, limit: SizeLimit) -> NewDelivery:
    """Store a message as a delivery's payload. A JSON body without metadata is stored as ``enqueue`` stores it."""
    is_plain_json = message == decode(message.body, "application/json")
    limit.check(len(message.body) + (len(encode(replace(message, body=b""))) if message.headers else 0))
    content_type, payload = ("application/json", message.body) if is_plain_json else (CONTENT_TYPE, encode(message))
    is_routed = message.origin is None and (message.routing_key is not None or "expiration" in message.properties)
    return delivery._replace(
        payload=payload,
        content_type=content_type,
        payload_hash=payload_hash(content_type, payload),
        envelope_version=ROUTED_VERSION if is_routed else delivery.envelope_version,
    )

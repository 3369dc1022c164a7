"""Reads a job's payload, idempotency key and tenant from a broker message."""

from __future__ import annotations

from typing import NamedTuple

from redrive.bridge.broker import ReceivedMessage
from redrive.bridge.message import ID_HEADER, QueueMessage, TypedHeader
from redrive.bridge.settings import QueueSettings
from redrive.domain.identity import UNIQUE, Key, Unique
from redrive.domain.payload import parse_json_bytes
from redrive.errors import InvalidInput, PayloadTooLarge


class IncomingJob(NamedTuple):
    """The job that a message describes."""

    payload: object
    key: Key | Unique
    tenant: str


def read_job(queue: QueueSettings, received: ReceivedMessage, max_bytes: int) -> IncomingJob:
    """Decode a message. Raises :class:`InvalidInput`, without quoting any value, if it cannot become a job."""
    message = received.message
    if len(message.body) > max_bytes:
        raise PayloadTooLarge(f"the body is {len(message.body)} bytes, and max_payload is {max_bytes}")
    payload = parse_json_bytes(message.body)
    tenant = "default" if queue.tenant is None else _read_field(queue.tenant, message, payload)
    if tenant is None:
        raise InvalidInput(f"the tenant is missing: there is no header or JSON field {queue.tenant!r}")
    return IncomingJob(payload, _idempotency_key(queue, received, payload), str(tenant))


def _idempotency_key(queue: QueueSettings, received: ReceivedMessage, payload: object) -> Key | Unique:
    if queue.key is not None and (key := _read_field(queue.key, received.message, payload)) is not None:
        return key
    # Two queues with the same handler can use the same ID for different messages.
    message_id = _read_field(ID_HEADER, received.message, None) or received.id
    return (queue.name, message_id) if message_id else UNIQUE


def _read_field(name: str, message: QueueMessage, payload: object) -> str | int | None:
    """Return the header ``name``, or else the JSON field at that dotted path. An empty value counts as missing."""
    value = message.headers.get(name)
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

"""JSON representation of idempotency keys."""

import contextlib
from typing import Any
from uuid import UUID

from redrive.domain.identity import Key, KeyPart
from redrive.errors import InvalidInput


def read_key(value: object, param: str) -> KeyPart:
    """Convert a JSON value to a key. ``{"uuid": "..."}`` represents a UUID and ``{"hex": "..."}`` represents bytes.

    Raises :class:`~redrive.errors.InvalidInput` for unsupported values.
    """
    if isinstance(value, list):
        return tuple(read_key(part, param) for part in value)
    if isinstance(value, dict) and len(value) == 1:
        ((name, text),) = value.items()
        with contextlib.suppress(ValueError, TypeError, AttributeError):
            if name == "uuid":
                return UUID(text)
            if name == "hex":
                return bytes.fromhex(text)
    if value is None or isinstance(value, bool | int | str):
        return value
    raise InvalidInput(
        "an idempotency key must be a string, an integer, true, false, null or a list of these",
        param=param,
        hint='write a UUID as {"uuid": "..."} and bytes as {"hex": "..."}',
    )


def write_key(key: Key) -> Any:
    """Convert a key to a JSON value. The inverse of :func:`read_key`."""
    if isinstance(key, bytes):
        return {"hex": key.hex()}
    if isinstance(key, UUID):
        return {"uuid": str(key)}
    return key if key is None or isinstance(key, bool | int | str) else [write_key(part) for part in key]

"""Validation of the standard AMQP properties that ``send`` accepts."""

import re
from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Any, Final

from redrive.brokers.limits import is_short_string
from redrive.brokers.settings import QueueSettings
from redrive.errors import PayloadInvalid

_TEXT: Final = ("content_type", "content_encoding", "correlation_id", "reply_to", "message_id", "type", "app_id")
_NUMBERS: Final = {
    "timestamp": (2**63 - 1, "a timezone-aware datetime or Unix time in whole seconds"),
    "priority": (255, "an integer from 0 to 255"),
    "expiration": (315_360_000_000, "a timedelta or whole milliseconds, up to ten years"),
}
"""The maximum and the description of each numeric property. RabbitMQ closes the channel for a longer expiration."""


def check_properties(settings: QueueSettings, properties: object) -> dict[str, Any]:
    """Return properties in AMQP's types, without those that are None. Raises :class:`PayloadInvalid`."""
    if properties is None:
        return {}
    if not isinstance(properties, Mapping):
        raise PayloadInvalid(f"properties must be a mapping, not {type(properties).__name__}", param="properties")
    specified = {name: value for name, value in properties.items() if value is not None}
    if specified and settings.kind != "rabbitmq":
        raise PayloadInvalid(
            f"properties apply only to RabbitMQ, and {settings.name} is {settings.kind}",
            param="properties",
            hint=f"send the values in {'the body' if settings.kind == 'bullmq' else 'headers'} instead",
        )
    return {name: _check_property(name, value) for name, value in specified.items()}


def _check_property(name: object, value: Any) -> str | int:
    if name in _TEXT:
        if not is_short_string(value):
            raise PayloadInvalid(f"the property {name} must be text of at most 255 bytes", param="properties")
        return str(value)
    if not isinstance(name, str) or name not in _NUMBERS:
        raise PayloadInvalid(
            f"{str(name)[:80]!r} is not a property that send can set",
            param="properties",
            hint=f"use one of {', '.join((*_TEXT, *_NUMBERS))}, or send the value in headers",
        )
    if name == "timestamp" and isinstance(value, datetime) and value.utcoffset() is not None:
        value = int(value.timestamp())
    elif name == "expiration" and isinstance(value, timedelta):
        value = value // timedelta(milliseconds=1)
    elif name == "expiration" and isinstance(value, str) and re.fullmatch("[0-9]{1,20}", value):
        value = int(value)
    maximum, description = _NUMBERS[name]
    if isinstance(value, bool) or not isinstance(value, int) or not 0 <= value <= maximum:
        raise PayloadInvalid(f"the property {name} must be {description}", param="properties")
    return str(int(value)) if name == "expiration" else int(value)

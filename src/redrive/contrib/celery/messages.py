"""Converts between a Celery message and its stored form, whose body is always JSON. Nothing is ever unpickled."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from celery.canvas import Signature
from kombu.serialization import registry
from kombu.utils import json as kombu_json

from redrive.bridge.letters.formats import MAX_BODY
from redrive.contrib.celery.reports import TaskFailure, TaskRoute
from redrive.domain.message import ID_HEADER, QueueMessage, encode
from redrive.errors import PayloadInvalid

JSON: Final = "application/json"
_TRANSPORT_HEADERS: Final = frozenset(
    {ID_HEADER, "compression", "redelivered", "x-death", "x-delivery-count", "x-acquired-count"}
)
"""Headers that describe one delivery of the message."""
_DEATH_HEADERS: Final = ("x-first-death-", "x-last-death-")
_PROPERTIES: Final = ("correlation_id", "reply_to", "priority")


class ReplayedTask(NamedTuple):
    """A stored task in the form in which Celery publishes it."""

    headers: dict[str, Any]
    properties: dict[str, Any]
    payload: tuple[Any, ...]
    """The args, kwargs and workflow."""
    route: TaskRoute
    serializer: str


def to_stored(failure: TaskFailure, queue: str) -> tuple[QueueMessage, str | None]:
    """Build the message to store for the queue ``queue``, and return why it cannot be replayed, if it cannot.

    A message that cannot be replayed has no body and no origin queue, so that nothing can publish it.
    """
    headers, typed_headers, problem = {}, {}, None
    for name, value in failure.headers.items():
        if name in _TRANSPORT_HEADERS or str(name).startswith(_DEATH_HEADERS):
            continue
        if _is_storable({name: value}):
            headers[name] = value
        elif _to_json({name: value}) is not None:  # such as a UUID
            typed_headers[name] = value
        else:
            problem = "a header has a value that JSON cannot represent"
    body = failure.body or _encode_payload(failure.payload)
    if body is None:
        is_decoded = failure.payload is not None
        problem = "its arguments do not survive a conversion to JSON" if is_decoded else "its body is not JSON"
    elif len(body) > MAX_BODY:
        problem = f"its arguments are larger than {MAX_BODY // 2**20} MiB"
    serializer = "json" if failure.content_type == JSON else registry.type_to_name.get(failure.content_type, "json")
    details = {**failure.route._asdict(), "serializer": serializer}
    if typed_headers:
        details["typed_headers"] = _to_json(typed_headers)
    origin = {"queue": "" if problem else queue, "celery": details}
    properties = {name: value for name in _PROPERTIES if (value := failure.properties.get(name)) is not None}
    properties |= {"content_type": JSON, "content_encoding": "utf-8"}
    return QueueMessage(b"" if problem else body or b"", headers, None, properties, origin), problem


def from_stored(message: QueueMessage, delivery_id: str) -> ReplayedTask:
    """Restore a stored task. Raises :class:`PayloadInvalid` if the message is not a complete Celery task."""
    details = (message.origin or {}).get("celery")
    payload = decode_payload(message.body)
    if not isinstance(details, Mapping) or payload is None or not {"task", "id"} <= message.headers.keys():
        raise PayloadInvalid("the message is not a captured Celery task with a body of [args, kwargs, workflow]")
    headers = {**message.headers, **kombu_json.loads(details.get("typed_headers", "{}"))}
    return ReplayedTask(
        headers={**headers, "eta": None, ID_HEADER: delivery_id},
        properties={name: message.properties[name] for name in _PROPERTIES if name in message.properties},
        payload=payload,
        route=TaskRoute(*(details.get(name) for name in TaskRoute._fields)),
        serializer=details.get("serializer", "json"),
    )


def decode_payload(body: bytes) -> tuple[Any, ...] | None:
    """Return the args, kwargs and workflow in a JSON body, or None if it has another form."""
    try:
        payload = kombu_json.loads(body)
    except Exception:  # the decoders that an application registers can raise anything
        return None
    match payload:
        case [list(), dict(), dict() | None]:
            return tuple(payload)
    return None


def _encode_payload(payload: Any) -> bytes | None:
    """Encode a payload that another serializer decoded, unless the task would receive different arguments."""
    match payload:
        case [list() | tuple() as args, kwargs, workflow] if text := _to_json([list(args), kwargs, workflow]):
            return text.encode()
    return None


def _to_json(value: Any) -> str | None:
    """Encode a value with Celery's JSON, or return None if decoding it would not give the same value."""
    try:
        text: str = kombu_json.dumps(value)
        return text if _is_same(value, kombu_json.loads(text)) else None
    except Exception:  # the encoders that an application registers can raise anything
        return None


def _is_same(original: Any, decoded: Any) -> bool:
    """Compare values and their exact types, because a tuple, an enum or an integer key changes silently in JSON."""
    if isinstance(original, Signature):  # Celery rebuilds signatures from dictionaries
        original = {**original, "args": list(original["args"])}
    if type(original) is not type(decoded):
        return False
    if isinstance(original, dict):
        return _is_same(list(original), list(decoded)) and _is_same(list(original.values()), list(decoded.values()))
    if isinstance(original, list):
        return len(original) == len(decoded) and all(map(_is_same, original, decoded))
    if isinstance(original, float) and math.isnan(original):
        return math.isnan(decoded)
    # JSON keeps a time's offset, but not the name of its zone.
    return bool(original == decoded) and getattr(original, "tzinfo", None) == getattr(decoded, "tzinfo", None)


def _is_storable(headers: Mapping[str, Any]) -> bool:
    try:
        encode(QueueMessage(b"", headers))
    except PayloadInvalid:
        return False
    return True

"""The stored form of a captured Celery task, and the rules for correcting its body."""

import json
from dataclasses import replace
from typing import Any, Final

from redrive.domain.message import QueueMessage
from redrive.errors import Conflict, PayloadInvalid

JSON: Final = "application/json"
CAPTURED_VERSION: Final = 4
"""Envelope version of a captured task."""
ORIGINAL_KEY: Final = "celery_message"
"""The entry of ``origin`` that holds the route of a task stored as it arrived."""
CONVERTED_KEY: Final = "celery"
"""The entry of ``origin`` that holds the route and serializer of a task that 0.6.0 converted to JSON."""
_STANDARD_TYPES: Final = ("application/x-python-serialize", "application/x-msgpack", "application/x-yaml")
_STANDARD_COMPRESSIONS: Final = tuple(
    f"application/{name}" for name in ("x-gzip", "x-bz2", "x-lzma", "x-brotli", "zstd")
)


def may_be_encrypted(message: QueueMessage) -> bool:
    """Return whether an application's own serializer or compression method wrote a task's body."""
    content_type, compression = message.properties.get("content_type"), message.headers.get("compression")
    if compression:
        return compression not in _STANDARD_COMPRESSIONS or content_type not in (JSON, *_STANDARD_TYPES)
    if content_type == JSON:
        return not message.body.lstrip().startswith((b"[", b"{"))
    return content_type not in _STANDARD_TYPES


def correct_task(message: QueueMessage, body: bytes) -> QueueMessage:
    """Give a task a new, uncompressed JSON body.

    Raises:
        Conflict: The task was not sent as JSON.
        PayloadInvalid: ``body`` is not the body of this task.
    """
    is_protocol_1 = "task" not in message.headers
    fields = _parse(message.body) if is_protocol_1 else {}
    if message.properties.get("content_type") != JSON or may_be_encrypted(message) or not isinstance(fields, dict):
        raise Conflict(
            "this Celery task cannot be corrected, because its body is not plain JSON",
            param="id",
            hint="replay it unchanged, or discard it and send a new task from your application",
        )
    match _parse(body):
        case [list() as args, dict() as kwargs, dict() | None as workflow]:
            if is_protocol_1:
                links = {name: (workflow or {}).get(name) for name in ("callbacks", "errbacks", "chord")}
                body = json.dumps({**fields, **links, "args": args, "kwargs": kwargs}).encode()
        case {"task": str(name), "id": task_id, "args": list(), "kwargs": dict()} if is_protocol_1:
            if (name, task_id) != (fields.get("task"), fields.get("id")):
                raise PayloadInvalid("a correction must keep the Celery task's name and ID", param="payload")
        case _:
            raise PayloadInvalid(
                "the body of a Celery task must be the JSON array [args, kwargs, workflow]",
                param="payload",
                hint="edit the original body, which redrive dead export writes",
            )
    headers = {name: value for name, value in message.headers.items() if name != "compression"}
    return replace(message, body=body, headers=headers)


def _parse(body: bytes) -> Any:
    try:
        return json.loads(body)
    except ValueError, RecursionError:
        return None

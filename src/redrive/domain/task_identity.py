"""Decides whether two messages are the same Celery task or BullMQ job.

A task ID is not enough, because applications choose and reuse IDs, and can name the tenant in a header or a queue.
"""

import hashlib
import json
import re
from base64 import b64decode
from collections.abc import Mapping
from typing import Any, Final

from redrive.domain.message import CHECK_HEADER, ID_HEADER, REPLAY_HEADER, QueueMessage, encode
from redrive.errors import PayloadInvalid

_BULLMQ: Final = "bullmq:"
_GENERATED_ID: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_CELERY_HEADERS: Final = frozenset(
    {
        *("lang", "shadow", "eta", "expires", "group", "group_index", "retries", "timelimit", "root_id", "parent_id"),
        *(
            "argsrepr",
            "kwargsrepr",
            "origin",
            "ignore_result",
            "replaced_task_nesting",
            "stamped_headers",
            "compression",
        ),
    }
)
"""Headers that Celery can change between runs of one task."""
_RUN_HEADERS: Final = frozenset(
    {ID_HEADER, CHECK_HEADER, REPLAY_HEADER, "redelivered", "x-death", "x-delivery-count", "x-acquired-count"}
    | {"traceparent", "tracestate", "newrelic"}
)
"""The same for brokers and tracers. Stored task keys depend on both lists."""
_RUN_HEADER_PREFIXES: Final = ("x-first-death-", "x-last-death-", "sentry-", "x-datadog-", "x-b3-")


def fingerprint(message: QueueMessage) -> str | None:
    """Identify the work in a stored message. Return None unless it is a BullMQ job or a complete Celery task."""
    origin = message.origin or {}
    if "job_id" in origin:  # BullMQ has one job per ID at a time, and a running job can change its own data
        return _BULLMQ + repr((origin["job_id"], origin.get("timestamp")))
    captured = origin.get("celery_message") or origin.get("celery") or {}
    task = message if captured else unwrap_celery_task(message)
    if task is None or not task.body:
        return None
    details = {
        "route": captured.get("queue") or captured.get("routing_key"),
        "typed_headers": captured.get("typed_headers"),
        "body": hashlib.sha256(task.body).hexdigest(),
    }
    headers = stable_headers(task.headers)
    if isinstance(nested := headers.get("headers"), Mapping):  # Sentry repeats its headers there
        headers = stable_headers(headers | {"headers": stable_headers(nested)})
    try:
        return hashlib.sha256(encode(QueueMessage(b"", headers, message.group, details))).hexdigest()
    except PayloadInvalid:
        return None


def stable_headers(headers: Mapping[str, Any], ignored: frozenset[str] = _CELERY_HEADERS) -> dict[str, Any]:
    """Return the headers that all runs of a task share. W3C baggage can name a tenant beside a tracer's entries."""
    if isinstance(baggage := headers.get("baggage"), str):
        entries = {entry.strip() for entry in baggage.split(",")}
        headers = {**headers, "baggage": sorted(entry for entry in entries if not entry.startswith("sentry-")) or None}
    ignored |= _RUN_HEADERS
    return {
        name: value
        for name, value in headers.items()
        if name not in ignored and not str(name).startswith(_RUN_HEADER_PREFIXES) and value not in (None, {})
    }


def task_key(queue: str, origin: str, tenant: str, work: str | None) -> str | None:
    """Return the key that all dead letters of one task share. ``work`` is a :func:`fingerprint`."""
    if work is None:
        return None
    owner = None if work.startswith(_BULLMQ) else tenant  # a job's tenant is inferred from its changing data
    return hashlib.sha256(json.dumps([queue, origin, owner, work]).encode()).hexdigest()[:32]


def similarity_key(queue: str, tenant: str, name: str | None, task_id: str, body_hash: str) -> str:
    """Return the key of dead letters that are probably one task, although a retry has changed its headers or bytes.

    They are never merged, because an application can also reuse a UUID for different work.
    """
    return json.dumps([queue, tenant, name, task_id, None if _GENERATED_ID.fullmatch(task_id) else body_hash])


def unwrap_celery_task(message: QueueMessage) -> QueueMessage | None:
    """Return the Celery task (message protocol 2) that a message is, or holds in the JSON envelope used on SQS."""
    if _names_task(message.headers):
        return message
    try:
        envelope = json.loads(message.body if message.body.startswith(b"{") else b64decode(message.body, validate=True))
        if not _names_task(envelope["headers"]):
            return None
        body = envelope.get("body", "").encode()
        is_encoded = envelope.get("properties", {}).get("body_encoding") == "base64"
        return QueueMessage(b64decode(body) if is_encoded else body, {**message.headers, **envelope["headers"]})
    except ValueError, TypeError, KeyError, AttributeError, RecursionError:
        return None


def _names_task(headers: Any) -> bool:
    return isinstance(headers, Mapping) and "task" in headers and "id" in headers

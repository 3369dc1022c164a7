"""Tells a copy of a consumed message from another event with the same key."""

import hashlib
import json
from typing import Final

from redrive.brokers.settings import QueueSettings
from redrive.domain.delivery import NewDelivery
from redrive.domain.job_options import NO_OPTIONS, options_of
from redrive.domain.message import ORIGIN_HEADER
from redrive.domain.task_identity import stable_headers
from redrive.ledger.statements import sql
from redrive.ledger.tables.pools import stored_options
from redrive.ledger.tx import Tx

_VOLATILE_HEADERS: Final = frozenset(
    {
        *(ORIGIN_HEADER, "x-shovelled", "x-received-from", "x-stream-offset", "timestamp_in_ms"),
        *("b3", "_datadog", "uber-trace-id", "x-amzn-trace-id", "x-request-id", "x-correlation-id"),
        *("x-retry-count", "x-retries", "retry-count", "retries"),
    }
)
"""Broker, trace and retry headers that differ between copies, beyond those that :func:`stable_headers` omits."""
_EVENT_PROPERTIES: Final = ("type", "subject", "topic_arn")


def hash_metadata(queue: QueueSettings, metadata: str | None) -> str:
    """Hash the route, headers and properties that can name a message's event. Return "" if there are none.

    ``metadata`` is the stored form, which contains the hash itself if the headers are not stored.
    """
    fields = json.loads(metadata or "{}")
    if "hash" in fields:
        return str(fields["hash"])
    own_names = (queue.key, queue.tenant)  # one copy can have these in a header, and another in its body
    headers = {name.lower(): value for name, value in fields.get("headers", {}).items() if name not in own_names}
    parts = [stable_headers(headers, _VOLATILE_HEADERS), fields.get("exchange"), fields.get("routing_key")]
    parts += map(fields.get("properties", {}).get, _EVENT_PROPERTIES)
    return hashlib.sha256(json.dumps(parts, sort_keys=True).encode()).hexdigest()[:32] if any(parts) else ""


def find_difference(tx: Tx, queue: QueueSettings, seq: int, duplicate: NewDelivery, *, shares_keys: bool) -> str | None:
    """Describe why a message may be another event than the job ``seq``, which the ledger took it to duplicate.

    ``shares_keys`` means that another queue with a ``key`` has the same handler.
    """
    for _, stored_hash in tx.rows(sql("identity_find"), (duplicate.delivery_id,)):
        if bytes(stored_hash) != duplicate.payload_hash:  # the ledger accepted it as a legacy encoding
            return "a different payload"
    digest = hash_metadata(queue, (duplicate.options or NO_OPTIONS).message)
    if (stored := options_of(stored_options(tx, seq)).message) is not None:  # an enqueued job matches any message
        if (source := json.loads(stored).get("queue", queue.name)) != queue.name:
            return f"came from queue {source}"
        return None if hash_metadata(queue, stored) == digest else "a different route or headers"
    if (digest or shares_keys) and queue.key is not None and not tx.rows(sql("delivery_named"), (seq,)):
        return "its route and headers cannot be compared, because retention has deleted it"
    return None

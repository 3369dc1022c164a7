"""Describes a queue so that the ledger can compare it with the queues of other applications."""

import hashlib
from typing import Final

from redrive.brokers.settings import QueueSettings
from redrive.errors import ConfigError

_DEFAULT_PORTS: Final = (443, 5671, 5672, 6379)


def define_queue(queue: QueueSettings) -> dict[str, str]:
    """Return a hash of each part of a queue that this process knows. A sender may lack the URL and the consumer.

    ``source`` is the broker queue or consumer group that it consumes, and ``dead`` the place that it imports from.
    """
    parts: dict[str, object] = {"route": (queue.kind, queue.prefix, queue.queue, queue.exchange, queue.routing_key)}
    if queue.consume:
        parts["consumer"] = (queue.consume, queue.group)
    if broker := _identify_broker(queue):
        parts["broker"] = broker
        if queue.consume:
            parts["source"] = (broker, queue.queue, queue.group)
        if queue.dead and queue.kind != "redis-stream":  # even without `import`, a replay imports all of it
            parts["dead"] = (broker, queue.dead)
        elif queue.auto_import:  # a BullMQ queue's senders all have its failed set, so only an importer owns it
            parts["dead"] = (broker, queue.prefix, queue.queue)
    return {part: hashlib.sha256(repr(value).encode()).hexdigest()[:16] for part, value in parts.items()}


def _identify_broker(queue: QueueSettings) -> tuple[object, ...] | None:
    try:
        host, port, path, region = queue.broker_address()
    except ConfigError:
        return None
    return queue.kind, host, None if port in _DEFAULT_PORTS else port, path, region

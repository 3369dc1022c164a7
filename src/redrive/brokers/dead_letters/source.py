"""A dead-letter queue and the configured queues that share it."""

import hashlib
from collections.abc import Mapping
from functools import partial
from typing import NamedTuple, Self

from redrive.brokers.incoming import find_tenants
from redrive.brokers.limits import check_message, max_bytes
from redrive.brokers.settings import KINDS, QueueSettings
from redrive.domain.message import QueueMessage
from redrive.domain.message_copy import COPY_VERSION, MAX_CORRECTED_BODY, ConfiguredQueue
from redrive.domain.origin import Topology
from redrive.errors import ConfigError
from redrive.ledger.tables.foreign_letters import CAPTURED


class DeadLetterSource(NamedTuple):
    """A dead-letter queue or BullMQ failed set."""

    key: str
    """A hash of its address, without credentials."""
    queue: QueueSettings
    """The queue whose settings are used to read it."""
    origins: tuple[QueueSettings, ...]
    """All configured queues whose dead letters it receives, ordered by name."""

    @classmethod
    def of(cls, queues: Mapping[str, QueueSettings], name: str) -> Self:
        """Describe a queue's dead-letter queue, with all configured queues that share it.

        Raises :class:`ConfigError` if the queue is unknown or has no dead letters that can be imported.
        """
        queue = queues.get(name)
        if queue is None:
            hint = f"the queues are: {', '.join(sorted(queues))}" if queues else f"add [queues.{name}] to redrive.toml"
            raise ConfigError(f"queue {name!r} is not configured", param="queue", hint=hint)
        if queue.reader is not None:
            return cls(CAPTURED, queue, (queue,))
        if not is_importable(queue):
            raise ConfigError(
                f"queue {name} has no dead-letter queue to import",
                param="queue",
                hint="importing needs a bullmq queue, or a rabbitmq or sqs queue with the dead option",
            )
        key = _source_key(queue)
        siblings = (
            sibling for _, sibling in sorted(queues.items()) if _dead_queue_name(sibling) == _dead_queue_name(queue)
        )
        return cls(key, queue, tuple(sibling for sibling in siblings if _source_key(sibling) == key))

    def topology(self) -> Topology:
        """Describe the dead-letter queue as configured. Raises :class:`ConfigError` if it has two default origins."""
        defaults = {queue.queue: queue.name for queue in self.origins if queue.default_origin}
        if len(defaults) > 1:
            raise ConfigError(
                f"queues {' and '.join(defaults.values())} share a dead-letter queue, and each has default_origin",
                param="queues",
                hint="set default_origin on only one of them",
            )
        bindings: dict[str, dict[str, list[str]]] = {}
        for queue in self.origins:
            if queue.bindings is not None:
                patterns = bindings.setdefault(queue.queue, {})
                for exchange, pattern in queue.bindings:
                    patterns.setdefault(exchange, []).append(pattern)
        names = sorted({queue.queue for queue in self.origins})
        return Topology(
            queues=names,
            dead=self.queue.dead or "",
            shared=len(names) > 1,
            default=next(iter(defaults), None),
            bindings=bindings,
        )

    def owner(self, origin: str) -> QueueSettings:
        """Return the configured queue that the broker calls ``origin``, or else the queue being imported."""
        return next((queue for queue in (self.queue, *self.origins) if queue.queue == origin), self.queue)


def is_importable(queue: QueueSettings) -> bool:
    """Return whether a queue has dead letters that can be imported."""
    return queue.kind == "bullmq" or (queue.kind in ("rabbitmq", "sqs") and queue.dead is not None)


def copy_versions(queue: QueueSettings) -> frozenset[int]:
    """Return the envelope version of copies if the queue can have imported messages, and otherwise nothing."""
    return frozenset({COPY_VERSION} if is_importable(queue) or queue.kind not in KINDS else ())


def check_body(queue: QueueSettings, body: bytes) -> None:
    """Raise :class:`InvalidInput` if the broker would refuse an imported message because of its new body."""
    if queue.kind in KINDS:  # an integration's adapter checks its own format
        check_message(queue, QueueMessage(body))


def _find_consumers(queue: QueueSettings, queues: Mapping[str, QueueSettings]) -> list[QueueSettings]:
    """Return the consumed queues that a message sent to ``queue`` may reach. An exchange can reach any of them."""
    return [
        other
        for other in queues.values()
        if other.consume and other.kind == queue.kind and (other.queue == queue.queue or queue.exchange)
    ]


def describe_queues(queues: Mapping[str, QueueSettings]) -> dict[str, ConfiguredQueue]:
    """Return the settings that replays, corrections and access checks need to know about each queue."""
    return {
        name: ConfiguredQueue(
            name,
            queue.kind,
            queue.queue,
            queue.is_fifo,
            is_importable(queue),
            queue.idempotent,
            max_bytes(queue) if queue.kind in KINDS else MAX_CORRECTED_BODY,
            partial(check_body, queue),
            partial(find_tenants, consumers) if (consumers := _find_consumers(queue, queues)) else queue.find_tenants,
        )
        for name, queue in queues.items()
    }


def _dead_queue_name(queue: QueueSettings) -> tuple[str, str]:
    """Return the broker type and the dead-letter queue's name. BullMQ has none, so its prefixed queue is used."""
    return queue.kind, queue.dead or f"{queue.prefix}:{queue.queue}"


def _source_key(queue: QueueSettings) -> str:
    """Hash the broker address and dead-letter queue, so that queues that share a dead-letter queue get the same key."""
    address = (*queue.broker_address(), _dead_queue_name(queue))
    return hashlib.sha256(repr(address).encode()).hexdigest()[:32]

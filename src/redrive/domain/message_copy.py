"""Copies of imported messages. A correction, a resend and a replay to another queue each publish a new delivery."""

import hashlib
from collections.abc import Callable
from dataclasses import replace
from typing import Final, NamedTuple

from redrive.domain.message import ORIGIN_HEADER, QueueMessage
from redrive.errors import InvalidInput

COPY_VERSION: Final = 3
"""Envelope version of a copy."""
MAX_CORRECTED_BODY: Final = 16 * 2**20
"""Size limit of a corrected body, in bytes. It equals the limit for importing the message again."""
_ORIGIN_HEADERS: Final = frozenset(
    {ORIGIN_HEADER, "x-original-queue", "x-original-exchange", "x-original-routingKey"}
    | {"NServiceBus.FailedQ", "MT-Fault-InputAddress", "rbs2-source-queue"}
)
"""Headers that would attribute a failure in the new queue to the old one."""
_BROKER_FEATURES: Final = {
    "rabbitmq": "binary bodies, nested headers, properties and routing keys",
    "sqs": "typed attributes and message groups",
    "bullmq": "job names and options",
}


class ConfiguredQueue(NamedTuple):
    """The settings of a queue that decide whether it can receive a copy."""

    name: str
    kind: str
    queue: str
    """The broker's name of the queue."""
    is_fifo: bool
    is_watchable: bool
    """Whether redrive can import the queue's dead letters, and so notice that a message failed there."""
    idempotent: bool
    max_bytes: int
    check_body: Callable[[bytes], None]
    """Raises :class:`InvalidInput` if the broker would refuse a body."""
    find_tenants: Callable[[QueueMessage], set[str]] | None = None
    """Returns the tenants of the jobs that a message would start. None if no configured consumer can receive it."""


def move_problem(source: ConfiguredQueue, target: ConfiguredQueue) -> str | None:
    """Return why ``target`` cannot carry the messages of ``source`` unchanged, or None if it can."""
    if source.kind != target.kind:
        features = _BROKER_FEATURES.get(source.kind, "message format")
        return f"{target.kind} cannot represent {source.kind}'s {features}"
    if source.is_fifo and not target.is_fifo:
        return "a standard queue does not keep the order of a FIFO queue's message groups"
    return None


def check_move(source: ConfiguredQueue, target: ConfiguredQueue) -> None:
    """Raise :class:`InvalidInput` unless ``target`` can carry the messages of ``source`` unchanged."""
    if problem := move_problem(source, target):
        raise InvalidInput(
            f"cannot replay messages of {source.name} to {target.name}: {problem}",
            param="to",
            hint="choose a queue of the same kind, or run redrive dead export --file FILE "
            "and convert the messages yourself",
        )


def copy_message(
    message: QueueMessage, *, original_id: str, copy_id: str, source_queue: str, target_queue: str, now: int
) -> QueueMessage:
    """Address an imported message to ``target_queue``. Queue names are the broker's, and an unknown source is empty."""
    origin = {**(message.origin or {}), "queue": target_queue, "copy_of": original_id}
    if origin.get("routing_key") in ("", source_queue):  # it came through RabbitMQ's default exchange
        origin["routing_key"] = target_queue
    if "finished_on" in origin:  # a new BullMQ job, because the failed one keeps its ID and its place in a flow
        origin |= {"job_id": copy_id, "timestamp": now // 1000, "finished_on": 0, "in_flow": False}
    dropped = _ORIGIN_HEADERS if source_queue != target_queue else frozenset()
    headers = {name: value for name, value in message.headers.items() if name not in dropped}
    return replace(message, headers=headers, origin=origin)


def bullmq_job_key(message: QueueMessage) -> str | None:
    """Return the value by which an import recognises a BullMQ job across failures, or None for other messages."""
    origin = message.origin or {}
    if "finished_on" not in origin:
        return None
    return hashlib.sha256(repr((origin["job_id"], origin["timestamp"])).encode()).hexdigest()

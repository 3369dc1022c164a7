"""Reads the identity, task name and failure of a broker's dead letter. Nothing is ever unpickled."""

import hashlib
import json
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final

from redrive.brokers.broker import ReceivedMessage
from redrive.brokers.dead_letters.evidence import ConsumerFailure, parse_timestamp_us, read_evidence, to_label
from redrive.domain.identity import from_text
from redrive.domain.message import QueueMessage, encode, published_id
from redrive.domain.origin import Topology, locate_origin
from redrive.domain.outcome import Category
from redrive.domain.task_identity import unwrap_celery_task
from redrive.errors import InvalidInput, PayloadInvalid, PayloadTooLarge
from redrive.ledger.tables.foreign_letters import UNKNOWN_ORIGIN

MAX_BODY: Final = 16 * 2**20
"""Size limit of an imported message's body, in bytes. It is RabbitMQ's default limit."""
_DELIVERY_COUNTERS: Final = ("x-delivery-count", "x-acquired-count")
"""Headers that RabbitMQ changes each time that it delivers a message."""
_RABBITMQ_REASONS: Final[Mapping[str | None, Category]] = {
    "rejected": Category.CONSUMER_REJECTED,
    "expired": Category.MESSAGE_EXPIRED,
    "maxlen": Category.QUEUE_OVERFLOW,
    "delivery_limit": Category.DELIVERY_LIMIT,
}


@dataclass(frozen=True, slots=True)
class BrokerDeadLetter:
    """A broker's dead letter, ready to be stored.

    Attributes:
        payload: The whole message, encoded.
        body_hash: SHA-256 of the body alone.
        origin: The broker's name of the queue in which the message failed, or :data:`UNKNOWN_ORIGIN`.
        foreign_id: Identifies this failure of the message.
        unique: Whether no other message has this ``foreign_id``. False on RabbitMQ, where it is a hash.
        redelivered: Whether an earlier import may have stored the message without acknowledging it.
        reason: Why the broker dead-lettered the message.
        sent_as: The ID of the delivery that published the message, if any.
        job_id: Identifies the Celery task, Dramatiq message or BullMQ job across failures.
        task: The name of the Celery task, Dramatiq actor or BullMQ job.
        expires_at: Time after which Celery discards the task, in microseconds UTC.
        doubt: Why the origin is unknown or only assumed.
        failure: The exception and the time of the failure, as far as the message records them.
        key: The task, job or message ID by which an operator knows the message.
        group: The SQS message group ID.
        tenant: The tenant that owns the dead letter.
        summary: The line for the timeline, if the origin and reason do not describe the failure.
        in_chord: Whether the task is a member of a Celery chord.
        started_at: When the worker received the failed run, in microseconds UTC.
        is_rerun: Whether the broker had already delivered the task's message to a worker.
        returns_by: If the broker still has the message, the time by which it delivers it again.
    """

    payload: bytes = field(repr=False)
    body_hash: str
    origin: str
    foreign_id: str
    unique: bool
    redelivered: bool
    reason: Category
    sent_as: bytes | None
    job_id: str | None
    task: str | None
    expires_at: int | None
    doubt: str | None = None
    failure: ConsumerFailure = field(default_factory=ConsumerFailure)
    key: str | None = None
    group: str | None = None
    tenant: str = "default"
    summary: str | None = None
    in_chord: bool = False
    started_at: int | None = None
    is_rerun: bool = False
    returns_by: int | None = None


def read(kind: str, received: ReceivedMessage, topology: Topology | None = None) -> BrokerDeadLetter:
    """Describe a message from a dead-letter queue. Raises :class:`InvalidInput` if it cannot be stored.

    Without ``topology``, the message keeps the origin that its adapter gave it.
    """
    if (size := len(received.message.body)) > MAX_BODY:
        raise PayloadTooLarge(f"{name_message(kind, received)} has {size:,} bytes, and the import limit is 16 MiB")
    try:
        return _read(kind, received, topology)
    except (InvalidInput, RecursionError) as error:
        problem = error.message if isinstance(error, InvalidInput) else "it is nested too deeply"
        raise PayloadInvalid(f"{name_message(kind, received)} cannot be stored: {problem}") from None


def name_message(kind: str, received: ReceivedMessage) -> str:
    """Describe a message so that an operator can find it in the broker. A RabbitMQ message need not have an ID."""
    message = received.message
    if message_id := to_label(received.id):
        return f"{'job' if kind == 'bullmq' else 'message'} {message_id}"
    if "task" in message.headers and (task_id := to_label(message.headers.get("id"))):
        return f"task {task_id}"
    return f"the message without an ID whose body has the SHA-256 {_sha256(message.body)}"


def _read(kind: str, received: ReceivedMessage, topology: Topology | None) -> BrokerDeadLetter:
    message = received.message
    origin, origin_caveat = dict(message.origin or {}), None
    moved_by_sqs = "DeadLetterQueueSourceArn" in received.attributes
    if topology is not None and kind != "bullmq" and not moved_by_sqs:
        origin["queue"], routing_key, origin_caveat = locate_origin(message, topology)
        if kind == "rabbitmq":
            origin["routing_key"] = routing_key
        message = replace(message, origin=origin)
    evidence = read_evidence(kind, received)
    task = None if kind == "bullmq" else unwrap_celery_task(message)
    job: Mapping[str, Any] = {} if task is None else task.headers
    if kind == "bullmq":
        job_id = _sha256(repr((origin["job_id"], origin["timestamp"])).encode())
        job = {"id": job_id, "task": message.headers.get("name")}
        foreign_id, reason = f"{job_id}:{origin['finished_on']}", Category.JOB_FAILED
    elif kind == "sqs":
        foreign_id, reason = str(received.id), Category.DELIVERY_LIMIT if moved_by_sqs else Category.UNSPECIFIED
    else:
        foreign_id = _content_hash(message)
        reason = _RABBITMQ_REASONS.get(_death_reason(message.headers, origin.get("queue")), Category.UNSPECIFIED)
    if not job and evidence.actor:
        job = {"id": evidence.key, "task": evidence.actor}
    return BrokerDeadLetter(
        payload=encode(message),
        body_hash=_sha256(message.body),
        origin=to_label(origin.get("queue"), 255) or UNKNOWN_ORIGIN,
        foreign_id=foreign_id,
        unique=kind != "rabbitmq",
        redelivered=received.redelivered,
        reason=reason,
        sent_as=parse_delivery_id(published_id(message.headers)),
        job_id=to_label(job.get("id")),
        task=to_label(job.get("task")),
        expires_at=parse_timestamp_us(job.get("expires")),
        doubt=to_label(origin_caveat, 500),
        failure=evidence.failure,
        key=evidence.key if kind == "bullmq" else to_label(job.get("id")) or evidence.key,
        group=to_label(message.group),
        in_chord=task is not None and _is_chord_member(task),
    )


def _death_reason(headers: Mapping[str, Any], queue: str | None) -> str | None:
    """Return RabbitMQ's reason for first dead-lettering a message from ``queue``."""
    deaths = headers.get("x-death")
    for death in reversed(deaths) if isinstance(deaths, list) else ():
        if isinstance(death, dict) and death.get("queue") == queue:
            return to_label(death.get("reason"))
    return to_label(headers.get("x-first-death-reason")) if headers.get("x-first-death-queue", queue) == queue else None


def _content_hash(message: QueueMessage) -> str:
    """Hash a message without the counter headers that RabbitMQ changes each time that it delivers it."""
    headers = {name: value for name, value in message.headers.items() if name not in _DELIVERY_COUNTERS}
    return _sha256(encode(replace(message, headers=headers)))


def _is_chord_member(task: QueueMessage) -> bool:
    """Return whether a task's body is JSON that names a chord's callback."""
    try:
        return bool(task.headers.get("group") and json.loads(task.body)[2]["chord"])
    except ValueError, TypeError, LookupError, RecursionError:
        return False


def parse_delivery_id(value: Any) -> bytes | None:
    """Return the delivery ID in a ``redrive-id`` header, or None if the value is not one."""
    try:
        return from_text("dlv", value) if isinstance(value, str) else None
    except InvalidInput:
        return None


def _sha256(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()

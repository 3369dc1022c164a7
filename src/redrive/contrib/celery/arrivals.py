"""Records each message as the broker delivers it, before it is decompressed or any application code sees it."""

import math
import re
import time
from dataclasses import dataclass
from typing import Any, Final

from kombu.common import Broadcast

from redrive.contrib.celery.messages import decode_json, split_body, to_bytes
from redrive.contrib.celery.reports import TaskMessage, TaskRoute
from redrive.domain.celery_message import JSON
from redrive.domain.message import ID_HEADER
from redrive.domain.units import HOUR, MINUTE, SECOND

_CONTAINERS: Final = frozenset({dict, list})
_UNKNOWN: Final = "unknown"


class RecordingChannel:
    """Sets ``redrive_arrival`` on the messages of one broker connection."""

    def __init__(self, channel: Any) -> None:
        self.is_lost = False
        self.requeues_when_lost = not hasattr(channel, "decode_body")
        """Whether this is AMQP, on which an acknowledgement has no effect once the connection is lost."""
        self.visibility_timeout_s: float = getattr(channel, "visibility_timeout", None) or math.inf
        """Time after which Redis or SQS delivers an unacknowledged message again."""
        self._message_to_python = channel.message_to_python
        channel.message_to_python = self._record

    @property
    def redelivery_us(self) -> int:
        """Time within which an unacknowledged message should run again. Workers restore Redis's only periodically."""
        return HOUR if math.isinf(self.visibility_timeout_s) else round(self.visibility_timeout_s * SECOND) + 5 * MINUTE

    def _record(self, raw_message: Any) -> Any:
        message = self._message_to_python(raw_message)
        message.redrive_arrival = Arrival(
            channel=self,
            body=_compressed_body(message, raw_message) if "compression" in message.headers else message.body,
            headers=_copy(message.headers),
            properties=message.properties.copy(),
            delivery_info=message.delivery_info.copy(),
            at_s=time.time(),
        )
        return message


@dataclass(slots=True, repr=False)
class Arrival:
    """The parts of a message that Celery, a signal handler or a task can change."""

    channel: RecordingChannel
    body: Any
    headers: dict[str, Any]
    properties: dict[str, Any]
    delivery_info: dict[str, Any]
    at_s: float

    @property
    def is_replay(self) -> bool:
        return ID_HEADER in self.headers

    @property
    def is_redelivered(self) -> bool:
        if self.delivery_info.get("redelivered") or self.headers.get("redelivered"):
            return True
        sqs_message = self.delivery_info.get("sqs_message")
        return sqs_message is not None and sqs_message.get("Attributes", {}).get("ApproximateReceiveCount") != "1"

    def stays_in_broker(self, *, is_rejected: bool) -> bool:
        """Return whether the broker keeps the message although Celery now acknowledges or rejects it."""
        is_requeued = self.channel.is_lost and self.channel.requeues_when_lost
        return is_requeued or (is_rejected and "sqs_message" in self.delivery_info)

    def may_have_other_runs(self) -> bool:
        """Return whether the same message can have failed in another run, before this one or beside it."""
        return (
            self.is_replay
            or self.is_redelivered
            or "x-death" in self.headers
            or self.channel.is_lost
            or time.time() - self.at_s >= self.channel.visibility_timeout_s
        )


def describe_message(celery_app: Any, message: Any) -> TaskMessage:
    """Describe a recorded message. Only JSON is decoded again, in case the application has changed the arguments."""
    arrival: Arrival = message.redrive_arrival
    payload, body_headers = split_body(
        decode_json(message.body) if message.content_type == JSON else message._decoded_cache
    )
    headers = body_headers | arrival.headers
    return TaskMessage(
        name=str(headers.get("task") or _UNKNOWN),
        id=str(headers.get("id") or arrival.properties.get("correlation_id") or _UNKNOWN),
        headers=arrival.headers,
        properties=arrival.properties,
        content_type=message.content_type,
        content_encoding=message.content_encoding,
        body=to_bytes(arrival.body, message.content_encoding),
        payload=payload,
        body_headers=body_headers,
        route=find_route(celery_app.amqp.queues.consume_from, arrival.delivery_info),
        is_redelivered=arrival.is_redelivered,
        received_at=round(arrival.at_s * 1e6),
    )


def find_route(queues: Any, delivery_info: Any) -> TaskRoute:
    """Identify a message's queue, because its exchange could copy a replayed task to other queues too."""
    exchange, routing_key = delivery_info.get("exchange"), delivery_info.get("routing_key")
    if not exchange:
        return TaskRoute(routing_key, exchange, routing_key)
    bindings = [
        (queue.name, binding.routing_key)
        for queue in queues.values()
        for binding in (queue, *queue.bindings)
        if binding.exchange is not None and binding.exchange.name == exchange and not isinstance(queue, Broadcast)
    ]
    names = {name for name, key in bindings if _matches(key, routing_key)} or {name for name, _ in bindings}
    return TaskRoute(names.pop() if len(names) == 1 else None, exchange, routing_key)


def _matches(binding_key: str | None, routing_key: str | None) -> bool:
    """Match as a topic exchange does: ``*`` is one word, and ``#`` is any number of words."""
    wildcards = {"*": r"\.[^.]*", "#": r"(\..*)?"}
    pattern = "".join(wildcards.get(word) or re.escape(f".{word}") for word in (binding_key or "").split("."))
    return re.fullmatch(pattern, f".{routing_key or ''}") is not None


def _compressed_body(message: Any, raw_message: Any) -> Any:
    envelope = getattr(message, "_raw", None)  # every transport except AMQP wraps the body in JSON
    if not isinstance(envelope, dict):
        return raw_message.body
    return message.channel.decode_body(envelope.get("body") or "", message.properties.get("body_encoding"))


def _copy(container: Any) -> Any:
    """Copy nested lists and dictionaries. Every task pays for this, and ``deepcopy`` is much slower."""
    duplicate = container.copy()
    for key, value in container.items() if isinstance(container, dict) else enumerate(container):
        if type(value) in _CONTAINERS:
            duplicate[key] = _copy(value)
    return duplicate

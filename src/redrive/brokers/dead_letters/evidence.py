"""Reads the exception, failure time and ID that brokers and frameworks record in a dead-lettered message."""

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Any, Final, Self

from redrive.brokers.broker import ReceivedMessage
from redrive.domain.message import QueueMessage, TypedHeader
from redrive.domain.redaction import redact
from redrive.domain.stack import ExceptionRelation, Stack, encode_stack
from redrive.domain.trace_text import location_in, parse_dotnet, parse_java, parse_javascript, parse_python
from redrive.domain.values import MAX_NAME
from redrive.worker.error_details import MAX_MESSAGE

_SPRING_WRAPPERS: Final = tuple(
    f"org.springframework.{name}." for name in ("amqp", "integration", "messaging", "retry")
)
"""The packages of the exceptions in which Spring wraps a listener's exception."""
_BULLMQ_STALLS: Final = ("job stalled more than", "job started more than")
"""Reasons that BullMQ records without a stack, so that any stack is from an earlier attempt."""
_NSERVICEBUS_TIME: Final = re.compile(r"(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d):(\d{6}) Z")
_CLASS_NAME: Final = re.compile(r"[\w$.+`<>]+")


@dataclass(frozen=True, slots=True)
class ConsumerFailure:
    """How and when a message failed in its consumer, in the form in which an attempt stores it.

    Attributes:
        error: Name of the exception class.
        location: The innermost application frame.
        message: The exception's redacted message.
        stack: The encoded frames.
        at: Time of the failure, in microseconds UTC.
    """

    error: str | None = None
    location: str | None = None
    message: str | None = None
    stack: str | None = None
    at: int | None = None

    @classmethod
    def of(cls, stack: Stack, message: str | None, at: int | None = None, error: str | None = None) -> Self:
        """Describe an exception, and redact its message. ``error`` defaults to the first class in ``stack``."""
        return cls(
            to_label(error or (stack[0].error if stack else None)),
            to_label(location_in(stack)),
            redact(message.encode(errors="replace"), MAX_MESSAGE) if message else None,
            encode_stack(stack) if any(trace.frames for trace in stack) else None,
            at,
        )


@dataclass(frozen=True, slots=True)
class MessageEvidence:
    """The failure and identity that a dead-lettered message records.

    Attributes:
        failure: The exception and the time of the failure, as far as they are known.
        key: The ID by which the message's own system knows it.
        actor: The name of the Dramatiq actor, if it is a Dramatiq message.
    """

    failure: ConsumerFailure
    key: str | None
    actor: str | None = None


def read_evidence(kind: str, received: ReceivedMessage) -> MessageEvidence:
    """Read a message's failure and ID. Malformed values are ignored."""
    if kind == "bullmq":
        return MessageEvidence(_bullmq_failure(received), to_label(received.id))
    message = received.message
    envelope = _json_envelope(message.body)
    headers = _framework_headers(message, envelope)
    is_dramatiq = "actor_name" in envelope and "message_id" in envelope
    failures = [
        *_dramatiq_failure(envelope if is_dramatiq else {}),
        *_dotnet_failures(headers),
        *_spring_failure(headers),
    ]
    # A replayed message keeps its old headers, so the newest time is that of the latest failure.
    times = [*(failure.at for failure in failures), *_broker_times(received)]
    failure = replace(failures[0] if failures else ConsumerFailure(), at=max(filter(None, times), default=None))
    keys = (
        envelope["message_id"] if is_dramatiq else None,
        headers.get("NServiceBus.MessageId"),
        envelope.get("messageId") if "messageType" in envelope else None,  # MassTransit
        received.id,
    )
    actor = to_label(envelope["actor_name"]) if is_dramatiq else None
    return MessageEvidence(failure, next(filter(None, map(to_label, keys)), None), actor)


def to_label(value: Any, max_length: int = MAX_NAME) -> str | None:
    """Reduce a producer's text to a short, printable label. Return None for any other value."""
    if not isinstance(value, str):
        return None
    return "".join(char if char.isprintable() else "?" for char in value[:max_length]).strip() or None


def parse_timestamp_us(value: Any) -> int | None:
    """Convert a datetime or ISO 8601 text to microseconds UTC. Return None for any other value."""
    try:
        timestamp = value if isinstance(value, datetime) else datetime.fromisoformat(value)
    except TypeError, ValueError:
        return None
    return round(timestamp.replace(tzinfo=timestamp.tzinfo or UTC).timestamp() * 1_000_000)


def _bullmq_failure(received: ReceivedMessage) -> ConsumerFailure:
    """Read the job's ``failedReason``, and the last entry of ``stacktrace``, which has one for each attempt."""
    reason, stacks = received.attributes.get("failedReason"), _load_json(received.attributes.get("stacktrace"))
    at = _milliseconds_to_us((received.message.origin or {}).get("finished_on"))
    if isinstance(unquoted := _load_json(reason), str):  # the Python client stores the reason as JSON
        reason = unquoted
    text = stacks[-1] if isinstance(stacks, list) and stacks else None
    if not isinstance(text, str) or (reason or "").startswith(_BULLMQ_STALLS):
        return ConsumerFailure.of((), reason, at, error="Error" if reason else None)
    is_python = "Traceback (most recent call last):" in text.partition("\n")[0]
    parsed = parse_python(text) if is_python else parse_javascript(text)
    return ConsumerFailure.of(parsed.stack, reason or parsed.message, at)


def _dramatiq_failure(envelope: Mapping[str, Any]) -> Iterator[ConsumerFailure]:
    """Read the options that Dramatiq's ``Retries`` middleware sets before it enqueues a message again."""
    options = envelope.get("options")
    if isinstance(options, dict) and isinstance(text := options.get("traceback"), str):
        yield ConsumerFailure.of(*parse_python(text), _milliseconds_to_us(options.get("requeue_timestamp")))


def _dotnet_failures(headers: Mapping[str, str]) -> Iterator[ConsumerFailure]:
    """Read the fault headers of MassTransit and NServiceBus."""
    for prefix, time_header in (
        ("MT-Fault-", "MT-Fault-Timestamp"),
        ("NServiceBus.ExceptionInfo.", "NServiceBus.TimeOfFailure"),
    ):
        if error := _CLASS_NAME.match(headers.get(f"{prefix}ExceptionType", "")):
            stack = parse_dotnet(headers.get(f"{prefix}StackTrace", ""), error[0]).stack
            at = parse_timestamp_us(_NSERVICEBUS_TIME.sub(r"\1.\2", headers.get(time_header, "")))
            yield ConsumerFailure.of(stack, headers.get(f"{prefix}Message"), at)


def _spring_failure(headers: Mapping[str, str]) -> Iterator[ConsumerFailure]:
    """Read the headers of Spring AMQP's ``RepublishMessageRecoverer`` and Spring Cloud Stream, which have no time."""
    stack, first_message = parse_java(headers.get("x-exception-stacktrace", ""))
    while len(stack) > 1 and stack[0].error.startswith(_SPRING_WRAPPERS):
        stack = (replace(stack[1], relation=ExceptionRelation.RAISED), *stack[2:])
    if (message := headers.get("x-exception-message") or first_message) or stack:
        yield ConsumerFailure.of(stack, message)


def _broker_times(received: ReceivedMessage) -> Iterator[int | None]:
    """Yield when RabbitMQ dead-lettered the message, or when SQS received it, which is the only time that SQS keeps."""
    yield _milliseconds_to_us(received.attributes.get("SentTimestamp"))
    deaths = received.message.headers.get("x-death")
    for death in deaths if isinstance(deaths, list) else ():
        if isinstance(death, dict):
            yield parse_timestamp_us(death.get("time"))


def _json_envelope(body: bytes) -> Mapping[str, Any]:
    """Decode the body if it may be the envelope of Dramatiq, MassTransit or NServiceBus."""
    is_candidate = any(marker in body for marker in (b'"actor_name"', b'"messageType"', b"NServiceBus."))
    envelope = _load_json(body) if is_candidate else None
    return envelope if isinstance(envelope, dict) else {}


def _framework_headers(message: QueueMessage, envelope: Mapping[str, Any]) -> dict[str, str]:
    """Return the text headers, including those that frameworks keep as JSON because SQS allows only ten attributes."""
    nested = (envelope.get("headers"), envelope.get("Headers"), message.headers.get("NServiceBus.AmazonSQS.Headers"))
    headers = {}
    for source in (*nested[:2], _load_json(nested[2]), message.headers):
        for name, value in source.items() if isinstance(source, Mapping) else ():
            text = value.value if isinstance(value, TypedHeader) else value
            if isinstance(text, str | bytes):
                headers[name] = text if isinstance(text, str) else text.decode(errors="replace")
    return headers


def _load_json(text: Any) -> Any:
    try:
        return json.loads(text)
    except TypeError, ValueError, RecursionError:
        return None


def _milliseconds_to_us(value: Any) -> int | None:
    try:
        return int(value) * 1000 or None
    except TypeError, ValueError, OverflowError:
        return None

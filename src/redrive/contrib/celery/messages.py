"""Converts between a Celery message and its stored form. The body is kept as it arrived, and is never unpickled."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from kombu import serialization
from kombu.utils import json as kombu_json

from redrive.brokers.dead_letters.formats import MAX_BODY
from redrive.contrib.celery.reports import TaskMessage, TaskRoute
from redrive.domain.celery_message import CONVERTED_KEY, JSON, ORIGINAL_KEY, may_be_encrypted
from redrive.domain.message import ID_HEADER, QueueMessage, encode
from redrive.errors import PayloadInvalid

_TRANSPORT_HEADERS: Final = frozenset(
    {ID_HEADER, "redelivered", "x-death", "x-delivery-count", "x-acquired-count", "CC", "BCC"}
    | {f"x-{which}-death-{detail}" for which in ("first", "last") for detail in ("exchange", "queue", "reason")}
)
"""Headers that describe one delivery of the message, or make RabbitMQ copy it to other queues."""
_TRANSPORT_PROPERTIES: Final = frozenset(
    {"application_headers", "body_encoding", "delivery_info", "delivery_tag", "user_id", "MessageDeduplicationId"}
)
"""Properties that describe one delivery, or for which the broker would refuse or drop a replay."""
_ARGUMENT_HEADERS: Final = frozenset({"argsrepr", "kwargsrepr"})
"""Celery writes the arguments to these headers in clear, whatever the serializer. Only logs and monitors use them."""
_PROTOCOL_1_HEADERS: Final = ("task", "id", "expires", "group", "retries", "timelimit", "root_id", "parent_id")


def to_stored(failure: TaskMessage, queue: str) -> tuple[QueueMessage, str | None]:
    """Build the message to store for the queue ``queue``, and return why it cannot be replayed, if it cannot.

    A message that cannot be replayed has no body and no origin queue, so that nothing can publish it.
    """
    headers, typed_headers = _split_by_type(failure.headers, _TRANSPORT_HEADERS)
    properties, typed_properties = _split_by_type(failure.properties, _TRANSPORT_PROPERTIES)
    properties |= {"content_type": failure.content_type, "content_encoding": failure.content_encoding}
    details, problem = failure.route._asdict(), None
    try:
        for name, values in (("typed_headers", typed_headers), ("typed_properties", typed_properties)):
            if values:
                details[name] = kombu_json.dumps(values)
    except Exception:  # the encoders that an application registers can raise anything
        problem = "a header or property has a value that JSON cannot represent"
    if not _is_storable(details | properties):
        details, properties, problem = {}, {}, "its queue name or content type is not valid Unicode"
    if failure.body is None:
        problem = "the task sets redrive_capture=False"
    elif len(failure.body) > MAX_BODY:
        problem = f"its arguments are larger than {MAX_BODY // 2**20} MiB"
    origin = {"queue": "" if problem else queue, ORIGINAL_KEY: details}
    message = QueueMessage(b"" if problem else failure.body or b"", headers, properties=properties, origin=origin)
    if failure.body is None or may_be_encrypted(message):
        message = replace(message, headers=headers | dict.fromkeys(headers.keys() & _ARGUMENT_HEADERS, "(hidden)"))
    return message, problem


def from_stored(message: QueueMessage, delivery_id: str) -> QueueMessage:
    """Restore the message to publish. Raises :class:`PayloadInvalid` if it is not a captured Celery task."""
    details = _details_of(message)
    if not details:
        raise PayloadInvalid("the message is not a captured Celery task")
    body, properties = message.body, {**message.properties, **kombu_json.loads(details.get("typed_properties", "{}"))}
    if (serializer := details.get("serializer", "json")) != "json":  # 0.6.0 converted the body to JSON
        if (payload := decode_payload(body)) is None:
            raise PayloadInvalid("the task's body is not [args, kwargs, workflow]")
        content_type, encoding, serialized = serialization.dumps(payload, serializer)
        body = to_bytes(serialized, encoding)
        properties |= {"content_type": content_type, "content_encoding": encoding}
    return QueueMessage(body, {**headers_of(message), ID_HEADER: delivery_id}, properties=properties)


def headers_of(message: QueueMessage) -> dict[str, Any]:
    """Return all the headers of a stored task."""
    return {**message.headers, **kombu_json.loads(_details_of(message).get("typed_headers", "{}"))}


def route_of(message: QueueMessage) -> TaskRoute:
    """Return the route of a stored task. Its fields are None for any other message."""
    details = _details_of(message)
    return TaskRoute(**{name: details.get(name) for name in TaskRoute._fields})


def to_bytes(body: Any, content_encoding: str | None) -> bytes:
    """Return a body as bytes. The AMQP client decodes text with the message's content encoding."""
    if not isinstance(body, str):
        return bytes(body or b"")
    try:
        return body.encode(content_encoding or "utf-8")
    except LookupError:  # such as "binary"
        return body.encode()


def decode_json(body: bytes | str) -> Any:
    """Decode a JSON body as Celery does, or return None if it is invalid."""
    try:
        return serialization.loads(body, JSON, "utf-8", force=True)
    except Exception:  # the decoders that an application registers can raise anything
        return None


def decode_payload(body: bytes) -> tuple[Any, ...] | None:
    """Return the args, kwargs and workflow in a JSON body, or None if it has another form."""
    return split_body(decode_json(body))[0]


def split_body(decoded_body: Any) -> tuple[tuple[Any, ...] | None, dict[str, Any]]:
    """Return a decoded body's args, kwargs and workflow, if any, and the headers that protocol 1 puts in it."""
    match decoded_body:
        case [list() | tuple(), dict(), dict() | None]:
            return tuple(decoded_body), {}
        case dict(fields):
            payload = fields.get("args", ()), fields.get("kwargs", {}), {"chord": fields.get("chord")}
            return payload, {name: fields.get(name) for name in _PROTOCOL_1_HEADERS}
    return None, {}


def _details_of(message: QueueMessage) -> Mapping[str, Any]:
    origin = message.origin or {}
    details = origin.get(ORIGINAL_KEY, origin.get(CONVERTED_KEY))
    return details if isinstance(details, Mapping) else {}


def _split_by_type(values: Mapping[str, Any], excluded: frozenset[str]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Separate the values that the ledger can store from those that need Celery's JSON, such as a UUID."""
    plain = {name: value for name, value in values.items() if name not in excluded}
    typed_names = [] if _is_storable(plain) else [name for name in plain if not _is_storable({name: plain[name]})]
    typed = {name: plain.pop(name) for name in typed_names}
    return plain, typed


def _is_storable(headers: Mapping[str, Any]) -> bool:
    try:
        encode(QueueMessage(b"", headers))
    except PayloadInvalid:
        return False
    return True

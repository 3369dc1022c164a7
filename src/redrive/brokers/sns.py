"""The JSON envelope in which Amazon SNS delivers a notification to an SQS queue without raw message delivery."""

import base64
import contextlib
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from redrive.domain.delivery import NewDelivery
from redrive.domain.envelope import payload_hash
from redrive.domain.payload import canonical_json, parse_json_bytes
from redrive.errors import PayloadInvalid
from redrive.ledger.statements import sql
from redrive.ledger.tables.legacy_keys import first_stored_id
from redrive.ledger.tx import Tx

ENVELOPE_MARK: Final = b'"TopicArn"'
"""Text that every envelope contains. Searching for it is cheaper than parsing a body."""
_PROPERTIES: Final = {
    "message_id": "MessageId",
    "topic_arn": "TopicArn",
    "subject": "Subject",
    "timestamp": "Timestamp",
}


class Notification(NamedTuple):
    """The content of an SNS envelope."""

    body: bytes
    headers: dict[str, Any]
    properties: dict[str, str]


def unwrap(document: object) -> Notification | None:
    """Return the notification in a parsed message body, or None if the body is not an SNS envelope."""
    if not isinstance(document, dict) or document.get("Type") != "Notification":
        return None
    if not all(isinstance(document.get(name), str) for name in ("MessageId", "TopicArn", "Message")):
        return None
    attributes, headers = document.get("MessageAttributes"), {}
    for name, attribute in attributes.items() if isinstance(attributes, dict) else ():
        if isinstance(attribute, dict):
            value: Any = attribute.get("Value")
            if attribute.get("Type") == "Binary":
                with contextlib.suppress(ValueError, TypeError):
                    value = base64.b64decode(value, validate=True)
            headers[name] = value
    properties = {name: document[key] for name, key in _PROPERTIES.items() if isinstance(document.get(key), str)}
    return Notification(document["Message"].encode(), headers, properties)


def is_envelope_job(delivery: NewDelivery) -> bool:
    """Return whether a job's payload may be an SNS envelope."""
    return ENVELOPE_MARK in (delivery.payload or b"")


def adopt_first_envelopes(tx: Tx, deliveries: Sequence[NewDelivery]) -> list[NewDelivery]:
    """Give each job the envelope of the first job with its key, if both envelopes contain the same message.

    Every envelope has its own ID, time and signature, so a message that was published twice would otherwise conflict.
    """
    first_payloads: dict[bytes, bytes | None] = {}
    adopted = []
    for delivery in deliveries:
        if delivery.delivery_id not in first_payloads:
            first_payloads[delivery.delivery_id] = _stored_payload(tx, delivery) or delivery.payload
        first = first_payloads[delivery.delivery_id]
        if first and first != delivery.payload and _have_same_message(first, delivery.payload or b""):
            adopted.append(delivery._replace(payload=first, payload_hash=payload_hash(delivery.content_type, first)))
        else:
            adopted.append(delivery)
    return adopted


def _stored_payload(tx: Tx, delivery: NewDelivery) -> bytes | None:
    stored_id = first_stored_id(tx, "identity_find", delivery.possible_ids, delivery.delivery_id)
    for seq, _ in tx.rows(sql("identity_find"), (stored_id,)):
        for _, payload in tx.rows(sql("payload"), (seq,)):
            return bytes(payload or b"")
    return None


def _have_same_message(first: bytes, second: bytes) -> bool:
    message = _canonical_message(second)
    return message is not None and message == _canonical_message(first)


def _canonical_message(envelope: bytes) -> bytes | None:
    message = None
    with contextlib.suppress(PayloadInvalid):
        if notification := unwrap(parse_json_bytes(envelope)):
            message = notification.body
            return canonical_json(parse_json_bytes(message))
    return message

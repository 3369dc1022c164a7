"""Event validation and fan-out. An event and its deliveries are stored in one transaction."""

import secrets
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import lru_cache
from typing import Any, Final

from redrive.domain import identity, keyless
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.channels import listens_to, read_channels
from redrive.domain.delivery import EventToInsert, HoldReason, NewDelivery
from redrive.domain.envelope import CURRENT_VERSION, payload_hash
from redrive.domain.handlers import WEBHOOK
from redrive.domain.identity import UNIQUE, Key, Unique
from redrive.domain.ordering import OnDead, OrderKey, parse_ordering
from redrive.domain.payload import canonical_json, parse_json_bytes
from redrive.domain.payload_size import SizeLimit, payload_limit
from redrive.domain.sensitive import ENCRYPTED_TYPE
from redrive.domain.text_values import DumpObject, with_text_values
from redrive.domain.values import (
    check_event_type,
    check_event_version,
    check_label,
    due_time_us,
    duration_us,
    tenant_name,
    utc_us,
)
from redrive.errors import InvalidInput, PayloadInvalid
from redrive.ledger.base import FanOutOf
from redrive.ledger.tables.event_type_uses import is_private
from redrive.ledger.tables.subscriptions import Subscriptions
from redrive.ledger.tx import Tx
from redrive.webhooks.catalog import FanOut

_JSON: Final = ("application/json", "+json")
_MAX_CONTENT_TYPE: Final = 200


@dataclass(frozen=True, slots=True)
class Event:
    """An event to publish.

    Attributes:
        event_type: Event type, such as ``order.paid``.
        payload: Request body. Bytes and strings are sent unchanged; other values are encoded as JSON.
        event_id: Your idempotency key for the event. Without one, each call creates a new event.
        tenant: Tenant whose destinations receive the event. Required in a tenant's job.
        scope: Scope within the tenant. Defaults to each destination's scope.
        content_type: Value of the Content-Type header.
        occurred_at: When the event happened, as a timezone-aware datetime.
        destination: Name or ID of the only destination that gets the event, if it subscribes to the event type.
        sequence: Key, such as an order ID. Each destination gets the events of a sequence
            one at a time, in the order accepted.
        on_dead: ``block``, the default, stops the sequence if a delivery becomes a dead letter, until that is
            replayed or discarded. ``continue`` lets later deliveries overtake it.
        delay: Time before the first attempt, as seconds, a timedelta or text such as ``15m``.
        at: Earliest time of the first attempt, as a timezone-aware datetime. Cannot be combined with ``delay``.
        version: Version of the payload's format, from 1 to 32,767. Sent in the ``redrive-event-version`` header.
        channels: Up to 10 names, such as a project's ID. A destination that is restricted to some channels gets
            the event only if it has one of them.
        sensitive: Encrypt the payload with ``secret_keys``, and erase it once all of its deliveries have succeeded or
            been cancelled.
    """

    event_type: str
    payload: Any
    event_id: Key | Unique = UNIQUE
    tenant: str = DEFAULT_TENANT
    scope: str | None = None
    content_type: str = "application/json"
    occurred_at: datetime | None = None
    destination: str | None = None
    sequence: OrderKey | None = field(default=None, kw_only=True)
    on_dead: OnDead | None = field(default=None, kw_only=True)
    delay: timedelta | float | str | None = field(default=None, kw_only=True)
    at: datetime | None = field(default=None, kw_only=True)
    version: int | None = field(default=None, kw_only=True)
    channels: Sequence[str] = field(default=(), kw_only=True)
    sensitive: bool = field(default=False, kw_only=True)

    def __post_init__(self) -> None:
        if type(self.sensitive) is not bool:
            raise InvalidInput("sensitive must be True or False", param="sensitive")
        if type(self.tenant) is not str:
            object.__setattr__(self, "tenant", tenant_name(self.tenant))


def prepare_event(
    event: Event, max_payload_bytes: int, *, dump_object: DumpObject | None = None, has_legacy_ids: bool = True
) -> EventToInsert:
    """Validate and encode an event without accessing the ledger."""
    tenant = "default" if event.tenant is DEFAULT_TENANT else event.tenant
    names = (event.event_type, tenant, event.scope)
    if all(type(name) is str or name is None for name in names):
        _check_names_cached(*names)
    else:
        _check_names(*names)
    content_type = event.content_type
    limit = payload_limit(max_payload_bytes)
    body = encode_body(event.payload, limit, is_json=is_json_type(content_type), dump_object=dump_object)
    if event.delay is not None and event.at is not None:
        raise InvalidInput("delay and at cannot be used together", param="delay", hint="pass only one of them")
    event_id, key = _identify(event)
    return EventToInsert(
        event_id,
        identity.key_text(key),
        event.event_type,
        tenant,
        body,
        payload_hash(content_type, body),
        content_type,
        event.scope,
        CURRENT_VERSION,
        None if event.occurred_at is None else utc_us(event.occurred_at, "occurred_at"),
        None if event.destination is None else check_label(event.destination, "destination"),
        parse_ordering(None, event.sequence, event.on_dead),
        version=None if event.version is None else check_event_version(event.version),
        delay_us=0 if event.delay is None else duration_us(event.delay, "delay"),
        available_at=None if event.at is None else due_time_us(event.at, time.time_ns() // 1000),
        channels=() if event.channels == () else read_channels(event.channels),
        possible_ids=identity.possible_event_ids(tenant, key) if has_legacy_ids and identity.has_spellings(key) else (),
    )


def _identify(event: Event) -> tuple[bytes, Key]:
    """Return the event's ID and key."""
    key = event.event_id
    if key is UNIQUE:
        event_id = keyless.generated_id(time.time_ns(), secrets.token_bytes(keyless.RANDOM_BYTES))
        return event_id, event_id
    if key is None:
        raise InvalidInput(
            "event_id cannot be None", param="event_id", hint="pass the event's ID, or UNIQUE to skip deduplication"
        )
    try:
        return identity.event_id(event.tenant, key), key
    except InvalidInput as exc:
        raise InvalidInput(f"event_id: {exc.message}", param="event_id", hint=exc.hint) from None


def _check_names(event_type: object, tenant: object, scope: object) -> None:
    check_event_type(event_type)
    check_label(tenant, "tenant")
    if scope is not None:
        check_label(scope, "scope")


_check_names_cached = lru_cache(maxsize=16_384)(_check_names)
"""Cached validation, since most events use the same few names. Only valid strings are cached."""


def encode_body(payload: Any, limit: SizeLimit, *, is_json: bool, dump_object: DumpObject | None = None) -> bytes:
    """Encode a payload as a request body. JSON passed as bytes or text is validated but not reformatted."""
    if isinstance(payload, bytes | bytearray | memoryview):
        body = bytes(payload)
    elif isinstance(payload, str):
        limit.check(len(payload), is_exact=payload.isascii())
        try:
            body = payload.encode()
        except UnicodeEncodeError:
            raise InvalidInput(
                "the payload contains a lone surrogate, which is not valid Unicode", param="payload"
            ) from None
    else:
        try:
            return canonical_json(payload, limit)
        except PayloadInvalid:  # converting first would slow down plain payloads
            return canonical_json(with_text_values(payload, limit, dump_object), limit)
    limit.check(len(body))
    if is_json:
        parse_json_bytes(body)
    return body


@lru_cache(maxsize=256)
def is_json_type(text: object) -> bool:
    """Return whether a content type denotes JSON. Raises :class:`InvalidInput` if it is malformed."""
    if (
        not isinstance(text, str)
        or not 0 < len(text) <= _MAX_CONTENT_TYPE
        or not all(32 <= ord(c) < 127 for c in text)
        or "/" not in text
    ):
        raise InvalidInput("the content type must be a media type such as application/json", param="content_type")
    media_type = text.partition(";")[0].strip().lower()
    if media_type == ENCRYPTED_TYPE:
        raise InvalidInput("this content type is reserved", param="content_type", hint="set sensitive instead")
    return media_type == _JSON[0] or media_type.endswith(_JSON[1])


def build_deliveries(tx: Tx, event: EventToInsert, fan_out: FanOut) -> list[NewDelivery]:
    """Build one delivery for each destination that subscribes to the event."""
    return [
        NewDelivery(
            identity.webhook_delivery_id(event.tenant, event.event_id, subscriber.destination_id),
            subscriber.handler,
            event.tenant,
            subscriber.destination_id,
            subscriber.policy,
            event.payload_hash,
            None,
            event.content_type,
            event.scope if event.scope is not None else subscriber.scope,
            event.envelope_version,
            hold=HoldReason.NONE if subscriber.enabled else HoldReason.DESTINATION_DISABLED,
            key_text=event.event_key,
        )
        for subscriber in fan_out.subscribers(tx, event.tenant, event.event_type, event.destination, event.is_listed)
        if event.destination is not None or listens_to(subscriber.channels, event.channels)
    ]


def fan_out_callback(fan_out: FanOut) -> FanOutOf:
    """Return the callback that the ledger calls in its transaction to build each event's deliveries."""

    def deliveries_of(tx: Tx, events: Sequence[EventToInsert]) -> list[list[NewDelivery]]:
        fan_out.refresh(tx)
        deliveries = [build_deliveries(tx, event, fan_out) for event in events]
        _withhold_new_job_types(tx, events, deliveries)
        return deliveries

    return deliveries_of


def _withhold_new_job_types(tx: Tx, events: Sequence[EventToInsert], deliveries: list[list[NewDelivery]]) -> None:
    """Remove tenants' deliveries of the types that a job in the same call makes private, if it may."""
    routed = [(event, own) for event, own in zip(events, deliveries, strict=True) if own]
    job_types = {event.event_type: event.is_listed for event, own in routed if own[0].handler != WEBHOOK}
    for event_type, is_listed in job_types.items():
        Subscriptions(tx).check_job_type(event_type, is_listed=is_listed)
    for event, own in routed:
        if (
            event.event_type in job_types
            and own[0].handler == WEBHOOK
            and is_private(tx, event.event_type, is_addressed=event.destination is not None, has_new_job=True)
        ):
            own.clear()

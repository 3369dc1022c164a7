"""Deliveries: finding them, one's whole history, and cancelling, holding or releasing one."""

from __future__ import annotations

import base64
from dataclasses import dataclass
from typing import Annotated, Final

from redrive.api.authorization import Caller, DeliveryId
from redrive.api.requests import Kind, one_of, says
from redrive.api.responses import Listed
from redrive.api.route import Row
from redrive.api.routes.pagination import After, Limit, Reason, Which, common
from redrive.domain.actor import Role
from redrive.domain.delivery import Disposition
from redrive.ledger.queries.filters import DeliveryFilter
from redrive.ledger.records import AttemptView, DeliveryView, TimelineEntry

_STATE: Final = one_of({one.label: one for one in Disposition})
State = Annotated[Disposition, Kind(_STATE.schema, _STATE.read)]


@dataclass(frozen=True, slots=True, kw_only=True)
class Wanted(Which):
    """Which deliveries."""

    state: Annotated[tuple[State, ...], says("Standing here; repeatable")] = ()
    held: Annotated[bool | None, says("Held, for a disabled destination or by somebody")] = None
    event_id: Annotated[str | None, says("Of the event with this ID at its producer")] = None
    key: str | None = None
    after: After = None
    limit: Limit = 50


def list_deliveries(caller: Caller, given: Wanted) -> Listed[DeliveryView]:
    """List deliveries, newest first."""
    filters = DeliveryFilter(
        **common(caller, given),
        dispositions=given.state or None,
        held=given.held,
        event_key=given.event_id,
        key=given.key,
    )
    operations = caller.app.operations
    page = operations.search(filters, after=operations.begins(given.after), limit=given.limit)
    return Listed(page.items, operations.cursor(page.next))


@dataclass(frozen=True, slots=True)
class OneDelivery:
    """A delivery."""

    delivery: DeliveryId


def show_delivery(caller: Caller, given: OneDelivery) -> DeliveryView:
    """Show one delivery as it stands."""
    return caller.app.operations.show(given.delivery)


def show_timeline(caller: Caller, given: OneDelivery) -> Listed[TimelineEntry]:
    """Show everything that happened to a delivery, in order of time."""
    return Listed(caller.app.operations.timeline(given.delivery, actor=caller.actor))


def list_attempts(caller: Caller, given: OneDelivery) -> Listed[AttemptView]:
    """List every attempt of a delivery that has ended, the first one first."""
    return Listed(caller.app.operations.attempts(given.delivery))


@dataclass(frozen=True, slots=True)
class Payload:
    """What a delivery carries."""

    content_type: str
    payload_base64: str


def show_payload(caller: Caller, given: OneDelivery) -> Payload:
    """Show what a delivery carries, byte for byte."""
    content_type, body = caller.app.operations.payload(given.delivery)
    return Payload(content_type, base64.b64encode(body).decode())


@dataclass(frozen=True, slots=True)
class Decision:
    """A delivery, and why something is done to it."""

    delivery: DeliveryId
    reason: Reason


@dataclass(frozen=True, slots=True)
class Cancelled:
    """Whether it is cancelled by now. If not, it is being attempted: it will be, unless that attempt delivers it."""

    cancelled: bool


def cancel_delivery(caller: Caller, given: Decision) -> Cancelled:
    """Cancel a delivery. One that is being attempted is cancelled when that ends, unless it delivers."""
    return Cancelled(caller.app.operations.cancel(given.delivery, reason=given.reason, actor=caller.actor))


def hold_delivery(caller: Caller, given: Decision) -> DeliveryView:
    """Hold one delivery that waits: nothing starts it until it is released. Its age runs on."""
    caller.app.operations.pausing.hold(given.delivery, reason=given.reason, actor=caller.actor)
    return caller.app.operations.show(given.delivery)


def release_delivery(caller: Caller, given: Decision) -> DeliveryView:
    """Release a delivery that somebody holds."""
    caller.app.operations.pausing.release(given.delivery, reason=given.reason, actor=caller.actor)
    return caller.app.operations.show(given.delivery)


ROUTES: Final = (
    Row("GET", "/deliveries", list_deliveries, Role.VIEWER),
    Row("GET", "/deliveries/{delivery}", show_delivery, Role.VIEWER),
    Row("GET", "/deliveries/{delivery}/timeline", show_timeline, Role.VIEWER),
    Row("GET", "/deliveries/{delivery}/attempts", list_attempts, Role.VIEWER),
    Row("GET", "/deliveries/{delivery}/payload", show_payload, Role.OPERATOR),
    Row("POST", "/deliveries/{delivery}/cancel", cancel_delivery, Role.OPERATOR),
    Row("POST", "/deliveries/{delivery}/hold", hold_delivery, Role.OPERATOR),
    Row("POST", "/deliveries/{delivery}/release", release_delivery, Role.OPERATOR),
)

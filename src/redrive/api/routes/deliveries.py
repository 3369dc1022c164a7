"""Routes for searching and holding deliveries."""

import base64
from dataclasses import dataclass, replace
from typing import Annotated, Final

from redrive.api.authorization import Caller, DeliveryId
from redrive.api.requests import FieldFormat, enum_parser, field_doc
from redrive.api.responses import PageResponse
from redrive.api.route import service_route
from redrive.api.routes.pagination import After, FilterParams, Limit, Reason, common_filters
from redrive.domain.delivery import Disposition
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.records import DeliveryView, SearchPage
from redrive.operations.deliveries.service import Operations
from redrive.operations.pause.pausing import Pausing

_STATE: Final = enum_parser({state.label: state for state in Disposition})
State = Annotated[Disposition, FieldFormat(_STATE.schema, _STATE.read)]


@dataclass(frozen=True, slots=True, kw_only=True)
class DeliveryQuery(FilterParams):
    """Filters and pagination for listing deliveries."""

    state: Annotated[tuple[State, ...], field_doc("Filter by state. Repeat to match several states.")] = ()
    held: Annotated[
        bool | None, field_doc("Filter by whether an operator or a disabled destination holds the delivery.")
    ] = None
    after: After = None
    limit: Limit = 50


def list_deliveries(caller: Caller, given: DeliveryQuery) -> PageResponse[DeliveryView]:
    """List deliveries, newest first."""
    filters = DeliveryFilter(**common_filters(caller, given), dispositions=given.state or None, held=given.held)
    operations = caller.app.operations
    page = operations.search(
        filters, after=operations.decode_cursor(given.after), limit=given.limit, actor=caller.actor
    )
    return PageResponse(page.items, operations.cursor(page.next))


@dataclass(frozen=True, slots=True, kw_only=True)
class TextSearchRequest(DeliveryQuery):
    """Text to find in the deliveries that match the filters."""

    text: Annotated[
        str, field_doc("Words that must all match: part of a key or value, such as `4711`, or `order_id=4711`.")
    ]
    keys_only: Annotated[bool, field_doc("Do not search payloads.")] = False


def search_deliveries(caller: Caller, given: TextSearchRequest) -> SearchPage:
    """Search keys, arguments and payloads, newest first.

    A request searches for up to about half a second. Continue until `next` is null, even after an empty page.
    A viewer searches only keys. Each search of payloads is recorded in the audit log.
    """
    filters = DeliveryFilter(**common_filters(caller, given), dispositions=given.state or None, held=given.held)
    operations = caller.app.operations
    after = operations.decode_cursor(given.after)
    page = operations.find(
        given.text, filters, after=after, limit=given.limit, keys_only=given.keys_only, actor=caller.actor
    )
    return replace(page, next=operations.cursor(page.next))


@dataclass(frozen=True, slots=True)
class DeliveryRequest:
    """A request that identifies a delivery."""

    delivery: DeliveryId


@dataclass(frozen=True, slots=True)
class Payload:
    """A delivery's payload."""

    content_type: str
    payload_base64: str


def show_payload(caller: Caller, given: DeliveryRequest) -> Payload:
    """Get the exact bytes of a delivery's payload. Each read is recorded in the audit log."""
    content_type, body = caller.app.operations.payload(given.delivery, actor=caller.actor)
    return Payload(content_type, base64.b64encode(body).decode())


@dataclass(frozen=True, slots=True)
class HoldRequest:
    """A request to hold or release a delivery."""

    delivery: DeliveryId
    reason: Reason


def hold_delivery(caller: Caller, given: HoldRequest) -> DeliveryView:
    """Hold a waiting delivery until it is released. Time on hold does not count toward its maximum age."""
    caller.app.operations.pausing.hold(given.delivery, reason=given.reason, actor=caller.actor)
    return caller.app.operations.show(given.delivery, actor=caller.actor)


def release_delivery(caller: Caller, given: HoldRequest) -> DeliveryView:
    """Remove an operator's hold from a delivery."""
    caller.app.operations.pausing.release(given.delivery, reason=given.reason, actor=caller.actor)
    return caller.app.operations.show(given.delivery, actor=caller.actor)


ROUTES: Final = (
    service_route("GET", "/deliveries", list_deliveries, Operations.search),
    service_route("POST", "/deliveries/search", search_deliveries, Operations.find),
    service_route("GET", "/deliveries/{delivery}/payload", show_payload, Operations.payload),
    service_route("POST", "/deliveries/{delivery}/hold", hold_delivery, Pausing.hold),
    service_route("POST", "/deliveries/{delivery}/release", release_delivery, Pausing.release),
)

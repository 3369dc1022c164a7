"""Routes for searching, inspecting, cancelling and holding deliveries."""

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
from redrive.domain.results import JobProgress
from redrive.insight.explanation import Explanation
from redrive.ledger.queries.filters import DeliveryFilter
from redrive.ledger.records import AttemptView, DeliveryView, TimelineEntry
from redrive.operations.results import JobResult

_STATE: Final = one_of({one.label: one for one in Disposition})
State = Annotated[Disposition, Kind(_STATE.schema, _STATE.read)]


@dataclass(frozen=True, slots=True, kw_only=True)
class Wanted(Which):
    """Filters and pagination for listing deliveries."""

    state: Annotated[tuple[State, ...], says("Filter by state. Repeat to match several states.")] = ()
    held: Annotated[
        bool | None, says("Filter by whether an operator or a disabled destination holds the delivery.")
    ] = None
    after: After = None
    limit: Limit = 50


def list_deliveries(caller: Caller, given: Wanted) -> Listed[DeliveryView]:
    """List deliveries, newest first."""
    filters = DeliveryFilter(**common(caller, given), dispositions=given.state or None, held=given.held)
    operations = caller.app.operations
    page = operations.search(filters, after=operations.begins(given.after), limit=given.limit)
    return Listed(page.items, operations.cursor(page.next))


@dataclass(frozen=True, slots=True)
class OneDelivery:
    """A request that identifies a delivery."""

    delivery: DeliveryId


def show_delivery(caller: Caller, given: OneDelivery) -> DeliveryView:
    """Get a delivery's current state."""
    return caller.app.operations.show(given.delivery)


def explain_delivery(caller: Caller, given: OneDelivery) -> Explanation:
    """Explain a delivery's state, its next step and whether it may have taken effect."""
    return caller.app.insight.explain(given.delivery, actor=caller.actor)


def show_timeline(caller: Caller, given: OneDelivery) -> Listed[TimelineEntry]:
    """Get a delivery's full history, oldest first."""
    return Listed(caller.app.operations.timeline(given.delivery, actor=caller.actor))


def list_attempts(caller: Caller, given: OneDelivery) -> Listed[AttemptView]:
    """List a delivery's completed attempts, oldest first."""
    return Listed(caller.app.operations.attempts(given.delivery))


@dataclass(frozen=True, slots=True)
class Payload:
    """A delivery's payload."""

    content_type: str
    payload_base64: str


def show_payload(caller: Caller, given: OneDelivery) -> Payload:
    """Get the exact bytes of a delivery's payload. Each read is recorded in the audit log."""
    content_type, body = caller.app.operations.payload(given.delivery, actor=caller.actor)
    return Payload(content_type, base64.b64encode(body).decode())


def show_result(caller: Caller, given: OneDelivery) -> JobResult:
    """Get a job's state and stored return value. Each read is recorded in the audit log."""
    return caller.app.operations.result(given.delivery, actor=caller.actor)


@dataclass(frozen=True, slots=True)
class LatestProgress:
    """The progress of a job's latest attempt."""

    progress: JobProgress | None


def show_progress(caller: Caller, given: OneDelivery) -> LatestProgress:
    """Get the progress that a job's latest attempt reported."""
    return LatestProgress(caller.app.operations.progress(given.delivery))


@dataclass(frozen=True, slots=True)
class Decision:
    """A request to cancel, hold or release a delivery."""

    delivery: DeliveryId
    reason: Reason


@dataclass(frozen=True, slots=True)
class Cancelled:
    """The result of cancelling a delivery."""

    cancelled: bool


def cancel_delivery(caller: Caller, given: Decision) -> Cancelled:
    """Cancel a delivery.

    If an attempt is running, the delivery is cancelled when the attempt ends, unless the attempt succeeds.
    """
    return Cancelled(caller.app.operations.cancel(given.delivery, reason=given.reason, actor=caller.actor))


def hold_delivery(caller: Caller, given: Decision) -> DeliveryView:
    """Hold a waiting delivery until it is released. Time on hold counts toward its maximum age."""
    caller.app.operations.pausing.hold(given.delivery, reason=given.reason, actor=caller.actor)
    return caller.app.operations.show(given.delivery)


def release_delivery(caller: Caller, given: Decision) -> DeliveryView:
    """Remove an operator's hold from a delivery."""
    caller.app.operations.pausing.release(given.delivery, reason=given.reason, actor=caller.actor)
    return caller.app.operations.show(given.delivery)


ROUTES: Final = (
    Row("GET", "/deliveries", list_deliveries, Role.VIEWER),
    Row("GET", "/deliveries/{delivery}", show_delivery, Role.VIEWER),
    Row("GET", "/deliveries/{delivery}/explanation", explain_delivery, Role.VIEWER),
    Row("GET", "/deliveries/{delivery}/timeline", show_timeline, Role.VIEWER),
    Row("GET", "/deliveries/{delivery}/attempts", list_attempts, Role.VIEWER),
    Row("GET", "/deliveries/{delivery}/payload", show_payload, Role.OPERATOR),
    Row("GET", "/deliveries/{delivery}/result", show_result, Role.OPERATOR),
    Row("GET", "/deliveries/{delivery}/progress", show_progress, Role.VIEWER),
    Row("POST", "/deliveries/{delivery}/cancel", cancel_delivery, Role.OPERATOR),
    Row("POST", "/deliveries/{delivery}/hold", hold_delivery, Role.OPERATOR),
    Row("POST", "/deliveries/{delivery}/release", release_delivery, Role.OPERATOR),
)

"""Routes for retrying and cancelling many unfinished deliveries."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, Final

from redrive.api.authorization import Caller, DeliveryId
from redrive.api.requests import says
from redrive.api.route import serve
from redrive.api.routes.deliveries import State
from redrive.api.routes.pagination import FilterParams, Past, Reason, common
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import PARAMETERS, DeliveryFilter
from redrive.recovery.bulk import Bulk
from redrive.recovery.bulk_report import BulkReport
from redrive.recovery.bulk_selection import Deliveries

SelectedAt = Annotated[Past, says("The preview's `selected_at`. Deliveries accepted later are not changed.")]


@dataclass(frozen=True, slots=True, kw_only=True)
class BulkSelection(FilterParams):
    """Unfinished deliveries, selected by ID or by filters."""

    deliveries: Annotated[tuple[DeliveryId, ...], says("Delivery IDs to select.", minItems=1, maxItems=1000)] = ()
    state: Annotated[tuple[State, ...], says("Filter by state: `waiting` or `leased`.")] = ()
    held: Annotated[bool | None, says("Filter by whether the delivery is held.")] = None


def _selection(caller: Caller, given: BulkSelection) -> Deliveries:
    """Build the selection. A token's own restrictions are not filters, so an empty request selects nothing."""
    names = [one.name for one in PARAMETERS]
    filtered = any(getattr(given, name) not in (None, ()) for name in (*names, "state", "held"))
    if filtered is bool(given.deliveries):
        raise InvalidInput("set either deliveries or a filter such as destination, but not both", param="deliveries")
    return given.deliveries or DeliveryFilter(
        **common(caller, given), dispositions=given.state or None, held=given.held
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class RetryPreview(BulkSelection):
    """A request to preview an early retry."""

    rate: Annotated[str | None, says("Rate at which the deliveries become due. Defaults to `10/s`.")] = None


def preview_retry(caller: Caller, given: RetryPreview) -> BulkReport:
    """Count the deliveries that an early retry would move or skip, without changing anything."""
    return caller.app.bulk.preview_retry(_selection(caller, given), rate=given.rate, actor=caller.actor)


@dataclass(frozen=True, slots=True, kw_only=True)
class BulkRetry(RetryPreview):
    """A request to retry deliveries early."""

    reason: Reason
    selected_at: SelectedAt = None


def retry_deliveries(caller: Caller, given: BulkRetry) -> BulkReport:
    """Move the next attempt of deliveries in backoff forward, at a bounded rate.

    No extra attempt is granted. Pauses, holds, limits and Retry-After still apply.
    """
    seen = None if given.selected_at is None else BulkReport(given.selected_at)
    selection = _selection(caller, given)
    return caller.app.bulk.retry(selection, reason=given.reason, rate=given.rate, actor=caller.actor, seen=seen)


def preview_cancel(caller: Caller, given: BulkSelection) -> BulkReport:
    """Count the deliveries that a bulk cancellation would cancel, without changing anything."""
    return caller.app.bulk.preview_cancel(_selection(caller, given), actor=caller.actor)


@dataclass(frozen=True, slots=True, kw_only=True)
class BulkCancel(BulkSelection):
    """A request to cancel deliveries."""

    reason: Reason
    selected_at: SelectedAt = None
    count: Annotated[int | None, says("The preview's `count`. Returns 409 if more match now.", minimum=0)] = None


def cancel_deliveries(caller: Caller, given: BulkCancel) -> BulkReport:
    """Cancel deliveries permanently. A running delivery is cancelled unless its attempt succeeds."""
    seen = None
    if given.selected_at is not None and given.count is not None:
        seen = BulkReport(given.selected_at, given.count)
    elif (given.selected_at, given.count) != (None, None):
        raise InvalidInput(
            "selected_at and count must be sent together", param="count", hint="copy both from a preview"
        )
    return caller.app.bulk.cancel(_selection(caller, given), reason=given.reason, actor=caller.actor, seen=seen)


ROUTES: Final = (
    serve("POST", "/bulk/retry/preview", preview_retry, Bulk.preview_retry),
    serve("POST", "/bulk/retry", retry_deliveries, Bulk.retry),
    serve("POST", "/bulk/cancel/preview", preview_cancel, Bulk.preview_cancel),
    serve("POST", "/bulk/cancel", cancel_deliveries, Bulk.cancel),
)

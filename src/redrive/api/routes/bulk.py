"""Routes for retrying and cancelling many unfinished deliveries."""

from dataclasses import dataclass
from typing import Annotated, Final

from redrive.api.authorization import Caller, DeliveryId
from redrive.api.requests import field_doc
from redrive.api.route import service_route
from redrive.api.routes.deliveries import State
from redrive.api.routes.pagination import FilterParams, Past, Reason, common_filters
from redrive.domain.selectors import without_none
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import PARAMETERS, DeliveryFilter
from redrive.operations.bulk.actions import Bulk
from redrive.operations.bulk.candidates import Deliveries
from redrive.operations.bulk.report import BulkReport

SelectedAt = Annotated[Past, field_doc("The preview's `selected_at`. Deliveries accepted later are not changed.")]


@dataclass(frozen=True, slots=True, kw_only=True)
class BulkSelection(FilterParams):
    """Unfinished deliveries, selected by ID or by filters."""

    deliveries: Annotated[tuple[DeliveryId, ...], field_doc("Delivery IDs to select.", minItems=1, maxItems=1000)] = ()
    state: Annotated[tuple[State, ...], field_doc("Filter by state: `waiting` or `leased`.")] = ()
    held: Annotated[bool | None, field_doc("Filter by whether the delivery is held.")] = None


def _build_selection(caller: Caller, request: BulkSelection) -> Deliveries:
    """Build the selection. A token's own restrictions are not filters, so an empty request selects nothing."""
    filter_names = [parameter.name for parameter in PARAMETERS]
    has_filter = any(getattr(request, name) not in (None, ()) for name in (*filter_names, "state", "held"))
    if has_filter is bool(request.deliveries):
        raise InvalidInput("set either deliveries or a filter such as destination, but not both", param="deliveries")
    return request.deliveries or DeliveryFilter(
        **common_filters(caller, request), **without_none(dispositions=request.state or None, held=request.held)
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class RetryPreview(BulkSelection):
    """A request to preview an early retry."""

    rate: Annotated[str | None, field_doc("Rate at which the deliveries become due. Defaults to `10/s`.")] = None


def preview_retry(caller: Caller, given: RetryPreview) -> BulkReport:
    """Count the deliveries that an early retry would move or skip, without changing anything."""
    return caller.app.bulk.preview_retry(_build_selection(caller, given), rate=given.rate, actor=caller.actor)


@dataclass(frozen=True, slots=True, kw_only=True)
class BulkRetry(RetryPreview):
    """A request to retry deliveries early."""

    reason: Reason
    selected_at: SelectedAt = None


def retry_deliveries(caller: Caller, given: BulkRetry) -> BulkReport:
    """Move the next attempt of deliveries in backoff forward, at a bounded rate.

    No extra attempt is granted. Pauses, holds, limits and Retry-After still apply.
    """
    preview = None if given.selected_at is None else BulkReport(given.selected_at)
    selection = _build_selection(caller, given)
    return caller.app.bulk.retry(selection, reason=given.reason, rate=given.rate, actor=caller.actor, seen=preview)


def preview_cancel(caller: Caller, given: BulkSelection) -> BulkReport:
    """Count the deliveries that a bulk cancellation would cancel, without changing anything."""
    return caller.app.bulk.preview_cancel(_build_selection(caller, given), actor=caller.actor)


@dataclass(frozen=True, slots=True, kw_only=True)
class BulkCancel(BulkSelection):
    """A request to cancel deliveries."""

    reason: Reason
    selected_at: SelectedAt = None
    count: Annotated[int | None, field_doc("The preview's `count`. Returns 409 if more match now.", minimum=0)] = None


def cancel_deliveries(caller: Caller, given: BulkCancel) -> BulkReport:
    """Cancel deliveries permanently. A running delivery is cancelled unless its attempt succeeds.

    IDs and keys also select dead letters and corrections. Other filters include the dead letters that a running or
    halted replay has yet to send, and count the others in `skipped`.
    """
    preview = None
    if given.selected_at is not None and given.count is not None:
        preview = BulkReport(given.selected_at, given.count)
    elif (given.selected_at, given.count) != (None, None):
        raise InvalidInput(
            "selected_at and count must be sent together", param="count", hint="copy both from a preview"
        )
    return caller.app.bulk.cancel(
        _build_selection(caller, given), reason=given.reason, actor=caller.actor, seen=preview
    )


ROUTES: Final = (
    service_route("POST", "/bulk/retry/preview", preview_retry, Bulk.preview_retry),
    service_route("POST", "/bulk/retry", retry_deliveries, Bulk.retry),
    service_route("POST", "/bulk/cancel/preview", preview_cancel, Bulk.preview_cancel),
    service_route("POST", "/bulk/cancel", cancel_deliveries, Bulk.cancel),
)

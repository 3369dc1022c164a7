"""Routes for planning resends. The replay routes approve, start and halt them."""

from dataclasses import dataclass
from typing import Annotated, Final

from redrive.api.authorization import Caller, DeliveryId
from redrive.api.requests import field_doc
from redrive.api.route import service_route
from redrive.api.routes.pagination import Pace, Past, Reason, TenantFilter
from redrive.api.routes.replays import Attempts, Canary, Digest, HaltPercent, StartNow, Unpaused, verify_preview
from redrive.domain.recovery import DEFAULT_REPLAY_ATTEMPTS
from redrive.domain.release import DEFAULT_CANARY_SIZE, HALT_PERCENT
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.operations.replays.plans import DEFAULT_RATE, Pacing, Plans
from redrive.operations.replays.preview import PlanPreview
from redrive.operations.replays.resend import FILTERS, OVERRIDES, Resend


@dataclass(frozen=True, slots=True, kw_only=True)
class ResendSelection(TenantFilter):
    """The selection for a resend: delivery IDs or filters."""

    deliveries: Annotated[
        tuple[DeliveryId, ...], field_doc("IDs of delivered webhooks or imported messages.", minItems=1, maxItems=1000)
    ] = ()
    destination: Annotated[str | None, field_doc("Destination name or ID.")] = None
    event_type: Annotated[str | None, field_doc("Filter by event type.")] = None
    event_id: Annotated[
        str | None, field_doc("Filter by event ID: the one that the publisher supplied, or `evt_...`.")
    ] = None
    since: Annotated[Past, field_doc("Only events delivered (in a backfill, accepted) since this time or age.")] = None
    until: Annotated[Past, field_doc("Only events accepted before this timestamp, or an age such as `2h`.")] = None
    backfill: Annotated[bool, field_doc("Select the events that `destination` has not received.")] = False
    include_received: Annotated[
        bool, field_doc("In a backfill, also select the events that the same URL received through another destination.")
    ] = False
    allow_in_doubt: Annotated[
        bool,
        field_doc("In a backfill, also select the events that the same URL may have received through another one."),
    ] = False


def _build_selection(caller: Caller, request: ResendSelection) -> Resend:
    """Convert a request to a resend selection. With both IDs and a tenant, confine the caller to that tenant."""
    filters = {name: value for name in FILTERS if (value := getattr(request, name)) is not None}
    if request.deliveries and request.tenant is not None:  # the IDs must belong to that tenant
        caller.actor = caller.actor.within(filters.pop("tenant"))
    overrides = {name: getattr(request, name) for name in OVERRIDES}
    return Resend(deliveries=request.deliveries, backfill=request.backfill, **overrides, **filters)


@dataclass(frozen=True, slots=True, kw_only=True)
class ResendPreview(ResendSelection):
    """A request to preview a resend."""

    unpaused: Unpaused = False


def preview_resend(caller: Caller, given: ResendPreview) -> PlanPreview:
    """Preview a resend or backfill without changing anything. Each group's `category` is an event type."""
    selection = _build_selection(caller, given)
    return caller.app.plans.preview(selection, actor=caller.actor, unpaused=given.unpaused)


@dataclass(frozen=True, slots=True, kw_only=True)
class NewResend(ResendSelection):
    """A request to plan a resend."""

    reason: Reason
    rate: Pace = DEFAULT_RATE
    canary: Canary = DEFAULT_CANARY_SIZE
    halt_percent: HaltPercent = HALT_PERCENT
    attempts: Attempts = DEFAULT_REPLAY_ATTEMPTS
    digest: Digest = None
    start: StartNow = False


def plan_resend(caller: Caller, given: NewResend) -> ReplayView:
    """Plan to send delivered events again, or to backfill a destination.

    Each event gets a new delivery ID, so receivers process it again. Manage the plan under `/redrives`.
    """
    selection = _build_selection(caller, given)
    return caller.app.plans.create(
        selection,
        reason=given.reason,
        actor=caller.actor,
        pacing=Pacing(given.rate, given.canary, given.halt_percent, given.attempts),
        seen=verify_preview(caller, selection, given.digest),
        start=given.start,
    )


ROUTES: Final = (
    service_route("POST", "/resends/preview", preview_resend, Plans.preview),
    service_route("POST", "/resends", plan_resend, Plans.create),
)

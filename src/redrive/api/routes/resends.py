"""Routes for planning resends. The replay routes approve, start and halt them."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated, Final

from redrive.api.authorization import Caller, DeliveryId, EventType
from redrive.api.requests import says
from redrive.api.route import Row
from redrive.api.routes.pagination import Past, Reason, TenantFilter
from redrive.api.routes.redrives import Attempts, Canary, Digest, HaltPercent, Pace, StartNow, previewed
from redrive.domain.actor import Role
from redrive.domain.recovery import ATTEMPTS
from redrive.domain.release import CANARY, HALT_PERCENT
from redrive.ledger.tables.redrives import RedriveView
from redrive.recovery.plans import RATE, Pacing
from redrive.recovery.preview import Survey
from redrive.recovery.resend import FILTERS, Resend


@dataclass(frozen=True, slots=True, kw_only=True)
class ResendSelection(TenantFilter):
    """The selection for a resend: delivery IDs or filters."""

    deliveries: Annotated[tuple[DeliveryId, ...], says("IDs of delivered webhooks.", minItems=1, maxItems=1000)] = ()
    destination: Annotated[str | None, says("Destination name or ID.")] = None
    event_type: Annotated[EventType | None, says("Filter by event type.")] = None
    event_id: Annotated[str | None, says("Filter by the event ID that the publisher supplied.")] = None
    since: Annotated[Past, says("Only events accepted at or after this timestamp, or an age such as `2h`.")] = None
    until: Annotated[Past, says("Only events accepted before this timestamp, or an age such as `2h`.")] = None
    backfill: Annotated[bool, says("Select the events that `destination` has not received.")] = False


def _selection(caller: Caller, given: ResendSelection) -> Resend:
    filters = {name: value for name in FILTERS if (value := getattr(given, name)) is not None}
    if filters.keys() == {"tenant"} and (given.deliveries or not caller.names_tenant):
        filters = {}  # the token's own tenant must not turn an empty request into a selection
    return Resend(deliveries=given.deliveries, backfill=given.backfill, **filters)


def preview_resend(caller: Caller, given: ResendSelection) -> Survey:
    """Preview a resend or backfill without changing anything. Each group's `category` is an event type."""
    return caller.app.plans.look(_selection(caller, given), actor=caller.actor)


@dataclass(frozen=True, slots=True, kw_only=True)
class NewResend(ResendSelection):
    """A request to plan a resend."""

    reason: Reason
    rate: Pace = RATE
    canary: Canary = CANARY
    halt_percent: HaltPercent = HALT_PERCENT
    attempts: Attempts = ATTEMPTS
    digest: Digest = None
    start: StartNow = False


def plan_resend(caller: Caller, given: NewResend) -> RedriveView:
    """Plan to send delivered events again, or to backfill a destination.

    Each event gets a new delivery ID, so receivers process it again. Manage the plan under `/redrives`.
    """
    chosen = _selection(caller, given)
    return caller.app.plans.create(
        chosen,
        reason=given.reason,
        actor=caller.actor,
        pacing=Pacing(given.rate, given.canary, given.halt_percent, given.attempts),
        seen=previewed(caller, chosen, given.digest),
        start=given.start,
    )


ROUTES: Final = (
    Row("POST", "/resends/preview", preview_resend, Role.VIEWER),
    Row("POST", "/resends", plan_resend, Role.OPERATOR),
)

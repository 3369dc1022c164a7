"""The operation ``resend``, and its preview."""

from collections.abc import Iterable
from datetime import datetime, timedelta
from typing import Final, TypedDict, Unpack

from redrive.access.declaration import BY_EVENT_TYPE, operation, post
from redrive.domain.actor import Role
from redrive.domain.filters import SELECTORS
from redrive.domain.limits import Rate
from redrive.domain.selectors import OMITTED, require_tenant_of_key
from redrive.operations.context import OperationHost
lazy from redrive.ledger.tables.replay_plans import ReplayView
lazy from redrive.operations.replays.pacing import Pacing
lazy from redrive.operations.replays.planner import ReplayPlanner
lazy from redrive.operations.replays.preview import PlanPreview, SeenPlan
lazy from redrive.operations.resend.selection import select_events

_PLAN_ROUTE: Final = post("/resends", "plan_resend", defaults={"start": False})
"""Like ``POST /redrives``, the route only saves a plan unless the request starts it."""


class ResendOptions(TypedDict, total=False):
    """The options of a resend and of its preview. An event must match all filters. None is refused.

    Attributes:
        destination: Filter by destination name or ID.
        since: Only events delivered (in a backfill, accepted) since this time, or an age such as ``3h``.
        until: Only events accepted before this time, or an age such as ``2h``.
        backfill: Send the events that ``destination`` has not received, instead of the delivered ones.
        include_received: In a backfill, also send the events that the same URL received through another destination
            of the tenant, such as a removed one. The receiver cannot deduplicate them by delivery ID.
        allow_in_doubt: In a backfill, also send the events that the same URL may have received through another
            destination, for example before a timeout. ``include_received`` implies it.
    """

    tenant: str | int
    destination: str
    event_type: str
    event_id: str
    since: datetime | timedelta | str
    until: datetime | timedelta | str
    backfill: bool
    include_received: bool
    allow_in_doubt: bool


class ResendMixin(OperationHost):
    """Adds ``resend`` to the application."""

    @operation(Role.OPERATOR, "resend events", BY_EVENT_TYPE, _PLAN_ROUTE, selectors=SELECTORS)
    def resend(
        self,
        deliveries: str | Iterable[str] = OMITTED,
        *,
        reason: str,
        rate: Rate | str | None = None,
        canary: int | None = None,
        halt_percent: int | None = None,
        attempts: int | None = None,
        seen: PlanPreview | SeenPlan | None = None,
        start: bool = True,
        attended: bool = False,
        actor: str = "library",
        **options: Unpack[ResendOptions],
    ) -> ReplayView:
        """Send delivered events again, or backfill a new destination.

        Each event gets a new delivery with a new ``webhook-id``, so receivers process it again. Pass IDs or at least
        one filter. The result is a replay, which workers send after the call returns, unless it awaits approval.

        Args:
            deliveries: IDs of delivered webhooks, or of messages imported from a broker.
            rate: Maximum rate of deliveries. Defaults to ``10/s``.
            canary: Size of the canary batch, which must finish before the rest is sent. Defaults to 20.
            halt_percent: Halt if more than this percentage of finished deliveries fail. Defaults to 5.
            attempts: Maximum attempts per delivery. Defaults to 3.
            seen: Result of :meth:`preview_resend`. The resend then contains exactly the previewed events.
            start: Start the resend immediately, unless it needs approval. Otherwise only save it as a plan.
            attended: A person has confirmed this resend, so messages that failed in an earlier replay need no evidence
                of a fix.
            actor: User to authorize and record in the audit log.
            **options: Filters such as ``destination="crm"`` or ``since="3h"``, and the options of a backfill.

        Raises:
            InvalidInput: There are both IDs and filters, or neither, or a filter is None, or no event can be sent.
            Conflict: The selection has changed since ``seen``, or some of its events are now in another resend.
            Forbidden: The resend exceeds the limits of the actor's role.
        """
        events, actor = select_events(self._apis.ledger, deliveries, options, actor)
        pacing = Pacing.from_options(
            {"rate": rate, "canary": canary, "halt_percent": halt_percent, "attempts": attempts}
        )
        planner = ReplayPlanner(self._apis.ledger, self._apis.recovery)
        if seen is None:
            require_tenant_of_key(options, actor, lambda: planner.preview(events, actor).tenants)
        return planner.create(
            events, reason=reason, actor=actor, pacing=pacing, seen=seen, start=start, attended=attended
        )

    @operation(
        Role.VIEWER, "preview a resend", BY_EVENT_TYPE, post("/resends/preview", "preview_resend"), selectors=SELECTORS
    )
    def preview_resend(
        self,
        deliveries: str | Iterable[str] = OMITTED,
        *,
        unpaused: bool = False,
        actor: str = "library",
        **options: Unpack[ResendOptions],
    ) -> PlanPreview:
        """Report the events that :meth:`resend` would send and exclude, without changing anything.

        Each group's ``category`` is an event type.

        Args:
            deliveries: IDs of delivered webhooks, or of messages imported from a broker.
            unpaused: Preview as if nothing were paused.
            actor: User whose permissions apply.

        Raises:
            NotFound: A delivery or the destination is unknown.
        """
        events, actor = select_events(self._apis.ledger, deliveries, options, actor)
        return ReplayPlanner(self._apis.ledger, self._apis.recovery).preview(events, actor, unpaused=unpaused)

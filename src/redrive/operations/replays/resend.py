"""Resends: selecting delivered or missed events, and creating their deliveries.

A resend is a replay whose items are events instead of dead letters. It shares the plan, approval and pacing code.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from functools import cache
from itertools import batched
from typing import Any, Final, NamedTuple, Self

from redrive.access import lookup
from redrive.access.lookup import MAX_LISTED
from redrive.domain.actor import can_access, event_types_of
from redrive.domain.channels import listens_to
from redrive.domain.delivery import Disposition
from redrive.domain.effect import EffectVerdict
from redrive.domain.handlers import WEBHOOK
from redrive.domain.identity import from_text, webhook_delivery_id
from redrive.domain.internal import delivery_handler
from redrive.domain.recovery import ExclusionReason
from redrive.domain.sensitive import is_encrypted
from redrive.errors import InvalidInput
from redrive.ledger.lifecycle import event_copies
from redrive.ledger.lifecycle.continuation import find_continuations
from redrive.ledger.lifecycle.successor import precede_newer
from redrive.ledger.limits import pauses
from redrive.ledger.queries import timeline
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.queries.receipts import Receipts
from redrive.ledger.records import DeliveryView
from redrive.ledger.statements import sql
from redrive.ledger.stats.replay_scan import ReleaseCandidate
from redrive.ledger.tables import destinations, resends
from redrive.ledger.tables.destinations import DestinationRow
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.ledger.tables.resends import ResendItem, StoredEvent
from redrive.ledger.tables.subscriptions import Subscriptions
from redrive.ledger.tx import Tx
from redrive.operations.replays.copy_order import sort_original_ids
from redrive.operations.replays.order_warnings import RESEND_WARNING
from redrive.operations.replays.preview import MAX_PLAN_SIZE, PlanPreview, PreviewGroup, selection_digest
lazy from redrive.ledger.queries import events, search

_FILTERS: Final = ("tenant", "destination", "event_type", "event_id", "since", "until")
_OVERRIDES: Final = ("include_received", "allow_in_doubt")
_PAGE_SIZE: Final = 1000
_SCAN_SIZE: Final = 20_000
"""Deliveries examined per statement. Any old delivery may have been sent recently, so ``since`` bounds no index."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Resend:
    """The events that a resend selects. See ``ResendOptions`` for the fields. Times are in microseconds UTC."""

    deliveries: tuple[str, ...] = ()
    tenant: str | None = None
    destination: str | None = None
    event_type: str | None = None
    event_id: str | None = None
    since: int | None = None
    until: int | None = None
    backfill: bool = False
    include_received: bool = False
    allow_in_doubt: bool = False

    def __post_init__(self) -> None:
        if self.backfill and self.destination is None:
            raise InvalidInput("a backfill requires a destination", param="destination")
        for name in _OVERRIDES:
            if getattr(self, name) and not self.backfill:
                raise InvalidInput(f"`{name}` applies only to a backfill", param=name)
        if bool(self.deliveries) is any(getattr(self, name) is not None for name in _FILTERS):
            raise InvalidInput(
                "select the events to resend with either delivery IDs or filters, but not both",
                hint="for example: redrive resend --destination orders --since 3h",
            )

    def as_dict(self) -> dict[str, Any]:
        """Return the stored form, omitting unset fields. Delivery IDs become a count, since the plan lists them."""
        stored = {**asdict(self), "deliveries": len(self.deliveries) or None, "resend": True}
        stored |= {name: stored[name] or None for name in _OVERRIDES}
        stored["doubts_settled"] = stored.pop("allow_in_doubt")  # its key in plans and audit entries
        return {name: value for name, value in stored.items() if value is not None}

    @classmethod
    def of(cls, stored: Mapping[str, Any]) -> Self:
        """Rebuild a selection by filters from the result of :meth:`as_dict`."""
        values = {name: value for name, value in stored.items() if name not in {"resend", "doubts_settled"}}
        return cls(**values, allow_in_doubt=bool(stored.get("doubts_settled")))


@dataclass(frozen=True, slots=True)
class ResendPlanPreview(PlanPreview):
    """A preview of a resend. Each group's category is an event type, and times are times of acceptance."""

    copies: tuple[ResendItem, ...] = ()
    """The deliveries to create, oldest first."""

    @property
    def selected(self) -> int:
        """Number of deliveries that would be created."""
        return len(self.copies)

    def as_dict(self) -> dict[str, Any]:
        """Return a JSON-serializable summary, without ``copies``."""
        summary = PlanPreview.as_dict(replace(self, copies=()))
        del summary["copies"]
        return {**summary, "selected": self.selected}


class _Match(NamedTuple):
    """An event or delivery that matches a selection."""

    copy: ResendItem
    tenant: str
    event_type: str
    accepted_at: int
    excluded: ExclusionReason | None
    has_sequence: bool = False
    channels: str | None = None
    is_sensitive: bool = False

    def exclusion(self, tx: Tx) -> ExclusionReason | None:
        """Return the reason that no destination can get the event, if any."""
        is_erased = self.is_sensitive and resends.find_event(tx, self.copy) is None
        return ExclusionReason.PAYLOAD_DELETED if is_erased else self.excluded


class _Targets:
    """A cache of destinations and their subscriptions, valid for one transaction."""

    def __init__(self, tx: Tx, selection: Mapping[str, Any]) -> None:
        """Start empty caches, keyed by destination ID, for checking which destinations may get a resent event."""
        self._tx = tx
        self._selection = selection
        self._receipts = cache(lambda destination: Receipts(tx, self.rows[destination]))
        """Deliveries that reached the same URL through the tenant's other destinations."""
        self.rows: dict[str, DestinationRow] = {}
        self._subscriptions = Subscriptions(tx)
        self._upcoming: Sequence[_Match] = ()
        self._verdicts: dict[str, EffectVerdict] = {}
        """The receipts of the upcoming events, once one was needed. A backfill has only one destination."""

    def read_ahead(self, matches: Iterable[_Match]) -> Iterator[_Match]:
        """Yield the matches, and let the checks of each page share one search for receipts."""
        for page in batched(matches, _PAGE_SIZE, strict=False):
            self._upcoming = page
            yield from page

    def exclusion_reason(self, copy: ResendItem, event_type: str, channels: str | None) -> ExclusionReason | None:
        """Load a destination into :attr:`rows`, and return the reason that it must not get an event, if any.

        Unless ``channels`` is None, the destination must listen to one of those channels, or to all.
        """
        destination = copy.destination
        if destination not in self.rows:
            row = destinations.find(self._tx, destination)
            if row is None or row.removed:
                return ExclusionReason.DESTINATION_REMOVED
            self.rows[destination] = row
        if not self._subscriptions.accepts(self.rows[destination], event_type, is_addressed=copy.original is not None):
            return ExclusionReason.UNSUBSCRIBED
        if channels is not None and not listens_to(self.rows[destination].channels, channels.split()):
            return ExclusionReason.UNSUBSCRIBED
        return self._duplicate_reason(copy) if copy.original is None else None

    def _duplicate_reason(self, copy: ResendItem) -> ExclusionReason | None:
        """Return the reason to exclude a backfilled event that the receiver got through another destination."""
        if self._selection.get("include_received"):
            return None
        if copy.event not in self._verdicts:
            events = {copy.event, *(match.copy.event for match in self._upcoming if match.excluded is None)}
            self._verdicts = self._receipts(copy.destination).verdicts(events)
        verdict = self._verdicts.pop(copy.event)
        if verdict is EffectVerdict.IN_DOUBT and not self._selection.get("doubts_settled"):
            return ExclusionReason.IN_DOUBT
        return ExclusionReason.ALREADY_RECEIVED if verdict is EffectVerdict.APPLIED else None

    def check(self, copy: ResendItem) -> StoredEvent | ExclusionReason:
        """Return a planned item's event, or the reason to skip the item."""
        event = resends.find_event(self._tx, copy)
        if event is None:
            return ExclusionReason.PAYLOAD_DELETED
        # A backfill, whose items have no original delivery, sends only events that the destination never got.
        if copy.original is None and event.has_delivery:
            return ExclusionReason.ALREADY_SENT
        if reason := self.exclusion_reason(copy, event.event_type, event.channels if copy.original is None else None):
            return reason
        if copy.original is None and self._receipts(copy.destination).cancelled_events([event.seq]):
            return ExclusionReason.CLOSED
        return event


def digest(copies: Iterable[ResendItem]) -> str:
    """Hash a resend's events and destinations, given oldest first."""
    return selection_digest((f"{copy.event}>{copy.destination}", 0, False) for copy in copies)


def build_preview(
    tx: Tx, now: int, selection: Resend, actor: str, besides: int = 0, *, unpaused: bool = False
) -> ResendPlanPreview:
    """Preview a resend. The items of the resend numbered ``besides`` stay eligible, and ``unpaused`` ignores pauses."""
    targets = _Targets(tx, selection.as_dict())
    active_pauses = pauses.ActivePauses() if unpaused else pauses.load_active(tx, now)
    already_planned = set(map(tuple, tx.rows(sql("resend_planned"), (besides, now))))

    @cache
    def dead_events(destination: str) -> set[bytes]:
        return {bytes(event) for (event,) in tx.rows(sql("resend_dead_events"), (destination,)) if event}

    def exclusion(match: _Match) -> ExclusionReason | None:
        destination = match.copy.destination
        if reason := match.exclusion(tx) or targets.exclusion_reason(match.copy, match.event_type, match.channels):
            return reason
        if (match.copy.event, destination) in already_planned:
            return ExclusionReason.ELSEWHERE
        if from_text("evt", match.copy.event) in dead_events(destination):  # a recovery would send it a second time
            return ExclusionReason.NOT_DELIVERED
        if not targets.rows[destination].enabled:
            return ExclusionReason.DESTINATION_DISABLED
        handler = delivery_handler(targets.rows[destination].tenant, match.event_type)
        return ExclusionReason.PAUSED if active_pauses.for_delivery(handler, destination, match.tenant) else None

    # Keyed by event and destination, so that an event that was resent before is still sent only once.
    eligible: dict[tuple[str, str], _Match] = {}
    excluded, reasons, tenants = Counter[tuple[str, str]](), Counter[str](), set[str]()
    for match in targets.read_ahead(_matches(tx, now, selection, actor)):
        tenants.add(match.tenant)
        if reason := exclusion(match):
            reasons[reason.value] += 1
            excluded[match.copy.destination, match.event_type] += 1
            continue
        eligible[match.copy.event, match.copy.destination] = match
        if len(eligible) > MAX_PLAN_SIZE:
            raise InvalidInput(
                f"the selection has more than {MAX_PLAN_SIZE:,} events, the maximum for one plan",
                param="selection",
                hint="narrow the selection, for example with --since",
            )
    ordered = sorted(eligible.values(), key=lambda match: -match.accepted_at)[::-1]
    included = Counter((match.copy.destination, match.event_type) for match in ordered)
    copies, matched = _copies_in_order(tx, ordered), included + excluded
    return ResendPlanPreview(
        groups=tuple(
            PreviewGroup(*key, count, excluded[key], included[key], 0) for key, count in matched.most_common()
        ),
        left_out=dict(reasons.most_common()),
        tenants=tuple(sorted(tenants))[:MAX_LISTED],
        selected_tenants=len({match.tenant for match in ordered}),
        oldest_at=ordered[0].accepted_at if ordered else None,
        newest_at=ordered[-1].accepted_at if ordered else None,
        sample=(),
        digest=digest(copies),
        evidence=(),
        causes=(),
        destinations=tuple(sorted({targets.rows[destination].name for destination, _ in included})),
        event_types=tuple(sorted({event_type for _, event_type in matched}))[:MAX_LISTED],
        copies=copies,
        order_warnings=(RESEND_WARNING,) if any(match.has_sequence for match in ordered) else (),
    )


def _copies_in_order(tx: Tx, matches: Sequence[_Match]) -> tuple[ResendItem, ...]:
    """Return the items in sequence order. Times of acceptance can be equal, and are later for corrections."""
    sequenced = {str(match.copy.original): match.copy for match in matches if match.has_sequence}
    in_order = iter(sort_original_ids(tx, list(sequenced)))
    return tuple(sequenced[next(in_order)] if match.has_sequence else match.copy for match in matches)


def _matches(tx: Tx, now: int, selection: Resend, actor: str) -> Iterator[_Match]:
    """Yield the selected deliveries, or the selected events of a backfill."""
    if selection.deliveries:
        for delivery_id in dict.fromkeys(selection.deliveries):
            yield _match_from_delivery(timeline.load_delivery(tx, lookup.resolve_delivery(tx, actor, delivery_id)))
        return
    selection = restrict_selection(selection, actor)
    target = None
    if selection.destination is not None:
        target = _resolve_target(tx, actor, selection.destination, selection)
    is_internal = target is not None and target.is_internal
    filters = DeliveryFilter(
        tenant=selection.tenant if target is None or is_internal else target.tenant,
        destination=None if target is None else target.destination_id,
        handler=None if is_internal or _names_jobs(tx, selection) else WEBHOOK,
        dispositions=(Disposition.DELIVERED, Disposition.NO_OP, Disposition.DEAD),
        event_type=selection.event_type,
        event_types=event_types_of(actor),
        event_key=selection.event_id,
        since=selection.since if selection.backfill else None,
        active_since=None if selection.backfill else selection.since,
        until=selection.until,
    )
    if selection.backfill and target is not None:
        for event in events.backfill(tx, filters, target):
            copy = ResendItem(event.id, target.destination_id, None)
            exclusion = event.exclusion or (ExclusionReason.NOT_DUE if (event.delayed_until or 0) > now else None)
            yield _Match(copy, target.tenant, event.event_type, event.accepted_at, exclusion, channels=event.channels)
        return
    for view in _search(tx, filters):
        if view.event_id is not None and can_access(actor, view.tenant, view.event_type):
            yield from _received(tx, view, or_corrections=selection.event_id is not None)


def _search(tx: Tx, filters: DeliveryFilter) -> Iterator[DeliveryView]:
    """Yield every matching delivery, newest first."""
    after = None
    while True:
        if filters.event_key is not None and filters.tenant is None and filters.destination is None:
            page = search.search_deliveries(tx, filters, after, _PAGE_SIZE)  # starts from the events
        else:
            page = search.search_deliveries_bounded(tx, filters, after, _PAGE_SIZE, _SCAN_SIZE)
        yield from page.items
        if (after := page.next) is None:
            return


def _received(tx: Tx, view: DeliveryView, *, or_corrections: bool) -> Iterator[_Match]:
    """Yield a delivery if it took effect, or else its corrections that did. Each correction has its own event ID."""
    if not (match := _match_from_delivery(view)).excluded:
        yield match
    elif or_corrections and view.disposition == Disposition.DEAD.label:
        seq = timeline.resolve_seq(tx, view.id)
        for later_seq in find_continuations(tx, [seq]).get(seq, ()):
            yield from _received(tx, timeline.load_delivery(tx, later_seq), or_corrections=True)


def _names_jobs(tx: Tx, selection: Resend) -> bool:
    """Return whether filters without a destination select HTTP jobs. A resend meant for customers must not run any."""
    if selection.destination is not None:
        return False
    if selection.event_id is not None:
        return True
    event_type = selection.event_type
    return event_type is not None and Subscriptions(tx).is_only_for_jobs(event_type, is_addressed=False)


def _resolve_target(tx: Tx, actor: str, name: str, selection: Resend) -> DestinationRow:
    """Return the selected destination. An internal one is available to every tenant, but not for a backfill."""
    target = lookup.find_destination(tx, actor, name, selection.tenant) or lookup.find_internal(tx, name)
    if target is not None and target.is_internal and selection.backfill:
        raise InvalidInput(
            f"cannot backfill {target.name}, because it is an internal destination",
            param="destination",
            hint="publish the jobs with new event IDs",
        )
    return target or lookup.resolve_destination(tx, actor, name, selection.tenant)


def _match_from_delivery(view: DeliveryView) -> _Match:
    if view.event_id is None or view.event_type is None:
        raise InvalidInput(
            f"{view.id} is a job, and only webhooks and imported messages can be resent",
            param="deliveries",
            hint="enqueue the job again with a new key",
        )
    has_succeeded = view.disposition in (Disposition.DELIVERED.label, Disposition.NO_OP.label)
    is_applied = view.disposition == Disposition.DEAD.label and view.effect == EffectVerdict.APPLIED
    return _Match(
        ResendItem(view.event_id, view.destination, view.id),
        view.tenant,
        view.event_type,
        view.first_queued_at,
        None if has_succeeded or is_applied else ExclusionReason.NOT_DELIVERED,
        has_sequence=view.sequence is not None,
        is_sensitive=is_encrypted(view.content_type),
    )


def restrict_selection(selection: Resend, actor: str) -> Resend:
    """Confine a selection's filters to the actor's scope."""
    if selection.event_type is not None:
        lookup.event_type(actor, selection.event_type)
    allowed_tenants = lookup.resolve_tenants(actor, selection.tenant)
    if selection.deliveries or allowed_tenants is None or len(allowed_tenants) != 1:
        return selection
    return replace(selection, tenant=min(allowed_tenants))


def diff_plan(tx: Tx, now: int, view: ReplayView, actor: str) -> tuple[Mapping[str, int], Mapping[str, int], int]:
    """Compare a resend plan with the ledger's current state.

    Returns the planned items that can no longer be sent and the items that the selection would exclude now, both
    counted by reason, and the number of eligible items that the plan lacks.
    """
    targets, planned = _Targets(tx, view.selection), dict(resends.planned_items(tx, view))
    check_results = (targets.check(copy) for copy, state in planned.items() if state == "to_go")
    ineligible_counts = dict(Counter(result.value for result in check_results if isinstance(result, ExclusionReason)))
    if "deliveries" in view.selection:
        return ineligible_counts, {}, 0
    selection = Resend.of(view.selection)
    current = build_preview(tx, now, selection, actor, view.number)
    return ineligible_counts, current.left_out, sum(copy not in planned for copy in current.copies)


def release(tx: Tx, now: int, view: ReplayView, items: Sequence[ReleaseCandidate]) -> int:
    """Create a delivery for each item that is still eligible, and return the count."""
    resends.lock_events(tx, (item.event for item in items))
    targets, created = _Targets(tx, view.selection), []
    at = max(now, view.decided_at or 0)  # this transaction may be older than the resume that it waited for
    for item in items:
        result = targets.check(ResendItem(item.event, item.destination, item.original))
        if isinstance(result, ExclusionReason):
            tx.post(sql("resend_item_set"), (view.number, item.number, "skipped", result.value, at, 0))
            continue
        # After ledger retention, a backfill recognizes a delivery only by the ID that publishing would have given it.
        derived_id = webhook_delivery_id(result.tenant, from_text("evt", item.event), item.destination)
        seq = event_copies.insert(tx, now, view, result, targets.rows[item.destination], item.original, derived_id)
        tx.post(sql("resend_item_set"), (view.number, item.number, "under_way", None, at, seq))
        created.append(seq)
    precede_newer(tx, now, created)
    return len(created)

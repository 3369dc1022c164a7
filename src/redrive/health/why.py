"""One-sentence explanations of why a delivery, destination, tenant or handler is not making progress.

Queries are read-only and use one snapshot. They use indexes on unfinished deliveries, so they stay fast on large
ledgers.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from typing import Final

from redrive.access import lookup
from redrive.access.declaration import BY_EVENT_TYPE, BY_TENANT, get, operation
from redrive.domain.actor import Role, can_access, event_types_of, is_unrestricted_actor
from redrive.domain.limits import EACH, Gate, GateKind
from redrive.domain.outcome import Category
from redrive.domain.units import MINUTE
from redrive.domain.values import check_label, duration_us
from redrive.errors import InvalidInput, NotFound
from redrive.health import capacity, explanation
from redrive.health.blockers.records import BlockerCode, HealthReport, WorkBlocker
from redrive.health.blockers.survey import MAX_BLOCKERS, survey_health
from redrive.health.blockers.wording import format_time
from redrive.health.explanation import Explanation
from redrive.health.overview import Overview
from redrive.health.reasons import StateReason, describe_planned_replay, explain_delivery, explain_scope, parse
from redrive.health.situation import DestinationState, FailingDestination, HealthLevel, OverviewResponse, is_incident
from redrive.ledger.base import Ledger
from redrive.ledger.limits import limit_scopes
from redrive.ledger.limits.credentials import describe_rejected_credential, destinations_sharing
from redrive.ledger.limits.inheritance import scope_of
from redrive.ledger.limits.limit_scopes import LimitView
from redrive.ledger.limits.scope_names import ScopeFormatter, refuse_limit_only_scope, suggest_name
from redrive.ledger.records import Count, Record
from redrive.ledger.statements import ALL_ROWS, ledger_now, sql
from redrive.ledger.stats import fairness, load
from redrive.ledger.stats.backlog import running_groups
from redrive.ledger.stats.cached_reads import with_cached_reads
from redrive.ledger.stats.fairness import FleetStatistics
from redrive.ledger.stats.load import MAX_SCANNED, WINDOW_US, Live, Load, LoadMeter, WaitCondition
from redrive.ledger.stats.throttled import free_capacities
from redrive.ledger.tables import destinations
from redrive.ledger.tables.celery_states import find_jobs
from redrive.ledger.tx import Tx
lazy from redrive.ledger.queries.criteria import DeadLetterFilter
lazy from redrive.ledger.queries.search import count_dead

MAX_WINDOW_US: Final = 6 * 3_600_000_000
"""Retention period of statistics."""
_MAX_BLOCKERS: Final = 20
_EXPLAIN_ORDER: Final = (
    WaitCondition.DUE,
    WaitCondition.SOLO,
    WaitCondition.DISABLED,
    WaitCondition.HELD,
    WaitCondition.LOST,
    WaitCondition.LATER,
    WaitCondition.RUNNING,
    WaitCondition.BLOCKED,
)
"""Order of preference for choosing the delivery to explain."""
_ALWAYS_REPORTED: Final = ("paused", "blocked", "breaker_open", "breaker_half_open")
"""Limit scope reasons that are reported even if nothing is due."""
_PROGRESSING_CODES: Final = ("in_line", "rate", "concurrency", "solo")
"""Reasons that still allow progress. Drain time is estimated only for these."""
_BLOCKED_CODES: Final = ("blocked", "breaker_open", "breaker_half_open")
"""Reasons that :meth:`Insight.describe_blocks` reports."""
_STATE_CODES: Final = ("in_line", "solo", "rate", "concurrency", "not_due", "held", "lock", "sequence")
"""Reasons whose text can follow the word "is"."""
_STALL_CODES: Final = (BlockerCode.HANGING, BlockerCode.NOT_STARTING)
"""Causes that keep a queue from draining as its load predicts."""
_LABELS: Final = {
    WaitCondition.DUE: "due",
    WaitCondition.SOLO: "waiting for an isolated process",
    WaitCondition.LATER: "scheduled",
    WaitCondition.DISABLED: "held for a disabled destination",
    WaitCondition.HELD: "held by an operator",
    WaitCondition.BLOCKED: "blocked by a lock or sequence",
    WaitCondition.RUNNING: "running",
    WaitCondition.LOST: "with an expired lease",
}


@dataclass(frozen=True, slots=True)
class StateCount(Record):
    """The number of a target's unfinished deliveries in one state, and the earliest due or start time among them."""

    state: str
    count: Count
    first_at: int


@dataclass(frozen=True, slots=True)
class StatusExplanation(Record):
    """An explanation of a target's current state."""

    kind: str
    """``delivery``, ``destination``, ``tenant``, ``handler`` or ``all``."""
    target: str
    """The target's ID or name as stored in the ledger."""
    name: str
    """The target's display name."""
    now_at: int
    text: str
    """The main reason, in one sentence."""
    code: str
    """The main reason's machine-readable code."""
    since_at: int | None
    until_at: int | None
    also: tuple[StateReason, ...]
    """Additional reasons, longest-lasting first."""
    delivery: str | None
    """ID of the delivery being explained. For a group, this is its first waiting delivery."""
    live: tuple[StateCount, ...]
    """The target's unfinished deliveries by state. Empty if the target is one delivery."""
    load: Load | None
    """The target's load and maximum throughput, if any of its deliveries are due."""
    goes_on: bool = False
    """Whether the backlog drains as ``load`` predicts: only queueing and target-wide limits delay it."""
    remedies: tuple[str, ...] = ()
    """Suggested actions if the target is overloaded."""
    blockers: tuple[WorkBlocker, ...] = ()
    """The most severe blockers of the target's work. Empty if the target is one delivery."""


class Insight:
    """Explanations and statistics. Methods block; from a coroutine, use ``asyncio.to_thread``."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    @operation(Role.VIEWER, "view blockers", BY_TENANT, get("/blockers", "list_blockers"))
    def health(self, *, tenant: str | None = None, limit: int = 20, actor: str = "library") -> HealthReport:
        """List the reasons that work is not moving, most severe first, each with its remedy.

        Args:
            tenant: Examine only this tenant's work.
            limit: Maximum number of blockers, from 1 to 1,000. The totals count all of them.
            actor: User whose permissions apply.

        Raises:
            InvalidInput: The limit is out of range, or the actor has several tenants and names none.
        """
        if not 1 <= limit <= MAX_BLOCKERS:
            raise InvalidInput(f"limit must be 1 to {MAX_BLOCKERS:,}", param="limit")
        if tenant is not None:
            check_label(tenant, "tenant")
        tenant, estimate = lookup.only_tenant(actor, tenant), self._ledger.estimate()
        return self._ledger.read_sync(
            lambda tx: survey_health(tx, ledger_now(tx, estimate), tenant=tenant, limit=limit)
        )

    @operation(Role.VIEWER, "explain delays", route=get("/why", "explain"))
    def why(
        self,
        target: str | None = None,
        *,
        destination: str | None = None,
        tenant: str | None = None,
        handler: str | None = None,
        credential: str | None = None,
        actor: str = "library",
    ) -> StatusExplanation:
        """Explain why a target is not making progress. Without arguments, explain the whole system.

        Args:
            target: Delivery ID, Celery ID, destination name or ID, or tenant to explain. Omit it for all work.
            destination: Name or ID of the destination to explain.
            tenant: Tenant to explain. With a destination or delivery, the tenant that owns it.
            handler: Handler to explain, for all tenants. Cannot be combined with another target.
            credential: Credential scope whose destinations to explain. Cannot be combined with another target.
            actor: User whose permissions apply.

        Raises:
            NotFound: The target does not exist.
            InvalidInput: The name is ambiguous, or the arguments conflict.
        """
        estimate = self._ledger.estimate()
        scope_args = {"destination": destination, "tenant": tenant, "handler": handler, "credential": credential}
        for param, value in {"target": target, **scope_args}.items():
            if value is not None:
                check_label(value, param)

        def query(tx: Tx) -> StatusExplanation:
            now = ledger_now(tx, estimate)
            raw_id = parse(target) if target is not None and not (destination or handler or credential) else None
            if target is not None and raw_id is not None:
                seq = lookup.resolve_delivery(tx, actor, target)
                if tenant is not None:
                    lookup.resolve_deliveries(tx, actor, [target], tenant)
                return _explain_delivery(tx, now, seq)
            if handler is None and credential is None:
                return _explain_target(tx, now, actor, target, destination, tenant)
            kind = GateKind.HANDLER if credential is None else GateKind.CREDENTIAL
            if [target, *scope_args.values()].count(None) != len(scope_args):
                raise InvalidInput(f"--{kind.label} cannot be combined with another target", param=kind.label)
            return _explain_scope(tx, now, _require_known_scope(tx, now, Gate(kind, handler or credential or "")))

        return self._ledger.read_sync(query)

    @operation(
        Role.VIEWER, "view deliveries", BY_EVENT_TYPE, get("/deliveries/{delivery}/explanation", "explain_delivery")
    )
    def explain(self, delivery_id: str, *, actor: str = "library") -> Explanation:
        """Explain a delivery's state, its next step and whether it may have taken effect.

        Args:
            delivery_id: Delivery ID (``dlv_...``).
            actor: User whose permissions apply.

        Raises:
            NotFound: The delivery does not exist, or the actor may not access it.
        """
        estimate = self._ledger.estimate()

        def query(tx: Tx) -> Explanation:
            seq = lookup.resolve_delivery(tx, actor, delivery_id)
            details = explanation.load(
                tx,
                ledger_now(tx, estimate),
                seq,
                sees_all=is_unrestricted_actor(actor),
                sees_all_types=event_types_of(actor) is None,
            )
            return explanation.describe(details)

        return self._ledger.read_sync(query)

    @operation(Role.VIEWER, "view limits")
    def describe_blocks(self, found: Sequence[LimitView], now: int, *, actor: str = "library") -> list[str]:
        """Describe the receiver rate limiting and circuit breaker state of each limit scope, as read at ``now``."""

        def query(tx: Tx) -> list[str]:
            reason_texts = [
                [reason.text for reason in explain_scope(tx, now, view) if reason.code in _BLOCKED_CODES]
                for view in found
            ]
            return ["; also: ".join(texts) for texts in reason_texts]

        return self._ledger.read_sync(query) if found else []

    @operation(Role.VIEWER, "view destinations", BY_TENANT, get("/overview", "show_overview"))
    def overview(
        self, *, tenant: str | None = None, lately: timedelta | str = "24h", actor: str = "library"
    ) -> OverviewResponse:
        """Return a health overview: the most serious problem, the backlog and the affected destinations.

        Args:
            tenant: Examine only this tenant's work.
            lately: Time window for counting dead letters, such as ``3h`` or ``7d``.
            actor: User whose permissions apply.
        """
        window_us, tenant = duration_us(lately, "lately"), lookup.only_tenant(actor, tenant)
        summary = Overview(self._ledger).system_summary(window_us, tenant=tenant)
        states = tuple(
            DestinationState(
                destination=health.destination,
                name=health.name,
                does=health.does.label,
                since_at=health.since_at,
                until_at=health.until_at,
                why=health.why,
                waits=health.waits,
                more=health.more,
                dead=health.total,
            )
            for health in summary.standings
        )
        return OverviewResponse(summary.cause, summary.due, summary.oldest_due_us, summary.running, states)

    @operation(Role.VIEWER, "view destinations", BY_TENANT, composed=True)
    def failing_destinations(self, *, actor: str = "library") -> list[FailingDestination]:
        """List failing destinations with waiting deliveries or dead letters from the last day, worst first."""
        return [
            FailingDestination(state.destination, state.name, state.since_at)
            for state in self.overview(actor=actor).destinations
            if is_incident(state.destination, HealthLevel[state.does.upper()], state.waits + state.dead)
        ]

    @operation(Role.VIEWER, "view statistics", route=get("/figures", "show_figures"))
    def statistics(self, window_us: int = WINDOW_US, *, actor: str = "library") -> FleetStatistics:
        """Return statistics for all workers over a recent time window.

        Args:
            window_us: Period that the statistics cover, from 1 minute to 6 hours. Defaults to 5 minutes.
            actor: User whose permissions apply.

        Raises:
            InvalidInput: The window is out of range.
        """
        if not MINUTE <= window_us <= MAX_WINDOW_US:
            raise InvalidInput(
                "window must be 1 minute to 6 hours", param="window", hint="statistics are kept for 6 hours"
            )
        estimate = self._ledger.estimate()
        return self._ledger.read_sync(lambda tx: fairness.read_statistics(tx, ledger_now(tx, estimate), window_us))


# --- resolving the target ----------------------------------------------------------------------------


def _require_known_scope(tx: Tx, now: int, limit_scope: Gate) -> Gate:
    """Return a handler or credential scope if it exists. Otherwise raise :class:`NotFound` with suggestions."""
    if limit_scope.kind is GateKind.HANDLER:
        known_names = {row[0] for row in tx.rows(sql("why_handlers"), (ALL_ROWS, MAX_SCANNED))}
    else:
        known_names = {scope for _, scope in tx.rows(sql("destination_credentials"))}
        known_names |= {view.name for view in limit_scopes.list_scopes(tx, now, limit_scope.kind)}
    if limit_scope.name in known_names or _unfinished_groups(tx, now, limit_scope):
        return limit_scope
    suggestion = suggest_name(tx, limit_scope)
    names_hint = f"known names: {', '.join(sorted(known_names)[:10])}" if known_names else None
    kind_label = "handler" if limit_scope.kind is GateKind.HANDLER else "credential scope"
    raise NotFound(
        f"there is no {kind_label} {limit_scope.name!r} in the ledger",
        param=limit_scope.kind.label,
        hint=f"did you mean {suggestion}?" if suggestion else names_hint,
    )


def _explain_target(
    tx: Tx, now: int, actor: str, target: str | None, destination: str | None, tenant: str | None
) -> StatusExplanation:
    """Explain the destination or tenant with this name, or else the latest job with this Celery ID."""
    try:
        scope = _resolve_target(tx, actor, target, destination, tenant)
    except NotFound:
        for seq, owner, _ in find_jobs(tx, target) if target else ():
            if tenant in (None, owner) and can_access(actor, owner, None):
                return _explain_delivery(tx, now, seq)
        raise
    return _explain_scope(tx, now, scope)


def _resolve_target(tx: Tx, actor: str, target: str | None, destination: str | None, tenant: str | None) -> Gate:
    """Resolve the name given to ``redrive why`` to a destination, a tenant or the whole system."""
    if target is not None and destination is not None:
        raise InvalidInput("specify either a target or --destination, not both", param="target")
    name = destination if destination is not None else target
    actor_tenant = lookup.only_tenant(actor, tenant)
    if name is None:
        return Gate(GateKind.ALL) if actor_tenant is None else _require_tenant(tx, actor_tenant)
    row = lookup.find_destination(tx, actor, name, tenant)
    if name == EACH and row is None:
        refuse_limit_only_scope(tx, Gate(GateKind.TENANT if destination is None else GateKind.DESTINATION, name))
    is_destination, is_tenant = map(bool, tx.rows(sql("why_known"), (name,))[0])
    is_destination = is_destination and destinations.find(tx, name) is None  # not a webhook destination out of scope
    if destination is not None or tenant is not None:
        is_tenant = False
    is_tenant = is_tenant and actor_tenant in (None, name)
    if (row is not None or is_destination) and is_tenant:
        raise InvalidInput(
            f"{name!r} is both a destination and a tenant",
            param="target",
            hint=f"use --destination {name} or --tenant {name}",
        )
    if row is not None:
        return Gate(GateKind.DESTINATION, row.destination_id)
    if is_destination:
        return Gate(GateKind.DESTINATION, name)
    if is_tenant:
        return Gate(GateKind.TENANT, name)
    suggestion = suggest_name(tx, Gate(GateKind.DESTINATION, name), actor_tenant)
    if suggestion is None and actor_tenant is None:
        suggestion = suggest_name(tx, Gate(GateKind.TENANT, name))
    fallback_hint = "use --handler for a handler, or --credential for a credential scope"
    raise NotFound(
        f"there is no destination or tenant {name!r} in "
        + ("the ledger" if actor_tenant is None else f"tenant {actor_tenant}"),
        param="target",
        hint=f"did you mean {suggestion}?" if suggestion else fallback_hint,
    )


def _require_tenant(tx: Tx, tenant: str) -> Gate:
    refuse_limit_only_scope(tx, Gate(GateKind.TENANT, tenant))
    if not tx.rows(sql("why_known"), (tenant,))[0][1]:
        raise NotFound(f"there is no tenant {tenant!r} in the ledger", param="tenant")
    return Gate(GateKind.TENANT, tenant)


# --- building the explanation ------------------------------------------------------------------------


def _finished_reason(tx: Tx, now: int, seq: int) -> StateReason:
    """Explain a finished delivery, including the replay that a dead letter is in."""
    details = explanation.load(tx, now, seq)
    explained = explanation.describe(details)
    parts = (
        [explained.effect, describe_planned_replay(tx, now, seq)] if explained.code == "dead" else [explained.next_step]
    )
    if explained.code == "dead" and details.view.last_category == Category.CREDENTIAL_REFUSED:
        parts.append(describe_rejected_credential(tx, details.view.destination))
    return StateReason(explained.code, "; ".join([explained.state, *parts]), explained.since_at)


def _explain_delivery(tx: Tx, now: int, seq: int) -> StatusExplanation:
    view, reasons = explain_delivery(tx, now, seq, ScopeFormatter(tx))
    main_reason = reasons[0] if reasons else _finished_reason(tx, now, seq)
    return StatusExplanation(
        "delivery",
        view.id,
        view.id,
        now,
        main_reason.text,
        main_reason.code,
        main_reason.since_at,
        main_reason.until_at,
        tuple(reasons[1:]),
        view.id,
        (),
        None,
    )


def _explain_scope(tx: Tx, now: int, scope: Gate) -> StatusExplanation:
    """Explain why the deliveries of a destination, tenant or other limit scope are waiting.

    One unfinished delivery serves as the example. Blocks and overloads of the whole scope are added.
    """
    tx = with_cached_reads(tx)
    meter = LoadMeter(tx, now)
    backlog = _unfinished_groups(tx, now, scope)
    has_due = WaitCondition.DUE in backlog or WaitCondition.SOLO in backlog
    scopes = meter.enclosing_scopes(scope)[0]
    blockers = _scope_blockers(meter, scopes)
    if backlog:
        example_id, reasons = _backlog_reasons(meter, scope, scopes, backlog, blockers)
    else:
        example_id, reasons = None, [*_idle_reasons(tx, now, scope, meter.names), *blockers]
    owner = meter.names.owner(scope)
    within = Gate(GateKind.ALL) if scope.kind is GateKind.TENANT else scope
    health = survey_health(tx, now, tenant=owner, within=within, limit=_MAX_BLOCKERS)
    if scope.kind is GateKind.ALL:
        reasons += [_blocker_reason(blocker) for blocker in health.problems if blocker.scope == "pool"]
    main_reason, *other_reasons = reasons
    is_measured = has_due and scope.kind is not GateKind.CREDENTIAL
    scope_load = None
    if is_measured:
        scope_load = meter.load(scope, load.total_due(backlog), running_us=_median_running_us(tx, now, scope))
    overloads = [] if scope_load is None else _overload_reasons(meter, scope, scope_load)
    stalls = [_blocker_reason(blocker) for blocker in health.problems if blocker.code in _STALL_CODES]
    return StatusExplanation(
        kind=scope.kind.label,
        target=scope.name,
        name=meter.names.destination(scope.name) if scope.kind is GateKind.DESTINATION else scope.name,
        now_at=now,
        text=main_reason.text,
        code=main_reason.code,
        since_at=main_reason.since_at,
        until_at=main_reason.until_at,
        also=(*stalls, *other_reasons, *overloads),
        delivery=example_id,
        live=tuple(StateCount(kind.name.lower(), group.count, group.at) for kind, group in sorted(backlog.items())),
        load=scope_load,
        goes_on=has_due and not (overloads or stalls) and _drains_evenly(meter, scope, scopes, main_reason),
        remedies=capacity.remedies(scope_load) if scope_load is not None and scope_load.over else (),
        blockers=health.blockers,
    )


def _median_running_us(tx: Tx, now: int, scope: Gate) -> float:
    """Return a lower bound for the median age of a scope's running attempts, or 0 if none is running."""
    groups = [group for group in running_groups(tx, now) if group.condition == WaitCondition.RUNNING]
    ages_us = sorted(now - group.at for group in groups if scope in group.scopes for _ in range(group.size))
    return ages_us[len(ages_us) // 2] if ages_us else 0


def _scope_name(scope: Gate, names: ScopeFormatter) -> str:
    return "all tenants and destinations" if scope.kind is GateKind.ALL else names.gate(scope)


def _scope_blockers(meter: LoadMeter, scopes: Sequence[Gate]) -> list[StateReason]:
    """List the pauses, receiver rate limiting and tripped circuit breakers of the limit scopes."""
    views = meter.limits(scopes)
    reasons = [reason for view in views for reason in explain_scope(meter.tx, meter.now, view)]
    return [reason for reason in reasons if reason.code in _ALWAYS_REPORTED]


def _idle_reasons(tx: Tx, now: int, scope: Gate, names: ScopeFormatter) -> list[StateReason]:
    """Report that a limit scope has no unfinished deliveries, and summarize its dead letters."""
    dead_reason = _dead_letter_reason(tx, now, scope, names)
    truncation_note = f" among its newest {MAX_SCANNED:,} deliveries" if _is_truncated(tx, scope) else ""
    idle_reason = StateReason("nothing", f"nothing is waiting for {_scope_name(scope, names)}{truncation_note}")
    return [idle_reason] if dead_reason is None else [idle_reason, dead_reason]


def _backlog_reasons(
    meter: LoadMeter, limit_scope: Gate, scopes: Sequence[Gate], backlog: Live, blockers: Sequence[StateReason]
) -> tuple[str, list[StateReason]]:
    """Choose an example from the backlog of ``limit_scope``. Return its ID and reasons for waiting, main one first."""
    state = min(backlog, key=_EXPLAIN_ORDER.index)
    example, causes = explain_delivery(meter.tx, meter.now, backlog[state].seq, meter.names)
    causes = [cause for cause in causes if cause.code not in _STALL_CODES]  # the survey reports these
    if state not in (WaitCondition.DUE, WaitCondition.SOLO):
        causes = [cause for cause in causes if cause.code not in ("rate", "concurrency")]
    # List reasons that block the whole target first. Attribute the others to the individual delivery.
    scope_keys = {str(scope) for scope in scopes}
    scope_reasons = [cause for cause in causes if cause.over in scope_keys]
    delivery_reasons = [_secondary_reason(cause, example.id) for cause in causes if cause not in scope_reasons]
    main_reason, *other_reasons = scope_reasons + delivery_reasons
    text = main_reason.text if scope_reasons else _group_text(causes[0], state, backlog, example.id, meter.now)
    if state in (WaitCondition.RUNNING, WaitCondition.LOST):
        other_reasons += blockers
    text += f"; {_format_counts(backlog)} for {_scope_name(limit_scope, meter.names)}"
    return example.id, [replace(main_reason, text=text), *other_reasons]


def _blocker_reason(blocker: WorkBlocker) -> StateReason:
    return StateReason(blocker.code.reason_code, f"{blocker.summary}; {blocker.next_step}", blocker.since_at)


def _dead_letter_reason(tx: Tx, now: int, scope: Gate, names: ScopeFormatter) -> StateReason | None:
    """Summarize a target's dead letters: count, main cause and a command to list them. Return None if none exist."""
    dead_filter = {
        GateKind.ALL: DeadLetterFilter(),
        GateKind.DESTINATION: DeadLetterFilter(destination=scope.name),
        GateKind.TENANT: DeadLetterFilter(tenant=scope.name),
        GateKind.HANDLER: DeadLetterFilter(handler=scope.name),
    }.get(scope.kind)
    counts = [] if dead_filter is None else count_dead(tx, dead_filter)
    if not counts:
        return None
    total, top_group = sum(group.count for group in counts), counts[0]
    newest_at = max(group.newest_at for group in counts)
    subject = "delivery is" if total == 1 else "deliveries are"
    cause_text = f"{top_group.cause}, last failure {top_group.category}"
    cause_text = (
        f"with cause {cause_text}" if len(counts) == 1 else f"{top_group.count:,} of them with cause {cause_text}"
    )
    options = "" if scope.kind is GateKind.ALL else f" {names.options(scope)}"
    text = (
        f"{total:,} {subject} dead, {cause_text}, the newest {format_time(newest_at, now)}: redrive dead list{options}"
    )
    return StateReason("dead", text, since_at=min(group.oldest_at for group in counts))


def _unfinished_groups(tx: Tx, now: int, scope: Gate) -> Live:
    """Return the unfinished deliveries of a limit scope, such as a tenant, grouped by state."""
    if scope.kind is GateKind.ALL:
        return load.group_unfinished(tx, now)
    if scope.kind is not GateKind.CREDENTIAL:
        return load.group_unfinished(tx, now, **{scope.kind.label: scope.name})
    return load.merge_backlogs(
        load.group_unfinished(tx, now, destination=destination)
        for destination in destinations_sharing(tx, scope.name)[0]
    )


def _drains_evenly(meter: LoadMeter, scope: Gate, scopes: Sequence[Gate], main_reason: StateReason) -> bool:
    """Return whether only queueing and the limits of its enclosing ``scopes`` delay the deliveries of ``scope``.

    Another closed scope, such as one paused destination, may block some of them.
    """
    if main_reason.code not in _PROGRESSING_CODES or main_reason.over not in (None, *map(str, scopes)):
        return False
    return not any(
        free_count == 0 and scope_of(other) not in scopes and other.kind is not scope.kind
        for other, free_count in free_capacities(meter.tx, meter.now).items()
    )


def _overload_reasons(meter: LoadMeter, limit_scope: Gate, scope_load: Load) -> list[StateReason]:
    """Describe the sustained overloads that delay a limit scope, such as a tenant.

    These are its own load (``scope_load``) if that exceeds its capacity, and overloaded scopes of other kinds that
    contain some of its due deliveries.
    """
    overloads = [scope_load] if scope_load.over else []
    for overload in load.limited_overloads(meter):
        scope = Gate(GateKind[overload.kind.upper()], overload.name)
        if scope.kind is not limit_scope.kind and (
            limit_scope.kind is GateKind.ALL or meter.count_due(limit_scope, scope).count
        ):
            overloads.append(overload)
    return [
        StateReason("overload", f"{capacity.describe_overload(overload)}: {capacity.format_remedies(overload)}")
        for overload in overloads
    ]


def _group_text(reason: StateReason, kind: WaitCondition, groups: Live, delivery_id: str, now: int) -> str:
    """Explain the state of a group of deliveries, using the reason found for its earliest delivery as the example."""
    if kind is WaitCondition.RUNNING:
        return f"nothing is waiting: the oldest running attempt started {format_time(groups[kind].at, now)}"
    return (
        f"{'nothing is due: the first' if kind is WaitCondition.LATER else 'the oldest'}, "
        f"{delivery_id}, {_predicate(reason)}"
    )


def _secondary_reason(reason: StateReason, delivery_id: str) -> StateReason:
    """Name the delivery in the text of an additional reason for waiting, unless it applies to a whole limit scope."""
    if reason.code == "age":
        return replace(reason, text=reason.text.replace("the delivery", delivery_id, 1))
    return reason if reason.over is not None else replace(reason, text=f"{delivery_id} {_predicate(reason)}")


def _predicate(reason: StateReason) -> str:
    """Reword a reason for waiting so that it can follow a delivery ID in a sentence: ``is scheduled for ...``."""
    if reason.text.startswith("next attempt"):
        return f"has its {reason.text}"
    return f"{'is' if reason.code in _STATE_CODES else 'is waiting:'} {reason.text}"


def _format_counts(groups: Live) -> str:
    """Format counts as ``12 due, 4 scheduled and 3 running``."""
    parts = [f"{groups[kind].count} {label}" for kind, label in _LABELS.items() if kind in groups]
    return parts[0] if len(parts) == 1 else f"{', '.join(parts[:-1])} and {parts[-1]}"


def _is_truncated(tx: Tx, scope: Gate) -> bool:
    """Return whether there are too many unfinished deliveries for a scan of this limit scope to see all."""
    return (
        scope.kind not in (GateKind.ALL, GateKind.TENANT)
        and tx.rows(sql("count_live"), (MAX_SCANNED + 1,))[0][0] > MAX_SCANNED
    )

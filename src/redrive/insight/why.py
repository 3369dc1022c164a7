"""One-sentence explanations of why a delivery, destination, tenant or handler is not making progress.

Queries are read-only and use one snapshot. They use indexes on unfinished deliveries, so they stay fast on large
ledgers.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from redrive.access import lookup
from redrive.access.declaration import BY_EVENT_TYPE, BY_TENANT, get, operation
from redrive.domain.actor import Role, sees_all
from redrive.domain.gates import Gate, GateKind
from redrive.domain.outcome import Category
from redrive.domain.units import DAY, MINUTE
from redrive.domain.values import check_label
from redrive.errors import InvalidInput, NotFound
from redrive.insight import capacity, explanation
from redrive.insight.explanation import Explanation
from redrive.insight.overview import Overview
from redrive.insight.reasons import StateReason, at, of_delivery, of_gate, parse, planned
from redrive.insight.situation import FailingDestination, is_incident
from redrive.ledger.base import Ledger
from redrive.ledger.limits import gates
from redrive.ledger.limits.credentials import refused, sharing
from redrive.ledger.limits.gate_names import ScopeFormatter, near
from redrive.ledger.limits.gates import GateView
from redrive.ledger.records import Count, Record
from redrive.ledger.statements import ledger_now, sql
from redrive.ledger.stats import fairness as figured
from redrive.ledger.stats import load
from redrive.ledger.stats.fairness import FleetStatistics
from redrive.ledger.stats.load import LOOKED, WINDOW_US, Live, Load, LoadMeter, WaitCondition
from redrive.ledger.tables import destinations as registry
from redrive.ledger.tx import Tx

MAX_WINDOW_US: Final = 6 * 3_600_000_000
"""Retention period of statistics."""
_EXPLAIN_ORDER: Final = (
    WaitCondition.DUE,
    WaitCondition.SOLO,
    WaitCondition.DISABLED,
    WaitCondition.HELD,
    WaitCondition.LOST,
    WaitCondition.LATER,
    WaitCondition.RUNNING,
)
"""Order of preference for choosing the delivery to explain."""
_ALWAYS_REPORTED: Final = ("paused", "blocked", "breaker_open", "breaker_half_open")
"""Limit scope reasons that are reported even if nothing is due."""
_PROGRESSING: Final = ("in_line", "rate", "concurrency", "solo")
"""Reasons that still allow progress. Drain time is estimated only for these."""
_CLOSED: Final = ("blocked", "breaker_open", "breaker_half_open")
"""Reasons that :meth:`Insight.describe_blocks` reports."""
_STATES: Final = ("in_line", "solo", "rate", "concurrency", "not_due", "held")
"""Reasons whose text can follow the word "is"."""
_LABELS: Final = {
    WaitCondition.DUE: "due",
    WaitCondition.SOLO: "waiting for an isolated process",
    WaitCondition.LATER: "scheduled",
    WaitCondition.DISABLED: "held for a disabled destination",
    WaitCondition.HELD: "held by an operator",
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


class Insight:
    """Explanations and statistics. Methods block; from a coroutine, use ``asyncio.to_thread``."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    @operation(Role.VIEWER, "explain delays", endpoint=get("/why", "explain"))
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
            target: A ``dlv_...`` ID, a destination name or ID, or a tenant name.
            destination: A destination name or ID, for when ``target`` would be ambiguous.
            tenant: A tenant name. Combined with a destination or delivery, the tenant that owns it.
            handler: A handler name, for all tenants. Cannot be combined with other arguments.
            credential: A credential scope. Cannot be combined with other arguments.
            actor: User whose permissions apply.

        Raises:
            NotFound: The target does not exist.
            InvalidInput: The name is ambiguous, or the arguments conflict.
        """
        estimate = self._ledger.estimate()
        named = {"destination": destination, "tenant": tenant, "handler": handler, "credential": credential}
        for param, value in {"target": target, **named}.items():
            if value is not None:
                check_label(value, param)

        def query(tx: Tx) -> StatusExplanation:
            now = ledger_now(tx, estimate)
            raw = parse(target) if target is not None and not (destination or handler or credential) else None
            if target is not None and raw is not None:
                seq = lookup.delivery(tx, actor, target)
                if tenant is not None:
                    lookup.deliveries(tx, actor, [target], tenant)
                return _delivery(tx, now, seq)
            if handler is None and credential is None:
                return _group(tx, now, _resolve(tx, actor, target, destination, tenant))
            kind = GateKind.HANDLER if credential is None else GateKind.CREDENTIAL
            if [target, *named.values()].count(None) != len(named):
                raise InvalidInput(f"--{kind.label} cannot be combined with another target", param=kind.label)
            return _group(tx, now, _known(tx, now, Gate(kind, handler or credential or "")))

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
            seq = lookup.delivery(tx, actor, delivery_id)
            known = explanation.load(tx, ledger_now(tx, estimate), seq, sees_all=sees_all(actor))
            return explanation.describe(known)

        return self._ledger.read_sync(query)

    @operation(Role.VIEWER, "view limits")
    def describe_blocks(self, found: Sequence[GateView], now: int, *, actor: str = "library") -> list[str]:
        """Describe the receiver rate limiting and circuit breaker state of each limit scope, as read at ``now``."""

        def query(tx: Tx) -> list[str]:
            names = ScopeFormatter(tx)
            told = [
                [reason.text for reason in of_gate(tx, now, view, names) if reason.code in _CLOSED] for view in found
            ]
            return ["; also: ".join(texts) for texts in told]

        return self._ledger.read_sync(query) if found else []

    @operation(Role.VIEWER, "view destinations", BY_TENANT)
    def failing_destinations(self, *, actor: str = "library") -> list[FailingDestination]:
        """List failing destinations with waiting deliveries or dead letters from the last day, worst first."""
        return [
            FailingDestination(one.destination, one.name, one.since_at)
            for one in Overview(self._ledger).situation(DAY, tenant=lookup.only_tenant(actor)).standings
            if is_incident(one.destination, one.does, one.waits + one.total)
        ]

    @operation(Role.VIEWER, "view statistics", endpoint=get("/figures", "show_figures"))
    def statistics(self, window_us: int = WINDOW_US, *, actor: str = "library") -> FleetStatistics:
        """Return statistics for all workers over a recent time window.

        Args:
            window_us: Length of the window in microseconds, from 1 minute to 6 hours. Resolution is one minute.
            actor: User whose permissions apply.

        Raises:
            InvalidInput: The window is out of range.
        """
        if not MINUTE <= window_us <= MAX_WINDOW_US:
            raise InvalidInput(
                "window must be 1 minute to 6 hours", param="window", hint="statistics are kept for 6 hours"
            )
        estimate = self._ledger.estimate()
        return self._ledger.read_sync(lambda tx: figured.figures(tx, ledger_now(tx, estimate), window_us))


# --- resolving the target ----------------------------------------------------------------------------


def _known(tx: Tx, now: int, gate: Gate) -> Gate:
    """Return a handler or credential scope if it exists. Otherwise raise :class:`NotFound` with suggestions."""
    if gate.kind is GateKind.HANDLER:
        known = {row[0] for row in tx.rows(sql("why_handlers"), (load.WORKERS, LOOKED))}
    else:
        known = {scope for _, scope in tx.rows(sql("pause_credentials"), (gates.LISTED,))}
        known |= {view.name for view in gates.every(tx, now) if view.kind == gate.kind.label}
    if gate.name in known or _live(tx, now, gate):
        return gate
    meant = near(tx, gate)
    listed = f"known names: {', '.join(sorted(known)[:10])}" if known else None
    what = "handler" if gate.kind is GateKind.HANDLER else "credential scope"
    raise NotFound(
        f"there is no {what} {gate.name!r} in the ledger",
        param=gate.kind.label,
        hint=f"did you mean {meant}?" if meant else listed,
    )


def _resolve(tx: Tx, actor: str, target: str | None, destination: str | None, tenant: str | None) -> Gate:
    if target is not None and destination is not None:
        raise InvalidInput("specify either a target or --destination, not both", param="target")
    wanted = destination if destination is not None else target
    covered = lookup.only_tenant(actor, tenant)
    if wanted is None:
        return Gate(GateKind.ALL) if covered is None else _tenant(tx, covered)
    row = lookup.find_destination(tx, actor, wanted, tenant)
    is_destination, is_tenant = map(bool, tx.rows(sql("why_known"), (wanted,))[0])
    is_destination = is_destination and registry.find(tx, wanted) is None  # not a webhook destination out of scope
    if destination is not None or tenant is not None:
        is_tenant = False
    is_tenant = is_tenant and covered in (None, wanted)
    if (row is not None or is_destination) and is_tenant:
        raise InvalidInput(
            f"{wanted!r} is both a destination and a tenant",
            param="target",
            hint=f"use --destination {wanted} or --tenant {wanted}",
        )
    if row is not None:
        return Gate(GateKind.DESTINATION, row.destination_id)
    if is_destination:
        return Gate(GateKind.DESTINATION, wanted)
    if is_tenant:
        return Gate(GateKind.TENANT, wanted)
    meant = near(tx, Gate(GateKind.DESTINATION, wanted), covered)
    if meant is None and covered is None:
        meant = near(tx, Gate(GateKind.TENANT, wanted))
    other = "use --handler for a handler, or --credential for a credential scope"
    raise NotFound(
        f"there is no destination or tenant {wanted!r} in "
        + ("the ledger" if covered is None else f"tenant {covered}"),
        param="target",
        hint=f"did you mean {meant}?" if meant else other,
    )


def _tenant(tx: Tx, tenant: str) -> Gate:
    if not tx.rows(sql("why_known"), (tenant,))[0][1]:
        raise NotFound(f"there is no tenant {tenant!r} in the ledger", param="tenant")
    return Gate(GateKind.TENANT, tenant)


# --- building the explanation ------------------------------------------------------------------------


def _finished(tx: Tx, now: int, seq: int) -> StateReason:
    """Explain a finished delivery, including the replay that a dead letter is in."""
    known = explanation.load(tx, now, seq)
    found = explanation.describe(known)
    parts = [found.effect, planned(tx, now, seq)] if found.code == "dead" else [found.next_step]
    if found.code == "dead" and known.view.last_category == Category.CREDENTIAL_REFUSED:
        parts.append(refused(tx, known.view.destination))
    return StateReason(found.code, "; ".join([found.state, *parts]), found.since_at)


def _delivery(tx: Tx, now: int, seq: int) -> StatusExplanation:
    view, reasons = of_delivery(tx, now, seq, ScopeFormatter(tx))
    first = reasons[0] if reasons else _finished(tx, now, seq)
    return StatusExplanation(
        "delivery",
        view.id,
        view.id,
        now,
        first.text,
        first.code,
        first.since_at,
        first.until_at,
        tuple(reasons[1:]),
        view.id,
        (),
        None,
    )


def _group(tx: Tx, now: int, gate: Gate) -> StatusExplanation:
    meter = LoadMeter(tx, now)
    names = meter.names
    whose = "all tenants and destinations" if gate.kind is GateKind.ALL else names.gate(gate)
    found = _live(tx, now, gate)
    seen = next((what for what in _EXPLAIN_ORDER if what in found), None)
    due = WaitCondition.DUE in found or WaitCondition.SOLO in found
    passed = meter.over(gate)[0]
    everybody = {str(over) for over in passed}
    standing = [meter.gates[over] for over in passed if over in meter.gates]
    shut = [told for view in standing for told in of_gate(tx, now, view, names) if told.code in _ALWAYS_REPORTED]
    one: str | None = None
    if seen is None:
        dead = _dead(tx, now, gate, names)
        among = f" among its newest {LOOKED:,} deliveries" if _truncated(tx, gate) else ""
        nothing = StateReason("nothing", f"nothing is waiting for {whose}{among}")
        reasons = [nothing, *([] if dead is None else [dead]), *shut]
    else:
        view, causes = of_delivery(tx, now, found[seen].seq, names)
        one = view.id
        causes = [told for told in causes if due or told.code not in ("rate", "concurrency")]
        # List reasons that block the whole target first. Attribute the others to the individual delivery.
        shared = [told for told in causes if told.over in everybody]
        own = [told for told in causes if told not in shared]
        reasons = [*shared, *(_secondary(told, one) for told in own)]
        if not shared:
            reasons[0] = replace(own[0], text=_group_text(own[0], seen, found, one, now))
        reasons[0] = replace(reasons[0], text=f"{reasons[0].text}; {_counts(found)} for {whose}")
        if seen in (WaitCondition.RUNNING, WaitCondition.LOST):
            reasons += shut
    first, *also = reasons
    measured = meter.load(gate, _due(found)) if due and gate.kind is not GateKind.CREDENTIAL else None
    overloads = [] if measured is None else _overloads(meter, gate, measured)
    also += [StateReason("overload", f"{capacity.overload(over)}: {capacity.helps(over)}") for over in overloads]
    return StatusExplanation(
        kind=gate.kind.label,
        target=gate.name,
        name=names.destination(gate.name) if gate.kind is GateKind.DESTINATION else gate.name,
        now_at=now,
        text=first.text,
        code=first.code,
        since_at=first.since_at,
        until_at=first.until_at,
        also=tuple(also),
        delivery=one,
        live=tuple(StateCount(what.name.lower(), some.count, some.at) for what, some in sorted(found.items())),
        load=measured,
        goes_on=due
        and not overloads
        and first.code in _PROGRESSING
        and (first.over is None or first.over in everybody)
        and not _partly_blocked(meter, gate, passed),
        remedies=capacity.remedies(measured) if measured is not None and measured.over else (),
    )


def _dead(tx: Tx, now: int, gate: Gate, names: ScopeFormatter) -> StateReason | None:
    """Summarize a target's dead letters: count, main cause and a command to list them. Return None if none exist."""
    from redrive.ledger.queries.search import (  # importing SQLAlchemy takes longer than most queries
        DeadLetterFilter,
        count_dead,
    )

    chosen = {
        GateKind.ALL: DeadLetterFilter(),
        GateKind.DESTINATION: DeadLetterFilter(destination=gate.name),
        GateKind.TENANT: DeadLetterFilter(tenant=gate.name),
        GateKind.HANDLER: DeadLetterFilter(handler=gate.name),
    }.get(gate.kind)
    counts = [] if chosen is None else count_dead(tx, chosen)
    if not counts:
        return None
    total, most = sum(one.count for one in counts), counts[0]
    newest = max(one.newest_at for one in counts)
    are = "delivery is" if total == 1 else "deliveries are"
    why = f"{most.cause}, last failure {most.category}"
    why = f"with cause {why}" if len(counts) == 1 else f"{most.count:,} of them with cause {why}"
    options = "" if gate.kind is GateKind.ALL else f" {names.options(gate)}"
    text = f"{total:,} {are} dead, {why}, the newest {at(newest, now)}: redrive dead list{options}"
    return StateReason("dead", text, since_at=min(one.oldest_at for one in counts))


def _live(tx: Tx, now: int, gate: Gate) -> Live:
    """Return a target's unfinished deliveries, grouped by state."""
    if gate.kind is GateKind.ALL:
        return load.live(tx, now)
    if gate.kind is not GateKind.CREDENTIAL:
        return load.live(tx, now, **{gate.kind.label: gate.name})
    return load.together(load.live(tx, now, destination=one) for one in sharing(tx, gate.name)[0])


def _partly_blocked(meter: LoadMeter, gate: Gate, passed: Sequence[Gate]) -> bool:
    """Return whether some deliveries of ``gate`` may be blocked by another scope, such as one paused destination."""
    below = (view for view in meter.gates.values() if view.gate not in passed and view.gate.kind is not gate.kind)
    return any(load.closed(view, meter.now) for view in below)


def _overloads(meter: LoadMeter, gate: Gate, measured: Load) -> list[Load]:
    """Find sustained overloads at the target and at the limit scopes that its deliveries pass through."""
    found = [measured] if measured.over else []
    for over in load.limited_overloads(meter):
        below = Gate(GateKind[over.kind.upper()], over.name)
        if below.kind is not gate.kind and (gate.kind is GateKind.ALL or meter.waiting(gate, below).count):
            found.append(over)
    return found


def _group_text(told: StateReason, seen: WaitCondition, found: Live, one: str, now: int) -> str:
    """Explain the state of a group of deliveries, using the reason found for its earliest delivery as the example."""
    if seen is WaitCondition.RUNNING:
        return f"nothing is waiting: the oldest running attempt started {at(found[seen].at, now)}"
    return f"{'nothing is due: the first' if seen is WaitCondition.LATER else 'the oldest'}, {one}, {_predicate(told)}"


def _secondary(told: StateReason, one: str) -> StateReason:
    """Name the delivery in the text of an additional reason for waiting, unless it applies to a whole limit scope."""
    if told.code == "age":
        return replace(told, text=told.text.replace("the delivery", one, 1))
    return told if told.over is not None else replace(told, text=f"{one} {_predicate(told)}")


def _predicate(told: StateReason) -> str:
    """Reword a reason for waiting so that it can follow a delivery ID in a sentence: ``is scheduled for ...``."""
    if told.text.startswith("next attempt"):
        return f"has its {told.text}"
    return f"{'is' if told.code in _STATES else 'is waiting:'} {told.text}"


def _counts(found: Live) -> str:
    """Format counts as ``12 due, 4 scheduled and 3 running``."""
    parts = [f"{found[what].count} {word}" for what, word in _LABELS.items() if what in found]
    return parts[0] if len(parts) == 1 else f"{', '.join(parts[:-1])} and {parts[-1]}"


def _due(found: Live) -> Count:
    parts = [found[what].count for what in (WaitCondition.DUE, WaitCondition.SOLO) if what in found]
    return Count(sum(part.count for part in parts), any(part.more for part in parts))


def _truncated(tx: Tx, gate: Gate) -> bool:
    return gate.kind not in (GateKind.ALL, GateKind.TENANT) and tx.rows(sql("count_live"), (LOOKED + 1,))[0][0] > LOOKED

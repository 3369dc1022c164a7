"""Reasons that a delivery is not being attempted, most important first."""

from __future__ import annotations

import json
import shlex
from dataclasses import dataclass, replace
from typing import Final

from redrive.domain.delivery import Disposition, Lane, QueueStage
from redrive.domain.gates import FOREVER, Breaker, Gate, GateKind
from redrive.domain.handlers import has_registered_destinations
from redrive.domain.identity import from_text
from redrive.domain.outcome import Category
from redrive.domain.policy import Policy
from redrive.domain.ports import LIVE_US
from redrive.domain.release import ReplayState
from redrive.ledger.limits import gates
from redrive.ledger.limits.credentials import refused
from redrive.ledger.limits.gate_names import ScopeFormatter
from redrive.ledger.limits.gates import GateView
from redrive.ledger.queries import timeline
from redrive.ledger.records import DeliveryView, Record, distance, span
from redrive.ledger.statements import sql
from redrive.ledger.stats.load import WORKERS
from redrive.ledger.tables import destinations as registry
from redrive.ledger.tables.destinations import REMOVED
from redrive.ledger.tables.history import BY_OPERATOR
from redrive.ledger.tables.secret_expiry import expired_at, rotation_hint
from redrive.ledger.times import utc
from redrive.ledger.tx import Tx

_MAX_AHEAD: Final = 1_000
_MAX_TENANTS: Final = 200
_SOON: Final = 1
"""Offset in microseconds that ranks a cause that can end at any moment after those with a known end time."""


@dataclass(frozen=True, slots=True)
class StateReason(Record):
    """One reason for a delivery's state. ``code`` is machine-readable and ``text`` is for people."""

    code: str
    text: str
    since_at: int | None = None
    until_at: int | None = None
    """Latest time at which the cause ends. None if that is unknown or requires an operator."""
    over: str | None = None
    """The affected scope: ``everything``, ``tenant acme`` or a destination ID. None for this delivery only."""


@dataclass(frozen=True, slots=True)
class _RankedReason:
    """A reason with its sort keys: end time, then rank to break ties."""

    until: int
    rank: int
    reason: StateReason
    age_stops: bool = False
    """Whether time spent blocked is excluded from ``max_age``."""


def at(us: int, now: int) -> str:
    """Format a time as ``2026-08-21 10:02:00Z (3 min ago)``."""
    return f"{utc(us, digits=abs(us - now) < 10_000_000)} ({relative(us, now)})"


def relative(us: int, now: int) -> str:
    """Format a time as ``3 min ago``, ``in 0.2 s`` or ``now``."""
    away = abs(us - now)
    if away < 50_000:
        return "now"
    text = f"{away / 1e6:.1f} s" if away < 10_000_000 else distance(away)
    return f"in {text}" if us > now else f"{text} ago"


def of_delivery(tx: Tx, now: int, seq: int, names: ScopeFormatter) -> tuple[DeliveryView, list[StateReason]]:
    """Return a delivery and, unless it has finished, at least one reason for its current state."""
    view = timeline.show(tx, seq)
    if view.disposition == Disposition.WAITING.label:
        return view, _waiting(tx, now, seq, view, names)
    if view.disposition == Disposition.LEASED.label:
        return view, [_leased(view, now)]
    return view, []


# --- limit scopes ------------------------------------------------------------------------------------


def of_gate(tx: Tx, now: int, view: GateView, names: ScopeFormatter) -> list[StateReason]:
    """Return the reasons that a limit scope is blocked, or an empty list if attempts can start."""
    return [ranked.reason for ranked in _gate(tx, now, view, names)]


def _gate(tx: Tx, now: int, view: GateView, names: ScopeFormatter) -> list[_RankedReason]:
    over = str(view.gate)
    return [replace(one, reason=replace(one.reason, over=over)) for one in _blockers(tx, now, view, names)]


def _blockers(tx: Tx, now: int, view: GateView, names: ScopeFormatter) -> list[_RankedReason]:
    gate, whose, found = view.gate, names.gate(view.gate), []
    if view.paused:
        found.append(_paused(tx, now, view, whose))
    if view.blocked_until_at is not None:
        limiter = whose if gate.kind is GateKind.DESTINATION else f"a receiver for {whose}"
        why = f" ({view.blocked_why})" if view.blocked_why else ""
        text = f"{limiter} is rate limiting us until {at(view.blocked_until_at, now)}{why}"
        reason = StateReason("blocked", text, view.blocked_at, view.blocked_until_at)
        found.append(_RankedReason(view.blocked_until_at, 3, reason))
    if view.breaker != Breaker.CLOSED.label:
        found.append(_breaker(tx, now, view, whose))
    if view.next_token_at is not None and view.next_token_at > now:
        limit = f"{whose}'s rate limit of {view.rate}"
        if gate.kind is GateKind.ALL:
            limit = f"the global rate limit of {view.rate}"
        elif view.origin == gates.ANSWERS:
            limit = f"{whose}'s adaptive rate limit of {view.rate} (learned from 429 responses)"
        text = f"waiting for {limit}, next token {relative(view.next_token_at, now)}"
        found.append(_RankedReason(view.next_token_at, 6, StateReason("rate", text, None, view.next_token_at)))
    if view.full:
        (oldest,) = tx.rows(sql("why_places"), (int(gate.kind), gate.name, now))[0]
        since = "" if oldest is None else f", the oldest since {at(oldest, now)}"
        text = (
            f"waiting for the concurrency limit of {whose}: {view.in_use} of {view.concurrency} attempts running{since}"
        )
        found.append(_RankedReason(now + _SOON, 7, StateReason("concurrency", text, oldest)))
    return found


def _paused(tx: Tx, now: int, view: GateView, whose: str) -> _RankedReason:
    until = view.paused_until_at
    ends = "must be resumed manually" if until is None else f"resumes {at(until, now)}"
    rows = tx.rows(sql("why_pause"), (int(view.gate.kind), view.gate.name))
    if not rows:
        return _RankedReason(until or FOREVER, 1, StateReason("paused", f"{whose} paused; {ends}", None, until))
    since, _, actor, why, stops_age = rows[0]
    age = "; deliveries do not expire while paused" if stops_age else ""
    text = f"{whose} paused by {actor} since {at(since, now)} ({why}); {ends}{age}"
    return _RankedReason(until or FOREVER, 1, StateReason("paused", text, since, until), bool(stops_age))


def _breaker(tx: Tx, now: int, view: GateView, whose: str) -> _RankedReason:
    since, until = view.breaker_since_at, view.breaker_until_at or now
    because = [why for _, _, what, why in gates.history(tx, view.gate, 10) if what in ("opened", "reopened")]
    why = f" ({because[0]})" if because else ""
    begun = "" if since is None else f" since {at(since, now)}"
    if view.breaker == Breaker.OPEN.label:
        then = f"next trial delivery {at(until, now) if until > now else 'now'}"
        text = f"circuit breaker of {whose} open{begun}{why}; {then}"
        return _RankedReason(max(until, now + _SOON), 4, StateReason("breaker_open", text, since, until))
    then = f"is running, with a result due by {at(until, now)}" if until > now else "was lost, so another will be sent"
    text = f"circuit breaker of {whose} half-open{begun}{why}: a trial delivery {then}"
    return _RankedReason(max(until, now + _SOON), 5, StateReason("breaker_half_open", text, since, until))


# --- waiting deliveries ------------------------------------------------------------------------------


def _waiting(tx: Tx, now: int, seq: int, view: DeliveryView, names: ScopeFormatter) -> list[StateReason]:
    found: list[_RankedReason] = []
    if view.deadline_at <= now:
        text = f"reached max_age {at(view.deadline_at, now)}: a running worker will dead-letter it as age_exhausted"
        found.append(_RankedReason(FOREVER, -1, StateReason("expired", text, view.deadline_at)))
    if view.hold == "operator":
        found.append(_RankedReason(FOREVER, 0, _held(tx, now, seq, BY_OPERATOR, "the hold is released")))
    disabled = _disabled(tx, now, view)
    if disabled is not None:
        found.append(_RankedReason(FOREVER, 0, disabled))
    unsigned = _secrets_expired(tx, now, view)
    if unsigned is not None:
        found.append(_RankedReason(FOREVER, 1, unsigned))
    over = gates.over(tx, now, view.handler, view.destination, view.tenant)
    for one in over:
        found += _gate(tx, now, one, names)
    unserved = _unserved(tx, now, view)
    if unserved is not None:
        found.append(_RankedReason(FOREVER, 2, unserved))
    if view.available_at > now:
        found.append(_RankedReason(view.available_at, 8, _next_attempt(tx, now, seq, view)))
    elif not found:
        found.append(_RankedReason(now, 9, _queued(tx, now, seq, view, names)))
    found.sort(key=lambda ranked: (-ranked.until, ranked.rank))
    reasons = [ranked.reason for ranked in found]
    if now < view.deadline_at <= found[0].until and not any(ranked.age_stops for ranked in found):
        text = f"the delivery reaches max_age {at(view.deadline_at, now)} and is then dead-lettered as age_exhausted"
        reasons.append(StateReason("age", text, None, view.deadline_at))
    return reasons


def _held(tx: Tx, now: int, seq: int, category: str, ends: str) -> StateReason:
    marks = [row for row in tx.rows(sql("transitions"), (seq,)) if row[2] == "held"]
    marks = [row for row in marks if row[5] == category] or marks
    if not marks:
        return StateReason("held", f"held by an operator; it will be sent once {ends}")
    since, actor, why = marks[-1][1], marks[-1][6], marks[-1][7]
    who = f" by {actor}" if actor else ""
    because = f" ({why})" if why else ""
    return StateReason("held", f"held{who} since {at(since, now)}{because}; it will be sent once {ends}", since)


def _disabled(tx: Tx, now: int, view: DeliveryView) -> StateReason | None:
    rows = tx.rows(sql("why_destination"), (view.destination,)) if has_registered_destinations(view.handler) else []
    if not rows or rows[0][2]:
        if view.hold != "destination_disabled":
            return None
        return StateReason("disabled", "held because its destination was disabled; a running worker will release it")
    tenant, name, _, since, why, probe_at, _ = rows[0]
    if REMOVED in name:
        return StateReason("disabled", "its destination was removed; a running worker will cancel it", since)
    begun = "" if since is None else f" since {at(since, now)}"
    because = f" ({why})" if why else ""
    tried = "" if probe_at is None else f"; next trial delivery {at(probe_at, now)}"
    text = f"destination {name} is disabled{begun}{because}{tried}; enable it with redrive destination enable {name}"
    text += f" --tenant {shlex.quote(tenant)}"
    return StateReason("disabled", text, since, probe_at, str(Gate(GateKind.DESTINATION, view.destination)))


def _secrets_expired(tx: Tx, now: int, view: DeliveryView) -> StateReason | None:
    row = registry.find(tx, view.destination) if has_registered_destinations(view.handler) else None
    if row is None or row.removed or (since := expired_at(row, now)) is None:
        return None
    text = f"the last signing secret of destination {row.name} expired {at(since, now)}, so nothing can be sent"
    over = str(Gate(GateKind.DESTINATION, view.destination))
    return StateReason("secrets_expired", f"{text}; {rotation_hint(row.tenant, row.name)}", since, over=over)


def _unserved(tx: Tx, now: int, view: DeliveryView) -> StateReason | None:
    live = tx.rows(sql("figures_fleet"), (now - LIVE_US, WORKERS))
    if not live:
        return StateReason("no_worker", "no worker is running; start one with redrive up", over=str(Gate(GateKind.ALL)))
    if any([view.handler, view.envelope_version] in json.loads(routes) for routes, _ in live):
        return None
    what = f"handler {view.handler} with envelope version {view.envelope_version}"
    over = str(Gate(GateKind.HANDLER, view.handler))
    return StateReason("no_worker", f"no running worker executes {what}; start one that does", over=over)


def _next_attempt(tx: Tx, now: int, seq: int, view: DeliveryView) -> StateReason:
    ended = [a for a in timeline.attempts(tx, seq) if a.generation == view.generation]
    which = f"attempt {view.attempt + 1} of {view.max_attempts}"
    if view.deferrals:
        times = "once" if view.deferrals == 1 else f"{view.deferrals} times"
        text = (
            f"next attempt {at(view.available_at, now)} ({which}, deferred {times} without using an attempt, "
            f"{view.last_category})"
        )
        return StateReason("put_off", text, None, view.available_at)
    if not ended:
        text = f"scheduled for {at(view.available_at, now)} ({which})"
        return StateReason("not_due", text, None, view.available_at)
    last = ended[-1]
    spec = tx.rows(sql("policy_find"), (int(view.policy_version),))
    spread = f"{Policy.from_spec(spec[0][0]).jitter.value} jitter, " if spec else ""
    spread = "" if spread.startswith("none") else spread
    if last.next_at != view.available_at:
        spread = "rescheduled, "
    status = "" if last.status is None else f" {last.status}"
    asked = "" if last.retry_after_us is None else f", Retry-After {span(last.retry_after_us)}"
    text = f"next attempt {at(view.available_at, now)} ({which}, {spread}{last.category}{status}{asked})"
    if last.category == Category.CREDENTIAL_REFUSED:
        text += f"; {refused(tx, view.destination)}"
    return StateReason("retry", text, last.ended_at, view.available_at)


def _queued(tx: Tx, now: int, seq: int, view: DeliveryView, names: ScopeFormatter) -> StateReason:
    route, flow, share, stage = tx.rows(sql("why_state"), (seq,))[0]
    since = f"due since {at(view.available_at, now)}"
    if stage == QueueStage.SOLO:
        text = f"{since}; a worker was lost while running it, so it is queued to run in an isolated process"
        return StateReason("solo", text, view.available_at)
    lane = Lane[view.lane.upper()]
    place = (route, int(lane), share, flow, view.priority, view.available_at, seq, now, _MAX_AHEAD + 1)
    ahead = tx.rows(sql("why_ahead"), place)[0][0]
    turns = [row for row in tx.rows(sql("figures_shares"), (route, int(lane), _MAX_TENANTS)) if row[2] <= now]
    to = f" for {names.destination(view.destination)}" if view.destination else ""
    if ahead:
        many = f"{min(ahead, _MAX_AHEAD):,}{'+' if ahead > _MAX_AHEAD else ''} other{'' if ahead == 1 else 's'}"
        text = f"{since} and queued behind {many} of tenant {view.tenant}{to}"
    else:
        text = f"{since} and first in the queue of tenant {view.tenant}{to}"
    others = len(turns) - 1
    if others > 0:
        many = f"{others:,}{'+' if len(turns) >= _MAX_TENANTS else ''} other tenant{'' if others == 1 else 's'}"
        text += f", sharing workers with {many}"
    running, *_ = tx.rows(sql("leases"), (now,))[0]
    slots = sum(row[1] for row in tx.rows(sql("figures_fleet"), (now - LIVE_US, WORKERS)))
    if slots and running >= slots:
        text += f"; all {slots:,} slots are busy"
    return StateReason("in_line", text, view.available_at)


# --- running and finished deliveries -----------------------------------------------------------------


def _leased(view: DeliveryView, now: int) -> StateReason:
    since, ends = view.started_at or now, view.lease_expires_at or now
    by, which = view.worker or "a worker", f"attempt {view.attempt} of {view.max_attempts}"
    if ends <= now:
        text = (
            f"its worker {by} was lost: the lease of {which} expired {at(ends, now)}; a running worker will recover it"
        )
        return StateReason("lost", text, since, ends)
    asked = "; it will be cancelled unless this attempt succeeds" if view.cancel_requested else ""
    text = f"running on {by} since {at(since, now)} ({which}); its lease expires {at(ends, now)}{asked}"
    return StateReason("running", text, since, ends)


def planned(tx: Tx, now: int, seq: int) -> str:
    """Describe the replay, if any, that includes a dead delivery."""
    for redrive, state, why in tx.rows(sql("redrive_has"), (seq, now)):
        if state == ReplayState.HALTED:
            return f"replay {redrive} is halted: {why}; resume the replay to send this delivery"
        when = "is running" if state == ReplayState.RELEASING else "has not been started"
        return f"included in replay {redrive}, which {when}"
    return "no replay is planned"


def parse(text: str) -> bytes | None:
    """Decode a ``dlv_...`` ID. Return None if the text does not have that prefix."""
    return from_text("dlv", text.strip()) if text.strip().lower().startswith("dlv_") else None

"""Reasons that a delivery is not being attempted, most important first."""

from __future__ import annotations

import json
import shlex
from dataclasses import dataclass, replace
from typing import Final

from redrive.domain.delivery import Disposition, Lane, QueueStage
from redrive.domain.gates import FOREVER, Breaker, Gate, GateKind
from redrive.domain.handlers import WEBHOOK, has_registered_destinations
from redrive.domain.identity import from_text
from redrive.domain.outcome import Category
from redrive.domain.policy import Policy
from redrive.domain.ports import LIVE_US
from redrive.domain.release import ReplayState
from redrive.insight.blockers import describe_blocker, find_blocker
from redrive.insight.pools import describe_unserved_pool
from redrive.ledger.limits import gates
from redrive.ledger.limits.credentials import describe_rejected_credential
from redrive.ledger.limits.gate_names import ScopeFormatter
from redrive.ledger.limits.gates import GateView
from redrive.ledger.queries import timeline
from redrive.ledger.records import DeliveryView, Record, format_span, format_whole_seconds
from redrive.ledger.statements import sql
from redrive.ledger.stats.load import MAX_WORKERS, webhook_slots
from redrive.ledger.tables import destinations
from redrive.ledger.tables.destinations import REMOVED_SUFFIX
from redrive.ledger.tables.history import BY_OPERATOR
from redrive.ledger.tables.secret_expiry import expired_at, rotation_hint
from redrive.ledger.times import format_utc
from redrive.ledger.tx import Tx

_MAX_AHEAD: Final = 1_000
_MAX_TENANTS: Final = 200
_SOON_US: Final = 1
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


def format_time(us: int, now: int) -> str:
    """Format a time as ``2026-08-21 10:02:00Z (3 min ago)``."""
    return f"{format_utc(us, digits=abs(us - now) < 10_000_000)} ({format_relative_time(us, now)})"


def format_relative_time(us: int, now: int) -> str:
    """Format a time as ``3 min ago``, ``in 0.2 s`` or ``now``."""
    distance_us = abs(us - now)
    if distance_us < 50_000:
        return "now"
    text = f"{distance_us / 1e6:.1f} s" if distance_us < 10_000_000 else format_whole_seconds(distance_us)
    return f"in {text}" if us > now else f"{text} ago"


def explain_delivery(tx: Tx, now: int, seq: int, names: ScopeFormatter) -> tuple[DeliveryView, list[StateReason]]:
    """Return a delivery and, unless it has finished, at least one reason for its current state."""
    view = timeline.load_delivery(tx, seq)
    if view.disposition == Disposition.WAITING.label:
        return view, _waiting_reasons(tx, now, seq, view, names)
    if view.disposition == Disposition.LEASED.label:
        return view, [_running_reason(view, now)]
    return view, []


# --- limit scopes ------------------------------------------------------------------------------------


def explain_gate(tx: Tx, now: int, view: GateView, names: ScopeFormatter) -> list[StateReason]:
    """Return the reasons that a limit scope is blocked, or an empty list if attempts can start."""
    return [ranked.reason for ranked in _scope_reasons(tx, now, view, names)]


def _scope_reasons(tx: Tx, now: int, view: GateView, names: ScopeFormatter) -> list[_RankedReason]:
    """List what blocks a limit scope, such as a tenant, and put the scope's name in each reason's ``over`` field."""
    scope = str(view.gate)
    return [replace(ranked, reason=replace(ranked.reason, over=scope)) for ranked in _blockers(tx, now, view, names)]


def _blockers(tx: Tx, now: int, view: GateView, names: ScopeFormatter) -> list[_RankedReason]:
    """List the pause, throttling, circuit breaker and limits that now block deliveries in one limit scope."""
    gate, scope_name, blockers = view.gate, names.gate(view.gate), []
    if view.paused:
        blockers.append(_pause_reason(tx, now, view, scope_name))
    if view.blocked_until_at is not None:
        limiter = scope_name if gate.kind is GateKind.DESTINATION else f"a receiver for {scope_name}"
        detail = f" ({view.blocked_why})" if view.blocked_why else ""
        text = f"{limiter} is rate limiting us until {format_time(view.blocked_until_at, now)}{detail}"
        reason = StateReason("blocked", text, view.blocked_at, view.blocked_until_at)
        blockers.append(_RankedReason(view.blocked_until_at, 3, reason))
    if view.breaker != Breaker.CLOSED.label:
        blockers.append(_breaker_reason(tx, now, view, scope_name))
    if view.next_token_at is not None and view.next_token_at > now:
        limit_text = f"{scope_name}'s rate limit of {view.rate}"
        if gate.kind is GateKind.ALL:
            limit_text = f"the global rate limit of {view.rate}"
        elif view.origin == gates.ADAPTIVE:
            limit_text = f"{scope_name}'s adaptive rate limit of {view.rate} (learned from 429 responses)"
        text = f"waiting for {limit_text}, next token {format_relative_time(view.next_token_at, now)}"
        blockers.append(_RankedReason(view.next_token_at, 6, StateReason("rate", text, None, view.next_token_at)))
    if view.full:
        (oldest_at,) = tx.rows(sql("why_places"), (int(gate.kind), gate.name, now))[0]
        since = "" if oldest_at is None else f", the oldest since {format_time(oldest_at, now)}"
        text = (
            f"waiting for the concurrency limit of {scope_name}: "
            f"{view.in_use} of {view.concurrency} attempts running{since}"
        )
        blockers.append(_RankedReason(now + _SOON_US, 7, StateReason("concurrency", text, oldest_at)))
    return blockers


def _pause_reason(tx: Tx, now: int, view: GateView, scope_name: str) -> _RankedReason:
    """Explain who paused a limit scope, why and until when. The end time and a rank order it among other reasons."""
    until = view.paused_until_at
    resume_text = "must be resumed manually" if until is None else f"resumes {format_time(until, now)}"
    rows = tx.rows(sql("why_pause"), (int(view.gate.kind), view.gate.name))
    if not rows:
        return _RankedReason(
            until or FOREVER, 1, StateReason("paused", f"{scope_name} paused; {resume_text}", None, until)
        )
    since, _, actor, pause_reason, stops_age = rows[0]
    expiry_note = "; deliveries do not expire while paused" if stops_age else ""
    text = (
        f"{scope_name} paused by {actor} since {format_time(since, now)} ({pause_reason}); {resume_text}{expiry_note}"
    )
    return _RankedReason(until or FOREVER, 1, StateReason("paused", text, since, until), bool(stops_age))


def _breaker_reason(tx: Tx, now: int, view: GateView, scope_name: str) -> _RankedReason:
    since, until = view.breaker_since_at, view.breaker_until_at or now
    open_reasons = [
        reason for _, _, event, reason in gates.history(tx, view.gate, 10) if event in ("opened", "reopened")
    ]
    detail = f" ({open_reasons[0]})" if open_reasons else ""
    since_text = "" if since is None else f" since {format_time(since, now)}"
    if view.breaker == Breaker.OPEN.label:
        trial_text = f"next trial delivery {format_time(until, now) if until > now else 'now'}"
        text = f"circuit breaker of {scope_name} open{since_text}{detail}; {trial_text}"
        return _RankedReason(max(until, now + _SOON_US), 4, StateReason("breaker_open", text, since, until))
    trial_text = (
        f"is running, with a result due by {format_time(until, now)}"
        if until > now
        else "was lost, so another will be sent"
    )
    text = f"circuit breaker of {scope_name} half-open{since_text}{detail}: a trial delivery {trial_text}"
    return _RankedReason(max(until, now + _SOON_US), 5, StateReason("breaker_half_open", text, since, until))


# --- waiting deliveries ------------------------------------------------------------------------------


def _waiting_reasons(tx: Tx, now: int, seq: int, view: DeliveryView, names: ScopeFormatter) -> list[StateReason]:
    """List the reasons that a delivery is waiting, starting with the one that lasts longest.

    Each ``_RankedReason`` has the time at which it ends and a rank, of which the lowest wins a tie. A warning is
    appended if the delivery will reach its deadline while it is still blocked.
    """
    blockers: list[_RankedReason] = []
    if (blocker := find_blocker(tx, seq)) is not None:
        blockers.append(_RankedReason(FOREVER, 1, StateReason(blocker.kind, describe_blocker(blocker, now)), True))
    elif view.deadline_at <= now:
        text = (
            f"reached max_age {format_time(view.deadline_at, now)}: "
            "a running worker will dead-letter it as age_exhausted"
        )
        blockers.append(_RankedReason(FOREVER, -1, StateReason("expired", text, view.deadline_at)))
    if view.hold == "operator":
        blockers.append(_RankedReason(FOREVER, 0, _hold_reason(tx, now, seq, BY_OPERATOR, "the hold is released")))
    disabled_reason = _disabled_reason(tx, now, view)
    if disabled_reason is not None:
        blockers.append(_RankedReason(FOREVER, 0, disabled_reason))
    secrets_reason = _expired_secrets_reason(tx, now, view)
    if secrets_reason is not None:
        blockers.append(_RankedReason(FOREVER, 1, secrets_reason))
    scopes = gates.gates_for_delivery(tx, now, view.handler, view.destination, view.tenant)
    for scope in scopes:
        blockers += _scope_reasons(tx, now, scope, names)
    no_worker_reason = _no_worker_reason(tx, now, view)
    if no_worker_reason is not None:
        blockers.append(_RankedReason(FOREVER, 2, no_worker_reason))
    if view.available_at > now:
        blockers.append(_RankedReason(view.available_at, 8, _next_attempt_reason(tx, now, seq, view)))
    elif not blockers:
        blockers.append(_RankedReason(now, 9, _queued_reason(tx, now, seq, view, names)))
    blockers.sort(key=lambda ranked: (-ranked.until, ranked.rank))
    reasons = [ranked.reason for ranked in blockers]
    if now < view.deadline_at <= blockers[0].until and not any(ranked.age_stops for ranked in blockers):
        text = (
            f"the delivery reaches max_age {format_time(view.deadline_at, now)} "
            "and is then dead-lettered as age_exhausted"
        )
        reasons.append(StateReason("age", text, None, view.deadline_at))
    return reasons


def _hold_reason(tx: Tx, now: int, seq: int, category: str, release_condition: str) -> StateReason:
    """Explain who put a delivery on hold, when and why, from the latest matching entry in its history."""
    hold_rows = [row for row in tx.rows(sql("transitions"), (seq,)) if row[2] == "held"]
    hold_rows = [row for row in hold_rows if row[5] == category] or hold_rows
    if not hold_rows:
        return StateReason("held", f"held by an operator; it will be sent once {release_condition}")
    since, actor, hold_reason = hold_rows[-1][1], hold_rows[-1][6], hold_rows[-1][7]
    actor_text = f" by {actor}" if actor else ""
    detail = f" ({hold_reason})" if hold_reason else ""
    return StateReason(
        "held",
        f"held{actor_text} since {format_time(since, now)}{detail}; it will be sent once {release_condition}",
        since,
    )


def _disabled_reason(tx: Tx, now: int, view: DeliveryView) -> StateReason | None:
    """Explain that a delivery waits because its destination is or was disabled, or return None."""
    rows = tx.rows(sql("why_destination"), (view.destination,)) if has_registered_destinations(view.handler) else []
    if not rows or rows[0][2]:
        if view.hold != "destination_disabled":
            return None
        return StateReason("disabled", "held because its destination was disabled; a running worker will release it")
    tenant, name, _, since, disabled_reason, probe_at, _ = rows[0]
    if REMOVED_SUFFIX in name:
        return StateReason("disabled", "its destination was removed; a running worker will cancel it", since)
    since_text = "" if since is None else f" since {format_time(since, now)}"
    detail = f" ({disabled_reason})" if disabled_reason else ""
    trial_text = "" if probe_at is None else f"; next trial delivery {format_time(probe_at, now)}"
    text = (
        f"destination {name} is disabled{since_text}{detail}{trial_text}; "
        f"enable it with redrive destination enable {name}"
    )
    text += f" --tenant {shlex.quote(tenant)}"
    return StateReason("disabled", text, since, probe_at, str(Gate(GateKind.DESTINATION, view.destination)))


def _expired_secrets_reason(tx: Tx, now: int, view: DeliveryView) -> StateReason | None:
    row = destinations.find(tx, view.destination) if has_registered_destinations(view.handler) else None
    if row is None or row.removed or (since := expired_at(row, now)) is None:
        return None
    text = (
        f"the last signing secret of destination {row.name} expired {format_time(since, now)}, so nothing can be sent"
    )
    scope = str(Gate(GateKind.DESTINATION, view.destination))
    return StateReason("secrets_expired", f"{text}; {rotation_hint(row.tenant, row.name)}", since, over=scope)


def _no_worker_reason(tx: Tx, now: int, view: DeliveryView) -> StateReason | None:
    live_workers = tx.rows(sql("figures_fleet"), (now - LIVE_US, MAX_WORKERS))
    if pool_text := describe_unserved_pool(tx, now, view):
        return StateReason("no_worker", pool_text, over=str(Gate(GateKind.HANDLER, view.handler)))
    if not live_workers:
        return StateReason("no_worker", "no worker is running; start one with redrive up", over=str(Gate(GateKind.ALL)))
    if any([view.handler, view.envelope_version] in json.loads(routes) for routes, _ in live_workers):
        return None
    route_text = f"handler {view.handler} with envelope version {view.envelope_version}"
    scope = str(Gate(GateKind.HANDLER, view.handler))
    return StateReason("no_worker", f"no running worker executes {route_text}; start one that does", over=scope)


def _next_attempt_reason(tx: Tx, now: int, seq: int, view: DeliveryView) -> StateReason:
    attempts = [attempt for attempt in timeline.load_attempts(tx, seq) if attempt.generation == view.generation]
    attempt_text = f"attempt {view.attempt + 1} of {view.max_attempts}"
    if view.deferrals:
        times = "once" if view.deferrals == 1 else f"{view.deferrals} times"
        text = (
            f"next attempt {format_time(view.available_at, now)} ({attempt_text}, "
            f"deferred {times} without using an attempt, "
            f"{view.last_category})"
        )
        return StateReason("put_off", text, None, view.available_at)
    if not attempts:
        text = f"scheduled for {format_time(view.available_at, now)} ({attempt_text})"
        return StateReason("not_due", text, None, view.available_at)
    last_attempt = attempts[-1]
    spec = tx.rows(sql("policy_find"), (int(view.policy_version),))
    jitter_text = f"{Policy.from_spec(spec[0][0]).jitter.value} jitter, " if spec else ""
    jitter_text = "" if jitter_text.startswith("none") else jitter_text
    if last_attempt.next_at != view.available_at:
        jitter_text = "rescheduled, "
    status = "" if last_attempt.status is None else f" {last_attempt.status}"
    retry_after_text = (
        "" if last_attempt.retry_after_us is None else f", Retry-After {format_span(last_attempt.retry_after_us)}"
    )
    text = (
        f"next attempt {format_time(view.available_at, now)} ({attempt_text}, "
        f"{jitter_text}{last_attempt.category}{status}{retry_after_text})"
    )
    if last_attempt.category == Category.CREDENTIAL_REFUSED:
        text += f"; {describe_rejected_credential(tx, view.destination)}"
    return StateReason("retry", text, last_attempt.ended_at, view.available_at)


def _queued_reason(tx: Tx, now: int, seq: int, view: DeliveryView, names: ScopeFormatter) -> StateReason:
    """Explain that a due delivery is waiting its turn, with its queue position and the competing tenants."""
    handler_id, queue_id, tenant_id, queue_stage = tx.rows(sql("why_state"), (seq,))[0]
    since = f"due since {format_time(view.available_at, now)}"
    if queue_stage == QueueStage.SOLO:
        text = f"{since}; a worker was lost while running it, so it is queued to run in an isolated process"
        return StateReason("solo", text, view.available_at)
    lane = Lane[view.lane.upper()]
    params = (handler_id, int(lane), tenant_id, queue_id, view.priority, view.available_at, seq, now, _MAX_AHEAD + 1)
    ahead_count = tx.rows(sql("why_ahead"), params)[0][0]
    due_tenants = [
        row for row in tx.rows(sql("figures_shares"), (handler_id, int(lane), _MAX_TENANTS)) if row[2] <= now
    ]
    destination_text = f" for {names.destination(view.destination)}" if view.destination else ""
    if ahead_count:
        count_text = (
            f"{min(ahead_count, _MAX_AHEAD):,}{'+' if ahead_count > _MAX_AHEAD else ''} "
            f"other{'' if ahead_count == 1 else 's'}"
        )
        text = f"{since} and queued behind {count_text} of tenant {view.tenant}{destination_text}"
    else:
        text = f"{since} and first in the queue of tenant {view.tenant}{destination_text}"
    other_tenants = len(due_tenants) - 1
    if other_tenants > 0:
        count_text = (
            f"{other_tenants:,}{'+' if len(due_tenants) >= _MAX_TENANTS else ''} "
            f"other tenant{'' if other_tenants == 1 else 's'}"
        )
        text += f", sharing workers with {count_text}"
    running, *_ = tx.rows(sql("leases"), (now,))[0]
    slots = sum(row[1] for row in tx.rows(sql("figures_fleet"), (now - LIVE_US, MAX_WORKERS)))
    separate_slots = sum(webhook_slots(tx, now)) if view.handler == WEBHOOK else 0
    if separate_slots:
        if running >= separate_slots * 3 // 4:  # the rest is reserved for destinations with no request in flight
            text += f"; {running:,} attempts are running, and workers have {separate_slots:,} webhook slots"
    elif slots and running >= slots:
        text += f"; all {slots:,} slots are busy"
    return StateReason("in_line", text, view.available_at)


# --- running and finished deliveries -----------------------------------------------------------------


def _running_reason(view: DeliveryView, now: int) -> StateReason:
    since, expires_at = view.started_at or now, view.lease_expires_at or now
    worker, attempt_text = view.worker or "a worker", f"attempt {view.attempt} of {view.max_attempts}"
    if expires_at <= now:
        text = (
            f"its worker {worker} was lost: the lease of {attempt_text} expired {format_time(expires_at, now)}; "
            "a running worker will recover it"
        )
        return StateReason("lost", text, since, expires_at)
    cancel_note = "; it will be cancelled unless this attempt succeeds" if view.cancel_requested else ""
    text = (
        f"running on {worker} since {format_time(since, now)} ({attempt_text}); "
        f"its lease expires {format_time(expires_at, now)}{cancel_note}"
    )
    return StateReason("running", text, since, expires_at)


def describe_planned_replay(tx: Tx, now: int, seq: int) -> str:
    """Describe the replay, if any, that includes a dead delivery."""
    for replay_id, state, halt_reason in tx.rows(sql("redrive_has"), (seq, now)):
        if state == ReplayState.HALTED:
            return f"replay {replay_id} is halted: {halt_reason}; resume the replay to send this delivery"
        state_text = "is running" if state == ReplayState.RELEASING else "has not been started"
        return f"included in replay {replay_id}, which {state_text}"
    return "no replay is planned"


def parse(text: str) -> bytes | None:
    """Decode a ``dlv_...`` ID. Return None if the text does not have that prefix."""
    return from_text("dlv", text.strip()) if text.strip().lower().startswith("dlv_") else None

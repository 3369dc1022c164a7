"""Reasons that a delivery is not being attempted, most important first."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from redrive.domain.delivery import Disposition, Lane, QueueStage, ReasonCode
from redrive.domain.handlers import WEBHOOK
from redrive.domain.identity import from_text
from redrive.domain.limits import FOREVER, Breaker, Gate, GateKind
from redrive.domain.outcome import Category
from redrive.domain.policy import ResolvedPolicy
from redrive.domain.release import ReplayState
from redrive.health.blockers.causes import Cause, CauseFinder, limit_scope_of
from redrive.health.blockers.halted_replays import find_stall
from redrive.health.blockers.records import BlockerCode, BlockerSeverity
from redrive.health.blockers.wording import format_time
from redrive.health.ordering import describe_blocker, find_blocker
from redrive.ledger.limits.credentials import describe_rejected_credential
from redrive.ledger.limits.inheritance import inherited_key
from redrive.ledger.limits.limit_scopes import LimitView, scopes_for_delivery
from redrive.ledger.limits.scope_names import ScopeFormatter
from redrive.ledger.queries import timeline
from redrive.ledger.queries.own_reasons import readable_reason
from redrive.ledger.records import DeliveryView, Record, format_span
from redrive.ledger.statements import sql
from redrive.ledger.stats import backlog
from redrive.ledger.stats.load import webhook_slots
from redrive.ledger.tables.history import BY_OPERATOR
from redrive.ledger.tables.pools import pool_of
from redrive.ledger.tables.replay_plans import get_replay
from redrive.ledger.tables.workers import live_workers
from redrive.ledger.tx import Tx

_MAX_AHEAD: Final = 1_000
_MAX_TENANTS: Final = 200
_SOON_US: Final = 1
"""Offset in microseconds that ranks a cause that can end at any moment after those with a known end time."""
_RANKS: Final = {
    BlockerCode.DISABLED: 0,
    BlockerCode.PAUSED: 1,
    BlockerCode.SECRETS_EXPIRED: 1,
    BlockerCode.THROTTLED: 3,
    BlockerCode.BREAKER_OPEN: 4,
    BlockerCode.RATE: 6,
    BlockerCode.CONCURRENCY: 7,
}
"""The order of causes that end at the same time. The others have rank 2."""
_SELF_ENDING: Final = (BlockerCode.THROTTLED, BlockerCode.BREAKER_OPEN, BlockerCode.RATE, BlockerCode.CONCURRENCY)
_DELAYS: Final = (BlockerCode.HANGING, BlockerCode.NOT_STARTING)
"""The causes that explain why a queue does not move, and so follow the delivery's place in that queue."""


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


def explain_delivery(
    tx: Tx, now: int, seq: int, names: ScopeFormatter, *, is_confined: bool = False
) -> tuple[DeliveryView, list[StateReason]]:
    """Return a delivery and, unless it has finished, at least one reason for its current state.

    With ``is_confined``, quote no reason that was written for an action on several tenants.
    """
    view = timeline.load_delivery(tx, seq)
    if view.disposition == Disposition.WAITING.label:
        return view, _waiting_reasons(tx, now, seq, view, names, is_confined=is_confined)
    if view.disposition == Disposition.LEASED.label:
        return view, [_running_reason(view, now), *_hang_reasons(tx, now, seq, view)]
    return view, []


def explain_scope(tx: Tx, now: int, view: LimitView) -> list[StateReason]:
    """Return the reasons that a limit scope is blocked, or an empty list if attempts can start."""
    finder = CauseFinder(tx, now)
    finder.limits[view.gate] = view
    return [_rank_cause(finder, cause, now, "").reason for cause in finder.of_scope(view, None)]


def _rank_cause(finder: CauseFinder, cause: Cause, now: int, handler: str) -> _RankedReason:
    """Express one of the health model's causes as a reason of a delivery of ``handler``."""
    scope = Gate(GateKind.HANDLER, handler) if cause.scope.kind == "pool" else limit_scope_of(cause.scope)
    scope = cause.limits.gate if cause.limits else scope
    code, words, until, age_stops = cause.code.reason_code, cause.describe(), FOREVER, cause.stops_age
    if cause.code is BlockerCode.BREAKER_OPEN and finder.limits[scope].breaker != Breaker.OPEN.label:
        code = "breaker_half_open"
    if cause.code is BlockerCode.PAUSED:
        until, age_stops = cause.until_at or FOREVER, scope in finder.pauses and finder.pauses[scope].age == "stop"
    elif cause.code in _SELF_ENDING:
        until = max(cause.until_at or 0, now + _SOON_US)
    since_at = None if code in ("rate", "no_worker") else cause.since_at
    if cause.code is BlockerCode.CONCURRENCY:
        since_at = finder.wording.oldest_start(inherited_key(scope) if cause.is_inherited_limit else scope)
    text = words.summary if cause.code in _SELF_ENDING else str(words)
    reason = StateReason(code, text, since_at, cause.until_at, None if cause.code in _DELAYS else str(scope))
    return _RankedReason(until, _RANKS.get(cause.code, 2), reason, age_stops)


# --- waiting deliveries ------------------------------------------------------------------------------


def _waiting_reasons(
    tx: Tx, now: int, seq: int, view: DeliveryView, names: ScopeFormatter, *, is_confined: bool
) -> list[StateReason]:
    """List the reasons that a delivery is waiting, starting with the one that lasts longest.

    Each ``_RankedReason`` has the time at which it ends and a rank, of which the lowest wins a tie. A warning is
    appended if the delivery will reach its deadline while it is still blocked.
    """
    blockers: list[_RankedReason] = []
    if (blocker := find_blocker(tx, seq)) is not None:
        blockers.append(_RankedReason(FOREVER, 1, StateReason(blocker.kind, describe_blocker(blocker, now)), True))
    if view.hold == "operator":
        hold = _hold_reason(tx, now, seq, view.tenant if is_confined else None)
        blockers.append(_RankedReason(FOREVER, 0, hold, True))
    finder = CauseFinder(tx, now, view.tenant, is_confined=is_confined)
    causes = {
        cause: _rank_cause(finder, cause, now, view.handler)
        for _, cause in finder.examine(backlog.load_deliveries(tx, now, [seq]))
        if cause.code is not BlockerCode.HELD and not (cause.code in _DELAYS and cause.severity is BlockerSeverity.INFO)
    }
    blockers += [ranked for cause, ranked in causes.items() if cause.code not in _DELAYS]
    if view.deadline_at <= now and not any(ranked.age_stops for ranked in blockers):
        text = (
            f"reached max_age {format_time(view.deadline_at, now)}: "
            "a running worker will dead-letter it as age_exhausted"
        )
        blockers.append(_RankedReason(FOREVER, -1, StateReason("expired", text, view.deadline_at)))
    if view.hold == "destination_disabled" and all(cause.code is not BlockerCode.DISABLED for cause in causes):
        text = "held because its destination was disabled; a running worker will release it"
        blockers.append(_RankedReason(FOREVER, 0, StateReason("disabled", text)))
    if view.available_at > now:
        blockers.append(_RankedReason(view.available_at, 8, _next_attempt_reason(tx, now, seq, view)))
    elif not blockers:
        blockers.append(_RankedReason(now, 9, _queued_reason(tx, now, seq, view, names)))
    blockers.sort(key=lambda ranked: (-ranked.until, ranked.rank))
    reasons = [ranked.reason for ranked in blockers]
    reasons += [ranked.reason for cause, ranked in causes.items() if cause.code in _DELAYS]
    if now < view.deadline_at <= blockers[0].until and not any(ranked.age_stops for ranked in blockers):
        text = (
            f"the delivery reaches max_age {format_time(view.deadline_at, now)} "
            "and is then dead-lettered as age_exhausted"
        )
        reasons.append(StateReason("age", text, None, view.deadline_at))
    return reasons


def _hold_reason(tx: Tx, now: int, seq: int, confined_to: str | None) -> StateReason:
    """Explain who put a delivery on hold, when and why, from the latest matching entry in its history."""
    hold_rows = [row for row in tx.rows(sql("transitions"), (seq,)) if row[2] == "held"]
    hold_rows = [row for row in hold_rows if row[5] == BY_OPERATOR] or hold_rows
    if not hold_rows:
        return StateReason("held", "held by an operator; it will be sent once the hold is released")
    since, actor, hold_reason = hold_rows[-1][1], hold_rows[-1][6], hold_rows[-1][7]
    if confined_to is not None:
        hold_reason = readable_reason(tx, confined_to, actor, hold_reason)
    actor_text = f" by {actor}" if actor else ""
    detail = f" ({hold_reason})" if hold_reason else ""
    return StateReason(
        "held",
        f"held{actor_text} since {format_time(since, now)}{detail}; it will be sent once the hold is released",
        since,
    )


def _postponement_text(tx: Tx, seq: int, due_at: int) -> str:
    """Return a clause that explains a due time that was set because of other deliveries' failures, if it was."""
    for *_, reason, amount, code in tx.rows(sql("transitions"), (seq,)):
        if amount == due_at and code in (ReasonCode.TYPE_FAILING, ReasonCode.SLOWED):
            return f"; postponed because {reason}"
    return ""


def _next_attempt_reason(tx: Tx, now: int, seq: int, view: DeliveryView) -> StateReason:
    attempts = [attempt for attempt in timeline.load_attempts(tx, seq) if attempt.generation == view.generation]
    attempt_text = f"attempt {view.attempt + 1} of {view.max_attempts}"
    postponement = _postponement_text(tx, seq, view.available_at)
    if view.deferrals:
        times = "once" if view.deferrals == 1 else f"{view.deferrals} times"
        text = (
            f"next attempt {format_time(view.available_at, now)} ({attempt_text}, "
            f"deferred {times} without using an attempt, "
            f"{view.last_category})"
        )
        return StateReason("put_off", text + postponement, None, view.available_at)
    if not attempts:
        text = f"scheduled for {format_time(view.available_at, now)} ({attempt_text})"
        return StateReason("not_due", text + postponement, None, view.available_at)
    last_attempt = attempts[-1]
    spec = tx.rows(sql("policy_find"), (int(view.policy_version),))
    jitter_text = f"{ResolvedPolicy.from_spec(spec[0][0]).jitter.value} jitter, " if spec else ""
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
    return StateReason("retry", text + postponement, last_attempt.ended_at, view.available_at)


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
    due_tenants = [row for row in tx.rows(sql("stats_shares"), (handler_id, int(lane), _MAX_TENANTS)) if row[2] <= now]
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
    slots = sum(worker.slots for worker in live_workers(tx, now))
    separate_slots = sum(webhook_slots(tx, now)) if view.handler == WEBHOOK else 0
    if separate_slots:
        if running >= separate_slots * 3 // 4:  # the rest is reserved for destinations with no request in flight
            text += f"; {running:,} attempts are running, and workers have {separate_slots:,} webhook slots"
    elif slots and running >= slots:
        text += f"; all {slots:,} slots are busy"
    return StateReason("in_line", "; ".join([text, *_limit_texts(tx, now, seq, view, names)]), view.available_at)


def _limit_texts(tx: Tx, now: int, seq: int, view: DeliveryView, names: ScopeFormatter) -> Iterator[str]:
    """Name the limits that pace a queue. With short attempts, even a busy limit often has a free token or place."""
    for limits in scopes_for_delivery(tx, now, view.handler, view.destination, view.tenant, pool_of(tx, seq)):
        amounts = {"rate": limits.rate, "concurrency": f"{limits.concurrency} at once" if limits.concurrency else None}
        for name, amount in amounts.items():
            if amount is not None:
                source = f" (inherited from {limits.gate.template})" if name in limits.inherited else ""
                yield f"{names.gate(limits.gate)} is limited to {amount}{source}"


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


def _hang_reasons(tx: Tx, now: int, seq: int, view: DeliveryView) -> list[StateReason]:
    finder = CauseFinder(tx, now, view.tenant)
    causes = [finder.of_hang(hang) for hang in finder.hangs.values() if seq in hang.seqs]
    return [_rank_cause(finder, cause, now, view.handler).reason for cause in causes]


def explain_stopped_sequence(tx: Tx, seq: int) -> list[StateReason]:
    """Return a reason that names the sequence which a dead letter stops, if it stops one."""
    return [
        StateReason("sequence", f"it stops sequence {queue.name!r}, with {queue.behind} waiting behind it")
        for queue in backlog.queues_behind(tx, [seq])
    ]


def describe_planned_replay(tx: Tx, now: int, seq: int) -> str:
    """Describe the replay, if any, that includes a dead delivery."""
    for replay_id, state, halt_reason in tx.rows(sql("replay_has"), (seq, now)):
        if state == ReplayState.HALTED:
            return f"replay {replay_id} is halted: {halt_reason}; resume the replay to send this delivery"
        if state != ReplayState.RELEASING:
            return f"included in replay {replay_id}, which has not been started"
        # The stall's own wording can name another tenant's delivery.
        is_stalled = find_stall(tx, now, get_replay(tx, replay_id), CauseFinder(tx, now)) is not None
        stall_text = f", but releases nothing: redrive show {replay_id}" if is_stalled else ""
        return f"included in replay {replay_id}, which is running{stall_text}"
    return "no replay is planned"


def parse(text: str) -> bytes | None:
    """Decode a ``dlv_...`` ID. Return None if the text does not have that prefix."""
    return from_text("dlv", text.strip()) if text.strip().lower().startswith("dlv_") else None

"""Scheduling an endpoint's whole backlog, oldest first, before the endpoint is enabled."""

import json
from collections import Counter
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final

from redrive.domain.delivery import Disposition, HoldReason, ReasonCode
from redrive.domain.limits import Breaker, Gate, GateKind
from redrive.domain.units import HOUR
from redrive.endpoints import redelivery
from redrive.endpoints.missed_events import FailedEvent, MissedEvents, find_missed
from redrive.endpoints.obstacles import find_blocked, find_wait
from redrive.endpoints.records import ResumeResult, SendObstacle
from redrive.endpoints.store import StoredEndpoint, check_may_enable, find_endpoint, flow_of
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.deadlines import ensure_deadlines
from redrive.ledger.lifecycle.holds import hold_for_destination
from redrive.ledger.lifecycle.reschedule import reschedule
from redrive.ledger.limits import limit_scopes
from redrive.ledger.statements import sql
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.replay_plans import dead_letter_states
from redrive.ledger.tx import Tx
from redrive.operations.dead_letters.service import DISCARDED, close_dead_letters
from redrive.operations.replays.renewals import automatic_caller

_BATCH_SIZE: Final = 500
_GRACE_US: Final = HOUR
"""Minimum time from a resumed event's due time to its expiry."""
_RESUMED: Final = "resumed through the endpoints API"
_CHANGED: Final = "the endpoint's URL or headers have changed"


def schedule_backlog(ledger: Ledger, endpoint: StoredEndpoint, interval_ns: int, actor: str) -> ResumeResult:
    """Requeue an endpoint's missed events, and make them and its waiting events due ``interval_ns`` apart.

    The events of a disabled endpoint stay held. Every call assigns all due times anew, so the order and pace also
    hold when an interrupted call is repeated much later.
    """
    called_at, caller = ledger.estimate(), automatic_caller()

    def select(tx: Tx) -> tuple[MissedEvents, list[int], int]:
        missed = find_missed(tx, called_at, [find_endpoint(tx, endpoint.row.tenant, endpoint.id)])[endpoint.id]
        waiting, held_count = _find_waiting(tx, called_at, endpoint)
        return missed, sorted([*(event.seq for event in missed.resumable), *waiting]), held_count

    missed, seqs, held_count = ledger.read_sync(select)
    blockers = {event.seq: event for event in missed.resumable if event.stops_sequence}

    def schedule(tx: Tx, now: int, slots: Mapping[int, int]) -> tuple[int, int, int]:
        current = find_endpoint(tx, endpoint.row.tenant, endpoint.id, lock=True)
        check_may_enable(current, actor)
        replayed = redelivery.requeue_failed(tx, now, slots, caller)
        _discard_obsolete(
            tx, now, current, [blockers[seq] for seq in slots.keys() - replayed if seq in blockers], actor
        )
        waiting = [
            state
            for state in redelivery.read_states(tx, slots)
            if state.disposition == Disposition.WAITING and state.hold != HoldReason.OPERATOR
        ]
        if not current.row.enabled:
            requeued = [(state.seq, state.generation, state.fence) for state in waiting if state.seq in replayed]
            hold_for_destination(tx, now, requeued, actor, _RESUMED)
        scheduled = {state.seq for state in waiting}
        _move_to_slots(tx, now, {seq: slots[seq] for seq in scheduled}, actor, _RESUMED)
        redelivery.allow_attempt_now(tx, now, current)
        counts = {"replayed": len(replayed), "rescheduled": len(scheduled - replayed)}
        append_audit(tx, now, actor, "endpoint.resume", current.id, None, None, json.dumps(counts))
        blocked = find_blocked(tx, scheduled)
        return len(replayed - blocked), len(scheduled - replayed - blocked), len(blocked)

    if endpoint.row.enabled and len(seqs) > _BATCH_SIZE:
        redelivery.reserve_positions(ledger, [event.seq for event in missed.resumable if event.sequence_id is not None])
    batches = redelivery.paced_batches(seqs, called_at, interval_ns, _BATCH_SIZE)
    counts = [ledger.transact_sync(partial(schedule, slots=slots), "operator") for slots in batches]
    replayed, rescheduled, blocked_count = map(sum, zip(*counts, strict=True))
    left_out = missed.left_out + Counter({SendObstacle.HELD: held_count, SendObstacle.BLOCKED: blocked_count})
    return ResumeResult(
        replayed=replayed,
        rescheduled=rescheduled,
        superseded=missed.superseded,
        left_out={obstacle.value: count for obstacle, count in left_out.items()},
        wait=ledger.read_sync(lambda tx: find_wait(tx, ledger.estimate(), endpoint.row.tenant, endpoint.id)),
    )


def order_before_release(tx: Tx, now: int, endpoint: StoredEndpoint, interval_ns: int, actor: str) -> None:
    """Make a locked endpoint's waiting events due oldest first, if its circuit breaker or a Retry-After stops them.

    Call this before lifting those. Otherwise the untried events would overtake older ones that await a retry.
    """
    scope = limit_scopes.find(tx, now, Gate(GateKind.DESTINATION, endpoint.id))
    if scope is None or (scope.breaker == Breaker.CLOSED.label and scope.blocked_until_at is None):
        return
    seqs = sorted(_find_waiting(tx, now, endpoint)[0])[: redelivery.MAX_RECOVERED]
    scheduled = [state.seq for state in redelivery.lock_states(tx, seqs) if state.is_scheduled]
    (slots,) = redelivery.paced_batches(scheduled, now, interval_ns, redelivery.MAX_RECOVERED)
    _move_to_slots(tx, now, slots, actor, _CHANGED)


def _find_waiting(tx: Tx, now: int, endpoint: StoredEndpoint) -> tuple[list[int], int]:
    """Return the seqs of the waiting events that a customer may reschedule, and the number that staff hold."""
    rows = tx.rows(sql("endpoint_waiting_events"), (*flow_of(endpoint.row.tenant, endpoint.id), now))
    seqs = [seq for seq, hold in rows if hold != HoldReason.OPERATOR]
    return seqs, len(rows) - len(seqs)


def _move_to_slots(tx: Tx, now: int, slots: Mapping[int, int], actor: str, reason: str) -> None:
    """Give locked deliveries new due times, before which they cannot expire."""
    due_times = {seq: max(now, slot) for seq, slot in slots.items()}
    ensure_deadlines(tx, now, {seq: due_at + _GRACE_US for seq, due_at in due_times.items()})
    reschedule(tx, now, due_times, actor=actor, reason=reason, code=ReasonCode.RECOVERED)


def is_resuming(tx: Tx, now: int, endpoint_id: str, disabled_at: int) -> bool:
    """Return whether a call that will enable a disabled endpoint may still be scheduling its backlog."""
    return bool(tx.rows(sql("audit_newest"), (endpoint_id, "endpoint.resume", max(disabled_at, now - _GRACE_US))))


def _discard_obsolete(tx: Tx, now: int, endpoint: StoredEndpoint, blockers: Sequence[FailedEvent], actor: str) -> None:
    """Free the sequences that are stopped by an event that has arrived after all, or that the customer unsubscribed."""
    if not blockers:
        return
    statuses = dead_letter_states(tx, [event.dead_letter for event in blockers])
    arrived = [status.letter for status in statuses if status.succeeded_late]
    unsubscribed = [event.dead_letter for event in blockers if not endpoint.subscribes_to(event.event_type)]
    for numbers, reason in ((arrived, "succeeded late"), (unsubscribed, "unsubscribed")):
        close_dead_letters(tx, numbers, (DISCARDED, now, None, str(actor), reason))

"""Changes to an endpoint's deliveries: resending, recovering, cancelling and erasing.

These use the same transitions as an operator's retry, replay and resend. The customer owns the receiver and a rate
limit bounds the calls, so they need no plan or approval. Only jobs and hooks have a limit on the number of replays.
"""

import json
import logging
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from functools import cache, partial
from typing import Final, NamedTuple

from redrive.domain.delivery import Disposition, HoldReason, ReasonCode
from redrive.domain.identity import from_text, to_text
from redrive.domain.ordering import BLOCKED_OFFSET_US
from redrive.domain.recovery import DEFAULT_REPLAY_ATTEMPTS, MAX_GENERATIONS
from redrive.endpoints.obstacles import find_blocked, find_staff_claims, find_stopped, find_wait
from redrive.endpoints.records import RecoveryResult, SendObstacle
from redrive.endpoints.store import StoredEndpoint, find_endpoint, list_endpoints
from redrive.errors import Conflict, NotFound
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle import event_copies, reservations
from redrive.ledger.lifecycle.dead_letters import requeue
from redrive.ledger.lifecycle.eligibility import skip_reasons
from redrive.ledger.lifecycle.reschedule import reschedule
from redrive.ledger.lifecycle.successor import precede_newer
from redrive.ledger.lifecycle.transitions import erase_excerpts, record_transitions
from redrive.ledger.queries import timeline
from redrive.ledger.records import DeliveryView
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables import resends
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.replay_plans import dead_letter_states
from redrive.ledger.tables.resends import ResendCause, ResendItem
from redrive.ledger.tx import Row, Tx, int_array
from redrive.operations.dead_letters.service import DISCARDED, close_dead_letters
from redrive.operations.replays.renewals import REMEDY, automatic_caller, check_renewable, find_exhausted
from redrive.webhooks.removal import cancel_deliveries
lazy from redrive.ledger.queries.filters import keys_between
lazy from redrive.ledger.queries.schema import delivery

MAX_RECOVERED: Final = 10_000
"""Maximum number of deliveries that one call of ``recover`` schedules."""
_BATCH_SIZE: Final = 500
_RESERVE_SIZE: Final = 2000
_RESENT: Final = "resent through the endpoints API"
_UNSUBSCRIBED: Final = "unsubscribed"
_RECOVERED: Final = "recovered through the endpoints API"
_END_OF_TIME: Final = 2**63 - 1
_REFUSALS: Final = {
    SendObstacle.HELD: "the event is on hold, and only our staff can release it; contact support",
    SendObstacle.CORRECTED: "our staff have replaced the event with a correction; resend the correction instead",
    SendObstacle.CLOSED: "the event is too old or was closed by our staff; contact support if you need its data",
}
_log = logging.getLogger("redrive.endpoints")


class DeliveryState(NamedTuple):
    """A row of the ``endpoint_delivery_states`` statement."""

    seq: int
    disposition: int
    hold: int
    generation: int
    fence: int
    due_at: int
    deadline_at: int
    open_dead_letter: int | None

    @property
    def is_scheduled(self) -> bool:
        """Whether it is waiting for an attempt or its turn, and not held."""
        return self.disposition == Disposition.WAITING and self.hold in (HoldReason.NONE, HoldReason.BLOCKED)


class RecoveryCandidate(NamedTuple):
    """A row of the ``endpoint_recoverable`` statement."""

    seq: int
    event_type: str
    scheduled_at: int | None
    """The due time that an earlier recovery gave it, if it has not been attempted since."""


def check_enabled(endpoint: StoredEndpoint) -> None:
    """Raise :class:`Conflict` if an endpoint is disabled."""
    if not endpoint.row.enabled:
        raise Conflict("the endpoint is disabled; resume it first", param="endpoint")


def check_subscribed(endpoint: StoredEndpoint, event_type: str) -> None:
    """Raise :class:`Conflict` unless an endpoint subscribes to the event type."""
    if not endpoint.receives(event_type):
        raise Conflict(f"the endpoint does not subscribe to {event_type}", param="event_type")


def read_states(tx: Tx, seqs: Iterable[int]) -> list[DeliveryState]:
    """Read deliveries in seq order."""
    return [DeliveryState._make(row) for row in tx.rows(sql("endpoint_delivery_states"), (int_array(tx, seqs),))]


def lock_states(tx: Tx, seqs: Collection[int]) -> list[DeliveryState]:
    """Lock deliveries in seq order, and then read them. Those that ledger retention has deleted are omitted."""
    prefer_index_scans(tx)
    tx.rows(sql("endpoint_lock_deliveries"), (int_array(tx, seqs),))
    return read_states(tx, seqs)


def _open_dead_letters(states: Iterable[DeliveryState]) -> list[int]:
    return [state.open_dead_letter for state in states if state.open_dead_letter is not None]


def reserve_positions(ledger: Ledger, seqs: Sequence[int]) -> None:
    """Keep newer events behind failed ones that take several transactions to requeue, even if the caller crashes."""

    def reserve(tx: Tx, now: int, batch: Sequence[int]) -> None:
        reservations.reserve(tx, now, _open_dead_letters(lock_states(tx, batch)))

    for first in range(0, len(seqs), _RESERVE_SIZE):
        ledger.transact_sync(partial(reserve, batch=seqs[first : first + _RESERVE_SIZE]), "operator")


def _skip_exhausted(tx: Tx, now: int, seqs: Collection[int], caller: str | None) -> set[int]:
    """Return the failed deliveries that the calling job or hook may not send again, and log their number."""
    if exhausted := find_exhausted(tx, now, seqs, caller):
        message = "%s did not send %d of an endpoint's deliveries, which already failed in %d replays; %s"
        _log.warning(message, caller, len(exhausted), MAX_GENERATIONS, REMEDY)
    return exhausted


def requeue_failed(tx: Tx, now: int, seqs: Collection[int], caller: str | None) -> set[int]:
    """Lock deliveries, requeue the failed ones that may be sent again, and return their seqs."""
    statuses = dead_letter_states(tx, _open_dead_letters(lock_states(tx, seqs)))
    skipped = skip_reasons(tx, now, statuses).keys() | _skip_exhausted(tx, now, [row.seq for row in statuses], caller)
    dead_letters = [status for status in statuses if status.seq not in skipped]
    requeue(tx, now, dead_letters, DEFAULT_REPLAY_ATTEMPTS, None)
    if skipped:
        reservations.release(tx, [status.letter for status in statuses if status.seq in skipped])
    return {status.seq for status in dead_letters}


def paced_batches(seqs: Sequence[int], first_at: int, interval_ns: int, size: int) -> Iterator[dict[int, int]]:
    """Yield at least one batch of deliveries, each with a due time ``interval_ns`` after the previous one's."""
    for first in range(0, len(seqs) or 1, size):
        yield {
            seq: first_at + index * interval_ns // 1000 for index, seq in enumerate(seqs[first : first + size], first)
        }


def allow_attempt_now(tx: Tx, now: int, endpoint: StoredEndpoint) -> None:
    """Let an open circuit breaker send its next trial request now, instead of after up to ten minutes."""
    tx.run(sql("breaker_end_cooldown"), (endpoint.id, now))


def _check_not_stopped(tx: Tx, now: int, seq: int, endpoint: StoredEndpoint) -> None:
    """Raise :class:`Conflict` if a delivery is on hold, in a halted replay, corrected or closed."""
    stopped = find_stopped(tx, now, [seq], endpoint.receives).get(seq)
    if stopped is not None and stopped.obstacle in _REFUSALS:
        raise Conflict(_REFUSALS[stopped.obstacle], param="delivery")


def resend(tx: Tx, now: int, seq: int, endpoint: StoredEndpoint, actor: str, caller: str | None) -> DeliveryView:
    """Send a delivery again, whatever its state. Return it, or its copy if it had already succeeded."""
    check_enabled(endpoint)
    states = lock_states(tx, [seq])
    view = timeline.load_delivery(tx, seq)
    check_subscribed(endpoint, view.event_type or "")
    original = ResendItem(view.event_id or "", endpoint.id, view.id)
    resends.lock_events(tx, [original.event])
    event = resends.find_event(tx, original)
    if event is None:
        raise Conflict("the event's payload has been erased", param="delivery")
    dead_letter = next(iter(dead_letter_states(tx, _open_dead_letters(states))), None)
    if view.disposition in (Disposition.DELIVERED.label, Disposition.NO_OP.label) or (
        dead_letter is not None and dead_letter.succeeded_late
    ):
        cause = ResendCause(None, str(actor), _RESENT, DEFAULT_REPLAY_ATTEMPTS)
        seq = event_copies.insert(tx, now, cause, event, endpoint.row, view.id)
        if dead_letter is not None and view.sequence is not None:  # otherwise it could block its own copy
            close_dead_letters(tx, [dead_letter.letter], (DISCARDED, now, None, str(actor), _RESENT))
        precede_newer(tx, now, [seq])
    elif dead_letter is not None:
        _check_not_stopped(tx, now, seq, endpoint)
        check_renewable(tx, now, seq, view.id, caller)
        requeue(tx, now, [dead_letter], DEFAULT_REPLAY_ATTEMPTS, None)
        reschedule(tx, now, {seq: now}, actor=actor, reason=_RESENT)
    elif view.is_delayed(now):
        raise Conflict("the event is scheduled for a later time, and cannot be sent early", param="delivery")
    elif view.disposition == Disposition.WAITING.label and view.hold is None:
        reschedule(tx, now, {seq: min(now, view.available_at)}, actor=actor, reason=_RESENT)
    elif view.disposition != Disposition.LEASED.label or view.cancel_requested:
        _check_not_stopped(tx, now, seq, endpoint)
        state = "is on hold" if view.hold else "was cancelled"
        state = "is waiting for an earlier delivery" if view.hold == "blocked" else state
        raise Conflict(f"the delivery {state}, and cannot be resent", param="delivery")
    allow_attempt_now(tx, now, endpoint)
    result = timeline.load_delivery(tx, seq)
    details = json.dumps({"delivery": view.id, "sent_as": result.id})
    append_audit(tx, now, actor, "endpoint.resend", endpoint.id, None, view.disposition, details)
    return result


def recover(
    ledger: Ledger, endpoint: StoredEndpoint, since: int, until: int | None, interval_ns: int, actor: str
) -> RecoveryResult:
    """Schedule an endpoint's failed and retrying deliveries, oldest first and ``interval_ns`` apart.

    They follow those that an earlier call has scheduled, so repeated calls do not raise the pace. Each batch commits
    with its audit entry. If the call is interrupted, repeat it to schedule the rest.
    """
    called_at, caller = ledger.estimate(), automatic_caller()
    is_subscribed = cache(endpoint.receives)

    def select(tx: Tx) -> tuple[list[int], int]:
        """Return the oldest deliveries to recover, with one extra if there are more, and the first free due time."""
        seqs, free_at = list[int](), called_at
        for candidate in _recovery_candidates(tx, endpoint.id, since, until, called_at, caller):
            if candidate.scheduled_at is not None:
                free_at = max(free_at, candidate.scheduled_at + interval_ns // 1000)
            elif is_subscribed(candidate.event_type):
                seqs.append(candidate.seq)
                if len(seqs) > MAX_RECOVERED:
                    break
        return seqs, free_at

    def schedule(tx: Tx, now: int, slots: Mapping[int, int]) -> tuple[set[int], set[int]]:
        """Return the pending deliveries and the failed ones that will now be sent."""
        check_enabled(find_endpoint(tx, endpoint.row.tenant, endpoint.id, lock=True))
        replayed = requeue_failed(tx, now, slots, caller)
        due_times = {
            state.seq: due_at
            for state in read_states(tx, slots)
            if state.is_scheduled
            and (due_at := max(now, slots[state.seq]))
            < (state.deadline_at % BLOCKED_OFFSET_US if state.seq in replayed else state.due_at)
        }
        reschedule(tx, now, due_times, actor=actor, reason=_RECOVERED, code=ReasonCode.RECOVERED)
        allow_attempt_now(tx, now, endpoint)
        counts = {"retried": len(due_times.keys() - replayed), "replayed": len(replayed)}
        period = {"since": since} if until is None else {"since": since, "until": until}
        details = json.dumps({**counts, "selection": period})
        append_audit(tx, now, actor, "endpoint.recover", endpoint.id, None, None, details)
        blocked = find_blocked(tx, due_times.keys() | replayed)
        return due_times.keys() - replayed - blocked, replayed - blocked

    selected, first_at = ledger.read_sync(select)
    if len(selected) > _BATCH_SIZE:
        reserve_positions(ledger, selected[:MAX_RECOVERED])
    batches = paced_batches(selected[:MAX_RECOVERED], first_at, interval_ns, _BATCH_SIZE)
    results = [ledger.transact_sync(partial(schedule, slots=slots), "operator") for slots in batches]
    retried = {seq for seqs, _ in results for seq in seqs}
    replayed = {seq for _, seqs in results for seq in seqs}

    def report(tx: Tx) -> RecoveryResult:
        now = ledger.estimate()
        left_out = _count_left_out(tx, now, endpoint, since, until, retried | replayed)
        wait = find_wait(tx, now, endpoint.row.tenant, endpoint.id)
        return RecoveryResult(len(retried), len(replayed), len(selected) > MAX_RECOVERED, left_out, wait)

    return ledger.read_sync(report)


def _count_left_out(
    tx: Tx, now: int, endpoint: StoredEndpoint, since: int, until: int | None, sent: set[int]
) -> dict[str, int]:
    """Count a period's failed and pending deliveries, except those in ``sent``, by their obstacle."""
    params = (endpoint.id, *_period(tx, since, until), now, MAX_RECOVERED)
    rows = [row for row in tx.rows(sql("endpoint_undelivered"), params) if row[0] not in sent]
    waiting = [seq for seq, is_waiting in rows if is_waiting]
    obstacles = dict.fromkeys(waiting, SendObstacle.QUEUED)
    obstacles |= dict.fromkeys(find_blocked(tx, waiting), SendObstacle.BLOCKED)
    stopped = find_stopped(tx, now, [seq for seq, _ in rows], cache(endpoint.receives))
    obstacles |= {seq: delivery.obstacle for seq, delivery in stopped.items()}
    return dict(Counter(obstacle.value for obstacle in obstacles.values()))


def _period(tx: Tx, since: int, until: int | None) -> tuple[int, int, int]:
    """Return the seq after which a period's deliveries begin, and the period's start and end."""
    prefer_index_scans(tx)
    first_seq, _ = keys_between(tx, delivery.c.seq, delivery.c.first_queued_at, since, None)
    return (first_seq or 0) - 1, since, _END_OF_TIME if until is None else until


def _recovery_candidates(
    tx: Tx, endpoint_id: str, since: int, until: int | None, now: int, caller: str | None
) -> Iterator[RecoveryCandidate]:
    """Yield an endpoint's open dead letters and future retries that were published in a time range, oldest first."""
    after, start, end = _period(tx, since, until)
    criteria = (start, end, now, ReasonCode.RECOVERED.value, 4 * _BATCH_SIZE)
    while rows := tx.rows(sql("endpoint_recoverable"), (endpoint_id, after, *criteria)):
        # Without this, exhausted or held deliveries could fill every call, which would never reach the others.
        seqs = [row[0] for row in rows]
        skipped = _skip_exhausted(tx, now, seqs, caller) | find_staff_claims(tx, now, seqs).keys()
        yield from (RecoveryCandidate._make(row) for row in rows if row[0] not in skipped)
        after = rows[-1][0]


def cancel_unsubscribed(ledger: Ledger, endpoint: StoredEndpoint, actor: str) -> None:
    """Cancel the pending deliveries of event types that an endpoint no longer subscribes to."""
    after = 0

    def read_batch(tx: Tx) -> list[Row]:
        prefer_index_scans(tx, sort=False)
        return tx.rows(sql("endpoint_unfinished"), (endpoint.id, after, _BATCH_SIZE))

    def cancel(tx: Tx, now: int, deliveries: Sequence[Row]) -> None:
        tx.rows(sql("destination_lock"), (endpoint.id,))
        for current in list_endpoints(tx, endpoint.row.tenant, endpoint.id):  # it may have subscribed again
            seqs = [seq for seq, event_type in deliveries if not current.subscribes_to(event_type)]
            cancel_deliveries(tx, now, seqs, actor, _UNSUBSCRIBED, ReasonCode.UNSUBSCRIBED)

    while rows := ledger.read_sync(read_batch):
        if unsubscribed := [row for row in rows if not endpoint.subscribes_to(row[1])]:
            ledger.transact_sync(partial(cancel, deliveries=unsubscribed), "operator")
        after = rows[-1][0]


def discard_dead_letters(ledger: Ledger, endpoint_id: str, actor: str, reason: str) -> None:
    """Close a removed endpoint's dead letters, which nobody can replay, so that ledger retention can delete them."""

    def close_batch(tx: Tx, now: int) -> int:
        numbers = [row[0] for row in tx.rows(sql("endpoint_open_dead_letters"), (endpoint_id, _BATCH_SIZE))]
        return close_dead_letters(tx, numbers, (DISCARDED, now, None, str(actor), reason))

    while ledger.transact_sync(close_batch, "operator"):
        pass


def erase_payload(
    tx: Tx, now: int, tenant: str, event_id: bytes, actor: str, *, endpoints_only: bool, is_correction: bool = False
) -> None:
    """Delete an event's payload and response excerpts, cancel its pending deliveries and close its dead letters.

    Its corrections are separate events, and are erased too. With ``endpoints_only``, the original event must have gone
    to an endpoint, and no other destination may still need it or a correction.
    """

    def read_event() -> tuple[int, bool, dict[int, bool]]:
        """Return its seq, whether its payload is gone, and for each of its deliveries whether it is an endpoint's."""
        for event_seq, erased_at in tx.rows(sql("erasure_event"), (event_id, tenant)):
            deliveries: dict[int, bool] = dict(tx.rows(sql("erasure_deliveries"), (event_seq,)))
            if not endpoints_only or is_correction or any(deliveries.values()):
                return event_seq, erased_at is not None, deliveries
        raise NotFound("there is no such event", param="event")

    # Lock the deliveries before the event, as ledger retention does. Then read again, in case a resend added one.
    event_seq, _, deliveries = read_event()
    lock_states(tx, deliveries)
    tx.rows(sql("purge_event_lock"), (int_array(tx, [event_seq]),))
    event_seq, is_erased, deliveries = read_event()
    states = lock_states(tx, deliveries)
    erase_excerpts(tx, event_seq)  # also of a payload that an earlier release erased without them
    for correction_id in _find_corrections(tx, deliveries):
        erase_payload(tx, now, tenant, correction_id, actor, endpoints_only=endpoints_only, is_correction=True)
    if is_erased:
        return
    unfinished = [state for state in states if state.disposition <= Disposition.LEASED or state.open_dead_letter]
    if endpoints_only and not all(deliveries[state.seq] for state in unfinished):
        raise Conflict("the event is still being processed; try again later, or contact support", param="event")
    reason = "payload erased"
    cancel_deliveries(tx, now, [state.seq for state in unfinished], actor, reason)
    close_dead_letters(tx, _open_dead_letters(states), (DISCARDED, now, None, str(actor), reason))
    erased = [(state.seq, state.generation, state.fence) for state in states]
    record_transitions(tx, now, erased, "payload_erased", actor, None)
    tx.run(sql("purge_begin"))
    tx.run(sql("erasure_payload"), (event_seq, now, b""))
    tx.run(sql("purge_end"))
    append_audit(tx, now, actor, "event.payload_erased", to_text("evt", event_id))


def _find_corrections(tx: Tx, seqs: Collection[int]) -> set[bytes]:
    """Return the event IDs of these deliveries' corrections, unless ledger retention has deleted them."""
    links = tx.rows(sql("successor_links"), (int_array(tx, seqs),))
    delivery_ids = [from_text("dlv", other_id) for _, kind, other_id in links if kind == "corrected"]
    correction_seqs = [row[0] for raw_id in delivery_ids for row in tx.rows(sql("identity_find"), (raw_id,))]
    views = (timeline.load_delivery(tx, state.seq) for state in read_states(tx, correction_seqs))
    return {from_text("evt", view.event_id) for view in views if view.event_id}

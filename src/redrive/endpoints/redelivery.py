"""Changes to an endpoint's deliveries: resending, recovering, cancelling and erasing.

These use the same transitions as an operator's retry, replay and resend. The customer owns the receiver and a rate
limit bounds the calls, so they need no plan, approval or evidence of a fix.
"""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final

from redrive.domain.delivery import Disposition
from redrive.domain.event_filter import matches_any
from redrive.domain.handlers import WEBHOOK
from redrive.domain.identity import to_text
from redrive.domain.recovery import DEFAULT_REPLAY_ATTEMPTS, ExclusionReason
from redrive.endpoints.records import RecoveryResult
from redrive.endpoints.store import StoredEndpoint, find_endpoint
from redrive.errors import Conflict, NotFound
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.reschedule import reschedule
from redrive.ledger.queries import timeline
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.records import DeliveryView
from redrive.ledger.statements import sql
from redrive.ledger.tables import resends
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.redrives import DeadLetterStatus, lock_dead_letters
from redrive.ledger.tables.resends import ResendCause, ResendItem
from redrive.ledger.tx import Tx
from redrive.recovery.dead_letters import DISCARDED, close_dead_letters
from redrive.recovery.plans import find_skip_reason
from redrive.recovery.steps import requeue
from redrive.webhooks.removal import cancel_deliveries

MAX_RECOVERED: Final = 10_000
"""Maximum number of deliveries that one call of ``recover`` schedules."""
_BATCH_SIZE: Final = 500
_RESENT: Final = "resent through the endpoints API"
_RECOVERED: Final = "recovered through the endpoints API"


def check_enabled(endpoint: StoredEndpoint) -> None:
    """Raise :class:`Conflict` if an endpoint is disabled."""
    if not endpoint.row.enabled:
        raise Conflict("the endpoint is disabled; enable it first", param="endpoint")


def check_subscribed(endpoint: StoredEndpoint, event_type: str) -> None:
    """Raise :class:`Conflict` unless an endpoint subscribes to the event type."""
    if not _is_subscribed(endpoint, event_type):
        raise Conflict(f"the endpoint does not subscribe to {event_type}", param="event_type")


def _is_subscribed(endpoint: StoredEndpoint, event_type: str | None) -> bool:
    return matches_any(endpoint.settings.filters(), event_type or "")


def allow_attempt_now(tx: Tx, now: int, endpoint: StoredEndpoint) -> None:
    """Let an open circuit breaker send its next trial request now, instead of after up to ten minutes."""
    tx.run(sql("breaker_end_cooldown"), (endpoint.id, now))


def resend(tx: Tx, now: int, seq: int, endpoint: StoredEndpoint, actor: str) -> DeliveryView:
    """Send a delivery again, whatever its state. Return it, or its copy if it had already succeeded."""
    check_enabled(endpoint)
    tx.rows(sql("standing"), (seq,))  # locks it
    view = timeline.load_delivery(tx, seq)
    check_subscribed(endpoint, view.event_type or "")
    original = ResendItem(view.event_id or "", endpoint.id, view.id)
    resends.lock_events(tx, [original.event])
    event = resends.find_event(tx, original)
    if event is None:
        raise Conflict("the event's payload has been erased", param="delivery")
    dead_letter = next(iter(_lock_open_dead_letters(tx, [seq])), None)
    if view.disposition in (Disposition.DELIVERED.label, Disposition.NO_OP.label) or (
        dead_letter is not None and dead_letter.succeeded_late
    ):
        cause = ResendCause(None, str(actor), _RESENT, DEFAULT_REPLAY_ATTEMPTS)
        seq = resends.insert(tx, now, cause, event, endpoint.row, view.id)
    elif dead_letter is not None:
        requeue(tx, now, [dead_letter], DEFAULT_REPLAY_ATTEMPTS, None)
        reschedule(tx, now, {seq: now}, actor=actor, reason=_RESENT)
    elif view.disposition == Disposition.WAITING.label and view.hold is None:
        reschedule(tx, now, {seq: min(now, view.available_at)}, actor=actor, reason=_RESENT)
    elif view.disposition != Disposition.LEASED.label:
        state = "is on hold" if view.hold else "was cancelled"
        raise Conflict(f"the delivery {state}, and cannot be resent", param="delivery")
    allow_attempt_now(tx, now, endpoint)
    result = timeline.load_delivery(tx, seq)
    details = json.dumps({"delivery": view.id, "sent_as": result.id})
    append_audit(tx, now, actor, "endpoint.resend", endpoint.id, None, view.disposition, details)
    return result


def _lock_open_dead_letters(tx: Tx, seqs: Sequence[int]) -> list[DeadLetterStatus]:
    numbers = [row[0] for seq in seqs for row in tx.rows(sql("endpoint_open_dead_letter"), (seq,))]
    return lock_dead_letters(tx, numbers) if numbers else []


def recover(
    ledger: Ledger, endpoint: StoredEndpoint, since: int, until: int | None, interval_ns: int, actor: str
) -> RecoveryResult:
    """Schedule an endpoint's failed and retrying deliveries, oldest first and ``interval_ns`` apart.

    Each batch commits with its audit entry. If the call is interrupted, repeat it to schedule the rest.
    """
    started_at = ledger.estimate()

    def select(tx: Tx) -> tuple[list[str], bool]:
        """Return the IDs of the oldest recoverable deliveries, and whether there are more."""
        oldest: deque[str] = deque(maxlen=MAX_RECOVERED + 1)
        for view in _search(tx, endpoint, (Disposition.WAITING, Disposition.DEAD), since, until):
            if _is_subscribed(endpoint, view.event_type) and _is_recoverable(tx, view, started_at):
                oldest.append(view.id)
        return list(reversed(oldest))[:MAX_RECOVERED], len(oldest) > MAX_RECOVERED

    def schedule(tx: Tx, now: int, delivery_ids: Sequence[str], position: int) -> tuple[int, int]:
        check_enabled(find_endpoint(tx, endpoint.row.tenant, endpoint.id, lock=True))
        seqs = [timeline.resolve_seq(tx, delivery_id) for delivery_id in delivery_ids]
        slots = {seq: max(now, started_at + index * interval_ns // 1000) for index, seq in enumerate(seqs, position)}
        dead_letters = [status for status in _lock_open_dead_letters(tx, seqs) if find_skip_reason(status) is None]
        requeue(tx, now, dead_letters, DEFAULT_REPLAY_ATTEMPTS, None)
        replayed = {status.seq for status in dead_letters}
        due_times = {}
        for seq in sorted(seqs):
            for due_at, deadline_at in tx.rows(sql("endpoint_lock_waiting"), (seq,)):
                if slots[seq] < (deadline_at if seq in replayed else due_at):
                    due_times[seq] = slots[seq]
        reschedule(tx, now, due_times, actor=actor, reason=_RECOVERED)
        allow_attempt_now(tx, now, endpoint)
        counts = {"retried": len(due_times.keys() - replayed), "replayed": len(replayed)}
        append_audit(tx, now, actor, "endpoint.recover", endpoint.id, None, None, json.dumps(counts))
        return counts["retried"], counts["replayed"]

    selected, has_more = ledger.read_sync(select)
    counts = [
        ledger.transact_sync(
            partial(schedule, delivery_ids=selected[first : first + _BATCH_SIZE], position=first), "operator"
        )
        for first in range(0, len(selected) or 1, _BATCH_SIZE)
    ]
    return RecoveryResult(sum(retried for retried, _ in counts), sum(replayed for _, replayed in counts), has_more)


def _is_recoverable(tx: Tx, view: DeliveryView, now: int) -> bool:
    """Return whether a delivery is an open dead letter, or is waiting for a retry that is not due yet."""
    if view.disposition == Disposition.WAITING.label:
        return view.hold is None and view.available_at > now and view.lane != "redrive"
    return bool(tx.rows(sql("endpoint_open_dead_letter"), (timeline.resolve_seq(tx, view.id),)))


def _search(
    tx: Tx, endpoint: StoredEndpoint, states: Sequence[Disposition], since: int | None = None, until: int | None = None
) -> Iterator[DeliveryView]:
    """Yield an endpoint's deliveries in ``states``, newest first."""
    from redrive.ledger.queries import search  # importing SQLAlchemy doubles CLI startup time

    filters = DeliveryFilter(destination=endpoint.id, handler=WEBHOOK, dispositions=states, since=since, until=until)
    after = None
    while True:
        page = search.search_deliveries(tx, filters, after, search.MAX_PAGE)
        yield from page.items
        if (after := page.next) is None:
            return


def cancel_unsubscribed(ledger: Ledger, endpoint: StoredEndpoint, actor: str) -> None:
    """Cancel the pending deliveries of event types that an endpoint no longer subscribes to."""

    def select(tx: Tx) -> list[int]:
        pending = _search(tx, endpoint, (Disposition.WAITING, Disposition.LEASED))
        return sorted(
            timeline.resolve_seq(tx, view.id) for view in pending if not _is_subscribed(endpoint, view.event_type)
        )

    seqs = ledger.read_sync(select)
    for first in range(0, len(seqs), _BATCH_SIZE):
        batch = seqs[first : first + _BATCH_SIZE]
        cancel = partial(cancel_deliveries, seqs=batch, actor=actor, reason=ExclusionReason.UNSUBSCRIBED.value)
        ledger.transact_sync(cancel, "operator")


def discard_dead_letters(ledger: Ledger, endpoint_id: str, actor: str, reason: str) -> None:
    """Close a removed endpoint's dead letters, which nobody can replay, so that ledger retention can delete them."""

    def close_batch(tx: Tx, now: int) -> int:
        numbers = [row[0] for row in tx.rows(sql("endpoint_open_dead_letters"), (endpoint_id, _BATCH_SIZE))]
        return close_dead_letters(tx, numbers, (DISCARDED, now, None, str(actor), reason))

    while ledger.transact_sync(close_batch, "operator"):
        pass


def erase_payload(tx: Tx, now: int, tenant: str, event_id: bytes, actor: str, *, endpoints_only: bool) -> None:
    """Delete an event's payload, cancel its pending deliveries and close its dead letters.

    With ``endpoints_only``, the event must have gone to an endpoint, and no other destination may still need it.
    """
    event_rows = tx.rows(sql("erasure_event"), (event_id, tenant))
    deliveries: dict[int, bool] = dict(tx.rows(sql("erasure_deliveries"), (event_rows[0][0],))) if event_rows else {}
    if not event_rows or (endpoints_only and not any(deliveries.values())):
        raise NotFound("there is no such event", param="event")
    event_seq, erased_at = event_rows[0]
    if erased_at is not None:
        return
    states = {seq: row for seq in deliveries for row in tx.rows(sql("standing"), (seq,))}
    dead_letters = _lock_open_dead_letters(tx, list(states))
    unfinished = {seq for seq, (state, *_) in states.items() if state <= Disposition.LEASED}
    if endpoints_only and not all(deliveries[seq] for seq in unfinished | {status.seq for status in dead_letters}):
        raise Conflict("the event is still being processed; try again later, or contact support", param="event")
    reason = "payload erased"
    cancel_deliveries(tx, now, sorted(unfinished), actor, reason)
    close_dead_letters(tx, [status.letter for status in dead_letters], (DISCARDED, now, None, str(actor), reason))
    for seq, (_, generation, fence) in states.items():
        tx.post(sql("transition_insert"), (seq, now, "payload_erased", generation, fence, None, str(actor), None))
    tx.run(sql("purge_begin"))
    tx.run(sql("erasure_payload"), (event_seq, now, b""))
    tx.run(sql("purge_end"))
    append_audit(tx, now, actor, "event.payload_erased", to_text("evt", event_id))

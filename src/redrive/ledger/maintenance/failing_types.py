"""Postponement of a failing event type that keeps a destination's other events waiting.

A type that fails slowly, as by timing out, fills the destination's slots while its circuit breaker is closed. Jobs,
including an internal destination's, have a queue per type and are slowed by ``lifecycle/slowing.py`` instead.
"""

import threading
from collections.abc import Collection
from functools import partial
from typing import Final, NamedTuple

from redrive.domain.breaker import BreakerRules
from redrive.domain.breaker_evidence import EXCUSE_US, BreakerEvidence
from redrive.domain.delivery import ReasonCode
from redrive.domain.units import MINUTE, SECOND
from redrive.ledger.base import Ledger
from redrive.ledger.lifecycle.reschedule import reschedule
from redrive.ledger.limits.pauses import SYSTEM_ACTOR
from redrive.ledger.maintenance.election import try_win_election
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tx import Tx, int_array

_MAX_WAIT_US: Final = 15 * SECOND
"""Time for which another type's first attempt waits before the failing types yield."""
_CLEARED_US: Final = MINUTE
"""Time that the other types then have to themselves, which includes waiting for the running attempts to time out."""
_PAGE_SIZE: Final = 2000
_NEWEST_EXAMINED: Final = 200
_ELECTION_S: Final = 5.0
POSTPONEMENT_REASON: Final = "its event type kept failing, and delayed the destination's other events"


class _WaitingEvent(NamedTuple):
    seq: int
    event_type: str
    attempt: int
    queued_at: int
    deadline_at: int


def postpone_failing_types(ledger: Ledger, rules: BreakerRules, stop: threading.Event) -> None:
    """Postpone the broken event types of each destination at which other types wait. Blocks."""
    now = ledger.estimate()
    backlogs = [
        (destination, broken_types)
        for destination, evidence in ledger.peek_sync(lambda tx: tx.rows(sql("breakers_failing"), (now - EXCUSE_US,)))
        if (broken_types := BreakerEvidence.from_json(evidence).broken_types)
    ]
    if not (rules.enabled and backlogs and try_win_election(ledger, "failing types", _ELECTION_S)):
        return
    for destination, broken_types in backlogs:
        if stop.is_set():
            break
        if events := ledger.read_sync(partial(_find_obstructing, destination, broken_types, ledger.estimate())):
            ledger.transact_sync(partial(_postpone, rules, events), "maintenance")


def _find_obstructing(destination: str, broken_types: Collection[str], now: int, tx: Tx) -> list[_WaitingEvent]:
    """Return the next events of the broken types, if an event of another type has waited too long."""

    def due_by(at: int) -> list[_WaitingEvent]:
        rows = tx.rows(sql("breaker_waiting_events"), (destination, at, _PAGE_SIZE, _NEWEST_EXAMINED))
        return list(map(_WaitingEvent._make, rows))

    prefer_index_scans(tx)
    if all(event.attempt or event.event_type in broken_types for event in due_by(now - _MAX_WAIT_US)):
        return []
    return [event for event in due_by(now + _CLEARED_US) if event.event_type in broken_types]


def _postpone(rules: BreakerRules, events: list[_WaitingEvent], tx: Tx, now: int) -> None:
    """Spread the events over a period that grows with their age, as backoff would, and that ends before they expire."""
    prefer_index_scans(tx)
    due_times = {}
    for position, event in enumerate(events):
        period_us = min(2 * (now - event.queued_at), rules.open_most_us)
        delay_us = _CLEARED_US + period_us * position // len(events)
        if now + 2 * delay_us < event.deadline_at:
            due_times[event.seq] = now + delay_us
    unchanged = tx.rows(sql("breaker_lock_due"), (int_array(tx, due_times), now + _CLEARED_US))
    due_times = {seq: due_times[seq] for (seq,) in unchanged}
    reschedule(tx, now, due_times, actor=SYSTEM_ACTOR, reason=POSTPONEMENT_REASON, code=ReasonCode.TYPE_FAILING)

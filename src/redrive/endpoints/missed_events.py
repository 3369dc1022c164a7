"""The failed events that resuming an endpoint sends, and those that it must leave out."""

import json
from functools import cache
from typing import NamedTuple

from redrive.endpoints.store import StoredEndpoint
from redrive.ledger.lifecycle.eligibility import find_held
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx


class FailedEvent(NamedTuple):
    """A row of the ``endpoint_failed_events`` statement."""

    seq: int
    dead_letter: int
    event_type: str
    sequence_id: int | None
    place: int
    stops_sequence: bool


class MissedEvents(NamedTuple):
    """An endpoint's failed events."""

    resumable: list[FailedEvent]
    superseded: int
    """Number of events whose sequence has delivered a later one. Sending them would restore stale state."""
    is_partial: bool


def find_missed(tx: Tx, endpoint: StoredEndpoint, limit: int = 2**62) -> MissedEvents:
    """Classify up to ``limit`` failed events. Held ones are omitted, and so are unsubscribed ones that stop nothing."""
    rows = tx.rows(sql("endpoint_failed_events"), (endpoint.id, limit))
    is_subscribed, held_seqs = cache(endpoint.receives), find_held(tx, [row[0] for row in rows])
    events = [
        event
        for event in map(FailedEvent._make, rows)
        if event.seq not in held_seqs and (event.stops_sequence or is_subscribed(event.event_type))
    ]
    events.sort()
    first_seqs = {event.sequence_id: event.seq for event in reversed(events) if event.sequence_id is not None}
    places = tx.rows(sql("endpoint_delivered_places"), (json.dumps(first_seqs),)) if first_seqs else []
    delivered = {key_id: place for key_id, place in places if place is not None}
    resumable = [
        event
        for event in events
        if event.stops_sequence or event.sequence_id not in delivered or delivered[event.sequence_id] <= event.place
    ]
    return MissedEvents(resumable=resumable, superseded=len(events) - len(resumable), is_partial=len(rows) == limit)

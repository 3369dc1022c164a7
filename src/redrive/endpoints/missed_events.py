"""The events that endpoints have missed: those that resuming sends, and those that it must leave out."""

import json
from collections import Counter
from collections.abc import Sequence
from functools import cache
from typing import Final, NamedTuple

from redrive.domain.delivery import ReasonCode
from redrive.domain.limits import Gate, GateKind
from redrive.endpoints.obstacles import find_staff_claims
from redrive.endpoints.records import MissedCounts, SendObstacle
from redrive.endpoints.store import StoredEndpoint, flow_of
from redrive.ledger.limits import limit_scopes
from redrive.ledger.statements import prefer_index_scans, sql
from redrive.ledger.tables.replay_plans import dead_letter_states
from redrive.ledger.tx import Tx, int_array

DISMISSED: Final = "endpoint.dismiss"
"""Action of the audit entry after which an endpoint's earlier failures are no longer reported as missed."""
_MAX_COUNTED: Final = 500
"""Number of an endpoint's failed events, and of its waiting ones, that a count examines."""


class FailedEvent(NamedTuple):
    """A row of the ``endpoint_failed_events`` statement."""

    seq: int
    dead_letter: int
    event_type: str
    sequence_id: int | None
    place: int
    stops_sequence: bool
    endpoint_id: str


class MissedEvents(NamedTuple):
    """An endpoint's failed events."""

    resumable: list[FailedEvent]
    left_out: Counter[SendObstacle]
    superseded: int
    """Number of events whose sequence has delivered a later one. Sending them would restore stale state."""
    is_partial: bool


def find_missed(tx: Tx, now: int, endpoints: Sequence[StoredEndpoint], limit: int = 2**62) -> dict[str, MissedEvents]:
    """Classify up to ``limit`` failed events of each of a tenant's endpoints, with a fixed number of statements.

    Events that were dismissed or unsubscribed, or that have arrived after all, are omitted unless they stop a sequence.
    """
    prefer_index_scans(tx)
    only_id = endpoints[0].id if len(endpoints) == 1 else None
    rows = tx.rows(sql("endpoint_failed_events"), (endpoints[0].row.tenant, only_id, DISMISSED, limit))
    failed = sorted(map(FailedEvent._make, rows))
    claims = find_staff_claims(tx, now, [event.seq for event in failed])
    statuses = dead_letter_states(tx, [event.dead_letter for event in failed]) if failed else []
    arrived = {status.seq for status in statuses if status.succeeded_late}
    superseded = _find_superseded(tx, failed)

    def classify(endpoint: StoredEndpoint) -> MissedEvents:
        is_subscribed = cache(endpoint.receives)
        own = [event for event in failed if event.endpoint_id == endpoint.id]
        missed = [
            event
            for event in own
            if event.stops_sequence or (event.seq not in arrived and is_subscribed(event.event_type))
        ]
        unclaimed = [event for event in missed if event.seq not in claims]
        resumable = [event for event in unclaimed if event.seq not in superseded]
        return MissedEvents(
            resumable=resumable,
            left_out=Counter(claims[event.seq] for event in missed if event.seq in claims),
            superseded=len(unclaimed) - len(resumable),
            is_partial=len(own) == limit,
        )

    return {endpoint.id: classify(endpoint) for endpoint in endpoints}


def _find_superseded(tx: Tx, events: Sequence[FailedEvent]) -> set[int]:
    """Return the seqs of the events, given oldest first, whose sequence has delivered a later one."""
    first_seqs = {event.sequence_id: event.seq for event in reversed(events) if event.sequence_id is not None}
    places = tx.rows(sql("endpoint_delivered_places"), (json.dumps(first_seqs),)) if first_seqs else []
    delivered = {key_id: place for key_id, place in places if place is not None}
    return {
        event.seq
        for event in events
        if not event.stops_sequence and event.sequence_id in delivered and delivered[event.sequence_id] > event.place
    }


def count_missed(tx: Tx, now: int, endpoints: Sequence[StoredEndpoint]) -> dict[str, MissedCounts]:
    """Count the missed events of each of a tenant's endpoints, with a fixed number of statements."""
    if not endpoints:
        return {}
    retrying = _count_retrying(tx, now, endpoints)
    return {
        endpoint_id: MissedCounts(
            failed=len(missed.resumable),
            retrying=retrying.get(endpoint_id, 0),
            held=missed.left_out[SendObstacle.HELD],
            more=missed.is_partial or retrying.get(endpoint_id) == _MAX_COUNTED,
        )
        for endpoint_id, missed in find_missed(tx, now, endpoints, _MAX_COUNTED).items()
    }


def _count_retrying(tx: Tx, now: int, endpoints: Sequence[StoredEndpoint]) -> dict[str, int]:
    """Count the events that await a retry. A receiver that has asked for the wait has not missed them."""
    scopes = [Gate(GateKind.DESTINATION, endpoint.id) for endpoint in endpoints]
    throttled = {view.name for view in limit_scopes.find_many(tx, now, scopes) if view.blocked_until_at is not None}
    tenant = endpoints[0].row.tenant
    route, share, _ = flow_of(tenant, endpoints[0].id)
    ids_by_flow = {flow_of(tenant, endpoint.id)[2]: endpoint.id for endpoint in endpoints}
    params = (route, share, int_array(tx, ids_by_flow), now, ReasonCode.RECOVERED.value, _MAX_COUNTED)
    counts = {ids_by_flow[flow]: count for flow, count in tx.rows(sql("endpoint_retry_counts"), params)}
    return {endpoint_id: count for endpoint_id, count in counts.items() if endpoint_id not in throttled}

"""Storage of resends: new deliveries that share a stored event and its payload with the original deliveries."""

from __future__ import annotations

import json
import secrets
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final, NamedTuple

from redrive.domain import identity
from redrive.domain.handlers import WEBHOOK
from redrive.domain.identity import from_text, to_text
from redrive.domain.policy import Policy
from redrive.ledger.statements import sql
from redrive.ledger.tables.destinations import DestinationRow
from redrive.ledger.tables.redrives import RedriveView
from redrive.ledger.tx import Tx, int_array

RESEND: Final = "resend"
"""Kind of a new delivery's first history entry. Its category is the replay's ID."""
COPY_OF: Final = "copy_of"
"""Kind of the history entry whose category is the original delivery's ID."""
_PAGE_SIZE: Final = 10_000


class ResendItem(NamedTuple):
    """The IDs of an event to send, of its destination and of the original delivery, which a backfill lacks."""

    event: str
    destination: str
    original: str | None


class StoredEvent(NamedTuple):
    """A row of the ``resend_event`` statement."""

    seq: int
    event_type: str
    envelope_version: int
    has_delivery: bool


def planned_items(tx: Tx, redrive: RedriveView) -> Iterator[tuple[ResendItem, str]]:
    """Yield a resend's items with their states, oldest first."""
    for after in range(0, redrive.selected, _PAGE_SIZE):
        for event, destination, original, _, state, *_ in tx.rows(
            sql("resend_items"), (redrive.number, after, _PAGE_SIZE)
        ):
            yield ResendItem(event, destination, original), state


def origin(tx: Tx, event: str, destination: str) -> tuple[str, str | None]:
    """Return the tenant of a resent event, and the publisher's own ID for it unless ledger retention deleted that."""
    tenant, event_key = tx.rows(sql("resend_origin"), (from_text("evt", event), destination))[0]
    return tenant, event_key


def lock_events(tx: Tx, events: Iterable[str]) -> None:
    """Lock events, so that ledger retention cannot delete their payloads and no other backfill can send them."""
    seqs = {row[0] for event in events for row in tx.rows(sql("event_find"), (from_text("evt", event),))}
    tx.rows(sql("purge_event_lock"), (int_array(tx, seqs),))


def find_event(tx: Tx, copy: ResendItem) -> StoredEvent | None:
    """Return the event to send, or None if ledger retention has deleted its payload."""
    rows = tx.rows(sql("resend_event"), (from_text("evt", copy.event), copy.destination))
    return StoredEvent._make(rows[0]) if rows else None


class ResendCause(NamedTuple):
    """The request behind a resend, with the names of the corresponding fields of a replay."""

    id: str | None
    """The replay's ID, or None if a customer resends one delivery."""
    author: str
    reason: str
    attempts: int


def insert(
    tx: Tx,
    now: int,
    redrive: RedriveView | ResendCause,
    event: StoredEvent,
    destination: DestinationRow,
    original: str | None,
) -> int:
    """Create a delivery of a locked event, link it to the resend and to the original, and return its seq."""
    policy = Policy.from_spec(json.dumps(json.loads(destination.settings)["policy"]))
    policy = replace(policy, max_attempts=min(policy.max_attempts, redrive.attempts))
    tx.post(sql("policy_insert"), (policy.version, policy.spec()))
    delivery_id, target, tenant = secrets.token_bytes(16), destination.destination_id, destination.tenant
    seq: int = tx.rows(sql("resend_identity"), (delivery_id, event.seq, now))[0][0]
    budget = (policy.version, policy.max_attempts, now + policy.max_age)
    tx.post(sql("resend_delivery"), (seq, delivery_id, event.seq, target, destination.scope, *budget, now))
    # The IDs that fair scheduling groups by: route (handler version), flow (also destination) and share (tenant).
    route = identity.compute_route_id(WEBHOOK, event.envelope_version)
    flow = identity.compute_flow_id(WEBHOOK, event.envelope_version, target, tenant)
    tx.post(sql("resend_state"), (seq, route, flow, identity.compute_share_id(tenant)))
    cause = (redrive.author, redrive.reason)
    tx.post(sql("transition_insert"), (seq, now, RESEND, 0, 0, redrive.id, *cause))
    if original is not None:
        tx.post(sql("transition_insert"), (seq, now, COPY_OF, 0, 0, original, None, None))
        tx.post(sql("resend_note"), (from_text("dlv", original), now, to_text("dlv", delivery_id), *cause))
    return seq

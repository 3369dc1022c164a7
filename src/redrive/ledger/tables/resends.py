"""Storage of resends: new deliveries that share a stored event and its payload with the original deliveries."""

import json
from collections.abc import Iterable, Iterator
from typing import Any, Final, NamedTuple

from redrive.domain.identity import from_text
from redrive.ledger.statements import sql
from redrive.ledger.tables.replay_plans import ReplayView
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
    tenant: str
    channels: str | None
    """As in ``queries.events.MatchingEvent``."""


def store_items(tx: Tx, number: int, items: Iterable[tuple[Any, ...]], *, after: int) -> None:
    """Store a batch of the items of a resend or a message copy, following the plan's first ``after`` items."""
    rows = [(position, *item) for position, item in enumerate(items, after + 1)]
    tx.run(sql("resend_items_insert"), (number, json.dumps(rows)))


def planned_items(tx: Tx, replay: ReplayView) -> Iterator[tuple[ResendItem, str]]:
    """Yield a resend's items with their states, oldest first."""
    for after in range(0, replay.selected, _PAGE_SIZE):
        for event, destination, original, _, state, *_ in tx.rows(
            sql("resend_items"), (replay.number, after, _PAGE_SIZE)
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
    """Return the event to send, or None if its payload has been deleted or erased."""
    rows = tx.rows(sql("resend_event"), (from_text("evt", copy.event), copy.destination))
    return StoredEvent._make(rows[0]) if rows else None


class ResendCause(NamedTuple):
    """The request behind a resend, with the names of the corresponding fields of a replay."""

    id: str | None
    """The replay's ID, or None if a customer resends one delivery."""
    author: str
    reason: str
    attempts: int

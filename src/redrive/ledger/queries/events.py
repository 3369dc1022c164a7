"""The searches for events to backfill, and for those that resends have yet to send."""

from collections import Counter
from collections.abc import Iterator
from itertools import batched
from typing import Final, NamedTuple

import sqlalchemy as sa

from redrive.domain.actor import can_access
from redrive.domain.delivery import Disposition
from redrive.domain.handlers import HTTP_JOB_PREFIX
from redrive.domain.identity import from_text, to_text, webhook_delivery_id
from redrive.domain.internal import OWN_EVENT_PREFIX, delivery_handler
from redrive.domain.recovery import CORRECTION_KEY_PREFIX, ExclusionReason
from redrive.domain.sensitive import ENCRYPTED_TYPE
from redrive.ledger.queries.builder import unindexed
from redrive.ledger.queries.criteria import DeliveryFilter
from redrive.ledger.queries.filters import (
    MAX_SEQ,
    event_id_clauses,
    event_type_clauses,
    keys_between,
    time_range_clauses,
)
from redrive.ledger.queries.receipts import Receipts
from redrive.ledger.queries.schema import delivery, event, fetch, identity, state
from redrive.ledger.statements import sql
from redrive.ledger.tables.destinations import DestinationRow, is_endpoint
from redrive.ledger.tx import Tx

_PAGE_SIZE: Final = 500


class MatchingEvent(NamedTuple):
    """An event that matches a backfill's filters."""

    id: str
    event_type: str
    accepted_at: int
    is_purged: bool
    was_sent: bool
    """Whether the destination has a delivery of the event that is not cancelled, or had one that was purged."""
    was_cancelled: bool = False
    delayed_until: int | None = None
    channels: str | None = None
    """The stored channels, which are empty if there are none. None if the event is addressed, and ignores channels."""

    @property
    def exclusion(self) -> ExclusionReason | None:
        """The reason not to backfill the event, if any."""
        if self.was_sent:
            return ExclusionReason.ALREADY_SENT
        if self.is_purged:
            return ExclusionReason.PAYLOAD_DELETED
        return ExclusionReason.CLOSED if self.was_cancelled else None


def backfill(tx: Tx, filters: DeliveryFilter, target: DestinationRow) -> Iterator[MatchingEvent]:
    """Yield a tenant's events that match the filters for type, key and time, newest first. Omit its jobs."""
    tenant, destination, receipts = target.tenant, target.destination_id, Receipts(tx, target)
    e, d = event.c, delivery.c
    disposition = sa.select(state.c.disposition).where(state.c.seq == d.seq).correlate(delivery).scalar_subquery()
    sent_count = sa.select(sa.func.count()).where(
        d.event_seq == e.event_seq,
        unindexed(tx, d.destination) == destination,
        disposition != int(Disposition.CANCELLED),
    )
    job_count = sa.select(sa.func.count()).where(
        d.event_seq == e.event_seq,
        sa.func.substr(d.handler, 1, len(HTTP_JOB_PREFIX)) == HTTP_JOB_PREFIX,
        sa.func.substr(e.event_type, 1, len(OWN_EVENT_PREFIX)) != OWN_EVENT_PREFIX,
    )
    channels = sa.case((e.destination.is_(None), sa.func.coalesce(e.channels, "")))
    is_sensitive = sa.func.substr(e.content_type, 1, len(ENCRYPTED_TYPE)) == ENCRYPTED_TYPE
    is_purged = sa.or_(e.purged_at.is_not(None), sa.and_(is_sensitive, sa.func.length(e.payload) == 0))
    columns = (e.event_seq, e.event_id, e.event_type, e.accepted_at, is_purged, e.delayed_until, channels)
    query = sa.select(*columns, sent_count.correlate(event).scalar_subquery()).where(
        e.tenant == tenant,
        sa.func.coalesce(e.destination, destination) == destination,
        sa.func.substr(e.event_key, 1, len(CORRECTION_KEY_PREFIX)) != CORRECTION_KEY_PREFIX,
        job_count.correlate(event).scalar_subquery() == 0,
        *event_id_clauses(filters),
        *event_type_clauses(tx, e.event_type, filters),
        *time_range_clauses(e.accepted_at, filters.since, filters.until),
    )
    if is_endpoint(tx, destination):
        query = query.where(sa.func.substr(e.event_type, 1, len(OWN_EVENT_PREFIX)) != OWN_EVENT_PREFIX)
    query = query.order_by(e.event_seq.desc()).limit(_PAGE_SIZE)
    low, high = keys_between(tx, e.event_seq, e.accepted_at, filters.since, filters.until)
    while rows := fetch(tx, query.where(*time_range_clauses(e.event_seq, low, MAX_SEQ if high is None else high))):
        ids = [webhook_delivery_id(tenant, bytes(row[1]), destination) for row in rows]
        identity_query = sa.select(identity.c.delivery_id, identity.c.purged_at).where(identity.c.delivery_id.in_(ids))
        purged_ids = {bytes(raw_id) for raw_id, purged_at in fetch(tx, identity_query) if purged_at is not None}
        cancelled = receipts.cancelled_events([event_seq for event_seq, *_ in rows])
        for delivery_id, row in zip(ids, rows, strict=True):
            event_seq, raw_id, event_type, accepted_at, lacks_payload, delayed_until, event_channels, count = row
            yield MatchingEvent(
                id=to_text("evt", bytes(raw_id)),
                event_type=event_type,
                accepted_at=accepted_at,
                is_purged=bool(lacks_payload),
                was_sent=count > 0 or delivery_id in purged_ids,
                was_cancelled=event_seq in cancelled,
                delayed_until=delayed_until,
                channels=event_channels,
            )
        high = rows[-1][0]


def count_unsent(tx: Tx, now: int, filters: DeliveryFilter, actor: str) -> dict[str, int]:
    """Count, by resend ID, the events that match the filters and that a resend has yet to send."""
    e, counts = event.c, Counter[str]()
    query = sa.select(e.event_id, e.tenant, e.event_type).where(
        *event_id_clauses(filters),
        *event_type_clauses(tx, e.event_type, filters),
        *time_range_clauses(e.accepted_at, filters.since, filters.until),
        *time_range_clauses(e.accepted_at, filters.accepted_since, filters.accepted_until),
    )
    items = tx.rows(sql("resend_unsent"), (filters.destination, now, filters.tenant))
    for page in batched((item for item in items if filters.redrive in (None, item[0])), _PAGE_SIZE, strict=False):
        rows = fetch(tx, query.where(e.event_id.in_([from_text("evt", event_id) for _, event_id, _ in page])))
        event_types = {
            to_text("evt", bytes(raw_id)): event_type
            for raw_id, tenant, event_type in rows
            if filters.tenant in (None, tenant) and can_access(actor, tenant, event_type)
        }
        counts.update(
            resend_id
            for resend_id, event_id, owner in page
            if event_id in event_types and filters.handler in (None, delivery_handler(owner, event_types[event_id]))
        )
    return dict(counts)

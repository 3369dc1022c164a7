"""The rules that decide which destinations get an event. ``publish_events`` applies the same rules on PostgreSQL.

- A tenant's destination gets the event types that it subscribes to, or all of them if it has no subscription.
- An internal destination gets the types that it subscribes to, and every event that is addressed to it.
- A type to which an internal destination subscribes is a job type, which no tenant's destination gets.
- Nor does a tenant's destination get a private type, which has been used only for jobs. See ``event_type_uses.py``.
- A customer's endpoint gets only the types in the event catalog, if there is one.
- A destination with channels gets only the events that have one of them, or that are addressed to it.
"""

import json
from collections.abc import Iterable
from functools import cache, cached_property, lru_cache, partial
from typing import Literal

from redrive.domain.delivery import EventToInsert
from redrive.domain.event_filter import filter_matches
from redrive.domain.internal import OWN_EVENT_PREFIX, listed_type_error
from redrive.ledger.statements import sql
from redrive.ledger.tables.destinations import DestinationRow, filters_of, is_endpoint, list_destinations
from redrive.ledger.tables.event_type_uses import is_private
from redrive.ledger.tx import Tx


class Subscriptions:
    """The subscriptions of all destinations, read on demand. Valid for one transaction."""

    def __init__(self, tx: Tx) -> None:
        self._tx = tx
        self._filters: dict[str, list[str]] = {}
        self._is_private = cache(partial(is_private, tx))

    @cached_property
    def _job_filters(self) -> list[str]:
        return [text for (text,) in self._tx.rows(sql("job_filters"))]

    @cached_property
    def _catalog(self) -> frozenset[str]:
        return read_catalog(self._tx)

    def is_job_type(self, event_type: str) -> bool:
        """Return whether an internal destination's subscription keeps this type from tenants."""
        return not event_type.startswith(OWN_EVENT_PREFIX) and _matches_any(self._job_filters, event_type)

    def is_only_for_jobs(self, event_type: str, *, is_addressed: bool) -> bool:
        """Return whether no tenant's destination can get an event, because it has a job type or a private type."""
        return self.is_job_type(event_type) or self._is_private(event_type, is_addressed=is_addressed)

    def check_job_type(self, event_type: str, *, is_listed: bool | None) -> None:
        """Refuse a job that would make a type of the catalog private. ``is_listed`` overrides the stored catalog."""
        if (
            (event_type in self._catalog if is_listed is None else is_listed)
            and not self.is_only_for_jobs(event_type, is_addressed=False)
            and self._is_private(event_type, has_new_job=True)
        ):
            raise listed_type_error(event_type)

    def withheld_as(self, event: EventToInsert) -> Literal["private", "unlisted"] | None:
        """Return the kind of an event's type, if that explains why the event has no delivery."""
        event_type, is_addressed = event.event_type, event.destination is not None
        if self.is_only_for_jobs(event_type, is_addressed=is_addressed):
            return "private"
        if catalog_allows(self._catalog, event_type) if event.is_listed is None else event.is_listed:
            return None
        has_subscriber = any(
            event.destination in (None, row.destination_id)
            and is_endpoint(self._tx, row.destination_id)
            and self.accepts(row, event_type, is_addressed=is_addressed, is_listed=True)
            for row in list_destinations(self._tx, event.tenant)
        )
        return "unlisted" if has_subscriber else None

    def accepts(
        self, destination: DestinationRow, event_type: str, *, is_addressed: bool, is_listed: bool | None = None
    ) -> bool:
        """Return whether a destination gets an event.

        ``is_addressed`` means that the event names this destination. ``is_listed`` overrides the stored catalog.
        """
        if destination.is_internal and is_addressed:
            return not destination.removed
        if destination.destination_id not in self._filters:
            self._filters[destination.destination_id] = filters_of(self._tx, destination.destination_id)
        filters = self._filters[destination.destination_id]
        if destination.is_internal:
            return _matches_any(filters, event_type)
        if not _matches_any(filters or ["*"], event_type):
            return False
        if is_listed is None:
            is_listed = catalog_allows(self._catalog, event_type)
        if not is_listed and is_endpoint(self._tx, destination.destination_id):
            return False
        return not self.is_only_for_jobs(event_type, is_addressed=is_addressed)


def read_catalog(tx: Tx) -> frozenset[str]:
    """Return the event types in the stored endpoint template."""
    rows = tx.rows(sql("endpoint_template_find"))
    return _catalog_of(rows[0][0]) if rows else frozenset()


def catalog_allows(catalog: frozenset[str], event_type: str) -> bool:
    """Return whether endpoints may get an event type. An empty catalog allows every type."""
    return not catalog or event_type in catalog


@lru_cache(maxsize=4)
def _catalog_of(spec: str) -> frozenset[str]:
    return frozenset(json.loads(spec)["event_types"])


def _matches_any(filters: Iterable[str], event_type: str) -> bool:
    return any(filter_matches(text, event_type) for text in filters)

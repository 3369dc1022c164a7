"""Events that named a destination which does not subscribe to them."""

from __future__ import annotations

from typing import Final, NamedTuple

from redrive.domain.units import DAY
from redrive.ledger.statements import sql
from redrive.ledger.tables.destinations import REMOVED_SUFFIX
from redrive.ledger.tx import Tx

_REPORTED_US: Final = 7 * DAY
"""Time for which an event is reported, unless a backfill sends it."""
MAX_READ: Final = 2_000


class UnsentEvents(NamedTuple):
    """The events that one destination did not get."""

    destination_id: str
    tenant: str
    name: str
    is_endpoint: int
    event_type: str
    """One of their types."""
    size: int
    since_at: int

    @property
    def is_removed(self) -> bool:
        return REMOVED_SUFFIX in self.name


class UnsentSources(NamedTuple):
    """The possible sources of events without a delivery."""

    has_event_schedules: bool
    has_unsent_events: bool


def find_sources(tx: Tx, now: int) -> UnsentSources:
    """Return which sources are worth examining, with one statement."""
    return UnsentSources(*map(bool, tx.rows(sql("unsent_possible"), (now - _REPORTED_US,))[0]))


def list_unsent(tx: Tx, now: int, tenant: str | None) -> list[UnsentEvents]:
    """Return the newest :data:`MAX_READ` unsent events of one tenant or of all, by destination."""
    return list(map(UnsentEvents._make, tx.rows(sql("unsent_events"), (now - _REPORTED_US, tenant, MAX_READ))))

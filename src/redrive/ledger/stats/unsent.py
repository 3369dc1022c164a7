"""Events that named a destination which does not subscribe to them, and jobs that have no destination."""

from typing import Final, NamedTuple

from redrive.domain.units import DAY
from redrive.ledger.statements import sql
from redrive.ledger.tables.destinations import REMOVED_SUFFIX
from redrive.ledger.tables.event_type_uses import is_private
from redrive.ledger.tables.subscriptions import Subscriptions
from redrive.ledger.tx import Tx

_REPORTED_US: Final = 7 * DAY
"""Time for which an event is reported, unless a backfill sends it."""
MAX_READ: Final = 2_000


class UnsentEvents(NamedTuple):
    """The events of one type that one destination did not get."""

    destination_id: str
    tenant: str
    name: str
    is_endpoint: int
    event_type: str
    size: int
    since_at: int
    is_only_for_jobs: bool = False

    @property
    def is_removed(self) -> bool:
        return REMOVED_SUFFIX in self.name


class UnsentJobs(NamedTuple):
    """The events of one private type that named no destination, and to which no internal destination subscribed."""

    event_type: str
    size: int
    since_at: int
    last_at: int


class UnsentSources(NamedTuple):
    """The possible sources of work that has no waiting delivery."""

    has_schedules: bool
    has_unsent_events: bool
    has_unsent_jobs: bool
    has_halted_replays: bool
    has_running_replays: bool
    has_queue_stops: bool
    has_sweep_problems: bool
    has_overdue_erasures: bool
    has_expiry_streaks: bool


def find_sources(tx: Tx, now: int) -> UnsentSources:
    """Return which sources are worth examining, with one statement."""
    return UnsentSources(*map(bool, tx.rows(sql("unsent_possible"), (now - _REPORTED_US,))[0]))


def list_unsent(tx: Tx, now: int, tenant: str | None) -> list[UnsentEvents]:
    """Return the newest :data:`MAX_READ` unsent events of one tenant or of all, by destination and type."""
    subscriptions = Subscriptions(tx)
    groups = (UnsentEvents(*row) for row in tx.rows(sql("unsent_events"), (now - _REPORTED_US, tenant, MAX_READ)))
    return [
        events._replace(is_only_for_jobs=subscriptions.is_only_for_jobs(events.event_type, is_addressed=True))
        for events in groups
    ]


def list_unsent_jobs(tx: Tx, now: int, tenant: str | None) -> list[UnsentJobs]:
    """Return the unsent jobs of one tenant or of all, counting up to :data:`MAX_READ` of each type."""
    since = now - _REPORTED_US
    groups = (
        UnsentJobs(event_type, *tx.rows(sql("unsent_jobs"), (event_type, since, tenant, MAX_READ))[0])
        for (event_type,) in tx.rows(sql("unsent_job_types"), (since,))
        if is_private(tx, event_type)
    )
    return [jobs for jobs in groups if jobs.size]

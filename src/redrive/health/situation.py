"""Status records for the whole system, one tenant or one destination."""

import enum
from dataclasses import dataclass
from typing import NamedTuple

from redrive.health.blockers.records import HealthReport
from redrive.health.destination_health import ResponseSummary
from redrive.health.failures.records import FailureReport, FailureState
from redrive.ledger.records import Count, PauseView, Record


class HealthLevel(enum.IntEnum):
    """A destination's health, ordered from best to worst."""

    WORKS = 0
    BLOCKED = 1
    """The receiver is rate limiting us."""
    PAUSED = 2
    DISABLED = 3
    BREAKER = 4
    """The circuit breaker is not closed: only occasional trial deliveries are sent."""
    FAILS = 5
    """The destination has a failure group that is failing."""

    @property
    def label(self) -> str:
        """The lowercase name shown in all interfaces."""
        return self.name.lower()


class FailingDestination(NamedTuple):
    """A destination whose deliveries keep failing, or whose circuit breaker has tripped."""

    destination: str
    name: str
    since_at: int | None


def is_incident(destination: str, does: HealthLevel, affected: int) -> bool:
    """Return whether a named destination is failing and has ``affected`` (waiting or recently dead) deliveries."""
    return bool(destination and affected) and does >= HealthLevel.BREAKER


class OverallStatus(enum.StrEnum):
    """The overall status: the most serious condition that applies."""

    EMPTY = "empty"
    """No delivery has been accepted yet."""
    NO_WORKER = "no_worker"
    PAUSED = "paused"
    """A global pause is active."""
    UNSERVED = "unserved"
    """Deliveries are waiting for a handler that no running worker has."""
    FAILING = "failing"
    """A destination is failing."""
    KEPT_BACK = "kept_back"
    """A paused, disabled or rate-limiting destination has waiting or dead deliveries."""
    WAITS = "waits"
    """A delivery is long overdue, or some of the work has another blocker."""
    DYING = "dying"
    """Nothing is blocked, but there are recent dead letters."""
    FINE = "fine"


@dataclass(frozen=True, slots=True)
class DestinationSummary(Record):
    """A destination's health, backlog and dead-letter counts."""

    destination: str
    """A registered destination's ID, or the destination name given to jobs. Empty for jobs without one."""
    name: str
    tenant: str | None
    """None if the destination is not registered."""
    does: HealthLevel
    since_at: int | None
    until_at: int | None
    why: str | None
    """The reason that an operator or the engine recorded for the current state."""
    changed_at: int | None
    """Time of the last configuration change."""
    answers: ResponseSummary | None
    waits: int
    running: int
    more: bool
    """Whether the scan was truncated, so that ``waits`` and ``running`` are lower bounds."""
    total: int
    """Number of dead letters."""
    tested_at: int | None = None
    """Time of the successful test that showed recovery from failures."""
    in_doubt: int | None = None
    """Number of dead letters that may have taken effect. None if there are too many to inspect."""
    error_responses: int = 0
    """Number of those in ``in_doubt`` that received an error response and never lost a response."""
    failure_state: FailureState | None = None
    """The state of the destination's most urgent failure group, if it has any."""
    backoff: int = 0
    """Number of deliveries that are waiting or being retried after a failure."""
    partial: bool = False
    """Whether other deliveries succeeded while those of the most urgent group failed."""
    assessed: bool = True
    """False if only part of the backlog was examined, so that the destination may have failures that were not found."""


@dataclass(frozen=True, slots=True)
class SystemSummary(Record):
    """The status of the whole system or of one tenant."""

    now_at: int
    cause: OverallStatus
    due: Count
    oldest_due_us: int | None
    """Longest wait of a due delivery. The all-tenants view excludes deliveries in blocked limit scopes."""
    running: Count
    workers: int
    slots: int
    seen_at: int | None
    """The least recent heartbeat among running workers."""
    pauses: tuple[PauseView, ...]
    """The active pauses that affect the work in view."""
    accepted_at: int | None
    """When the last delivery was accepted."""
    startable: Count | None
    """Due deliveries that limits allow to start now. None in the view of one tenant."""
    dead: int
    """Number of open dead letters in the time window."""
    failures: FailureReport
    """The most urgent current failures."""
    health: HealthReport
    """The blockers, from which ``cause`` is derived."""
    delivered_at: int | None = None
    """Time of the last success. Only a brief summary whose ``cause`` is FINE has it."""
    standings: tuple[DestinationSummary, ...] = ()
    """Destinations that are unhealthy or have a failed backlog, worst first."""


@dataclass(frozen=True, slots=True)
class DestinationState(Record):
    """A destination's health and backlog."""

    destination: str
    name: str
    does: str
    since_at: int | None
    until_at: int | None
    why: str | None
    waits: int
    more: bool
    dead: int


@dataclass(frozen=True, slots=True)
class OverviewResponse(Record):
    """A health overview for one tenant or all tenants."""

    cause: OverallStatus
    due: Count
    oldest_due_us: int | None
    running: Count
    destinations: tuple[DestinationState, ...]

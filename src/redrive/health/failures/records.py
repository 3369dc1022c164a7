"""Records that describe current failures."""

import enum
import shlex
from dataclasses import dataclass
from typing import NamedTuple

from redrive.domain.failure_cause import FailureCause
from redrive.domain.limits import Gate, GateKind
from redrive.domain.outcome import IMPORT_CATEGORIES
from redrive.health.blockers.stuck_tenants import StuckReason
from redrive.ledger.records import Record
from redrive.ledger.tables.destinations import REMOVED_SUFFIX


class FailureKind(enum.StrEnum):
    """The subject of a failure group."""

    DESTINATION = "destination"
    """Webhooks to one destination."""
    HANDLER = "handler"
    """Jobs of one handler."""
    TENANT = "tenant"
    """One tenant's deliveries, which fail in several handlers or do not start."""


class FailureState(enum.StrEnum):
    """The state of a failure group, from the most urgent to the least."""

    FAILING = "failing"
    """Deliveries keep failing."""
    STUCK = "stuck"
    """A tenant's due deliveries do not start."""
    RECOVERED = "recovered"
    """Deliveries succeed again or a test passed, and a backlog remains."""
    INACTIVE = "inactive"
    """Only dead letters remain. They are few or over a day old, and nothing shows that the cause is fixed."""
    RETRYING = "retrying"
    """The failures are few or recent, and retries will probably succeed."""

    @property
    def is_active(self) -> bool:
        """Whether the failure is still happening, and needs attention."""
        return self in (FailureState.FAILING, FailureState.STUCK)

    @property
    def label(self) -> str:
        """The state in tables and pages, where ``recovered`` would suggest that the backlog has been sent."""
        labels = {FailureState.RECOVERED: "ready to recover", FailureState.INACTIVE: "not retrying"}
        return labels.get(self, self.value)


class FailureTrend(enum.StrEnum):
    """The number of newly failed deliveries in the last ten minutes, compared with the ten minutes before."""

    RISING = "rising"
    STEADY = "steady"
    FALLING = "falling"


@dataclass(frozen=True, slots=True)
class AffectedTenant(Record):
    """A tenant's number of deliveries in a failure group."""

    tenant: str
    count: int


@dataclass(frozen=True, slots=True, kw_only=True)
class FailureGroup(Record):
    """The waiting deliveries and open dead letters of one destination, handler or tenant that have the same cause."""

    id: str
    """An ID (``flr_...``) that depends only on the subject and the cause."""
    kind: FailureKind
    name: str
    """The name of the destination, handler or tenant."""
    cause: str
    """The cause in words, such as ``returned 503``. The wording may change between releases."""
    state: FailureState
    handler: str | None
    destination: str | None
    """The destination's ID, in a destination group."""
    tenant: str | None
    """The tenant, in a destination or tenant group."""
    category: str | None = None
    """The category of the last outcome. None if the group is stuck."""
    status: int | None = None
    error: str | None = None
    location: str | None = None
    """The line of the latest failure. ``filters`` select the function's other lines too."""
    task: str | None = None
    """The name of the Celery task, Dramatiq actor or BullMQ job, if the failures were imported or captured."""
    event_types: tuple[str, ...] = ()
    """Up to ten event types of the failed webhooks, the most frequent first."""
    message: str | None = None
    """The example's redacted exception message, if it was stored, or an explanation of an HTTP job's failure."""
    stuck_reason: StuckReason | None = None
    waiting: int
    """Number of deliveries that are in backoff or being retried. In a stuck group, the number that are due."""
    dead: int = 0
    blocked: int = 0
    """Number of other deliveries that wait behind these in their sequences."""
    more: bool = False
    """Whether the counts are lower bounds."""
    first_seen_at: int
    """The first failure among the group's remaining deliveries."""
    last_seen_at: int
    tenant_count: int
    top_tenants: tuple[AffectedTenant, ...]
    """The five tenants with the most deliveries."""
    handler_count: int
    trend: FailureTrend = FailureTrend.STEADY
    series: tuple[int, ...] = ()
    """Number of the group's deliveries that first failed in each five minutes of the last hour, oldest first."""
    example: str
    """The ID of the newest delivery. In a stuck group, a hanging or overdue delivery."""
    in_doubt: bool = False
    """Whether the oldest and newest dead letters may have taken effect, and need ``--allow-in-doubt``."""
    partial: bool = False
    """Whether other deliveries succeeded while these failed."""
    succeeded_at: int | None = None
    """The subject's last known success."""
    tested_at: int | None = None
    """The time of a test that the destination passed after the last failure."""
    new_version: str | None = None
    """A running application version that started after the workers on which these jobs last failed."""
    can_recover: bool = False
    """Whether the cause may be fixed, because the group has recovered or there is a new version. False if
    ``in_replay`` is true."""
    in_replay: bool = False
    """Whether the group's deliveries are already in replays that can still run. This is
    judged from the oldest and newest dead letter, and from the size of their replays."""
    paused: bool = False
    filters: dict[str, str | int]
    """The search filters that select the group's deliveries. In a stuck group, they select the whole tenant."""

    @property
    def subject(self) -> str:
        """The subject in words: ``handler mail``, ``task shop.charge`` or ``destination crm of tenant acme``."""
        if self.task:
            return f"task {self.task}"
        has_owner = self.kind is FailureKind.DESTINATION and self.tenant != "default"
        return f"{self.kind} {self.name}" + (f" of tenant {self.tenant}" if has_owner else "")

    @property
    def is_imported(self) -> bool:
        """Whether the failures occurred in Celery or in another consumer, which a pause does not stop."""
        return self.category in IMPORT_CATEGORIES

    @property
    def gate(self) -> Gate:
        """The limit scope that pauses the group."""
        return Gate(GateKind[self.kind.name], self.destination or self.name)

    @property
    def recover_command(self) -> str | None:
        """The command that retries and replays the group's deliveries. None if the group is stuck."""
        if self.state is FailureState.STUCK:
            return None
        options = [f"--{name} {shlex.quote(str(value))}" for name, value in self.filters.items()]
        if self.is_imported or self.in_doubt:
            options.append("--allow-in-doubt")
        elif self.kind is not FailureKind.DESTINATION:
            options.append("--include-retryable")
        return f"redrive recover {' '.join(options)}" + (" --resume" if self.paused else "")

    @property
    def cancel_command(self) -> str | None:
        """The command that closes the dead letters of a removed destination, which cannot be recovered. Else None."""
        is_removed = self.kind is FailureKind.DESTINATION and REMOVED_SUFFIX in self.name
        return f"redrive cancel --dead --destination {self.destination} --reason removed" if is_removed else None

    @property
    def pause_command(self) -> str:
        """The command that pauses the group's destination, handler or tenant, or resumes it if it is paused."""
        scope = f"--{self.kind} {shlex.quote(self.gate.name)}"
        return f"redrive resume {scope} --reason fixed" if self.paused else f"redrive pause {scope} --reason failing"


def cause_of(group: FailureGroup) -> FailureCause | None:
    """Return the cause of a handler's or destination's group. A tenant's group has several."""
    if group.handler is None or group.category is None:
        return None
    return FailureCause.of(
        group.handler, group.destination, group.task, group.category, group.status, group.error, group.location
    )


def trend_label(group: FailureGroup) -> str | None:
    """Return the trend to display, or None if the group is not failing or is too new to be called steady."""
    has_history = group.trend is not FailureTrend.STEADY or any(group.series[:-2])
    return group.trend.value if group.state is FailureState.FAILING and has_history else None


@dataclass(frozen=True, slots=True)
class FailureTotal(Record):
    """The number of failure groups of one kind in one state."""

    kind: FailureKind
    state: FailureState
    groups: int


@dataclass(frozen=True, slots=True)
class FailureReport(Record):
    """The current failures of one tenant or of all."""

    now_at: int
    as_of_at: int
    """When the failures were counted. With a large backlog, this is before ``now_at``."""
    complete: bool
    """Whether the whole backlog was examined. If not, groups may be missing and counts are lower bounds."""
    total: int
    """Number of groups found, including those that ``groups`` omits."""
    totals: tuple[FailureTotal, ...]
    groups: tuple[FailureGroup, ...]
    """The most urgent groups first. Within a state, the kinds take turns, each with its largest groups first."""

    @property
    def active(self) -> int:
        """Number of groups that are failing or stuck."""
        return sum(total.groups for total in self.totals if total.state.is_active)


class DestinationFailures(NamedTuple):
    """A destination's failed backlog, with the state and cause of its most urgent group."""

    state: FailureState
    waiting: int
    since_at: int
    last_at: int
    category: str
    status: int | None
    succeeded_at: int | None
    tested_at: int | None
    partial: bool


class DeadLetterTotal(NamedTuple):
    """The open dead letters of one handler, tenant or destination. Names that do not apply are empty."""

    by: str
    handler: str
    tenant: str
    destination: str
    letters: int
    oldest_at: int

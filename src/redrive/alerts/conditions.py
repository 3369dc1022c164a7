"""The conditions that alerts are about, derived from a health report without I/O.

A condition is that one incident or one surge exists. Incidents with the same code and kind of scope form a group, and
a large group is a single condition.
"""

from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from redrive.alerts.harm import Example, FailedWork, scope_id
from redrive.alerts.notices import SURGE
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.units import MINUTE
from redrive.health.blockers.dead_work import NEW_AGAIN_US
from redrive.health.blockers.records import BlockerCode, BlockerSeverity, HealthReport, WorkBlocker

Incidents = Mapping[str, Sequence[WorkBlocker]]
"""The incidents of each condition that holds, by the key ``GROUP/NAME``."""

MAX_EXAMPLES: Final = 20
SAME_START_US: Final = 5 * MINUTE
NEWS_FACTOR: Final = 3
"""A surge or a large group is announced again when it has grown by this factor."""
_MAX_TRACKED: Final = 100
"""More new incidents of one group than this are one condition."""
_MIN_STILL_MANY: Final = 10
_ALL_WORK: Final = scope_id("all", "", None)
_DESTINATIONS: Final = "destinations"
_TENANT_DESTINATIONS: Final = "tenant destinations"
"""Destinations that the team registered for tenants. There may be enough of them to hide the default tenant's."""
_CUSTOMER_DESTINATIONS: Final = "customer destinations"
_DEAD_AT_ENDPOINTS: Final = f"{BlockerCode.DEAD_LETTERS} all"
_DEAD_OWN_WORK: Final = f"{BlockerCode.DEAD_LETTERS} own"
"""The dead letters of handlers and of the default tenant's destinations, of which every failure is tracked."""
_RECEIVER_FAULTS: Final = frozenset(
    {BlockerCode.FAILING, BlockerCode.BREAKER_OPEN, BlockerCode.THROTTLED, BlockerCode.DISABLED}
)
"""The stages of one receiver's outage, which count as one incident."""
_CAUSES: Final = (BlockerCode.HANGING, BlockerCode.SEQUENCE_STOPPED, BlockerCode.FAILING, BlockerCode.DEAD_LETTERS)
_ALWAYS_FOUND: Final = (
    BlockerCode.NO_WORKER,
    BlockerCode.HANGING,
    BlockerCode.UNSERVED,
    BlockerCode.SEQUENCE_STOPPED,
    BlockerCode.SECRETS_EXPIRED,
    BlockerCode.SCHEDULE_STUCK,
    BlockerCode.REPLAY_HALTED,
    BlockerCode.DEAD_LETTERS,
    BlockerCode.ROWS_REMAIN,
    SURGE,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Surge(WorkBlocker):
    """A rise in a subject's share of failures. Only notices report these, with the code ``surge``."""

    share: float = 0
    """The current share of failures, or their rate if they are imported. 0 if the summary gives neither."""
    task: str | None = None

    def as_dict(self) -> dict[str, Any]:
        values = WorkBlocker.as_dict(self) | {"code": SURGE}
        return {name: value for name, value in values.items() if name not in ("share", "task")}


class PartialSurge(Surge):
    """A surge that spares some event types. Its alert gets an update if it spreads."""

    __slots__ = ()


@dataclass(slots=True, kw_only=True)
class Condition:
    """The stored state of one condition."""

    key: str
    first_seen_at: int
    resolve_after_us: int
    since_at: int
    """When the harm began."""
    missing_since: int | None = None
    harm_found_at: int | None = None
    """When harmed work was last found although the condition was missing."""
    alert_id: str | None = None
    has_returned: bool = False
    """Whether a notice is owed, although the condition has an alert or had one before."""
    victim: str = ""
    """The :func:`sole_victim` that the last notice about failing jobs or a surge named."""
    scopes: list[str] = field(default_factory=list)
    examples: list[str] = field(default_factory=list)
    """The IDs of the first and the latest deliveries that the incidents named."""
    example_scopes: list[str] = field(default_factory=list)
    """The scopes of the latest examples, followed by the :attr:`Example.cause` of one."""
    last_died_at: int = 0
    share: float = 0
    """The :attr:`Surge.share` that the last notice gave, or a far lower one since."""
    code: str = field(init=False)
    """The kind of condition. It is the first word of the key, and is not stored."""

    def __post_init__(self) -> None:
        self.code = self.key.partition(" ")[0]

    @property
    def group(self) -> str:
        return self.key.partition("/")[0]

    @property
    def is_dead_work(self) -> bool:
        return self.code == BlockerCode.DEAD_LETTERS

    @property
    def is_surge(self) -> bool:
        return self.code == SURGE

    @property
    def rank(self) -> int:
        """The position in a notice: surges, then causes of failure, then other incidents."""
        return 0 if self.is_surge else 1 if self.code in _CAUSES else 2

    @property
    def is_about_rows(self) -> bool:
        return self.code == BlockerCode.ROWS_REMAIN

    @property
    def is_always_found(self) -> bool:
        """Whether a survey finds the cause even if it examines only part of the backlog."""
        return self.code in _ALWAYS_FOUND

    def is_new_again(self, incident: WorkBlocker, died_at: int, now: int) -> bool:
        """Return whether an announced condition needs a new alert, which pages, unlike an update."""
        if self.alert_id is None:
            return False
        if self.is_dead_work:
            return 0 < self.last_died_at < died_at - NEW_AGAIN_US
        if not self.is_surge:
            return now - (self.missing_since or now) > NEW_AGAIN_US
        if self.missing_since and incident.since_at > (self.last_died_at or self.missing_since) + SAME_START_US:
            return True
        return 0 < NEWS_FACTOR * self.share <= _share_of(incident)

    def is_back(self, blockers: Sequence[WorkBlocker]) -> bool:
        """Return whether an incident returned before its alert resolved, as after a pause or an acknowledgement."""
        if self.is_dead_work:
            return bool(self.alert_id) and 0 < self.last_died_at < min(blocker.since_at for blocker in blockers)
        return not self.is_surge and self.harm_found_at is not None

    def observe_extent(self, blockers: Sequence[WorkBlocker]) -> None:
        """Owe an update if failures have spread, and follow a share that has fallen, so that its next rise is news."""
        share = _share_of(blockers[0])
        if self.alert_id and share and not self.share:  # announced without its share
            self.record_extent(blockers)
        elif NEWS_FACTOR * share <= self.share:
            self.share = share
        self.has_returned |= self.victim not in ("", sole_victim(blockers))

    def record_extent(self, blockers: Sequence[WorkBlocker]) -> None:
        """Remember how much of the work a notice has described."""
        self.victim, self.share = sole_victim(blockers), _share_of(blockers[0])

    def locate(self, blockers: Sequence[WorkBlocker], examples: Mapping[str, Example]) -> None:
        """Record which work the condition's incidents affect."""
        named = [
            blocker.delivery for blocker in blockers[:MAX_EXAMPLES] if blocker.delivery and blocker.delivery in examples
        ]
        if self.is_surge:
            scopes = {*self.scopes, *(scope_id(surge.scope, surge.name, surge.tenant) for surge in blockers)}
        else:
            scopes = {scope_id(blocker.scope, blocker.name, _owner(blocker)) for blocker in blockers[:MAX_EXAMPLES]}
        self.scopes = sorted(scopes)
        if named:
            self.examples = list(dict.fromkeys([*self.examples[:1], *named]))
            scopes = {scope for delivery in named for scope in examples[delivery].scopes}
            self.example_scopes = [*sorted(scopes), examples[named[0]].cause]

    def overlaps(self, other: Condition) -> bool:
        """Return whether a condition of another group concerns the same work. One about all work stays separate."""
        if self.group == other.group or _ALL_WORK in (*self.scopes, *other.scopes):
            return False
        return any(
            not {*outer.scopes, *outer.examples}.isdisjoint([*inner.scopes, *inner.examples, *inner.example_scopes])
            for outer, inner in ((self, other), (other, self))
        )

    def continues(self, other: Condition) -> bool:
        """Return whether this updates the recent alert of ``other``: it began with it, or the failing work has died."""
        if other.is_dead_work or self.first_seen_at - other.first_seen_at > NEW_AGAIN_US:
            return False
        if other.is_about_rows and not set(self.examples).isdisjoint(other.examples):  # the sweep's own job
            return True
        has_died = self.is_dead_work and self._has_cause_of(other)
        return (has_died or abs(self.since_at - other.since_at) <= SAME_START_US) and self.overlaps(other)

    def repeats(self, other: Condition) -> bool:
        """Return whether ``other`` has announced the cause of this retrying work: a first surge, or a refused sweep."""
        is_first_retrying = self.is_surge and not (self.last_died_at or self.has_returned)
        is_refused_sweep = other.is_about_rows and self.code == BlockerCode.FAILING
        return (is_first_retrying or is_refused_sweep) and self._has_cause_of(other) and self.continues(other)

    def _has_cause_of(self, other: Condition) -> bool:
        return not other.is_surge and any(cause in other.example_scopes for cause in self.example_scopes[-1:])

    def renames(self, other: Condition) -> bool:
        """Return whether ``other`` is the same cause under the key of release 0.9.0, which included a line number."""
        is_comparable = other.missing_since is not None and self.group == other.group and self.scopes == other.scopes
        return is_comparable and self.since_at <= max(other.first_seen_at, other.last_died_at)

    def harm_remains(self, examples: Mapping[str, Example], failed: Iterable[FailedWork]) -> bool:
        """Return whether work is still unsettled that the condition affected before it went missing."""
        scopes = set(self.scopes)
        return any(examples[delivery].is_unsettled for delivery in self.examples if delivery in examples) or any(
            (work.is_replayed or not self.is_dead_work)
            and work.first_due_at <= (self.missing_since or 0)
            and work.last_failed_at >= self.since_at
            for work in failed
            if not scopes.isdisjoint(work.scopes)
        )


def find_conditions(
    report: HealthReport, tracked: Mapping[str, Condition], endpoints: Container[str], owned: Container[str]
) -> Incidents:
    """Return the conditions that hold. ``owned`` are the destinations of one tenant, including the ``endpoints``."""
    groups: dict[str, dict[str, WorkBlocker]] = {}
    for blocker in report.blockers:
        if blocker.severity is BlockerSeverity.INCIDENT:
            group, name = _classify(blocker, endpoints, owned)
            groups.setdefault(group, {}).setdefault(f"{group}/{name}", blocker)
    incidents: dict[str, Sequence[WorkBlocker]] = {}
    for group, members in groups.items():
        many = [key for key in tracked if key.startswith((f"{group}/at least ", f"{group}/any"))]
        if group in (_CUSTOMER_DESTINATIONS, _DEAD_AT_ENDPOINTS):
            # These wait for the digest. Only the alerts that an earlier release opened about them continue.
            incidents |= {key: list(members.values()) for key in (*many, *members) if key in tracked}
            continue
        described_at = max((tracked[key].first_seen_at for key in many), default=0)
        new = {key for key, blocker in members.items() if blocker.since_at > described_at}
        tracks_new = len(new) <= _MAX_TRACKED or group == _DEAD_OWN_WORK or group.endswith(" handler")
        named = members if len(members) <= _MAX_TRACKED else new if tracks_new else ()
        incidents |= {key: [blocker] for key, blocker in members.items() if key in named or key in tracked}
        if not tracks_new and len(new) >= (NEWS_FACTOR - 1) * (len(members) - len(new)):
            many.append(f"{group}/at least {_MAX_TRACKED}" + (f" since {described_at}" if many else ""))
        if len(members) >= _MIN_STILL_MANY:
            incidents |= dict.fromkeys(many, tuple(members.values()))
    return incidents


def surge_conditions(in_own_work: Sequence[Surge], at_endpoints: Sequence[Surge]) -> dict[str, Sequence[Surge]]:
    """Return a condition for each surge of the team's own work, and one for all customers' endpoints."""
    incidents = {f"{SURGE} endpoints/most": at_endpoints} if at_endpoints else {}
    for surge in in_own_work:
        subject = "tenant" if surge.scope == "handler" and surge.tenant and not surge.share else surge.scope
        incidents[f"{SURGE} {subject}/{surge.id}"] = [surge]
    return incidents


def _owner(blocker: WorkBlocker) -> str | None:
    """Return the tenant that owns an incident's scope. A handler's failure can spread from one tenant to others."""
    return None if blocker.code.is_failure and blocker.scope == "handler" else blocker.tenant


def _share_of(blocker: WorkBlocker) -> float:
    """Return a surge's share of failures, or 0 for another incident."""
    return blocker.share if isinstance(blocker, Surge) else 0


def sole_victim(blockers: Sequence[WorkBlocker]) -> str:
    """Return a hash of the only tenant or other part of the work that a failure affects, or else an empty string."""
    first = blockers[0]
    if isinstance(first, PartialSurge):
        return first.id
    return scope_id("tenant", first.tenant, None) if len(blockers) == 1 and first.tenant and not _owner(first) else ""


def _classify(blocker: WorkBlocker, endpoints: Container[str], owned: Container[str]) -> tuple[str, str]:
    """Return an incident's group, and its name in that group."""
    is_own_work = _owner(blocker) in (None, DEFAULT_TENANT)
    if blocker.code is BlockerCode.DEAD_LETTERS and blocker.scope != "all" and is_own_work:
        return _DEAD_OWN_WORK, blocker.id
    if blocker.code not in _RECEIVER_FAULTS or blocker.scope not in ("destination", "credential"):
        return f"{blocker.code} {blocker.scope}", blocker.id
    name = f"{blocker.scope} {blocker.name}"
    if blocker.name in endpoints:
        return _CUSTOMER_DESTINATIONS, name
    if blocker.tenant is not None and blocker.name not in owned:  # one tenant's part of a shared destination
        name = scope_id(blocker.scope, blocker.name, blocker.tenant)
    return _DESTINATIONS if is_own_work else _TENANT_DESTINATIONS, name

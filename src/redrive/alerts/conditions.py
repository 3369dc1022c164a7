"""The conditions that alerts are about, derived from a health report without I/O.

A condition is that one incident or one surge exists. Incidents with the same code and kind of scope form a group, and
a large group is a single condition.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from redrive.alerts.harm import Example, FailedWork, scope_id
from redrive.alerts.notices import SURGE
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.units import MINUTE
from redrive.insight.health.records import BlockerCode, BlockerSeverity, HealthReport, WorkBlocker

Incidents = Mapping[str, Sequence[WorkBlocker]]
"""The incidents of each condition that holds, by the key ``GROUP/NAME``."""

MAX_EXAMPLES: Final = 20
SAME_START_US: Final = 5 * MINUTE
_MAX_TRACKED: Final = 100
"""A group with more incidents than this is one condition."""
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


class Surge(WorkBlocker):
    """A rise in a subject's share of failures. Only notices report these, with the code ``surge``."""

    __slots__ = ()

    def as_dict(self) -> dict[str, Any]:
        return {**super().as_dict(), "code": SURGE}


class PartialSurge(Surge):
    """A surge that spares most of the subject's work, or some event types. Its alert gets an update if it spreads."""

    __slots__ = ()


@dataclass(slots=True, kw_only=True)
class Condition:
    """The stored state of one condition. Workers of 0.9.0 read it too, and fail on a field that they do not know."""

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
    """Whether the condition began anew while its alert was still open."""
    victim: str = ""
    """The :func:`sole_victim` that the last notice about failing jobs or a surge named."""
    scopes: list[str] = field(default_factory=list)
    examples: list[str] = field(default_factory=list)
    """The IDs of the first and the latest deliveries that the incidents named."""
    example_scopes: list[str] = field(default_factory=list)
    last_died_at: int = 0

    @property
    def group(self) -> str:
        return self.key.partition("/")[0]

    @property
    def is_dead_work(self) -> bool:
        return self.key.startswith(BlockerCode.DEAD_LETTERS)

    @property
    def is_surge(self) -> bool:
        return self.key.startswith(SURGE)

    @property
    def rank(self) -> int:
        """The position in a notice: surges, then causes of failure, then other incidents."""
        return 0 if self.is_surge else 1 if self.key.startswith(_CAUSES) else 2

    @property
    def is_about_rows(self) -> bool:
        return self.key.startswith(BlockerCode.ROWS_REMAIN)

    @property
    def is_always_found(self) -> bool:
        """Whether a survey finds the cause even if it examines only part of the backlog."""
        return self.key.startswith(_ALWAYS_FOUND)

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
            self.example_scopes = sorted({scope for delivery in named for scope in examples[delivery].scopes})

    def overlaps(self, other: Condition) -> bool:
        """Return whether a condition of another group concerns the same work. One about all work stays separate."""
        if self.group == other.group or _ALL_WORK in (*self.scopes, *other.scopes):
            return False
        return any(
            not {*outer.scopes, *outer.examples}.isdisjoint([*inner.scopes, *inner.examples, *inner.example_scopes])
            for outer, inner in ((self, other), (other, self))
        )

    def continues(self, other: Condition) -> bool:
        """Return whether this belongs to the alert of ``other``: it began with it, or the failing work has died."""
        if other.is_dead_work:
            return False
        if other.is_about_rows and not set(self.examples).isdisjoint(other.examples):  # the sweep's own job
            return True
        has_died = self.is_dead_work and not other.is_surge
        return (has_died or abs(self.since_at - other.since_at) <= SAME_START_US) and self.overlaps(other)

    def repeats(self, other: Condition) -> bool:
        """Return whether this continues ``other`` without news. Deaths, stuck rows and other work's surges are news."""
        is_news = self.is_dead_work or (self.is_surge and (other.is_surge or self.last_died_at or not self.examples))
        return not (is_news or self.is_about_rows) and self.continues(other)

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
        tracks_all = len(members) <= _MAX_TRACKED or group == _DEAD_OWN_WORK
        incidents |= {key: [blocker] for key, blocker in members.items() if tracks_all or key in tracked}
        if not tracks_all or (many and len(members) >= _MIN_STILL_MANY):
            incidents |= {key: list(members.values()) for key in many or [f"{group}/at least {_MAX_TRACKED}"]}
    return incidents


def surge_conditions(in_own_work: Sequence[Surge], at_endpoints: Sequence[Surge]) -> Incidents:
    """Return a condition for each surge of the team's own work, and one for all customers' endpoints."""
    incidents: dict[str, Sequence[WorkBlocker]] = {f"{SURGE} endpoints/most": at_endpoints} if at_endpoints else {}
    for surge in in_own_work:
        subject = "tenant" if surge.scope == "handler" and surge.tenant else surge.scope
        incidents[f"{SURGE} {subject}/{surge.id}"] = [surge]
    return incidents


def _owner(blocker: WorkBlocker) -> str | None:
    """Return the tenant that owns an incident's scope. A handler's failure can spread from one tenant to others."""
    return None if blocker.code.is_failure and blocker.scope == "handler" else blocker.tenant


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

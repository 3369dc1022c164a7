"""The rules that combine failed deliveries into groups, and give each group its state. There is no I/O."""

import math
from collections import Counter, defaultdict
from collections.abc import Container, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from redrive.domain.failure_cause import FailureCause, without_line
from redrive.domain.handlers import WEBHOOK, is_http_job, is_reported_error
from redrive.domain.outcome import Category
from redrive.domain.services import STILL_RUNNING
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.health.blockers.progress import STALLED_US
from redrive.health.failures.records import FailureKind, FailureState, FailureTrend
from redrive.ledger.stats.failures import FailureCount, Success

MIN_DELIVERIES: Final = 5
"""Number of failed deliveries from which a failure is not an isolated one."""
PERSISTENT_US: Final = 30 * SECOND
"""Time after which a delivery that has failed repeatedly is no longer expected to succeed by itself."""
_FEW_REPEATED: Final = 2
_PERSISTENT_FEW_US: Final = 5 * MINUTE
"""The same time if at most ``_FEW_REPEATED`` deliveries keep failing while others succeed, which may be chance."""
_MIN_DEAD_WITHOUT_SUCCESS: Final = 2
_MAIN_TENANTS: Final = 5
_MIN_HANDLERS: Final = 3
_MIN_SHARE: Final = 0.25
"""A tenant gets its own group if it has this share of one cause's deliveries in each of ``_MIN_HANDLERS`` handlers."""
_GENERIC_ERRORS: Final = frozenset({"Error", "Exception"})
"""The base classes of JavaScript and Python, which unrelated bugs share."""
_REQUESTED_WAITS: Final = frozenset(
    {Category.HTTP_429, Category.RETRY_REQUESTED, Category.THROTTLED, Category.SHUTDOWN}
)
_REQUESTED_WAIT_US: Final = HOUR
"""Time for which one job, or a tenant's webhooks, may normally wait at the request of a receiver or handler."""
_PAYLOAD_FAULTS: Final = frozenset({Category.PAYLOAD_INVALID, Category.UNDECODABLE})
_QUIET_INTERVALS: Final = 20
_QUIET_RANGE_US: Final = (MINUTE, 3 * HOUR)
"""A partial failure has ended after ``_QUIET_INTERVALS`` of its mean intervals without a failure, within this range."""


class GroupKey(NamedTuple):
    """The subject and cause of a group."""

    kind: FailureKind
    subject: str
    category: str
    status: int | None = None
    error: str | None = None
    function: str | None = None
    """The location without its line, which a deploy can move without changing the cause."""
    task: str | None = None


class Backlog:
    """The sum of several counts."""

    __slots__ = (
        "blocked",
        "counts",
        "dead",
        "failed",
        "first_at",
        "last_at",
        "repeated",
        "repeated_since_at",
        "seq",
        "waiting",
    )

    def __init__(self, counts: Sequence[FailureCount]) -> None:
        self.counts = counts
        self.waiting = sum(count.waiting for count in counts)
        self.dead = sum(count.dead for count in counts)
        self.blocked = sum(count.blocked for count in counts)
        self.failed = self.waiting + self.dead - sum(count.postponed for count in counts)
        self.first_at = min(count.first_at for count in counts)
        self.last_at = max(count.last_at for count in counts)
        self.repeated = sum(count.repeated for count in counts)
        self.repeated_since_at = min((at for count in counts if (at := count.repeated_since_at)), default=None)
        self.seq = max(count.newest_seq for count in counts)

    def sample_dead(self) -> set[int]:
        """Return the seqs of the oldest and newest dead letters. Reading every one's attempts would be too slow."""
        seqs = [seq for count in self.counts for seq in (count.oldest_dead_seq, count.newest_dead_seq) if seq]
        return {min(seqs), max(seqs)} if seqs else set()


class TenantFailures(NamedTuple):
    """One tenant's part of a handler's group, and the time of its last known success with that handler, or 0."""

    backlog: Backlog
    succeeded_at: int


class Group:
    """A group's deliveries, and the evidence about its state."""

    def __init__(self, key: GroupKey, counts: Sequence[FailureCount], own: Sequence[FailureCount] = ()) -> None:
        self.key = key
        self.backlog = Backlog(counts)
        """The deliveries that the group's filters select."""
        self.own = Backlog(own) if 0 < len(own) < len(counts) else self.backlog
        """Those that no tenant group explains. They determine the state until they have recovered."""
        self.handlers = {count.handler for count in counts}
        self.succeeded_at: int | None = None
        self.tested_at: int | None = None
        self.partial = False
        self.only_other_work_succeeds = False
        """Whether the successes since the last failure are of other event types, handlers or groups than its own."""
        self.main_tenants: list[TenantFailures] = []
        """The tenants with the most failed jobs, if successes were looked up."""
        self.state = FailureState.RETRYING


def build_groups(counts: Iterable[FailureCount]) -> list[Group]:
    """Group webhooks by destination and cause, and jobs by handler and cause or, where that explains them, by tenant.

    Each group contains everything that its filters select. A handler group therefore includes the deliveries of a
    tenant group with the same cause, and is dropped if it has no others.
    """
    members: dict[GroupKey, list[FailureCount]] = defaultdict(list)
    for count in counts:
        members[_key_of(count)].append(count)
    for key in [key for key in members if key.status is not None or key.task is not None]:
        if (wider_key := key._replace(status=None, task=None)) in members:  # no filter selects their absence
            members[wider_key] += members.pop(key)
    tenant_members: dict[tuple[str, str, str | None], list[FailureCount]] = {
        cause: [] for cause in _tenant_causes(members)
    }
    groups = []
    for key, group_counts in members.items():
        own = []
        for count in group_counts:
            explained = tenant_members.get((count.tenant, count.category, count.error))
            if explained is not None:
                explained.append(count)
            if explained is None or key.kind is FailureKind.DESTINATION:
                own.append(count)
        if own:
            groups.append(Group(key, group_counts, own))
    groups += [
        Group(GroupKey(FailureKind.TENANT, tenant, category, None, error), group_counts)
        for (tenant, category, error), group_counts in tenant_members.items()
    ]
    return [group for group in groups if group.own.failed]


def _key_of(count: FailureCount) -> GroupKey:
    if count.handler == WEBHOOK:
        return GroupKey(FailureKind.DESTINATION, count.destination, count.category, count.status)
    if is_http_job(count.handler) and not is_reported_error(count.handler, count.category):
        return GroupKey(FailureKind.HANDLER, count.handler, count.category, count.status)
    function = count.location and without_line(count.location)
    return GroupKey(FailureKind.HANDLER, count.handler, count.category, None, count.error, function, count.task)


def _tenant_causes(members: dict[GroupKey, list[FailureCount]]) -> list[tuple[str, str, str | None]]:
    """Return each (tenant, category, exception class) that accounts for much of the failures of several handlers."""
    handlers: dict[tuple[str, str, str | None], set[str]] = defaultdict(set)
    for key, counts in members.items():
        is_shared = key.error in _GENERIC_ERRORS or key.category == Category.CREDENTIAL_REFUSED
        if key.kind is FailureKind.HANDLER and not is_shared:
            sizes = count_by_tenant(counts)
            threshold = _MIN_SHARE * sizes.total()
            for tenant, size in sizes.items():
                if size >= threshold and tenant != "default":
                    handlers[tenant, key.category, key.error].add(key.subject)
    return [cause for cause, names in handlers.items() if len(names) >= _MIN_HANDLERS]


def count_by_tenant(counts: Iterable[FailureCount]) -> Counter[str]:
    """Return the number of waiting and dead deliveries of each tenant."""
    sizes = Counter[str]()
    for count in counts:
        sizes[count.tenant] += count.waiting + count.dead
    return sizes


def split_by_tenant(group: Group) -> dict[str, Backlog]:
    """Return the backlogs of the tenants with the most deliveries. Omit those with one, unless there is no other."""
    sizes = count_by_tenant(group.own.counts)
    tenants = [tenant for tenant, size in sizes.most_common(_MAIN_TENANTS) if size > 1 or len(sizes) == 1]
    return {tenant: Backlog([count for count in group.own.counts if count.tenant == tenant]) for tenant in tenants}


def list_event_types(counts: Iterable[FailureCount]) -> list[str]:
    """Return the event types of failed webhooks, the most frequent first."""
    sizes = Counter[str]()
    for count in counts:
        if count.event_type is not None:
            sizes[count.event_type] += count.waiting + count.dead
    return sorted(sizes, key=lambda event_type: (-sizes[event_type], event_type))


def is_most_of(group: Group, *, handlers: Container[str] = (), event_types: Container[str | None] = ()) -> bool:
    """Return whether at least half of a group's deliveries have one of these handlers or event types."""
    counts = (count for count in group.own.counts if count.handler in handlers or count.event_type in event_types)
    return 2 * sum(count.waiting + count.dead for count in counts) >= group.own.waiting + group.own.dead


def similar_successes(group: Group, successes: Iterable[Success]) -> list[Success]:
    """Return the successes of a group's handlers, without those of deliveries that had failed with another cause.

    Those show only that the other cause is fixed. Workers' reports include them, so only a later report counts.
    """
    causes = {
        FailureCause.of(
            count.handler, count.destination, None, count.category, count.status, count.error, count.location
        )
        for count in group.own.counts
    }
    similar, other_at = [], 0
    for success in successes:
        if success.handler not in group.handlers:
            continue
        if success.failed_with is None or success.failed_with in causes:
            similar.append(success)
        else:
            other_at = max(other_at, success.at)
    return [success for success in similar if success.tenant is not None or success.at > other_at]


def assign_states(groups: Sequence[Group], now: int) -> None:
    """Set each group's state from its backlog and its evidence of successes."""
    unbroken = Counter[tuple[str, str]]()  # a subject's failures since its last success, whatever their causes
    for group in groups:
        if (group.succeeded_at or 0) < group.own.first_at and group.key.category not in _REQUESTED_WAITS:
            unbroken[group.key[:2]] += group.own.failed
    for group in groups:
        group.state = _state(group, now, is_outage=unbroken[group.key[:2]] >= MIN_DELIVERIES)
    tenant_states = {group.key: group.state for group in groups if group.key.kind is FailureKind.TENANT}
    for group in groups:
        if group.state is FailureState.RECOVERED:
            group.state = _state_of_later_failures(group, tenant_states)


def _state_of_later_failures(group: Group, tenant_states: Mapping[GroupKey, FailureState]) -> FailureState:
    """Return the worst state of the tenant groups whose jobs failed after a recovered group's own.

    Recovering the group would send those jobs too.
    """
    states = {
        tenant_states.get(GroupKey(FailureKind.TENANT, count.tenant, count.category, None, count.error))
        for count in group.backlog.counts
        if count.last_at > group.own.last_at
    }
    unrecovered = (FailureState.FAILING, FailureState.RETRYING, FailureState.INACTIVE)
    return next((state for state in unrecovered if state in states), FailureState.RECOVERED)


def _state(group: Group, now: int, *, is_outage: bool) -> FailureState:
    backlog = group.own
    if group.key.kind is not FailureKind.DESTINATION and any(
        _has_stalled(*part, now) for part in [(backlog, group.succeeded_at or 0), *group.main_tenants]
    ):
        return FailureState.FAILING
    if group.key.category in _REQUESTED_WAITS:
        if any(_has_hung(count, now) for count in backlog.counts):
            return FailureState.FAILING
        is_serious = now - backlog.first_at >= _REQUESTED_WAIT_US and not group.partial
    else:
        is_few = group.partial and backlog.repeated <= _FEW_REPEATED
        repeated_us = now - (backlog.repeated_since_at or now)
        is_serious = (
            repeated_us >= (_PERSISTENT_FEW_US if is_few else PERSISTENT_US)
            or (backlog.failed >= MIN_DELIVERIES and not group.partial)
            or (is_outage and (group.succeeded_at or 0) < backlog.first_at)
        )
    is_serious |= backlog.dead >= (MIN_DELIVERIES if group.succeeded_at else _MIN_DEAD_WITHOUT_SUCCESS)
    if (is_serious or backlog.dead) and _has_recovered(group, now):
        return FailureState.RECOVERED
    if backlog.dead and backlog.blocked and not backlog.waiting:
        return FailureState.FAILING
    if backlog.waiting:
        return FailureState.FAILING if is_serious else FailureState.RETRYING
    return FailureState.FAILING if is_serious and now - backlog.last_at < DAY else FailureState.INACTIVE


def _has_hung(count: FailureCount, now: int) -> bool:
    """Return whether a service keeps delaying a job because an earlier attempt is still running."""
    return count.status == STILL_RUNNING and count.waiting > 0 and now - count.first_at >= STALLED_US


def _has_stalled(backlog: Backlog, succeeded_at: int, now: int) -> bool:
    """Return whether several jobs wait after failures, whatever their cause, and none like them succeeds any more."""
    since_at = max(min((count.first_at for count in backlog.counts if count.waiting), default=now), succeeded_at)
    has_failures = backlog.failed > backlog.dead
    return backlog.waiting > 1 and has_failures and succeeded_at <= backlog.last_at and now - since_at >= STALLED_US


def _has_recovered(group: Group, now: int) -> bool:
    """Return whether the cause seems fixed. After a partial failure, a success alone does not show that."""
    backlog = group.own
    if group.key.category in _PAYLOAD_FAULTS:
        return False
    unproven = [part for part, succeeded_at in group.main_tenants if succeeded_at <= part.last_at]
    if any(_is_most_since_start(part, backlog) for part in unproven):
        return False
    if group.tested_at is not None and not (group.partial and group.only_other_work_succeeds):
        return True
    if (group.succeeded_at or 0) <= backlog.last_at or group.only_other_work_succeeds:
        return False
    # Other payloads' successes say nothing about a job that was rejected, kept failing beside them or stops a sequence.
    is_isolated = backlog.failed < MIN_DELIVERIES
    if is_isolated and (group.key.category == Category.REJECTED or (group.partial and backlog.repeated)):
        return False
    if backlog.blocked and (is_isolated or group.partial or backlog.dead):
        return False
    shortest_us, longest_us = _QUIET_RANGE_US
    quiet_us = _QUIET_INTERVALS * (backlog.last_at - backlog.first_at) // backlog.failed
    return not group.partial or now - backlog.last_at >= min(max(quiet_us, shortest_us), longest_us)


def _is_most_since_start(part: Backlog, backlog: Backlog) -> bool:
    """Return whether ``part`` has most of the failures, apart from those that had ended well before its first."""
    concurrent = Backlog([count for count in backlog.counts if count.last_at > part.first_at - MINUTE])
    return 2 * part.failed > concurrent.failed


def trend_of(series: Sequence[int]) -> FailureTrend:
    """Compare the last two buckets with the two before. A change within two standard deviations is steady."""
    recent, earlier = sum(series[-2:]), sum(series[-4:-2])
    if abs(recent - earlier) <= max(2 * math.sqrt(recent + earlier), earlier / 4):
        return FailureTrend.STEADY
    return FailureTrend.RISING if recent > earlier else FailureTrend.FALLING

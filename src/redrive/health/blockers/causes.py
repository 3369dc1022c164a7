"""The rules that decide why a group of deliveries is not moving, and how serious that is.

The survey applies them to the whole backlog, ``why`` to one delivery, and a replay to the deliveries that it queued.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import cache, cached_property, partial
from typing import Final, NamedTuple

from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.handlers import ALERT, WEBHOOK, WITHHELD, is_http_job
from redrive.domain.internal import NO_OWNER
from redrive.domain.limits import Breaker, Gate, GateKind
from redrive.domain.units import HOUR, MINUTE, SECOND
from redrive.domain.watch import StallReason
from redrive.health.blockers import wording
from redrive.health.blockers.activity import FleetActivity
from redrive.health.blockers.progress import STALLED_US, Progress
from redrive.health.blockers.records import BlockerCode, BlockerSeverity
from redrive.health.blockers.wording import ScopeWording, Wording
from redrive.ledger.lifecycle import unreachable
from redrive.ledger.limits import limit_scopes, pauses
from redrive.ledger.limits.limit_scopes import LimitView
from redrive.ledger.limits.scope_names import ScopeFormatter
from redrive.ledger.queries.own_reasons import without_reasons
from redrive.ledger.records import PauseView
from redrive.ledger.stats import backlog
from redrive.ledger.stats.backlog import BacklogGroup, KeyQueue, UnusableDestination
from redrive.ledger.stats.hangs import Hang, find_hangs
from redrive.ledger.stats.load import WaitCondition
from redrive.ledger.tables import watches
from redrive.ledger.tables.pools import Coverage
from redrive.ledger.tables.watches import QueueStall
from redrive.ledger.tx import Tx

BEHIND_HANG_US: Final = 30 * SECOND
"""Time for which a delivery must have been due to count as waiting for a hang."""
OVERDUE_US: Final = 5 * MINUTE
"""Time after which a due delivery is reported, whatever the cause. Matches the ``RedriveOldestDueTooOld`` alert."""
LONG_WAIT_US: Final = 30 * MINUTE
"""Time after which waiting for attempts that seem healthy, or in an overload, is an incident."""
LASTING_US: Final = 12 * HOUR
"""Time after which a cause is worth a digest, even if it is no incident."""
_STALL_US: Final = 3 * SECOND
"""Time that a consumer has to receive a replayed message before the wait is reported."""
_MAX_WAKEUP_CHECKS: Final = 200
INCIDENT, WARNING, INFO = BlockerSeverity
_LIMITS: Final = (BlockerCode.RATE, BlockerCode.CONCURRENCY)
_DELIBERATE: Final = (BlockerCode.PAUSED, BlockerCode.DISABLED)
_REPORTED_OTHERWISE: Final = (BlockerCode.NO_WORKER, BlockerCode.UNSERVED, BlockerCode.BREAKER_OPEN)
_BUSY_UTILISATION: Final = 0.5


class CauseScope(NamedTuple):
    """The work that a cause affects, and the tenant that owns all of it, if one does."""

    kind: str
    name: str = ""
    tenant: str | None = None


class Cause(NamedTuple):
    """One reason that deliveries wait. It is put into words only if it is displayed."""

    code: BlockerCode
    severity: BlockerSeverity | None
    """None for an ordinary wait, such as for the next token of a rate limit."""
    scope: CauseScope
    since_at: int
    describe: Callable[[], Wording]
    until_at: int | None = None
    detail: str = ""
    """Distinguishes causes that have the same code and scope."""
    limits: LimitView | None = None
    """The state of the limit scope, if that is the cause."""
    is_lasting: bool = False
    """Whether this is a long wait or a missed run. The digest lists it, and the health URL ignores it."""
    last_died_at: int | None = None
    stops_age: bool = False
    """Whether an operator's hold keeps the deliveries from expiring. A pause has its own setting."""

    @property
    def is_inherited_limit(self) -> bool:
        """Whether the cause is a rate or concurrency limit that every tenant or destination has."""
        return self.limits is not None and self.code.value in self.limits.inherited


class CauseFinder:
    """Applies the rules within one transaction, and reads each fact once.

    Args:
        tx: A read transaction.
        now: Ledger time.
        tenant: The tenant of all the deliveries that will be examined, if they have only one.
        is_confined: Whether the wording must reveal nothing about other tenants.
    """

    def __init__(self, tx: Tx, now: int, tenant: str | None = None, *, is_confined: bool = False) -> None:
        self._tx, self._now, self._tenant, self._is_confined = tx, now, tenant, is_confined
        self.names = ScopeFormatter(tx, qualifies=not is_confined)
        self.wording = ScopeWording(tx, now, self.names)
        self.activity = FleetActivity(tx, now)
        self._progress = Progress(tx, now, self.activity)
        self.limits: dict[Gate, LimitView] = {}
        """The restricted scopes among those that were loaded."""
        self._unserved = cache(self._find_unserved)

    @cached_property
    def destinations(self) -> dict[str, UnusableDestination]:
        """The destinations to which nothing can be sent."""
        return backlog.unusable_destinations(self._tx, self._now, self._tenant)

    @cached_property
    def _internal_destinations(self) -> dict[str, UnusableDestination]:
        return (
            self.destinations if self._tenant is None else backlog.unusable_destinations(self._tx, self._now, NO_OWNER)
        )

    @cached_property
    def pauses(self) -> dict[Gate, PauseView]:
        """The active pauses."""
        return {pauses.limit_scope_of(pause): pause for pause in pauses.list_active(self._tx, self._now)}

    @cached_property
    def hangs(self) -> dict[str, Hang]:
        """The hangs that the reader may see, by handler."""
        if self._is_confined and self.activity.hangs:
            own = [] if self._tenant is None else find_hangs(self._tx, self._now, self._tenant, with_loops=True)
            return {hang.handler: hang for hang in own}
        return self.activity.hangs

    @cached_property
    def _coverage(self) -> Coverage:
        return Coverage(self._tx, self._now)

    def load_limits(self, scopes: Iterable[Gate]) -> None:
        """Read the restrictions on some limit scopes into :attr:`limits`."""
        if unread := set(scopes) - self.limits.keys():
            self.limits |= {
                view.gate: view for view in limit_scopes.find_many(self._tx, self._now, unread, only_stored=True)
            }

    def examine(self, groups: Sequence[BacklogGroup]) -> Iterator[tuple[BacklogGroup, Cause]]:
        """Yield every reason that each group of unfinished deliveries is not running."""
        self.load_limits(scope for group in groups for scope in group.scopes)
        restrictions = {group: [*self._of_destination(group), *self._of_limits(group)] for group in groups}
        unreachable_seqs = self._find_unreachable([group for group in groups if not restrictions[group]])
        for group in groups:
            causes = list(restrictions[group])
            if group.seq in unreachable_seqs:
                scope = CauseScope("handler", group.handler)
                causes.append(self.of_lost_wakeup(scope, f"deliveries of handler {group.handler}", group.at))
            if group.condition == WaitCondition.HELD:
                causes.append(self._of_hold(group))
            causes += self._of_workers(group, is_stopped=any(map(self._stops_work, causes)))
            if group.is_due and all(cause.code in _LIMITS for cause in causes):
                causes = self._of_delay(group, causes)
            if group.is_due and group.at <= self._progress.since_at:
                causes = self._judge_progress(group, causes)
            yield from ((group, cause) for cause in causes)

    def _judge_progress(self, group: BacklogGroup, causes: list[Cause]) -> list[Cause]:
        """Make overdue work an incident if it makes no progress, and neither an operator nor a customer chose that."""
        if any(cause.severity is INCIDENT or cause.code in _DELIBERATE for cause in causes):
            return causes
        if automatic := list(filter(self._is_automatic, causes)):
            is_lasting = any(
                cause.code not in _LIMITS and cause.since_at <= self._progress.since_at for cause in automatic
            )
            if self._is_receivers_fault(automatic[0], group) or (
                not is_lasting and self._progress.has_successes(group)
            ):
                return causes
            return [cause._replace(severity=INCIDENT) if cause in automatic else cause for cause in causes]
        if self._is_limited(group) or not self._progress.is_passed_over(group):
            return causes
        scope = CauseScope("tenant", group.tenant, group.tenant)
        incident = Cause(BlockerCode.NOT_STARTING, INCIDENT, scope, group.at, partial(wording.passed_over, group))
        return [incident, *(cause for cause in causes if cause.code is not BlockerCode.NOT_STARTING)]

    def judge_long_wait(self, group: BacklogGroup, cause: Cause, half_aged_at: int) -> Cause:
        """Make a cause of overdue work an incident at half of ``max_age``, or else list it in the digest in time."""
        is_customers_choice = cause.code is BlockerCode.DISABLED and cause.severity is INFO
        if cause.severity in (None, INCIDENT) or cause.code in _REPORTED_OTHERWISE or is_customers_choice:
            return cause
        stops_age = cause.stops_age or any(
            self.pauses[scope].age == "stop" for scope in group.scopes if scope in self.pauses
        )
        if half_aged_at <= self._now and not (stops_age or self._is_receivers_fault(cause, group)):
            return cause._replace(severity=INCIDENT, describe=partial(wording.ageing, cause.describe), is_lasting=True)
        return cause._replace(is_lasting=self._now - max(group.at, cause.since_at) >= LASTING_US)

    def _is_receivers_fault(self, cause: Cause, group: BacklogGroup) -> bool:
        """Return whether a tenant's webhooks wait because its own receiver is slow or failing."""
        if group.handler != WEBHOOK or group.tenant == DEFAULT_TENANT:
            return False
        if cause.code is BlockerCode.CONCURRENCY and cause.scope.tenant is not None:
            return Gate.for_tenant(group.tenant, handler=WEBHOOK) in self.activity.last_starts
        return cause.detail == "paced" or self._is_automatic(cause)

    def _is_automatic(self, cause: Cause) -> bool:
        """Return whether redrive itself imposed a restriction, in response to failures."""
        if cause.code is BlockerCode.RATE:
            return (
                cause.limits is not None
                and cause.limits.origin == limit_scopes.ADAPTIVE
                and not cause.is_inherited_limit
            )
        return cause.code in (BlockerCode.BREAKER_OPEN, BlockerCode.THROTTLED)

    def _is_limited(self, group: BacklogGroup) -> bool:
        """Return whether a limit paces a group. Even a busy limit has a free token or place now and then."""
        views = (self.limits[scope] for scope in group.scopes if scope in self.limits)
        return any((view.utilisation or 0) >= _BUSY_UTILISATION for view in views)

    def _of_hold(self, group: BacklogGroup) -> Cause:
        if group.destination == WITHHELD:  # no operator chose this hold; one incident covers all tenants
            scope = CauseScope("destination", WITHHELD)
            return Cause(BlockerCode.HELD, INCIDENT, scope, group.at, partial(wording.withheld, self._tenant))
        scope = CauseScope("tenant", group.tenant, group.tenant)
        return Cause(BlockerCode.HELD, WARNING, scope, group.at, partial(wording.held, group), stops_age=True)

    def waits_only_for_tenant(self, group: BacklogGroup) -> bool:
        """Return whether a worker runs a group's handler, and no loaded scope except its tenant restricts it."""
        return self._coverage.runs(group.handler, group.envelope_version, group.pool) and all(
            cause.scope.kind == GateKind.TENANT.label for cause in self._of_limits(group)
        )

    def is_customers_choice(self, destination: str) -> bool:
        """Return whether a destination is an endpoint that its customer has disabled."""
        return destination in self.destinations and self.destinations[destination].is_disabled_by_customer

    def without_workers(self, since_at: int) -> Cause:
        """Return the cause for work that is due while no worker is running."""
        return Cause(BlockerCode.NO_WORKER, INCIDENT, CauseScope("all"), since_at, wording.no_worker)

    def of_lost_wakeup(self, scope: CauseScope, subject: str, since_at: int) -> Cause:
        """Return the cause for work that no worker will reach before its wake-up is repaired."""
        severity = INCIDENT if self._now - since_at >= STALLED_US else WARNING
        return Cause(BlockerCode.UNREACHABLE, severity, scope, since_at, partial(wording.unreachable, subject))

    def of_sequence(self, queue: KeyQueue, head: BacklogGroup) -> Cause:
        """Return the cause for a sequence that the dead letter ``head`` stops."""
        severity = INFO if head.destination_name and self.is_customers_choice(head.destination) else INCIDENT
        destination = self.destinations.get(head.destination) if head.destination_name else None
        is_disabled = destination is not None and not (destination.enabled or destination.is_disabled_by_customer)
        scope = CauseScope("sequence", queue.name, head.tenant)
        describe = partial(
            wording.sequence_stopped, queue, head, is_confined=self._is_confined, is_disabled=is_disabled
        )
        since_at = head.at if queue.replay is None else queue.replay.decided_at or queue.replay.created_at
        return Cause(BlockerCode.SEQUENCE_STOPPED, severity, scope, since_at, describe, detail=str(queue.key_id))

    def of_stalls(self) -> Iterator[tuple[QueueStall, Cause]]:
        """Yield the replayed messages that have not reached their consumers, with the cause."""
        for stall in watches.list_stalls(self._tx):
            if self._tenant in (None, stall.tenant) and self._now - stall.since_at >= _STALL_US:
                is_stopped = stall.reason in (StallReason.PAUSED, StallReason.NO_CONSUMER)
                cause = Cause(
                    code=BlockerCode.NOT_CONSUMED,
                    severity=WARNING if is_stopped or self._now - stall.since_at >= LONG_WAIT_US else INFO,
                    scope=CauseScope("destination", stall.destination),
                    since_at=stall.since_at,
                    describe=partial(wording.not_consumed, stall),
                    detail=f"{stall.reason} {stall.broker_queue}",
                )
                yield stall, cause

    def of_hang(self, hang: Hang, if_uncertain: BlockerSeverity = INFO) -> Cause:
        """Return the cause for a hang. One long call looks like a hang, so the harm decides unless it is certain."""
        visible = hang if self._tenant is None else hang._replace(tenants=frozenset())
        owner = self._tenant if self._is_confined else sole_tenant(hang.tenants)
        describe = partial(wording.hanging, visible, owner if self._tenant in (None, owner) else None)
        severity = INCIDENT if hang.is_certain else if_uncertain
        return Cause(BlockerCode.HANGING, severity, CauseScope("handler", hang.handler), hang.since_at, describe)

    def of_scope(self, view: LimitView, owner: str | None) -> Iterator[Cause]:
        """Yield the restrictions that now keep attempts from starting in a limit scope, which ``owner`` may own."""

        def cause(
            code: BlockerCode, text: Callable[[LimitView], Wording], since: int | None, until: int | None
        ) -> Cause:
            is_public = view.gate.kind is GateKind.ALL and code is BlockerCode.PAUSED
            is_hidden = self._is_confined and owner is None and not is_public
            describe = partial(wording.shared_scope, view.gate, code) if is_hidden else partial(text, view)
            severity = INFO if code.value in view.inherited else None if code in _LIMITS else WARNING
            return Cause(code, severity, scope, since or self._now, describe, until, view.handler or "", view)

        scope = CauseScope(view.kind, view.name, owner)
        if view.paused:
            pause = self.pauses.get(view.gate)
            if pause and self._is_confined and owner is None:
                pause = without_reasons(pause)
            text = partial(self.wording.paused, pause=pause)
            yield cause(BlockerCode.PAUSED, text, pause.paused_at if pause else None, view.paused_until_at)
        if view.blocked_until_at is not None:
            yield cause(BlockerCode.THROTTLED, self.wording.throttled, view.blocked_at, view.blocked_until_at)
        if view.breaker != Breaker.CLOSED.label:
            until = view.breaker_until_at or self._now
            yield cause(BlockerCode.BREAKER_OPEN, self.wording.breaker, view.breaker_since_at, until)
        if view.next_token_at is not None and view.next_token_at > self._now:
            yield cause(BlockerCode.RATE, self.wording.rate, None, view.next_token_at)
        if view.full:
            yield cause(BlockerCode.CONCURRENCY, self.wording.concurrency, None, None)

    def _find_unreachable(self, groups: Sequence[BacklogGroup]) -> set[int]:
        """Return the examples that have lost their wake-up, among the groups that have waited longest."""
        oldest = sorted(groups, key=lambda group: group.at)
        due = [group.seq for group in oldest if group.condition == WaitCondition.DUE][:_MAX_WAKEUP_CHECKS]
        blocked = [group.seq for group in oldest if group.condition == WaitCondition.BLOCKED][:_MAX_WAKEUP_CHECKS]
        return unreachable.among_due(self._tx, self._now, due) | unreachable.among_blocked(self._tx, self._now, blocked)

    def _of_limits(self, group: BacklogGroup) -> Iterator[Cause]:
        for scope in filter(self.limits.__contains__, group.scopes if self.limits else ()):
            for cause in self.of_scope(self.limits[scope], group.owner_of(scope)):
                if not (group.is_due or cause.code is BlockerCode.PAUSED):
                    yield cause._replace(severity=None)
                elif cause.is_inherited_limit:  # reported at once, unlike a scope's own limit
                    yield cause._replace(since_at=group.at)
                else:
                    yield cause

    def _of_destination(self, group: BacklogGroup) -> Iterator[Cause]:
        known = self._internal_destinations if is_http_job(group.handler) else self.destinations
        destination = known.get(group.destination) if group.destination_name else None
        if destination is None:
            return
        scope = CauseScope("destination", group.destination, destination.tenant or None)
        stops_age = not destination.enabled and destination.probe_at is None and not destination.is_endpoint
        if self._is_confined and scope.tenant is None:
            code = BlockerCode.SECRETS_EXPIRED if destination.enabled else BlockerCode.DISABLED
            yield Cause(
                code,
                WARNING,
                scope,
                group.at,
                partial(wording.shared_scope, limit_scope_of(scope), code),
                stops_age=stops_age,
            )
            return
        if not destination.enabled:
            severity = WARNING
            if destination.is_disabled_by_customer or destination.is_removed:
                severity = INFO
            elif destination.probe_at is not None and not destination.is_endpoint:
                severity = INCIDENT  # redrive disabled it, and no customer gets a notice
            since, describe = destination.disabled_at or group.at, partial(wording.disabled, destination, self._now)
            yield Cause(
                BlockerCode.DISABLED, severity, scope, since, describe, destination.probe_at, stops_age=stops_age
            )
        if (expired_at := destination.secrets_expired_at) is not None and not destination.is_removed:
            describe = partial(wording.secrets_expired, destination, expired_at)
            yield Cause(
                BlockerCode.SECRETS_EXPIRED, INCIDENT if destination.enabled else None, scope, expired_at, describe
            )

    def _stops_work(self, cause: Cause) -> bool:
        return cause.code is BlockerCode.PAUSED or (cause.until_at or 0) > self._now

    def _of_workers(self, group: BacklogGroup, *, is_stopped: bool) -> Iterator[Cause]:
        """Report missing workers. A fleet that scales to zero rightly starts none for work that is stopped anyway."""
        severity = None
        if group.is_due and not is_stopped:
            severity = INCIDENT
        elif group.is_due or (group.condition == WaitCondition.LATER and self.activity.workers):
            severity = WARNING
        if (scope := self._unserved(group.handler, group.envelope_version, group.pool)) is not None:
            describe = partial(wording.unserved, group, scope.name if scope.kind == "pool" else None)
            if worker_name := self.activity.other_import_name(group.handler):
                describe = partial(wording.imported_differently, group, worker_name)
            yield Cause(BlockerCode.UNSERVED, severity, scope, group.at, describe)
        if not self.activity.workers:
            yield self.without_workers(group.at)._replace(severity=severity)

    def _find_unserved(self, handler: str, envelope_version: int, pool: str | None) -> CauseScope | None:
        if handler == ALERT:
            return None
        if unserved_pool := self._coverage.unserved_pool(handler, envelope_version, pool):
            return CauseScope("pool", unserved_pool)
        is_served = self._coverage.runs(handler, envelope_version, pool)
        return None if is_served or not self.activity.workers else CauseScope("handler", handler)

    def _of_delay(self, group: BacklogGroup, limits: list[Cause]) -> list[Cause]:
        """Explain due deliveries that nothing stops, except perhaps the rate and concurrency ``limits``."""
        waited_us = self._now - group.at
        if waited_us < BEHIND_HANG_US:
            return limits
        if hangs := self._hangs_ahead(group, limits):
            return [*limits, *(self._behind_hang(group, handler, WARNING if limits else INCIDENT) for handler in hangs)]
        if waited_us < (OVERDUE_US if limits else STALLED_US):
            return limits
        if limits:
            return [
                cause._replace(severity=self._limit_severity(cause, group), since_at=min(cause.since_at, group.at))
                for cause in limits
            ]
        if group.condition == WaitCondition.DUE:
            idle_us = self._now - max(group.at, self.activity.moved_at(group.handler))
            is_full = self.activity.is_full(group)
            is_busy = idle_us < STALLED_US or is_full
            views = (self.limits[limit_scope] for limit_scope in group.scopes if limit_scope in self.limits)
            if is_busy and not is_full and any(view.rate or view.concurrency for view in views):
                scope, describe = CauseScope("handler", group.handler), partial(wording.paced, group)
                return [Cause(BlockerCode.NOT_STARTING, INFO, scope, group.at, describe, detail="paced")]
        else:  # the handler's other attempts do not show that isolated processes start, or that leases are recovered
            idle_us, is_busy = waited_us, group.condition == WaitCondition.SOLO
        describe = partial(wording.not_starting, group, is_busy=is_busy)
        severity = _wait_severity(idle_us) if is_busy else INCIDENT
        return [Cause(BlockerCode.NOT_STARTING, severity, CauseScope("handler", group.handler), group.at, describe)]

    def _hangs_ahead(self, group: BacklogGroup, limits: Sequence[Cause]) -> set[str]:
        """Return the handlers whose hung attempts occupy the slots or the concurrency limit that a group needs."""
        if not self.activity.hangs:
            return set()
        if limits:
            full = [self.limits[scope] for scope in group.scopes if scope in self.limits and self.limits[scope].full]
            return {handler for view in full for handler in self.activity.hangs_filling_limit(view)}
        return self.activity.hangs_filling_slots(group, self._now - BEHIND_HANG_US)

    def _behind_hang(self, group: BacklogGroup, handler: str, severity: BlockerSeverity) -> Cause:
        if handler in self.hangs:
            return self.of_hang(self.hangs[handler], severity)
        return Cause(BlockerCode.HANGING, severity, CauseScope("all"), group.at, wording.foreign_hang)

    def _limit_severity(self, cause: Cause, group: BacklogGroup) -> BlockerSeverity:
        if cause.is_inherited_limit and (cause.code is BlockerCode.RATE or self._is_receivers_fault(cause, group)):
            return INFO
        if cause.code is BlockerCode.RATE:
            return INFO if (cause.until_at or 0) - self._now < OVERDUE_US else WARNING
        started_at = self.activity.last_starts.get(
            cause.limits.gate if cause.limits else limit_scope_of(cause.scope), self._now
        )
        return _wait_severity(self._now - max(group.at, started_at))


def sole_tenant(tenants: Collection[str]) -> str | None:
    """Return the only tenant, unless it is the default one, whose work is the application's own."""
    return next(iter(tenants)) if len(tenants) == 1 and DEFAULT_TENANT not in tenants else None


def limit_scope_of(scope: CauseScope) -> Gate:
    """Return the limit scope with the same kind and name."""
    return Gate(GateKind[scope.kind.upper()], scope.name)


def _wait_severity(idle_us: int) -> BlockerSeverity:
    """Rate a queue behind attempts that seem healthy, by the time for which it has not moved."""
    return INFO if idle_us < OVERDUE_US else WARNING if idle_us < LONG_WAIT_US else INCIDENT

"""The search for everything that blocks the work of one tenant, or of all."""

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from redrive.domain.failure_cause import FailureCause
from redrive.domain.handlers import HTTP_JOB_PREFIX, QUEUE_PREFIX, WEBHOOK
from redrive.domain.internal import NO_OWNER
from redrive.domain.limits import Gate, GateKind
from redrive.domain.outcome import Category
from redrive.domain.units import HOUR
from redrive.health.blockers import wording
from redrive.health.blockers.causes import (
    INCIDENT,
    INFO,
    LASTING_US,
    LONG_WAIT_US,
    OVERDUE_US,
    WARNING,
    Cause,
    CauseFinder,
    CauseScope,
    limit_scope_of,
    sole_tenant,
)
from redrive.health.blockers.dead_work import NEW_AGAIN_US, add_dead_letters, find_unacknowledged
from redrive.health.blockers.halted_replays import find_halted_replays, find_stall
from redrive.health.blockers.overdue_schedules import find_overdue_schedules
from redrive.health.blockers.progress import STALLED_US
from redrive.health.blockers.ranking import BlockerList
from redrive.health.blockers.records import BlockerCode, HealthReport
from redrive.health.blockers.remaining_rows import find_remaining_rows
from redrive.health.destination_state import read_blocks
from redrive.health.explanation import describe_failure
from redrive.health.failures.records import (
    FailureGroup,
    FailureKind,
    FailureReport,
    FailureState,
    cause_of,
)
from redrive.health.failures.snapshot import CurrentFailures
from redrive.health.failures.survey import MAX_GROUPS
from redrive.ledger.lifecycle import unreachable
from redrive.ledger.lifecycle.expected_causes import ExpectedCause, list_marks
from redrive.ledger.limits.inheritance import scope_of
from redrive.ledger.maintenance.overdue_erasures import list_overdue
from redrive.ledger.maintenance.queue_stops import read_stops
from redrive.ledger.records import NONE, Count
from redrive.ledger.statements import ALL_ROWS, prefer_index_scans, sql
from redrive.ledger.stats import backlog, duties, load, replays, throttled, unsent
from redrive.ledger.stats.backlog import BacklogGroup
from redrive.ledger.stats.cached_reads import with_cached_reads
from redrive.ledger.stats.failures import destination_names
from redrive.ledger.stats.load import WaitCondition
from redrive.ledger.tables import failing_work
from redrive.ledger.tables.location import is_copy
from redrive.ledger.tx import Tx

MAX_BLOCKERS: Final = 1_000
_MAX_FAILURE_GROUPS: Final = 200
_MAX_LOOKUPS: Final = 500
"""Number of unusable destinations, and of tenants, that are looked up beside the sample of a large backlog."""
_MAX_PER_TENANT: Final = 100
_MIN_EXPIRED: Final = 3
_MIN_QUEUE_STOP_US: Final = {
    "failing": STALLED_US,
    "no_worker": STALLED_US,
    "backlog": LONG_WAIT_US,
    "paused": LASTING_US,
    "poison": 0,
}
_EVERYTHING: Final = Gate(GateKind.ALL)


def survey_health(
    tx: Tx,
    now: int,
    *,
    tenant: str | None = None,
    within: Gate = _EVERYTHING,
    limit: int = 100,
    incidents_only: bool = False,
    ignored_handlers: Collection[str] = (),
    failures: CurrentFailures | None = None,
    for_alerts: bool = False,
) -> HealthReport:
    """Return the ranked blockers.

    Args:
        tx: A read transaction.
        now: Ledger time.
        tenant: Survey only this tenant's work, and reveal nothing about other tenants.
        within: Survey only the work in this limit scope.
        limit: Maximum number of blockers to describe.
        incidents_only: Describe only incidents and expected failures. The totals still count every blocker.
        ignored_handlers: Handlers whose work is left out.
        failures: The current failures of ``tenant``, if the caller also uses them.
        for_alerts: Read every unacknowledged dead letter, skip slowed tenants, count only waiting work as failing, and
            describe long waits and missed runs, which ``incidents_only`` otherwise leaves out.
    """
    tx = with_cached_reads(tx)
    failures = failures or CurrentFailures(tx, now, tenant)
    prefer_index_scans(tx)
    survey = _Survey(tx, now, tenant, within, ignored_handlers)
    survey.add_backlog()
    sources = unsent.find_sources(tx, now)
    if sources.has_running_replays:
        survey.add_running_replays()
    survey.add_closed_scopes()
    survey.add_hangs()
    survey.add_stalls()
    survey.add_stopped_sequences()
    is_complete = survey.add_failures(failures, for_alerts=for_alerts)
    if within == _EVERYTHING:
        if not for_alerts:
            survey.add_slowed_tenants()
        survey.add_copied_ledger()
        survey.add_background_work()
        if sources.has_schedules:
            survey.add_overdue_schedules()
        if sources.has_unsent_events:
            survey.add_unsent_events()
        if sources.has_unsent_jobs:
            survey.add_unsent_jobs()
        if sources.has_halted_replays:
            survey.add_halted_replays()
        if sources.has_expiry_streaks and tenant is None:
            survey.add_expiring_jobs()
        survey.add_worker_findings(sources)
        survey.add_unreachable_batches()
        survey.add_overloads()
    is_complete &= not any(group.more for group in survey.groups)
    return survey.blockers.report(limit, complete=is_complete, incidents_only=incidents_only, with_lasting=for_alerts)


class _Survey:
    """The steps of one survey, which each add to ``blockers``."""

    def __init__(self, tx: Tx, now: int, tenant: str | None, within: Gate, ignored_handlers: Collection[str]) -> None:
        self._tx, self._now, self._tenant, self._within = tx, now, tenant, within
        self._ignored_handlers = ignored_handlers
        self._finder = CauseFinder(tx, now, tenant, is_confined=tenant is not None)
        self.blockers = BlockerList(now, self._finder.names)
        self._has_failures = False
        lost = [group for group in self._finder.activity.running if group.condition == WaitCondition.LOST]
        waiting = self._read_waiting()
        if tenant is None and any(group.more for group in waiting):
            waiting += self._read_long_waits(waiting)
        self.groups = list(filter(self._includes, [*waiting, *lost, *backlog.awaiting_turn(tx, now)]))

    def _includes(self, group: BacklogGroup) -> bool:
        return (
            self._tenant in (None, group.tenant)
            and group.handler not in self._ignored_handlers
            and (self._within == _EVERYTHING or self._within in group.scopes)
        )

    def _read_waiting(self) -> list[BacklogGroup]:
        """Read the waiting deliveries. A sample of a large backlog is completed with those of unusable destinations."""
        groups = backlog.waiting_groups(self._tx, self._now, self._tenant)
        versions = {group.envelope_version for group in groups if group.handler == WEBHOOK and group.more}
        if not versions:
            return groups
        sampled = {group.destination for group in groups}
        missed = [row for row in self._finder.destinations.values() if row.destination_id not in sampled]
        missed = [row for row in missed if row.tenant and not (row.is_removed or row.is_disabled_by_customer)]
        missed.sort(
            key=lambda row: (not row.enabled, row.is_endpoint, -(row.secrets_expired_at or row.disabled_at or 0))
        )
        pairs = [(row.tenant, row.destination_id) for row in missed[:_MAX_LOOKUPS]]
        return groups + backlog.webhook_groups(self._tx, self._now, pairs, versions)

    def _read_long_waits(self, sample: list[BacklogGroup]) -> list[BacklogGroup]:
        """Read the holds that a sample has missed, and the due work of tenants that may have waited for long."""
        tx, now, names = self._tx, self._now, self._finder.names
        tenants = [group.tenant for group in self._finder.activity.running if group.at <= now - OVERDUE_US]
        due = [group for group in sample if group.is_due]  # which includes the oldest of each route
        half_aged = backlog.half_aged_times(tx, due, now - OVERDUE_US).values()
        if any(at <= now for at in [*half_aged, *(group.at + LASTING_US for group in due)]):
            oldest_first = sorted(throttled.scan_due(tx, now, None).groups, key=lambda group: group.due_at)
            scopes = [scope_of(scope) for group in oldest_first[:_MAX_LOOKUPS] for scope in group.scopes]
            names.load(scopes)
            tenants += filter(None, map(names.owner, scopes))
        groups = backlog.held_groups(tx, now) + backlog.due_groups(tx, now, set(tenants), _MAX_PER_TENANT)
        sampled = {(*group.scopes, group.condition) for group in sample if group.size}
        return [group._replace(more=True) for group in groups if (*group.scopes, group.condition) not in sampled]

    def add_backlog(self) -> None:
        half_aged = backlog.half_aged_times(self._tx, self.groups, self._now - OVERDUE_US)
        for group, cause in self._finder.examine(self.groups):
            if cause.code is BlockerCode.NO_WORKER and not (group.is_due or group.condition == WaitCondition.BLOCKED):
                continue
            if group.seq in half_aged:
                cause = self._finder.judge_long_wait(group, cause, half_aged[group.seq])
            self.blockers.add(
                cause, Count(group.size, group.more), group.delivery if cause.severity else None, [group.tenant]
            )

    def add_running_replays(self) -> None:
        """Add the started replays that wait for a worker, or have stalled."""
        for replay in replays.list_running(self._tx, self._tenant):
            remaining, is_in_scope = Count(replay.progress.remaining), self._within == _EVERYTHING
            if is_in_scope and not self._finder.activity.workers:
                self.blockers.add(self._finder.without_workers(replay.decided_at or self._now), remaining)
            elif stall := find_stall(self._tx, self._now, replay, self._finder):
                queued = list(filter(self._includes, backlog.replay_groups(self._tx, self._now, replay.number)))
                if is_in_scope or queued:
                    self.blockers.add(stall, remaining, queued[0].delivery if queued else None)

    def add_closed_scopes(self) -> None:
        """Add the pauses, circuit breakers and receivers' rate limiting behind which no due work was found."""
        blocked = read_blocks(self._tx, self._now, self._tenant) if any(group.is_due for group in self.groups) else {}
        closed = [*self._finder.pauses, *(Gate(GateKind.DESTINATION, name) for name in sorted(blocked))]
        closed = [scope for scope in closed if _EVERYTHING in (self._within, scope) or scope == self._within]
        closed = [
            scope for scope in closed if scope in self._finder.pauses or scope.name not in self._finder.destinations
        ]
        registered = destination_names(self._tx, [scope.name for scope in closed if scope.kind is GateKind.DESTINATION])
        owners = {Gate(GateKind.DESTINATION, key): tenant for key, (tenant, _) in registered.items() if tenant}
        owners |= {scope: scope.name for scope in closed if scope.kind is GateKind.TENANT}
        visible = [scope for scope in closed if scope == _EVERYTHING or self._tenant in (None, owners.get(scope))]
        self._finder.load_limits(visible)
        unknown = Count(0, more=any(group.more for group in self.groups))
        for scope in filter(self._finder.limits.__contains__, visible):
            for cause in self._finder.of_scope(self._finder.limits[scope], owners.get(scope)):
                self.blockers.add(cause, NONE if self.blockers.has(cause) else unknown)

    def add_hangs(self) -> None:
        """Add the hung attempts themselves, and the deliveries that wait for their locks and sequences."""
        hung = {group.seq: group for group in self._finder.activity.hung if self._includes(group)}
        queues = backlog.queues_behind(self._tx, hung)
        for hang in self._finder.hangs.values():
            if hang.is_looping:
                continue
            example = next((hung[seq].delivery for seq in hang.seqs if seq in hung), None)
            is_in_scope = self._within in (_EVERYTHING, Gate(GateKind.HANDLER, hang.handler))
            if example or (is_in_scope and hang.handler not in self._ignored_handlers):
                behind = sum(queue.behind.count for queue in queues if queue.seq in hang.seqs)
                self.blockers.add(
                    self._finder.of_hang(hang, WARNING if behind else INFO), Count(behind), example, hang.tenants
                )

    def add_stalls(self) -> None:
        for stall, cause in self._finder.of_stalls():
            if self._within in (_EVERYTHING, limit_scope_of(cause.scope), Gate(GateKind.TENANT, stall.tenant)):
                self.blockers.add(cause, Count(stall.size), tenants=[stall.tenant])

    def add_stopped_sequences(self) -> None:
        """Add the sequences that dead letters stop, and other jobs that have long waited for a lock or sequence."""
        queues = {queue.seq: queue for queue in backlog.stopped_sequences(self._tx, self._tenant)}
        blocked = {(group.handler, group.tenant): group for group in self.groups if _is_long_blocked(group, self._now)}
        for head in filter(self._includes, backlog.load_deliveries(self._tx, self._now, queues)):
            queue = queues[head.seq]
            example = None if queue.replay else head.delivery  # only its replay can send a reserved dead letter
            self.blockers.add(self._finder.of_sequence(queue, head), queue.behind, example)
            blocked.pop((head.handler, head.tenant), None)
        for group in blocked.values():
            scope, describe = CauseScope("handler", group.handler, group.tenant), partial(wording.blocked, group)
            cause = Cause(BlockerCode.NOT_STARTING, INFO, scope, group.at, describe, is_lasting=True)
            self.blockers.add(cause, Count(group.size, group.more), group.delivery)

    def add_failures(self, failures: CurrentFailures, *, for_alerts: bool) -> bool:
        """Add the dead letters and failing groups, and return whether the whole failed backlog was examined."""
        report = failures.report(MAX_GROUPS if for_alerts else _MAX_FAILURE_GROUPS)
        self._has_failures = bool(report.groups)
        groups = [group for group in report.groups if self._within in _scopes(group)]
        needs_waiting = False
        marks = list_marks(self._tx, self._tenant) if report.groups or self._within == _EVERYTHING else []
        if for_alerts:  # alerts report each surge themselves
            marks = [replace(mark, surging_since_at=None) for mark in marks]
        expected = find_expected(groups, marks)
        if self._within == _EVERYTHING:
            handlers = add_dead_letters(
                self.blockers, self._tx, self._now, self._tenant, groups, marks, is_exhaustive=for_alerts
            )
            dying = set() if for_alerts else handlers  # an alert reports dead work only as dead letters
            groups = [group for group in groups if group.waiting or (dying and group.handler in (None, *dying))]
            needs_waiting = WEBHOOK not in dying
            failing = [group for group in groups if group.state is FailureState.FAILING and cause_of(group)]
            if for_alerts and handlers and failing:  # their dead letters announce these causes, and a rise is a surge
                expected |= find_unacknowledged(self._tx, self._tenant, failing, self._now - NEW_AGAIN_US)
        self._add_limited_tenants([group for group in groups if group.state is FailureState.STUCK])
        latest: dict[FailureCause | str, FailureGroup] = {}
        for group in sorted(groups, key=lambda group: -group.last_seen_at):
            is_job = group.kind is not FailureKind.DESTINATION and group.handler not in self._ignored_handlers
            if is_job and group.state is FailureState.FAILING and not _only_stops_sequences(group):
                failure = latest.setdefault(cause_of(group) or group.id, group).cause
                self._add_failing_jobs(group, failure, is_expected=group.id in expected)
        self._add_failing_destinations(failures, groups, needs_waiting, expected)
        return report.complete and _lists_all_failing_jobs(report)

    def _add_failing_jobs(self, group: FailureGroup, failure: str, *, is_expected: bool) -> None:
        """Add a group to the blocker of its cause, which has a group for each line. ``failure`` names the latest."""
        subject, command = group.subject, group.recover_command
        is_shared = group.more or group.category == Category.CREDENTIAL_REFUSED
        tenants = [] if is_shared or group.tenant else [entry.tenant for entry in group.top_tenants]
        if (tenant := sole_tenant(tenants)) and command:
            subject += wording.of_tenant(tenant)
            command += "" if "tenant" in group.filters else wording.tenant_option(tenant)
        describe = partial(wording.failing, subject, failure, command, is_imported=group.is_imported)
        severity = INFO if is_expected else WARNING if self._is_paused(group) else INCIDENT
        scope = CauseScope(group.kind.value, group.name, group.tenant)
        detail = str(failure_cause.filters) if (failure_cause := cause_of(group)) else group.id
        cause = Cause(BlockerCode.FAILING, severity, scope, group.first_seen_at, describe, detail=detail)
        self.blockers.add(cause, Count(group.waiting + group.dead + group.blocked, group.more), group.example, tenants)

    def add_slowed_tenants(self) -> None:
        """Add the jobs that are slowed after failures. A sample of a large backlog may contain none of them."""
        partly_read = {group.handler for group in self.groups if group.more}
        is_postponed = partly_read or any(group.condition == WaitCondition.LATER for group in self.groups)
        if not (self._has_failures and is_postponed):
            return
        sizes = Counter[tuple[str, str, str]]()
        for group in self.groups:
            sizes[group.destination, group.tenant, group.handler] += group.size
        for work, since_at in failing_work.list_slowed(self._tx, self._tenant, ALL_ROWS).items():
            _, tenant, handler = work
            if sizes[work] or handler in partly_read:
                scope, describe = CauseScope("tenant", tenant, tenant), partial(wording.slowed, handler, tenant)
                cause = Cause(BlockerCode.SLOWED, WARNING, scope, since_at, describe, detail=handler)
                self.blockers.add(cause, Count(sizes[work], handler in partly_read))

    def _is_paused(self, group: FailureGroup) -> bool:
        paused = [entry for entry in group.top_tenants if Gate(GateKind.TENANT, entry.tenant) in self._finder.pauses]
        return group.paused or len(paused) == group.tenant_count

    def _add_limited_tenants(self, groups: list[FailureGroup]) -> None:
        """Add the limits of stuck tenants, which are found sooner than others, and in a backlog of any size."""
        self._finder.load_limits(group.gate for group in groups)
        for group in groups:
            view = self._finder.limits.get(group.gate)
            for cause in self._finder.of_scope(view, group.name) if view else ():
                if cause.severity in (None, INFO) and cause.code.value == group.stuck_reason:
                    waiting = NONE if self.blockers.has(cause) else Count(group.waiting, group.more)
                    self.blockers.add(
                        cause._replace(severity=WARNING, since_at=group.first_seen_at), waiting, group.example
                    )

    def _add_failing_destinations(
        self, failures: CurrentFailures, groups: list[FailureGroup], needs_waiting: bool, expected: set[str]
    ) -> None:
        """Add each failing webhook destination, including those beyond the listed ``groups``."""
        failing = {
            destination: failed
            for destination, failed in failures.destinations()[0].items()
            if failed.state is FailureState.FAILING
            and (failed.waiting or not needs_waiting)
            and destination.startswith("dst_")
            and destination not in self._finder.destinations  # that has a cause of its own
        }
        listed = {group.destination: group for group in reversed(groups)}
        backlogs = Counter[str]()
        for queued in self.groups:
            backlogs[queued.destination] += queued.size
        for destination, (tenant, name) in destination_names(self._tx, failing).items():
            failed, group, scope = (
                failing[destination],
                listed.get(destination),
                CauseScope("destination", destination, tenant),
            )
            scopes = {
                _EVERYTHING,
                Gate(GateKind.HANDLER, WEBHOOK),
                Gate(GateKind.TENANT, tenant),
                limit_scope_of(scope),
            }
            if (
                tenant == NO_OWNER  # its jobs are reported by handler
                or self._within not in scopes
                or self._tenant not in (None, tenant)
                or (group and _only_stops_sequences(group))
            ):
                continue
            subject, failure = (
                f"destination {name}{wording.of_tenant(tenant)}",
                group.cause if group else describe_failure(failed.category, failed.status),
            )
            command = group.recover_command if group else f"redrive recover --destination {destination}"
            severity = INCIDENT if scopes.isdisjoint(self._finder.pauses.keys()) else WARNING
            cause = Cause(
                BlockerCode.FAILING,
                INFO if destination in expected else severity,
                scope,
                failed.since_at,
                partial(wording.failing, subject, failure, command),
            )
            waiting = max(failed.waiting, backlogs[destination]) + (group.dead if group else 0)
            self.blockers.add(cause, Count(waiting, more=group is None or group.more), group.example if group else None)

    def add_copied_ledger(self) -> None:
        if self._tenant is None and is_copy(self._tx):
            cause = Cause(BlockerCode.LEDGER_COPIED, INCIDENT, CauseScope("all"), self._now, wording.ledger_copied)
            self.blockers.add(cause, NONE)

    def add_background_work(self) -> None:
        """Add the overdue schedules and other duties that wait for a worker."""
        if self._finder.activity.workers:
            return
        due = duties.next_due(self._tx, self._now - OVERDUE_US, duties.Served()) if self._tenant is None else None
        if due is not None and due.at < self._now - OVERDUE_US:
            self.blockers.add(self._finder.without_workers(due.at), NONE)

    def add_halted_replays(self) -> None:
        for cause, unsent_count, example in find_halted_replays(self._tx, self._now, self._tenant):
            self.blockers.add(cause, unsent_count, example)

    def add_overdue_schedules(self) -> None:
        for cause, previous_run in find_overdue_schedules(self._tx, self._now, self._tenant):
            self.blockers.add(cause, NONE, previous_run)

    def add_expiring_jobs(self) -> None:
        """Add the handlers whose jobs keep expiring. That is deliberate during a pause."""
        for handler, size, first_at, last_at, gap_us in self._tx.rows(sql("expiry_streaks")):
            is_lasting = size >= _MIN_EXPIRED and last_at - first_at >= OVERDUE_US
            if is_lasting and self._now - last_at < max(HOUR, 2 * gap_us) and handler not in self._ignored_handlers:
                is_paused = not self._finder.pauses.keys().isdisjoint((_EVERYTHING, Gate(GateKind.HANDLER, handler)))
                scope, describe = CauseScope("handler", handler), partial(wording.expiring, handler, size)
                cause = Cause(BlockerCode.EXPIRING, WARNING if is_paused else INCIDENT, scope, first_at, describe)
                self.blockers.add(cause, NONE)

    def add_unsent_events(self) -> None:
        """Add the destinations that events named in vain. A removal or a customer's subscriptions are deliberate."""
        groups = unsent.list_unsent(self._tx, self._now, self._tenant)
        is_truncated = sum(events.size for events in groups) >= unsent.MAX_READ
        for events in groups:
            severity = INFO if events.is_endpoint or events.is_removed else WARNING
            scope = CauseScope("destination", events.destination_id, events.tenant or None)
            describe = partial(wording.unsent, events)
            cause = Cause(BlockerCode.UNSENT, severity, scope, events.since_at, describe, detail=events.event_type)
            self.blockers.add(cause, Count(events.size, is_truncated))

    def add_unsent_jobs(self) -> None:
        """Add the private event types whose events had no internal destination to go to.

        The ledger cannot tell that such a job has been published again, so the incident ends when they stop coming.
        """
        for jobs in unsent.list_unsent_jobs(self._tx, self._now, self._tenant):
            scope = CauseScope("handler", HTTP_JOB_PREFIX + jobs.event_type)
            severity = INCIDENT if self._now - jobs.last_at < HOUR else WARNING
            cause = Cause(BlockerCode.UNSENT, severity, scope, jobs.since_at, partial(wording.unsent_jobs, jobs))
            self.blockers.add(cause, Count(jobs.size, jobs.size >= unsent.MAX_READ))

    def add_worker_findings(self, sources: unsent.UnsentSources) -> None:
        """Add the problems that workers have recorded in the ledger, because a survey cannot see them itself."""
        if sources.has_queue_stops:
            self.add_stopped_queues()
        if sources.has_sweep_problems:
            self.add_remaining_rows()
        if sources.has_overdue_erasures:
            self.add_overdue_erasures()

    def add_stopped_queues(self) -> None:
        """Add the queues whose messages do not reach the ledger, and failing duties, for an hour after a report."""
        for stop in read_stops(self._tx) if self._tenant is None else ():
            if stop.seen_at > self._now - HOUR and stop.seen_at - stop.since_at >= _MIN_QUEUE_STOP_US[stop.reason]:
                scope, describe = CauseScope("handler", QUEUE_PREFIX + stop.queue), partial(wording.queue_stopped, stop)
                since_at = stop.seen_at if stop.reason == "poison" else stop.since_at
                detail = f"{stop.activity} {stop.reason}"
                cause = Cause(BlockerCode.NOT_CONSUMED, INCIDENT, scope, since_at, describe, detail=detail)
                if not stop.queue:
                    cause = cause._replace(code=BlockerCode.MAINTENANCE_FAILING, scope=CauseScope("all"))
                is_paused = stop.reason == "paused"
                self.blockers.add(cause._replace(severity=WARNING, is_lasting=True) if is_paused else cause, NONE)

    def add_remaining_rows(self) -> None:
        for cause, delivery in find_remaining_rows(self._tx, self._now) if self._tenant is None else ():
            self.blockers.add(cause, NONE, delivery)

    def add_overdue_erasures(self) -> None:
        """Add the overdue archives and ``after_delete`` jobs, as a worker last counted them."""
        for overdue in list_overdue(self._tx, self._now, self._tenant):
            scope = CauseScope("policy", overdue.policy, self._tenant)
            describe = partial(wording.overdue_erasure, overdue, is_confined=self._tenant is not None)
            detail = "paused" if overdue.pause else overdue.kind
            cause = Cause(BlockerCode.ERASURE_OVERDUE, WARNING, scope, overdue.since_at, describe, detail=detail)
            self.blockers.add(cause, NONE)

    def add_unreachable_batches(self) -> None:
        """Add the batches whose callbacks no worker will enqueue."""
        for batch in unreachable.among_oldest_batches(self._tx, self._now):
            if self._tenant in (None, batch.tenant):
                scope = CauseScope("tenant", batch.tenant, batch.tenant)
                self.blockers.add(self._finder.of_lost_wakeup(scope, f"batch {batch.subject}", batch.created_at), NONE)

    def add_overloads(self) -> None:
        due = [group for group in self.groups if group.is_due]
        if self._tenant is not None or not self._finder.activity.workers:
            return
        count = Count(sum(group.size for group in due), any(group.more for group in due))
        unpaused = [group for group in due if self._finder.pauses.keys().isdisjoint(group.scopes)]
        overloads = {
            limit_scope_of(CauseScope(overload.kind, overload.name)): overload
            for overload in load.overloads(self._tx, self._now, count)
        }
        self._finder.names.load(overloads)
        newest_first = sorted(unpaused if overloads else (), key=lambda group: -group.at)
        oldest_at = {limit_scope: group.at for group in newest_first for limit_scope in group.scopes}
        for limit_scope, overload in overloads.items():
            since_at = oldest_at.get(limit_scope, self._now)
            severity = INCIDENT if self._now - since_at >= LONG_WAIT_US else WARNING
            scope = CauseScope(overload.kind, overload.name, self._finder.names.owner(limit_scope))
            cause = Cause(BlockerCode.OVERLOAD, severity, scope, since_at, partial(wording.overload, overload))
            self.blockers.add(cause, overload.waiting)


def find_expected(groups: Sequence[FailureGroup], marks: list[ExpectedCause]) -> set[str]:
    """Return the IDs of the failing groups, and of the destinations, whose failures are expected for every tenant."""
    covered = {(mark.cause, mark.tenant) for mark in marks if not mark.surging_since_at}
    expected, unexpected = set[str](), set[str]()
    for group in groups if marks else ():
        if group.state is FailureState.FAILING and (cause := cause_of(group)):
            tenants = sum((cause, entry.tenant) in covered for entry in group.top_tenants)
            is_expected = (cause, None) in covered or tenants == group.tenant_count
            (expected if is_expected else unexpected).update({group.id, group.destination or group.id})
    return expected - unexpected


def _is_long_blocked(group: BacklogGroup, now: int) -> bool:
    return group.condition == WaitCondition.BLOCKED and group.handler != WEBHOOK and group.at <= now - LASTING_US


def _scopes(group: FailureGroup) -> tuple[Gate, ...]:
    return _EVERYTHING, group.gate, Gate(GateKind.HANDLER, group.handler or "")


def _lists_all_failing_jobs(report: FailureReport) -> bool:
    """Return whether a report omits no failing handler or tenant. Failing destinations are read separately."""
    listed = Counter((group.kind, group.state) for group in report.groups)
    return all(
        listed[total.kind, total.state] == total.groups
        for total in report.totals
        if total.state is FailureState.FAILING and total.kind is not FailureKind.DESTINATION
    )


def _only_stops_sequences(group: FailureGroup) -> bool:
    """Return whether the blockers of stopped sequences already cover a failure."""
    return group.blocked > 0 and not group.waiting

"""The incident that a schedule has missed a run, which leaves no delivery for the other rules to find.

A run is overdue five minutes after its due time, or after an hour if the previous run is still running or retrying.
Time does not count while a pause applies, or while the previous run waits in the backlog, which has its own rules.
"""

import enum
import shlex
from collections import defaultdict
from collections.abc import Iterator, Sequence
from functools import cached_property, partial
from typing import Final, NamedTuple

from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.event_filter import filter_matches
from redrive.domain.handlers import CLEANUP, SWEEP, WEBHOOK
from redrive.domain.limits import GateKind
from redrive.domain.schedule import MAX_START_DELAY, CatchUp, format_due_time
from redrive.domain.text import plural
from redrive.domain.units import DAY, HOUR
from redrive.health.blockers.causes import INCIDENT, INFO, LASTING_US, OVERDUE_US, WARNING, Cause, CauseScope
from redrive.health.blockers.records import BlockerCode, BlockerSeverity
from redrive.health.blockers.wording import Wording, of_tenant, tenant_option
from redrive.ledger.stats import schedule_progress
from redrive.ledger.stats.schedule_progress import PreviousRun, ScheduleProgress
from redrive.ledger.tables import schedules
from redrive.ledger.tables.deployments import find_conflicts
from redrive.ledger.tables.schedules import ScheduleState
from redrive.ledger.times import format_utc
from redrive.ledger.tx import Tx

_MAX_OVERLAP_US: Final = HOUR
"""Time for which a run may wait for a previous run that is running or retrying."""
_ABANDONED_US: Final = DAY
"""A schedule that had stopped this long before the upgrade to this rule was probably removed on purpose."""
_MAX_NAMED: Final = 10
"""If more tenants' schedules of one handler are overdue for the same reason, they are one blocker."""


class _Reason(enum.StrEnum):
    UNDECLARED = "no running worker declares it"
    UNSERVED = "no worker with that task or handler runs schedules"
    NOT_ENQUEUED = "its run is not being enqueued"
    SNOOZED = "its previous run keeps snoozing"
    UNFINISHED = "its previous run is still running or retrying"
    SWEEPING = "its previous sweep is unfinished"
    DROPPED = "that run was dropped, and no later one has started"
    PAUSED = "it is paused"
    UNRECEIVED = "its destination was removed, is failing or does not subscribe to the event type"


class _MissedRun(NamedTuple):
    schedule: ScheduleProgress
    reason: _Reason
    severity: BlockerSeverity
    since_at: int
    previous_run: PreviousRun | None = None


def find_overdue_schedules(tx: Tx, now: int, tenant: str | None) -> Iterator[tuple[Cause, str | None]]:
    """Yield the causes for the schedules of one tenant or of all, each with the run that it waits for, if any."""
    if tenant is None:
        yield from ((cause, None) for cause in _conflict_causes(tx, now))
    groups = defaultdict(list)
    for missed in _ScheduleJudge(tx, now).missed_runs(tenant):
        groups[missed.schedule.tenant is None, missed.schedule.handler, missed.reason, missed.severity].append(missed)
    for (is_declared, handler, reason, severity), members in groups.items():
        members.sort(key=lambda missed: (missed.since_at, missed.schedule.tenant, missed.schedule.name))
        is_summed = not is_declared and (reason is _Reason.UNSERVED or len(members) > _MAX_NAMED)
        for missed in members[:1] if is_summed else members:
            scope = CauseScope("schedule", missed.schedule.name, missed.schedule.tenant)
            code = BlockerCode.PAUSED if reason is _Reason.PAUSED else BlockerCode.SCHEDULE_STUCK
            cause = Cause(code, severity, scope, missed.since_at, partial(_describe, missed))
            if reason in (_Reason.DROPPED, _Reason.PAUSED, _Reason.UNRECEIVED):
                cause = cause._replace(detail=reason.name, is_lasting=True)
            if is_summed:
                scope, detail = CauseScope("handler", handler, tenant), f"{reason.name} {severity}"
                cause = cause._replace(scope=scope, describe=partial(_describe_group, members), detail=detail)
            yield cause, missed.previous_run.delivery if missed.previous_run else None


def _conflict_causes(tx: Tx, now: int) -> Iterator[Cause]:
    """Yield a cause for each unpaused schedule whose name stands for several definitions, of which only one runs."""
    remedy = (
        "give each application and its schedules their own names, stop the workers of the earlier deploy, "
        "or seed any random times so that every process chooses the same"
    )
    for name, since_at in find_conflicts(tx, now).items():
        if any(state.paused_at is None for state in schedules.list_schedules(tx, now, name)):
            describe = partial(Wording, f"schedule {name} has conflicting definitions", remedy, "redrive worker list")
            scope = CauseScope("schedule", name)
            yield Cause(BlockerCode.SCHEDULE_STUCK, INCIDENT, scope, since_at, describe, detail="conflict")


class _ScheduleJudge:
    """Applies the rule. Each fact is read when a late schedule first needs it."""

    def __init__(self, tx: Tx, now: int) -> None:
        self._tx, self._now = tx, now

    def missed_runs(self, tenant: str | None) -> Iterator[_MissedRun]:
        late_at = self._now - OVERDUE_US
        progress = schedule_progress.list_progress(self._tx, self._now, tenant, late_at)
        late = []
        for schedule in progress:
            if schedule.paused_at is not None:
                if self._now - schedule.paused_at >= LASTING_US:
                    yield _MissedRun(schedule, _Reason.PAUSED, INFO if schedule.tenant else WARNING, schedule.paused_at)
            elif schedule.error or min(_first_missed_at(schedule), schedule.dropped_at or self._now) <= late_at:
                late.append(schedule)
        runs = schedule_progress.previous_runs(self._tx, [schedule.run_seq for schedule in late if schedule.run_seq])
        for schedule in late:
            run = runs.get(schedule.run_seq or 0)
            if schedule.error or run is None or (run.is_finished and not self._is_sweeping(schedule)):
                missed = self._judge_idle(schedule) or self._judge_dropped(schedule)
            else:
                missed = self._judge_busy(schedule, run)
            if missed is not None:
                yield missed._replace(reason=_Reason.UNRECEIVED, severity=WARNING) if _is_unreceived(missed) else missed

    def _judge_dropped(self, schedule: ScheduleProgress) -> _MissedRun | None:
        """Judge a schedule whose latest due time may have been too old to run."""
        if schedule.dropped_at is None:
            return None
        declared = self._declared.get(schedule.name) if schedule.tenant is None else None
        if (declared.catch_up if declared else schedule.catch_up) not in (CatchUp.LATEST, CatchUp.ALL):
            return None
        return _MissedRun(schedule, _Reason.DROPPED, INCIDENT, schedule.dropped_at)

    def _judge_idle(self, schedule: ScheduleProgress) -> _MissedRun | None:
        """Judge a schedule that is free to run. If no worker has had a chance to run it, ``no_worker`` applies."""
        due_at = _first_missed_at(schedule) if schedule.keeps_lapsing else max(schedule.next_at, schedule.ready_at)
        since_at = self._after_pauses(due_at, schedule)
        if self._now - since_at < OVERDUE_US or not (schedule.error or self._worked_at >= since_at + MAX_START_DELAY):
            return _MissedRun(schedule, _Reason.NOT_ENQUEUED, WARNING, due_at) if schedule.error else None
        reason = _Reason.NOT_ENQUEUED
        if schedule.tenant is None:
            state = self._declared.get(schedule.name)
            if state and not state.live and schedule.declared_at < self._worked_at:
                reason = _Reason.UNDECLARED
        elif not (schedule.error or schedule.keeps_lapsing):
            reason = _Reason.UNSERVED
        is_abandoned = reason is not _Reason.NOT_ENQUEUED and due_at < self._unwatched_until - _ABANDONED_US
        return _MissedRun(schedule, reason, INFO if is_abandoned else INCIDENT, due_at)

    def _judge_busy(self, schedule: ScheduleProgress, run: PreviousRun) -> _MissedRun | None:
        """Judge a schedule that waits for its previous run, or for the sweep that the run started."""
        due_at = _first_missed_at(schedule)
        since_at = self._after_pauses(due_at, schedule, run)
        if run.is_finished:
            is_overdue = self._now - since_at >= _MAX_OVERLAP_US
            return _MissedRun(schedule, _Reason.SWEEPING, INCIDENT, due_at) if is_overdue else None
        if run.is_held:
            return None
        # Only the run's own delays count, and not its waits for a worker or a limit.
        waited_us = min(run.available_at, self._now) - max(since_at, run.first_attempt_at or self._now)
        if run.running_since is not None:
            waited_us = max(waited_us, self._now - max(since_at, run.running_since))
        reason = _Reason.SNOOZED if run.is_snoozed else _Reason.UNFINISHED
        allowed_us = OVERDUE_US if run.is_snoozed else _MAX_OVERLAP_US
        return _MissedRun(schedule, reason, INCIDENT, due_at, run) if waited_us >= allowed_us else None

    def _is_sweeping(self, schedule: ScheduleProgress) -> bool:
        return any(state.busy for state in schedules.list_schedules(self._tx, self._now, schedule.name))

    def _after_pauses(self, due_at: int, schedule: ScheduleProgress, run: PreviousRun | None = None) -> int:
        """Return the due time, or the last time at which the schedule's work was paused if that is later."""
        scopes = [(GateKind.ALL, ""), (GateKind.HANDLER, schedule.handler), (GateKind.TENANT, schedule.tenant or "")]
        if schedule.handler == SWEEP:
            scopes.append((GateKind.HANDLER, CLEANUP))
        if run is not None:
            scopes += [(GateKind.TENANT, run.tenant), (GateKind.DESTINATION, run.destination)]
        return max(due_at, *(self._paused_until.get(scope, 0) for scope in scopes))

    @cached_property
    def _declared(self) -> dict[str, ScheduleState]:
        return {state.name: state for state in schedules.list_schedules(self._tx, self._now)}

    @cached_property
    def _paused_until(self) -> dict[tuple[GateKind, str], int]:
        return schedule_progress.paused_until(self._tx, self._now, self._now - _MAX_OVERLAP_US)

    @cached_property
    def _worked_at(self) -> int:
        return schedule_progress.last_worked_at(self._tx)

    @cached_property
    def _unwatched_until(self) -> int:
        return schedule_progress.unwatched_until(self._tx)


def _first_missed_at(schedule: ScheduleProgress) -> int:
    """Return the first due time without a run. A schedule that is catching up is measured from its previous run."""
    return max(schedule.ready_at, min(schedule.next_at, schedule.skipped_at or schedule.next_at))


def _is_unreceived(missed: _MissedRun) -> bool:
    """Return whether a tenant's own receiver does not accept a schedule's events, or has held up its previous run."""
    schedule, run = missed.schedule, missed.previous_run
    if schedule.handler != WEBHOOK or (run.tenant if run else schedule.tenant) in (None, DEFAULT_TENANT):
        return False
    is_subscribed = any(filter_matches(text, schedule.event_type) for text in (schedule.filters or "").split())
    return run is not None or not is_subscribed or schedule.ready_at > missed.since_at


def _describe(missed: _MissedRun) -> Wording:
    schedule = missed.schedule
    subject = f"schedule {schedule.name}{of_tenant(schedule.tenant or DEFAULT_TENANT)}"
    summary = f"{subject} has been due since {format_utc(missed.since_at)}, but {missed.reason}"
    target = shlex.quote(schedule.name) + tenant_option(schedule.tenant)
    if missed.reason is _Reason.PAUSED:
        return Wording(f"{subject} is paused, and skips its runs", "resume it", f"redrive schedule resume {target}")
    if missed.reason is _Reason.DROPPED:
        return Wording(summary, "run it", f"redrive schedule run {target} --at {format_due_time(missed.since_at)}")
    if missed.reason is _Reason.UNRECEIVED:
        return Wording(summary, "fix that, or pause the schedule", f"redrive schedule pause {target} --reason unused")
    if missed.reason is _Reason.UNDECLARED:
        remedy = "start a worker that declares it or, only if you removed it on purpose, retire it"
        return Wording(summary, remedy, f"redrive schedule remove {shlex.quote(schedule.name)} --reason retired")
    if missed.previous_run is not None:
        return Wording(summary, "let that run finish, or cancel it", f"redrive show {missed.previous_run.delivery}")
    if missed.reason is _Reason.SWEEPING:
        return Wording(summary, "see the progress of its sweep", "redrive sweep list")
    summary += f": {schedule.error or 'workers log the reason'}"
    if schedule.handler == WEBHOOK:
        remedy = "check that its destination exists and subscribes to the event type"
        return Wording(summary, remedy, f"redrive destination list{tenant_option(schedule.tenant)}")
    remedy = "check its payload and the enqueue middleware"
    return Wording(summary, remedy, f"redrive schedule list{tenant_option(schedule.tenant)}")


def _describe_group(members: Sequence[_MissedRun]) -> Wording:
    """Describe the tenants' schedules of one handler, with the one that has been due longest as an example."""
    oldest = members[0]
    schedule = oldest.schedule
    summary = f"handler {schedule.handler} has {plural(len(members), 'overdue tenant schedule')}"
    if oldest.reason is _Reason.UNSERVED:
        remedy = "start a worker that has it, or change or delete the schedules"
        return Wording(f"{summary}, because {oldest.reason}", remedy, "redrive schedule list")
    example = _describe(oldest)
    return example._replace(summary=f"{summary}; for example, {example.summary}")

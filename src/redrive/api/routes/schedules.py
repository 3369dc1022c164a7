"""Schedules: when jobs are due, what became of it, and runs that somebody asks for. And cleanup sweeps."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from itertools import islice
from typing import Annotated, Final

from redrive.api.authorization import Caller
from redrive.api.errors import once
from redrive.api.requests import says
from redrive.api.responses import Listed
from redrive.api.route import Row
from redrive.api.routes.pagination import Limit, Paged, Reason, WhyNot, page_of
from redrive.cleanup.check import Finding
from redrive.cleanup.forecast import Forecast
from redrive.cleanup.report import Proof, SweepView, TenantView
from redrive.cleanup.sweeps import Due
from redrive.domain.actor import Role
from redrive.domain.values import utc_us
from redrive.ledger.times import iso
from redrive.scheduling.schedules import OccurrenceView, ScheduleView


def list_schedules(caller: Caller, given: Paged) -> Listed[ScheduleView]:
    """List schedules by name: when each is due next, and what became of its last run."""
    return page_of(caller.app.schedules.list(), given, lambda one: one.name)


@dataclass(frozen=True, slots=True, kw_only=True)
class Occurrences:
    """A schedule, and which of its due times."""

    schedule: str
    decision: Annotated[str | None, says("Only these: run, superseded, paused, ...")] = None
    after: Annotated[datetime | None, says("What the page before gave as next")] = None
    limit: Limit = 20


def list_schedule_runs(caller: Caller, given: Occurrences) -> Listed[OccurrenceView]:
    """Show what became of each due time of a schedule, the latest first: its run, or why it did not run."""
    before = None if given.after is None else utc_us(given.after)
    found = caller.app.schedules.history(given.schedule, decision=given.decision, limit=given.limit, before=before)
    return Listed(found, iso(found[-1].due_at) if len(found) == given.limit else None)


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """A schedule, and the due time that it is to run for."""

    schedule: str
    at: Annotated[datetime | None, says("The due time that it is for; now, if it is not said")] = None
    reason: WhyNot = None


def run_schedule(caller: Caller, given: Run) -> OccurrenceView:
    """Ask for one run; a worker starts it within seconds.

    With a due time it is safe to repeat: each runs once. So another scheduler can be the trigger.
    """
    with once(repeatable=given.at is not None):
        return caller.app.schedules.run(given.schedule, given.at, reason=given.reason, actor=caller.actor)


@dataclass(frozen=True, slots=True, kw_only=True)
class Backfill:
    """A schedule, and the time whose missed runs are to be made up for."""

    schedule: str
    since: datetime
    until: Annotated[datetime, says("The time before which it ends")]
    reason: WhyNot = None


@dataclass(frozen=True, slots=True)
class Requested:
    """How many runs were asked for."""

    requested: int


def backfill_schedule(caller: Caller, given: Backfill) -> Requested:
    """Ask for a run of each due time in the past that has none, the oldest first."""
    schedules = caller.app.schedules
    return Requested(
        schedules.backfill(given.schedule, given.since, given.until, reason=given.reason, actor=caller.actor)
    )


@dataclass(frozen=True, slots=True)
class ScheduleDecision:
    """A schedule, and why something is done to it."""

    schedule: str
    reason: Reason


def pause_schedule(caller: Caller, given: ScheduleDecision) -> ScheduleView:
    """Let no due time of a schedule run until it is resumed. What is running runs to its end."""
    return caller.app.schedules.pause(given.schedule, reason=given.reason, actor=caller.actor)


@dataclass(frozen=True, slots=True, kw_only=True)
class ScheduleResumption:
    """A schedule that may go on."""

    schedule: str
    reason: WhyNot = None


def resume_schedule(caller: Caller, given: ScheduleResumption) -> ScheduleView:
    """Let the coming due times run again. Those that came meanwhile do not, unless a backfill asks for them."""
    return caller.app.schedules.resume(given.schedule, reason=given.reason, actor=caller.actor)


def remove_schedule(caller: Caller, given: ScheduleDecision) -> ScheduleView:
    """Remove a schedule that the application no longer defines, and return its last state.

    Its history and deliveries are kept. Returns 409 if the application or a running worker still defines it.
    """
    return caller.app.schedules.remove(given.schedule, reason=given.reason, actor=caller.actor)


# --- sweeps ------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True, kw_only=True)
class Sweeps(Paged):
    """Which sweeps."""

    policy: Annotated[str | None, says("Of this retention policy")] = None


def list_sweeps(caller: Caller, given: Sweeps) -> Listed[SweepView]:
    """List cleanup sweeps, the latest first."""
    found = caller.app.sweeps.latest(given.policy, given.limit, after=given.after)
    return Listed(found, found[-1].id if len(found) == given.limit else None)


@dataclass(frozen=True, slots=True, kw_only=True)
class SweepPlan:
    """A retention policy, and the time that ages are counted from."""

    policy: str
    at: Annotated[datetime | None, says("Now, if it is not said")] = None
    after: Annotated[str | None, says("What the page before gave as next")] = None
    limit: Annotated[int, says("How many tenants at most", minimum=1, maximum=1000)] = 1000


def preview_sweep(caller: Caller, given: SweepPlan) -> Listed[Due]:
    """Count what a sweep would delete and what holds would keep, tenant by tenant. Deletes nothing."""
    found = list(islice(caller.app.sweeps.plan(given.policy, given.at, given.after), given.limit))
    return Listed(found, found[-1].tenant if len(found) == given.limit else None)


@dataclass(frozen=True, slots=True)
class OnePolicy:
    """A retention policy."""

    policy: str


def forecast_sweep(caller: Caller, given: OnePolicy) -> Forecast:
    """Say how long a policy's next sweep will take, what bounds it, and how long its schedule leaves it."""
    return caller.app.sweeps.forecast(given.policy)


@dataclass(frozen=True, slots=True)
class SomePolicy:
    """A retention policy, or all of them."""

    policy: str | None = None


def check_policies(caller: Caller, given: SomePolicy) -> Listed[Finding]:
    """Look for what is in a retention policy's way: missing indexes, cascades, types, triggers. Changes nothing."""
    return Listed(caller.app.sweeps.check(given.policy))


@dataclass(frozen=True, slots=True, kw_only=True)
class NewSweep:
    """A retention policy to clean up by."""

    policy: str
    at: Annotated[datetime | None, says("The time that it is named after: each has one sweep")] = None


def run_sweep(caller: Caller, given: NewSweep) -> SweepView:
    """Begin a sweep; workers do it. With a time it is safe to repeat."""
    with once(repeatable=given.at is not None):
        return caller.app.sweeps.run(given.policy, given.at, actor=caller.actor)


@dataclass(frozen=True, slots=True)
class OneSweep:
    """A sweep, as notes:2026-08-21T02:00Z."""

    sweep: str


def show_sweep(caller: Caller, given: OneSweep) -> SweepView:
    """Show one sweep as it stands."""
    return caller.app.sweeps.show(given.sweep)


@dataclass(frozen=True, slots=True, kw_only=True)
class SweepTenants:
    """A sweep, and which page of its tenants."""

    sweep: str
    after: Annotated[str | None, says("What the page before gave as next")] = None
    limit: Limit = 50


def list_sweep_tenants(caller: Caller, given: SweepTenants) -> Listed[TenantView]:
    """Show what a sweep did with each tenant's rows."""
    found = list(islice(caller.app.sweeps.tenants(given.sweep, given.after), given.limit))
    return Listed(found, found[-1].tenant if len(found) == given.limit else None)


def verify_sweep(caller: Caller, given: OneSweep) -> Proof:
    """Recompute a sweep's chained receipts. The digest, kept elsewhere, shows that none was changed since."""
    return caller.app.sweeps.verify(given.sweep)


@dataclass(frozen=True, slots=True)
class SweepDecision:
    """A sweep, and why something is done to it."""

    sweep: str
    reason: Reason


def cancel_sweep(caller: Caller, given: SweepDecision) -> SweepView:
    """End a sweep where it is: once this has answered, it deletes nothing more."""
    return caller.app.sweeps.cancel(given.sweep, reason=given.reason, actor=caller.actor)


@dataclass(frozen=True, slots=True)
class SweepResumption:
    """A sweep that may go on."""

    sweep: str
    reason: WhyNot = None


def resume_sweep(caller: Caller, given: SweepResumption) -> SweepView:
    """Go on with a sweep that was cancelled, whose admission was cut short, or whose policy was switched off."""
    return caller.app.sweeps.resume(given.sweep, reason=given.reason, actor=caller.actor)


ROUTES: Final = (
    Row("GET", "/schedules", list_schedules, Role.VIEWER),
    Row("GET", "/schedules/{schedule}/runs", list_schedule_runs, Role.VIEWER),
    Row("POST", "/schedules/{schedule}/run", run_schedule, Role.OPERATOR),
    Row("POST", "/schedules/{schedule}/backfill", backfill_schedule, Role.OPERATOR),
    Row("POST", "/schedules/{schedule}/pause", pause_schedule, Role.OPERATOR),
    Row("POST", "/schedules/{schedule}/resume", resume_schedule, Role.OPERATOR),
    Row("POST", "/schedules/{schedule}/remove", remove_schedule, Role.OPERATOR),
    Row("GET", "/sweeps", list_sweeps, Role.VIEWER),
    Row("POST", "/sweeps", run_sweep, Role.ADMIN),
    Row("GET", "/sweeps/preview", preview_sweep, Role.VIEWER),
    Row("GET", "/sweeps/forecast", forecast_sweep, Role.VIEWER),
    Row("GET", "/sweeps/findings", check_policies, Role.VIEWER),
    Row("GET", "/sweeps/{sweep}", show_sweep, Role.VIEWER),
    Row("GET", "/sweeps/{sweep}/tenants", list_sweep_tenants, Role.VIEWER),
    Row("GET", "/sweeps/{sweep}/proof", verify_sweep, Role.VIEWER),
    Row("POST", "/sweeps/{sweep}/cancel", cancel_sweep, Role.OPERATOR),
    Row("POST", "/sweeps/{sweep}/resume", resume_sweep, Role.ADMIN),
)

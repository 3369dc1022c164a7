"""Routes for schedules and cleanup sweeps."""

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
from redrive.api.routes.pagination import Limit, Nothing, Paged, Reason, WhyNot, page_of
from redrive.cleanup.check import Finding
from redrive.cleanup.forecast import Forecast
from redrive.cleanup.impact import Impact
from redrive.cleanup.report import Proof, SweepView, TenantView
from redrive.cleanup.sweeps import Due
from redrive.domain.actor import Role
from redrive.domain.values import utc_us
from redrive.ledger.times import iso
from redrive.scheduling.schedules import OccurrenceView, ScheduleView


def list_schedules(caller: Caller, given: Paged) -> Listed[ScheduleView]:
    """List schedules by name, with their next due time and last run."""
    return page_of(caller.app.schedules.list(), given, lambda one: one.name)


@dataclass(frozen=True, slots=True, kw_only=True)
class Occurrences:
    """Filters and pagination for a schedule's history."""

    schedule: str
    decision: Annotated[str | None, says("Filter by decision, such as `run`, `superseded` or `paused`.")] = None
    after: Annotated[datetime | None, says("Pagination cursor: the `next` value of the previous page.")] = None
    limit: Limit = 20


def list_schedule_runs(caller: Caller, given: Occurrences) -> Listed[OccurrenceView]:
    """List a schedule's due times, newest first, each with its run or the reason it was skipped."""
    before = None if given.after is None else utc_us(given.after)
    found = caller.app.schedules.history(given.schedule, decision=given.decision, limit=given.limit, before=before)
    return Listed(found, iso(found[-1].due_at) if len(found) == given.limit else None)


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """A request to run a schedule."""

    schedule: str
    at: Annotated[datetime | None, says("Due time of the run. Defaults to now.")] = None
    reason: WhyNot = None


def run_schedule(caller: Caller, given: Run) -> OccurrenceView:
    """Request a run of a schedule. A worker starts it within seconds.

    The request is idempotent if `at` is set, so an external scheduler can safely trigger runs.
    """
    with once(repeatable=given.at is not None):
        return caller.app.schedules.run(given.schedule, given.at, reason=given.reason, actor=caller.actor)


@dataclass(frozen=True, slots=True, kw_only=True)
class Backfill:
    """A request to run a schedule's missed due times."""

    schedule: str
    since: Annotated[datetime, says("Inclusive start of the period to backfill.")]
    until: Annotated[datetime, says("Exclusive end of the period to backfill.")]
    reason: WhyNot = None


@dataclass(frozen=True, slots=True)
class Requested:
    """The result of a backfill."""

    requested: int


def backfill_schedule(caller: Caller, given: Backfill) -> Requested:
    """Request a run for each missed due time in a past period, oldest first."""
    schedules = caller.app.schedules
    return Requested(
        schedules.backfill(given.schedule, given.since, given.until, reason=given.reason, actor=caller.actor)
    )


@dataclass(frozen=True, slots=True)
class ScheduleDecision:
    """A request to pause or remove a schedule."""

    schedule: str
    reason: Reason


def pause_schedule(caller: Caller, given: ScheduleDecision) -> ScheduleView:
    """Pause a schedule. Due times are skipped until it is resumed, and a run in progress finishes."""
    return caller.app.schedules.pause(given.schedule, reason=given.reason, actor=caller.actor)


@dataclass(frozen=True, slots=True, kw_only=True)
class ScheduleResumption:
    """A request to resume a schedule."""

    schedule: str
    reason: WhyNot = None


def resume_schedule(caller: Caller, given: ScheduleResumption) -> ScheduleView:
    """Resume a schedule. Due times missed during the pause run only if you backfill them."""
    return caller.app.schedules.resume(given.schedule, reason=given.reason, actor=caller.actor)


def remove_schedule(caller: Caller, given: ScheduleDecision) -> ScheduleView:
    """Remove a schedule that the application no longer defines, and return its last state.

    Its history and deliveries are kept. Returns 409 if the application or a running worker still defines it.
    """
    return caller.app.schedules.remove(given.schedule, reason=given.reason, actor=caller.actor)


# Sweeps


@dataclass(frozen=True, slots=True, kw_only=True)
class Sweeps(Paged):
    """Filters and pagination for listing sweeps."""

    policy: Annotated[str | None, says("Filter by cleanup policy name.")] = None


def list_sweeps(caller: Caller, given: Sweeps) -> Listed[SweepView]:
    """List cleanup sweeps, newest first."""
    found = caller.app.sweeps.latest(given.policy, given.limit, after=given.after)
    return Listed(found, found[-1].id if len(found) == given.limit else None)


@dataclass(frozen=True, slots=True, kw_only=True)
class SweepPlan:
    """A request to preview a sweep."""

    policy: str
    at: Annotated[datetime | None, says("Time from which row ages are measured. Defaults to now.")] = None
    after: Annotated[str | None, says("Pagination cursor: the `next` value of the previous page.")] = None
    limit: Annotated[int, says("Maximum number of tenants to return.", minimum=1, maximum=1000)] = 1000


def preview_sweep(caller: Caller, given: SweepPlan) -> Listed[Due]:
    """Count each tenant's expired rows and those under a legal hold, without deleting anything."""
    found = list(islice(caller.app.sweeps.plan(given.policy, given.at, given.after), given.limit))
    return Listed(found, found[-1].tenant if len(found) == given.limit else None)


@dataclass(frozen=True, slots=True, kw_only=True)
class PolicyAt:
    """A cleanup policy, and the time from which ages are counted."""

    policy: str
    at: Annotated[datetime | None, says("Time from which ages are counted. Defaults to now.")] = None


def measure_sweep(caller: Caller, given: PolicyAt) -> Impact:
    """Return a sweep's cutoff, the count and share of rows in each affected table, and the open holds. Read-only."""
    return caller.app.sweeps.impact(given.policy, given.at)


@dataclass(frozen=True, slots=True)
class PolicyNames:
    """The names of the cleanup policies."""

    names: tuple[str, ...]


def list_sweep_policies(caller: Caller, given: Nothing) -> PolicyNames:
    """List the names of the cleanup policies."""
    return PolicyNames(tuple(caller.app.sweeps.policy_names()))


@dataclass(frozen=True, slots=True)
class OnePolicy:
    """A request that identifies a cleanup policy."""

    policy: str


def forecast_sweep(caller: Caller, given: OnePolicy) -> Forecast:
    """Estimate the duration and bottleneck of a policy's next sweep."""
    return caller.app.sweeps.forecast(given.policy)


@dataclass(frozen=True, slots=True)
class SomePolicy:
    """A request for one cleanup policy or all of them."""

    policy: Annotated[str | None, says("Cleanup policy to check. Defaults to all policies.")] = None


def check_policies(caller: Caller, given: SomePolicy) -> Listed[Finding]:
    """Check cleanup policies for problems with indexes, cascades, column types and triggers. Read-only."""
    return Listed(caller.app.sweeps.check(given.policy))


@dataclass(frozen=True, slots=True, kw_only=True)
class NewSweep:
    """A request to start a sweep."""

    policy: str
    at: Annotated[datetime | None, says("Due time that identifies the sweep. Defaults to now.")] = None


def run_sweep(caller: Caller, given: NewSweep) -> SweepView:
    """Start a sweep that deletes expired rows in the background. The request is idempotent if `at` is set."""
    with once(repeatable=given.at is not None):
        return caller.app.sweeps.run(given.policy, given.at, actor=caller.actor)


@dataclass(frozen=True, slots=True)
class OneSweep:
    """A request that identifies a sweep."""

    sweep: str


def show_sweep(caller: Caller, given: OneSweep) -> SweepView:
    """Get a sweep's current state."""
    return caller.app.sweeps.show(given.sweep)


@dataclass(frozen=True, slots=True, kw_only=True)
class SweepTenants:
    """Pagination for a sweep's tenants."""

    sweep: str
    after: Annotated[str | None, says("Pagination cursor: the `next` value of the previous page.")] = None
    limit: Limit = 50


def list_sweep_tenants(caller: Caller, given: SweepTenants) -> Listed[TenantView]:
    """List a sweep's results by tenant."""
    found = list(islice(caller.app.sweeps.tenants(given.sweep, given.after), given.limit))
    return Listed(found, found[-1].tenant if len(found) == given.limit else None)


def verify_sweep(caller: Caller, given: OneSweep) -> Proof:
    """Verify the hash chain of a sweep's receipts. Store the digest elsewhere to detect later changes."""
    return caller.app.sweeps.verify(given.sweep)


@dataclass(frozen=True, slots=True)
class SweepDecision:
    """A request for an audited action on a sweep."""

    sweep: str
    reason: Reason


def confirm_sweep(caller: Caller, given: SweepDecision) -> SweepView:
    """Start a sweep that exceeds its policy's max_share. The confirmation is recorded in the audit log."""
    return caller.app.sweeps.confirm(given.sweep, reason=given.reason, actor=caller.actor)


def cancel_sweep(caller: Caller, given: SweepDecision) -> SweepView:
    """Cancel a sweep. It deletes no more rows after this request returns."""
    return caller.app.sweeps.cancel(given.sweep, reason=given.reason, actor=caller.actor)


@dataclass(frozen=True, slots=True)
class SweepResumption:
    """A request to resume a sweep."""

    sweep: str
    reason: WhyNot = None


def resume_sweep(caller: Caller, given: SweepResumption) -> SweepView:
    """Resume a sweep that was cancelled, only partly enqueued, or stopped by a disabled policy."""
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
    Row("GET", "/sweeps/impact", measure_sweep, Role.VIEWER),
    Row("GET", "/sweeps/policies", list_sweep_policies, Role.VIEWER),
    Row("GET", "/sweeps/forecast", forecast_sweep, Role.VIEWER),
    Row("GET", "/sweeps/findings", check_policies, Role.VIEWER),
    Row("GET", "/sweeps/{sweep}", show_sweep, Role.VIEWER),
    Row("GET", "/sweeps/{sweep}/tenants", list_sweep_tenants, Role.VIEWER),
    Row("GET", "/sweeps/{sweep}/proof", verify_sweep, Role.VIEWER),
    Row("POST", "/sweeps/{sweep}/confirm", confirm_sweep, Role.ADMIN),
    Row("POST", "/sweeps/{sweep}/cancel", cancel_sweep, Role.OPERATOR),
    Row("POST", "/sweeps/{sweep}/resume", resume_sweep, Role.ADMIN),
)

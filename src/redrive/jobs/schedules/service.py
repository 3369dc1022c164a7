"""The operator API for inspecting, triggering, pausing and removing schedules."""

import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from itertools import islice
from typing import Final

from redrive.access.declaration import BY_TENANT, RouteDeclaration, get, operation, post
from redrive.domain.actor import Role, can_access, has_limited_scope, require_permission, require_work_permission
from redrive.domain.delivery import Disposition
from redrive.domain.handlers import SWEEP, SWEEPS
from redrive.domain.identity import to_text
from redrive.domain.outcome import Category
from redrive.domain.schedule import (
    MAX_START_DELAY,
    MAX_WAIT,
    CatchUp,
    DueDecision,
    Overlap,
    Schedule,
    decide_due_times,
    elapsed_due_times,
    format_due_time,
)
from redrive.domain.timing import Timing
from redrive.domain.units import DAY, SECOND
from redrive.domain.values import check_label, check_reason, utc_us
from redrive.errors import Conflict, Forbidden, InvalidInput, NotFound
from redrive.ledger.base import Ledger
from redrive.ledger.queries import timeline
from redrive.ledger.records import Record
from redrive.ledger.statements import ALL_ROWS
from redrive.ledger.tables import schedules
from redrive.ledger.tables.audit import append_audit
from redrive.ledger.tables.deployments import find_conflicts
from redrive.ledger.tables.schedule_timing import read_timing
from redrive.ledger.tables.schedules import Occurrence, ScheduleState
from redrive.ledger.times import format_iso
from redrive.ledger.tx import Tx

MAX_DUE_TIMES: Final = 1000
"""Maximum number of due times that one call can request or list."""
_MAX_TIMESTAMP: Final = 2**62


@dataclass(frozen=True, slots=True)
class OccurrenceView(Record):
    """One due time of a schedule and its outcome. Times are microseconds since the Unix epoch."""

    schedule: str
    due_at: int
    decision: str
    """``run``, ``requested``, ``superseded``, ``outside_window``, ``overlap_skipped``, ``paused`` or ``edited``."""
    decided_at: int
    actor: str | None
    """The user who requested a manual run, or None. For a tenant's schedule, only the audit log has the user."""
    delivery: str | None
    disposition: str | None
    """The delivery's state. Like ``delivery``, it is None if there was no run or ledger retention deleted it."""
    is_expired: bool = False
    """Whether the run ended as ``no_op`` because it had not started by its ``expires``."""


@dataclass(frozen=True, slots=True)
class ScheduleView(Record):
    """The current state of a schedule. Times are microseconds since the Unix epoch."""

    name: str
    timing: str
    handler: str
    next_at: int
    """The next unprocessed due time. It is in the past while the schedule waits for its previous run."""
    running: bool
    live: bool
    """Whether a running worker defines the schedule. If none does, the schedule does not run."""
    last: OccurrenceView | None
    """The most recent due time that ran."""
    paused_at: int | None
    paused_by: str | None
    paused_why: str | None
    sweep_problem: str | None = None
    """For a schedule of sweeps, the reason why its policy's latest sweep is incomplete or cannot start."""
    conflict: str | None = None
    """In a list of schedules, a message if workers have kept declaring different definitions under this name."""
    run_requested: bool = False
    """Whether a manually requested run has not started yet."""

    def trouble(self, now: int) -> str | None:
        """Describe the schedule's problem at time ``now``, or return None if it is healthy or paused."""
        if self.paused_at is not None:
            return None
        if problem := self.conflict or self.sweep_problem:
            return problem
        if self.running:
            return "late: the previous run is unfinished" if self.next_at < now - MAX_WAIT else None
        if self.next_at < now - MAX_START_DELAY:
            return "late" if self.live else "late: no worker defines this schedule"
        return "the last run is a dead letter" if self.last is not None and self.last.disposition == "dead" else None


@dataclass(frozen=True, slots=True)
class ScheduleTiming(Record):
    """A schedule's timing, and the ledger's time at which it was read."""

    timing: str
    read_at: int


def history_route(path: str, name: str) -> RouteDeclaration:
    """Declare the route of a schedule's history, whose pages are sorted by due time."""
    return get(path, name, cursor=lambda occurrence: format_iso(occurrence.due_at), names={"before": "after"})


class Schedules:
    """The schedules of a ledger, available as ``app.schedules``.

    ``known`` holds this application's definitions, including those that no worker has registered yet.

    All methods block. They raise :class:`~redrive.errors.NotFound` for an unknown schedule, and
    :class:`~redrive.errors.Forbidden` if the actor lacks permission.
    """

    def __init__(
        self, ledger: Ledger, known: Mapping[str, Schedule], sweep_problem: Callable[[str], str | None] | None = None
    ) -> None:
        self._ledger = ledger
        self._definitions = known
        self._sweep_problem = sweep_problem

    # Queries

    @operation(
        Role.VIEWER, "view schedules", route=get("/schedules", "list_schedules", page_key=lambda view: view.name)
    )
    def list(self, *, actor: str = "library") -> Sequence[ScheduleView]:
        """Return all schedules, sorted by name."""
        now = self._ledger.estimate()

        def query(tx: Tx) -> list[ScheduleView]:
            views = {state.name: _schedule_view(tx, state) for state in schedules.list_schedules(tx, now)}
            for definition in self._definitions.values():
                views.setdefault(definition.name, _schedule_view(tx, _initial_state(definition, now)))
            for name in find_conflicts(tx, now):
                if name in views:
                    views[name] = replace(views[name], conflict="workers have conflicting definitions")
            return [views[name] for name in sorted(views)]

        return [self._with_sweep(view) for view in self._ledger.read_sync(query)]

    def _with_sweep(self, view: ScheduleView) -> ScheduleView:
        """Add the outcome of the latest sweep. A scheduled run only starts a sweep, so its own success says little."""
        definition = self._definitions.get(view.name)
        if self._sweep_problem is None or definition is None or definition.handler != SWEEP:
            return view
        policy = str(definition.payload.get("policy"))
        return replace(view, sweep_problem=self._start_problem(view.last, policy) or self._sweep_problem(policy))

    def _start_problem(self, run: OccurrenceView | None, policy: str) -> str | None:
        """Describe a run that has failed to start its sweep and is being retried, which can go on for a day."""
        if run is None or (delivery_id := run.delivery) is None or run.disposition not in ("waiting", "leased"):
            return None
        delivery = self._ledger.read_sync(lambda tx: timeline.load_delivery(tx, timeline.resolve_seq(tx, delivery_id)))
        failed_attempts = delivery.attempt if delivery.disposition == "waiting" else delivery.attempt - 1
        if failed_attempts < 1:
            return None
        error = delivery.last_error or delivery.last_category
        return (
            f"the sweep for {format_due_time(run.due_at)} failed to start ({error}); run: redrive sweep check {policy}"
        )

    def _rules(self, name: str) -> Schedule | None:
        """Return this application's definition of the named schedule, or None if it has none."""
        return self._definitions.get(name)

    @operation(Role.VIEWER, "view schedules", composed=True)
    def next(self, name: str, count: int = 10, *, actor: str = "library") -> Sequence[int]:
        """Return upcoming due times, in microseconds since the Unix epoch.

        Args:
            name: The schedule's name.
            count: Number of times to return. Defaults to 10 and is capped at 1,000.
        """
        current = self._current_timing(name, actor=actor)
        return list(islice(read_timing(current.timing).after(current.read_at), min(count, MAX_DUE_TIMES)))

    @operation(Role.VIEWER, "view schedules", composed=True)
    def timing(self, name: str, *, actor: str = "library") -> Timing:
        """Return the named schedule's timing from this application's definition, or else from the ledger."""
        return read_timing(self._current_timing(name, actor=actor).timing)

    @operation(Role.VIEWER, "view schedules", route=get("/schedules/{schedule}/timing", "get_schedule_timing"))
    def _current_timing(self, name: str, *, actor: str = "library") -> ScheduleTiming:
        """Return a schedule's cron expression or interval, and the ledger's current time."""
        schedule = self._definitions.get(name) or self._stored_state(name)
        return ScheduleTiming(str(schedule.timing), self._ledger.estimate())

    def _stored_state(self, name: str) -> ScheduleState:
        states = self._ledger.read_sync(lambda tx: schedules.list_schedules(tx, 0, name))
        if not states:
            raise _not_found_error(name)
        return states[0]

    @operation(Role.VIEWER, "view schedules", route=history_route("/schedules/{schedule}/runs", "list_schedule_runs"))
    def history(
        self,
        name: str,
        *,
        decision: str | None = None,
        limit: int = 100,
        before: int | None = None,
        actor: str = "library",
    ) -> Sequence[OccurrenceView]:
        """Return past due times and their outcomes, newest first.

        Args:
            name: The schedule's name.
            decision: Include only due times with this decision, such as ``run`` or ``superseded``.
            limit: Maximum number of results. Defaults to 100 and is capped at 1,000.
            before: Include only due times before this time, in microseconds since the Unix epoch.

        Raises:
            InvalidInput: ``decision`` is not a known decision.
        """
        if decision is not None and decision not in list(DueDecision):
            raise InvalidInput(f"decision must be one of: {', '.join(DueDecision)}", param="decision")
        decision_filter, end = (
            None if decision is None else DueDecision(decision),
            _MAX_TIMESTAMP if before is None else before,
        )
        occurrences = self._ledger.read_sync(
            lambda tx: schedules.history(tx, name, end, decision_filter, min(limit, MAX_DUE_TIMES))
        )
        if not occurrences and name not in self._ledger.read_sync(schedules.names_with_history):
            self.timing(name)  # raises NotFound for an unknown schedule
        return [_occurrence_view(name, occurrence) for occurrence in occurrences]

    # Actions

    @operation(
        Role.OPERATOR,
        "manage schedules",
        BY_TENANT,
        post("/schedules/{schedule}/run", "run_schedule", idempotent_with="at"),
    )
    def run(
        self, name: str, at: datetime | None = None, *, reason: str | None = None, actor: str = "library"
    ) -> OccurrenceView:
        """Request one run, even if the schedule is paused. A worker starts it.

        Args:
            name: The schedule's name.
            at: The run's due time, with a time zone. Defaults to now. It is truncated to the second, and need not match
                the schedule's timing. Each due time runs once, so a call with ``at`` is idempotent.
            reason: Explanation for the audit log.
            actor: Name recorded in the audit log.

        Returns:
            The requested run, or the existing run for that time.

        Raises:
            InvalidInput: ``at`` is in the future.
        """
        self._authorize(name, actor)
        requested_at = None if at is None else utc_us(at)

        def write(tx: Tx, now: int) -> OccurrenceView:
            due = (now if requested_at is None else requested_at) // SECOND * SECOND
            if due > now:
                raise InvalidInput(
                    f"{format_due_time(due)} is in the future",
                    param="at",
                    hint="use a past time, or omit it to run now",
                )
            self._request_runs(tx, now, name, [due], reason, actor)
            (occurrence,) = schedules.history(tx, name, due + 1, None, 1)
            return _occurrence_view(name, occurrence)

        return self._ledger.transact_sync(write)

    @operation(
        Role.OPERATOR,
        "manage schedules",
        BY_TENANT,
        post("/schedules/{schedule}/backfill", "backfill_schedule", wrapper="Requested.requested"),
    )
    def backfill(
        self, name: str, since: datetime, until: datetime, *, reason: str | None = None, actor: str = "library"
    ) -> int:
        """Request a run for every past due time in a range that has not run.

        The runs start one at a time, oldest first, or all at once if the schedule allows overlap.

        Args:
            name: The schedule's name.
            since: Inclusive start of the period to backfill, with a time zone.
            until: Exclusive end of the period to backfill, with a time zone.
            reason: Explanation for the audit log.
            actor: Name recorded in the audit log.

        Returns:
            The number of runs requested.

        Raises:
            InvalidInput: The range contains more than 1,000 due times, or a run that does not match the timing.
        """
        self._authorize(name, actor)
        begin, end, timing = utc_us(since, "since"), utc_us(until, "until"), self.timing(name)

        def write(tx: Tx, now: int) -> int:
            due_times = backfill_times(timing, begin, end, now, schedules.handled_due_times(tx, name, [begin, end - 1]))
            return self._request_runs(tx, now, name, due_times, reason, actor)

        return self._ledger.transact_sync(write)

    @operation(Role.OPERATOR, "manage schedules", BY_TENANT, post("/schedules/{schedule}/pause", "pause_schedule"))
    def pause(self, name: str, *, reason: str, actor: str = "library") -> ScheduleView:
        """Pause a schedule and return its new state. Runs requested with :meth:`run` still start.

        Args:
            name: The schedule's name.
            reason: Explanation for the audit log.
            actor: Name recorded in the audit log.

        Raises:
            Conflict: The schedule is already paused.
        """
        self._authorize(name, actor, runs=False)
        check_reason(reason)

        def write(tx: Tx, now: int) -> ScheduleView:
            state = self._lock(tx, now, name)
            if state.paused_at is not None:
                raise Conflict(f"{name} is already paused by {state.paused_by}: {state.paused_why}", param="name")
            schedules.pause(tx, name, now, check_label(actor, "actor"), reason)
            append_audit(tx, now, actor, "schedule.paused", f"schedule {name}", reason)
            return _schedule_view(tx, self._lock(tx, now, name))

        return self._ledger.transact_sync(write)

    @operation(Role.OPERATOR, "manage schedules", BY_TENANT, post("/schedules/{schedule}/resume", "resume_schedule"))
    def resume(self, name: str, *, reason: str | None = None, actor: str = "library") -> ScheduleView:
        """Resume a paused schedule and return its new state.

        Due times during the pause are skipped; use :meth:`backfill` to run them. Due times that were already waiting
        when the pause began follow the schedule's ``catch_up`` setting.

        Args:
            name: The schedule's name.
            reason: Explanation for the audit log.
            actor: Name recorded in the audit log.

        Raises:
            NotFound: The schedule does not exist or is not paused.
        """
        self._authorize(name, actor)

        def write(tx: Tx, now: int) -> ScheduleView:
            state = self._lock(tx, now, name)
            if state.paused_at is None:
                raise NotFound(f"{name} is not paused", param="name")
            _skip_paused_times(tx, now, state)
            schedules.request(tx, now, name, self._due_before_pause(tx, now, state), check_label(actor, "actor"))
            schedules.pause(tx, name, None, None, None)
            append_audit(tx, now, actor, "schedule.resumed", f"schedule {name}", reason)
            return _schedule_view(tx, self._lock(tx, now, name))

        return self._ledger.transact_sync(write)

    @operation(Role.OPERATOR, "manage schedules", BY_TENANT, post("/schedules/{schedule}/remove", "remove_schedule"))
    def remove(self, name: str, *, reason: str, actor: str = "library") -> ScheduleView:
        """Remove a schedule that the application no longer defines, so that it is not reported as late.

        Its history and deliveries are kept. Requested runs that have no delivery yet are skipped.

        Args:
            name: The schedule's name.
            reason: Explanation for the audit log.
            actor: Name recorded in the audit log.

        Returns:
            The schedule's last state.

        Raises:
            Conflict: The application or a running worker still defines the schedule, and would register it again.
        """
        self._authorize(name, actor)  # removal discards a pause, so it needs the same permission as resuming
        check_label(actor, "actor")
        check_reason(reason)

        def write(tx: Tx, now: int) -> ScheduleView:
            state = self._lock(tx, now, name)
            if state.live or name in self._definitions:
                defined_by = "the application" if name in self._definitions else f"running worker {state.worker}"
                raise Conflict(
                    f"schedule {name} is still defined by {defined_by}",
                    param="name",
                    hint="delete its definition and deploy first; "
                    f"to stop it now, use redrive schedule pause {name} --reason TEXT",
                )
            before = json.dumps({"handler": state.handler, "timing": state.timing})
            after = json.dumps({"skipped": schedules.remove(tx, now, name)})
            append_audit(tx, now, actor, "schedule.removed", f"schedule {name}", reason, before, after)
            return _schedule_view(tx, state)

        return self._ledger.transact_sync(write)

    def _due_before_pause(self, tx: Tx, now: int, state: ScheduleState) -> Sequence[int]:
        """Return the runs that were already overdue when the pause began, and that ``catch_up`` allows to run now."""
        paused_at = state.paused_at or 0
        occurrences = reversed(schedules.history(tx, state.name, paused_at, DueDecision.PAUSED, ALL_ROWS))
        due_times = [occurrence.due_at for occurrence in occurrences if occurrence.decided_at >= paused_at]
        timing, catch_up = read_timing(state.timing), CatchUp(state.catch_up or CatchUp.LATEST)
        stored = Schedule(state.name, timing, state.handler, catch_up=catch_up, window_us=state.window_us or DAY)
        definition = self._definitions.get(state.name, stored)
        # The scheduler applies the overlap rule when it starts the runs.
        decisions = decide_due_times(replace(definition, overlap=Overlap.ALLOW), due_times, now)
        return [at for at, decision in decisions if decision is DueDecision.RUN]

    def _authorize(self, name: str, actor: str, *, runs: bool = True) -> None:
        """Check that the actor may manage the schedule.

        A tenant's schedule requires access to that tenant. Sweep schedules, and schedules that this application does
        not define, require access to all tenants. With ``runs``, a sweep schedule also requires the admin role.
        """
        definition = self._definitions.get(name)
        tenant = None if definition is None or definition.handler in SWEEPS else definition.tenant
        require_permission(actor, Role.OPERATOR, "manage schedules", tenant)
        if tenant is not None and not can_access(actor, tenant, None):  # the actor has selected another tenant
            raise _not_found_error(name)
        if tenant is None and has_limited_scope(actor) and (runs or definition is None):
            hint = (
                "pass --app so that its tenant is known, or --all-tenants"
                if definition is None
                else "pass --all-tenants"
            )
            raise Forbidden(f"schedule {name} may affect tenants other than the selected one", param="name", hint=hint)
        if runs:
            require_work_permission(actor, (definition or self._stored_state(name)).handler)

    def _request_runs(self, tx: Tx, now: int, name: str, due: Sequence[int], reason: str | None, actor: str) -> int:
        self._lock(tx, now, name)
        requested_count = schedules.request(tx, now, name, due, check_label(actor, "actor"))
        if requested_count:
            details = json.dumps(
                {"runs": requested_count, "first": format_due_time(due[0]), "last": format_due_time(due[-1])},
                sort_keys=True,
            )
            append_audit(tx, now, actor, "schedule.triggered", f"schedule {name}", reason, None, details)
        return requested_count

    def _lock(self, tx: Tx, now: int, name: str) -> ScheduleState:
        """Lock the schedule's row, creating it if no worker has registered the schedule yet."""
        state = schedules.lock(tx, now, name)
        if state is None:
            if name not in self._definitions:
                raise _not_found_error(name)
            state = schedules.lock_or_insert(tx, now, self._definitions[name])
        return state


def backfill_times(timing: Timing, since: int, until: int, now: int, runs: Iterable[int] = ()) -> list[int]:
    """Return the past due times in ``[since, until)``, unless there are too many or they could repeat ``runs``."""
    due_times, has_more = elapsed_due_times(timing, since - 1, min(until - 1, now), MAX_DUE_TIMES)
    if has_more:
        hint = "split the backfill into shorter ranges"
        raise InvalidInput(f"the range contains more than {MAX_DUE_TIMES:,} due times", param="until", hint=hint)
    if unmatched := {at for at in runs if since <= at <= now}.difference(due_times):
        problem = f"the run for {format_due_time(max(unmatched))} was manual or had another timing"
        hint = "backfill only a period without runs, or use: redrive schedule run NAME --at TIME"
        raise InvalidInput(f"{problem}, so a backfill could repeat it", param="since", hint=hint)
    return due_times


def _skip_paused_times(tx: Tx, now: int, state: ScheduleState) -> None:
    """Record all unprocessed due times as skipped by the pause."""
    timing, has_more = read_timing(state.timing), True
    while has_more:
        due_times, has_more = elapsed_due_times(timing, state.decided_at, now, MAX_DUE_TIMES)
        schedules.record(tx, now, state.name, [(at, DueDecision.PAUSED, None) for at in due_times])
        last_decided_at = due_times[-1] if due_times else state.decided_at
        state = state._replace(decided_at=last_decided_at, next_at=next(timing.after(last_decided_at)))
    schedules.save_progress(tx, state)


def _initial_state(schedule: Schedule, now: int) -> ScheduleState:
    """Return the initial state of a new schedule."""
    first = next(schedule.timing.after(now))
    # Worker 0 and the two False flags mean that no worker has registered the schedule.
    row = (schedule.name, str(schedule.timing), schedule.handler, 0, False, False, now, first)
    return ScheduleState(
        *row, run_seq=None, busy=False, requested=False, paused_at=None, paused_by=None, paused_why=None
    )


def _not_found_error(name: str) -> NotFound:
    return NotFound(
        f"there is no schedule {name!r}",
        param="name",
        hint="check the name with redrive schedule list; pass --app if no worker has registered the schedule yet, "
        "or its tenant, as in --tenant default, if it was created at run time",
    )


def _schedule_view(tx: Tx, state: ScheduleState) -> ScheduleView:
    last_runs = schedules.history(tx, state.name, _MAX_TIMESTAMP, DueDecision.RUN, 1)
    return ScheduleView(
        name=state.name,
        timing=state.timing,
        handler=state.handler,
        next_at=state.next_at,
        running=bool(state.busy),
        live=bool(state.live),
        last=_occurrence_view(state.name, last_runs[0]) if last_runs else None,
        paused_at=state.paused_at,
        paused_by=state.paused_by,
        paused_why=state.paused_why,
        run_requested=bool(state.requested),
    )


def _occurrence_view(name: str, occurrence: Occurrence) -> OccurrenceView:
    return OccurrenceView(
        schedule=name,
        due_at=occurrence.due_at,
        decision=occurrence.decision,
        decided_at=occurrence.decided_at,
        actor=occurrence.actor,
        delivery=None if occurrence.delivery_id is None else to_text("dlv", occurrence.delivery_id),
        disposition=None if occurrence.disposition is None else Disposition(occurrence.disposition).label,
        is_expired=occurrence.disposition == Disposition.NO_OP and occurrence.category == Category.EXPIRED,
    )

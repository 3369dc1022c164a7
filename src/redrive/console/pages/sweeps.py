"""The sweep pages: policies, schedules with their recent runs, and each cleanup sweep's results by tenant."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple

from starlette.responses import Response

from redrive.console.formatting import (
    Badge,
    capitalize_first,
    clock,
    format_duration,
    format_relative_time,
    plural,
    shell_quote,
)
from redrive.console.pages import sweep_tasks
from redrive.console.pages.home import Headline
from redrive.console.paging import paginate
from redrive.console.request_context import UserContext
from redrive.console.search import Search
from redrive.console.search_syntax import SearchKey
from redrive.domain.actor import Role, require_permission
from redrive.domain.handlers import SWEEP
from redrive.domain.schedule import CatchUp, Schedule, format_due_time
from redrive.domain.values import check_reason
from redrive.errors import InvalidInput, RedriveError
from redrive.jobs.schedules.service import OccurrenceView, ScheduleView
from redrive.sweeps.policies.policy import RetentionPolicy
from redrive.sweeps.reports.report import SweepView, TenantView
from redrive.sweeps.runs.counting import TenantBacklog

_RECENT_RUNS: Final = 14
_DEFAULT_RUNS: Final = 30
_MAX_RUNS: Final = 1_000
_TOTALS: Final = ("eligible", "deleted", "held", "narrowed", "failed", "remaining")
_OUTCOME_BADGES: Final = {
    "delivered": Badge("ok", "off", "complete"),
    "no_op": Badge("noop", "off", "nothing to do"),
    "dead": Badge("dead", "bad", "dead"),
    "cancelled": Badge("off", "off", "cancelled"),
    "waiting": Badge("wait", "", "waiting"),
    "leased": Badge("run", "run", "running"),
}
_DECISION_BADGES: Final = {
    "requested": Badge("todo", "", "requested"),
    "superseded": Badge("off", "off", "superseded by a later run"),
    "outside_window": Badge("off", "off", "missed the catch-up window"),
    "overlap_skipped": Badge("noop", "off", "skipped: previous run still active"),
    "paused": Badge("pause", "warn", "paused"),
    "edited": Badge("off", "off", "skipped: schedule changed"),
}
_DECISION_REASONS: Final = {
    "requested": "waiting for a worker to start it",
    "superseded": "a later run replaced it",
    "outside_window": "it was older than the catch-up window",
    "overlap_skipped": "the previous run had not finished",
    "paused": "the schedule was paused",
    "edited": "the schedule was changed before this run started",
}
"""Reasons that a scheduled time has no run."""
SOME_DEAD: Final = Badge("dead", "bad", "partly failed")
_DID_NOT_RUN: Final = Badge("noop", "off", "did not run")
_STATE_BADGES: Final = {
    "dead": Badge("dead", "bad", "dead"),
    "running": Badge("run", "run", "running"),
    "waiting": Badge("wait", "", "waiting"),
    "unconfirmed": Badge("pause", "warn", "not started"),
    "cancelled": Badge("off", "off", "cancelled"),
    "disabled": Badge("off", "warn", "disabled"),
    "blocked": Badge("warn", "warn", "incomplete: rows blocked"),
    "done": Badge("ok", "off", "complete"),
    "narrowed": Badge("noop", "off", "nothing to do: retention extended"),
    "held": Badge("noop", "off", "nothing to do: legal hold"),
    "empty": Badge("noop", "off", "nothing to do"),
    "gone": Badge("noop", "off", "nothing to do: tenant removed"),
}
_STATE_ORDER: Final = list(_STATE_BADGES)
TENANT_SEARCH: Final = Search(
    "Sweep",
    "sweeps",
    (SearchKey("state", f"the tenant’s state: {', '.join(_STATE_ORDER)}", choices=tuple(_STATE_ORDER)),),
    example="acme state:dead",
    text_help="part of a tenant’s name",
)


class ScheduleRow(NamedTuple):
    """A schedule and its recent runs, oldest first."""

    schedule: ScheduleView
    runs: Sequence[OccurrenceView]
    complete_at: int | None
    """Scheduled time of the latest of these runs that completed."""
    missed: str | None
    """Description of the catch-up policy. None if another application defines the schedule."""
    unfinished: Mapping[int, Badge]
    """The state of each run whose sweep is not complete, by due time."""


class PolicyRow(NamedTuple):
    """A cleanup policy and its latest sweep."""

    policy: RetentionPolicy
    latest: SweepView | None
    is_readable: bool
    """Whether the console can read the policy's sweeps from its database."""


class RunSummary(NamedTuple):
    """A scheduled run or a sweep, with its result."""

    at: int
    name: str
    sign: Badge
    delivery: str | None
    sweep: SweepView | None
    why: str | None
    """Why the run was skipped or is incomplete."""


def run_badge(one: OccurrenceView) -> Badge:
    """Return a scheduled run's badge: the state of its delivery, or the reason that it has not run.

    A run whose delivery has been purged is shown as complete.
    """
    if one.decision == "run":
        if one.is_expired:
            return Badge("noop", "warn", "expired")
        return _OUTCOME_BADGES.get(one.disposition or "delivered", _OUTCOME_BADGES["delivered"])
    return _DECISION_BADGES.get(one.decision, _DECISION_BADGES["edited"])


def sweep_badge(one: SweepView) -> Badge:
    """Return a sweep's status badge."""
    if one.cancelled_at is not None:
        return Badge("off", "warn", "cancelled")
    if one.ended_at is not None and one.disabled:
        return Badge("off", "warn", "policy disabled")
    if one.awaits_confirmation:
        return Badge("pause", "warn", "awaiting confirmation")
    if one.problem is not None:
        return Badge("warn", "warn", "incomplete")
    if one.restored:
        return Badge("ok", "warn", "restored" if one.restored >= one.deleted else "partly restored")
    return Badge("ok", "off", "complete") if one.ended_at is not None else Badge("run", "run", "running")


def _restored_text(sweep: SweepView) -> str | None:
    return f"{sweep.restored:,} of {plural(sweep.deleted, 'deleted row')} restored" if sweep.restored else None


def _disabled_reason(sweep: SweepView) -> str | None:
    """Explain a sweep that left rows because its policy was disabled or changed."""
    if sweep.ended_at is None or not sweep.disabled:
        return None
    return f"the policy was disabled or changed before {plural(sweep.disabled, 'partition')} finished"


def list_sweeps(visit: UserContext) -> Response:
    """List policies, schedules, their runs and sweeps."""
    require_permission(visit.actor, Role.VIEWER, "view schedules", None)
    schedules, run_limit = visit.app.schedules, _parse_run_limit(visit)
    sweeps: Sequence[SweepView] = ()
    load_error: RedriveError | None = None
    try:
        sweeps = visit.app.sweeps.latest(limit=run_limit)
    except RedriveError as exc:  # the application database can be unavailable while the ledger is up
        load_error = exc
    views = schedules.list()
    histories = {view.name: schedules.history(view.name, limit=max(run_limit, _RECENT_RUNS)) for view in views}
    rules = {view.name: schedules._rules(view.name) for view in views}
    rows = [_schedule_row(visit, view, histories[view.name], rules[view.name]) for view in views]
    failures = {sweep.id: visit.app.sweeps._describe_failure(sweep) if sweep.problem else None for sweep in sweeps}
    runs = _merge_runs(histories, sweeps, failures, rules)
    return visit.page(
        "sweeps.html",
        "sweeps",
        "Sweeps",
        headline=_headline(rows, next((run for run in runs if run.sign is SOME_DEAD), None), sweeps),
        policies=[_policy_row(visit, name, sweeps) for name in visit.app.sweeps.policy_names(actor=visit.actor)],
        lines=rows,
        runs=runs[:run_limit],
        more=min(run_limit * 4, _MAX_RUNS) if len(runs) >= run_limit < _MAX_RUNS else None,
        missing=load_error,
        sign=run_badge,
        took=format_sweep_duration,
    )


def _policy_row(visit: UserContext, name: str, recent: Sequence[SweepView]) -> PolicyRow:
    policy = visit.app.sweeps.policy(name)
    try:
        sweeps = [sweep for sweep in recent if sweep.policy == name] or visit.app.sweeps.latest(name, 1)
    except RedriveError:  # the page reports an unreachable database separately
        return PolicyRow(policy, None, is_readable=False)
    return PolicyRow(policy, sweeps[0] if sweeps else None, is_readable=True)


def _parse_run_limit(visit: UserContext) -> int:
    """Parse the ``last`` parameter: the number of runs to list."""
    text = visit.param("last") or str(_DEFAULT_RUNS)
    if not text.isdecimal() or not 1 <= int(text[:9]) <= _MAX_RUNS:
        raise InvalidInput(f"last must be a whole number from 1 to {_MAX_RUNS}", param="last")
    return int(text)


def _unfinished_sweeps(visit: UserContext, rules: Schedule | None) -> dict[int, Badge]:
    """Return the state of a schedule's recent sweeps that are not complete, by due time."""
    if rules is None or rules.handler != SWEEP:
        return {}
    try:
        sweeps = visit.app.sweeps.latest(rules.payload.get("policy"), _DEFAULT_RUNS)
    except RedriveError:  # the page reports an unreachable database separately
        return {}
    return {sweep.due_at: sweep_badge(sweep) for sweep in sweeps if not sweep.is_complete}


def _schedule_row(
    visit: UserContext, schedule: ScheduleView, history: Sequence[OccurrenceView], rules: Schedule | None
) -> ScheduleRow:
    """Build a schedule's table row: its recent runs, last complete run and policy for missed runs."""
    unfinished = _unfinished_sweeps(visit, rules)
    unexpired = (run for run in history[:_RECENT_RUNS] if not run.is_expired)
    success_times = (run.due_at for run in unexpired if run.disposition in ("delivered", "no_op"))
    complete_at = next((due_at for due_at in success_times if due_at not in unfinished), None)
    catch_up_text = None
    if rules is not None:
        catch_up_labels = {CatchUp.LATEST: "run the latest", CatchUp.ALL: "run all", CatchUp.SKIP: "skip"}
        catch_up_text = catch_up_labels[rules.catch_up]
        catch_up_text += "" if rules.catch_up is CatchUp.SKIP else f", up to {format_duration(rules.window_us)} late"
    return ScheduleRow(schedule, history[:_RECENT_RUNS][::-1], complete_at, catch_up_text, unfinished)


def _merge_runs(
    histories: Mapping[str, Sequence[OccurrenceView]],
    sweeps: Sequence[SweepView],
    failures: Mapping[str, str | None],
    rules: Mapping[str, Schedule | None],
) -> list[RunSummary]:
    """Merge scheduled runs and sweeps, newest first. A run that started a sweep is listed as that sweep."""
    runs = [
        RunSummary(
            sweep.due_at,
            sweep.id,
            SOME_DEAD if failures[sweep.id] else sweep_badge(sweep),
            None,
            sweep,
            "; ".join(filter(None, [_disabled_reason(sweep) or sweep.problem, _restored_text(sweep)])) or None,
        )
        for sweep in sweeps
    ]
    sweep_ids = {sweep.id for sweep in sweeps}
    for name in histories:
        schedule = rules[name]
        policy = schedule.payload.get("policy") if schedule is not None and schedule.handler == SWEEP else name
        for occurrence in histories[name]:
            if f"{policy}:{format_due_time(occurrence.due_at)}" in sweep_ids:
                continue
            did_run = occurrence.decision in ("run", "requested")
            runs.append(
                RunSummary(
                    occurrence.due_at,
                    f"{name}:{format_due_time(occurrence.due_at)}",
                    run_badge(occurrence) if did_run else _DID_NOT_RUN,
                    occurrence.delivery,
                    None,
                    _DECISION_REASONS.get(occurrence.decision),
                )
            )
    return sorted(runs, key=lambda run: (-run.at, run.name))


def _headline(rows: Sequence[ScheduleRow], failed_run: RunSummary | None, sweeps: Sequence[SweepView]) -> Headline:
    """Build the sweeps page's headline from the most serious problem among the sweeps and schedules."""
    failed_names = [row.schedule.name for row in rows if row.runs and run_badge(row.runs[-1]).tone == "bad"]
    unserved_names = [row.schedule.name for row in rows if not row.schedule.live and row.schedule.paused_at is None]
    if failed_run is not None:
        lead = f"{capitalize_first(failed_run.why or '')}. The failed partition will not be retried automatically."
        return Headline("dead", "bad", f"Sweep {failed_run.name} partly failed", lead)
    for latest in {sweep.policy: sweep for sweep in reversed(sweeps)}.values():
        if latest.problem is not None:
            state = "awaits confirmation" if latest.awaits_confirmation else "is incomplete"
            return Headline("warn", "warn", f"{latest.id} {state}", f"{capitalize_first(latest.problem)}.")
    if not rows:
        return Headline("todo", "", "No schedules yet", "Define a schedule in code or in redrive.toml.")
    if failed_names:
        title = f"The last run of {', '.join(failed_names[:3])} failed"
        return Headline(
            "dead", "bad", title, "Failed runs are dead letters and are not retried. The next run starts as scheduled."
        )
    if unserved_names:
        return Headline(
            "warn",
            "warn",
            f"No running worker has {', '.join(unserved_names[:3])}",
            "A schedule runs only while a worker that defines it is running.",
        )
    return Headline(
        "ok", "off", f"{plural(len(rows), 'schedule')}, no problems found", "Select a run to view its delivery."
    )


def format_sweep_duration(one: SweepView) -> str | None:
    """Format a sweep's duration, or return None if it has not finished."""
    return None if one.ended_at is None else format_duration(max(0, one.ended_at - one.began_at))


@TENANT_SEARCH.handles
def show(visit: UserContext) -> Response:
    """Render a sweep's page."""
    require_permission(visit.actor, Role.VIEWER, "view sweeps", None)
    sweeps = visit.app.sweeps
    sweep = visit.request.path_params["id"]
    path = f"/sweeps/{sweep}"
    if response := sweep_tasks.follow(
        visit, path, "Confirming the sweep", lambda _: visit.redirect(path), otherwise=path
    ):
        return response
    try:
        view = sweeps.show(sweep)
        measurement = _measure_tenants(visit, view)
        if measurement is None:
            return sweep_tasks.render_pending(visit, f"Counting the rows of {sweep}")
        if isinstance(measurement.result, RedriveError):
            raise measurement.result
    except RedriveError as exc:
        if exc.param == "sweep":
            raise
        command = f"redrive sweep report {shell_quote(sweep)}"
        return sweep_tasks.render_unavailable(visit, f"Cannot show {sweep}", exc, command)
    view, policy = view.with_counts(measurement.result), sweeps._find_policy(view.policy)
    unconfirmed = _unconfirmed_rows(view, measurement.result)
    verb = "swept" if policy is None else "deleted" if policy.deletes else "updated"
    tenants, query = sorted(measurement.result, key=_problems_first), TENANT_SEARCH.params(visit)
    totals = {name: sum(getattr(tenant, name) for tenant in tenants) for name in _TOTALS}
    failed_tenant = tenants[0] if tenants and tenants[0].state == "dead" else None
    text = query.get("q", "").casefold()
    matches = [
        tenant for tenant in tenants if text in tenant.tenant.casefold() and query.get("state") in (None, tenant.state)
    ]
    return visit.page(
        "sweep.html",
        "sweeps",
        view.id,
        unconfirmed=unconfirmed,
        counted_at=measurement.at,
        view=view,
        rule=policy,
        receipts=sweeps.receipts(view.id),
        headline=_with_restore(_sweep_headline(view, failed_tenant, visit.now, verb=verb), view),
        page=paginate(visit, path, query, matches),
        query=query,
        search_box=TENANT_SEARCH.box(visit),
        totals=totals,
        broken=failed_tenant,
        gone=sum(tenant.state == "gone" for tenant in tenants),
        took=format_sweep_duration(view),
        tenant_badge=_tenant_badge,
        admin=visit.has_role(Role.ADMIN),
    )


def _load_tenants(visit: UserContext, sweep: str) -> list[TenantView]:
    return list(visit.app.sweeps.tenants(sweep, actor=visit.actor))


def _counts_key(view: SweepView) -> tuple[object, ...]:
    """Return the key of a sweep's counts, which changes when the tenants that need no confirmation have finished."""
    return "tenants", view.id, view.ended_at


def _measure_tenants(visit: UserContext, view: SweepView) -> sweep_tasks.Measurement[list[TenantView]] | None:
    """Load a sweep's results by tenant. Before a confirmation, that counts all its rows, so it may not be ready."""
    if not view.awaits_confirmation:
        return sweep_tasks.Measurement(_load_tenants(visit, view.id), visit.now, is_slow=False)
    return sweep_tasks.measure(visit, _counts_key(view), partial(_load_tenants, visit, view.id), repeat=True)


def _unconfirmed_rows(view: SweepView, tenants: Sequence[TenantView]) -> TenantBacklog | None:
    """Total the rows that a confirmation covers. Return None if the sweep needs none."""
    if not view.awaits_confirmation:
        return None
    names = set(view.unconfirmed_tenants)
    covered = [tenant for tenant in tenants if not names or tenant.tenant in names]
    held, remaining = sum(tenant.held for tenant in covered), sum(tenant.remaining for tenant in covered)
    return TenantBacklog("", held + remaining, held, sum(tenant.blocked for tenant in covered))


def confirm(visit: UserContext) -> Response:
    """Confirm and start a sweep that awaits confirmation, unless it would delete more rows than its page showed."""
    require_permission(visit.actor, Role.ADMIN, "confirm sweeps", None)
    sweep, reason = visit.request.path_params["id"], visit.form.get("reason", "")
    check_reason(reason)
    displayed = sweep_tasks.displayed_count(visit)

    def start() -> SweepView:
        view = visit.app.sweeps.show(sweep)
        tenants = sweep_tasks.measure_again(visit, _counts_key(view), partial(_load_tenants, visit, sweep))
        if unconfirmed := _unconfirmed_rows(view, tenants):
            sweep_tasks.refuse_more_rows(displayed, unconfirmed.removable)
        return visit.app.sweeps.confirm(sweep, reason=reason, actor=visit.actor)

    return sweep_tasks.start(visit, start, f"/sweeps/{sweep}")


def _tenant_badge(view: TenantView) -> Badge:
    return Badge("wait", "", "complete: rows waiting") if view.is_only_waiting else _STATE_BADGES[view.state]


def _problems_first(view: TenantView) -> tuple[int, int, str]:
    """Return a sort key for a sweep's tenants: those with problems first, then those with the most expired rows."""
    return _STATE_ORDER.index("done" if view.is_only_waiting else view.state), -view.eligible, view.tenant


def _progress_text(view: SweepView) -> str:
    outcome = f"ended ({view.stopped:,} stopped early)" if view.stopped else "done"
    return f"{view.done:,} of {plural(view.partitions, 'partition')} {outcome}"


def _with_restore(headline: Headline, view: SweepView) -> Headline:
    """Put a restore first in a sweep's headline, and keep the record of the deletion below it."""
    if (restored_text := _restored_text(view)) is None:
        return headline
    return Headline(headline.icon, headline.tone, restored_text, f"{headline.title}. {headline.lead}")


def _sweep_headline(view: SweepView, failed_tenant: TenantView | None, now: int, *, verb: str) -> Headline:
    rows_text = f"{plural(view.deleted, 'row')} older than {clock(view.cutoff_at, now)} {verb}"
    held_text = f", {plural(view.held, 'row')} kept under legal hold" if view.held else ""
    if view.cancelled_at is not None:
        title = f"Cancelled by {view.cancelled_by} at {clock(view.cancelled_at, now)}"
        return Headline("off", "warn", title, f"{view.cancelled_why}. {rows_text}{held_text}.")
    if failed_tenant is not None:
        progress_text = _progress_text(view)
        return Headline("dead", "bad", f"{progress_text}; {failed_tenant.tenant} failed", f"{rows_text}{held_text}.")
    if view.awaits_confirmation:
        return Headline("pause", "warn", "Awaiting confirmation", f"{capitalize_first(view.problem or '')}.")
    if view.problem is not None and not view.disabled:
        return Headline("warn", "warn", f"Incomplete: {view.problem}", f"{rows_text}{held_text}.")
    if view.ended_at is None:
        title = _progress_text(view)
        return Headline(
            "run", "run", title, f"Started {format_relative_time(view.began_at, now)}. {rows_text}{held_text}."
        )
    if (disabled_reason := _disabled_reason(view)) is not None:
        return Headline("off", "warn", f"Incomplete: {disabled_reason}", f"{rows_text}{held_text}.")
    return Headline("ok", "off", f"Done: {rows_text}", f"Finished in {format_sweep_duration(view)}{held_text}.")

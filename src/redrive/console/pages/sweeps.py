"""The sweep pages: schedules with their recent runs, and each cleanup sweep's results by tenant."""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from starlette.responses import Response

from redrive.cleanup.report import SweepView, TenantView
from redrive.console.formatting import Badge, ago, clock, lasting, plural, sentence
from redrive.console.pages.home import Headline
from redrive.console.request_context import UserContext
from redrive.domain.actor import Role, permit
from redrive.domain.handlers import SWEEP
from redrive.domain.schedule import CatchUp, Schedule, instant
from redrive.errors import InvalidInput, RedriveError
from redrive.scheduling.schedules import OccurrenceView, ScheduleView

_RUNS: Final = 14
_LISTED: Final = 30
_MAX_RUNS: Final = 1_000
_TENANTS: Final = 200
_ENDED: Final = {
    "delivered": Badge("ok", "off", "complete"),
    "no_op": Badge("noop", "off", "nothing to do"),
    "dead": Badge("dead", "bad", "dead"),
    "cancelled": Badge("off", "off", "cancelled"),
    "waiting": Badge("wait", "", "waiting"),
    "leased": Badge("run", "run", "running"),
}
_DECIDED: Final = {
    "requested": Badge("todo", "", "requested"),
    "superseded": Badge("off", "off", "superseded by a later run"),
    "outside_window": Badge("off", "off", "missed the catch-up window"),
    "overlap_skipped": Badge("noop", "off", "skipped: previous run still active"),
    "paused": Badge("pause", "warn", "paused"),
    "edited": Badge("off", "off", "skipped: schedule changed"),
}
_WHY: Final = {
    "requested": "waiting for a worker to start it",
    "superseded": "a later run replaced it",
    "outside_window": "it was older than the catch-up window",
    "overlap_skipped": "the previous run had not finished",
    "paused": "the schedule was paused",
    "edited": "the schedule was changed before this run started",
}
"""Reasons that a scheduled time has no run."""
SOME_DEAD: Final = Badge("dead", "bad", "partly failed")
_DID_NOT: Final = Badge("noop", "off", "did not run")
_STATES: Final = {
    "dead": Badge("dead", "bad", "dead"),
    "running": Badge("run", "run", "running"),
    "waiting": Badge("wait", "", "waiting"),
    "cancelled": Badge("off", "off", "cancelled"),
    "disabled": Badge("off", "warn", "disabled"),
    "blocked": Badge("warn", "warn", "incomplete: rows blocked"),
    "done": Badge("ok", "off", "complete"),
    "narrowed": Badge("noop", "off", "nothing to do: retention extended"),
    "held": Badge("noop", "off", "nothing to do: legal hold"),
    "empty": Badge("noop", "off", "nothing to do"),
    "gone": Badge("noop", "off", "nothing to do: tenant removed"),
}
_STATE_ORDER: Final = list(_STATES)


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


class RunSummary(NamedTuple):
    """A scheduled run or a sweep, with its result."""

    at: int
    name: str
    sign: Badge
    delivery: str | None
    sweep: SweepView | None
    why: str | None
    """Why the run was skipped or is incomplete."""


def sign(one: OccurrenceView) -> Badge:
    """Return a scheduled run's status badge."""
    if one.decision == "run":
        return _ENDED.get(one.disposition or "delivered", _ENDED["delivered"])
    return _DECIDED.get(one.decision, _DECIDED["edited"])


def stands(one: SweepView) -> Badge:
    """Return a sweep's status badge."""
    if one.cancelled_at is not None:
        return Badge("off", "warn", "cancelled")
    if one.ended_at is not None and one.disabled:
        return Badge("off", "warn", "policy disabled")
    if one.awaits_confirmation:
        return Badge("pause", "warn", "awaiting confirmation")
    if one.problem is not None:
        return Badge("warn", "warn", "incomplete")
    return Badge("ok", "off", "complete") if one.ended_at is not None else Badge("run", "run", "running")


def _disabled_reason(one: SweepView) -> str | None:
    """Explain a sweep that left rows because its policy was disabled or changed."""
    if one.ended_at is None or not one.disabled:
        return None
    return f"the policy was disabled or changed before {plural(one.disabled, 'partition')} finished"


def listed(visit: UserContext) -> Response:
    """List schedules, their runs and sweeps."""
    permit(visit.actor, Role.VIEWER, "view schedules", None)
    schedules, last = visit.app.schedules, _last(visit)
    found: Sequence[SweepView] = ()
    missing: RedriveError | None = None
    try:
        found = visit.app.sweeps.latest(limit=last)
    except RedriveError as exc:  # the application database can be unavailable while the ledger is up
        missing = exc
    known = schedules.list()
    past = {one.name: schedules.history(one.name, limit=max(last, _RUNS)) for one in known}
    rules = {one.name: schedules.rules(one.name) for one in known}
    lines = [_line(visit, one, past[one.name], rules[one.name]) for one in known]
    broken = {one.id: visit.app.sweeps.describe_failure(one) if one.problem else None for one in found}
    runs = _runs(past, found, broken, rules)
    return visit.page(
        "sweeps.html",
        "sweeps",
        "Sweeps",
        headline=_headline(lines, next((run for run in runs if run.sign is SOME_DEAD), None), found),
        lines=lines,
        runs=runs[:last],
        more=min(last * 4, _MAX_RUNS) if len(runs) >= last < _MAX_RUNS else None,
        missing=missing,
        sign=sign,
        took=took,
    )


def _last(visit: UserContext) -> int:
    """Parse the ``last`` parameter: the number of runs to list."""
    text = visit.given("last") or str(_LISTED)
    if not text.isdecimal() or not 1 <= int(text[:9]) <= _MAX_RUNS:
        raise InvalidInput(f"last must be a whole number from 1 to {_MAX_RUNS}", param="last")
    return int(text)


def _unfinished(visit: UserContext, rules: Schedule | None) -> dict[int, Badge]:
    """Return the state of a schedule's recent sweeps that are not complete, by due time."""
    if rules is None or rules.handler != SWEEP:
        return {}
    try:
        found = visit.app.sweeps.latest(rules.payload.get("policy"), _LISTED)
    except RedriveError:  # the page reports an unreachable database separately
        return {}
    return {one.due_at: stands(one) for one in found if not one.is_whole}


def _line(visit: UserContext, one: ScheduleView, past: Sequence[OccurrenceView], rules: Schedule | None) -> ScheduleRow:
    unfinished = _unfinished(visit, rules)
    succeeded = (run.due_at for run in past[:_RUNS] if run.disposition in ("delivered", "no_op"))
    complete = next((due_at for due_at in succeeded if due_at not in unfinished), None)
    missed = None
    if rules is not None:
        what = {CatchUp.LATEST: "run the latest", CatchUp.ALL: "run all", CatchUp.SKIP: "skip"}
        missed = what[rules.catch_up]
        missed += "" if rules.catch_up is CatchUp.SKIP else f", up to {lasting(rules.window_us)} late"
    return ScheduleRow(one, past[:_RUNS][::-1], complete, missed, unfinished)


def _runs(
    past: Mapping[str, Sequence[OccurrenceView]],
    found: Sequence[SweepView],
    broken: Mapping[str, str | None],
    rules: Mapping[str, Schedule | None],
) -> list[RunSummary]:
    """Merge scheduled runs and sweeps, newest first. A run that started a sweep is listed as that sweep."""
    runs = [
        RunSummary(
            one.due_at,
            one.id,
            SOME_DEAD if broken[one.id] else stands(one),
            None,
            one,
            _disabled_reason(one) or one.problem,
        )
        for one in found
    ]
    swept = {one.id for one in found}
    for name in past:
        known = rules[name]
        policy = known.payload.get("policy") if known is not None and known.handler == SWEEP else name
        for one in past[name]:
            if f"{policy}:{instant(one.due_at)}" in swept:
                continue
            ran = one.decision in ("run", "requested")
            runs.append(
                RunSummary(
                    one.due_at,
                    f"{name}:{instant(one.due_at)}",
                    sign(one) if ran else _DID_NOT,
                    one.delivery,
                    None,
                    _WHY.get(one.decision),
                )
            )
    return sorted(runs, key=lambda run: (-run.at, run.name))


def _headline(lines: Sequence[ScheduleRow], broken: RunSummary | None, sweeps: Sequence[SweepView]) -> Headline:
    dead = [one.schedule.name for one in lines if one.runs and sign(one.runs[-1]).tone == "bad"]
    idle = [one.schedule.name for one in lines if not one.schedule.live and one.schedule.paused_at is None]
    if broken is not None:
        lead = f"{sentence(broken.why or '')}. The failed partition will not be retried automatically."
        return Headline("dead", "bad", f"Sweep {broken.name} partly failed", lead)
    for latest in {one.policy: one for one in reversed(sweeps)}.values():
        if latest.problem is not None:
            state = "awaits confirmation" if latest.awaits_confirmation else "is incomplete"
            return Headline("warn", "warn", f"{latest.id} {state}", f"{sentence(latest.problem)}.")
    if not lines:
        return Headline("todo", "", "No schedules yet", "Define a schedule in code or in redrive.toml.")
    if dead:
        title = f"The last run of {', '.join(dead[:3])} failed"
        return Headline(
            "dead", "bad", title, "Failed runs are dead letters and are not retried. The next run starts as scheduled."
        )
    if idle:
        return Headline(
            "warn",
            "warn",
            f"No running worker has {', '.join(idle[:3])}",
            "A schedule runs only while a worker that defines it is running.",
        )
    return Headline(
        "ok", "off", f"{plural(len(lines), 'schedule')}, no problems found", "Select a run to view its delivery."
    )


def took(one: SweepView) -> str | None:
    """Format a sweep's duration, or return None if it has not finished."""
    return None if one.ended_at is None else lasting(max(0, one.ended_at - one.began_at))


def show(visit: UserContext) -> Response:
    """Render a sweep's page."""
    permit(visit.actor, Role.VIEWER, "view sweeps", None)
    sweeps = visit.app.sweeps
    view = sweeps.show(visit.request.path_params["id"])
    rule = sweeps.policy(view.policy)
    totals = dict.fromkeys(("eligible", "deleted", "held", "narrowed", "failed", "remaining"), 0)
    ended = Counter[str]()
    tenants = _worst(sweeps.tenants(view.id), totals, ended)
    broken = tenants[0] if tenants and tenants[0].state == "dead" else None
    return visit.page(
        "sweep.html",
        "sweeps",
        view.id,
        state=stands(view).word,
        view=view,
        rule=rule,
        receipts=sweeps.receipts(view.id),
        headline=_sweep_headline(view, broken, visit.now, deletes=rule.deletes),
        tenants=tenants,
        totals=totals,
        broken=broken,
        gone=ended["gone"],
        took=took(view),
        states=_STATES,
        admin=visit.may(Role.ADMIN),
    )


def confirm(visit: UserContext) -> Response:
    """Confirm and start a sweep that would delete a larger fraction of the rows than ``max_share`` allows."""
    sweep = visit.request.path_params["id"]
    visit.app.sweeps.confirm(sweep, reason=visit.form.get("reason", ""), actor=visit.actor)
    return visit.go(f"/sweeps/{sweep}")


def _worst(found: Iterable[TenantView], totals: dict[str, int], states: Counter[str]) -> list[TenantView]:
    """Return the tenants to list on a sweep's page: those with problems first, then those with the most expired rows.

    Also add every tenant's row counts to ``totals``, and count its state in ``states``.
    """

    def counted() -> Iterable[TenantView]:
        for one in found:
            for name in totals:
                totals[name] += getattr(one, name)
            states[one.state] += 1
            yield one

    return heapq.nsmallest(
        _TENANTS, counted(), key=lambda one: (_STATE_ORDER.index(one.state), -one.eligible, one.tenant)
    )


def _sweep_headline(view: SweepView, broken: TenantView | None, now: int, *, deletes: bool) -> Headline:
    rows = (
        f"{plural(view.deleted, 'row')} older than {clock(view.cutoff_at, now)} {'deleted' if deletes else 'updated'}"
    )
    held = f", {plural(view.held, 'row')} kept under legal hold" if view.held else ""
    if view.cancelled_at is not None:
        title = f"Cancelled by {view.cancelled_by} at {clock(view.cancelled_at, now)}"
        return Headline("off", "warn", title, f"{view.cancelled_why}. {rows}{held}.")
    if broken is not None:
        done = f"{view.done:,} of {plural(view.partitions, 'partition')} done"
        return Headline("dead", "bad", f"{done}; {broken.tenant} failed", f"{rows}{held}.")
    if view.awaits_confirmation:
        return Headline("pause", "warn", "Awaiting confirmation", f"{sentence(view.problem or '')}.")
    if view.problem is not None and not view.disabled:
        return Headline("warn", "warn", f"Incomplete: {view.problem}", f"{rows}{held}.")
    if view.ended_at is None:
        title = f"{view.done:,} of {plural(view.partitions, 'partition')} done"
        return Headline("run", "run", title, f"Started {ago(view.began_at, now)}. {rows}{held}.")
    if (off := _disabled_reason(view)) is not None:
        return Headline("off", "warn", f"Incomplete: {off}", f"{rows}{held}.")
    return Headline("ok", "off", f"Done: {rows}", f"Finished in {took(view)}{held}.")

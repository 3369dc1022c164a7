"""``schedule``: inspect, trigger and pause scheduled jobs."""

import contextlib
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from functools import partial
from itertools import islice
from typing import Annotated, Any

import typer

from redrive.cli.command import command
from redrive.cli.operation_options import operation_command
from redrive.cli.output import Cell, format_time, format_utc, plural
from redrive.cli.session import CliSession
from redrive.domain.timing import Cron
from redrive.domain.values import utc_us
from redrive.errors import Conflict, Forbidden, NotFound
from redrive.jobs.schedules.service import MAX_DUE_TIMES, OccurrenceView, Schedules, ScheduleView, backfill_times
from redrive.jobs.schedules.tenant_schedules import TenantSchedules, TenantScheduleView
from redrive.ledger.tables.schedule_timing import read_timing

Name = Annotated[str, typer.Argument(help="Schedule name", metavar="NAME")]
Fail = Annotated[
    bool,
    typer.Option("--fail", help="Exit with 5 if a schedule is late, failed, in conflict, or has an incomplete sweep"),
]
Limit = Annotated[int, typer.Option("--limit", "-n", help="Maximum number of results", min=1, max=1000, metavar="N")]


def _schedules(session: CliSession) -> Schedules:
    """Return the schedules, including the application's that no worker has registered in the ledger yet."""
    return session.backend(handlers=True).schedules


def _tenant_schedules(session: CliSession) -> Iterator[TenantScheduleView]:
    """Yield the schedules that were created at run time."""
    schedules, after = session.backend(handlers=True).tenant_schedules, None
    while True:
        page = schedules.list(after=after, limit=250)
        yield from page.items
        if (after := page.next) is None:
            return


def _find_tenant_schedule(session: CliSession, name: str) -> TenantScheduleView | None:
    """Return the selected tenant's schedule with this name, which takes precedence over a declared schedule."""
    if session.selected_tenant is not None:
        with contextlib.suppress(NotFound):
            return session.backend(handlers=True).tenant_schedules.get(name)
    return None


def _service_for(session: CliSession, name: str) -> Schedules | TenantSchedules:
    """Return the service that has the named schedule."""
    return _schedules(session) if _find_tenant_schedule(session, name) is None else session.backend().tenant_schedules


@command("schedule list", settings=("tenant",))
def list_(
    session: CliSession,
    fail: Fail = False,
    limit: Annotated[
        int, typer.Option("--limit", "-n", help="Maximum number of tenants' schedules to show", min=1, metavar="N")
    ] = 100,
) -> int:
    """List the declared schedules and then tenants' schedules, with their next due time and last result.

    Example: redrive schedule list --fail
    """
    remaining = _tenant_schedules(session)
    tenant_views = list(islice(remaining, limit + 1))
    try:
        schedules = _schedules(session).list()
    except Forbidden:  # a token for some tenants can list only their own schedules
        if not tenant_views:
            raise
        schedules = []
    now = session.now()
    has_trouble = any(view.trouble(now) for view in schedules) or any(view.trouble(now) for view in tenant_views)
    status = 5 if fail and (has_trouble or any(view.trouble(now) for view in remaining)) else 0
    if not session.out.is_table:
        views: list[ScheduleView | TenantScheduleView] = [*schedules, *tenant_views[:limit]]
        records = ({**view.as_dict(), "trouble": view.trouble(now)} for view in views)
        session.out.records(records, {"more": True} if len(tenant_views) > limit else None)
        return status
    if not schedules and not tenant_views:
        session.out.note('no schedules; define one with @app.schedule("report", cron="0 2 * * *")')
    if schedules:
        _print_declared(session, schedules, now)
    if tenant_views:
        _print_tenants(session, tenant_views[:limit], now)
    if len(tenant_views) > limit:
        session.out.note("tenants have more schedules; pass --tenant or a higher --limit to see them")
    return status


def _print_tenants(session: CliSession, schedules: Sequence[TenantScheduleView], now: int) -> None:
    rows: list[list[Cell]] = [
        [
            *(view.tenant, view.name, view.event_type or view.handler, view.timing),
            *(format_time(view.next_at, now), _last_run_cell(session, view), _state_text(view, now)),
        ]
        for view in schedules
    ]
    session.out.table(["TENANT", "SCHEDULE", "HANDLER OR EVENT", "DUE", "NEXT", "LAST RUN", "STATE"], rows)


def _print_declared(session: CliSession, schedules: Sequence[ScheduleView], now: int) -> None:
    rows: list[list[Cell]] = [
        [view.name, view.timing, format_time(view.next_at, now), _last_run_cell(session, view), _state_text(view, now)]
        for view in schedules
    ]
    session.out.table(["SCHEDULE", "DUE", "NEXT", "LAST RUN", "STATE"], rows)
    if any(not view.live and view.next_at < now and view.trouble(now) for view in schedules):
        session.out.note("if a late schedule was deleted on purpose, run: redrive schedule remove NAME --reason TEXT")


@command("schedule next", settings=("tenant",))
def next_(session: CliSession, name: Name, limit: Limit = 10) -> None:
    """Show a schedule's upcoming run times, in UTC and in its own time zone.

    Example: redrive schedule next report --limit 3
    """
    due_times: Sequence[int]
    if (view := _find_tenant_schedule(session, name)) is not None:
        timing = read_timing(view.timing)
        due_times = list(islice(timing.after(session.now()), limit))
    else:
        schedules = _schedules(session)
        timing, due_times = schedules.timing(name), schedules.next(name, limit)
    zone = timing.zone if isinstance(timing, Cron) else None
    rows = [(format_utc(at), timing.local(at).isoformat() if isinstance(timing, Cron) else "") for at in due_times]
    if not session.out.is_table:
        session.out.records({"due_at": at.replace(" ", "T"), "local": local or None} for at, local in rows)
    elif zone is None or str(zone) == "UTC":
        session.out.table(["DUE"], [[at] for at, _ in rows])
    else:
        session.out.table(["DUE", str(zone)], rows)


@operation_command("schedule run", Schedules.run, settings=("tenant",))
def run(session: CliSession, name: Name, options: dict[str, Any]) -> None:
    """Trigger one run of a schedule, even if it is paused.

    A worker starts the run within seconds, or after the previous run if runs may not overlap. With --at, the command is
    idempotent, so an external scheduler can safely call it. A tenant's schedule (--tenant) refuses a run that would
    have to wait.

    Example: redrive schedule run report --at 2026-08-21T02:00Z
    """
    occurrence = _service_for(session, name).run(name, **options, actor=session.actor)
    due_time = format_utc(occurrence.due_at)
    text = f"{name} will run for {due_time}"
    if occurrence.delivery is not None:
        text = f"{name} has run for {due_time}: {occurrence.delivery} ({occurrence.disposition or 'purged'})"
    session.out.result(text, occurrence.as_dict())


@operation_command(
    "schedule backfill", Schedules.backfill, flags={"since": "--from", "until": "--to"}, settings=("tenant",)
)
def backfill(session: CliSession, name: Name, options: dict[str, Any]) -> None:
    """Run a schedule for the due times that it missed in a past period, oldest first.

    A tenant's schedule (--tenant) stops with exit code 6 at a run that would have to wait. Repeat the command later.

    Example: redrive schedule backfill report --from 2026-08-01T00:00Z --to 2026-08-08T00:00Z
    """
    if (view := _find_tenant_schedule(session, name)) is None:
        run_count = _schedules(session).backfill(name, **options, actor=session.actor)
    else:
        run_count = _backfill_tenant(session, view, **options)
    session.out.result((f"{plural(run_count, 'run')} of {name} requested"), {"schedule": name, "requested": run_count})


def _backfill_tenant(
    session: CliSession, view: TenantScheduleView, since: datetime, until: datetime, reason: str | None = None
) -> int:
    """Enqueue the runs that a tenant's schedule missed, and return their number."""
    schedules = session.backend().tenant_schedules
    read_history = partial(schedules.history, view.name, limit=MAX_DUE_TIMES, before=until)
    requested, runs = ({run.due_at for run in read_history(decision=word)} for word in ("requested", "run"))
    due_times = backfill_times(read_timing(view.timing), utc_us(since), utc_us(until), session.now(), requested | runs)
    missed = sorted(set(due_times) - runs)
    for index, due_at in enumerate(missed):
        try:
            schedules.run(view.name, datetime.fromtimestamp(due_at / 1e6, UTC), reason=reason, actor=session.actor)
        except Conflict as exc:
            message = f"enqueued {index} of {plural(len(missed), 'missed run')}: {exc.message}"
            raise Conflict(message, param="name", hint="repeat this command when that run has finished") from None
    return len(missed)


@operation_command("schedule pause", Schedules.pause, settings=("tenant",))
def pause(session: CliSession, name: Name, options: dict[str, Any]) -> None:
    """Pause a schedule. A run in progress is allowed to finish.

    Example: redrive schedule pause report --reason maintenance
    """
    _print_state(session, _service_for(session, name).pause(name, **options, actor=session.actor))


@operation_command("schedule resume", Schedules.resume, settings=("tenant",))
def resume(session: CliSession, name: Name, options: dict[str, Any]) -> None:
    """Resume a paused schedule. To run the times skipped during the pause, use schedule backfill.

    Example: redrive schedule resume report
    """
    _print_state(session, _service_for(session, name).resume(name, **options, actor=session.actor))


@operation_command("schedule remove", Schedules.remove, settings=("tenant",))
def remove(session: CliSession, name: Name, options: dict[str, Any]) -> None:
    """Remove a schedule that the application no longer defines. Its history and deliveries are kept.

    With --tenant, this deletes that tenant's schedule.

    Example: redrive schedule remove report --reason retired
    """
    is_declared = _find_tenant_schedule(session, name) is None
    delete = _schedules(session).remove if is_declared else session.backend().tenant_schedules.delete
    removed = delete(name, **options, actor=session.actor)
    session.out.result((f"removed schedule {name}"), removed.as_dict())


@operation_command("schedule history", Schedules.history, without=("before",), settings=("tenant",))
def history(session: CliSession, name: Name, options: dict[str, Any], limit: Limit = 20) -> None:
    """Show a schedule's past due times, newest first, with each run's result or the reason for skipping it.

    Example: redrive schedule history report --limit 5
    """
    occurrences = _service_for(session, name).history(name, **options, limit=limit)
    if not session.out.is_table:
        session.out.records(view.as_dict() for view in occurrences)
        return
    rows: list[list[Cell]] = [
        [format_utc(view.due_at), view.decision, _outcome_cell(session, view), view.delivery or "-", view.actor or "-"]
        for view in occurrences
    ]
    session.out.table(["DUE", "DECISION", "OUTCOME", "DELIVERY", "REQUESTED BY"], rows)


def _print_state(session: CliSession, view: ScheduleView | TenantScheduleView) -> None:
    session.out.result(
        (f"{view.name}: {_state_text(view, session.now())}; next {format_utc(view.next_at)}"), view.as_dict()
    )


def _outcome_cell(session: CliSession, view: OccurrenceView) -> Cell:
    return "-" if view.disposition is None else session.out.format_state(view.disposition)


def _last_run_cell(session: CliSession, view: ScheduleView | TenantScheduleView) -> Cell:
    if view.last is None:
        return "-"
    return session.out.format_state(
        view.last.disposition or "purged", f"{format_utc(view.last.due_at)} {view.last.disposition or ''}"
    )


def _state_text(view: ScheduleView | TenantScheduleView, now: int) -> str:
    if view.paused_at is not None:
        return f"paused by {view.paused_by}: {view.paused_why}"
    if trouble := view.trouble(now):
        return trouble
    if view.running:
        return "running" if view.next_at > now else "running; the next run waits for it to finish"
    return "on time" if isinstance(view, TenantScheduleView) or view.live else "no worker has this schedule"

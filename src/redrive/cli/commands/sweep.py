"""``sweep``: plan, run and inspect cleanup sweeps."""

import heapq
from collections.abc import Iterable
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import Annotated, Any

import typer

from redrive.cli.command import UnusedYes, command
from redrive.cli.commands.sweep_archive import Sweep, explain_policy_name, print_archive, print_undo_period
from redrive.cli.commands.sweep_output import describe_cutoff, describe_held, print_impact, print_impact_counts
from redrive.cli.delivery_rows import print_filled_columns
from redrive.cli.operation_options import operation_command
from redrive.cli.output import Cell, format_utc, plural
from redrive.cli.session import CliSession
from redrive.cli.values import read_instant
from redrive.domain.handlers import OWN_RETENTION
from redrive.domain.quantities import check_period, is_bare_number
from redrive.errors import InvalidInput
from redrive.ledger.records import format_span
from redrive.process.dry_run import current_dry_run, describe_change
from redrive.sweeps.service import Sweeps
lazy from redrive.sweeps.page import report as page
lazy from redrive.sweeps.reports.forecast import Forecast
lazy from redrive.sweeps.reports.report import SweepView, TenantView
lazy from redrive.sweeps.runs.confirmation import SUPERSEDED_BY
lazy from redrive.sweeps.runs.counting import TenantBacklog
lazy from redrive.sweeps.selection.impact import Impact

Policy = Annotated[str, typer.Argument(help="Name of the cleanup policy", metavar="POLICY")]
Until = Annotated[
    str, typer.Option("--until", help="Timestamp before which the archived rows do not expire", metavar="TIME")
]
NoCounts = Annotated[
    bool, typer.Option("--no-counts", help="Skip the printed row counts; a large sweep still needs confirmation")
]
MAX_TENANTS_SHOWN = 20
"""The number of tenants in a plan's table. JSON output includes all of them."""
COUNTS = ("eligible", "deleted", "held", "narrowed", "failed", "remaining", "waiting", "stuck")
EXIT_UNCONFIRMED = 5
"""The exit status if a sweep waits for confirmation."""
_NO_WORKER = "no running worker has policy {policy}: start one with redrive worker"


def _sweeps(session: CliSession) -> Sweeps:
    return session.backend(handlers=True).sweeps


def _of_selected_tenant[Result: (TenantBacklog, TenantView)](
    session: CliSession, results: Iterable[Result]
) -> Iterable[Result]:
    """Leave out the results of tenants other than the selected one."""
    tenant = session.selected_tenant
    if tenant is None:
        return results
    session.out.note(f"listing only tenant {tenant}; totals by table cover all tenants")
    return (result for result in results if result.tenant == tenant)


@operation_command("sweep plan", Sweeps.plan, without=("after",))
def plan(
    session: CliSession,
    policy: Policy,
    options: dict[str, Any],
    explain: Annotated[
        bool, typer.Option("--explain", help="Show the database's query plan instead of row counts")
    ] = False,
) -> None:
    """Show the cutoff, the open holds, and the rows to delete per table and tenant. Deletes nothing.

    Example: redrive sweep plan notes
    """
    if explain:
        lines = session.app(handlers=True).sweeps.explain(policy, **options)
        session.out.raw("\n".join(lines)) if session.out.is_table else session.out.document({"plan": list(lines)})
        return
    impact = _sweeps(session).impact(policy, **options)
    tenant_counts = _of_selected_tenant(session, _sweeps(session).plan(policy, **options))
    if not session.out.is_table:
        session.out.records((due.as_dict() for due in tenant_counts), {"impact": impact.as_dict()})
        return
    tenants, removable, held = 0, 0, 0
    largest: list[tuple[int, str, TenantBacklog]] = []
    for due in tenant_counts:
        tenants, removable, held = tenants + 1, removable + due.removable, held + due.held
        # Keep only the tenants with the most expired rows, in a bounded min-heap.
        (heapq.heappush if len(largest) < MAX_TENANTS_SHOWN else heapq.heappushpop)(
            largest, (due.eligible, due.tenant, due)
        )
    rows: list[list[Cell]] = [
        [due.tenant, f"{due.removable:,}", f"{due.held:,}", f"{due.blocked:,}"]
        for _, _, due in sorted(largest, reverse=True)
    ]
    if rows:
        headers = ["TENANT", f"TO {impact.action.upper()}", "HELD", "BLOCKED"]
        print_filled_columns(session, headers, rows, right=headers[1:], omit_if_zero=["BLOCKED"])
        session.out.line("")
    print_impact_counts(session.out, impact)
    print_undo_period(session, impact)
    session.out.line(
        f"{impact.policy}: a sweep would {impact.action} {plural(removable, 'row')} of {plural(tenants, 'tenant')} "
        f"{describe_cutoff(impact)}{describe_held(held)}; nothing was deleted",
        style="bold",
    )
    if impact.refusal:
        session.out.warn(f"the sweep would be refused: {impact.refusal}")
    elif removable and session.selected_tenant is None:
        at_option = f" --at {options['at'].isoformat().replace('+00:00', 'Z')}" if "at" in options else ""
        session.out.note(f"to start the sweep, run: redrive sweep run {impact.policy}{at_option}")


@operation_command("sweep run", Sweeps.run)
def run(session: CliSession, policy: Policy, options: dict[str, Any], no_counts: NoCounts = False) -> int:
    """Start a sweep, in which workers delete the expired rows. Idempotent for the same --at.

    Exits with 5 if the sweep would delete so many rows that it waits for confirmation.

    Example: redrive sweep run notes
    """
    sweeps, as_of = _sweeps(session), options.get("at")
    _refuse_other_tenants(session, policy, as_of)
    should_count = session.out.is_table and not no_counts and not any(finding.stops for finding in sweeps.check(policy))
    impact = sweeps.impact(policy, as_of) if should_count else None
    if impact is not None and current_dry_run() is not None:
        print_impact(session.out, impact)
    elif not no_counts and not session.out.is_table and current_dry_run() is not None:
        describe_change(impact=sweeps.impact(policy, as_of).as_dict())
    describe_change(f"start a sweep of {policy}")
    sweep = sweeps.run(policy, **options, actor=session.actor)
    if session.out.is_table:
        _print_start(session, sweep, impact and replace(impact, cutoff_at=sweep.cutoff_at))
    else:
        session.out.document(sweep.as_dict())
    if sweep.awaits_confirmation:
        return EXIT_UNCONFIRMED
    if session.out.is_table and sweep.open:
        estimate = sweeps.forecast(policy)
        if estimate.per_second is not None:
            session.out.note(_forecast_text(estimate))
        elif not estimate.slots:
            session.out.note(_NO_WORKER.format(policy=policy))
        session.out.note(f"to see the results, run: redrive sweep report {sweep.id}")
    return 0


def _print_start(session: CliSession, sweep: SweepView, impact: Impact | None) -> None:
    """Print what a new sweep will do, or the progress of an earlier one. Scripts read the ID from the first line."""
    if _state_text(sweep) != "open" or sweep.done or sweep.deleted:
        _print_summary(session, sweep)
        if impact is not None:
            print_impact(session.out, impact)
    elif impact is None:
        session.out.line(f"{sweep.id}: started; workers will sweep the rows from before {format_utc(sweep.cutoff_at)}")
    else:
        rows = f"the rows {describe_cutoff(impact)}{describe_held(impact.held)}"
        session.out.line(f"{sweep.id}: started; workers will {impact.action} {rows}")
        print_impact_counts(session.out, impact)
    if impact is not None:
        print_undo_period(session, impact)


def _refuse_other_tenants(session: CliSession, policy: str, at: datetime | None = None) -> None:
    """Raise :class:`Conflict` if a tenant is selected and the sweep would delete other tenants' rows."""
    session.refuse_other_tenants(
        f"a sweep of {policy}", lambda: (due.tenant for due in _sweeps(session).plan(policy, at) if due.removable)
    )


@operation_command("sweep confirm", Sweeps.confirm)
def confirm(session: CliSession, sweep: Sweep, options: dict[str, Any], yes: UnusedYes = False) -> None:
    """Allow a sweep that awaits confirmation to delete its rows. Recorded in the audit log.

    Example: redrive sweep confirm notes:2026-08-21T02:00Z --reason reviewed
    """
    _refuse_other_tenants(session, sweep.partition(":")[0])
    _print_summary(session, _sweeps(session).confirm(sweep, **options, actor=session.actor))


@command("sweep forecast")
def forecast(session: CliSession, policy: Policy) -> None:
    """Estimate the duration of a policy's next sweep, and whether it fits the schedule.

    Example: redrive sweep forecast notes
    """
    estimate = _sweeps(session).forecast(policy)
    session.out.result((_forecast_text(estimate)), {**estimate.as_dict(), "too_long": estimate.too_long})


@command("sweep list")
def list_(
    session: CliSession,
    policy: Annotated[str | None, typer.Argument(help="Filter by cleanup policy", metavar="POLICY")] = None,
    limit: Annotated[
        int, typer.Option("--limit", "-n", help="Maximum number of results", min=1, max=1000, metavar="N")
    ] = 20,
) -> None:
    """List sweeps, the latest first.

    Example: redrive sweep list notes
    """
    sweeps = _sweeps(session).latest(policy, limit)
    if not session.out.is_table:
        session.out.records(view.as_dict() for view in sweeps)
        return
    rows: list[list[Cell]] = [
        [
            view.id,
            _state_text(view) + (f", {view.restored:,} restored" if view.restored else ""),
            f"{view.done:,}/{view.partitions:,}",
            f"{view.deleted:,}",
            f"{view.held:,}" if view.has_final_counts else "-",
        ]
        for view in sweeps
    ]
    headers = ["SWEEP", "STATE", "PARTITIONS", "DELETED", "HELD"]
    session.out.table(headers, rows, right=headers[2:])


def show(session: CliSession, sweep: str) -> None:
    """Show a sweep's cutoff and progress."""
    view = _sweeps(session).show(sweep)
    if not session.out.is_table:
        session.out.document(view.as_dict())
        return
    kept_text = f"{view.held:,} held, {view.narrowed:,} kept because retention was extended"
    if not view.has_final_counts:
        kept_text = f"for the other counts, run: redrive sweep report {view.id}"
    facts: list[tuple[str, Cell]] = [
        ("sweep", view.id),
        ("state", _state_text(view)),
        ("policy", f"{view.policy}, version {view.policy_version}"),
        ("deletes before", format_utc(view.cutoff_at)),
        ("took", "-" if view.duration_us is None else format_span(view.duration_us)),
        ("partitions", f"{view.done:,} of {view.partitions:,} {_progress_text(view)}"),
        ("rows", f"{view.deleted:,} deleted, {kept_text}"),
        *view.describe_remainder().items(),
    ]
    session.out.print_fields(facts)
    print_archive(session.out, view.archive)
    _print_problem(session, view)
    if view.cancelled_at is not None:
        _print_cancellation(session, view)


@command("sweep report")
def report(
    session: CliSession,
    sweep: Sweep,
    html: Annotated[
        Path | None, typer.Option("--html", help="Write the report to this HTML file", metavar="FILE")
    ] = None,
) -> None:
    """Show a sweep's results for each tenant.

    Example: redrive sweep report notes:2026-08-21T02:00Z --html report.html
    """
    sweeps = _sweeps(session)
    with explain_policy_name(session, sweep, "report"):
        view, tenants = sweeps.show(sweep), sweeps.tenants(sweep)
    if html is not None:
        proof = None if view.policy == OWN_RETENTION else sweeps.verify(sweep)
        app = session.app()
        text = page(app.sweeps._find_policy(view.policy), view, tenants, proof, app.environment, session.now())
        try:
            html.write_text(text, encoding="utf-8")
        except OSError as exc:
            raise InvalidInput(f"{html} cannot be written: {exc.strerror}", param="html") from None
        session.out.note(f"wrote {html}")
        return
    results = list(tenants if view.policy == OWN_RETENTION else _of_selected_tenant(session, tenants))
    view = view.with_counts(results)
    if not session.out.is_table:
        session.out.document({**view.as_dict(), "tenants": [result.as_dict() for result in results]})
        return
    rows: list[list[Cell]] = [
        [
            result.tenant,
            session.out.format_state(result.state),
            *(f"{getattr(result, name):,}" for name in COUNTS),
            "-" if result.hold_version is None else f"{result.hold_version:,}",
            "-" if result.took_us is None else format_span(result.took_us),
            result.problem or "",
        ]
        for result in results
    ]
    if rows:
        headers = [*(name.upper() for name in COUNTS), "HOLD VERSION", "DURATION"]
        first_header = "FINAL STATE" if view.policy == OWN_RETENTION else "TENANT"
        columns = [first_header, "STATE", *headers, "PROBLEM"]
        rare_counts = ("NARROWED", "FAILED", "REMAINING", "WAITING", "STUCK")
        print_filled_columns(session, columns, rows, right=headers, omit_if_zero=rare_counts)
    _print_summary(session, view, is_counted=True)
    duration_text = "in progress" if view.duration_us is None else f"took {format_span(view.duration_us)}"
    session.out.line(f"policy version {view.policy_version}; {duration_text}")


@command("sweep verify")
def verify(session: CliSession, sweep: Sweep) -> int:
    """Verify a sweep's chained receipts. Store the digest elsewhere to detect later changes.

    Example: redrive sweep verify notes:2026-08-21T02:00Z
    """
    with explain_policy_name(session, sweep, "verify"):
        proof = _sweeps(session).verify(sweep)
    if not session.out.is_table:
        session.out.document(proof.as_dict())
    else:
        for problem in proof.problems:
            session.out.line(problem)
        result = "intact" if not proof.problems else f"verification failed: {plural(len(proof.problems), 'problem')}"
        session.out.line(f"{plural(proof.receipts, 'receipt')} for {plural(proof.deleted, 'row')}: {result}")
        session.out.line(f"digest {proof.digest}")
    return 1 if proof.problems else 0


@operation_command("sweep cancel", Sweeps.cancel)
def cancel(session: CliSession, sweep: Sweep, options: dict[str, Any]) -> None:
    """Cancel a sweep. It deletes nothing after this command returns.

    Example: redrive sweep cancel notes:2026-08-21T02:00Z --reason 'wrong period'
    """
    describe_change(f"cancel sweep {sweep}")
    _print_summary(session, _sweeps(session).cancel(sweep, **options, actor=session.actor))


@operation_command("sweep resume", Sweeps.resume)
def resume(session: CliSession, sweep: Sweep, options: dict[str, Any]) -> int:
    """Resume a sweep that was cancelled, or interrupted while starting.

    Example: redrive sweep resume notes:2026-08-21T02:00Z
    """
    _refuse_other_tenants(session, sweep.partition(":")[0])
    describe_change(f"resume sweep {sweep}")
    view = _sweeps(session).resume(sweep, **options, actor=session.actor)
    _print_summary(session, view)
    return EXIT_UNCONFIRMED if view.awaits_confirmation else 0


@operation_command("sweep extend", Sweeps.extend)
def extend(session: CliSession, sweep: Sweep, until: Until, options: dict[str, Any]) -> None:
    """Extend the undo period of a sweep's archived rows. Never shortens it.

    Example: redrive sweep extend notes:2026-08-21T02:00Z --until 2027-06-01T00:00Z --reason "under review"
    """
    if not is_bare_number(until):  # a Unix time
        check_period(until, "until")
    describe_change(f"keep the archive of {sweep} until {until}")
    view = _sweeps(session).extend(sweep, until=read_instant(until, "until"), **options, actor=session.actor)
    _print_summary(session, view)
    if view.ended_at is None and view.cancelled_at is None:
        session.out.warn("the sweep is unfinished; repeat this command for the rows that it archives from now on")


def _print_summary(session: CliSession, view: SweepView, *, is_counted: bool = False) -> None:
    if not session.out.is_table:
        session.out.document(view.as_dict())
        return
    held_text = f", {view.held:,} held" if is_counted or view.has_final_counts else ""
    session.out.line(
        f"{view.id}: {_state_text(view)}, "
        f"{view.done:,} of {plural(view.partitions, 'partition')} {_progress_text(view)}; "
        f"{plural(view.deleted, 'row')} from before {format_utc(view.cutoff_at)} deleted{held_text}"
    )
    for outcome, description in view.describe_remainder().items():
        session.out.line(f"{outcome}: {description}")
    print_archive(session.out, view.archive)
    _print_problem(session, view)


def _print_problem(session: CliSession, view: SweepView) -> None:
    if view.problem is None or view.cancelled_at is not None:
        return
    session.out.line(view.problem)
    if view.awaits_confirmation:
        session.out.line(f"to proceed, run: redrive sweep confirm {view.id} --reason TEXT")
    elif view.stuck_by:
        session.out.line(f"to see how to unblock them, run: redrive sweep check {view.policy} --notes")


def _print_cancellation(session: CliSession, view: SweepView) -> None:
    session.out.line(view.problem or _state_text(view))
    if view.cancelled_by != SUPERSEDED_BY and (view.stopped or view.ended_at is None):
        session.out.line(f"expired rows may remain; to continue, run: redrive sweep resume {view.id}")


def _progress_text(view: SweepView) -> str:
    return f"ended ({view.stopped:,} stopped early)" if view.stopped else "done"


def _state_text(view: SweepView) -> str:
    if view.cancelled_at is not None:
        return f"cancelled by {view.cancelled_by}"
    if view.awaits_confirmation:
        return "awaiting confirmation"
    if view.problem is not None and not view.disabled:
        return "incomplete"
    if view.ended_at is None:
        return "begun" if view.admitted_at is None else "open"
    return f"ended, switched off for {plural(view.disabled, 'partition')}" if view.disabled else "done"


def _forecast_text(estimate: Forecast) -> str:
    """Describe a forecast in one line."""
    if estimate.per_second is None or estimate.partitions is None:
        return f"no estimate for {estimate.policy} until its first sweep has finished"
    if estimate.takes_us is None:
        return _NO_WORKER.format(policy=estimate.policy)
    per_partition = "" if estimate.partition_us is None else f", {format_span(estimate.partition_us)} each"
    bottleneck = estimate.rate if estimate.bound == "rate" else f"{estimate.slots} slots{per_partition}"
    if estimate.bound == "row_rate":
        bottleneck = f"rows are limited to {estimate.row_rate}"
    text = f"{plural(estimate.partitions, 'partition')} take about {format_span(estimate.takes_us)} ({bottleneck})"
    if estimate.too_long and estimate.period_us is not None:
        return f"{text}: longer than the {format_span(estimate.period_us)} from one sweep to the next"
    return text

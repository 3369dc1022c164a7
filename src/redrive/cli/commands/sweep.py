"""``sweep``: plan, run and inspect cleanup sweeps."""

from __future__ import annotations

import heapq
from collections.abc import Iterable
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, TypeVar

import typer

from redrive.cli.command import Reason, WhyNot, check_reason, command
from redrive.cli.commands.sweep_archive import Sweep, export, print_archive, print_undo_period, restore
from redrive.cli.commands.sweep_output import print_impact
from redrive.cli.output import Cell, plural, utc
from redrive.cli.session import CliSession
from redrive.cli.values import read_instant
from redrive.domain.handlers import OWN_RETENTION
from redrive.errors import InvalidInput
from redrive.ledger.records import span

if TYPE_CHECKING:
    from redrive.cleanup.forecast import Forecast
    from redrive.cleanup.report import SweepView, TenantView
    from redrive.cleanup.sweeps import TenantBacklog
    from redrive.client.protocols import SweepsProtocol

group = typer.Typer(help="Delete expired rows from your tables, and review the results.", no_args_is_help=True)
Policy = Annotated[str, typer.Argument(help="Name of the cleanup policy", metavar="POLICY")]
At = Annotated[
    str | None, typer.Option("--at", help="Timestamp at which row ages are measured (default: now)", metavar="TIME")
]
NoCounts = Annotated[bool, typer.Option("--no-counts", help="Skip the printed row counts; max_share still applies")]
SHOWN = 20
"""The number of tenants in a plan's table. JSON output includes all of them."""
_Result = TypeVar("_Result", "TenantBacklog", "TenantView")
COUNTS = ("eligible", "deleted", "held", "narrowed", "failed", "remaining")
UNCONFIRMED = 5
"""The exit status if a sweep waits for confirmation."""


def _sweeps(session: CliSession) -> SweepsProtocol:
    return session.backend(handlers=True).sweeps


def _of_selected_tenant(session: CliSession, results: Iterable[_Result]) -> Iterable[_Result]:
    """Leave out the results of tenants other than the selected one."""
    tenant = session.selected_tenant
    if tenant is None:
        return results
    session.out.note(f"listing only tenant {tenant}; totals by table cover all tenants")
    return (result for result in results if result.tenant == tenant)


def plan(
    session: CliSession,
    policy: Policy,
    at: At = None,
    explain: Annotated[
        bool, typer.Option("--explain", help="Show the database's query plan instead of row counts")
    ] = False,
) -> int | None:
    """Show the cutoff, the open holds, and the rows to delete per table and tenant. Deletes nothing."""
    moment = None if at is None else read_instant(at, "at")
    if explain:
        lines = session.app(handlers=True).sweeps.explain(policy, moment)
        session.out.raw("\n".join(lines)) if session.out.is_table else session.out.document({"plan": list(lines)})
        return 0
    impact, found = (
        _sweeps(session).impact(policy, moment),
        _of_selected_tenant(session, _sweeps(session).plan(policy, moment)),
    )
    if not session.out.is_table:
        session.out.records((one.as_dict() for one in found), {"impact": impact.as_dict()})
        return 0
    tenants, removable, held = 0, 0, 0
    largest: list[tuple[int, str, TenantBacklog]] = []
    for one in found:
        tenants, removable, held = tenants + 1, removable + one.removable, held + one.held
        (heapq.heappush if len(largest) < SHOWN else heapq.heappushpop)(largest, (one.eligible, one.tenant, one))
    rows: list[list[Cell]] = [
        [one.tenant, f"{one.removable:,}", f"{one.held:,}", f"{one.blocked:,}"]
        for _, _, one in sorted(largest, reverse=True)
    ]
    if rows:
        action = "WOULD GO" if session.out.is_piped else f"TO {impact.action.upper()}"
        head = ["TENANT", action, "HELD", "BLOCKED"]
        session.out.table(head, rows, right=head[1:])
    session.out.line(
        f"a sweep would {impact.action} {plural(removable, 'row')} of {plural(tenants, 'tenant')} "
        f"and keep {held:,} held; nothing was deleted"
    )
    print_impact(session.out, impact)
    print_undo_period(session, impact)
    return 0


def run(session: CliSession, policy: Policy, at: At = None, no_counts: NoCounts = False) -> int | None:
    """Start a sweep, in which workers delete the expired rows. Idempotent for the same --at.

    Exits with 5 if the sweep exceeds max_share and waits for confirmation.

    Example: redrive sweep run notes
    """
    sweeps, moment = _sweeps(session), None if at is None else read_instant(at, "at")
    _refuse_other_tenants(session, policy, moment)
    counted = session.out.is_table and not no_counts and not any(one.stops for one in sweeps.check(policy))
    impact = sweeps.impact(policy, moment) if counted else None
    made = sweeps.run(policy, moment, actor=session.actor)
    _print_summary(session, made)  # first, because scripts read the sweep ID from the first line
    if impact is not None:
        print_impact(session.out, impact)
        print_undo_period(session, impact)
    if made.awaits_confirmation:
        return UNCONFIRMED
    if session.out.is_table and made.open:
        session.out.note(_forecast_text(sweeps.forecast(policy)))
    return 0


def _refuse_other_tenants(session: CliSession, policy: str, at: datetime | None = None) -> None:
    session.refuse_other_tenants(
        f"a sweep of {policy}", lambda: (due.tenant for due in _sweeps(session).plan(policy, at) if due.removable)
    )


def confirm(session: CliSession, sweep: Sweep, reason: Reason) -> int | None:
    """Allow a sweep that exceeds max_share to delete its rows. Recorded in the audit log."""
    check_reason(reason)
    _refuse_other_tenants(session, sweep.partition(":")[0])
    _print_summary(session, _sweeps(session).confirm(sweep, reason=reason, actor=session.actor))
    return 0


def forecast(session: CliSession, policy: Policy) -> int | None:
    """Estimate the duration of a policy's next sweep, and whether it fits the schedule."""
    found = _sweeps(session).forecast(policy)
    if session.out.is_table:
        session.out.line(_forecast_text(found))
    else:
        session.out.document({**found.as_dict(), "too_long": found.too_long})
    return 0


def list_(
    session: CliSession,
    policy: Annotated[str | None, typer.Argument(help="Filter by cleanup policy", metavar="POLICY")] = None,
    limit: Annotated[
        int, typer.Option("--limit", "-n", help="Maximum number of results", min=1, max=1000, metavar="N")
    ] = 20,
) -> int | None:
    """List sweeps, the latest first."""
    found = _sweeps(session).latest(policy, limit)
    if not session.out.is_table:
        session.out.records(view.as_dict() for view in found)
        return 0
    rows: list[list[Cell]] = [
        [
            view.id,
            _state(view),
            f"{view.done:,}/{view.partitions:,}",
            f"{view.deleted:,}",
            f"{view.held:,}" if view.is_whole else "-",
        ]
        for view in found
    ]
    head = ["SWEEP", "STATE", "PARTITIONS", "DELETED", "HELD"]
    session.out.table(head, rows, right=head[2:])
    return 0


def show(session: CliSession, sweep: Sweep) -> int | None:
    """Show a sweep's cutoff and progress."""
    view = _sweeps(session).show(sweep)
    if not session.out.is_table:
        session.out.document(view.as_dict())
        return 0
    left = f"{view.held:,} held, {view.narrowed:,} kept because retention was extended"
    if not view.is_whole:
        left = f"for the other counts, run: redrive sweep report {view.id}"
    facts: list[tuple[str, Cell]] = [
        ("sweep", view.id),
        ("state", _state(view)),
        ("policy", f"{view.policy}, version {view.policy_version}"),
        ("deletes before", utc(view.cutoff_at)),
        ("took", "-" if view.duration_us is None else span(view.duration_us)),
        ("partitions", f"{view.done:,} of {view.partitions:,} done"),
        ("rows", f"{view.deleted:,} deleted, {left}"),
    ]
    session.out.facts(facts)
    print_archive(session.out, view.archive)
    _print_problem(session, view)
    return 0


def report(
    session: CliSession,
    sweep: Sweep,
    html: Annotated[
        Path | None, typer.Option("--html", help="Write the report to this HTML file", metavar="FILE")
    ] = None,
) -> int | None:
    """Show a sweep's results for each tenant."""
    sweeps = _sweeps(session)
    view, tenants = sweeps.show(sweep), sweeps.tenants(sweep)
    if html is not None:
        from redrive.cleanup.page import report as page

        proof = None if view.policy == OWN_RETENTION else sweeps.verify(sweep)
        app = session.app()
        text = page(app.sweeps.policy(view.policy), view, tenants, proof, app.environment, session.now())
        try:
            html.write_text(text, encoding="utf-8")
        except OSError as exc:
            raise InvalidInput(f"{html} cannot be written: {exc.strerror}", param="html") from None
        session.out.note(f"wrote {html}")
        return 0
    found = list(tenants if view.policy == OWN_RETENTION else _of_selected_tenant(session, tenants))
    # The stored totals cover only finished partitions, so use the current per-tenant counts.
    view = replace(view, held=sum(one.held for one in found), deleted=sum(one.deleted for one in found))
    if not session.out.is_table:
        session.out.document({**view.as_dict(), "tenants": [one.as_dict() for one in found]})
        return 0
    rows: list[list[Cell]] = [
        [
            one.tenant,
            session.out.mark(one.state),
            *(f"{getattr(one, name):,}" for name in COUNTS),
            "-" if one.hold_version is None else f"{one.hold_version:,}",
            "-" if one.took_us is None else span(one.took_us),
            one.problem or "",
        ]
        for one in found
    ]
    if rows:
        head = [*(name.upper() for name in COUNTS), "HOLD VERSION", "TOOK"]
        who = "ENDED AS" if view.policy == OWN_RETENTION else "TENANT"
        session.out.table([who, "STATE", *head, "PROBLEM"], rows, right=head)
    _print_summary(session, view)
    took = "in progress" if view.duration_us is None else f"took {span(view.duration_us)}"
    session.out.line(f"policy version {view.policy_version}; {took}")
    return 0


def verify(session: CliSession, sweep: Sweep) -> int | None:
    """Verify a sweep's chained receipts. Store the digest elsewhere to detect later changes."""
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


def cancel(session: CliSession, sweep: Sweep, reason: Reason) -> int | None:
    """Cancel a sweep. It deletes nothing after this command returns."""
    check_reason(reason)
    _print_summary(session, _sweeps(session).cancel(sweep, reason=reason, actor=session.actor))
    return 0


def resume(session: CliSession, sweep: Sweep, reason: WhyNot = None) -> int | None:
    """Resume a sweep that was cancelled, or interrupted while starting."""
    _refuse_other_tenants(session, sweep.partition(":")[0])
    view = _sweeps(session).resume(sweep, reason=reason, actor=session.actor)
    _print_summary(session, view)
    return UNCONFIRMED if view.awaits_confirmation else 0


def _print_summary(session: CliSession, view: SweepView) -> None:
    if not session.out.is_table:
        session.out.document(view.as_dict())
        return
    session.out.line(
        f"{view.id}: {_state(view)}, {view.done:,} of {plural(view.partitions, 'partition')} done; "
        f"{plural(view.deleted, 'row')} from before {utc(view.cutoff_at)} deleted, {view.held:,} held"
    )
    print_archive(session.out, view.archive)
    _print_problem(session, view)


def _print_problem(session: CliSession, view: SweepView) -> None:
    if view.problem is None or view.cancelled_at is not None:
        return
    session.out.line(view.problem)
    if view.awaits_confirmation:
        session.out.line(f"to proceed, run: redrive sweep confirm {view.id} --reason TEXT")
    elif view.blocked:
        session.out.line(f"to list the references, run: redrive retention check {view.policy}")


def _state(view: SweepView) -> str:
    if view.cancelled_at is not None:
        return f"cancelled by {view.cancelled_by}"
    if view.awaits_confirmation:
        return "awaiting confirmation"
    if view.problem is not None and not view.disabled:
        return "incomplete"
    if view.ended_at is None:
        return "begun" if view.admitted_at is None else "open"
    return f"ended, switched off for {plural(view.disabled, 'partition')}" if view.disabled else "done"


def _forecast_text(found: Forecast) -> str:
    """Describe a forecast in one line."""
    if found.per_second is None or found.partitions is None:
        return f"no estimate for {found.policy} until its first sweep has finished"
    if found.takes_us is None:
        return f"no running worker has policy {found.policy}: start one with redrive worker"
    each = "" if found.partition_us is None else f", {span(found.partition_us)} each"
    bound = found.rate if found.bound == "rate" else f"{found.slots} slots{each}"
    if found.bound == "row_rate":
        bound = f"rows are limited to {found.row_rate}"
    words = f"{plural(found.partitions, 'partition')} take about {span(found.takes_us)} ({bound})"
    if found.too_long and found.period_us is not None:
        return f"{words}: longer than the {span(found.period_us)} from one sweep to the next"
    return words


command(group, "plan")(plan)
command(group, "run", settings=("actor",))(run)
command(group, "confirm", settings=("actor",))(confirm)
command(group, "forecast")(forecast)
command(group, "list")(list_)
command(group, "show")(show)
command(group, "report")(report)
command(group, "verify")(verify)
command(group, "cancel", settings=("actor",))(cancel)
command(group, "resume", settings=("actor",))(resume)
command(group, "restore", settings=("actor",))(restore)
command(group, "export", settings=("actor",))(export)

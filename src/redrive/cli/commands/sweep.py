"""``sweep``: clean up by retention policies, and see what became of it."""

from __future__ import annotations

import heapq
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from redrive.cli.command import Reason, WhyNot, check_reason, command
from redrive.cli.output import Cell, plural, utc
from redrive.cli.session import Session
from redrive.cli.values import read_instant
from redrive.domain.handlers import OWN_RETENTION
from redrive.errors import InvalidInput
from redrive.ledger.records import span

if TYPE_CHECKING:
    from redrive.cleanup.forecast import Forecast
    from redrive.cleanup.report import SweepView
    from redrive.cleanup.sweeps import Due, Sweeps

group = typer.Typer(help="Sweeps: old rows of your tables, deleted by retention policies.", no_args_is_help=True)
Policy = Annotated[str, typer.Argument(help="The retention policy", metavar="POLICY")]
Sweep = Annotated[str, typer.Argument(help="The sweep, as in notes:2026-08-21T02:00Z", metavar="SWEEP")]
At = Annotated[str | None, typer.Option("--at", help="The time that ages are counted from (now)", metavar="TIME")]
SHOWN = 20
"""Tenants in the table of a plan; JSON has them all."""
COUNTS = ("eligible", "deleted", "held", "narrowed", "failed", "remaining")


def _sweeps(session: Session) -> Sweeps:
    return session.app(handlers=True).sweeps


def plan(
    session: Session,
    policy: Policy,
    at: At = None,
    explain: Annotated[bool, typer.Option("--explain", help="Show how the database finds the rows instead")] = False,
) -> int | None:
    """Count what a sweep would delete and what holds would keep, tenant by tenant. Deletes nothing."""
    moment = None if at is None else read_instant(at, "at")
    if explain:
        lines = _sweeps(session).explain(policy, moment)
        session.out.raw("\n".join(lines)) if session.out.is_table else session.out.document({"plan": list(lines)})
        return 0
    found = _sweeps(session).plan(policy, moment)
    if not session.out.is_table:
        session.out.records(one.as_dict() for one in found)
        return 0
    tenants, eligible, held = 0, 0, 0
    largest: list[tuple[int, str, Due]] = []
    for one in found:
        tenants, eligible, held = tenants + 1, eligible + one.eligible, held + one.held
        (heapq.heappush if len(largest) < SHOWN else heapq.heappushpop)(largest, (one.eligible, one.tenant, one))
    rows: list[list[Cell]] = [
        [one.tenant, f"{one.eligible - one.held:,}", f"{one.held:,}"] for _, _, one in sorted(largest, reverse=True)
    ]
    if rows:
        session.out.table(["TENANT", "WOULD GO", "HELD"], rows, right=["WOULD GO", "HELD"])
    session.out.line(
        f"{plural(eligible - held, 'row')} of {plural(tenants, 'tenant')} would go, {held:,} are held; "
        "nothing was deleted"
    )
    return 0


def run(session: Session, policy: Policy, at: At = None) -> int | None:
    """Begin a sweep; workers do it. With --at it is safe to repeat: each time has one sweep."""
    sweeps = _sweeps(session)
    made = sweeps.run(policy, None if at is None else read_instant(at, "at"), actor=session.actor)
    _told(session, made)
    if session.out.is_table and made.open:
        session.out.note(_words(sweeps.forecast(policy)))
    return 0


def forecast(session: Session, policy: Policy) -> int | None:
    """Say how long a policy's next sweep will take, what bounds it, and whether its schedule leaves it the time."""
    found = _sweeps(session).forecast(policy)
    if session.out.is_table:
        session.out.line(_words(found))
    else:
        session.out.document({**found.as_dict(), "too_long": found.too_long})
    return 0


def list_(
    session: Session,
    policy: Annotated[str | None, typer.Argument(help="Only this policy's", metavar="POLICY")] = None,
    limit: Annotated[int, typer.Option("--limit", "-n", help="How many", min=1, max=1000, metavar="N")] = 20,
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


def show(session: Session, sweep: Sweep) -> int | None:
    """Show one sweep: what was authorised, and how far it is."""
    view = _sweeps(session).show(sweep)
    if not session.out.is_table:
        session.out.document(view.as_dict())
        return 0
    left = f"{view.held:,} held, {view.narrowed:,} kept for longer by now"
    if not view.is_whole:
        left = f"the others are counted by: redrive sweep report {view.id}"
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
    return 0


def report(
    session: Session,
    sweep: Sweep,
    html: Annotated[Path | None, typer.Option("--html", help="Write it as a page", metavar="FILE")] = None,
) -> int | None:
    """Show what a sweep did with each tenant's rows."""
    sweeps = _sweeps(session)
    view, tenants = sweeps.show(sweep), sweeps.tenants(sweep)
    if html is not None:
        from redrive.cleanup.page import report as page

        proof = None if view.policy == OWN_RETENTION else sweeps.verify(sweep)
        environment = session.app().environment
        text = page(sweeps.policy(view.policy), view, tenants, proof, environment, session.now())
        try:
            html.write_text(text, encoding="utf-8")
        except OSError as exc:
            raise InvalidInput(f"{html} cannot be written: {exc.strerror}", param="html") from None
        session.out.note(f"wrote {html}")
        return 0
    found = list(tenants)
    # A sweep counts what is held once a partition is done, and its tenants' rows are counted now.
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
    _told(session, view)
    took = "it is not done yet" if view.duration_us is None else f"it took {span(view.duration_us)}"
    session.out.line(f"policy version {view.policy_version}; {took}")
    return 0


def verify(session: Session, sweep: Sweep) -> int | None:
    """Recompute a sweep's chained receipts. The digest, kept elsewhere, shows that none was changed since."""
    proof = _sweeps(session).verify(sweep)
    if not session.out.is_table:
        session.out.document(proof.as_dict())
    else:
        for problem in proof.problems:
            session.out.line(problem)
        whole = "whole" if not proof.problems else f"not whole: {plural(len(proof.problems), 'problem')}"
        session.out.line(f"{plural(proof.receipts, 'receipt')} for {plural(proof.deleted, 'row')}: {whole}")
        session.out.line(f"digest {proof.digest}")
    return 1 if proof.problems else 0


def cancel(session: Session, sweep: Sweep, reason: Reason) -> int | None:
    """End a sweep where it is. Once this returns, it deletes nothing more."""
    check_reason(reason)
    _told(session, _sweeps(session).cancel(sweep, reason=reason, actor=session.actor))
    return 0


def resume(session: Session, sweep: Sweep, reason: WhyNot = None) -> int | None:
    """Go on with a sweep that was cancelled, or that was interrupted while it was begun."""
    _told(session, _sweeps(session).resume(sweep, reason=reason, actor=session.actor))
    return 0


def _told(session: Session, view: SweepView) -> None:
    if not session.out.is_table:
        session.out.document(view.as_dict())
        return
    session.out.line(
        f"{view.id}: {_state(view)}, {view.done:,} of {plural(view.partitions, 'partition')} done; "
        f"{plural(view.deleted, 'row')} from before {utc(view.cutoff_at)} deleted, {view.held:,} held"
    )


def _state(view: SweepView) -> str:
    if view.cancelled_at is not None:
        return f"cancelled by {view.cancelled_by}"
    if view.ended_at is None:
        return "begun" if view.admitted_at is None else "open"
    return f"ended, switched off for {plural(view.disabled, 'partition')}" if view.disabled else "done"


def _words(found: Forecast) -> str:
    """A forecast for people."""
    if found.per_second is None or found.partitions is None:
        return f"how long a sweep of {found.policy} takes is not known before one has ended"
    if found.takes_us is None:
        return f"no running worker does {found.policy}: start one with redrive worker"
    each = "" if found.partition_us is None else f", {span(found.partition_us)} each"
    bound = found.rate if found.bound == "rate" else f"{found.slots} slots{each}"
    words = f"{plural(found.partitions, 'partition')} take about {span(found.takes_us)} ({bound})"
    if found.too_long and found.period_us is not None:
        return f"{words}: longer than the {span(found.period_us)} from one sweep to the next"
    return words


command(group, "plan")(plan)
command(group, "run", settings=("actor",))(run)
command(group, "forecast")(forecast)
command(group, "list")(list_)
command(group, "show")(show)
command(group, "report")(report)
command(group, "verify")(verify)
command(group, "cancel", settings=("actor",))(cancel)
command(group, "resume", settings=("actor",))(resume)

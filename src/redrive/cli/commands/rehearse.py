"""``ledger rehearse``: test retries and recovery end to end, or test a receiver's deduplication."""

import sys
from functools import partial
from pathlib import Path
from typing import Annotated, Final

import typer
from rich.text import Text

from redrive.cli.command import Yes, command
from redrive.cli.destination_setup import load_proxy
from redrive.cli.output import Output
from redrive.cli.session import CliSession
from redrive.domain.rehearsal import REHEARSAL_TENANTS
from redrive.errors import InvalidInput
from redrive.rehearsal.report import RehearsalReport, RehearsalResult, RehearsalStatus
from redrive.webhooks.url import parse_url
from redrive.worker.queues.url import redacted
lazy from redrive.rehearsal import checklist
lazy from redrive.rehearsal.deduplication import send_twice

Destination = Annotated[
    str | None,
    typer.Option(
        "--destination",
        help="Instead of the rehearsal, send one test event twice to this real destination to test its deduplication",
        metavar="NAME",
    ),
]
Junit = Annotated[Path | None, typer.Option("--junit", help="Also write the checklist as JUnit XML", metavar="FILE")]
DryRun = Annotated[
    bool, typer.Option("--dry-run", help="Show where the rehearsal would run, without sending or writing anything")
]
_MARKS: Final = {
    RehearsalStatus.PASSED: ("PASS", "green"),
    RehearsalStatus.FAILED: ("FAIL", "bold red"),
    RehearsalStatus.INCONCLUSIVE: ("WARN", "yellow"),
    RehearsalStatus.SKIPPED: ("SKIP", "bright_black"),
}


@command("ledger rehearse", settings=("mechanism", "tenant", "actor", "allowed_private", "allowed_ports", "allow_http"))
def rehearse(
    session: CliSession, destination: Destination = None, junit: Junit = None, yes: Yes = False, dry_run: DryRun = False
) -> int:
    """Rehearse an outage and its recovery on your ledger.

    Tests retries, dead letters, replay and worker failures with your mechanism and approval rules. The rehearsal uses
    its own tenants, workers and loopback receiver, so it is safe while real workers run. It usually takes less than a
    minute, and exits with 1 if a check fails.

    Example: redrive ledger rehearse --junit rehearsal.xml
    """
    output = session.out
    if destination is None and "tenant" in session.flags:
        raise InvalidInput("--tenant requires --destination", param="tenant", hint="the rehearsal has its own tenants")
    if dry_run:
        _describe(session, destination)
        return 0
    _write_junit(junit, "")  # fails early, and leaves no stale report if this run is interrupted
    report = _rehearse(session) if destination is None else _send_twice(session, destination, yes=yes)
    session.status = 0 if report.ok else 1
    _write_junit(junit, report.as_junit())
    if output.is_table:
        counts = ", ".join(f"{report.count(status)} {status}" for status in RehearsalStatus if report.count(status))
        output.line(f"{counts} in {report.duration_us / 1e6:.1f} s", style="green" if report.ok else "bold red")
    else:
        output.document(report.as_dict())
    return session.status


def _describe(session: CliSession, name: str | None) -> None:
    """Print the ledger, and the tenants or real destination, that a rehearsal would use."""
    app = session.app(handlers=name is None)
    subject: dict[str, object] = {"dry_run": True, "ledger": app.ledger.where, "environment": app.environment}
    if name is None:
        subject |= {"mechanism": redacted(app.mechanism), "tenants": list(REHEARSAL_TENANTS)}
        text = (
            f"would rehearse on {app.ledger.where} ({app.environment}) with the mechanism {subject['mechanism']}, "
            f"as the tenants {' and '.join(REHEARSAL_TENANTS)}"
        )
    else:
        destination = app.destinations.get(name, actor=session.actor)
        origin = parse_url(destination.settings.url).origin
        subject |= {"tenant": destination.tenant, "destination": destination.name, "origin": origin}
        text = f"would send one redrive.test event twice to {destination.name} at {origin}"
    session.out.result((text), subject)


def _rehearse(session: CliSession) -> RehearsalReport:
    app = session.app(handlers=True)  # the application may set the mechanism and the approval rules
    session.status = 1  # a run that a closed pipe cuts short has not passed
    session.out.note(f"rehearsing on {app.ledger.where} ({app.environment})")
    return checklist.rehearse(app, session.actor, partial(_print_result, session.out), session.out.note)


def _send_twice(session: CliSession, name: str, *, yes: bool) -> RehearsalReport:
    """After confirmation, send one test event twice to a destination to check that it deduplicates."""
    load_proxy(session)
    app = session.app()
    destination = app.destinations.get(name, actor=session.actor)
    origin = parse_url(destination.settings.url).origin
    session.out.confirm(f"Send one redrive.test event twice to {destination.name} at {origin}?", yes=yes)
    session.status = 1  # the exit code if a closed pipe cuts the run short
    return send_twice(app, destination, session.actor, partial(_print_result, session.out))


def _print_result(output: Output, result: RehearsalResult) -> None:
    if not output.is_table:
        return
    mark, style = _MARKS[result.status]
    output.line(Text.assemble((mark, style), f"  {result.name}: {result.title}"))
    for line in result.evidence:
        output.line(f"      {line}", style="dim")
    if result.problem is not None:
        output.line(f"      {result.problem}", style=style)
    sys.stdout.flush()


def _write_junit(path: Path | None, text: str) -> None:
    if path is None:
        return
    try:
        path.write_text(text, encoding="utf-8")
    except OSError as exc:
        hint = "pass --junit a file in a writable directory"
        raise InvalidInput(f"cannot write {path}: {exc.strerror}", param="junit", hint=hint) from None

"""``ledger verify``: check the ledger's internal consistency."""

from typing import Annotated

import typer

from redrive.cli.command import OptionalReason, command
from redrive.cli.output import Output, plural
from redrive.cli.session import CliSession
from redrive.ledger.records import format_span
lazy from redrive.ledger.integrity.verify import IntegrityReport

Repair = Annotated[
    bool,
    typer.Option(
        "--repair-clock", help="Reset the ledger's clock to this host's before verifying. Stop all workers first"
    ),
]


@command("ledger verify", settings=("actor",), changes=True)
def verify(session: CliSession, repair_clock: Repair = False, reason: OptionalReason = None) -> int:
    """Check that each delivery's state matches its history.

    Reads the whole ledger and is safe while workers run. Lists any inconsistencies and exits with 1 if there are some.

    Example: redrive ledger verify
    """
    operations = session.app().operations
    output = session.out
    if repair_clock:
        repair = operations.repair_clock(actor=session.actor, reason=reason)
        ahead = format_span(repair.before_at - repair.after_at)
        output.note(
            f"ledger time was {ahead} ahead and has been reset" if repair.repaired else "ledger time was not ahead"
        )
    with output.progress("verifying") as progress:
        report = operations.verify(progress)
    session.status = 0 if report.ok else 1
    if not output.is_table:
        output.document({**report.as_dict(), "ok": report.ok})
        return session.status
    print_report(output, report)
    return session.status


def print_report(out: Output, report: IntegrityReport) -> None:
    """Print the result of a verification, with a table of any problems."""
    if report.ok:
        out.line(f"{plural(report.checked, 'delivery')} verified: the ledger is consistent", style="green")
        return
    out.line(f"{plural(report.total, 'problem')} in {plural(report.checked, 'delivery')}", style="bold red")
    rows = [(problem.rule, problem.delivery or "-", problem.message) for problem in report.problems]
    out.table(("RULE", "DELIVERY", "INCONSISTENCY"), rows)
    hidden_count = report.total - len(report.problems)
    if hidden_count > 0:
        out.note(f"and {plural(hidden_count, 'more problem')}")

"""The ``--dry-run`` option and its report."""

from collections.abc import Callable
from typing import Annotated

import typer

from redrive.cli.output import Output
from redrive.process.dry_run import dry_run

DryRun = Annotated[bool, typer.Option("--dry-run", help="Check the command and show its changes, without making them")]
PLACEHOLDER_REASON = "dry run"
"""Stands in for a reason that a dry run may omit. It is never stored."""
_NOTHING_CHANGED = "dry run: nothing was changed"


def check_change(change: Callable[[], object]) -> None:
    """Raise the error with which ``change`` would be refused, if any, without changing anything.

    This is for commands that print their own report of a dry run. ``change`` must get its service from the backend
    when it is called: a service that was created outside the dry run writes to the real ledger.
    """
    with dry_run():
        change()


def run_dry(output: Output, function: Callable[[], int | None]) -> int:
    """Call ``function`` up to its first change, print what it would change, and return the exit code."""
    status: int | None = None
    with dry_run() as report:
        status = function() or 0
    if status is not None:  # it had nothing to change, and has printed its own result
        output.note(_NOTHING_CHANGED)
        return status
    if not output.is_table:  # type: ignore[unreachable]  # dry_run() may leave the block early
        output.document(report.as_dict())
        return 0
    for change in report.changes:
        output.line(f"would {change}", style="bold")
    for entry in report.audit_entries:
        output.line(f"would record: {entry['did']}" + (f" ({entry['change']})" if entry["change"] else ""))
    if not report.changes and not report.audit_entries:
        output.line("the command would succeed")
    output.note(_NOTHING_CHANGED)
    return 0

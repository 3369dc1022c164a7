"""``ledger audit``: list, export and verify the audit log."""

import json
import re
from functools import partial
from typing import Annotated, Any, Final

import typer
from rich.text import Text

from redrive.cli.command import command
from redrive.cli.filters import After, All, Limit, iter_pages, print_pages
from redrive.cli.operation_options import operation_options
from redrive.cli.output import escape_controls, format_utc, plural
from redrive.cli.session import CliSession
from redrive.cli.values import read_file
from redrive.domain.text import decode_text
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import AuditFilter
from redrive.ledger.times import read_past
lazy from redrive.access.audit import csv_lines
lazy from redrive.access.audit_descriptions import AuditChange

FILTERS: Final = operation_options(AuditFilter, as_text=("since", "until"))
Csv = Annotated[bool, typer.Option("--csv", help="Write CSV instead of JSON Lines")]
Kept = Annotated[
    list[str] | None,
    typer.Option(
        "--checkpoint",
        help="Saved checkpoint to verify against: its text, a file, or - for stdin; repeatable",
        metavar="FILE|TEXT",
    ),
]

_MAX_CHECKPOINT_BYTES: Final = 16 << 20
"""Enough for ten years of hourly checkpoints."""
_CHECKPOINT: Final = re.compile(r"\s*redrive-audit-\d+\s")
"""Matches the start of a checkpoint, but not a file name such as ``redrive-audit-1.txt``."""


def _build_filter(session: CliSession, options: dict[str, Any]) -> AuditFilter:
    now = session.now()
    times: dict[str, Any] = {
        name: read_past(options[name], now, name) for name in ("since", "until") if name in options
    }
    return AuditFilter(**options | times)


@command("ledger audit list", options=FILTERS, ledger_wide=True)
def list_(
    session: CliSession, options: dict[str, Any], after: After = None, limit: Limit = 50, every: All = False
) -> None:
    """List audit log entries, newest first.

    Example: redrive ledger audit list --action gate.paused --since 7d
    """
    audit, filters = session.backend().audit, _build_filter(session, options)
    result_pages = iter_pages(
        lambda cursor, count: audit.list(filters, after=cursor, limit=count), after, limit, every=every
    )
    print_pages(session, result_pages, partial(_print_table, session), AuditChange.as_dict, lambda: "no entry matches")


def _print_table(session: CliSession, items: list[AuditChange]) -> None:
    rows = []
    for item in items:
        entry = item.entry
        role_and_source = ", ".join(filter(None, (entry.role, entry.source)))
        actor_cell = Text(escape_controls(entry.actor)).append(
            f"\n({role_and_source})" if role_and_source else "", style="dim"
        )
        action_cell = Text(escape_controls(item.did)).append(
            f":\n{escape_controls(item.change)}" if item.change else "", style="dim"
        )
        rows.append((str(entry.entry), format_utc(entry.at), actor_cell, action_cell, entry.reason or "-"))
    session.out.table(("ENTRY", "WHEN (UTC)", "WHO", "WHAT", "WHY"), rows, right=("ENTRY",))


@command("ledger audit export", options=FILTERS)
def export(session: CliSession, options: dict[str, Any], csv: Csv = False) -> None:
    """Write audit log entries to stdout as JSON Lines or CSV, oldest first.

    In CSV, a cell that a spreadsheet would treat as a formula is prefixed with an apostrophe.

    Example: redrive ledger audit export --csv --since 30d
    """
    output = session.out
    if csv and not output.is_table:
        raise InvalidInput("--csv cannot be combined with --output", param="csv", hint="remove one of them")
    entries = session.app().audit.export(_build_filter(session, options))
    if csv:
        for line in csv_lines(entries):
            output.raw(line)
    elif output.is_table:
        for entry in entries:
            output.raw(json.dumps(entry.as_dict()))
    else:
        output.records(entry.as_dict() for entry in entries)


@command("ledger audit verify")
def verify(session: CliSession, checkpoint: Kept = None) -> int:
    """Check the audit log's hash chain for tampering.

    Reports the first entry that was edited, deleted, moved or inserted, and exits with 1 if there is one. Detecting a
    truncated or completely rewritten log requires an earlier --checkpoint.

    Example: redrive ledger audit verify
    """
    audit = session.app().audit
    checkpoints = "\n".join(map(_read_checkpoints, checkpoint)) if checkpoint else ()
    with session.out.progress("verifying") as progress:
        report = audit.verify(checkpoints, progress)
    session.status = 0 if report.ok else 1
    output = session.out
    if not output.is_table:
        output.document(report.as_dict())
        return session.status
    if report.ok:
        checkpoint_note = ", matching the checkpoint" if checkpoint else ""
        output.line(f"the audit log is intact: {plural(report.entries, 'entry')}{checkpoint_note}", style="green")
        if report.redacted:
            output.line(f"erasures of tenants have redacted {plural(report.redacted, 'entry')}")
        if report.new_redactions:
            output.line(
                "entries were redacted after the latest checkpoint; confirm the erasures, then save a new checkpoint; "
                "to list them, run: redrive ledger audit list --action tenant.redacted",
                style="yellow",
            )
        if not checkpoint:
            output.note(
                "detecting truncation requires an earlier checkpoint; create one with: redrive ledger audit checkpoint"
            )
        return 0
    for failure in report.wrong:
        output.line(f"{failure.how}: {failure.message}", style="bold red")
    if report.more:
        output.note(f"{plural(report.more, 'further entry')} also failed verification")
    return session.status


def _read_checkpoints(source: str) -> str:
    """Read checkpoints from literal text, stdin or a file."""
    if _CHECKPOINT.match(source):
        return source
    content = read_file(source, "checkpoint", _MAX_CHECKPOINT_BYTES)
    if len(content) > _MAX_CHECKPOINT_BYTES:
        raise InvalidInput(
            f"the checkpoint file {source} is larger than {_MAX_CHECKPOINT_BYTES >> 20} MiB",
            param="checkpoint",
            hint="check that this is the right file, or pass only its latest lines",
        )
    return decode_text(content, f"the checkpoint file {source}", "checkpoint")


@command("ledger audit checkpoint")
def checkpoint(session: CliSession) -> None:
    """Print a one-line checkpoint of the audit log for later verification.

    Store it where users with write access to the ledger cannot change it.

    Example: redrive ledger audit checkpoint
    """
    new_checkpoint = session.app().audit.checkpoint()
    if session.out.is_table:
        session.out.raw(str(new_checkpoint))
    else:
        session.out.document({"checkpoint": str(new_checkpoint), "entry": new_checkpoint.entry})

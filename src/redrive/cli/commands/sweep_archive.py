"""``sweep restore``, ``export`` and ``move-tenant``, and the output that describes a sweep's archive."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Annotated, Any

import typer

from redrive.cli.command import Yes
from redrive.cli.operation_options import operation_command
from redrive.cli.output import Cell, Output, format_utc, plural
from redrive.cli.session import CliSession
from redrive.errors import NotFound, RedriveError
from redrive.ledger.times import format_span
from redrive.process.dry_run import current_dry_run, describe_change
from redrive.sweeps.service import Sweeps
lazy from redrive.sweeps.archives.archive_report import ArchiveView
lazy from redrive.sweeps.archives.tenant_moves import TenantMoveReport
lazy from redrive.sweeps.catalog.triggers import CHOICE_HINT, require_choice
lazy from redrive.sweeps.restores.restore import RestoreReport
lazy from redrive.sweeps.selection.impact import Impact

Sweep = Annotated[str, typer.Argument(help="Sweep ID, such as notes:2026-08-21T02:00Z", metavar="SWEEP")]
EXIT_CONFLICTS = 5
"""The exit status if a restore leaves records in the archive."""
_RESTORE_FLAGS = {"values": "--value", "rename_tables": "--rename-table", "rename_columns": "--rename-column"}
_LITERALS = {"true": True, "false": False, "null": None}


@operation_command("sweep restore", Sweeps.restore, Sweeps.preview_restore, flags=_RESTORE_FLAGS)
def restore(session: CliSession, sweep: Sweep, options: dict[str, Any], yes: Yes = False) -> int:
    """Put back the rows that a sweep archived. Without --reason, only shows a preview.

    Exits with 5 if conflicts keep some records in the archive. Safe to repeat.

    Example: redrive sweep restore notes:2026-08-21T02:00Z --tenant acme --reason "wrong retention period"
    """
    output, sweeps = session.out, session.backend(handlers=True).sweeps
    reason, triggers = options.pop("reason", None), options.get("triggers")
    if "values" in options:
        options["values"] = {name: _LITERALS.get(text, text) for name, text in options["values"].items()}
    if reason is None or not yes or current_dry_run() is not None:
        with explain_policy_name(session, sweep, "restore"):
            report = sweeps.preview_restore(sweep, **options)
        if output.is_table or reason is None:
            _print_report(output, report)
        if reason is None:
            if output.is_table and report.triggers and triggers is None:
                output.warn(CHOICE_HINT)
            if output.is_table and report.restored:
                output.note("preview only; pass --reason to restore the rows")
            return 0
        require_choice(report.triggers, triggers)
        describe_change(preview=report.as_dict())
        output.confirm(f"restore {plural(report.restored, 'record')} of {plural(report.tenants, 'tenant')}?", yes=yes)
    with explain_policy_name(session, sweep, "restore"):
        report = sweeps.restore(sweep, reason=reason, **options, actor=session.actor)
    _print_report(output, report)
    return EXIT_CONFLICTS if report.conflicted else 0


@operation_command("sweep export", Sweeps.export, settings=("actor",))
def export(session: CliSession, sweep: Sweep, options: dict[str, Any]) -> None:
    """Write the rows in a sweep's archive to stdout as JSON Lines. Recorded in the audit log.

    Example: redrive sweep export notes:2026-08-21T02:00Z --tenant acme --reason 'request 4711'
    """
    with explain_policy_name(session, sweep, "export"):
        rows = session.app(handlers=True).sweeps.export(sweep, **options, actor=session.actor)
    if session.out.is_table:
        for row in rows:
            session.out.raw(json.dumps(row))
    else:
        session.out.records(rows)


@operation_command("sweep move-tenant", Sweeps.move_tenant, Sweeps.preview_move_tenant, flags={"policies": "--policy"})
def move_tenant(
    session: CliSession,
    old: Annotated[str, typer.Argument(help="Key that the tenant had in the swept tables", metavar="OLD")],
    new: Annotated[str, typer.Argument(help="Its new key, or the tenant that it was merged into", metavar="NEW")],
    options: dict[str, Any],
    yes: Yes = False,
) -> None:
    """Record in the archives that a tenant was renamed or merged. Without --reason, only shows a preview.

    Run it once your own change has committed. The archived rows then belong to NEW. A merger cannot be reversed.

    Example: redrive sweep move-tenant acme acme-inc --reason renamed
    """
    output, sweeps = session.out, session.backend(handlers=True).sweeps
    reason = options.pop("reason", None)
    if reason is None or not yes or current_dry_run() is not None:
        report = sweeps.preview_move_tenant(old, new, **options)
        if output.is_table or reason is None:
            _print_move(output, report)
        if reason is None:
            output.note("preview only; pass --reason to move the records")
            return
        describe_change(preview=report.as_dict())
        records = plural(sum(report.records.values()), "archived record")
        output.confirm(f"move {records} from tenant {old} to {new}?", yes=yes)
    _print_move(output, sweeps.move_tenant(old, new, **options, reason=reason, actor=session.actor))


def _print_move(output: Output, report: TenantMoveReport) -> None:
    if not output.is_table:
        output.document(report.as_dict())
        return
    records = plural(sum(report.records.values()), "archived record")
    output.line(f"{'would move' if report.preview else 'moved'} {records} from tenant {report.old} to {report.new}")
    if not report.records:
        output.warn(f"tenant {report.old} has no archived records")
    elif report.preview and report.existing_records:
        existing = plural(report.existing_records, "archived record")
        output.warn(f"tenant {report.new} already has {existing}; a merger with them cannot be reversed")
    if report.shared_policies:
        output.warn(f"not moved, because their rows belong to the tenant all: {', '.join(report.shared_policies)}")


@contextmanager
def explain_policy_name(session: CliSession, name: str, command_name: str) -> Iterator[None]:
    """Point to the latest sweep if ``name`` is not found because it is a policy's name instead of a sweep's ID."""
    try:
        yield
    except NotFound as not_found:
        try:
            latest = session.backend(handlers=True).sweeps.latest(name, 1)
        except RedriveError:  # not a policy either
            raise not_found from None
        hint = f"it has no sweep yet; to start one, run: redrive sweep run {name}"
        if latest:
            hint = f"for its latest sweep, run: redrive sweep {command_name} {latest[0].id}"
        raise NotFound(f"{name!r} is a policy, but this command needs a sweep ID", param="sweep", hint=hint) from None


def _print_report(output: Output, report: RestoreReport) -> None:
    if not output.is_table:
        output.document(report.as_dict())
        return
    if report.rows:
        output.table(["TABLE", "ROWS"], [[table, f"{count:,}"] for table, count in report.rows.items()], right=["ROWS"])
    if report.triggers:
        triggers: list[list[Cell]] = [
            [trigger.name, trigger.kind, trigger.event, trigger.table] for trigger in report.triggers
        ]
        output.table(["TRIGGER", "KIND", "EVENT", "TABLE"], triggers)
    if report.conflicts:
        conflicts: list[list[Cell]] = [
            [conflict.tenant, conflict.key, conflict.table, conflict.kind, conflict.detail]
            for conflict in report.conflicts
        ]
        output.table(["TENANT", "RECORD", "TABLE", "CONFLICT", "DETAIL"], conflicts)
    output.line(
        f"{'would restore' if report.preview else 'restored'} {plural(report.restored, 'record')} of "
        f"{plural(report.tenants, 'tenant')}; conflicts keep {report.conflicted:,} in the archive"
    )
    if report.references or report.references_skipped:
        output.line(
            f"references: {report.references:,} set back, {report.references_skipped:,} changed or deleted since"
        )
    _print_advice(output, report)


def _print_advice(output: Output, report: RestoreReport) -> None:
    if report.references_cleared:
        output.warn(f"{plural(report.references_cleared, 'reference')} to rows that were deleted since: set to NULL")
    for hint in dict.fromkeys(f"{conflict.kind}: {conflict.hint}" for conflict in report.conflicts if conflict.hint):
        output.line(hint)
    if report.related_sweeps:
        output.warn(
            f"rows that refer to these may be in other archives; restore next: {', '.join(report.related_sweeps)}"
        )
    if report.stopped_partitions:
        output.line(
            f"cancelled {plural(report.stopped_partitions, 'partition')} that could have deleted the rows again"
        )
    if report.warning:
        output.warn(report.warning)


def print_undo_period(session: CliSession, impact: Impact) -> None:
    """Print when the rows that a sweep deletes now would be finally erased."""
    if impact.archive_us is not None:
        session.out.line(
            f"deleted rows can be restored for {format_span(impact.archive_us)}; "
            "rows deleted now are finally erased at "
            f"{format_utc(session.now() + impact.archive_us)}, unless a legal hold keeps them"
        )


def print_archive(out: Output, archive: ArchiveView | None) -> None:
    """Print the state of a sweep's archive and outbox."""
    for line in archive.describe() if archive is not None else ():
        out.line(line)

"""``sweep suggest``, ``check``, ``install`` and ``uninstall``: draft, check, install and uninstall cleanup policies."""

from typing import Annotated, Any

import typer

from redrive.cli.command import Yes, command
from redrive.cli.commands.sweep_output import print_findings, print_impact, print_rehearsal
from redrive.cli.operation_options import operation_command
from redrive.cli.output import plural
from redrive.cli.session import CliSession
from redrive.errors import Conflict, RedriveError
from redrive.process.dry_run import current_dry_run, describe_change
from redrive.sweeps.service import Sweeps
lazy from redrive.sweeps.checks.check import by_severity

EXIT_BLOCKED = 5
NO_POLICY = "there is no policy yet: draft one with redrive sweep suggest TABLE"
_Sql = Annotated[bool, typer.Option("--sql", help="Print the SQL for your own migrations, and change nothing")]


@command("sweep suggest")
def suggest(
    session: CliSession,
    table: Annotated[str, typer.Argument(help="The table to clean up, optionally as SCHEMA.TABLE", metavar="TABLE")],
    database: Annotated[
        str | None,
        typer.Option(
            "--database", help="The table's database, as a URL or env:NAME (default: the ledger's)", metavar="URL"
        ),
    ] = None,
) -> None:
    """Read a table's schema and print a commented policy for redrive.toml. Changes nothing.

    Example: redrive sweep suggest note
    """
    text = session.app().sweeps.suggest(table, database=database)
    if session.out.is_table:
        session.out.raw(text.rstrip("\n"))
    else:
        session.out.document({"table": table, "toml": text})


@command("sweep check")
def check(
    session: CliSession,
    policy: Annotated[
        str | None, typer.Argument(help="Cleanup policy to check (default: all)", metavar="POLICY")
    ] = None,
    no_counts: Annotated[
        bool, typer.Option("--no-counts", help="Skip the row counts, which read whole tables")
    ] = False,
    notes: Annotated[
        bool, typer.Option("--notes", help="Also print minor notes, such as assumed time zones and inherited holds")
    ] = False,
    rehearse: Annotated[
        bool,
        typer.Option(
            "--rehearse",
            help="Also insert a trial hold, and delete, restore and compare a few rows, then roll back. Fires triggers",
        ),
    ] = False,
) -> int:
    """Check indexes, types, triggers and privileges, and count expired and held rows. Changes nothing.

    Exits with 5 if a policy has an error that prevents sweeps, or fails its rehearsal.

    Example: redrive sweep check notes
    """
    sweeps = session.backend(handlers=True).sweeps
    findings = sweeps.check(policy)
    rehearsals = sweeps.rehearse(policy) if rehearse else ()
    findings = by_severity([*findings, *(finding for rehearsal in rehearsals for finding in rehearsal.findings)])
    failed_policies = {finding.policy for finding in findings if finding.stops}
    counted_policies = () if no_counts else [policy] if policy else sweeps.policy_names()
    impacts = (sweeps.impact(name) for name in counted_policies if name not in failed_policies)
    if session.out.is_table:
        if findings or sweeps.policy_names():
            print_findings(session.out, findings, with_notes=notes)
        else:
            session.out.line(NO_POLICY)
        for rehearsal in rehearsals:
            print_rehearsal(session.out, rehearsal)
        for impact in impacts:
            print_impact(session.out, impact, suggest_check=False)
    else:
        details = {"impacts": [impact.as_dict() for impact in impacts]}
        if rehearse:
            details["rehearsals"] = [rehearsal.as_dict() for rehearsal in rehearsals]
        session.out.records((finding.as_dict() for finding in findings), details)
    return EXIT_BLOCKED if failed_policies else 0


@operation_command("sweep install", Sweeps.install)
def install(session: CliSession, options: dict[str, Any], sql: _Sql = False) -> None:
    """Create or upgrade redrive's tables and hold triggers, and remove unused triggers. Idempotent.

    Then prints the errors and warnings of sweep check, which do not change the exit status.

    Example: redrive sweep install --dry-run
    """
    sweeps = session.app(handlers=True).sweeps
    allow_published = options.pop("allow_published", False)
    if sql:
        _print_sql(session, sweeps.install_sql(**options))
        return
    if current_dry_run() is not None and (script := sweeps.install_sql(**options)):
        describe_change("create or upgrade redrive's tables and triggers; --sql prints the statements", sql=script)
    policy_names = sweeps.install(**options, allow_published=allow_published, actor=session.actor)
    problems = []
    for name in policy_names:
        try:
            problems += [finding for finding in sweeps.check(name) if not finding.is_note]
        except RedriveError as exc:
            session.out.warn(f"{name} is installed, but could not be checked: {exc.message}")
    if not session.out.is_table:
        session.out.document({"policies": list(policy_names), "findings": [entry.as_dict() for entry in problems]})
    elif policy_names:
        session.out.line(f"installed for {plural(len(policy_names), 'policy')}: {', '.join(policy_names)}")
        if problems:
            print_findings(session.out, problems, with_notes=False)
        if not any(problem.stops for problem in problems):
            session.out.note(f"to preview a sweep, run: redrive sweep plan {policy_names[0]}")
    else:
        session.out.line(NO_POLICY)


@operation_command("sweep uninstall", Sweeps.uninstall)
def uninstall(session: CliSession, options: dict[str, Any], sql: _Sql = False, yes: Yes = False) -> None:
    """Drop redrive's triggers and tables from the swept databases. Permanently deletes all receipts and archives.

    Example: redrive sweep uninstall --reason 'policy retired' --dry-run
    """
    sweeps = session.app(handlers=True).sweeps
    reason = options.pop("reason", None)
    script = sweeps.uninstall_sql(**options)
    if sql:
        _print_sql(session, script)
        return
    removed = False
    if script:
        if session.selected_tenant is not None:
            raise Conflict(
                f"uninstalling affects all tenants, but tenant {session.selected_tenant!r} is selected",
                param="tenant",
                hint="nothing was changed; to proceed, pass --all-tenants",
            )
        session.out.confirm("drop redrive's triggers and tables, and delete all sweep receipts and archives?", yes=yes)
        removed = sweeps.uninstall(**options, reason=reason, actor=session.actor)
    session.out.result(("uninstalled" if removed else "nothing is installed"), {"uninstalled": removed})


def _print_sql(session: CliSession, script: str) -> None:
    if session.out.is_table:
        session.out.raw(script.rstrip("\n") or "-- Nothing to change.")
    else:
        session.out.document({"sql": script})

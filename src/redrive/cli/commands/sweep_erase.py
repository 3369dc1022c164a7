"""``sweep erase``: erase a tenant's or a person's archived rows."""

from typing import Annotated, Any

import typer

from redrive.cli.command import Yes
from redrive.cli.operation_options import operation_command
from redrive.cli.output import Output, plural
from redrive.cli.session import CliSession
from redrive.errors import InvalidInput
from redrive.process.dry_run import current_dry_run, describe_change
from redrive.sweeps.service import Sweeps
lazy from redrive.sweeps.archives.requested_erasure import ArchiveErasureReport
lazy from redrive.sweeps.policies.scope import PERMANENT_TENANTS_HINT

EXIT_REMAINING = 5


@operation_command(
    "sweep erase", Sweeps.erase, Sweeps.preview_erase, without=("tenant",), flags={"policies": "--policy"}
)
def erase(
    session: CliSession,
    name: Annotated[
        str, typer.Argument(help="Tenant of the rows, or all for policies without tenants", metavar="TENANT")
    ],
    options: dict[str, Any],
    yes: Yes = False,
) -> int:
    """Delete a tenant's or a person's archived rows permanently. Without --reason, only shows a preview.

    Exits with 5 if a legal hold, a reference, an ambiguous tenant name or an error keeps some records. Safe to repeat.

    Example: redrive sweep erase acme --table users --key id=42 --reason "request 4711"
    """
    output, sweeps = session.out, session.backend(handlers=True).sweeps
    reason = options.pop("reason", None)
    if "" in options.get("key", {}).values():
        raise InvalidInput("each --key needs a value", param="key", hint="for example: --key id=42")
    if reason is None or not yes or current_dry_run() is not None:
        report = sweeps.preview_erase(name, **options)
        if output.is_table or reason is None:
            _print_report(output, report)
        if reason is None:
            output.note("preview only; pass --reason to erase the records")
            return 0
        describe_change(preview=report.as_dict())
        output.confirm(f"delete {plural(report.erased, 'archived record')} of tenant {name} permanently?", yes=yes)
    report = sweeps.erase(name, **options, reason=reason, actor=session.actor)
    _print_report(output, report)
    return EXIT_REMAINING if report.remaining or report.problems else 0


def _print_report(output: Output, report: ArchiveErasureReport) -> None:
    if not output.is_table:
        output.document(report.as_dict())
        return
    verb = "would erase" if report.preview else "erased"
    headings = ["SWEEP", verb.upper(), "HELD", "REFERENCED"]
    if rows := [[row.sweep, f"{row.erased:,}", f"{row.held:,}", f"{row.referenced:,}"] for row in report.sweeps]:
        output.table(headings, rows, right=headings[1:])
    output.line(
        f"{verb} {plural(report.erased, 'archived record')} of tenant {report.tenant}; {report.remaining:,} must stay"
    )
    if count := sum(row.held_by_other_tenants for row in report.sweeps):
        output.warn(f"a hold on another tenant or parent keeps {plural(count, 'record')}; {PERMANENT_TENANTS_HINT}")
    if report.withheld_jobs:
        jobs = plural(report.withheld_jobs, "after_delete job")
        output.warn(
            f"{jobs} will be held, because other rows have their values or their tenant moved; see: redrive status"
        )
    if report.unsearched_tables:
        output.warn(
            f"not fully searched, because their references are unknown or pass through live rows: "
            f"{', '.join(report.unsearched_tables)}; "
            "repeat the command with --table and --key for each table that can mention the key"
        )
    if report.shared_policies:
        output.warn(f"not searched, because their rows belong to the tenant all: {', '.join(report.shared_policies)}")
    if report.other_tenant_policies:
        output.warn(
            f"these policies may have the tenant's rows under other names: {', '.join(report.other_tenant_policies)}; "
            "repeat the command with --policy for each of its projects, or with --key for a moved row's former tenant"
        )
    if report.ambiguous_policies:
        output.warn(
            f"{report.tenant} may fit several kinds of tenant, because the policies' tenant columns differ, "
            "so its records stay in: "
            f"{', '.join(report.ambiguous_policies)}; pass --policy for each policy whose tenant column you mean, "
            "or declare references if the columns identify the same tenants"
        )
    for problem in report.problems:
        output.warn(problem)

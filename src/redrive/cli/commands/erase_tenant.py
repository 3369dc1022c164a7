"""``ledger erase-tenant`` and ``ledger erasures``."""

from typing import Annotated, Any

import typer

from redrive.cli.command import OptionalReason, Yes, command
from redrive.cli.operation_options import operation_command
from redrive.cli.output import Output, format_utc
from redrive.cli.session import CliSession
from redrive.operations.erasure.entry import EraseTenantMixin
from redrive.process.dry_run import describe_change
lazy from redrive.operations.erasure.records import TenantErasure

EXIT_UNFINISHED = 5


@operation_command("ledger erase-tenant", EraseTenantMixin.erase_tenant, without=("tenant",))
def erase_tenant(
    session: CliSession,
    name: Annotated[str, typer.Argument(help="The tenant's exact name", metavar="TENANT")],
    options: dict[str, Any],
    reason: OptionalReason = None,
    yes: Yes = False,
) -> int:
    """Delete a tenant's jobs, events, endpoints, schedules and archives. Without --reason, only shows a preview.

    This cannot be undone. Your application's live tables are not changed. Exits with 5 if the erasure is unfinished:
    workers then continue it, and so does running the command again.

    Example: redrive ledger erase-tenant acme --reason "ticket 4711"
    """
    output, backend = session.out, session.backend(handlers=True)
    preview = backend.erasures.preview(name, missing_ok=options.pop("missing_ok", False))
    if reason is None or (output.is_table and not yes):
        _print_erasure(output, preview)
    if reason is None:
        output.note("preview only; pass --reason to erase the tenant")
        return 0
    describe_change(preview=preview.as_dict())
    output.confirm(f"delete all data of tenant {name} permanently?", yes=yes)
    with output.progress("records erased") as show_progress:
        erasure = backend.erase_tenant(
            name,
            reason=reason,
            **options,
            missing_ok=True,  # the preview has checked the name
            progress=lambda state: show_progress(sum(state.counts.values())),
            actor=session.actor,
        )
    _print_erasure(output, erasure)
    return 0 if erasure.state == "done" else EXIT_UNFINISHED


@command("ledger erasures")
def erasures(
    session: CliSession,
    name: Annotated[str | None, typer.Argument(help="Show this tenant's latest erasure", metavar="TENANT")] = None,
) -> None:
    """List the unfinished erasures, or show one tenant's progress or final report.

    Example: redrive ledger erasures acme
    """
    output, service = session.out, session.backend().erasures
    if name is not None:
        _print_erasure(output, service.show(name))
    elif not output.is_table:
        output.records(erasure.as_dict() for erasure in service.unfinished())
    elif unfinished := service.unfinished():
        rows = [[erasure.tenant, format_utc(erasure.started_at or 0), _activity(erasure)] for erasure in unfinished]
        output.table(["TENANT", "STARTED", "STATUS"], rows)
    else:
        output.line("no erasure is unfinished")


def _print_erasure(output: Output, erasure: TenantErasure) -> None:
    if not output.is_table:
        output.document(erasure.as_dict())
        return
    is_preview = erasure.state == "preview"
    heading = "WOULD ERASE" if is_preview else "ERASED"
    if counts := [[kind.replace("_", " "), f"{count:,}"] for kind, count in erasure.counts.items() if count]:
        output.table(["RECORDS", heading], counts, right=[heading])
    if erasure.remaining:
        output.line("would remain:" if is_preview else "remaining:", style="bold")
    for remainder in erasure.remaining:
        label = " ".join(filter(None, (remainder.kind.replace("_", " "), remainder.name)))
        output.line(f"  {label}{f' ({remainder.count:,})' if remainder.count else ''}: {remainder.reason}")
    if erasure.finished_at is not None:
        exception = ", except for the remaining data above" if erasure.remaining else ""
        output.line(f"tenant {erasure.tenant} was erased at {format_utc(erasure.finished_at)}{exception}", style="bold")
    elif not is_preview:
        output.line(f"the erasure of tenant {erasure.tenant} is unfinished: {_activity(erasure)}", style="bold")
    elif erasure.waiting_for:
        output.warn(f"the erasure would wait for {erasure.waiting_for}")


def _activity(erasure: TenantErasure) -> str:
    return f"waiting for {erasure.waiting_for}" if erasure.waiting_for else f"at the step {erasure.step}"

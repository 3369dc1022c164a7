"""``failures``: list current failures, or show one."""

import shlex
from typing import Annotated, Any

import typer

from redrive.cli.delivery_rows import print_filled_columns
from redrive.cli.explain import failure_backlog, failure_caveats, failure_state
from redrive.cli.health_output import blocker_rows, read_health
from redrive.cli.operation_options import operation_command
from redrive.cli.output import OutputMode, format_ago, format_time
from redrive.cli.session import CliSession
from redrive.domain.error_text import missing_message_hint
from redrive.health.failures.records import FailureGroup, FailureReport, FailureState, trend_label
from redrive.health.failures.service import Failures

FailureId = Annotated[str | None, typer.Argument(help="Show this failure group (flr_...) in detail", metavar="[ID]")]


@operation_command("failures", Failures.list)
def failures(session: CliSession, options: dict[str, Any], failure: FailureId = None) -> None:
    """List current failures by handler, destination or tenant, and by cause.

    A group covers deliveries in backoff and dead letters, and is listed until none remain. With an ID, the command
    shows one group and the commands that recover or pause it.

    Example: redrive failures --tenant acme
    """
    service, output = session.backend().failures, session.out
    tenant = options.get("tenant")
    if failure is not None:
        show(session, failure, tenant)
        return
    report = service.list(**options)
    health = read_health(session, tenant)
    blockers = [blocker for blocker in health.problems if not blocker.code.is_failure] if health else []
    if output.is_table:
        if health and blockers:
            output.print_fields(list(blocker_rows(health, blockers)))
        if report.groups or not blockers:
            _print_table(session, report)
    else:
        summary = {name: value for name, value in report.as_dict().items() if name != "groups"}
        summary["blockers"] = [blocker.as_dict() for blocker in blockers]
        output.records(map(_group_json, report.groups), summary)
    if output.mode is not OutputMode.JSON:
        for caveat in failure_caveats(report):
            output.warn(caveat)
        if report.total > len(report.groups):
            output.note(f"showing {len(report.groups):,} of {report.total:,} groups; use --limit or --tenant for more")


def show(session: CliSession, failure_id: str, tenant: str | None = None) -> None:
    """Show one failure group."""
    group = session.backend().failures.get(failure_id, tenant=tenant)
    if session.out.is_table:
        session.out.print_fields(_details(group, session.now()))
    else:
        session.out.document(_group_json(group))


def _group_json(group: FailureGroup) -> dict[str, Any]:
    return {**group.as_dict(), "recover_command": group.recover_command, "pause_command": group.pause_command}


def _print_table(session: CliSession, report: FailureReport) -> None:
    if not report.groups:
        session.out.line("no current failures" if report.complete else "no failures in the examined deliveries")
        return
    rows = [
        (
            group.id,
            failure_state(group),
            f"{group.subject} {group.cause}" + (f", and blocks {group.blocked:,} more" if group.blocked else ""),
            *(f"{count:,}{'+' * group.more}" for count in (group.waiting, group.dead, group.tenant_count)),
            format_ago(group.first_seen_at, report.now_at),
            format_ago(group.last_seen_at, report.now_at),
            trend_label(group) or "-",
        )
        for group in report.groups
    ]
    head = ("ID", "STATE", "FAILURE", "WAITING", "DEAD", "TENANTS", "FIRST SEEN", "LAST SEEN", "TREND")
    print_filled_columns(session, head, rows, right=("WAITING", "DEAD", "TENANTS"), omit_if_zero=("WAITING", "DEAD"))
    first = report.groups[0]
    tenant_option = "" if session.selected_tenant is None else f" --tenant {shlex.quote(session.selected_tenant)}"
    session.out.note(f"for details, run: redrive failures {first.id}{tenant_option}")
    if first.cancel_command:
        session.out.note(f"the destination was removed; to close its dead letters, run: {first.cancel_command}")
    elif first.in_replay:
        session.out.note("its dead letters are already in a replay; to find it, run: redrive replay list")
    elif first.dead or first.can_recover:
        is_fixed = first.state is FailureState.RECOVERED
        condition = "the cause seems fixed; to recover" if is_fixed else "after fixing the cause"
        recover_command = f"redrive recover {first.id}{tenant_option}" + (" --resume" if first.paused else "")
        if first.is_imported or first.in_doubt:
            session.out.note(
                f"{condition}, check that a second run is safe, then run: {recover_command} --allow-in-doubt"
            )
        else:
            session.out.note(f"{condition}, run: {recover_command}")


def _details(group: FailureGroup, now: int) -> list[tuple[str, str]]:
    """Return the (label, text) rows of one group, ending with the commands to run next."""
    tenants = ", ".join(f"{tenant.tenant} ({tenant.count:,})" for tenant in group.top_tenants)
    unlisted = group.tenant_count - len(group.top_tenants)
    trend, series = trend_label(group), " ".join(map(str, group.series))
    is_stuck = group.state is FailureState.STUCK
    can_pause = not (is_stuck or group.is_imported)
    rows = {
        "failure": f"{group.subject} {group.cause}",
        "id": group.id,
        "state": failure_state(group) + ("; other deliveries succeeded meanwhile" if group.partial else ""),
        "message": group.message
        or missing_message_hint(group.handler or "", group.error, group.message, group.category),
        "backlog": failure_backlog(group),
        "tenants": f"{tenants} and {unlisted:,} more" if unlisted else tenants,
        "first seen": format_time(group.first_seen_at, now),
        "last seen": None if is_stuck else format_time(group.last_seen_at, now),
        "last success": None if group.succeeded_at is None else format_time(group.succeeded_at, now),
        "test passed": None if group.tested_at is None else format_time(group.tested_at, now),
        "trend": trend and f"{trend}; newly failed per 5 minutes: {series}",
        "example": group.example,
        "explain": f"redrive why --tenant {shlex.quote(group.name)}" if is_stuck else None,
    }
    commands = {
        "recover" if group.can_recover else "after the fix": group.recover_command,
        "resume" if group.paused else "pause": group.pause_command if group.paused or can_pause else None,
    }
    rows |= {"close": group.cancel_command} if group.cancel_command else commands
    return [(label, text) for label, text in rows.items() if text]

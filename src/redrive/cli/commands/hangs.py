"""``worker stacks`` and ``worker interrupt``: inspect and end hung attempts."""

import shlex
from typing import Any

from redrive.cli.command import UnusedYes
from redrive.cli.operation_options import operation_command
from redrive.cli.output import format_time, plural
from redrive.cli.session import CliSession
from redrive.operations.deliveries.hangs import Hangs
lazy from redrive.cli.timeline_output import print_frames
lazy from redrive.ledger.stats.hangs import end_command


@operation_command("worker stacks", Hangs.stacks)
def stacks(session: CliSession, options: dict[str, Any]) -> None:
    """Show the live stacks of long-running and hung attempts.

    Lists the attempts that have run for 45 seconds or past their timeout, stalled ones first.

    Example: redrive worker stacks --handler export
    """
    groups = session.operations.hangs.stacks(**options)
    if not session.out.is_table:
        session.out.records(group.as_dict() for group in groups)
        return
    if not groups:
        session.out.note("no attempt has been running for 45 seconds or past its timeout")
    now = session.now()
    for group in groups:
        attempts = plural(len(group.deliveries), "stalled attempt" if group.stalled else "active attempt")
        since = format_time(group.since_at, now)
        session.out.line(f"{group.handler}: {attempts} since {since}, oldest {group.deliveries[0]}", style="bold")
        print_frames(session, group.frames)
    stalled = dict.fromkeys(group.handler for group in groups if group.stalled)
    for name in dict.fromkeys(group.handler for group in groups):
        option = "" if name in stalled else " --include-active"
        session.out.note(
            f"if {name} is hung, end its attempts with: {end_command(name, session.selected_tenant)}{option}"
        )


@operation_command("worker interrupt", Hangs.interrupt)
def interrupt(session: CliSession, options: dict[str, Any], yes: UnusedYes = False) -> None:
    """End a hung handler's stalled attempts, without restarting workers.

    Each attempt counts, and has an unknown outcome to which the job's retry policy applies. Without --pause, the
    retries and the rest of the backlog can hang again.

    Example: redrive worker interrupt --handler export --pause --reason hung
    """
    handler, tenant = options["handler"], options.get("tenant")
    result = session.operations.hangs.interrupt(**options, actor=session.actor)
    if not session.out.is_table:
        session.out.document(result.as_dict())
        return
    session.out.line(f"interrupted {plural(len(result.deliveries), 'attempt')} of {handler}")
    if result.left_active:
        session.out.note(
            f"left {plural(result.left_active, 'active attempt')} running; --include-active ends those too"
        )
    if result.paused_name is not None:
        resume = shlex.join(["redrive", "resume", f"--{result.paused_kind}", result.paused_name, "--reason", "fixed"])
        session.out.note(f"{result.paused_kind} {result.paused_name} is paused. After the fix, resume with: {resume}")
    elif options.get("pause"):
        scope = ["--handler", handler] if tenant is None else ["--tenant", tenant]
        pause_command = shlex.join(["redrive", "pause", *scope, "--reason", options["reason"]])
        session.out.note(f"nothing was paused; to pause anyway, run: {pause_command}")

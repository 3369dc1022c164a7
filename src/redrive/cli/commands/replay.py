"""``replay``: preview, plan and run a replay in one command."""

from typing import Any

from redrive.cli.bulk import Ids
from redrive.cli.command import Yes, command
from redrive.cli.commands.release import follow_replay
from redrive.cli.commands.replay_options import PLAN_OPTIONS, read_selection
from redrive.cli.commands.replay_output import (
    FixReason,
    Wait,
    is_interactive,
    show_preview,
    target_text,
)
from redrive.cli.output import plural
from redrive.cli.session import CliSession
from redrive.cli.values import read_seconds
from redrive.ledger.queries.criteria import PARAMETERS, DeadLetterFilter
from redrive.operations.replays.pacing import Pacing
from redrive.process.dry_run import current_dry_run, describe_change
lazy from redrive.operations.bulk.candidates import to_waiting_filter


@command("replay", settings=("actor",), options=PLAN_OPTIONS, changes=True)
def replay(
    session: CliSession,
    options: dict[str, Any],
    deliveries: Ids = None,
    reason: FixReason = None,
    wait: Wait = "1m",
    yes: Yes = False,
) -> int:
    """Approve or inspect replays, or run one with advanced options.

    A replay sends dead letters again at a controlled rate, and redrive recover is the usual way to start one. This
    command can also change the canary batch, the attempts and the target queue, and waits for the results. It shows a
    preview and asks for confirmation. Without --reason, stops after the preview.

    Each delivery gets a small new retry budget and keeps its ID and payload, so that receivers can deduplicate it.
    Deliveries known to have taken effect are excluded. Ctrl-C halts the replay, and unsent deliveries remain dead
    letters.

    To have a replay reviewed before it starts, save it with redrive replay plan.

    Exits with 5 if deliveries failed again, were not sent or were excluded, and with 8 if the replay has not finished.

    Example: redrive replay --destination orders --since 3h --reason 'receiver fixed'
    """
    replay_pacing, wait_s = Pacing.from_options(options), read_seconds(wait, "wait")
    plans = session.backend().plans
    selected = read_selection(session, options, deliveries)
    preview = plans.preview(selected, actor=session.actor)
    if session.out.is_table:
        is_starting = reason is not None and preview.selected > 0 and current_dry_run() is None
        show_preview(session, preview, replay_pacing, handler=selected.filter.handler, is_starting=is_starting)
        if not deliveries:
            _suggest_retry(session, selected.filter, options)
    if reason is None or not preview.selected:
        if not session.out.is_table:
            session.out.document(preview.as_dict())
        elif preview.selected:
            session.out.note("preview only; pass --reason to replay these deliveries")
        return 5 if reason is not None and preview.left_out else 0
    describe_change(preview=preview.as_dict())
    session.out.confirm(
        f"replay {plural(preview.selected, 'delivery')}{target_text(preview.to)} at {replay_pacing.rate}?", yes=yes
    )
    view = plans.create(
        selected,
        reason=reason,
        actor=session.actor,
        pacing=replay_pacing,
        seen=preview,
        start=True,
        attended=is_interactive(),
    )
    return follow_replay(session, view, wait_s) or (5 if preview.left_out else 0)


def _suggest_retry(session: CliSession, filters: DeadLetterFilter, options: dict[str, Any]) -> None:
    """Print the equivalent ``retry`` command if matching deliveries are still waiting."""
    if session.operations.search(to_waiting_filter(filters), limit=1).items:
        given = (parameter for parameter in PARAMETERS if parameter.name in options)
        filter_args = " ".join(parameter.option(options[parameter.name]) for parameter in given)
        session.out.note(f"matching deliveries are still waiting; to include them, run: redrive recover {filter_args}")

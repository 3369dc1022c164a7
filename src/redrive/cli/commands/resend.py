"""``resend``: send delivered events again, or backfill a destination."""

from typing import Annotated, Any, Final

import typer

from redrive.cli.bulk import read_ids
from redrive.cli.command import Yes, check_reason, command
from redrive.cli.commands.release import follow_replay
from redrive.cli.commands.replay_output import PACING, Wait, is_interactive, show_resend
from redrive.cli.filters import LIST_FILTERS, filter_option
from redrive.cli.output import plural
from redrive.cli.session import CliSession
from redrive.cli.subjects import verb_context
from redrive.cli.values import complete_destination, read_seconds
from redrive.domain.plan_wording import resend_wording
from redrive.domain.recovery import ExclusionReason
from redrive.operations.selection import select_pacing, select_resend
from redrive.process.dry_run import describe_change

_OPTIONS: Final = {
    "destination": filter_option(
        str | None, "--destination", "Destination name or ID", autocompletion=complete_destination
    ),
    **{name: LIST_FILTERS[name] for name in ("tenant", "event_type", "event_key")},
    "since": filter_option(str | None, "--since", "Earliest delivery (backfill: acceptance) time or age", "TIME"),
    "until": LIST_FILTERS["until"],
    **{name: PACING[name] for name in ("rate", "canary", "halt_percent", "attempts")},
}


def register(app: typer.Typer) -> None:
    """Add this module's command to the top-level ``redrive`` command group."""
    command(app, "resend", settings=("actor",), options=_OPTIONS, changes=True)(resend)


def resend(
    session: CliSession,
    options: dict[str, Any],
    deliveries: Annotated[
        list[str] | None,
        typer.Argument(
            help="IDs of delivered webhooks or imported messages (dlv_...), @FILE, or - for stdin", metavar="[ID]..."
        ),
    ] = None,
    backfill: Annotated[
        bool, typer.Option("--backfill", help="Send the events that --destination has not received")
    ] = False,
    include_received: Annotated[
        bool,
        typer.Option(
            "--include-received",
            help="In a backfill, also send the events that the same URL received through another destination",
        ),
    ] = False,
    allow_in_doubt: Annotated[
        bool,
        typer.Option(
            "--allow-in-doubt",
            help="In a backfill, also send the events that the same URL may have received through another one",
        ),
    ] = False,
    reason: Annotated[
        str | None, typer.Option("--reason", help="Explanation for the audit log; omit for a preview", metavar="TEXT")
    ] = None,
    wait: Wait = "1m",
    yes: Yes = False,
) -> int | None:
    """Send delivered events again, or backfill a new destination.

    Each event gets a new delivery with a new webhook-id, so receivers process it again. A resend runs as a replay, with
    the same rate limit, canary batch and approvals. Without --reason, stops after the preview.

    To publish messages that were imported from a broker once more, pass their IDs.

    Exits with 5 if deliveries failed or could not be sent, and with 8 if the resend has not finished.

    Example: redrive resend --destination orders --since 3h --reason 'receiver restored from backup'
    """
    replay_pacing, wait_s = select_pacing(options), read_seconds(wait, "wait")
    overrides = {"backfill": backfill, "include_received": include_received, "allow_in_doubt": allow_in_doubt}
    selection = select_resend(verb_context(session), read_ids(deliveries), options | overrides)
    plans = session.backend().plans
    preview = plans.preview(selection, actor=session.actor)
    noun = resend_wording(preview.as_dict()).noun
    expected_exclusions = (
        {
            ExclusionReason.ALREADY_SENT,
            ExclusionReason.ALREADY_RECEIVED,
            ExclusionReason.UNSUBSCRIBED,
            ExclusionReason.CLOSED,
        }
        if backfill
        else set()
    )
    status = 5 if reason is not None and preview.left_out.keys() - expected_exclusions else 0
    if session.out.is_table:
        show_resend(session, preview.as_dict(), replay_pacing.rate, backfill=backfill)
        if not (selection.deliveries or selection.destination or selection.event_id):
            session.out.note("HTTP jobs are included only if you name their destination, event or a job-only type")
        for warning in preview.order_warnings:
            session.out.warn(f"order: {warning}")
        if preview.selected and (include_received or allow_in_doubt):
            session.out.warn("the receiver may already have these events; each gets a new webhook-id")
    if reason is None or not preview.selected:
        if not session.out.is_table:
            session.out.document(preview.as_dict())
        elif preview.selected:
            session.out.note(f"preview only; pass --reason to send these {noun}s")
        return status
    check_reason(reason)
    describe_change(preview=preview.as_dict())
    session.out.confirm(f"send {plural(preview.selected, noun)} at {replay_pacing.rate}?", yes=yes)
    view = plans.create(
        selection,
        reason=reason,
        actor=session.actor,
        pacing=replay_pacing,
        seen=preview,
        start=True,
        attended=is_interactive(),
    )
    return follow_replay(session, view, wait_s) or status

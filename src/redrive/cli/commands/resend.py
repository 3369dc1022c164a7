"""``resend``: send delivered events again, or backfill a destination."""

from typing import Annotated, Any, Final

import typer

from redrive.cli.bulk import read_ids
from redrive.cli.command import ReasonOrPreview, Yes
from redrive.cli.commands.release import follow_replay
from redrive.cli.commands.replay_output import Wait, is_interactive, show_resend
from redrive.cli.operation_options import operation_command
from redrive.cli.output import plural
from redrive.cli.session import CliSession
from redrive.cli.values import read_seconds
from redrive.domain.plan_wording import resend_wording
from redrive.domain.recovery import ExclusionReason
from redrive.domain.selectors import OMITTED
from redrive.ledger.times import format_iso, read_past
from redrive.operations.replays.pacing import Pacing
from redrive.operations.resend.entry import ResendMixin, ResendOptions
from redrive.process.dry_run import describe_change
lazy from redrive.operations.replays.preview import PlanPreview

Subjects = Annotated[
    list[str] | None,
    typer.Argument(
        help="IDs of delivered webhooks or imported messages (dlv_...), @FILE, or - for stdin", metavar="[ID]..."
    ),
]
_EXPECTED_IN_BACKFILL: Final = {
    ExclusionReason.ALREADY_SENT,
    ExclusionReason.ALREADY_RECEIVED,
    ExclusionReason.UNSUBSCRIBED,
    ExclusionReason.CLOSED,
}


@operation_command(
    "resend", ResendMixin.resend, without=("seen", "start", "attended"), flags={"halt_percent": "--halt-at"}
)
def resend(
    session: CliSession,
    options: dict[str, Any],
    deliveries: Subjects = None,
    reason: ReasonOrPreview = None,
    wait: Wait = "1m",
    yes: Yes = False,
) -> int:
    """Send delivered events again, or backfill a new destination.

    Each event gets a new delivery with a new webhook-id, so receivers process it again. A resend runs as a replay, with
    the same rate limit, canary batch and approvals. Without --reason, stops after the preview.

    To publish messages that were imported from a broker once more, pass their IDs.

    Exits with 5 if deliveries failed or could not be sent, and with 8 if the resend has not finished.

    Example: redrive resend --destination orders --since 3h --reason 'receiver restored from backup'
    """
    ids, backend, output = read_ids(deliveries) or OMITTED, session.backend(), session.out
    rate, wait_s = Pacing.from_options(options).rate, read_seconds(wait, "wait")
    for name in options.keys() & {"since", "until"}:  # an age must select the same events after the prompt
        options[name] = format_iso(read_past(options[name], session.now(), name) or 0)
    selection = {name: value for name, value in options.items() if name in ResendOptions.__annotations__}
    preview = backend.preview_resend(ids, actor=session.actor, **selection)
    noun = resend_wording(preview.as_dict()).noun
    unexpected = preview.left_out.keys() - (_EXPECTED_IN_BACKFILL if options.get("backfill") else set())
    status = 5 if reason is not None and unexpected else 0
    if output.is_table:
        show_resend(session, preview.as_dict(), rate, backfill="backfill" in options)
        _print_notes(session, preview, options, has_ids=bool(deliveries))
    if reason is None or not preview.selected:
        if not output.is_table:
            output.document(preview.as_dict())
        elif preview.selected:
            output.note(f"preview only; pass --reason to send these {noun}s")
        return status
    describe_change(preview=preview.as_dict())
    output.confirm(f"send {plural(preview.selected, noun)} at {rate}?", yes=yes)
    view = backend.resend(ids, reason=reason, seen=preview, attended=is_interactive(), actor=session.actor, **options)
    return follow_replay(session, view, wait_s) or status


def _print_notes(session: CliSession, preview: PlanPreview, options: dict[str, Any], *, has_ids: bool) -> None:
    if not (has_ids or options.keys() & {"destination", "event_id"}):
        session.out.note("HTTP jobs are included only if you name their destination, event or a job-only type")
    for warning in preview.order_warnings:
        session.out.warn(f"order: {warning}")
    if preview.selected and options.keys() & {"include_received", "allow_in_doubt"}:
        session.out.warn("the receiver may already have these events; each gets a new webhook-id")

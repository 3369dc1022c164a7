"""``recover``: retry a selection's waiting deliveries and replay its dead letters."""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Annotated, Any, Final

import typer

from redrive.cli.bulk import read_ids, show_event_types
from redrive.cli.command import Yes, command
from redrive.cli.commands.replay_output import (
    FixReason,
    format_replay,
    is_interactive,
    print_approval_steps,
    show_preview,
    show_tenants,
)
from redrive.cli.dry_run import PLACEHOLDER_REASON, check_change
from redrive.cli.filters import SCOPE_HINT
from redrive.cli.operation_options import operation_options
from redrive.cli.output import format_time, plural, verbatim
from redrive.cli.session import CliSession
from redrive.domain.limits import Rate
from redrive.domain.recovery import ExclusionReason
from redrive.domain.release import ReplayState
from redrive.domain.selectors import OMITTED
from redrive.errors import InvalidInput, RedriveError
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.operations.recover.entry import RecoveryOptions
lazy from redrive.operations.recover.report import RecoveryPreview, RecoveryReport
lazy from redrive.operations.replays.pacing import Pacing

Subjects = Annotated[
    list[str] | None,
    typer.Argument(
        help="One failure group (flr_...), or delivery IDs (dlv_...), @FILE or - for stdin; omit to select by filters",
        metavar="[ID]...",
    ),
]
DryRun = Annotated[bool, typer.Option("--dry-run", help="Show the preview without changing anything")]
ImportedTask = Annotated[
    str | None,
    typer.Option("--task", help="Name of an imported Celery or BullMQ task, which is its --scope", metavar="NAME"),
]
_ALL_LEFT_OUT: Final = "nothing can be recovered until the reasons above are resolved"
_NO_MATCH: Final = "nothing to recover; to see each current failure and its exact filters, run: redrive failures"


@command("recover", settings=("actor",), options=operation_options(RecoveryOptions, without=("attended",)))
def recover(
    session: CliSession,
    options: dict[str, Any],
    reason: FixReason = None,
    dry_run: DryRun = False,
    yes: Yes = False,
    deliveries: Subjects = None,
    task: ImportedTask = None,
) -> int:
    """Send failed deliveries again after a fix.

    Retries the waiting deliveries early, and replays the dead letters, starting with a canary batch. Shows one preview
    of both and asks for confirmation. Without --reason, stops after the preview. Returns once the recovery has started,
    and workers do the rest.

    On a terminal, first asks whether to include deliveries that may have partly run. With --yes or --dry-run, and in
    scripts, only --include-retryable and --allow-in-doubt include them. The ID of a failure group stands for its
    filters and --include-retryable.

    Exits with 8 if the replay awaits approval, and with 5 if matching deliveries were left out.

    Example: redrive recover --handler mail --error KeyError --include-retryable --reason 'fixed in 1.4.2'
    """
    if task is not None and options.setdefault("scope", task) != task:
        raise InvalidInput("--task and --scope select different scopes", param="scope", hint="pass only one of them")
    ids, output = read_ids(deliveries) or OMITTED, session.out
    options = {**options, "attended": is_interactive(), "actor": session.actor}
    load_preview = partial(session.backend().preview_recovery, ids)
    preview = load_preview(**options)
    if output.can_ask and not (yes or dry_run):
        options, preview = _offer_in_doubt(session, options, preview, load_preview)
    if output.is_table:
        is_starting = reason is not None and not dry_run and preview.has_effect and preview.refusal is None
        _print_preview(session, preview, is_starting=is_starting)
    if dry_run and preview.refusal is not None:
        check_change(lambda: session.backend().recover(ids, reason=PLACEHOLDER_REASON, seen=preview, **options))
    if reason is None or dry_run or not preview.has_effect:
        if not output.is_table:
            output.document({**preview.as_dict(), "preview": True})
        elif not preview.has_effect:
            output.note(_ALL_LEFT_OUT if preview.left_out else _NO_MATCH)
            if not preview.left_out and "scope" in options:
                output.note(SCOPE_HINT)
        elif preview.refusal is None:
            output.note("preview only; " + ("nothing was changed" if dry_run else "pass --reason to recover"))
        return 5 if (reason is not None or dry_run) and not preview.has_effect and preview.left_out else 0
    if preview.refusal is None:  # otherwise the call below raises the refusal
        output.confirm(_question(preview), yes=yes)
    result = session.backend().recover(ids, reason=reason, seen=preview, **options)
    if output.is_table:
        _print_result(session, preview, result)
    else:
        output.document({**result.as_dict(), "preview": False})
    if result.replay is not None and result.replay.awaits_approval:
        return 8
    return 5 if result.left_out or result.newly_dead else 0


def _offer_in_doubt(
    session: CliSession, options: dict[str, Any], preview: RecoveryPreview, load_preview: Callable[..., RecoveryPreview]
) -> tuple[dict[str, Any], RecoveryPreview]:
    """Ask whether to include the dead letters that may have taken effect, starting with the safer ones."""
    if count := preview.replay.retryable_left_out:
        if not session.out.ask(f"include {plural(count, 'job')} that may have partly run before raising an exception?"):
            return options, preview
        options = {**options, "include_retryable": True}
        preview = load_preview(**options)
    count = preview.replay.left_out.get(ExclusionReason.IN_DOUBT, 0)
    if count and session.out.ask(
        f"{plural(count, 'delivery')} may have run partly or fully, and a replay can repeat side effects such as a "
        "payment; have you checked that a second run is safe?"
    ):
        options = {**options, "allow_in_doubt": True}
        preview = load_preview(**options)
    return options, preview


def _question(preview: RecoveryPreview) -> str:
    """Ask for confirmation of the actions that apply."""
    actions = []
    if preview.retry.count:
        actions.append(f"retry {plural(preview.retry.count, 'waiting delivery')}")
    if preview.replay.selected:
        actions.append(f"replay {plural(preview.replay.selected, 'dead letter')}")
    return f"{' and '.join(actions) or 'recover'}?"


def _print_preview(session: CliSession, preview: RecoveryPreview, *, is_starting: bool) -> None:
    output, retry, when = session.out, preview.retry, partial(format_time, now=session.now())
    for block in preview.blocks:
        verb = "resume" if block.state == "paused" else "enable"
        outcome = (
            f"the recovery will {verb} it for all its deliveries" if preview.resume else f"to {verb} it, pass --resume"
        )
        output.line(verbatim(f"{block.label} was {block.state} {when(block.since_at)} ({block.reason}); {outcome}"))
    for block in preview.remaining_blocks:
        cause = f"{block.label} was {block.state} {when(block.since_at)} ({block.reason})"
        output.line(verbatim(f"{cause}, and remains so; to resume all its deliveries, run: {block.command}"))
    pace = "" if retry.last_due_at is None else f" at {retry.rate}; the last is due {when(retry.last_due_at)}"
    if retry.count or retry.skipped:
        action = "to retry" if is_starting else "would be retried"
        output.line(f"{plural(retry.count, 'waiting delivery')} {action} early{pace}", style="bold")
    if retry.count:
        show_tenants(session, retry.tenants)
        show_event_types(session, retry.event_types)
    for count, explanation in retry.skips():
        output.note(f"skipped {count:,}: {explanation}")
    for text in (*retry.warnings(), *retry.notes()):
        output.note(text)
    if preview.breakers and not retry.breakers:
        output.note("an open circuit breaker will send one trial delivery now")
    if preview.replay.groups or preview.replay.left_out:
        show_preview(
            session,
            preview.replay,
            Pacing(Rate.parse(str(retry.rate))),
            handler=preview.handler,
            is_starting=is_starting,
        )
    if preview.refusal is not None:
        output.warn(f"the recovery would be refused: {preview.refusal}")
        if retry.count:
            output.note("to retry only the waiting deliveries, run redrive delivery retry with the same filters")
    elif preview.needs_approval:
        retries_text = "; the retries do not wait for it" if retry.count else ""
        output.note(f"the replay needs a second person's approval, from an approver or admin{retries_text}")


def _print_result(session: CliSession, preview: RecoveryPreview, result: RecoveryReport) -> None:
    output, replay = session.out, result.replay
    for label in result.lifted:
        output.line(f"resumed {label}")
    if result.breakers:
        output.line(f"{plural(len(result.breakers), 'open circuit breaker')} will send a trial delivery")
    if result.retried or preview.retry.count:
        output.line(f"rescheduled {plural(result.retried, 'waiting delivery')}", style="bold")
    if replay is not None:
        _print_replay(session, replay)
    if result.newly_dead:
        output.note(f"{result.newly_dead:,} more were dead-lettered after the preview; run the command again for them")


def _print_replay(session: CliSession, replay: ReplayView) -> None:
    """Print the state of the recovery's replay, and the next step."""
    output = session.out
    if replay.state is ReplayState.RELEASING:
        summary = f"{replay.id}: started a replay of {plural(replay.selected, 'delivery')} at {replay.pace}"
    else:
        summary = format_replay(replay, session.now())
    output.line(summary, style="bold")
    if replay.awaits_approval:
        print_approval_steps(session, replay)
        return
    with suppress(RedriveError):  # the recovery has started, so a failed query must not change the exit code
        for obstacle in session.backend().releases.obstacles(replay.id):
            output.note(obstacle.text)
    output.note(f"to follow the replay, run: redrive replay watch {replay.id}")

"""Output shared by the replay commands: previews, progress and reports."""

import sys
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from typing import Annotated, Any, Final

import typer

from redrive.cli.bulk import show_event_types
from redrive.cli.commands.replay_groups import print_groups, subject_names
from redrive.cli.output import format_time, format_utc, plural, verbatim
from redrive.cli.session import CliSession
from redrive.domain.delivery import DeadLetterCause
from redrive.domain.effect import AMBIGUITY_TEXT, Ambiguity, EffectVerdict
from redrive.domain.limits import Rate
from redrive.domain.plan_wording import plan_wording, resend_wording
from redrive.domain.recovery import MAX_GENERATIONS, ExclusionReason, RecoveryOption
from redrive.domain.release import ReplayState
from redrive.domain.text import tenants_text
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.ledger.records import ErrorGroup, format_span
from redrive.ledger.tables.replay_plans import ReplayView, build_failed_command
from redrive.operations.replays.evidence import CELERY_SENDER, ORIGIN_DEPTH
from redrive.operations.replays.preview_text import (
    checkpoint_text,
    chord_text,
    errbacks_text,
    last_replay_text,
    retryable_text,
)
lazy from redrive.operations.replays.pacing import Pacing
lazy from redrive.operations.replays.preview import PlanPreview

EXCLUSION_LABELS: Final[Mapping[str, str]] = {
    ExclusionReason.APPLIED: "took effect",
    ExclusionReason.IN_DOUBT: (
        "may have taken effect and cannot be deduplicated: check them, then pass --allow-in-doubt"
    ),
    ExclusionReason.ELSEWHERE: "are in another replay: see redrive replay list, and start, resume or cancel it",
    ExclusionReason.DESTINATION_DISABLED: "have a disabled destination, which must be resumed first",
    ExclusionReason.PAUSED: "are paused: for details, see redrive why",
    ExclusionReason.GENERATIONS_SPENT: (
        f"were already replayed {MAX_GENERATIONS} times: an admin can allow more with --generations"
    ),
    ExclusionReason.NO_WORKER: "have a handler or payload version that no running worker supports: start one that does",
    ExclusionReason.UNDER_WAY: (
        "are still waiting or running: to skip their backoff, run redrive recover with the same IDs"
    ),
    ExclusionReason.DELIVERED: "were delivered",
    ExclusionReason.EXPIRED: "expired before they started: enqueue them again if they are still needed",
    ExclusionReason.CLOSED: "were cancelled or discarded",
    ExclusionReason.POSSIBLE_COPY: (
        "may have been imported twice: to replay them, select them with --category possible_copy"
    ),
    ExclusionReason.TASK_EXPIRED: "are expired Celery tasks, which Celery would discard",
    ExclusionReason.UNKNOWN_ORIGIN: (
        "failed in an unknown or unconfigured queue: update [queues] and import again, or pass --to QUEUE"
    ),
    ExclusionReason.IN_FLOW: "are part of a BullMQ flow, which a copy cannot join: use redrive replay without --to",
    ExclusionReason.NOT_IMPORTED: "were not imported from a broker: replay them without --to",
    ExclusionReason.TOO_LARGE: "exceed the size limit of the target queue",
    ExclusionReason.ARGUMENTS_NOT_STORED: "are Celery tasks whose arguments could not be stored: send them again",
    ExclusionReason.NO_CELERY_SENDER: (
        "are Celery tasks that no running worker can send: run redrive worker --app MODULE:ATTR, "
        "with the module that calls capture()"
    ),
    ExclusionReason.DUPLICATE: (
        "are duplicates of a task or job that is replayed once, through another dead letter: "
        "close any that remain afterwards with redrive cancel ID --reason ..."
    ),
    ExclusionReason.MAY_BE_QUEUED: (
        "are Celery tasks that the broker may still deliver, so they could run twice: "
        "wait until Celery has drained the queue and its visibility timeout has passed, then replay the rest by ID"
    ),
    ExclusionReason.POSSIBLE_DUPLICATE: (
        "have the name and ID of another replayed Celery task, but a different message: "
        "replay them by ID if they are separate work, or close them with redrive cancel ID --reason ..."
    ),
    ExclusionReason.DESTINATION_REMOVED: (
        "have a destination that was removed: close them with redrive cancel ID --reason ..."
    ),
    ExclusionReason.BATCH_CANCELLED: "belong to a cancelled batch: close them with redrive cancel ID --reason ...",
    ExclusionReason.WAS_HELD: "were on hold when they died: check why with redrive show ID, then recover them by ID",
    ExclusionReason.NOT_DELIVERED: "have not been delivered, or failed in an earlier resend: use redrive recover",
    ExclusionReason.UNSUBSCRIBED: "have an event type that the destination does not subscribe to",
    ExclusionReason.ALREADY_SENT: "already have a delivery to this destination",
    ExclusionReason.ALREADY_RECEIVED: (
        "were sent to this URL by another destination: to repeat them, pass --include-received"
    ),
    ExclusionReason.NOT_DUE: "are delayed events that are not due yet; backfill again when they are due",
    ExclusionReason.PAYLOAD_DELETED: "have a payload that was erased, or deleted by ledger retention",
}
_SKIP_REASONS: Final[Mapping[str, str]] = {
    "duplicate": "replayed through another dead letter of the same task",
    "took_effect": "confirmed as applied since planning",
    "brought_back": "replayed separately since planning",
    "elsewhere": "in another replay that is halted or started first",
    "closed": "discarded since planning",
    "cancelled": "cancelled since planning",
    "batch_cancelled": "its batch was cancelled since planning",
    "held": "held by an operator when the replay was halted or ended",
    "was_held": "on hold when it died, and not selected by ID; still a dead letter",
    "expired": "expired before its first attempt; still a dead letter",
    "purged": "deleted by ledger retention, along with its outcome",
}
_VERDICTS: Final[Mapping[str, str]] = {
    EffectVerdict.NONE: "safe: it has not taken effect",
    EffectVerdict.IN_DOUBT: "unknown: it may have taken effect",
    EffectVerdict.APPLIED: "applied: it took effect",
    Ambiguity.IDEMPOTENT: "safe: the handler is idempotent",
    Ambiguity.CHECKPOINT: "partly run: a replay continues from its checkpoint",
    Ambiguity.ERROR_RESPONSE: "probably safe: the receiver returned an error",
}
_MAX_SUGGESTIONS: Final = 5
ReplayId = Annotated[str, typer.Argument(help="Replay ID (rdr_...)", metavar="ID")]
FixReason = Annotated[
    str | None,
    typer.Option("--reason", help="Description of your fix, for the audit log; omit for a preview", metavar="TEXT"),
]
Wait = Annotated[
    str, typer.Option("--wait", help="Stop watching the replay after this long without progress", metavar="TIME")
]


def is_interactive() -> bool:
    """Return whether a person is running the command, judged by whether stdin is a terminal.

    A person may replay dead letters even if no fix has been recorded since they failed, but a script may not.
    """
    return sys.stdin.isatty()


def target_text(queue: str | None) -> str:
    """Return the words that name the target of a replay to another queue, or nothing for other replays."""
    return "" if queue is None else f" to queue {queue}"


def show_preview(
    session: CliSession, found: PlanPreview, how: Pacing, *, handler: str | None = None, is_starting: bool = False
) -> None:
    """Print a replay preview: the included deliveries, and the reasons for leaving others out.

    ``handler`` is the handler in the selection's filters, if any. Set ``is_starting`` if the command goes on to replay.
    """
    output = session.out
    error_responses = found.ambiguities.get(Ambiguity.ERROR_RESPONSE, 0)
    in_doubt = found.in_doubt - found.ambiguities.get(Ambiguity.CHECKPOINT, 0)
    has_risk = in_doubt > error_responses  # error responses alone get a note instead of a warning
    _show_selection(session, found, how.rate, handler, has_risk=has_risk, is_starting=is_starting)
    if found.to is not None and found.selected:
        output.note(
            f"to notice failures, workers import the dead-letter queue of {found.to} during the replay, "
            "including any messages that are already in it"
        )
    safe_count = sum(group.in_doubt for group in found.groups if group.recognised)
    if DeadLetterCause.IMPORTED in found.causes:
        output.note(
            f"unknown outcome: {found.in_doubt - safe_count:,} may have taken effect, so they may be processed twice"
        )
    elif unsafe_count := in_doubt - found.retryable - max(safe_count, error_responses):
        risk = "receivers that do not deduplicate by webhook-id may process these twice"
        if not all(found.event_types):  # jobs have no event type
            risk = "a replay may repeat their side effects"
        output.note(f"unknown outcome: {unsafe_count:,} may have taken effect; {risk}")
    for kind in Ambiguity:
        if count := found.ambiguities.get(kind, 0) - (found.retryable if kind is Ambiguity.EXCEPTION else 0):
            output.note(f"{kind.replace('_', ' ')}: {count:,}; {AMBIGUITY_TEXT[kind]}")
    if found.checkpoints > found.ambiguities.get(Ambiguity.CHECKPOINT, 0):
        output.note(f"partly run: {checkpoint_text(found.checkpoints)}")
    if safe_count and has_risk:
        output.note(f"safe: {safe_count:,} may have taken effect, but their receivers have detected duplicates before")
    if found.retryable_left_out:
        output.note(
            f"excluded: {found.retryable_left_out:,} that raised an exception that their own policy retries: "
            "pass --include-retryable"
        )
    other_exclusions = Counter(found.left_out) - Counter({ExclusionReason.IN_DOUBT.value: found.retryable_left_out})
    for reason, count in other_exclusions.items():
        output.note(f"excluded: {count:,} that {EXCLUSION_LABELS.get(reason, reason)}")
        if reason == ExclusionReason.DESTINATION_DISABLED:
            _suggest_resuming_destinations(session, found)
        if reason == ExclusionReason.PAUSED:
            for resume_command in found.resume_commands:
                output.note(f"to end a pause that blocks them, run: {resume_command}")
        if reason == ExclusionReason.APPLIED and found.applied:
            subject = "them" if count == len(found.applied) else f"the first {len(found.applied)} of them"
            delivery_ids = " ".join(found.applied)
            output.note(f"close {subject}: redrive cancel {delivery_ids} --resolved applied --reason ...")
    for evidence in found.evidence:
        is_change = evidence.name not in (CELERY_SENDER, ORIGIN_DEPTH)
        output.note(f"since they were dead-lettered: {evidence.text}" if is_change else evidence.text)
    show_replay_notes(session, found.as_dict())


def _show_selection(
    session: CliSession, preview: PlanPreview, rate: Rate, handler: str | None, *, has_risk: bool, is_starting: bool
) -> None:
    """Print what would be replayed in one sentence, followed by a table if there are several groups."""
    groups = [group.as_dict() for group in preview.groups]
    subjects = subject_names(session, groups, preview.destinations, handler)
    action = "to replay" if is_starting else "would be replayed"
    summary = f"nothing {action}"
    if preview.selected:
        duration = format_span(round(preview.selected * 1e6 / rate.per_second))
        summary = (
            f"{plural(preview.selected, 'delivery')} {action}{target_text(preview.to)} "
            f"at {rate}, which takes {duration}"
        )
    prefix = f"{subjects[preview.groups[0].destination]}: " if len(subjects) == 1 else ""
    session.out.line(verbatim(prefix + summary, "bold"))
    if len(groups) > 1:
        print_groups(session, groups, subjects, "LAST REASON", with_risk=has_risk)
    facts = [f"last reason: {preview.groups[0].category}"] if len(groups) == 1 else []
    if preview.selected and preview.oldest_at is not None:
        facts.append(f"oldest dead letter: {format_time(preview.oldest_at, session.now())}")
    if facts:
        session.out.line("; ".join(facts))
    show_tenants(session, preview.tenants)
    show_event_types(session, preview.event_types)


def show_tenants(session: CliSession, tenants: Collection[str]) -> None:
    """Print the tenants that a preview covers, unless it covers only the default tenant."""
    if set(tenants) - {"default"}:
        session.out.line(tenants_text(tenants))


def _suggest_resuming_destinations(session: CliSession, preview: PlanPreview) -> None:
    """Print the command for each of the first disabled destinations whose dead letters the preview excludes."""
    excluded_ids = {group.destination for group in preview.groups if group.left_out}
    tenant = preview.tenants[0] if len(preview.tenants) == 1 else None
    disabled = [
        destination
        for destination in session.backend().destinations.list(tenant=tenant)
        if destination.destination_id in excluded_ids and not destination.enabled
    ]
    for destination in disabled[:_MAX_SUGGESTIONS]:
        session.out.note(
            f"to enable {destination.name} and recover its deliveries: "
            f"redrive recover --destination {destination.destination_id} --resume --reason fixed"
        )


def show_replay_notes(session: CliSession, preview: Mapping[str, Any]) -> None:
    """Print the notes that end a preview, given in its stored form. Older releases stored fewer fields."""
    if retryable := preview.get("retryable"):
        session.out.note(f"included: {retryable_text(retryable)}")
    if admin_command := preview.get("admin_command"):
        session.out.note(f"to allow one more replay, an admin can run: {admin_command}")
    if last_replay := preview.get("last_replay"):
        session.out.warn(f"last replay: {last_replay_text(last_replay)}")
    if chord_members := preview.get("chord_members"):
        session.out.warn(f"chords: {chord_text(chord_members)}")
    if errbacks_run := preview.get("errbacks_run"):
        session.out.warn(f"errbacks: {errbacks_text(errbacks_run)}")
    for warning in preview.get("order_warnings", ()):
        session.out.warn(f"order: {warning}")


def show_resend(session: CliSession, preview: Mapping[str, Any], rate: Rate, *, backfill: bool) -> None:
    """Print the preview of a resend, given in its stored form."""
    output, names, count = session.out, session.operations.destination_names(), preview["selected"]
    rows = [
        (
            names.get(group["destination"], group["destination"]),
            group["category"],
            *(f"{group[key]:,}" if group[key] else "·" for key in ("matches", "left_out", "again")),
        )
        for group in preview["groups"]
    ]
    count_headers = ("MATCHING", "EXCLUDED", "TO SEND")
    wording = resend_wording(preview)
    if rows:
        output.table(("DESTINATION", wording.category_header, *count_headers), rows, right=count_headers)
        output.line(tenants_text(preview["tenants"]))
    duration = format_span(round(count * 1e6 / rate.per_second))
    output.line(
        f"{plural(count, wording.noun)} to send; at {rate} that takes {duration}" if count else "nothing to send",
        style="bold",
    )
    if count and preview.get("copies_messages"):
        output.warn("each message is published again, even if its consumer has already processed it")
    elif count and not backfill:
        output.warn(
            "these events were already delivered; each gets a new webhook-id, so receivers will process it again"
        )
    for reason, excluded in preview["left_out"].items():
        output.note(f"excluded: {excluded:,} that {EXCLUSION_LABELS.get(reason, reason)}")


def show_sample(
    session: CliSession, deliveries: Sequence[str], planned_at: int | None = None, *, to: str | None = None
) -> None:
    """Print a plan's sample (the newest, the oldest and an ambiguous delivery) and whether each is safe to replay."""
    now, names = session.now(), session.operations.destination_names()
    until = None if planned_at is None else planned_at + 1
    dead_letters = session.operations.dead_letters(
        DeadLetterFilter(deliveries=deliveries, state=None, until=until)
    ).items
    # Keep the newest generation of each.
    latest = {dead_letter.delivery: dead_letter for dead_letter in reversed(dead_letters)}
    rows = [
        (
            dead_letter.delivery,
            to or names.get(dead_letter.destination, dead_letter.destination) or dead_letter.handler,
            dead_letter.category,
            format_time(dead_letter.died_at, now),
            _VERDICTS.get(dead_letter.ambiguity or "", _VERDICTS[dead_letter.effect]),
        )
        for dead_letter in sorted(latest.values(), key=lambda dead_letter: -dead_letter.number)
    ]
    if rows:
        session.out.table(("SAMPLE", "TO", "LAST REASON", "FAILED", "VERDICT"), rows)


def format_replay(view: ReplayView, now: int) -> str:
    """Summarize a replay's state in one line."""
    progress, state = view.progress, view.standing(now)
    subject = f"{view.id}: {plural(view.selected, 'delivery')}{target_text(view.target_queue)}"
    if view.awaits_approval and state is ReplayState.PLANNED:
        return f"{subject}, awaiting a second person's approval until {format_utc(view.expires_at)}"
    if state is ReplayState.PLANNED:
        return f"{subject}, ready to start until {format_utc(view.expires_at)}"
    if state is ReplayState.HALTED:
        return f"{subject}, halted by {view.decided_by}: {view.decided_why}; {progress.remaining:,} not sent"
    if state is ReplayState.RELEASING:
        return f"{subject}, replaying at {view.pace}: {progress.released + progress.skipped:,} so far"
    if state is ReplayState.DONE:
        return f"{subject}, done: {progress.delivered:,} were delivered"
    return f"{subject}, {state}: {progress.remaining:,} not sent{plan_wording(view.selection).unsent_suffix}"


def _status_text(session: CliSession, view: ReplayView) -> str:
    """Summarize a replay like :func:`format_replay`, but name any obstacles instead of a rate that it cannot reach."""
    obstacles = session.backend().releases.obstacles(view.id)
    if not obstacles or view.state is not ReplayState.RELEASING:
        return "; ".join([format_replay(view, session.now()), *(obstacle.text for obstacle in obstacles)])
    return (
        f"{view.id}: {plural(view.selected, 'delivery')}, delayed: {'; '.join(obstacle.text for obstacle in obstacles)}"
    )


def print_replay_change(session: CliSession, view: ReplayView, text: str | None = None) -> None:
    """Report a change to a replay with ``text``, by default its status, or as a document in the JSON modes."""
    if session.out.is_table:
        session.out.print_stderr(text or _status_text(session, view))
    else:
        session.out.document(replay_json(session, view))


def print_approval_steps(session: CliSession, view: ReplayView) -> None:
    """Print the commands that approve and start a plan, if it awaits approval."""
    if view.awaits_approval and view.standing(session.now()) is ReplayState.PLANNED:
        session.out.note(
            f"an approver other than {view.author} must run: redrive replay approve {view.id} --reason ..."
        )
        session.out.note(f"then start it: redrive replay start {view.id}")


def format_totals(view: ReplayView) -> str:
    """Format a replay's counts as ``10 selected = 7 delivered + 1 failed again + ...``."""
    progress = view.progress
    return (
        f"{progress.selected:,} selected = {progress.delivered:,} delivered + {progress.failed:,} failed again + "
        f"{progress.skipped:,} skipped + {progress.in_flight:,} in progress + {progress.remaining:,} remaining"
    )


def show_report(session: CliSession, view: ReplayView) -> None:
    """Print a replay's progress and the reasons for failed and skipped deliveries."""
    output, now = session.out, session.now()
    if not output.is_table:
        output.document(replay_json(session, view))
        return
    output.line(format_totals(view), style="bold")
    rows = [
        (
            f"{reason.count:,}",
            "failed again" if reason.state == "failed" else "skipped",
            _SKIP_REASONS.get(reason.why, reason.why),
            format_time(reason.latest_at, now),
        )
        for reason in session.backend().releases.reasons(view.id)
    ]
    if rows:
        output.table(("COUNT", "WHAT", "WHY", "LATEST"), rows, right=("COUNT",))
    for group in _new_errors(session, view):
        place = f" at {group.location}" if group.location else ""
        message = f": {group.message}" if group.message else ""
        subject = group.task or group.handler
        output.line(verbatim(f"{group.count:,} raised {group.error or 'a signal'} in {subject}{place}{message}"))
    if view.may_resume(now):
        _show_order_after_halt(session, view)
    output.note(_status_text(session, view))
    if view.has_imports:
        output.note(
            "for imported messages, delivered means published, not seen again in the dead-letter queue; "
            "for BullMQ jobs and captured Celery tasks, it means succeeded"
        )
        if view.progress.in_flight:
            output.note("published messages stay under way until their consumer has run them; a worker must be running")
    if view.failed:
        output.note("deliveries that failed again are new dead letters and will not be retried; see: redrive dead list")
    if view.recover_failed_command:
        _suggest_recover_failed(session, view)
    if view.may_resume(now):
        output.note(f"to send only the remaining deliveries: redrive resume {view.id} --reason ...")
    elif view.state is ReplayState.HALTED:
        output.note(
            "its approval has expired; create a new plan for the rest, and cancel this one: redrive cancel "
            f"{view.id} --reason ..."
        )


def _suggest_recover_failed(session: CliSession, view: ReplayView) -> None:
    """Print the command for the deliveries that failed again, with the option that the newest of them needs."""
    option = RecoveryOption.NONE
    with suppress(InvalidInput):  # a token for several tenants can search only one at a time
        for newest in session.operations.dead_letters(DeadLetterFilter(redrive=view.id), limit=1).items:
            option = RecoveryOption.in_command(session.insight.explain(newest.delivery).command)
    check = " and checking that a second run is safe" if option is RecoveryOption.ALLOW_IN_DOUBT else ""
    command = build_failed_command(view, option)
    session.out.note(f"after fixing the cause{check}, recover the deliveries that failed again: {command}")


def _show_order_after_halt(session: CliSession, view: ReplayView) -> None:
    """Say that resuming passes the sequenced dead letters that failed again, judging by the newest page of them."""
    if not view.failed or view.has_imports or view.creates_deliveries:
        return
    failed = session.operations.dead_letters(DeadLetterFilter(redrive=view.id)).items
    if any(dead_letter.sequence is not None for dead_letter in failed):
        session.out.note(
            'order: if a sequence uses on_dead="continue", its later deliveries will pass those that failed again; '
            "to keep the order, recover those before you resume"
        )


def _new_errors(session: CliSession, view: ReplayView) -> Sequence[ErrorGroup]:
    """Return the exceptions of the deliveries that failed again."""
    return session.backend().releases.errors(view.id) if view.failed else ()


def replay_json(session: CliSession, view: ReplayView) -> dict[str, Any]:
    """Return a replay and its report as a JSON object."""
    reasons = [reason.as_dict() for reason in session.backend().releases.reasons(view.id)]
    progress = view.progress
    obstacles = [obstacle.as_dict() for obstacle in session.backend().releases.obstacles(view.id)]
    progress_fields = {"under_way": progress.in_flight, "to_go": progress.remaining, "obstacles": obstacles}
    failures = {"reasons": reasons, "errors": [group.as_dict() for group in _new_errors(session, view)]}
    return {**view.as_dict(), "state": view.standing(session.now()).value, **progress_fields, **failures}


def replay_exit_code(view: ReplayView) -> int:
    """Return the exit code: 0 if all were delivered, 8 if unfinished, 5 for failures, skips or an automatic halt."""
    if view.failed or (view.state is ReplayState.HALTED and view.decided_by == "redrive"):
        return 5
    if view.progress.in_flight or not view.state.is_final:
        return 8
    return 5 if view.progress.remaining or view.skipped else 0

"""``replay plan`` and its review commands: create, review and approve replay plans."""

from datetime import datetime
from typing import Annotated, Any

import typer

from redrive.cli.bulk import Ids, show_event_types
from redrive.cli.command import OptionalReason, UnusedYes, check_reason, command
from redrive.cli.commands.replay_groups import print_groups, subject_names
from redrive.cli.commands.replay_options import PLAN_OPTIONS, read_selection
from redrive.cli.commands.replay_output import (
    EXCLUSION_LABELS,
    FixReason,
    ReplayId,
    format_replay,
    print_approval_steps,
    print_replay_change,
    replay_json,
    show_preview,
    show_replay_notes,
    show_resend,
    show_sample,
    target_text,
)
from redrive.cli.operation_options import operation_command
from redrive.cli.output import format_time, format_utc, plural
from redrive.cli.session import CliSession
from redrive.domain.plan_wording import plan_wording
from redrive.domain.recovery_rules import RecoveryRules
from redrive.domain.release import ReplayState
from redrive.domain.values import utc_us
from redrive.ledger.records import format_span
from redrive.operations.replays.pacing import Pacing
from redrive.operations.replays.plans import Plans
from redrive.process.dry_run import describe_change
lazy from redrive.operations.replays.rules import is_stored


@command("replay plan", settings=("actor",), options=PLAN_OPTIONS, changes=True)
def create(session: CliSession, options: dict[str, Any], deliveries: Ids = None, reason: FixReason = None) -> None:
    """Save a fixed set of dead letters as a replay plan, without sending anything.

    Shows which deliveries are included and why others are excluded. Without --reason, this is only a preview. A large
    plan needs a second person's approval before it can start.

    Example: redrive replay plan --destination orders --since 3h --reason 'receiver fixed'
    """
    plans, replay_pacing = session.backend().plans, Pacing.from_options(options)
    selected = read_selection(session, options, deliveries)
    preview = plans.preview(selected, actor=session.actor)
    if session.out.is_table:
        show_preview(session, preview, replay_pacing, handler=selected.filter.handler)
        show_sample(session, preview.sample, to=preview.to)
    if reason is None:
        if session.out.is_table:
            session.out.note("preview only; pass --reason to create the plan")
        else:
            session.out.document(preview.as_dict())
        return
    describe_change(
        f"save a plan to replay {plural(preview.selected, 'delivery')}{target_text(preview.to)}",
        preview=preview.as_dict(),
    )
    view = plans.create(selected, reason=reason, actor=session.actor, pacing=replay_pacing, seen=preview)
    if not session.out.is_table:
        session.out.document(replay_json(session, view))
        return
    session.out.line(format_replay(view, session.now()), style="bold")
    if view.awaits_approval:
        print_approval_steps(session, view)
    else:
        session.out.note(f"start it: redrive replay start {view.id}")


@operation_command("replay list", Plans.list, without=("before", "after"), settings=("tenant",))
def list_(session: CliSession, options: dict[str, Any]) -> None:
    """List replay plans, newest first.

    Example: redrive replay list --limit 5
    """
    replays = session.backend().plans.list(**options)
    now = session.now()
    if not session.out.is_table:
        session.out.records({**view.as_dict(), "state": view.standing(now).value} for view in replays)
        return
    if not replays:
        session.out.note("no replay plans; create one with: redrive replay plan")
        return
    rows = [
        (
            view.id,
            "awaits approval"
            if view.awaits_approval and view.standing(now) is ReplayState.PLANNED
            else view.standing(now),
            *(f"{count:,}" if count else "·" for count in (view.selected, view.delivered, view.failed, view.skipped)),
            view.author,
            view.reason,
            format_time(view.created_at, now),
        )
        for view in replays
    ]
    count_headers = ("PLANNED", "DELIVERED", "FAILED AGAIN", "SKIPPED")
    session.out.table(("ID", "STATE", *count_headers, "BY", "WHY", "CREATED"), rows, right=count_headers)


def show(session: CliSession, replay_id: str) -> None:
    """Show a replay plan as it was created, for review before approval."""
    view = session.backend().plans.show(replay_id)
    if not session.out.is_table:
        session.out.document(replay_json(session, view))
        return
    output, now, preview = session.out, session.now(), view.shown
    output.line(format_replay(view, now), style="bold")
    wording = plan_wording(view.selection)
    if view.creates_deliveries and view.target_queue is None:
        is_first_copy = view.selection["backfill"] and not view.selection.get("include_received")
        show_resend(session, preview, view.rate, backfill=is_first_copy)
    else:
        groups, eligible = preview["groups"], preview.get("destinations", ())
        subjects = subject_names(session, groups, eligible, view.selection.get("handler"))
        print_groups(session, groups, subjects, wording.category_header)
        show_event_types(session, preview.get("event_types", ()))
        show_sample(session, preview["sample"], view.created_at, to=view.target_queue)
    time_range = [
        utc_us(datetime.fromisoformat(preview[name]), name) for name in ("oldest_at", "newest_at") if preview[name]
    ]
    approval_text = "not required" if not view.needs_approval else "not yet"
    if view.approver is not None and view.approved_at is not None:
        approval_text = f"{view.approver}, {format_time(view.approved_at, now)}: {view.approved_why}"
    output.print_fields(
        [
            ("requested by", f"{view.author}, {format_time(view.created_at, now)}: {view.reason}"),
            ("approved", approval_text),
            ("rate", f"{view.rate}, so about {format_span(round(view.selected * 1e6 / view.rate.per_second))}"),
            ("canary", f"{view.canary:,} sent first; the rest wait for their outcomes" if view.canary else "none"),
            ("auto-halt", f"when more than {view.halt_percent}% failed again"),
            ("retry budget", plural(view.attempts, "attempt")),
            (wording.time_label, " to ".join(map(format_utc, time_range))),
            ("tenants", ", ".join(preview["tenants"])),
            (
                "excluded",
                "; ".join(
                    f"{count:,} that {EXCLUSION_LABELS.get(reason, reason)}"
                    for reason, count in preview["left_out"].items()
                )
                or "none",
            ),
            ("evidence", "; ".join(evidence["text"] for evidence in preview["evidence"]) or "none recorded"),
            ("expires", format_time(view.expires_at, now)),
            ("digest", view.digest),
        ]
    )
    show_replay_notes(session, preview)


@operation_command("replay items", Plans.items, settings=("tenant",))
def items(session: CliSession, options: dict[str, Any], replay_id: ReplayId) -> None:
    """List the result of each delivery in a replay, oldest first.

    Example: redrive replay items rdr_01j9x6m2q8r4t7v0w3y5z8b1cd
    """
    replay_items, next_cursor = session.backend().plans.items(replay_id, actor=session.actor, **options)
    if not session.out.is_table:
        session.out.records((item.as_dict() for item in replay_items), {"next": next_cursor})
        return
    now = session.now()
    session.out.table(
        ("DELIVERY", "VERDICT", "STATE", "WHY", "WHEN"),
        [
            (
                item.delivery or item.event or item.original or "no longer on the ledger",
                "unknown" if item.in_doubt else "duplicate" if item.original else "safe",
                item.state.replace("_", " "),
                item.why or "-",
                "-" if item.at is None else format_time(item.at, now),
            )
            for item in replay_items
        ],
    )
    if next_cursor is not None:
        session.out.note(f"for more results, pass --after {next_cursor}")


@command("replay diff", settings=("tenant",))
def diff(session: CliSession, replay_id: ReplayId) -> None:
    """Show what has changed since a plan was created. Reads every dead letter in the plan.

    Example: redrive replay diff rdr_01j9x6m2q8r4t7v0w3y5z8b1cd
    """
    changes = session.backend().plans.diff(replay_id, actor=session.actor)
    if not session.out.is_table:
        session.out.document(changes.as_dict())
        return
    for reason, count in changes.gone.items():
        session.out.line(f"{count:,} would be skipped: {reason.replace('_', ' ')}")
    for reason, count in changes.left_out.items():
        session.out.line(f"a new plan would leave out {count:,} that {EXCLUSION_LABELS.get(reason, reason)}")
    if changes.new:
        session.out.line(f"{changes.new:,} more now match the filters but are not in the plan")
    if not changes.gone and not changes.new and not changes.left_out:
        session.out.line("nothing has changed")


@operation_command("replay approve", Plans.approve, settings=("tenant",))
def approve(session: CliSession, options: dict[str, Any], replay_id: ReplayId, yes: UnusedYes = False) -> None:
    """Approve another person's replay plan.

    The approval covers only the plan's deliveries, at its rate, until it expires.

    Example: redrive replay approve rdr_01j9x6m2q8r4t7v0w3y5z8b1cd --reason reviewed
    """
    if session.out.is_table:
        show_event_types(session, session.backend().plans.show(replay_id).shown.get("event_types", ()))
    view = session.backend().plans.approve(replay_id, actor=session.actor, **options)
    print_replay_change(session, view, f"approved by {view.approver}; start it with: redrive replay start {view.id}")


@operation_command("replay reject", Plans.reject, settings=("tenant",))
def reject(session: CliSession, options: dict[str, Any], replay_id: ReplayId) -> None:
    """Reject a replay plan, leaving its dead letters unchanged.

    Example: redrive replay reject rdr_01j9x6m2q8r4t7v0w3y5z8b1cd --reason 'too wide'
    """
    view = session.backend().plans.reject(replay_id, actor=session.actor, **options)
    print_replay_change(session, view, f"rejected: {view.id}; nothing was sent")


@command("replay rules", settings=("actor",), changes=True)
def rules(
    session: CliSession,
    approve_over: Annotated[
        str | None,
        typer.Option(
            "--approve-over", help="Require approval for plans of more than N deliveries, or never", metavar="N"
        ),
    ] = None,
    reason: OptionalReason = None,
) -> None:
    """Show or set the plan size above which a second person must approve.

    A threshold set with --approve-over is stored in the ledger and overrides every user's configuration. Changing it
    requires --reason and is recorded in the audit log.

    Example: redrive replay rules --approve-over 1000 --reason 'change policy'
    """
    plans = session.backend().plans
    if approve_over is not None:
        check_reason(reason or "")
        new_rules = RecoveryRules.parse(
            {"approve_over": int(approve_over) if approve_over.isdecimal() else approve_over}
        )
        plans.set_approval_threshold(new_rules.approve_over, reason=reason or "", actor=session.actor)
    approval_limit = plans.rules().approve_over
    if not session.out.is_table:
        session.out.document({"approve_over": approval_limit})
    elif approval_limit is None:
        session.out.line("plans never require approval")
    else:
        session.out.line(f"a second person must approve plans of more than {plural(approval_limit, 'delivery')}")
    if session.out.is_table and session.api_client is None and not session.app().ledger.read_sync(is_stored):
        threshold = "never" if approval_limit is None else approval_limit
        session.out.note("this threshold is not stored in the ledger, so it applies only with this configuration")
        session.out.note(f"to enforce it everywhere: redrive replay rules --approve-over {threshold} --reason policy")

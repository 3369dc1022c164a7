"""``correct``, ``dead approve-discard`` and ``dead acknowledge``: settle dead letters without replaying them."""

from typing import Annotated, Any

import typer

from redrive.cli.bulk import Ids, describe_dead_letters
from redrive.cli.command import UnusedYes, Yes, check_reason, command
from redrive.cli.commands.replay_options import read_selection
from redrive.cli.dry_run import PLACEHOLDER_REASON, check_change, run_dry
from redrive.cli.operation_options import operation_options
from redrive.cli.output import plural
from redrive.cli.session import CliSession
from redrive.cli.values import read_event, read_payload
from redrive.domain.filters import FilterOptions
from redrive.domain.message import CONTENT_TYPE as MESSAGE_TYPE
from redrive.domain.message_copy import MAX_CORRECTED_BODY
from redrive.domain.payload import parse_json_bytes
from redrive.domain.recovery import CHECKPOINT_DROPPED
from redrive.domain.sensitive import original_type
from redrive.errors import ConfigError, NotFound
from redrive.ledger.queries.timeline import result_text
from redrive.ledger.records import DeliveryView
from redrive.operations.correct.entry import CorrectMixin
from redrive.operations.dead_letters.service import DeadLetters
lazy from redrive.ledger.lifecycle.expected_causes import ExpectedCause
lazy from redrive.operations.correct.correction import refuse_duplicate_effect
lazy from redrive.operations.dead_letters.selected import DiscardPreview
lazy from redrive.operations.replays.preview import Selection

Id = Annotated[str, typer.Argument(help="Delivery ID (dlv_...)", metavar="ID")]
Payload = Annotated[str, typer.Argument(help="The corrected payload: text, @FILE, or - for stdin", metavar="PAYLOAD")]
Reason = Annotated[
    str | None,
    typer.Option("--reason", help="Reason to record in the audit log; required without --dry-run", metavar="TEXT"),
]
DryRun = Annotated[bool, typer.Option("--dry-run", help="Show the affected dead letters, without changing anything")]
CauseId = Annotated[str, typer.Argument(help="ID of the expected cause (exp_...)", metavar="ID")]


def _preview_selection(
    session: CliSession,
    options: dict[str, Any],
    deliveries: list[str] | None,
    verb: str = "discard",
    example: str = "cancel --dead",
) -> tuple[Selection, DiscardPreview]:
    """Select dead letters, and list them by destination and error."""
    selected = read_selection(session, options, deliveries, verb, f"{example} dlv_... --reason 'test data'")
    preview = session.backend().dead_letters.preview(selected, actor=session.actor)
    describe_dead_letters(session, selected.filter, preview.tenants, preview.event_types)
    return selected, preview


def _checked_reason(reason: str | None, *, dry_run: bool) -> str:
    """Return the reason, which only a dry run may omit."""
    if not dry_run:
        check_reason(reason or "")
    return reason or PLACEHOLDER_REASON


@command(
    "dead acknowledge",
    settings=("actor",),
    options=operation_options(FilterOptions, DeadLetters.acknowledge, without=("selection", "reason", "seen")),
)
def acknowledge(
    session: CliSession,
    options: dict[str, Any],
    reason: Reason = None,
    deliveries: Ids = None,
    yes: Yes = False,
    dry_run: DryRun = False,
) -> None:
    """Mark dead letters as known, so that their alert resolves.

    They stay open, and can still be recovered. Later dead letters raise a new alert, unless you pass --expected.
    To review or undo that option, see redrive dead expected.

    Example: redrive dead acknowledge --handler invoice --reason 'fix ships on Monday'
    """
    reason = _checked_reason(reason, dry_run=dry_run)
    selected, preview = _preview_selection(session, options, deliveries, "acknowledge", "dead acknowledge")
    expected = options.get("expected", False)
    count_text, acknowledged = plural(preview.count, "dead letter"), 0

    def mark() -> int:
        dead_letters = session.backend().dead_letters
        return dead_letters.acknowledge(selected, reason=reason, actor=session.actor, seen=preview, expected=expected)

    if expected and not preview.count:
        hint = "select at least one open dead letter of the cause; to list them, run: redrive dead errors"
        raise NotFound("no open dead letter matches, so there is no cause to mark", param="expected", hint=hint)
    marks_text = ""
    if expected:
        tenant = selected.filter.tenant or session.selected_tenant
        scope = f"tenant {tenant}" if tenant else "all tenants to which you have access"
        marks_text = f", and expect further ones with the same causes for {scope}"
    if dry_run:
        check_change(mark)
    elif preview.count:
        session.out.confirm(f"acknowledge {count_text}{marks_text}?", yes=yes)
        acknowledged = mark()
    if not session.out.is_table:
        session.out.document({"count": preview.count, "acknowledged": acknowledged, "dry_run": dry_run})
    elif dry_run:
        session.out.line(f"would acknowledge {count_text}{marks_text}")
    else:
        session.out.line(f"acknowledged {count_text}, {acknowledged:,} for the first time")
        if expected:
            list_expected(session)


@command("dead expected", settings=("actor", "tenant"))
def list_expected(session: CliSession) -> None:
    """List the causes that are marked as expected.

    Their dead letters appear in the daily digest, and raise no alert unless they surge. To mark a cause, run
    redrive dead acknowledge --expected.

    Example: redrive dead expected
    """
    marks, output = session.backend().dead_letters.list_expected(actor=session.actor), session.out
    if not output.is_table:
        output.records([mark.as_dict() for mark in marks])
    elif not marks:
        output.note("no cause is marked as expected")
    else:
        rows = [
            (mark.id, _describe_cause(mark), mark.tenant or "(all)", str(mark.dead_letters), mark.actor, mark.reason)
            for mark in marks
        ]
        output.table(("ID", "EXPECTED CAUSE", "TENANT", "OPEN", "MARKED BY", "REASON"), rows)
        output.note(f"to be alerted again, run: redrive dead unmark {marks[0].id} --reason ...")


@command("dead unmark", settings=("actor", "tenant"))
def unmark(session: CliSession, cause: CauseId, reason: Reason = None, dry_run: DryRun = False) -> int:
    """Stop expecting a cause, so that its next dead letter raises an alert.

    Its earlier dead letters stay acknowledged.

    Example: redrive dead unmark exp_3f9c2a7b1d4e8f60 --reason 'addresses are validated now'
    """
    reason = _checked_reason(reason, dry_run=dry_run)

    def remove() -> int:
        mark = session.backend().dead_letters.unmark(cause, reason=reason, actor=session.actor)
        session.out.result((f"no longer expected: {_describe_cause(mark)}"), mark.as_dict())
        return 0

    return run_dry(session.out, remove) if dry_run else remove()


def _describe_cause(mark: ExpectedCause) -> str:
    return f"{mark.subject}: {result_text(mark.category, mark.status, mark.error, mark.location)}"


@command("dead approve-discard", settings=("actor",), options=operation_options(FilterOptions))
def approve_discard(
    session: CliSession,
    options: dict[str, Any],
    reason: Reason = None,
    deliveries: Ids = None,
    yes: Yes = False,
    dry_run: DryRun = False,
) -> None:
    """Approve another user's discard of exactly these dead letters.

    A discard needs approval if it exceeds the approve_discard_over recovery rule.

    Example: redrive dead approve-discard --destination staging --reason 'test data'
    """
    reason = _checked_reason(reason, dry_run=dry_run)
    selected, preview = _preview_selection(session, options, deliveries)
    count_text = plural(preview.count, "dead letter")

    def approve() -> DiscardPreview:
        dead_letters = session.backend().dead_letters
        return dead_letters.approve_discard(selected, reason=reason, actor=session.actor, seen=preview)

    if dry_run:
        check_change(approve)
    else:
        session.out.confirm(f"approve discarding {count_text}?", yes=yes)
        preview = approve()
    text = (
        f"would approve discarding {count_text}" if dry_run else f"approved: another user can now discard {count_text}"
    )
    document = {"count": preview.count, "digest": preview.digest, "approver": preview.approver, "dry_run": dry_run}
    session.out.result(text, {**document, "event_types": dict(preview.event_types)})


@command(
    "correct",
    settings=("actor", "tenant"),
    options=operation_options(CorrectMixin.correct, without=("delivery_id", "payload", "reason", "tenant")),
)
def correct(
    session: CliSession,
    options: dict[str, Any],
    delivery: Id,
    payload: Payload,
    reason: Reason = None,
    dry_run: DryRun = False,
    yes: UnusedYes = False,
) -> None:
    """Resubmit a dead letter with a corrected payload.

    Creates a delivery with a new ID and closes the dead letter. A corrected event is sent only to the original
    delivery's destination. For a message imported from a broker, PAYLOAD is the new body, and the headers are kept.
    With --app, a task's arguments are checked against its parameters.

    Example: redrive correct dlv_01j9x6m2q8r4t7v0w3y5z8b1cd @fixed.json --reason 'amount was a string'
    """
    reason = _checked_reason(reason, dry_run=dry_run)
    dead_delivery = session.operations.show(delivery)
    if dead_delivery.event_type is None:
        try:
            session.import_app()
        except ConfigError as error:
            session.out.warn(f"a task's arguments cannot be checked: {error.message}")
    app = session.backend()
    is_message = dead_delivery.event_type is None and dead_delivery.content_type == MESSAGE_TYPE
    body: Any
    if is_message:
        body = read_payload(payload, MAX_CORRECTED_BODY, hint=None)
    else:
        body = read_event(payload, app.max_payload_bytes, original_type(dead_delivery.content_type))
        body = body if dead_delivery.event_type else parse_json_bytes(body, unique_keys=True)

    def submit() -> str:
        return app.correct(delivery, body, reason=reason, actor=session.actor, **options).id

    if dead_delivery.event_type is None and session.out.is_table:
        _warn_about_checkpoint(session, dead_delivery)
    if dry_run:
        if dead_delivery.event_type is None:
            check_change(submit)
        _preview_correction(session, dead_delivery, allow_in_doubt=options.get("allow_in_doubt", False))
        return
    new_delivery_id = submit()
    session.out.result(
        (f"corrected: the new delivery is {new_delivery_id}"),
        {"delivery": new_delivery_id, "corrects": delivery, "dry_run": False},
    )


def _warn_about_checkpoint(session: CliSession, view: DeliveryView) -> None:
    """Warn if a correction would drop a dead letter's checkpoint."""
    if session.backend().dead_letters.preview(Selection(deliveries=(view.id,)), actor=session.actor).checkpoints:
        session.out.warn(CHECKPOINT_DROPPED)


def _preview_correction(session: CliSession, view: DeliveryView, *, allow_in_doubt: bool) -> None:
    """Check that a delivery is an open dead letter that has not taken effect, and describe its correction."""
    session.backend().dead_letters.preview(Selection(deliveries=(view.id,)), actor=session.actor)
    refuse_duplicate_effect(view, allow_in_doubt=allow_in_doubt)
    session.out.result(
        (f"would close {view.id} and create a delivery with the corrected payload"),
        {"delivery": None, "corrects": view.id, "dry_run": True},
    )

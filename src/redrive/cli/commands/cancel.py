"""``cancel``: drop unfinished deliveries, dead letters or a replay, after a preview."""

from collections.abc import Callable
from functools import partial
from typing import Annotated, Any

import typer

from redrive.cli.bulk import (
    confirm_and_apply,
    dead_letter_filter,
    describe_dead_letters,
    is_id_file,
    read_ids,
    selection_options,
)
from redrive.cli.command import Reason, Yes, command
from redrive.cli.commands.delivery import subject_text
from redrive.cli.commands.replay_output import print_replay_change
from redrive.cli.operation_options import operation_options
from redrive.cli.session import CliSession
from redrive.domain.selectors import OMITTED, require_tenant_of_key
from redrive.domain.text import plural
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.cancel.entry import CancelOptions
lazy from redrive.operations.cancel.report import CancellationPreview, CancelReport

Subjects = Annotated[
    list[str] | None,
    typer.Argument(
        help="Delivery IDs (dlv_...), @FILE, - for stdin, or one replay ID (rdr_...); omit to select by filters",
        metavar="[ID]...",
    ),
]


@command("cancel", settings=("actor",), options=operation_options(CancelOptions), changes=True)
def cancel(
    session: CliSession,
    options: dict[str, Any],
    reason: Reason,
    deliveries: Subjects = None,
    yes: Yes = False,
) -> None:
    """Cancel deliveries, dead letters or a replay permanently.

    IDs, --key and --event-id select work in any state, including its dead letters and corrections. Other filters select
    unfinished deliveries, and the dead letters that a planned, running or halted replay has yet to send. The command
    asks for confirmation, keeps the history, and reports the matching dead letters that it leaves.

    A running attempt is allowed to finish, unless it is isolated. If it succeeds, the delivery is not cancelled. The
    unsent deliveries of a cancelled replay remain dead letters.

    Example: redrive cancel --destination staging --reason 'test data'
    """
    backend, output, ids = session.backend(), session.out, read_ids(deliveries)
    single_id = deliveries[0] if deliveries and len(deliveries) == 1 and not is_id_file(deliveries[0]) else None
    selection, keywords = single_id or ids or OMITTED, selection_options(session, options)
    preview = backend.preview_cancellation(selection, **keywords)
    if yes:  # nobody reviews the preview's tenants
        require_tenant_of_key(keywords, session.actor, lambda: preview.summary.tenants)
    if preview.summary.dead_letters == preview.count == 1 and preview.summary.sample == (single_id,):
        keywords["dead"] = True  # a single dead letter is reported as a discard
        preview = backend.preview_cancellation(selection, **keywords)
    apply = partial(backend.cancel, selection, reason=reason, seen=preview, **keywords)
    if preview.replay is not None:
        output.confirm(f"permanently cancel replay {preview.replay.id}?", yes=yes)
        print_replay_change(session, apply().replay or preview.replay)
    elif preview.digest is not None:
        filters = DeadLetterFilter(deliveries=ids) if ids else dead_letter_filter(session, options)
        describe_dead_letters(session, filters, preview.summary.tenants, preview.summary.event_types)
        _discard(session, preview, apply, applied="resolved" in options, yes=yes)
    elif single_id is not None:
        _cancel_one(session, single_id, apply, yes=yes)
    else:
        confirm_and_apply(session, preview.summary, lambda _: apply().summary or preview.summary, reason, yes=yes)


def _cancel_one(session: CliSession, delivery_id: str, apply: Callable[[], CancelReport], *, yes: bool) -> None:
    view, output = session.operations.show(delivery_id), session.out
    output.confirm(
        f"cancel {view.id} ({subject_text(view)} of tenant {view.tenant}, {view.disposition})? It cannot be undone.",
        yes=yes,
    )
    is_cancelled = not apply().running
    state = "cancelled" if is_cancelled else "being attempted and will be cancelled unless that attempt succeeds"
    output.result(f"{view.id} is {state}", {"delivery": view.id, "cancelled": is_cancelled, "requested": True})


def _discard(
    session: CliSession, preview: CancellationPreview, apply: Callable[[], CancelReport], *, applied: bool, yes: bool
) -> None:
    output, closed = session.out, 0
    if preview.count:
        output.confirm(f"permanently discard {plural(preview.count, 'dead letter')}?", yes=yes)
        closed = apply().cancelled
    if output.is_table:
        manner = " as already applied" if applied and closed else ""
        output.print_stderr(f"discarded {plural(closed, 'dead letter')}{manner}")
        return
    output.document(
        {
            "count": preview.count,
            "closed": closed,
            "applied": applied,
            "tenants": dict(preview.summary.tenants),
            "event_types": dict(preview.summary.event_types),
            "digest": preview.digest,
            "needs_approval": preview.needs_approval,
            "approver": preview.approver,
            "dry_run": False,
        }
    )

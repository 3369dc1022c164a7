"""``cancel``: choose the command that drops unfinished deliveries, dead letters or a replay."""

from typing import Annotated, Any

import typer

from redrive.cli.bulk import is_id_file
from redrive.cli.command import Reason, Yes, check_reason, command
from redrive.cli.commands import dead_resolve, delivery, release
from redrive.cli.filters import LIST_FILTERS
from redrive.cli.session import CliSession
from redrive.cli.subjects import verb_context
from redrive.domain.text import plural
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.operations.cancel.cancellation import CancelTarget, find_target
from redrive.operations.selection import filter_fields
lazy from redrive.operations.replays.preview import Selection

Subjects = Annotated[
    list[str] | None,
    typer.Argument(
        help="Delivery IDs (dlv_...), @FILE, - for stdin, or one replay ID (rdr_...); omit to select by filters",
        metavar="[ID]...",
    ),
]
Dead = Annotated[bool, typer.Option("--dead", help="Select only dead letters; --until then means --dead-until")]


def register(app: typer.Typer) -> None:
    """Add this module's command to the top-level ``redrive`` command group."""
    command(app, "cancel", settings=("actor",), options=LIST_FILTERS, changes=True)(cancel)


def cancel(
    session: CliSession,
    options: dict[str, Any],
    reason: Reason,
    deliveries: Subjects = None,
    dead: Dead = False,
    resolved: dead_resolve.Settled = None,
    yes: Yes = False,
) -> int | None:
    """Cancel deliveries, dead letters or a replay permanently.

    IDs, --key and --event-id select work in any state, including its dead letters and corrections. Other filters select
    unfinished deliveries, and the dead letters that a running or halted replay has yet to send. The command asks for
    confirmation, keeps the history, and reports the matching dead letters that it leaves.

    A running attempt is allowed to finish, unless it is isolated. If it succeeds, the delivery is not cancelled. The
    unsent deliveries of a cancelled replay remain dead letters.

    Example: redrive cancel --destination staging --reason 'test data'
    """
    check_reason(reason)
    ids = deliveries or []
    is_single = len(ids) == 1 and not is_id_file(ids[0])
    target = find_target(
        verb_context(session), ids, options | {"dead": dead, "resolved": resolved}, is_single=is_single
    )
    if target is CancelTarget.REPLAY:
        replay = session.backend().plans.show(ids[0])
        session.out.confirm(f"permanently cancel replay {replay.id}?", yes=yes)
        return release.end(session, replay.id, reason)
    if target is CancelTarget.DEAD_LETTERS:
        if options["since"] is not None and not ids:
            _refuse_ambiguous_since(session, options)
        return dead_resolve.discard(session, options, reason, deliveries, resolved, yes)
    return delivery.cancel_selection(session, options, reason, deliveries, yes)


def _refuse_ambiguous_since(session: CliSession, options: dict[str, Any]) -> None:
    """Refuse to close dead letters that match ``--since`` by their time of dead-lettering, but not of acceptance."""
    context = verb_context(session)
    filters = DeadLetterFilter(**filter_fields(context, options))
    until = min(at for at in (filters.since, filters.accepted_until) if at is not None)
    older = Selection(filters.replace(accepted_until=until))
    if count := context.backend.dead_letters.preview(older, actor=context.actor).count:
        raise InvalidInput(
            f"--since would also cancel {plural(count, 'dead letter')} accepted before that time",
            param="since",
            hint="to keep them, use --accepted-since; otherwise use --dead-since",
        )

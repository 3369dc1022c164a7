"""``cancel``: choose the command that drops unfinished deliveries, dead letters or a replay."""

from __future__ import annotations

from typing import Annotated, Any

import typer

from redrive.cli.bulk import is_id_file
from redrive.cli.command import Reason, Yes, check_reason, command
from redrive.cli.commands import dead_resolve, delivery, release
from redrive.cli.filters import LIST_FILTERS
from redrive.cli.session import CliSession
from redrive.cli.subjects import refuse_options, sole_id
from redrive.domain.delivery import Disposition
from redrive.errors import InvalidInput
from redrive.ledger.queries.criteria import PARAMETERS

Subjects = Annotated[
    list[str] | None,
    typer.Argument(
        help="Delivery IDs (dlv_...), @FILE, - for stdin, or one replay ID (rdr_...); omit to select by filters",
        metavar="[ID]...",
    ),
]
Dead = Annotated[bool, typer.Option("--dead", help="Select dead letters instead of unfinished deliveries")]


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

    Filters and lists of IDs select unfinished deliveries, or dead letters with --dead or --resolved. A single delivery
    ID can be of either kind. The command asks for confirmation, and the history is kept.

    A running attempt is allowed to finish, unless it is isolated. If it succeeds, the delivery is not cancelled. The
    unsent deliveries of a cancelled replay remain dead letters.

    Example: redrive cancel --destination staging --reason 'test data'
    """
    check_reason(reason)
    if replay_id := sole_id(deliveries, "rdr"):
        refuse_options("a replay ID", {**options, "dead": dead or None, "resolved": resolved})
        replay = session.backend().plans.show(replay_id)
        session.out.confirm(f"permanently cancel replay {replay.id}?", yes=yes)
        return release.end(session, replay.id, reason)
    if failure_id := sole_id(deliveries, "flr"):
        group = session.backend().failures.get(failure_id, tenant=session.selected_tenant)
        filters = [parameter for parameter in PARAMETERS if parameter.name in group.filters]
        flags = " ".join(parameter.option(group.filters[parameter.name]) for parameter in filters)
        hint = f"select its waiting deliveries with {flags}, and add --dead for its dead letters"
        raise InvalidInput("cancel takes delivery IDs or a replay ID, not a failure group", param="id", hint=hint)
    if dead or resolved or _is_one_dead_letter(session, deliveries or []):
        refuse_options("dead letters", {name: options[name] for name in ("state", "held")})
        return dead_resolve.discard(session, options, reason, deliveries, resolved, yes)
    return delivery.cancel_selection(session, options, reason, deliveries, yes)


def _is_one_dead_letter(session: CliSession, arguments: list[str]) -> bool:
    if len(arguments) != 1 or is_id_file(arguments[0]):
        return False
    return session.operations.show(arguments[0]).disposition == Disposition.DEAD.label

"""``show``: show the object that an ID refers to."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from itertools import islice
from typing import TYPE_CHECKING, Annotated, Final

import typer

from redrive.cli.batch_output import show_batch
from redrive.cli.command import command
from redrive.cli.commands import delivery, destination, failures, plan, sweep, token
from redrive.cli.commands.timeline import timeline
from redrive.cli.filters import iter_pages
from redrive.cli.session import CliSession
from redrive.cli.values import complete_destination
from redrive.domain.identity import attempt_id, from_text, is_id, replay_id
from redrive.errors import InvalidInput, NotFound
from redrive.ledger.queries.criteria import DeliveryFilter

if TYPE_CHECKING:
    from redrive.ledger.records import DeliveryView

_MAX_SEARCHED: Final = 10_000
"""Number of deliveries, newest first, in which an attempt ID or a generation ID is looked for."""
Subject = Annotated[
    str,
    typer.Argument(
        help="ID (dlv_, evt_, bch_, rdr_, dst_, flr_, att_, gen_ or tok_...), sweep ID or destination name",
        metavar="ID",
        autocompletion=complete_destination,
    ),
]
OnlyTimeline = Annotated[bool, typer.Option("--timeline", help="Print only the history, also in JSON output")]
Payload = Annotated[bool, typer.Option("--payload", help="Print only a delivery's raw payload; the read is audited")]
Result = Annotated[bool, typer.Option("--result", help="Print only a job's result; the read is audited")]
Metadata = Annotated[bool, typer.Option("--metadata", help="Print only a job's metadata; the read is audited")]


def register(app: typer.Typer) -> None:
    """Add this module's command to the top-level ``redrive`` command group."""
    command(app, "show", settings=("actor", "tenant"))(show)


def show(
    session: CliSession,
    subject: Subject,
    only_timeline: OnlyTimeline = False,
    payload: Payload = False,
    result: Result = False,
    metadata: Metadata = False,
) -> int | None:
    """Show a delivery, event, batch, replay, destination or sweep, with its history.

    The ID of an attempt (att_) or a generation (gen_) shows its delivery, if that is among the newest 10,000. JSON
    output has the current state, or the history with --timeline. An event has only a history.

    Example: redrive show dlv_01j9x6m2q8r4t7v0w3y5z8b1cd
    """
    subject = subject.strip()
    if only_timeline and (payload or result):
        raise InvalidInput("--timeline cannot be combined with --payload or --result", param="timeline")
    prefixes = ("dlv_", "evt_", "bch_", "rdr_", "tok_", "flr_")
    prefix = subject[:3] if is_id(subject) or subject.startswith(prefixes) else None
    if subject.startswith(("att_", "gen_")) and len(subject) == len("att_") + 26:
        subject, prefix = _find_delivery(session, subject), "dlv"
    if metadata:
        if prefix != "dlv" or payload or result or only_timeline:
            raise InvalidInput("--metadata requires a delivery ID (dlv_...) and no other option", param="metadata")
        session.out.raw(json.dumps(session.operations.metadata(subject, actor=session.actor)))
        return 0
    if payload or result:
        if prefix != "dlv":
            flag = "payload" if payload else "result"
            raise InvalidInput(f"--{flag} requires a delivery ID (dlv_...)", param=flag)
        return delivery.show(session, subject, payload, result)
    if prefix in ("tok", "flr", "bch") or ":" in subject:
        if only_timeline:
            hint = "for its changes, run: redrive ledger audit list --text ID"
            raise InvalidInput("this ID has no timeline", param="timeline", hint=hint)
        if prefix == "bch":
            return show_batch(session, subject)
        if prefix == "flr":
            return failures.failures(session, subject)
        return _show_token(session, subject) if prefix == "tok" else sweep.show(session, subject)
    if only_timeline or prefix == "evt":
        return timeline(session, subject)
    if prefix == "dlv":
        return _show_delivery(session, subject)
    show_state: Callable[[CliSession, str], int | None] = plan.show if prefix == "rdr" else destination.show
    show_state(session, subject)
    if session.out.is_table:
        session.out.line("")
        timeline(session, subject)
    return 0


def _show_delivery(session: CliSession, delivery_id: str) -> int | None:
    if not session.out.is_table:
        return delivery.show(session, delivery_id)
    timeline(session, delivery_id)
    session.out.line("")
    delivery.print_details(session, session.operations.show(delivery_id))
    return 0


def _show_token(session: CliSession, token_id: str) -> int:
    tokens = [view for view in session.app().tokens.list() if view.id == token_id]
    if not tokens:
        raise NotFound(f"there is no token {token_id!r}", param="id", hint="see: redrive token list")
    if session.out.is_table:
        token.print_tokens(session, tokens)
    else:
        session.out.document(tokens[0].as_dict())
    return 0


def _find_delivery(session: CliSession, derived_id: str) -> str:
    """Return the delivery of an attempt or generation. Their IDs are hashes that the ledger does not store."""
    prefix, operations = derived_id[:3], session.operations
    wanted = from_text(prefix, derived_id)

    def matches(view: DeliveryView) -> bool:
        derive, last_number = (attempt_id, view.fence) if prefix == "att" else (replay_id, view.generation)
        raw_id = from_text("dlv", view.id)
        return any(derive(raw_id, number) == wanted for number in range(last_number + 1))

    pages = iter_pages(
        lambda after, limit: operations.search(DeliveryFilter(), after=after, limit=limit), None, 0, True
    )
    views: Iterator[DeliveryView] = (view for page in pages for view in page.items)
    if found := next(filter(matches, islice(views, _MAX_SEARCHED)), None):
        return found.id
    raise NotFound(
        f"{derived_id} belongs to none of the newest {_MAX_SEARCHED:,} deliveries",
        param="id",
        hint="pass --tenant to search one tenant's deliveries, or pass the delivery ID (dlv_...)",
    )

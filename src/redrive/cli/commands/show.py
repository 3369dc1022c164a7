"""``show``: show the object that an ID refers to."""

import json
from collections.abc import Callable, Mapping
from typing import Annotated, Final, cast

import typer

from redrive.cli.batch_output import show_batch
from redrive.cli.command import command
from redrive.cli.commands import delivery, destination, failures, plan, sweep, token
from redrive.cli.commands.timeline import timeline
from redrive.cli.session import CliSession
from redrive.cli.values import complete_destination
from redrive.errors import InvalidInput
from redrive.operations.context import ManagementApis
from redrive.operations.show.subjects import identify

Subject = Annotated[
    str,
    typer.Argument(
        help="ID (dlv_, evt_, bch_, rdr_, dst_, flr_, att_, gen_ or tok_...), Celery ID, sweep ID or destination name",
        metavar="ID",
        autocompletion=complete_destination,
    ),
]
OnlyTimeline = Annotated[bool, typer.Option("--timeline", help="Print only the history, also in JSON output")]
Payload = Annotated[bool, typer.Option("--payload", help="Print only a delivery's raw payload; the read is audited")]
Result = Annotated[bool, typer.Option("--result", help="Print only a job's result; the read is audited")]
Metadata = Annotated[bool, typer.Option("--metadata", help="Print only a job's metadata; the read is audited")]


@command("show", settings=("actor", "tenant"))
def show(
    session: CliSession,
    subject: Subject,
    only_timeline: OnlyTimeline = False,
    payload: Payload = False,
    result: Result = False,
    metadata: Metadata = False,
) -> None:
    """Show a delivery, event, batch, replay, destination or sweep, with its history.

    The ID of an attempt (att_) or a generation (gen_) shows its delivery, if that is among the newest 10,000. JSON
    output has the current state, or the history with --timeline. An event has only a history.

    Example: redrive show dlv_01j9x6m2q8r4t7v0w3y5z8b1cd
    """
    if only_timeline and (payload or result):
        raise InvalidInput("--timeline cannot be combined with --payload or --result", param="timeline")
    kind, subject = identify(cast("ManagementApis", session.backend()), subject, session.actor)
    if metadata:
        if kind != "dlv" or payload or result or only_timeline:
            raise InvalidInput("--metadata requires a delivery ID (dlv_...) and no other option", param="metadata")
        session.out.raw(json.dumps(session.operations.metadata(subject, actor=session.actor)))
    elif payload or result:
        if kind != "dlv":
            flag = "payload" if payload else "result"
            raise InvalidInput(f"--{flag} requires a delivery ID (dlv_...)", param=flag)
        if payload and result:
            raise InvalidInput("--payload and --result cannot be used together", param="result")
        (delivery.print_payload if payload else delivery.print_result)(session, subject)
    elif kind in _WITHOUT_TIMELINE:
        if only_timeline:
            hint = "for its changes, run: redrive ledger audit list --text ID"
            raise InvalidInput("this ID has no timeline", param="timeline", hint=hint)
        _WITHOUT_TIMELINE[kind](session, subject)
    elif only_timeline or kind == "evt":
        timeline(session, subject)
    elif kind == "dlv":
        delivery.show(session, subject)
    else:
        (plan.show if kind == "rdr" else destination.show)(session, subject)
        if session.out.is_table:
            session.out.line("")
            timeline(session, subject)


def _show_token(session: CliSession, token_id: str) -> None:
    view = session.backend().show(token_id, actor=session.actor)
    if session.out.is_table:
        token.print_tokens(session, [view])
    else:
        session.out.document(view.as_dict())


_WITHOUT_TIMELINE: Final[Mapping[str, Callable[[CliSession, str], None]]] = {
    "tok": _show_token,
    "flr": failures.show,
    "bch": show_batch,
    "sweep": sweep.show,
}

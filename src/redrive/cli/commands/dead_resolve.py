"""``dead discard`` and ``dead correct``: close dead letters without replaying them."""

from __future__ import annotations

import enum
from collections import Counter
from dataclasses import replace
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from redrive.cli.command import Reason, Yes, check_reason, command
from redrive.cli.commands import dead
from redrive.cli.commands.delivery import Id
from redrive.cli.commands.redrive_output import SELECTION, Ids, selection
from redrive.cli.output import plural
from redrive.cli.session import CliSession
from redrive.cli.values import read_event
from redrive.domain.payload import parse_json_bytes
from redrive.domain.text import tenants_text

if TYPE_CHECKING:
    from redrive.recovery.dead_letters import DiscardPreview
    from redrive.recovery.preview import Selection

_IDS_PER_QUERY: Final = 100
"""Keeps the URL of a remote query short."""


class Resolution(enum.StrEnum):
    """How a dead letter was resolved outside redrive."""

    APPLIED = "applied"


Settled = Annotated[
    Resolution | None,
    typer.Option("--resolved", help="Record that the receiver confirmed that the delivery took effect"),
]
Payload = Annotated[str, typer.Argument(help="The corrected payload: text, @FILE, or - for stdin", metavar="PAYLOAD")]


def _preview(
    session: CliSession, options: dict[str, Any], deliveries: list[str] | None
) -> tuple[Selection, DiscardPreview]:
    """Select the dead letters to discard. List them by destination and error."""
    chosen = selection(
        session,
        {**options, "doubts_settled": False, "generations": None},
        deliveries,
        what="discard",
        example="dead discard dlv_... --reason 'test data'",
    )
    seen = session.backend().dead_letters.preview(chosen, actor=session.actor)
    if session.out.is_table:
        names = session.operations.destination_names()
        for (destination, category), count in _counts(session, chosen).most_common():
            to = names.get(destination, destination) or "jobs"
            session.out.tell(f"{to}: {plural(count, 'dead letter')} ({category})")
        if seen.tenants:
            session.out.tell(tenants_text(seen.tenants))
    return chosen, seen


def _counts(session: CliSession, chosen: Selection) -> Counter[tuple[str, str]]:
    """Count the selected dead letters by destination and category."""
    ids = list(dict.fromkeys(chosen.deliveries or ()))
    parts = [replace(chosen.filter, deliveries=ids[n : n + _IDS_PER_QUERY]) for n in range(0, len(ids), _IDS_PER_QUERY)]
    counts: Counter[tuple[str, str]] = Counter()
    for part in parts or [chosen.filter]:
        for group in session.operations.dead_letter_counts(part):
            counts[group.destination, group.category] += group.count
    return counts


def approve_discard(
    session: CliSession, options: dict[str, Any], reason: Reason, deliveries: Ids = None, yes: Yes = False
) -> int | None:
    """Approve another user's discard of exactly these dead letters.

    A discard needs approval if it exceeds the approve_discard_over recovery rule.
    """
    check_reason(reason)
    chosen, seen = _preview(session, options, deliveries)
    session.out.confirm(f"approve discarding {plural(seen.count, 'dead letter')}?", yes=yes)
    seen = session.backend().dead_letters.approve_discard(chosen, reason=reason, actor=session.actor, seen=seen)
    if session.out.is_table:
        session.out.line(f"approved: another user can now discard {plural(seen.count, 'dead letter')}")
    else:
        session.out.document({"count": seen.count, "digest": seen.digest, "approver": seen.approver})
    return 0


def discard(
    session: CliSession,
    options: dict[str, Any],
    reason: Reason,
    deliveries: Ids = None,
    resolved: Settled = None,
    yes: Yes = False,
) -> int | None:
    """Close dead letters permanently, so that they cannot be replayed. Their history is kept.

    Example: redrive dead discard --destination staging --reason 'test data'
    """
    check_reason(reason)
    chosen, seen = _preview(session, options, deliveries)
    letters = session.backend().dead_letters
    closed, applied = 0, resolved is Resolution.APPLIED
    if seen.count:
        session.out.confirm(f"permanently discard {plural(seen.count, 'dead letter')}?", yes=yes)
        closed = letters.discard(chosen, reason=reason, actor=session.actor, applied=applied, seen=seen)
    session.out.tell(
        f"discarded {plural(closed, 'dead letter')}" + (" as already applied" if applied and closed else "")
    )
    return 0


def correct(
    session: CliSession,
    delivery: Id,
    payload: Payload,
    reason: Reason,
    doubts_settled: Annotated[
        bool,
        typer.Option(
            "--doubts-settled",
            "--allow-in-doubt",
            help="Proceed although the original delivery may have taken effect. Check with the receiver first",
            rich_help_panel="Duplicate risk",
        ),
    ] = False,
) -> int | None:
    """Resubmit a dead letter with a corrected payload.

    Creates a delivery with a new ID and closes the dead letter. A corrected event is sent only to the original
    delivery's destination.
    """
    check_reason(reason)
    app = session.backend()
    dead_one = session.operations.show(delivery)
    body: Any = read_event(payload, app.max_payload_bytes, dead_one.content_type)
    if dead_one.event_type is None:
        body = parse_json_bytes(body, unique_keys=True)
    made = app.dead_letters.correct(delivery, body, reason=reason, actor=session.actor, doubts_settled=doubts_settled)
    if session.out.is_table:
        session.out.line(f"corrected: the new delivery is {made}")
    else:
        session.out.document({"delivery": made, "corrects": delivery})
    return 0


group = dead.group
command(group, "discard", settings=("actor",), options=SELECTION)(discard)
command(group, "approve-discard", settings=("actor",), options=SELECTION)(approve_discard)
command(group, "correct", settings=("actor", "tenant"))(correct)

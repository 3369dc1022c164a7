"""``show --timeline``: show the history of a delivery, event, destination or replay."""

from typing import Final

from redrive.cli.commands import delivery
from redrive.cli.commands.replay_output import format_replay, print_approval_steps
from redrive.cli.explain import entry_line
from redrive.cli.session import CliSession

_MAX_SHOWN: Final = 5
"""Maximum number of an event's deliveries whose current state is explained."""


def timeline(session: CliSession, subject: str) -> None:
    """Show the history of a delivery, event, destination or replay.

    Entries are listed oldest first.
    """
    subject = subject.strip()
    if subject.startswith("dlv_"):
        delivery.timeline(session, subject)
        return
    entries = session.backend().history.timeline(subject)
    if not session.out.is_table:
        session.out.records(entry.as_dict() for entry in entries)
        return
    if not entries and subject.startswith("evt_"):
        session.out.line("the event has no deliveries: none of its recipients subscribed, or retention deleted them")
        return
    now = session.now()
    session.out.table(("WHEN (UTC)", "", "WHAT"), [entry_line(entry, now) for entry in entries])
    if subject.startswith("rdr_"):
        replay = session.backend().plans.show(subject)
        session.out.note(format_replay(replay, now))
        print_approval_steps(session, replay)
    elif subject.startswith("evt_"):
        destination_by_delivery = {
            str(entry.facts["delivery"]): str(entry.facts["destination"])
            for entry in entries
            if "delivery" in entry.facts
        }
        destination_names = session.operations.destination_names()
        for delivery_id, destination in list(destination_by_delivery.items())[:_MAX_SHOWN]:
            session.out.note(
                f"{destination_names.get(destination, destination)}: {session.backend().insight.why(delivery_id).text}"
            )
        if len(destination_by_delivery) > _MAX_SHOWN:
            session.out.note(
                f"and {len(destination_by_delivery) - _MAX_SHOWN:,} more; inspect each with: redrive why dlv_..."
            )
    else:
        # Other tenants may use the same name.
        name = (
            subject if session.selected_tenant is None else session.backend().destinations.get(subject).destination_id
        )
        session.out.note(f"to see whether its deliveries are blocked: redrive why {name}")

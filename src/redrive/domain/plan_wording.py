"""The words with which errors, the CLI and the console describe each kind of plan."""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple


class PlanWording(NamedTuple):
    """The words for one kind of plan. The defaults describe a replay of dead letters."""

    noun: str = "dead letter"
    verb: str = "replay"
    heading: str = "Dead letters to replay"
    category_header: str = "LAST REASON"
    time_label: str = "dead-lettered"
    id_text: str = "ID"
    missing_delivery: str = "a delivery since deleted by ledger retention"
    unsent_suffix: str = " and still dead-lettered"
    unsent_note: str = "Unsent deliveries remain dead letters until you replay them."


_MOVE: Final = PlanWording(heading="Messages to send", id_text="a new ID")
_MESSAGE_RESEND: Final = _MOVE._replace(noun="message", verb="resend", category_header="LAST RESULT", unsent_suffix="")
_EVENT_RESEND: Final = _MESSAGE_RESEND._replace(
    noun="event",
    heading="Events to send",
    category_header="EVENT TYPE",
    time_label="accepted",
    missing_delivery="an event",
    unsent_note="The CSV file lists the events that were not sent.",
)


def plan_wording(selection: Mapping[str, Any]) -> PlanWording:
    """Return the words for a plan, given its stored selection."""
    if "resend" in selection:
        return _EVENT_RESEND._replace(verb="backfill") if selection["backfill"] else _EVENT_RESEND
    if "copies" in selection:
        return _MOVE if "to" in selection else _MESSAGE_RESEND
    return PlanWording()


def resend_wording(preview: Mapping[str, Any]) -> PlanWording:
    """Return the words for a resend, given its preview in stored form."""
    return _MESSAGE_RESEND if preview.get("copies_messages") else _EVENT_RESEND

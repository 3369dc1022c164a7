"""Confirmations of the actions that send or dismiss events, built from the operations' results.

A result reaches the next page in the redirect's URL as codes and numbers, so the URL never supplies any text.
"""

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from markupsafe import Markup

from redrive.domain.text import plural
from redrive.endpoints.records import EndpointWait, SendObstacle
from redrive.portal.formatting import time_element

ACTIONS: Final = ("resumed", "recovered", "resent", "example", "dismissed")
_ENTRY: Final = re.compile(r"([a-z_]+)\.([0-9]{1,17})")
_NOTHING_TO_SEND: Final = {
    "resumed": "The endpoint was resumed. It has no missed or waiting events.",
    "recovered": "There are no missed events in that period.",
}
_LEFT_OUT: Final[Mapping[str, str]] = {
    SendObstacle.HELD: "Our staff have put {events} on hold. Contact support to have {them} released.",
    SendObstacle.STAFF_SENDING: "Our staff are already resending {events}.",
    SendObstacle.BLOCKED: "{events} must wait for an earlier one that has failed or is on hold.",
    SendObstacle.QUEUED: "{events} {are} already in the queue.",
    SendObstacle.CORRECTED: "Our staff have replaced {events} with a correction.",
    SendObstacle.CLOSED: "{events} {are} too old, erased or closed by our staff. Contact support if you need the data.",
    SendObstacle.UNSUBSCRIBED: "The endpoint no longer listens to the type of {events}. Edit it to receive {them}.",
    "superseded": "This leaves out {events}, because your server already has newer data. Resend by period sends {them} "
    "anyway.",
}
_HARMLESS: Final = ("sent", "more", SendObstacle.QUEUED, SendObstacle.STAFF_SENDING)


class Confirmation(NamedTuple):
    """The message at the top of a page after an action."""

    text: str
    is_complete: bool = True
    """False if the action has left events unsent."""


def encode(counts: Mapping[str, int], wait: EndpointWait | None = None) -> str:
    """Return the value of the ``report`` parameter. ``counts`` has the number ``sent``, and the others by reason."""
    entries = {name: int(count) for name, count in counts.items() if count}
    if wait is not None:
        entries[wait.code] = wait.until_at or 0
    return "-".join(f"{name}.{number}" for name, number in entries.items())


def describe(action: str, report: str) -> Confirmation:
    """Return the confirmation of one of :data:`ACTIONS`."""
    numbers = {name: int(number) for name, number in _ENTRY.findall(report)}
    if action == "dismissed":
        dismissed = plural(numbers.get("dismissed", 0), "failed event")
        return Confirmation(f"Dismissed {dismissed}. You can still use Resend, or Resend by period.")
    if not numbers:
        return Confirmation(_NOTHING_TO_SEND.get(action, ""))
    wait, sent = _describe_wait(numbers), numbers.get("sent", 0)
    sentences = [f"{'Queued' if wait else 'Sending'} {plural(sent, 'event')}." if sent else "No events were sent."]
    for reason, template in _LEFT_OUT.items():
        if count := numbers.get(reason):
            them, are = ("it", "is") if count == 1 else ("them", "are")
            sentences.append(template.format(events=plural(count, "event"), them=them, are=are))
    if wait:
        sentences.append(wait)
    if "more" in numbers:
        sentences.append("More remain. Repeat this to send them too.")
    return Confirmation(Markup(" ").join(sentences), all(name in _HARMLESS for name in numbers))


def _describe_wait(numbers: Mapping[str, int]) -> str | None:
    if "throttled" in numbers:
        text = Markup("Nothing is sent before {}, because your server asked us to wait (Retry-After).")
        return text.format(time_element(numbers["throttled"]))
    if "paused" in numbers:
        return "Nothing is sent until our staff end a pause on our side. Contact support if it lasts."
    return None

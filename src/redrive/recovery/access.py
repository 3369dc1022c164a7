"""Permission checks for viewing, starting and resuming a replay."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from redrive.domain.actor import Actor
from redrive.errors import Conflict, Forbidden
from redrive.ledger.tables import redrives
from redrive.ledger.tables.redrives import RedriveView
from redrive.recovery.preview import LISTED
from redrive.worker.context import HANDLER


def sees_redrive(actor: str, view: RedriveView) -> bool:
    """Return whether the actor may access every tenant and event type in a replay."""
    if not isinstance(actor, Actor) or actor.sees_all:
        return True
    whose, types = view.shown.get("tenants", ()), view.shown.get("event_types", [""])
    if not whose:  # the plan does not record its tenants
        return False
    return (actor.tenants is None or (len(whose) < LISTED and actor.tenants.issuperset(whose))) and (
        actor.event_types is None or (len(types) < LISTED and all(actor.may_publish(one or None) for one in types))
    )


def includes_own(actor: str, view: RedriveView) -> bool:
    """Return whether a replay may include deliveries that the actor can access, even if it includes others too."""
    if not isinstance(actor, Actor):
        return True
    whose, types = view.shown.get("tenants", ()), view.shown.get("event_types", [""])
    return (len(whose) >= LISTED or any(map(actor.may_touch, whose))) and (
        len(types) >= LISTED or any(actor.may_publish(one or None) for one in types)
    )


def visible(actor: str, view: RedriveView) -> RedriveView:
    """Return the replay, or raise :class:`NotFound` if the actor may not access it."""
    if not sees_redrive(actor, view):
        raise redrives.missing(view.id)
    return view


def check_person() -> None:
    """Raise :class:`Forbidden` inside a job handler. Jobs may plan a replay, but only a person may start one."""
    if handler := HANDLER.get():
        raise Forbidden(
            f"handler {handler} cannot start or resume a replay; only a person can",
            param="actor",
            hint="create the plan in the handler, then have an operator run: redrive release start ID",
        )


def check_mended(returning: int, unmended: Callable[[], Sequence[str]]) -> None:
    """Raise :class:`Conflict` if deliveries failed in an earlier replay and there is no evidence of a fix.

    This stops a script from replaying the same failures repeatedly. ``returning`` is the number of such deliveries. If
    there are any, ``unmended`` is called to list the unchanged destinations.
    """
    if returning and (same := unmended()):
        raise Conflict(
            f"{returning:,} of these deliveries failed again in an earlier replay, and there is no evidence that "
            f"{', '.join(same)} has changed since",
            param="attended",
            hint="confirm the replay at a terminal or in the console, or verify the fix first with: "
            "redrive destination test NAME",
        )

"""Who may see a redrive, and who may begin or resume its release."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from redrive.domain.actor import Actor
from redrive.errors import Conflict, Forbidden
from redrive.ledger.tables import redrives
from redrive.ledger.tables.redrives import RedriveView
from redrive.recovery.preview import LISTED
from redrive.worker.context import HANDLER


def sees_redrive(actor: str, view: RedriveView) -> bool:
    """Whether all the work of a redrive is an actor's to see."""
    if not isinstance(actor, Actor) or actor.sees_all:
        return True
    whose, types = view.shown.get("tenants", ()), view.shown.get("event_types", [""])
    if not whose:  # nothing says whose it is
        return False
    return (actor.tenants is None or (len(whose) < LISTED and actor.tenants.issuperset(whose))) and (
        actor.event_types is None or (len(types) < LISTED and all(actor.may_publish(one or None) for one in types))
    )


def visible(actor: str, view: RedriveView) -> RedriveView:
    """The redrive, for an actor who may see it; for another it is not there."""
    if not sees_redrive(actor, view):
        raise redrives.missing(view.id)
    return view


def check_person() -> None:
    """Raises :class:`Forbidden` in a job's code: a schedule may plan a redrive, but only a person releases it."""
    if handler := HANDLER.get():
        raise Forbidden(
            f"handler {handler} cannot release a redrive: that is for a person to decide",
            param="actor",
            hint="let it plan one, and tell somebody: redrive release start brings it back",
        )


def check_mended(returning: int, unmended: Callable[[], Sequence[str]]) -> None:
    """Raises :class:`Conflict` for work that was brought back before and failed again, if nothing has changed since: a
    script would send it again and again.

    ``returning`` is how much such work there is. If there is any, ``unmended`` finds the destinations without a change.
    """
    if returning and (same := unmended()):
        raise Conflict(
            f"{returning:,} of these were brought back before and failed again, and nothing shows that "
            f"{', '.join(same)} has changed since",
            param="attended",
            hint="that is for a person to decide, at a terminal or in the console; or show a change first: "
            "redrive destination test",
        )

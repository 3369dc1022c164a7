"""The results of ``pause`` and ``resume``, and the list of active pauses."""

from collections.abc import Sequence
from dataclasses import dataclass, fields
from typing import Any, Literal

from redrive.health.outlook import BacklogOutlook
from redrive.ledger.limits.pauses import ActivePauses
from redrive.ledger.records import Count, DeliveryView, PauseView
from redrive.ledger.tables.replay_plans import ReplayView
from redrive.operations.limits.scopes import LimitScope


@dataclass(frozen=True, slots=True)
class NewPause(PauseView):
    """A pause that has just begun."""

    warnings: tuple[str, ...] = ()
    """The ways in which the paused scope may differ from the one that the caller meant."""


@dataclass(frozen=True, slots=True)
class ActivePause(PauseView):
    """A pause that is in force."""

    members: tuple[str, ...] = ()
    """The destination IDs of a paused credential scope, or the handlers with waiting jobs in a paused Django queue."""


@dataclass(frozen=True, slots=True)
class ResumePreview:
    """The change that ``resume`` would make to a scope."""

    ends: Literal["pause", "disabled", "block"]
    """The state that would end. Except for a pause, ending it requires ``force``."""
    scope: LimitScope
    change: str
    """A description of the change, such as ``end the pause``."""
    in_doubt: Count | None = None
    """For a pause, the number of waiting deliveries that may already have taken effect, if it is known."""
    warnings: tuple[str, ...] = ()
    """The ways in which the scope may differ from the one that the caller meant."""


@dataclass(frozen=True, slots=True)
class ResumeReport:
    """The change that ``resume`` made."""

    ended: Literal["pause", "hold", "halt", "disabled", "block"]
    """The state that ended: a scope's pause, a delivery's hold, a replay's halt, a destination's disabled state, or a
    429 block or open circuit breaker."""
    pause: PauseView | None = None
    """The pause that ended."""
    in_doubt: Count | None = None
    """After a pause, the number of waiting deliveries that may already have taken effect, if it is known."""
    still_disabled: bool = False
    """Whether the deliveries still cannot start, because their destination is disabled."""
    scope: LimitScope | None = None
    """The scope that was resumed, enabled or unblocked."""
    delivery: DeliveryView | None = None
    """The delivery whose hold ended."""
    replay: ReplayView | None = None
    """The replay whose halt ended."""
    released: int = 0
    """The number of held deliveries that enabling the destination released."""
    warnings: tuple[str, ...] = ()
    """The ways in which the scope may differ from the one that the caller meant."""
    outlook: BacklogOutlook | None = None
    """How many of the waiting deliveries can start, and why the others cannot. None for a replay."""


def pause_fields(pause: PauseView) -> dict[str, Any]:
    """Return the fields of a pause, from which to build one of its subclasses."""
    return {field.name: getattr(pause, field.name) for field in fields(PauseView)}


def to_pause_list(active: ActivePauses) -> list[ActivePause]:
    """Return the pauses as records from which :func:`index_pauses` can find those of a delivery."""
    members: dict[tuple[str, str], list[str]] = {}
    for destination, credential in active.credentials.items():
        members.setdefault(("credential", credential), []).append(destination)
    for handler, queue in active.django_queues.items():
        members.setdefault(("handler", queue), []).append(handler)
    return [
        ActivePause(**pause_fields(pause), members=tuple(sorted(members.get((pause.kind, pause.name), ()))))
        for pause in active.pauses
    ]


def index_pauses(pauses: Sequence[ActivePause]) -> ActivePauses:
    """Reverse :func:`to_pause_list`."""

    def scopes_by_member(kind: str) -> dict[str, str]:
        return {member: pause.name for pause in pauses if pause.kind == kind for member in pause.members}

    return ActivePauses(tuple(pauses), scopes_by_member("credential"), scopes_by_member("handler"))

"""What a search asks for. Kept apart from how it is asked, which takes SQLAlchemy: half of a command's start."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, fields
from typing import Final

from redrive.domain.delivery import DeadLetterState, Disposition, Hold
from redrive.errors import InvalidInput


class Explicit(str):
    """An empty string that was chosen deliberately, unlike the value of an unset variable."""

    __slots__ = ()


NO_DESTINATION: Final[str] = Explicit()
"""Selects jobs without a destination, which the ledger stores as an empty string."""
NOWHERE: Final = "-"
"""The spelling of :data:`NO_DESTINATION` in selections, options and requests."""


def refuse_empty(filters: Mapping[str, object]) -> None:
    """Raise :class:`InvalidInput` if a filter of a state-changing action is blank, or lists a blank value."""
    for name, given in filters.items():
        for value in given if isinstance(given, (list, tuple)) else (given,):
            if isinstance(value, str) and not isinstance(value, Explicit) and not value.strip():
                hint = "check for an unset variable"
                if name == "destination":
                    hint += f"; to select dead jobs without a destination, use {NOWHERE!r}"
                raise InvalidInput(f"{name} must not be empty", param=name, hint=hint)


@dataclass(frozen=True, slots=True)
class DeliveryFilter:
    """Which deliveries. None means any; times are microseconds UTC, ``until`` exclusive."""

    tenant: str | None = None
    scope: str | None = None
    destination: str | None = None
    handler: str | None = None
    dispositions: Sequence[Disposition] | None = None
    held: bool | None = None
    """Waiting and not offered to workers."""
    hold: Hold | None = None
    event_type: str | None = None
    event_key: str | None = None
    """The producer's own event ID. With ``tenant`` it is found by its identity."""
    key: str | None = None
    """The delivery's key. With ``handler`` and ``tenant`` it is found by its identity."""
    category: str | None = None
    """The last category."""
    since: int | None = None
    until: int | None = None
    """By when the delivery was first queued."""
    ambiguous: bool | None = None
    """Whether an attempt may have taken effect unconfirmed."""
    event_types: Sequence[str] | None = None
    """Of events that one of these filters wants, as ``order.**``."""
    redrive: str | None = None
    """Brought back by this redrive (``rdr_...``)."""
    due_at: int | None = None
    """Waiting, offered to workers, and due by then."""


@dataclass(frozen=True, slots=True)
class DeadFilter:
    """Which dead letters. None means any; times are microseconds UTC, ``until`` exclusive."""

    tenant: str | None = None
    scope: str | None = None
    destination: str | None = None
    handler: str | None = None
    cause: str | None = None
    category: str | None = None
    state: DeadLetterState | None = DeadLetterState.OPEN
    event_type: str | None = None
    since: int | None = None
    until: int | None = None
    """By when the generation died."""
    ambiguous: bool | None = None
    status: int | None = None
    """What the last attempt was answered with."""
    generation: int | None = None
    deliveries: Sequence[str] | None = None
    """Of these alone, by their IDs (``dlv_...``)."""
    event_types: Sequence[str] | None = None
    """Of events that one of these filters wants, as ``order.**``."""
    redrive: str | None = None
    """Died again after this redrive (``rdr_...``) had brought it back."""


CHOOSING: Final = tuple(
    each.name for each in fields(DeadFilter) if each.name not in ("state", "deliveries", "event_types")
)
"""What dead letters that are to be dealt with are chosen by: options and parameters of requests are called the same."""


@dataclass(frozen=True, slots=True)
class AuditFilter:
    """Which audit entries. None means any; times are microseconds UTC, ``until`` exclusive."""

    actor: str | None = None
    action: str | None = None
    """As ``gate.paused``; or ``gate`` for everything that begins with it."""
    target: str | None = None
    """As it is stored, or by its name: ``acme`` is the destination, the tenant, the handler, ... of that name."""
    text: str | None = None
    """In the actor, the target (a destination's name, too) or the reason. Upper and lower case are one."""
    source: str | None = None
    since: int | None = None
    until: int | None = None

"""Search filters. They are separate from the queries because importing SQLAlchemy doubles CLI startup time."""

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
    """Filters for a delivery search. None matches any value. Timestamps are in microseconds UTC."""

    tenant: str | None = None
    scope: str | None = None
    destination: str | None = None
    handler: str | None = None
    dispositions: Sequence[Disposition] | None = None
    held: bool | None = None
    """Whether the delivery is held, so that workers cannot claim it."""
    hold: Hold | None = None
    event_type: str | None = None
    event_key: str | None = None
    """The event's idempotency key. Also set ``tenant`` for an indexed lookup."""
    key: str | None = None
    """The delivery's idempotency key. Also set ``handler`` and ``tenant`` for an indexed lookup."""
    category: str | None = None
    """Category of the delivery's latest outcome."""
    since: int | None = None
    until: int | None = None
    """Exclusive upper bound on the enqueue time. ``since`` is the inclusive lower bound."""
    ambiguous: bool | None = None
    """Whether an attempt may have taken effect without being confirmed."""
    event_types: Sequence[str] | None = None
    """Event type patterns such as ``order.**``. At least one must match."""
    redrive: str | None = None
    """ID of a replay (``rdr_...``) that requeued the delivery."""
    due_at: int | None = None
    """Match only waiting deliveries that are not held and are due by this time."""


@dataclass(frozen=True, slots=True)
class DeadFilter:
    """Filters for a dead letter search. None matches any value. Timestamps are in microseconds UTC."""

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
    """Exclusive upper bound on the time of dead-lettering. ``since`` is the inclusive lower bound."""
    ambiguous: bool | None = None
    status: int | None = None
    """HTTP status of the last attempt."""
    generation: int | None = None
    deliveries: Sequence[str] | None = None
    """Match only the dead letters of these delivery IDs (``dlv_...``)."""
    event_types: Sequence[str] | None = None
    """Event type patterns such as ``order.**``. At least one must match."""
    redrive: str | None = None
    """ID of a replay (``rdr_...``) in which the delivery failed again."""


CHOOSING: Final = tuple(
    each.name for each in fields(DeadFilter) if each.name not in ("state", "deliveries", "event_types")
)
"""Filter fields that select dead letters for an action. CLI options and API parameters use the same names."""


@dataclass(frozen=True, slots=True)
class AuditFilter:
    """Filters for an audit log search. None matches any value. Times are microseconds UTC; ``until`` is exclusive."""

    actor: str | None = None
    action: str | None = None
    """An action such as ``gate.paused``, or a prefix such as ``gate``."""
    target: str | None = None
    """A stored target, or a name: ``acme`` matches any destination, tenant, handler or credential scope called acme."""
    text: str | None = None
    """Case-insensitive text to find in the actor, target, destination name or reason."""
    source: str | None = None
    since: int | None = None
    until: int | None = None

"""The filters that the verbs take as keyword arguments."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import TypedDict

from redrive.domain.ordering import OrderKey


class FilterOptions(TypedDict, total=False):
    """The filters of the CLI, as keyword arguments. A delivery must match all of them, and None matches any value.

    A time is a timezone-aware datetime, ISO 8601 text, or an age such as ``"2h"`` or a timedelta. ``since`` and
    ``until`` refer to the time of dead-lettering for a dead letter, and otherwise to the time of acceptance.
    """

    scope: str | None
    event_type: str | None
    event_id: str | None
    key: str | None
    lock: OrderKey | None
    sequence: OrderKey | None
    category: str | None
    error: str | None
    location: str | None
    status: int | None
    cause: str | None
    ambiguous: bool | None
    response_lost: bool | None
    generation: int | None
    redrive: str | None
    since: datetime | timedelta | str | None
    until: datetime | timedelta | str | None
    accepted_since: datetime | timedelta | str | None
    accepted_until: datetime | timedelta | str | None
    dead_since: datetime | timedelta | str | None
    dead_until: datetime | timedelta | str | None


class CancelFilterOptions(FilterOptions, total=False):
    """The filters of :class:`FilterOptions`, and two that apply only to unfinished deliveries."""

    state: str | Sequence[str] | None
    """``waiting`` or ``leased``."""
    held: bool | None
    """Whether an operator or a disabled destination holds the delivery."""

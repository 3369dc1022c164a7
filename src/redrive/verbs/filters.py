"""The filters that the verbs take as keyword arguments."""

from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import TypedDict

from redrive.domain.ordering import OrderKey


class FilterOptions(TypedDict, total=False):
    """The filters of the CLI, as keyword arguments. A delivery must match all of them. None is refused.

    A time is a timezone-aware datetime, ISO 8601 text, or an age such as ``"2h"`` or a timedelta. ``since`` and
    ``until`` refer to the time of dead-lettering for a dead letter, and otherwise to the time of acceptance.
    """

    scope: str
    event_type: str
    event_id: str
    key: str
    lock: OrderKey
    sequence: OrderKey
    category: str
    error: str
    location: str
    status: int
    cause: str
    ambiguous: bool
    response_lost: bool
    generation: int
    redrive: str
    since: datetime | timedelta | str
    until: datetime | timedelta | str
    accepted_since: datetime | timedelta | str
    accepted_until: datetime | timedelta | str
    dead_since: datetime | timedelta | str
    dead_until: datetime | timedelta | str


class CancelFilterOptions(FilterOptions, total=False):
    """The filters of :class:`FilterOptions`, and two that apply only to unfinished deliveries."""

    state: str | Sequence[str]
    """``waiting`` or ``leased``."""
    held: bool
    """Whether an operator or a disabled destination holds the delivery."""

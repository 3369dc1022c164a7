"""The filters that operations take as keyword arguments."""

from collections.abc import Callable, Sequence
from datetime import datetime, timedelta
from typing import Any, Final, Protocol, TypedDict, runtime_checkable

from redrive.domain.delivery import DeadLetterCause, Disposition
from redrive.domain.ordering import OrderKey
from redrive.domain.outcome import Category


@runtime_checkable
class NamedTask(Protocol):
    """The object that ``@app.task`` returns."""

    name: str
    function: Callable[..., Any]


class FilterOptions(TypedDict, total=False):
    """The filters of the CLI, as keyword arguments. A delivery must match all of them. None is refused.

    A time is a timezone-aware datetime, ISO 8601 text, or an age such as ``"2h"`` or a timedelta. ``since`` and
    ``until`` refer to the time of dead-lettering for a dead letter, and otherwise to the time of acceptance.
    """

    tenant: str | int
    scope: str
    destination: str
    handler: str | NamedTask
    event_type: str
    event_id: str
    key: str
    lock: OrderKey
    sequence: OrderKey
    category: Category | str
    error: str
    location: str
    status: int
    cause: DeadLetterCause | str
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


class DeliveryFilterOptions(FilterOptions, total=False):
    """The filters of :class:`FilterOptions`, and two that do not apply to dead letters.

    Attributes:
        state: Filter by one or more states.
        held: Filter by whether an operator or a disabled destination holds the delivery.
    """

    state: Sequence[Disposition | str] | str
    held: bool


class UnfinishedOptions(DeliveryFilterOptions, total=False):
    """The options that select unfinished deliveries for an action.

    Attributes:
        due: Narrow the filters to the deliveries whose next attempt is already due.
    """

    due: bool


FILTER_NAMES: Final = tuple(DeliveryFilterOptions.__annotations__)
SELECTORS: Final = ("deliveries", "due", *FILTER_NAMES)
"""The arguments that narrow an operation on deliveries."""


class ScopeOptions(TypedDict, total=False):
    """The names that select the scope of a pause or limit. None is refused.

    Attributes:
        everything: Apply to all deliveries.
        handler: Apply to this handler or task.
        destination: Apply to this destination, by name or ID.
        tenant: Apply to this tenant. With ``destination`` or an ID, the tenant that must own it.
        credential: Apply to all destinations with this credential scope.
        as_is: Accept a name that has not been used yet. With ``destination``, select a job destination instead of a
            webhook destination.
    """

    everything: bool
    handler: str | NamedTask
    destination: str
    tenant: str | int
    credential: str
    as_is: bool

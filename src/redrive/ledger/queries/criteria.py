"""Search filters, and the parameters that expose them in the CLI, the API, the client and the console.

They are separate from the queries because importing SQLAlchemy doubles CLI startup time.
"""

import shlex
from collections.abc import Sequence
from dataclasses import dataclass, fields
from datetime import datetime
from enum import Enum
from typing import Any, Final, Self

from redrive.domain.delivery import DeadLetterCause, DeadLetterState, Disposition, HoldReason
from redrive.domain.ordering import OrderKey, key_name
from redrive.domain.outcome import Category
from redrive.domain.selectors import OMITTED, ExplicitEmpty, refuse_missing
from redrive.domain.units import refuse_unix_seconds
from redrive.domain.values import tenant_name
from redrive.errors import InvalidInput
from redrive.ledger.times import format_iso

NO_DESTINATION: Final[str] = ExplicitEmpty()
"""Selects jobs without a destination, which the ledger stores as an empty string."""
NO_DESTINATION_LABEL: Final = "-"
"""The spelling of :data:`NO_DESTINATION` in selections, options and requests."""


def to_filter_value(value: Any) -> Any:
    """Return a parsed parameter as filters store it, with an enumeration member replaced by its value."""
    return value.value if isinstance(value, Enum) else value


@dataclass(frozen=True, kw_only=True)
class _KeywordFilters:
    """Keyword-only fields of both filter classes. Add new filters here, so that positional arguments do not move."""

    accepted_since: int | None = OMITTED
    accepted_until: int | None = OMITTED
    """Exclusive upper bound on the enqueue time. ``accepted_since`` is the inclusive lower bound."""
    dead_since: int | None = OMITTED
    dead_until: int | None = OMITTED
    """Exclusive upper bound on the time of dead-lettering. ``dead_since`` is the inclusive lower bound."""
    error: str | None = OMITTED
    """Exception class of the last attempt, such as ``KeyError``, or ``-`` for none."""
    location: str | None = OMITTED
    """The last exception's location: ``FILE`` or ``FILE:LINE``, optionally with ``in FUNCTION``, or ``-`` for none."""
    response_lost: bool | None = OMITTED
    """Whether the outcome is unknown because an attempt's result was lost, as opposed to a reported failure."""
    lock: OrderKey | None = OMITTED
    """The lock that the job was enqueued with. Without ``tenant``, it matches that name in every tenant."""
    sequence: OrderKey | None = OMITTED
    """The delivery's sequence. Without ``tenant`` and ``destination``, it matches every sequence of that name."""

    def __post_init__(self) -> None:
        # Queries read an omitted field as None. Only an action needs to know the difference.
        omitted = {field.name for field in fields(self) if getattr(self, field.name) is OMITTED}
        vars(self).update(dict.fromkeys(omitted), _omitted=omitted)
        object.__setattr__(self, "tenant", tenant_name(getattr(self, "tenant")))  # noqa: B009 - a subclass's field
        if isinstance(event_type := getattr(self, "event_type", None), str) and "*" in event_type:
            raise InvalidInput(
                "this filter takes one event type, not a pattern",
                param="event_type",
                hint="name a type such as order.paid, or omit the filter to select every type",
            )
        for name, key in (("lock", self.lock), ("sequence", self.sequence)):
            if not isinstance(key, str | None):
                object.__setattr__(self, name, key_name(key, name))
        refuse_unix_seconds(self, "since", "until", "accepted_since", "accepted_until", "dead_since", "dead_until")

    def replace(self, **changes: Any) -> Self:
        """Return a copy with these fields changed. Unlike ``dataclasses.replace``, it leaves omitted fields omitted."""
        return type(self)(**self._given_values() | changes)

    def refuse_missing_values(self) -> None:
        """Raise :class:`InvalidInput` if a field was set to None or is blank, which would widen an action."""
        values = self._given_values()
        if missing := [name for name, value in values.items() if value is None]:
            raise InvalidInput(
                f"{', '.join(missing)} must not be None or null",
                param=missing[0],
                hint="check for a missing value, and omit a field only if it should not limit the action at all; "
                "copy a filter with its replace() method, because dataclasses.replace() sets omitted fields to None",
            )
        refuse_missing(values)

    def _given_values(self) -> dict[str, Any]:
        omitted = vars(self)["_omitted"]
        return {field.name: getattr(self, field.name) for field in fields(self) if field.name not in omitted}


@dataclass(frozen=True)
class DeliveryFilter(_KeywordFilters):
    """Filters for deliveries. Timestamps are in microseconds UTC.

    An omitted field matches any value. So does None in a search, but an action refuses it.
    """

    tenant: str | None = OMITTED
    scope: str | None = OMITTED
    destination: str | None = OMITTED
    handler: str | None = OMITTED
    dispositions: Sequence[Disposition] | None = OMITTED
    held: bool | None = OMITTED
    """Whether the delivery is held, so that workers cannot claim it."""
    hold: HoldReason | None = OMITTED
    event_type: str | None = OMITTED
    event_key: str | None = OMITTED
    """The event's idempotency key or ``evt_`` ID. With a key, also set ``tenant`` for an indexed lookup."""
    key: str | None = OMITTED
    """The delivery's idempotency key. Also set ``handler`` and ``tenant`` for an indexed lookup."""
    category: str | None = OMITTED
    """Category of the delivery's latest outcome."""
    since: int | None = OMITTED
    until: int | None = OMITTED
    """Exclusive upper bound on the enqueue time. ``since`` is the inclusive lower bound."""
    ambiguous: bool | None = OMITTED
    """Whether an attempt may have taken effect without being confirmed."""
    event_types: Sequence[str] | None = OMITTED
    """Event type patterns such as ``order.**``. At least one must match."""
    redrive: str | None = OMITTED
    """ID of a replay (``rdr_...``) that requeued the delivery."""
    due_at: int | None = OMITTED
    """Match only waiting deliveries that are not held and are due by this time."""
    cause: str | None = OMITTED
    """Match only dead deliveries whose retries stopped for this reason."""
    status: int | None = OMITTED
    """HTTP status of the last attempt."""
    generation: int | None = OMITTED
    active_since: int | None = OMITTED
    """Match only deliveries that were accepted, or completed an attempt, at or after this time."""


@dataclass(frozen=True)
class DeadLetterFilter(_KeywordFilters):
    """Filters for dead letters. Timestamps are in microseconds UTC.

    An omitted field matches any value. So does None in a search, but an action refuses it.
    """

    tenant: str | None = OMITTED
    scope: str | None = OMITTED
    destination: str | None = OMITTED
    handler: str | None = OMITTED
    cause: str | None = OMITTED
    category: str | None = OMITTED
    state: DeadLetterState | None = DeadLetterState.OPEN
    event_type: str | None = OMITTED
    since: int | None = OMITTED
    until: int | None = OMITTED
    """Exclusive upper bound on the time of dead-lettering. ``since`` is the inclusive lower bound."""
    ambiguous: bool | None = OMITTED
    status: int | None = OMITTED
    """HTTP status of the last attempt."""
    generation: int | None = OMITTED
    deliveries: Sequence[str] | None = OMITTED
    """Match only the dead letters of these delivery IDs (``dlv_...``)."""
    event_types: Sequence[str] | None = OMITTED
    """Event type patterns such as ``order.**``. At least one must match."""
    redrive: str | None = OMITTED
    """ID of a replay (``rdr_...``) in which the delivery failed again."""
    event_key: str | None = OMITTED
    """The event's idempotency key or ``evt_`` ID."""
    key: str | None = OMITTED
    """The delivery's idempotency key."""


@dataclass(frozen=True, slots=True)
class Parameter:
    """The public form of a field that :class:`DeliveryFilter` and :class:`DeadLetterFilter` share."""

    name: str
    """Name in the API and, with hyphens, in the CLI."""
    label: str
    """Form label in the console."""
    help: str
    """Description. ``{time}`` stands for the event that ``since`` and ``until`` refer to."""
    kind: type[Any] = str
    """``str``, ``bool``, ``int``, ``datetime`` or a string enumeration."""
    maximum: int = 1000
    """Largest value of an ``int``."""

    @property
    def field(self) -> str:
        """Name of the filter field."""
        return "event_key" if self.name == "event_id" else self.name

    @property
    def flag(self) -> str:
        """Name of the CLI option."""
        return f"--{self.name.replace('_', '-')}"

    def describe(self, of: type[DeliveryFilter | DeadLetterFilter] | None = None) -> str:
        """Return the help text for a search of deliveries, of dead letters, or by default of both."""
        events = {
            DeliveryFilter: "accepted",
            DeadLetterFilter: "dead-lettered",
            None: "dead-lettered, or else accepted,",
        }
        text = self.help.format(time=events[of])
        return f"{text}: a timestamp, or an age such as 2h" if self.kind is datetime else text

    def encode(self, value: Any) -> Any:
        """Convert a field's value to its form in a request."""
        if self.name == "destination" and value == NO_DESTINATION:
            return NO_DESTINATION_LABEL
        return format_iso(value) if self.kind is datetime else value

    def option(self, value: object) -> str:
        """Format an encoded value as a CLI option, quoted for the shell."""
        if self.kind is bool:
            return self.flag if value else f"--not-{self.flag[2:]}"
        return f"{self.flag} {shlex.quote(str(value))}"


PARAMETERS: Final = (
    Parameter("tenant", "Tenant", "Filter by tenant"),
    Parameter("scope", "Scope", "Filter by scope: a label within the tenant, or an imported message's task name"),
    Parameter("destination", "Destination", "Filter by destination name or ID; - selects jobs without one"),
    Parameter("handler", "Handler", "Filter by handler"),
    Parameter("event_type", "Event type", "Filter by event type"),
    Parameter("event_id", "Event ID", "Filter by event ID: the one that the publisher supplied, or evt_..."),
    Parameter("key", "Idempotency key", "Filter by idempotency key"),
    Parameter("lock", "Lock", "Filter by lock key"),
    Parameter("sequence", "Sequence", "Filter by sequence key"),
    Parameter("category", "Last error", "Filter by the last outcome category, such as handler_error", Category),
    Parameter("error", "Exception class", "Filter by the last exception class, such as KeyError; - selects none"),
    Parameter(
        "location", "Location", "Filter by the last exception's FILE, FILE:LINE or 'FILE in FUNCTION'; - selects none"
    ),
    Parameter("status", "HTTP status", "Filter by the last HTTP status, such as 404", int, maximum=999),
    Parameter(
        "cause", "Cause", f"Filter by the reason for dead-lettering: {', '.join(DeadLetterCause)}", DeadLetterCause
    ),
    Parameter("ambiguous", "Outcome", "Filter by whether an attempt may have taken effect without confirmation", bool),
    Parameter(
        "response_lost", "Response lost", "Filter by whether an attempt's result was lost, as in a timeout", bool
    ),
    Parameter("generation", "Earlier replays", "Filter by the number of earlier replays", int),
    Parameter("redrive", "Replay ID", "Only deliveries sent by this replay (rdr_...)"),
    Parameter("since", "Since", "Only deliveries {time} at or after this time", datetime),
    Parameter("until", "Until", "Only deliveries {time} before this time", datetime),
    Parameter("accepted_since", "Accepted since", "Only deliveries accepted at or after this time", datetime),
    Parameter("accepted_until", "Accepted before", "Only deliveries accepted before this time", datetime),
    Parameter("dead_since", "Dead-lettered since", "Only deliveries dead-lettered at or after this time", datetime),
    Parameter("dead_until", "Dead-lettered before", "Only deliveries dead-lettered before this time", datetime),
)
"""Each row becomes a CLI option, an API and client parameter, and a console field."""
SELECTION_FIELDS: Final = tuple(parameter.field for parameter in PARAMETERS)
"""Filter fields that select dead letters for an action."""


@dataclass(frozen=True, slots=True)
class AuditFilter:
    """Filters for an audit log search. None matches any value. Times are microseconds UTC.

    Attributes:
        actor: Filter by the user who made the change. ``ann`` also matches ``ann@example.com``.
        action: Filter by action, such as ``gate.paused``, or by a prefix such as ``gate``.
        target: Filter by the ID or name of the affected destination, tenant, handler, credential scope or delivery.
        text: Search the actor, target, destination name and reason for this text, ignoring case.
        source: Filter by interface: ``cli``, ``api``, ``console`` or ``library``.
        since: Only entries made at or after this time. As text, a timestamp or an age such as ``2h``.
        until: Only entries made before this time.
    """

    actor: str | None = None
    action: str | None = None
    target: str | None = None
    text: str | None = None
    source: str | None = None
    since: int | None = None
    until: int | None = None

    def __post_init__(self) -> None:
        refuse_unix_seconds(self, "since", "until")

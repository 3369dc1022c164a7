"""Read-only records built from ledger rows.

Fields named ``at`` or ``..._at`` are timestamps in integer microseconds UTC. Fields named ``..._us`` are durations in
integer microseconds. :meth:`Record.as_dict` converts timestamps to ISO 8601 with six decimals and ``Z``, and leaves
durations unchanged. IDs and policy versions are strings, so no integer exceeds 2**53. Records never contain a payload,
a header or a response body.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, fields, replace
from typing import Any, Final, NamedTuple, Self

from redrive.domain.delivery import Disposition, HoldReason, Lane
from redrive.domain.effect import EffectVerdict
from redrive.domain.failure_cause import ABSENT as ABSENT
from redrive.domain.failure_cause import FailureCause
from redrive.domain.identity import attempt_id, replay_id, to_text
from redrive.domain.keyless import display_key
from redrive.domain.ordering import BLOCKED_OFFSET_US
from redrive.domain.outcome import IMPORT_CATEGORIES, Category, Flag
from redrive.domain.stack import ExceptionTrace, decode_stack
from redrive.ledger.record_base import Record as Record
from redrive.ledger.times import format_iso as format_iso
from redrive.ledger.times import format_span as format_span
from redrive.ledger.times import format_whole_seconds as format_whole_seconds

_FROM_ATTEMPTS: Final = ("effect", "ambiguity", "last_status", "last_error", "last_location", "throttled")
"""The fields that ``ambiguity.with_effects`` fills in. A row has the other fields, in order."""


def flag_words(flags: int) -> tuple[str, ...]:
    """Return the names of an attempt's flags, such as ``late`` and ``receiver_duplicate``."""
    return tuple(str(flag.name).lower() for flag in Flag if flag and flags & flag)


def hold_word(hold: int) -> str | None:
    """Return the name of a hold reason, or None if the delivery is not held."""
    return None if hold == HoldReason.NONE else HoldReason(hold).name.lower()


@dataclass(frozen=True, slots=True)
class DeliveryView(Record):
    """The current state of a delivery. Timestamps are in microseconds UTC."""

    id: str
    handler: str
    tenant: str
    scope: str | None
    destination: str
    key: str
    event_id: str | None
    event_type: str | None
    event_key: str | None
    disposition: str
    hold: str | None
    generation: int
    attempt: int
    """Attempts counted against the retry budget since the enqueue or latest replay, including a running one."""
    max_attempts: int
    deadline_at: int
    available_at: int
    fence: int
    lane: str
    priority: int
    last_category: str | None
    ambiguous: bool
    """Whether an attempt may have taken effect without that being confirmed or ruled out. False if idempotent."""
    cancel_requested: bool
    deferrals: int
    """Number of times since the last attempt that the delivery was claimed and returned without using an attempt."""
    first_queued_at: int
    first_due_at: int
    content_type: str
    envelope_version: int
    policy_version: str
    worker: str | None
    """Name of the worker that holds the lease, if any."""
    started_at: int | None
    lease_expires_at: int | None
    effect: str = EffectVerdict.NONE
    """Whether the delivery has taken effect: ``none``, ``in_doubt`` or ``applied``."""
    last_error: str | None = None
    """Name of the exception class that caused :attr:`last_category`, if any."""
    last_status: int | None = None
    """HTTP status that caused :attr:`last_category`, if any."""
    last_location: str | None = None
    """The source location of the last exception, such as ``shop/billing.py:42 in charge``."""
    ambiguity: str | None = None
    """Why its effect is unknown: ``no_response``, ``error_response``, ``exception``, ``checkpoint``, ``imported`` or
    ``idempotent``.
    """
    throttled: int = 0
    """Number of requests in this generation that were throttled and so are not counted in ``attempt``."""
    lock: str | None = None
    sequence: str | None = None
    event_version: int | None = None
    """Version of the event's payload, if the publisher set one."""

    @property
    def display_key(self) -> str:
        """The key to show in a list. A generated key is replaced by the ``evt_`` ID, or is empty for a job."""
        return display_key(self.id, self.event_id, self.key)

    @property
    def has_retry_budget(self) -> bool:
        """Whether ``max_attempts`` and ``deadline_at`` apply. False for an imported message until it is replayed."""
        return not (self.disposition == "dead" and not self.attempt and self.last_category in IMPORT_CATEGORIES)

    @property
    def is_expired(self) -> bool:
        """Whether the job ended as ``no_op`` because it had not started by its ``expires``."""
        return self.disposition == "no_op" and self.last_category == Category.EXPIRED

    def is_delayed(self, now: int) -> bool:
        """Return whether the delivery still waits for its ``delay`` or ``at``, at a time in microseconds UTC."""
        return self.disposition == "waiting" and self.first_due_at > max(now, self.first_queued_at)

    @classmethod
    def from_row(cls, row: Sequence[Any]) -> Self:
        """Build the record from a row of the ``show`` statement."""
        values = dict(zip(_DELIVERY_COLUMNS, row, strict=True))
        values.update(
            id=to_text("dlv", values["id"]),
            event_id=values["event_id"] and to_text("evt", values["event_id"]),
            disposition=Disposition(values["disposition"]).label,
            hold=hold_word(values["hold"]),
            deadline_at=values["deadline_at"] % BLOCKED_OFFSET_US,
            lane=Lane(values["lane"]).name.lower(),
            ambiguous=bool(values["ambiguous"]),
            cancel_requested=bool(values["cancel_requested"]),
            policy_version=str(values["policy_version"]),
        )
        return cls(**values)


_DELIVERY_COLUMNS: Final = [field.name for field in fields(DeliveryView) if field.name not in _FROM_ATTEMPTS]


@dataclass(frozen=True, slots=True)
class SearchPage(Record):
    """The matches in one part of a text search. Only ``next`` shows whether the search is complete."""

    items: tuple[DeliveryView, ...]
    """The matches, newest first. The list can be empty although older deliveries match."""
    next: str | None
    """The cursor to pass as ``after`` to continue, or None if the search is complete."""
    reached_at: int | None
    """Acceptance time of the oldest delivery that was searched, or None if the search is complete."""
    payloads_searched: bool
    """Whether payloads were searched as well as keys."""
    partial: tuple[str, ...] = ()
    """IDs of the matches that have a searched word only inside a longer one, such as ``4711`` in ``47110``."""


@dataclass(frozen=True, slots=True)
class AttemptView(Record):
    """A completed attempt. Timestamps are in microseconds UTC.

    The failure of an imported message in its consumer is an attempt with ``fence`` 0.
    """

    id: str
    number: int
    generation: int
    fence: int
    worker: str | None
    started_at: int
    ended_at: int
    duration_us: int
    """Duration in microseconds, measured by the worker's monotonic clock."""
    outcome: str
    category: str
    status: int | None
    retry_after_us: int | None
    """Retry delay that the destination requested, in microseconds."""
    next_at: int | None
    """Time of the retry scheduled after this attempt, if any."""
    deferrals: int
    """Number of times since the previous attempt that the delivery was claimed and returned without using one."""
    flags: tuple[str, ...]
    excerpt: str | None
    """Excerpt of the response body, if an operator has enabled excerpts."""
    error: str | None = None
    """Name of the exception class that ended the attempt, such as ``KeyError`` or ``stripe.CardError``."""
    location: str | None = None
    """The source location of the exception, such as ``shop/billing.py:42 in charge``."""
    message: str | None = None
    """The exception's redacted message, if the handler sets ``store_error_message``."""
    stack: tuple[ExceptionTrace, ...] = ()
    """The frames of the exception, followed by those of its chained exceptions. Never includes values or source."""

    @classmethod
    def from_row(cls, delivery: bytes, row: Sequence[Any]) -> Self:
        """Build the record from a row of the ``attempts`` statement."""
        (number, generation, fence, worker, started_at, ended_at, duration, outcome, category, *remaining) = row
        status, retry_after, next_at, deferrals, flags, excerpt, location, message, stack = remaining
        return cls(
            id=to_text("att", attempt_id(delivery, fence)),
            number=number,
            generation=generation,
            fence=fence,
            worker=worker,
            started_at=started_at,
            ended_at=ended_at,
            duration_us=duration,
            outcome=outcome,
            category=category,
            status=status,
            retry_after_us=retry_after,
            next_at=next_at,
            deferrals=deferrals,
            flags=flag_words(flags),
            excerpt=None if status is None else excerpt,
            # Without a response, the excerpt column holds the exception class.
            error=excerpt if status is None else None,
            location=location,
            message=message,
            stack=decode_stack(stack) if stack else (),
        )


@dataclass(frozen=True, slots=True)
class DeadLetterView(Record):
    """A dead letter: the record that a delivery, or one replay of it, failed and will not be retried."""

    number: int
    """Sequence number, increasing in the order in which dead letters were created."""
    delivery: str
    generation: int
    replay_id: str | None
    """ID of the replay generation that failed, or None for the original delivery."""
    state: str
    handler: str
    tenant: str
    scope: str | None
    destination: str
    event_id: str | None
    event_type: str | None
    cause: str
    category: str
    attempts: int
    first_at: int | None
    last_at: int | None
    ambiguous: bool
    policy_version: str
    died_at: int
    effect: str = EffectVerdict.NONE
    last_error: str | None = None
    last_status: int | None = None
    first_queued_at: int = 0
    envelope_version: int = 1
    """Version of the delivery's payload format."""
    last_location: str | None = None
    """The source location of the last exception, such as ``shop/billing.py:42 in charge``."""
    ambiguity: str | None = None
    """Why its effect is unknown: ``no_response``, ``error_response``, ``exception``, ``checkpoint``, ``imported`` or
    ``idempotent``.
    """
    key: str = ""
    """The job's idempotency key, or the ID that the event was published with."""
    lock: str | None = None
    sequence: str | None = None

    @property
    def display_key(self) -> str:
        """The key to show in a list. A generated key is replaced by the ``evt_`` ID, or is empty for a job."""
        return display_key(self.delivery, self.event_id, self.key)

    @classmethod
    def from_row(cls, row: Sequence[Any]) -> Self:
        """Build the record from a row of ``search.dead_statement``."""
        values = dict(zip(_DEAD_LETTER_COLUMNS, row, strict=True))
        delivery, generation = values["delivery"], values["generation"]
        values.update(
            delivery=to_text("dlv", delivery),
            replay_id=to_text("gen", replay_id(delivery, generation)) if generation else None,
            event_id=values["event_id"] and to_text("evt", values["event_id"]),
            ambiguous=bool(values["ambiguous"]),
            policy_version=str(values["policy_version"]),
        )
        return cls(**values)


_DEAD_LETTER_COLUMNS: Final = [
    field.name for field in fields(DeadLetterView) if field.name not in ("replay_id", *_FROM_ATTEMPTS)
]


@dataclass(frozen=True, slots=True)
class DeadLetterCount(Record):
    """The number of dead letters with the same destination, cause and category."""

    destination: str
    cause: str
    category: str
    count: int
    oldest_at: int
    newest_at: int


@dataclass(frozen=True, slots=True)
class ErrorGroup(Record):
    """The dead letters with one cause, such as an exception class that a function raised at any of its lines."""

    handler: str
    error: str | None
    """Name of the exception class, or None if there was none or the handler raised a signal such as ``Permanent``."""
    location: str | None
    """The location of the newest dead letter, with its line."""
    count: int
    oldest_at: int
    newest_at: int
    example: str
    """Delivery ID of the newest dead letter."""
    message: str | None
    """The example's redacted exception message, if it was stored."""
    task: str | None = None
    """The name of the Celery task, Dramatiq actor or BullMQ job, if the failures were imported or captured."""
    category: str = ""
    status: int | None = None
    """The HTTP status of the last response, if there was one."""
    destination: str | None = None
    """The destination's ID, for webhooks."""

    @property
    def cause(self) -> FailureCause:
        """The cause that the group's dead letters share."""
        return FailureCause.of(
            self.handler, self.destination, self.task, self.category, self.status, self.error, self.location
        )

    @property
    def filters(self) -> dict[str, str | int]:
        """The ``DeadLetterFilter`` arguments that select this group."""
        return self.cause.filters


def merge_by_cause(parts: Iterable[ErrorGroup]) -> list[ErrorGroup]:
    """Combine groups with the same cause, largest first. ``parts`` must start with the newest."""
    causes = [(part.cause, part) for part in parts]
    known_causes = {cause for cause, _ in causes}
    members: dict[FailureCause, list[ErrorGroup]] = defaultdict(list)
    for cause, part in causes:
        # No filter selects the absence of a task or status, so a group without them includes those that have one.
        wider_cause = cause._replace(task=None, status=None)
        members[wider_cause if wider_cause in known_causes else cause].append(part)
    groups = [
        replace(
            group[0],
            task=cause.task,
            status=cause.status,
            count=sum(part.count for part in group),
            oldest_at=min(part.oldest_at for part in group),
            newest_at=max(part.newest_at for part in group),
        )
        for cause, group in members.items()
    ]
    return sorted(groups, key=lambda group: -group.count)


@dataclass(frozen=True, slots=True)
class TimelineEntry(Record):
    """One entry in a delivery's history. ``text`` describes it, and ``facts`` has the same data as JSON values."""

    at: int
    kind: str
    text: str
    facts: dict[str, Any]


@dataclass(frozen=True, slots=True)
class Count(Record):
    """A capped count. If ``more`` is true, ``count`` is a lower bound."""

    count: int
    more: bool = False

    def __str__(self) -> str:
        return f"{self.count:,}{'+' if self.more else ''}"


NONE: Final = Count(0)


@dataclass(frozen=True, slots=True)
class WorkerView(Record):
    """A worker process with a recent heartbeat."""

    name: str
    host: str
    pid: int
    version: str
    routes: tuple[tuple[str, int], ...]
    """The (handler, envelope version) pairs that the worker can run."""
    started_at: int
    seen_at: int


@dataclass(frozen=True, slots=True)
class UnclaimedWork(Record):
    """Waiting deliveries that no live worker can execute."""

    handler: str
    envelope_version: int
    waiting: Count
    pool: str | None = None
    """The pool that needs a worker. None if the deliveries are in the default pool and workers lack their handler."""


@dataclass(frozen=True, slots=True)
class DisabledDestination(Record):
    """A disabled destination. Its deliveries are held until it is enabled."""

    destination: str
    tenant: str
    name: str
    disabled_at: int | None
    why: str | None
    by_customer: bool = False
    """Whether it was disabled through the endpoints API."""


@dataclass(frozen=True, slots=True)
class PauseView(Record):
    """An active or ended pause."""

    number: int
    kind: str
    """Type of the paused scope: ``all``, ``handler``, ``destination``, ``tenant`` or ``credential``."""
    name: str
    """The paused handler, destination ID, tenant or credential scope. Empty for a global pause."""
    actor: str
    reason: str
    age: str
    """``run`` if paused time counts towards each delivery's maximum age, or ``stop`` if it does not."""
    paused_at: int
    until_at: int | None
    """Scheduled end of the pause, or None if it lasts until resumed."""
    ended_at: int | None
    ended_by: str | None
    ended_why: str | None

    @property
    def over_at(self) -> int | None:
        """The actual or scheduled end of the pause, or None if it is indefinite."""
        return self.until_at if self.ended_at is None else self.ended_at

    def in_force(self, now: int) -> bool:
        """Return whether the pause is active at ``now`` (microseconds UTC)."""
        return self.over_at is None or self.over_at > now


class PageTuple[T](NamedTuple):
    """A page of results that unpacks into its items and the next page's cursor, which is None on the last page."""

    items: Sequence[T]
    next: str | None

"""Return values and errors of enqueuing and publishing."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

from redrive.domain import identity
from redrive.domain.delivery import AcceptResult, EnqueueResult, EventToInsert, MatchedJob, NewDelivery, PublishResult
from redrive.domain.internal import JOB_TYPE_ADVICE, destination_arguments, release_command
from redrive.errors import Conflict, InvalidInput, NotFound
lazy from redrive.ledger.limits.admission import queue_full_error

_CREATED: Final = AcceptResult.CREATED


class _HasStateReader:
    """Keeps the reader out of a job's fields, so that ``dataclasses.asdict`` and ``pickle`` accept the job."""

    __slots__ = ("_read_state",)
    _read_state: Callable[[str], str]


@dataclass(frozen=True, slots=True)
class Job(_HasStateReader):
    """The result of enqueuing a job.

    Attributes:
        delivery_id: The job's ``dlv_`` ID.
        created: False if a job with the same idempotency key already existed.
        state_at_enqueue: The :attr:`state` that the enqueue call found.
        replaced: The ID of the pending job that this call cancelled and replaced, if any.
    """

    delivery_id: str
    created: bool
    state_at_enqueue: str | None = field(default=None, compare=False, repr=False)
    replaced: str | None = field(default=None, compare=False, repr=False)

    @property
    def id(self) -> str:
        """The job's ``delivery_id``."""
        return self.delivery_id

    @property
    def state(self) -> str:
        """The job's current state, which each access queries.

        It is ``waiting``, ``leased`` (running), ``delivered``, ``no_op``, ``dead`` or ``cancelled``. A job that is
        uncommitted, rolled back or deleted is ``missing``, or ``deleted`` if retention had deleted it before the call.
        """
        if not hasattr(self, "_read_state"):
            hint = "use app.operations.result(job.id).state"
            raise InvalidInput("this copy of a job has no application from which to read its state", hint=hint)
        try:
            return self._read_state(self.delivery_id)
        except NotFound:
            return "deleted" if self.state_at_enqueue == "deleted" else "missing"


def with_state_reader[J: Job](jobs: list[J], read_state: Callable[[str], str]) -> list[J]:
    """Return ``jobs``, after giving each the function that reads a delivery's state or raises ``NotFound``."""
    for job in jobs:
        object.__setattr__(job, "_read_state", read_state)
    return jobs


@dataclass(frozen=True, slots=True)
class Publication:
    """The result of publishing an event.

    Attributes:
        event_id: The event's ``evt_`` ID.
        created: False if the event had already been published.
        deliveries: One ``dlv_`` ID per destination that was subscribed when the event was first published.
        warning: Why nobody receives a new event that names a ``destination``, or has a private or unlisted type.
            Otherwise None.
    """

    event_id: str
    created: bool
    deliveries: tuple[str, ...]
    warning: str | None = field(default=None, compare=False, repr=False)

    @property
    def id(self) -> str:
        """The event's ``event_id``."""
        return self.event_id


def created_jobs(deliveries: Sequence[NewDelivery | EnqueueResult]) -> list[Job]:
    """Return the results of enqueuing deliveries that are all new."""
    return [Job(identity.to_text("dlv", delivery.delivery_id), True, "waiting") for delivery in deliveries]


def to_jobs(items: Sequence[NewDelivery], results: Sequence[EnqueueResult]) -> list[Job]:
    """Convert ledger results to jobs, or raise :class:`Conflict` or :class:`TooMuchWaiting`."""
    if all(type(result) is EnqueueResult and result.decided is _CREATED for result in results):
        return created_jobs(results)
    conflicts = [item for item, result in zip(items, results, strict=True) if result.decided is AcceptResult.CONFLICT]
    if conflicts:
        first = conflicts[0]
        raise Conflict(
            f"{len(conflicts)} of {len(items)} keys were already used with a different payload, for example "
            f"{first.key_text!r} for handler {first.handler!r}",
            param="key",
            hint="nothing was enqueued; use a new key for a changed payload",
        )
    _check_queue_depth(results, "enqueued")
    return [_to_job(result) for result in results]


def _to_job(result: EnqueueResult) -> Job:
    delivery_id = identity.to_text("dlv", result.delivery_id)
    if not isinstance(result, MatchedJob):
        return Job(delivery_id, result.decided is AcceptResult.CREATED, "waiting")
    if result.replaced is None:
        return Job(delivery_id, False, "deleted" if result.existing is None else result.existing.label)
    return Job(delivery_id, True, "waiting", identity.to_text("dlv", result.replaced))


def to_publications(events: Sequence[EventToInsert], results: Sequence[PublishResult]) -> list[Publication]:
    """Convert ledger results to publications, or raise :class:`Conflict` or :class:`TooMuchWaiting`."""
    for result, event in zip(results, events, strict=True):
        if result.decided is AcceptResult.CONFLICT:
            raise Conflict(
                f"event {event.event_key!r} was already published with a different type, payload, version, "
                "destination or channels",
                param="event_id",
                hint="nothing was published; use a new event ID for a changed event",
            )
    _check_queue_depth(results, "published")
    return [
        Publication(
            identity.to_text("evt", result.event_id),
            result.decided is AcceptResult.CREATED,
            tuple(identity.to_text("dlv", delivery.delivery_id) for delivery in result.deliveries),
            _unsent_warning(event, result) if result.decided is _CREATED and not result.deliveries else None,
        )
        for event, result in zip(events, results, strict=True)
    ]


def _unsent_warning(event: EventToInsert, result: PublishResult) -> str | None:
    if result.withheld_as == "unlisted":
        return (
            f"{event.event_type} was not sent, because the event catalog does not list it; if it is for customers, "
            "add it to endpoint_template.event_types, and publish again with a new event ID"
        )
    if result.withheld_as == "private" and event.destination is not None:
        return f"{event.event_type} was not sent, because the type is only for jobs; {JOB_TYPE_ADVICE}"
    if result.withheld_as == "private":
        return (
            f"{event.event_type} was not sent, because the type has been used only for jobs; publish it to an internal "
            f"destination with a new event ID, or if it is for customers, run: {release_command(event.event_type)}"
        )
    if event.destination is None:
        return None
    arguments = f"{destination_arguments(event.destination, event.tenant)} --event-type {event.event_type}"
    return (
        f"{event.event_type} was not sent, because its destination was removed or does not subscribe to it; "
        f"after you subscribe it, run: redrive resend --backfill --destination {arguments}"
    )


def _check_queue_depth(results: Sequence[EnqueueResult | PublishResult], verb: str) -> None:
    refusal = next((result.refusal for result in results if result.refusal is not None), None)
    if refusal is not None:
        raise queue_full_error(refusal, verb)

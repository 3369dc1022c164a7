"""Routes for publishing events and enqueuing jobs. Each request is atomic."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final

from starlette.concurrency import run_in_threadpool

from redrive.access import lookup
from redrive.access.declaration import BY_EVENT_TYPE, BY_TENANT, Operation
from redrive.api.errors import non_idempotent_write
from redrive.api.responses import PageResponse
from redrive.api.route import ApiRoute
from redrive.api.submissions import NewEvent, NewEvents, NewJob, NewJobs, RetryPolicy
from redrive.domain.actor import Role
from redrive.domain.handlers import SWEEPS
from redrive.domain.identity import UNIQUE, Key, Unique
from redrive.domain.payload import canonical_json
from redrive.domain.policy import Policy
from redrive.domain.values import check_label
from redrive.errors import ConfigError, InvalidInput
from redrive.jobs.producer.job_spec import JobSpec, prepare_job
from redrive.ledger.tx import Tx
from redrive.webhooks.publish import Event, is_json_type, prepare_event
from redrive.wire.caller import Caller
lazy from redrive.runtime.internals import AppInternals


@dataclass(frozen=True, slots=True)
class PublishedEvent:
    """The result of publishing an event."""

    event: str
    created: bool
    deliveries: Sequence[str]
    warning: str | None = None


async def publish_events(caller: Caller, given: NewEvents) -> PageResponse[PublishedEvent]:
    """Publish events.

    Publishing is idempotent: repeating an event ID returns the original result. If the payload differs, the API returns
    409 and publishes nothing.
    """
    events = convert_each(given.events, "events", _to_event)
    if caller.actor.event_types is not None and any(event.destination is not None for event in events):
        await run_in_threadpool(_check_destinations, caller, events)
    try:
        with non_idempotent_write(repeatable=not any(event.unique for event in given.events)):
            results = await caller.app.publish_many_async(events)
    except InvalidInput:  # find the event at fault, so that the error has its index
        convert_each(events, "events", lambda event: prepare_event(event, caller.app.max_payload_bytes))
        raise
    return PageResponse(
        [PublishedEvent(result.event_id, result.created, result.deliveries, result.warning) for result in results]
    )


def _check_destinations(caller: Caller, events: Sequence[Event]) -> None:
    """Raise :class:`NotFound` for a destination that subscribes to none of the caller's event types."""

    def query(tx: Tx) -> None:
        for tenant, name in dict.fromkeys((event.tenant, event.destination) for event in events):
            if name is not None and lookup.find_internal(tx, check_label(name, "destination")) is None:
                lookup.resolve_destination(tx, caller.actor, name, tenant)

    caller.app.ledger.read_sync(query)


def _to_event(request: NewEvent) -> Event:
    """Convert an event in a request to an :class:`Event`, which has the same field names."""
    fields = dict(vars(request))
    if (body := fields.pop("payload_base64")) is not None:
        fields["payload"] = body
    elif isinstance(request.payload, str) and is_json_type(request.content_type):
        # Encode the string as a JSON value, so that it is not mistaken for JSON text.
        fields["payload"] = canonical_json(request.payload)
    fields["event_id"] = idempotency_key(request.event_id, fields.pop("unique"), "event_id")
    fields["channels"] = tuple(request.channels or ())
    return Event(**fields)


def idempotency_key(key: Key, unique: bool, param: str) -> Key | Unique:
    """Return the key in the parameter ``param``, or ``UNIQUE`` if the request sets ``unique`` instead."""
    if (key is None) is not unique:
        raise InvalidInput(f"set exactly one of {param} and unique", param=param)
    return UNIQUE if unique else key


# Jobs


@dataclass(frozen=True, slots=True)
class EnqueuedJob:
    """The result of enqueuing a job."""

    delivery: str
    created: bool
    state: str | None = None
    replaced: str | None = None


def job_converter(caller: Caller) -> Callable[[NewJob], JobSpec]:
    """Return the function that converts a job in a request to a :class:`JobSpec`."""
    app = caller.app

    def to_spec(job: NewJob) -> JobSpec:
        for param, handler in (("handler", job.handler), ("on_failure", job.on_failure)):
            if handler in SWEEPS:
                raise InvalidInput("sweeps cannot be enqueued as jobs", param=param, hint="use POST /sweeps")
        app._require_message_permission(caller.actor, job.handler, job.payload)
        fields = dict(vars(job))
        if job.policy is not None:
            fields["policy"] = _to_policy(job.policy)
        fields["key"] = idempotency_key(job.key, fields.pop("unique"), "key")
        if job.expires is None:
            del fields["expires"]
        return JobSpec(**fields)

    return to_spec


def _to_policy(request: RetryPolicy) -> Policy:
    try:
        return Policy(**vars(request))
    except ConfigError as exc:
        raise InvalidInput(exc.message, param=f"policy.{exc.param}", hint=exc.hint) from None


async def enqueue_jobs(caller: Caller, given: NewJobs) -> PageResponse[EnqueuedJob]:
    """Enqueue jobs.

    Enqueuing is idempotent: repeating a key returns the original delivery. If the payload differs, the API returns 409
    and enqueues nothing.
    """
    app = caller.app
    jobs = convert_each(given.jobs, "jobs", job_converter(caller))
    try:
        with non_idempotent_write(repeatable=not any(job.unique for job in given.jobs)):
            results = await app.enqueue_many_async(jobs, allow_unknown=given.allow_unknown)
    except InvalidInput:  # find the job at fault, so that the error has its index
        allow_unknown, max_bytes = given.allow_unknown, app.max_payload_bytes

        def check(job: JobSpec) -> object:
            handler = AppInternals(app).job_handlers.get(job.handler)
            return prepare_job(
                job, handler, allow_unknown, max_bytes, lambda: caller.now, app._registered_policy, encrypt=app._encrypt
            )

        convert_each(jobs, "jobs", check)
        raise
    return PageResponse(
        [
            EnqueuedJob(result.delivery_id, result.created, result.state_at_enqueue, result.replaced)
            for result in results
        ]
    )


# Shared helpers


def convert_each[T](items: Sequence[Any], name: str, convert: Callable[[Any], T]) -> list[T]:
    """Convert each item with ``convert``, adding the item's index to any error's ``param``."""
    converted_items = []
    for index, item in enumerate(items):
        try:
            converted_items.append(convert(item))
        except InvalidInput as exc:
            exc.param = f"{name}[{index}].{exc.param}"
            raise
    return converted_items


ROUTES: Final = (
    ApiRoute("POST", "/events", publish_events, Operation(Role.OPERATOR, "publish events", BY_EVENT_TYPE)),
    ApiRoute("POST", "/jobs", enqueue_jobs, Operation(Role.OPERATOR, "enqueue jobs", BY_TENANT)),
)

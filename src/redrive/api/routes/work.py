"""Routes for publishing events and enqueuing jobs. Each request is atomic."""

import base64
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass, field
from datetime import datetime
from typing import Annotated, Any, Final, cast

from starlette.concurrency import run_in_threadpool

from redrive.access import lookup
from redrive.api.authorization import Caller, EventType, JobOwner, Owner, Towards
from redrive.api.durations import read_duration
from redrive.api.errors import non_idempotent_write
from redrive.api.requests import FieldFormat, field_doc
from redrive.api.responses import PageResponse
from redrive.api.route import ApiRoute
from redrive.domain.actor import Role
from redrive.domain.handlers import SWEEPS
from redrive.domain.identity import UNIQUE, Key, Unique
from redrive.domain.job_options import DEFAULT_PRIORITY
from redrive.domain.key_json import read_key
from redrive.domain.ordering import OnDead
from redrive.domain.payload import canonical_json
from redrive.domain.pending import IfPending
from redrive.domain.policy import Jitter, OnUnknown, Policy
from redrive.domain.values import check_label
from redrive.errors import ConfigError, InvalidInput
from redrive.jobs.producer.job_spec import JobSpec, prepare_job
from redrive.ledger.tx import Tx
from redrive.webhooks.publish import Event, is_json_type, prepare_event
lazy from redrive.runtime.internals import AppInternals

MAX_BATCH_SIZE: Final = 500
KEY_FORMAT: Final = FieldFormat(
    {
        # Client generators need one type per alternative, and "items" on every array.
        "oneOf": [
            {"type": "string"},
            {"type": "integer"},
            {"type": "boolean"},
            {"type": "array", "items": {}},
            {"type": "object", "properties": {"uuid": {"type": "string"}}, "required": ["uuid"]},
            {"type": "object", "properties": {"hex": {"type": "string"}}, "required": ["hex"]},
        ]
    },
    lambda value, param, caller: read_key(value, param),
)
JsonKey = Annotated[
    Any,
    KEY_FORMAT,
    field_doc(
        'Idempotency key: a string, integer, boolean, `{"uuid": "..."}`, `{"hex": "..."}` or a list of these. '
        '`5` and `"5"` are the same key. Required unless `unique` is true.'
    ),
]
Time = Annotated[
    str | None,
    FieldFormat({"type": "string"}, lambda value, param, caller: read_duration(value, param)),
    field_doc("Duration, such as `15m`, `1h30m` or `2d`."),
]


OnDeadOption = Annotated[
    str | None,
    field_doc(
        "`block`, the default, stops the sequence at a dead letter until that is replayed or discarded. `continue` "
        "lets later deliveries overtake it."
    ),
]


def decode_payload(payload_base64: str, param: str = "payload_base64") -> bytes:
    """Decode a base64 payload."""
    try:
        return base64.b64decode(payload_base64, validate=True)
    except TypeError, ValueError:
        raise InvalidInput(f"{param} must be a base64 string", param=param) from None


Base64 = Annotated[
    bytes | None,
    FieldFormat(
        {"type": "string"}, lambda value, param, caller: None if value is None else decode_payload(value, param)
    ),
]
"""A binary payload. It is limited by ``max_payload`` instead of the maximum length of a string parameter."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NewEvent:
    """An event: one delivery for each of the tenant's destinations that subscribes to its type."""

    event_type: Annotated[EventType, field_doc("Event type, such as `order.paid`.")]
    event_id: JsonKey = None
    unique: Annotated[bool, field_doc("Skip deduplication and always create a new event.")] = False
    payload: Annotated[Any, field_doc("JSON payload. Object keys are sent in sorted order.")] = field(
        default_factory=dict
    )
    payload_base64: Annotated[Base64, field_doc("Base64 bytes to send unchanged instead of `payload`.")] = None
    content_type: str = "application/json"
    tenant: Owner
    scope: str | None = None
    occurred_at: datetime | None = None
    destination: Annotated[
        str | None,
        field_doc("Name or ID of the only destination or endpoint that gets the event. Check the result's `warning`."),
    ] = None
    sequence: Annotated[
        str | None, field_doc("Each destination gets the events with this key one at a time, in the order accepted.")
    ] = None
    on_dead: OnDeadOption = None
    delay: Time = None
    at: datetime | None = None
    version: int | None = None
    channels: Annotated[
        tuple[str, ...] | None,
        field_doc("Up to 10 names, such as a project's ID. A destination with `channels` needs one of them to match."),
    ] = None


@dataclass(frozen=True, slots=True)
class NewEvents:
    """Events to publish."""

    events: Annotated[
        tuple[NewEvent, ...], field_doc("Events to publish atomically.", minItems=1, maxItems=MAX_BATCH_SIZE)
    ]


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
    events = _convert_each(given.events, "events", _to_event)
    if caller.actor.event_types is not None and any(event.destination is not None for event in events):
        await run_in_threadpool(_check_destinations, caller, events)
    try:
        with non_idempotent_write(repeatable=not any(event.unique for event in given.events)):
            results = await caller.app.publish_many_async(events)
    except InvalidInput as exc:
        raise _with_index(
            exc, events, "events", lambda event: prepare_event(event, caller.app.max_payload_bytes)
        ) from None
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
    """Convert an event in a request to an :class:`Event`. ``payload_base64`` was already decoded to bytes."""
    payload = request.payload
    if request.payload_base64 is not None:
        payload = request.payload_base64
    elif isinstance(payload, str) and is_json_type(request.content_type):
        # Encode the string as a JSON value, so that it is not mistaken for JSON text.
        payload = canonical_json(payload)
    identity = _idempotency_key(request.event_id, request.unique, "event_id")
    other_fields = (request.scope, request.content_type, request.occurred_at, request.destination)
    return Event(
        request.event_type,
        payload,
        identity,
        request.tenant,
        *other_fields,
        delay=request.delay,
        at=request.at,
        version=request.version,
        channels=request.channels or (),
        sequence=request.sequence,
        on_dead=cast("OnDead | None", request.on_dead),
    )


def _idempotency_key(key: Key, unique: bool, param: str) -> Key | Unique:
    if (key is None) is not unique:
        raise InvalidInput(f"set exactly one of {param} and unique", param=param)
    return UNIQUE if unique else key


# Jobs


@dataclass(frozen=True, slots=True, kw_only=True)
class RetryPolicy:
    """A retry policy with exponential backoff. Omitted fields default to the handler's policy."""

    max_attempts: int | None = None
    max_age: Time = None
    base: Time = None
    factor: float | None = None
    cap: Time = None
    floor: Time = None
    jitter: Jitter | None = None
    retry_after_cap: Time = None
    on_unknown: OnUnknown | None = None
    count_throttled: bool | None = None

    def to_policy(self) -> Policy:
        """Validate the fields that the request sets."""
        try:
            return Policy(**asdict(self))
        except ConfigError as exc:
            raise InvalidInput(exc.message, param=f"policy.{exc.param}", hint=exc.hint) from None


@dataclass(frozen=True, slots=True, kw_only=True)
class NewJob:
    """A job for a handler."""

    handler: str
    key: JsonKey = None
    unique: Annotated[bool, field_doc("Skip deduplication and always create a new job.")] = False
    payload: Any = None
    tenant: JobOwner
    scope: str | None = None
    destination: Annotated[
        Towards, field_doc("Service that the job calls, used for rate limits and the circuit breaker.")
    ] = ""
    delay: Annotated[Time, field_doc("Time to wait before the first attempt, such as `15m`.")] = None
    at: Annotated[datetime | None, field_doc("Earliest time of the first attempt.")] = None
    priority: Annotated[
        int, field_doc("Priority in the job's handler or pool. 0 is highest.", minimum=0, maximum=3)
    ] = DEFAULT_PRIORITY
    policy: RetryPolicy | None = None
    if_pending: str | None = None
    debounce: Time = None
    max_wait: Time = None
    lock: Annotated[str | None, field_doc("At most one job with this key runs at a time in the tenant.")] = None
    sequence: Annotated[
        str | None,
        field_doc("Jobs with this key and the same tenant and destination run one at a time, in the order accepted."),
    ] = None
    on_dead: OnDeadOption = None
    pool: str | None = None
    timeout: Time = None
    retry_on: tuple[str, ...] | None = None
    metadata: Any = None


@dataclass(frozen=True, slots=True, kw_only=True)
class NewJobs:
    """Jobs to enqueue."""

    jobs: Annotated[tuple[NewJob, ...], field_doc("Jobs to enqueue atomically.", minItems=1, maxItems=MAX_BATCH_SIZE)]
    allow_unknown: Annotated[bool, field_doc("Accept handlers that the server does not define.")] = False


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
        if job.handler in SWEEPS:
            raise InvalidInput("sweeps cannot be enqueued as jobs", param="handler", hint="use POST /sweeps")
        app._require_message_permission(caller.actor, job.handler, job.payload)
        policy = None if job.policy is None else job.policy.to_policy()
        key = _idempotency_key(job.key, job.unique, "key")
        other_fields = (job.tenant, job.scope, job.destination, job.delay, job.at, job.priority)
        return JobSpec(
            job.handler,
            job.payload,
            key,
            *other_fields,
            policy,
            cast("IfPending | None", job.if_pending),
            job.debounce,
            job.max_wait,
            lock=job.lock,
            sequence=job.sequence,
            on_dead=cast("OnDead | None", job.on_dead),
            pool=job.pool,
            timeout=job.timeout,
            retry_on=job.retry_on,
            metadata=job.metadata,
        )

    return to_spec


async def enqueue_jobs(caller: Caller, given: NewJobs) -> PageResponse[EnqueuedJob]:
    """Enqueue jobs.

    Enqueuing is idempotent: repeating a key returns the original delivery. If the payload differs, the API returns 409
    and enqueues nothing.
    """
    app = caller.app
    jobs = _convert_each(given.jobs, "jobs", job_converter(caller))
    try:
        with non_idempotent_write(repeatable=not any(job.unique for job in given.jobs)):
            results = await app.enqueue_many_async(jobs, allow_unknown=given.allow_unknown)
    except InvalidInput as exc:
        allow_unknown, max_bytes = given.allow_unknown, app.max_payload_bytes

        def check(job: JobSpec) -> object:
            handler = AppInternals(app).job_handlers.get(job.handler)
            return prepare_job(job, handler, allow_unknown, max_bytes, lambda: caller.now, app._registered_policy)

        raise _with_index(exc, jobs, "jobs", check) from None
    return PageResponse(
        [
            EnqueuedJob(result.delivery_id, result.created, result.state_at_enqueue, result.replaced)
            for result in results
        ]
    )


# Shared helpers


def _convert_each[T](items: Sequence[Any], name: str, convert: Callable[[Any], T]) -> list[T]:
    """Convert each item with ``convert``, adding the item's index to any error's ``param``."""
    converted_items = []
    for index, item in enumerate(items):
        try:
            converted_items.append(convert(item))
        except InvalidInput as exc:
            exc.param = f"{name}[{index}].{exc.param}"
            raise
    return converted_items


def _with_index[T](exc: InvalidInput, items: Sequence[T], name: str, check: Callable[[T], object]) -> InvalidInput:
    """Return the first invalid item's error with its index in ``param``, or ``exc`` if each item is valid alone."""
    for index, item in enumerate(items):
        try:
            check(item)
        except InvalidInput as item_error:
            item_error.param = f"{name}[{index}].{item_error.param}"
            return item_error
    return exc


ROUTES: Final = (
    ApiRoute("POST", "/events", publish_events, Role.OPERATOR, by_events=True),
    ApiRoute("POST", "/jobs", enqueue_jobs, Role.OPERATOR, by_tenants=True),
)

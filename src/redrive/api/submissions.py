"""The bodies of requests that publish events, enqueue jobs and create batches."""

from typing import Annotated, Any, Final, Literal

from pydantic import AfterValidator, BaseModel, Field, WithJsonSchema

from redrive.access import lookup
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.instants import read_expires
from redrive.domain.job_options import DEFAULT_PRIORITY
from redrive.domain.policy import Jitter, OnUnknown
from redrive.domain.selectors import refuse_missing
from redrive.domain.values import check_label, tenant_name
from redrive.errors import Forbidden
from redrive.wire.caller import Caller
from redrive.wire.keys import JsonKey
from redrive.wire.parser import REQUEST_CONFIG, converted_by, parsed_by
from redrive.wire.values import MAX_ITEMS, Base64, Duration, Instant, Integer, Text

MAX_BATCH_SIZE: Final = 500
_NAME_SCHEMA: Final = {"type": "string", "minLength": 1, "maxLength": 200}


def _resolve_owner(tenant: Any, name: str, caller: Caller) -> str:
    """Return the tenant that will own the work. ``DEFAULT_TENANT`` stands for an omitted parameter."""
    if tenant is not DEFAULT_TENANT:
        if tenant is None:
            refuse_missing({name: tenant})
        tenant = check_label(tenant, name)
    return lookup.resolve_owner(caller.actor, tenant)


def _resolve_job_owner(tenant: Any, name: str, caller: Caller) -> str:
    return _resolve_owner(tenant_name(tenant) if type(tenant) is int else tenant, name, caller)


def _resolve_batch_owner(tenant: Any, name: str, caller: Caller) -> str:
    """Keep an omitted tenant as ``DEFAULT_TENANT``, unless the token supplies the batch's tenant."""
    owner = _resolve_owner(tenant, name, caller)
    return DEFAULT_TENANT if tenant is DEFAULT_TENANT and caller.explicit_tenant(owner) == "default" else owner


def _check_job_destination(destination: str, name: str, caller: Caller) -> str:
    """Refuse a webhook destination for a restricted caller, because the job's failures would count against it."""
    if caller.actor.tenants is not None and destination.startswith("dst_"):
        raise Forbidden("a tenant-restricted caller cannot use a webhook destination ID for a job", param=name)
    return destination


def _owner_field(description: str = "Owning tenant. Defaults to the token's only tenant, or else to `default`.") -> Any:
    return Field(default_factory=lambda: DEFAULT_TENANT, validate_default=True, description=description)


_Key = Annotated[
    JsonKey,
    Field(
        description='Idempotency key: a string, integer, boolean, `{"uuid": "..."}`, `{"hex": "..."}` or a list of '
        'these. `5` and `"5"` are the same key. Required unless `unique` is true.'
    ),
]
_OnDead = Annotated[
    Text | None,
    Field(
        description="`block`, the default, stops the sequence at a dead letter until that is replayed or discarded. "
        "`continue` lets later deliveries overtake it."
    ),
]
_Texts = Annotated[list[Text], Field(max_length=MAX_ITEMS)]
_AllowUnknown = Annotated[bool, Field(description="Accept handlers that the server does not define.")]


class _Body(BaseModel, defer_build=True):
    model_config = REQUEST_CONFIG


class NewEvent(_Body):
    """An event: one delivery for each of the tenant's destinations that subscribes to its type."""

    event_type: Annotated[Text, converted_by(lambda text, name, caller: lookup.event_type(caller.actor, text))]
    event_id: _Key = None
    unique: bool = Field(False, description="Skip deduplication and always create a new event.")
    payload: Any = Field(default_factory=dict, description="JSON payload. Object keys are sent in sorted order.")
    payload_base64: Base64 | None = Field(None, description="Base64 bytes to send unchanged instead of `payload`.")
    content_type: Text = "application/json"
    tenant: Annotated[str, parsed_by(_resolve_owner), WithJsonSchema(_NAME_SCHEMA)] = _owner_field()
    scope: Text | None = None
    occurred_at: Instant | None = None
    destination: Text | None = Field(
        None,
        description="Name or ID of the only destination or endpoint that gets the event. Check the result's `warning`.",
    )
    sequence: Text | None = Field(
        None, description="Each destination gets the events with this key one at a time, in the order accepted."
    )
    on_dead: _OnDead = None
    delay: Duration | None = None
    at: Instant | None = None
    version: Integer | None = None
    channels: _Texts | None = Field(
        None,
        description="Up to 10 names, such as a project's ID. A destination with `channels` needs one of them to match.",
    )
    sensitive: bool = Field(
        False, description="Encrypt the payload with the server's `secret_keys`, and erase it after it is delivered."
    )


class NewEvents(_Body):
    """Events to publish."""

    events: list[NewEvent] = Field(min_length=1, max_length=MAX_BATCH_SIZE, description="Events to publish atomically.")


class RetryPolicy(_Body):
    """A retry policy with exponential backoff. Omitted fields default to the handler's policy."""

    max_attempts: Integer | None = None
    max_age: Duration | None = None
    base: Duration | None = None
    factor: float | None = None
    cap: Duration | None = None
    floor: Duration | None = None
    jitter: Literal[*(choice.value for choice in Jitter)] | None = None  # type: ignore[valid-type]
    retry_after_cap: Duration | None = None
    on_unknown: Literal[*(choice.value for choice in OnUnknown)] | None = None  # type: ignore[valid-type]
    count_throttled: bool | None = None


class NewJob(_Body):
    """A job for a handler."""

    handler: Text
    key: _Key = None
    unique: bool = Field(False, description="Skip deduplication and always create a new job.")
    payload: Any = None
    tenant: Annotated[
        str, parsed_by(_resolve_job_owner), WithJsonSchema({"oneOf": [_NAME_SCHEMA, {"type": "integer"}]})
    ] = _owner_field(
        "Owning tenant. An integer means its decimal text. Defaults to the token's only tenant, or `default`."
    )
    scope: Text | None = None
    destination: Annotated[Text, converted_by(_check_job_destination)] = Field(
        "", description="Service that the job calls, used for rate limits and the circuit breaker."
    )
    delay: Duration | None = Field(None, description="Time to wait before the first attempt, such as `15m`.")
    at: Instant | None = Field(None, description="Earliest time of the first attempt.")
    priority: int = Field(
        DEFAULT_PRIORITY, ge=0, le=3, description="Priority in the job's handler or pool. 0 is highest."
    )
    policy: RetryPolicy | None = None
    if_pending: Text | None = None
    debounce: Duration | None = None
    max_wait: Duration | None = None
    lock: Text | None = Field(None, description="At most one job with this key runs at a time in the tenant.")
    sequence: Text | None = Field(
        None,
        description="Jobs with this key and the same tenant and destination run one at a time, in the order accepted.",
    )
    on_dead: _OnDead = None
    pool: Text | None = None
    timeout: Duration | None = None
    retry_on: Annotated[_Texts, AfterValidator(tuple)] | None = None
    metadata: Any = None
    on_failure: Text | None = None
    expires: Annotated[Text, converted_by(lambda text, name, caller: read_expires(text))] | None = None
    sensitive: bool = False


class NewJobs(_Body):
    """Jobs to enqueue."""

    jobs: list[NewJob] = Field(min_length=1, max_length=MAX_BATCH_SIZE, description="Jobs to enqueue atomically.")
    allow_unknown: _AllowUnknown = False


class NewBatch(_Body):
    """A batch of jobs, with callbacks."""

    jobs: list[NewJob] = Field(max_length=MAX_BATCH_SIZE, description="The members.")
    on_success: NewJob | None = Field(None, description="Job to enqueue once when every member has succeeded.")
    on_complete: NewJob | None = Field(None, description="Job to enqueue once when every member has finished.")
    key: _Key = None
    unique: bool = Field(False, description="Skip deduplication and always create a new batch.")
    tenant: Annotated[str, parsed_by(_resolve_batch_owner), WithJsonSchema(_NAME_SCHEMA)] = _owner_field()
    allow_unknown: _AllowUnknown = False


class NewMembers(_Body):
    """Jobs to add to a batch."""

    batch: Text
    jobs: list[NewJob] = Field(max_length=MAX_BATCH_SIZE, description="Jobs to add atomically.")
    allow_unknown: _AllowUnknown = False

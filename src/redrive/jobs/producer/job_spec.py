"""Job specifications, which are fully validated before the ledger is accessed."""

import secrets
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final, TypedDict, get_args

from redrive.domain import identity, keyless
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.delivery import HoldReason, NewDelivery
from redrive.domain.envelope import CURRENT_VERSION, payload_hash
from redrive.domain.filters import NamedTask
from redrive.domain.handlers import QUEUE_PREFIX, SWEEP, WEBHOOK
from redrive.domain.identity import UNIQUE, Key, Unique
from redrive.domain.job_options import (
    DEFAULT_PRIORITY,
    NO_OPTIONS,
    Expiry,
    RetryOn,
    UnsetPriority,
    check_expires,
    check_options,
    check_priority,
    early_expiry_error,
)
from redrive.domain.ordering import OnDead, OrderKey, parse_ordering
from redrive.domain.payload import canonical_json
from redrive.domain.payload_size import payload_limit
from redrive.domain.pending import IfPending, Merge, MergeMode
from redrive.domain.policy import JOBS, OnUnknown, Policy, ResolvedPolicy, omitted_fields
from redrive.domain.schedule import Overlap, Schedule, format_due_time
from redrive.domain.selectors import OMITTED
from redrive.domain.values import MAX_NAME, check_label, check_slug, due_time_us, duration_us, tenant_name
from redrive.errors import InvalidInput, UnknownHandler
from redrive.worker.parent_tenant import parent_tenant
lazy from redrive.worker.jobs import JobHandler

_JSON: Final = "application/json"
_NOT_HELD: Final = HoldReason.NONE
_NO_CHANGES: Final = Policy()
_UNSET_OPTIONS: Final = (None,) * 5
_DEBOUNCE_PERIODS: Final = 10
"""The default ``max_wait``, as a multiple of ``debounce``."""

if TYPE_CHECKING:

    class _Tenant:
        """Tells type checkers that a field accepts an integer, and holds its decimal text."""

        def __get__(self, instance: object, owner: object) -> str: ...
        def __set__(self, instance: object, value: str | int) -> None: ...

else:
    _Tenant = str | int


class EnqueueOptions(TypedDict, total=False):
    """The options of ``Redrive.enqueue`` that ``enqueue_async`` and ``Task.using`` also take."""

    key: Key | Unique
    tenant: str | int
    scope: str | None
    destination: str
    delay: float | timedelta | str | None
    at: datetime | None
    priority: int
    policy: Policy | None
    connection: Any
    if_pending: IfPending | None
    debounce: float | timedelta | str | None
    max_wait: float | timedelta | str | None
    lock: OrderKey | None
    sequence: OrderKey | None
    on_dead: OnDead | None
    pool: str | None
    timeout: float | timedelta | str | None
    retry_on: RetryOn | None
    metadata: Mapping[str, Any] | None
    on_failure: NamedTask | str | None
    expires: float | timedelta | str | datetime | None
    sensitive: bool


@dataclass(frozen=True, slots=True)
class JobSpec:
    """A job to enqueue with ``enqueue_many``.

    Attributes:
        handler: Name of the handler that runs the job.
        payload: JSON-serializable value passed to the handler.
        key: Idempotency key, such as an order ID, unique per handler and tenant. Without one, each enqueue creates
            a new job.
        tenant: Tenant that owns the job, used for fair scheduling, limits and access control. An integer means its
            decimal text. Defaults to the running job's tenant, or outside a job to ``default``.
        scope: Label for filtering deliveries within the tenant.
        destination: Service that the job calls, used for rate limits and the circuit breaker.
        delay: Time until the job is due: seconds, a timedelta or a string such as ``"15m"``, up to ten years.
        at: Timezone-aware due time, up to ten years ahead. Cannot be combined with ``delay``.
        priority: 0 (highest) to 3, among the jobs of a handler or of a named pool. Defaults to the handler's, or 2.
        policy: Changes to the handler's retry policy.
        if_pending: Deduplicate only against a job with this key that is waiting to run. ``keep`` leaves that job
            unchanged, ``replace`` gives it the new payload, and ``reschedule`` also gives it the new due time.
        debounce: Run with the newest payload once this key has not been enqueued for this long, such as ``"5s"``.
        max_wait: Longest time that ``debounce`` postpones a job. Defaults to ten times ``debounce``.
        lock: Key, such as an account ID. At most one job with this lock runs at a time in the tenant.
        sequence: Key, such as an order ID. Jobs with the same sequence and tenant run one at a time,
            in the order accepted.
        on_dead: ``block``, the default, stops the sequence if this job becomes a dead letter, until that is
            replayed or discarded. ``continue`` lets later deliveries overtake it.
        pool: Pool whose workers run the job. Defaults to the handler's pool, or else ``default``.
        timeout: Time limit per attempt: seconds, a timedelta or a string such as ``"30s"``. Defaults to the
            handler's.
        retry_on: The only exception classes to retry. Other exceptions dead-letter the job. Defaults to the
            handler's.
        metadata: JSON object of up to 4 KiB that middleware and the handler read as ``ctx.metadata``.
        on_failure: Task, or name of a task or handler, to enqueue if the job becomes a dead letter. Defaults to
            the handler's.
        expires: End the job as ``no_op`` unless it starts by this timezone-aware time, or within this duration of
            its due time, such as ``"20s"``. Defaults to the handler's, which ``"never"`` or None turns off.
        sensitive: Encrypt the job's payload, result and checkpoint with ``secret_keys``, and erase them after it
            succeeds or is cancelled. False does not override a sensitive handler.
    """

    handler: str
    payload: Any = None
    key: Key | Unique = UNIQUE
    tenant: _Tenant = DEFAULT_TENANT  # type: ignore[assignment]
    scope: str | None = None
    destination: str = ""
    delay: float | timedelta | str | None = None
    at: datetime | None = None
    priority: int = DEFAULT_PRIORITY
    policy: Policy | None = None
    if_pending: IfPending | None = None
    debounce: float | timedelta | str | None = None
    max_wait: float | timedelta | str | None = None
    lock: OrderKey | None = field(default=None, kw_only=True)
    sequence: OrderKey | None = field(default=None, kw_only=True)
    on_dead: OnDead | None = field(default=None, kw_only=True)
    pool: str | None = field(default=None, kw_only=True)
    timeout: float | timedelta | str | None = field(default=None, kw_only=True)
    retry_on: RetryOn | None = field(default=None, kw_only=True)
    metadata: Mapping[str, Any] | None = field(default=None, kw_only=True)
    on_failure: NamedTask | str | None = field(default=None, kw_only=True)
    expires: float | timedelta | str | datetime | None = field(default=OMITTED, kw_only=True)
    sensitive: bool = field(default=False, kw_only=True)

    def __post_init__(self) -> None:
        if type(self.tenant) is not str and self.tenant is not DEFAULT_TENANT:
            object.__setattr__(self, "tenant", tenant_name(self.tenant))


def with_parent_tenant(specs: Iterable[JobSpec]) -> list[JobSpec]:
    """Fill in omitted tenants. Call this after the enqueue middleware, which may name a tenant itself."""
    jobs = list(specs)
    if not any(job.tenant is DEFAULT_TENANT for job in jobs) or (tenant := parent_tenant()) is None:
        return jobs
    return [replace(job, tenant=tenant) if job.tenant is DEFAULT_TENANT else job for job in jobs]


def prepare_job(
    spec: JobSpec,
    known: JobHandler | None,
    allow_unknown: bool,
    max_payload_bytes: int,
    clock: Callable[[], int],
    registered_policy: Callable[[str], ResolvedPolicy | None] = lambda handler: None,
    has_legacy_ids: bool = True,
    encrypt: Callable[[NewDelivery], NewDelivery] | None = None,
) -> NewDelivery:
    """Validate a job and build its delivery.

    ``known`` is its handler, if registered in this application. Otherwise, ``registered_policy`` looks up its policy.
    ``has_legacy_ids`` is false if the ledger is known to have none, which saves deriving them. ``encrypt`` is needed
    for a sensitive job whose handler is not known.
    """
    name = spec.handler
    tenant, scope, destination, key = spec.tenant, spec.scope, spec.destination, spec.key
    if tenant is DEFAULT_TENANT:
        tenant = "default"
    # Only plain strings use the cached check, because other values may be unhashable.
    are_strings = type(name) is type(tenant) is type(destination) is str and (scope is None or type(scope) is str)
    (_check_names_cached if are_strings else _check_names)(name, tenant, scope, destination)
    _check_handler(name, known, allow_unknown)
    policy = _resolve_policy(spec, known, registered_policy)
    priority = check_priority(spec.priority)
    if spec.delay is not None and spec.at is not None:
        raise InvalidInput("pass either delay or at, not both", param="delay")
    body = canonical_json(spec.payload, payload_limit(max_payload_bytes))
    possible_ids: tuple[bytes, ...] = ()
    if key is UNIQUE:
        key = delivery_id = keyless.generated_id(time.time_ns(), secrets.token_bytes(keyless.RANDOM_BYTES))
    else:
        delivery_id = identity.delivery_id(name, tenant, key)
        if has_legacy_ids and identity.has_spellings(key):
            possible_ids = identity.possible_delivery_ids(name, tenant, key)
    delivery = NewDelivery(  # positional arguments are faster
        delivery_id,
        name,
        tenant,
        destination,
        policy,
        payload_hash(_JSON, body),
        body,
        _JSON,
        scope,
        CURRENT_VERSION if known is None else known.write_version,
        known.priority if known is not None and type(spec.priority) is UnsetPriority else priority,
        0 if spec.delay is None else duration_us(spec.delay, "delay"),
        None if spec.at is None else due_time_us(spec.at, clock()),
        _NOT_HELD,
        identity.key_text(key),
        possible_ids=possible_ids,
    )
    delivery = _apply_options(spec, known, delivery)
    if spec.expires is not OMITTED:
        delivery = _with_expiry(delivery, _own_expiry(spec, delivery, clock()))
    elif known is not None and known.expires_us is not None:
        delivery = _with_expiry(delivery, Expiry(known.expires_us))
    if spec.sensitive is not False or (known is not None and known.is_sensitive):
        return _encrypted(spec, known, delivery, encrypt)
    # Built-in queue handlers have an admit hook, which validates and completes the delivery.
    return delivery if known is None or known.admit is None else known.admit(delivery)


def _encrypted(
    spec: JobSpec, known: JobHandler | None, delivery: NewDelivery, encrypt: Callable[[NewDelivery], NewDelivery] | None
) -> NewDelivery:
    if not isinstance(spec.sensitive, bool):
        raise InvalidInput(f"sensitive must be True or False, not {type(spec.sensitive).__name__}", param="sensitive")
    if spec.handler.startswith(QUEUE_PREFIX):
        raise InvalidInput("a message cannot be sensitive, because its broker stores it unencrypted", param="sensitive")
    encrypt = encrypt if known is None else known.encrypt
    assert encrypt is not None
    return encrypt(delivery)


def _own_expiry(spec: JobSpec, delivery: NewDelivery, now: int) -> Expiry:
    """Validate a call's ``expires``. With an idempotency key it may have passed, because the call may be a repeat."""
    due_at = now + delivery.delay_us if delivery.available_at is None else delivery.available_at
    expiry = check_expires(spec.expires, due_at)
    if expiry.at is not None and expiry.at <= due_at:
        is_keyless = keyless.is_keyless_job(delivery.delivery_id, delivery.handler, delivery.tenant, delivery.key_text)
        if is_keyless or delivery.merge or expiry.at > now:
            raise early_expiry_error()
    return expiry


def _with_expiry(delivery: NewDelivery, expiry: Expiry) -> NewDelivery:
    return delivery.with_options((delivery.options or NO_OPTIONS)._replace(expires=expiry))


def _check_handler(name: str, known: JobHandler | None, allow_unknown: bool) -> None:
    if name == WEBHOOK:
        raise InvalidInput("webhooks are published, not enqueued", param="handler", hint="use publish()")
    if known is None and not allow_unknown:
        raise UnknownHandler(
            f"this application has no handler {name!r}",
            param="handler",
            hint="register it, or pass allow_unknown=True if another application executes it",
        )


def _apply_options(spec: JobSpec, known: JobHandler | None, delivery: NewDelivery) -> NewDelivery:
    """Validate and add the job's execution, merge and ordering options, which most jobs do not have."""
    pool = known.pool if spec.pool is None and known is not None else spec.pool
    if (options := (pool, spec.timeout, spec.retry_on, spec.metadata, spec.on_failure)) != _UNSET_OPTIONS:
        delivery = delivery.with_options(check_options(*options))
    if spec.if_pending is not None or spec.debounce is not None or spec.max_wait is not None:
        delivery = _apply_merge_options(spec, delivery)
    if spec.lock is not None or spec.sequence is not None or spec.on_dead is not None:
        delivery = delivery._replace(ordering=parse_ordering(spec.lock, spec.sequence, spec.on_dead))
    return delivery


def _apply_merge_options(spec: JobSpec, delivery: NewDelivery) -> NewDelivery:
    """Apply ``if_pending`` or ``debounce``. The key then names a series of jobs, each of which has a random ID."""
    if spec.key is UNIQUE:
        raise InvalidInput("if_pending and debounce require a key", param="key", hint="pass a key such as a user ID")
    delay = delivery.delay_us
    if spec.debounce is not None:
        if any(option is not None for option in (spec.if_pending, spec.delay, spec.at)):
            raise InvalidInput("debounce cannot be combined with if_pending, delay or at", param="debounce")
        delay = duration_us(spec.debounce, "debounce")
        max_wait = _DEBOUNCE_PERIODS * delay if spec.max_wait is None else duration_us(spec.max_wait, "max_wait")
        if max_wait < delay:
            raise InvalidInput("max_wait must be at least as long as debounce", param="max_wait")
        merge = Merge(delivery.delivery_id, MergeMode.DEBOUNCE, max_wait)
    elif spec.max_wait is not None:
        raise InvalidInput("max_wait requires debounce", param="max_wait")
    elif spec.if_pending in get_args(IfPending):
        merge = Merge(delivery.delivery_id, MergeMode(str(spec.if_pending)))
    else:
        raise InvalidInput("if_pending must be keep, replace or reschedule", param="if_pending")
    merge = merge._replace(possible_ids=delivery.possible_ids)
    return delivery._replace(delivery_id=secrets.token_bytes(16), possible_ids=(), delay_us=delay, merge=merge)


def prepare_scheduled_job(
    handlers: Mapping[str, JobHandler], max_payload_bytes: int, schedule: Schedule, due: int
) -> NewDelivery:
    """Build the delivery for a scheduled run."""
    handler = handlers.get(schedule.handler)
    spec = with_schedule_lock(scheduled_spec(schedule, due, handler), schedule)
    return prepare_job(spec, handler, False, max_payload_bytes, lambda: due)


def scheduled_spec(schedule: Schedule, due: int, handler: JobHandler | None) -> JobSpec:
    """Describe the job for a scheduled run, keyed by the schedule's name and nominal due time.

    A job that starts a sweep uses the same destination as the sweep's partitions. The policy's limits and pauses then
    cover the whole sweep, and the ledger can tell whether it is still running.
    """
    at = format_due_time(due)
    omits_due = handler is not None and handler.omits_due
    payload, key = {**schedule.payload, **({} if omits_due else {"due": at})}, f"{schedule.name}:{at}"
    policy = payload.get("policy") if schedule.handler == SWEEP else None
    destination = policy if isinstance(policy, str) else ""
    expires = OMITTED if schedule.expires_us is None else timedelta(microseconds=schedule.expires_us)
    return JobSpec(schedule.handler, payload, key, schedule.tenant, destination=destination, expires=expires)


def with_schedule_lock(spec: JobSpec, schedule: Schedule) -> JobSpec:
    """Give a run that may not overlap a lock, unless it has one. The scheduler does not see a recovered run."""
    if spec.lock is not None or schedule.overlap is Overlap.ALLOW or schedule.handler == SWEEP:
        return spec
    return replace(spec, lock=f"schedule:{schedule.name}"[:MAX_NAME].rstrip())


def _check_names(handler: object, tenant: object, scope: object, destination: object) -> None:
    check_slug(handler, "handler")
    check_label(tenant, "tenant")
    if scope is not None:
        check_label(scope, "scope")
    if destination != "":
        check_label(destination, "destination")


_check_names_cached = lru_cache(maxsize=16_384)(_check_names)
"""Cached validation, since most jobs use the same few names. Only valid strings are cached."""


def _resolve_policy(
    spec: JobSpec, handler: JobHandler | None, registered_policy: Callable[[str], ResolvedPolicy | None]
) -> ResolvedPolicy:
    """Overlay the handler's retry policy with the job's."""
    changes = spec.policy
    if changes is not None and not isinstance(changes, Policy):
        raise InvalidInput(f"policy must be a Policy, not {type(changes).__name__}", param="policy")
    if handler is None:
        return _resolve_foreign_policy(spec.handler, changes or _NO_CHANGES, registered_policy)
    if changes is None:
        return handler.policy
    if handler.confirm is None and changes.on_unknown is OnUnknown.CONFIRM:
        raise InvalidInput(
            f"unknown = confirm needs a confirm function, and handler {spec.handler!r} has none", param="policy"
        )
    return _overlay_cached(handler.policy, changes)


def _resolve_foreign_policy(
    handler: str, changes: Policy, registered_policy: Callable[[str], ResolvedPolicy | None]
) -> ResolvedPolicy:
    """Resolve the policy for another application's handler. Defaults could repeat a job that must run only once."""
    omitted = omitted_fields(changes)
    base = registered_policy(handler) if omitted else JOBS
    if base is None:
        raise InvalidInput(
            f"no worker has registered a handler {handler!r}, so its retry policy is unknown",
            param="policy",
            hint=f"check the name, start a worker that has this handler, or add to the policy: {', '.join(omitted)}",
        )
    return _overlay_cached(base, changes)


@lru_cache(maxsize=1024)
def _overlay_cached(base: ResolvedPolicy, changes: Policy) -> ResolvedPolicy:
    """Merge two policies. The result is cached, since most jobs use the same few."""
    return base.overlay(changes)


def check_callback_keys(batch_key: Key | Unique, **callbacks: JobSpec | None) -> None:
    """Refuse a callback with an idempotency key in a batch without one, because a repeated call is then a new batch."""
    for name, spec in callbacks.items():
        has_plain_key = (
            isinstance(spec, JobSpec) and spec.key is not UNIQUE and spec.if_pending is None and spec.debounce is None
        )
        if has_plain_key and batch_key is UNIQUE:
            raise InvalidInput(
                f"{name} has a key, but its batch has none",
                param="key",
                hint="nothing was enqueued; give that key to the batch, which enqueues each callback once",
            )

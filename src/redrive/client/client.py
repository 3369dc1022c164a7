"""The REST API client's entry point."""

import base64
import json
import secrets
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any, Self, cast

from redrive.client.http import Http
from redrive.client.remote import remote, remote_service
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.channels import read_channels
from redrive.domain.identity import UNIQUE, Key, Unique
from redrive.domain.job_options import DEFAULT_PRIORITY, RetryOn, UnsetPriority, check_options
from redrive.domain.key_json import write_key
from redrive.domain.keyless import request_key
from redrive.domain.ordering import OnDead, OrderKey, parse_ordering
from redrive.domain.pending import IfPending
from redrive.domain.policy import Policy, policy_table
from redrive.domain.text_values import with_text_values
from redrive.domain.values import check_event_version, check_label, duration_us, tenant_name
from redrive.jobs.producer.inheritance import with_parent_tenant
from redrive.jobs.producer.job_spec import JobSpec, check_callback_keys
from redrive.jobs.producer.results import Job, Publication, with_state_reader
from redrive.jobs.tasks.scalar_codec import dump_object
from redrive.operations.correct.entry import CorrectMixin
from redrive.operations.entry import VerbsMixin
from redrive.operations.erasure.entry import EraseTenantMixin
from redrive.operations.pause.entry import PauseMixin
from redrive.operations.recover.entry import RecoverMixin
from redrive.operations.resend.entry import ResendMixin
from redrive.operations.show.entry import ShowMixin
from redrive.process.argument_types import constructor_reports_wrong_types
from redrive.runtime.diagnosis import DiagnoseMixin
from redrive.worker.parent_tenant import parent_tenant, require_tenant
lazy from redrive.access.audit import Audit
lazy from redrive.access.tokens import Tokens
lazy from redrive.client.batches import RemoteBatch
lazy from redrive.client.bulk import RemoteBulk
lazy from redrive.client.recovery import RemoteDeadLetters
lazy from redrive.client.releases import RemoteReleases
lazy from redrive.endpoints.service import Endpoints
lazy from redrive.health.failures.service import Failures
lazy from redrive.health.why import Insight
lazy from redrive.jobs.batches import Batches
lazy from redrive.jobs.schedules.service import Schedules
lazy from redrive.jobs.schedules.tenant_schedules import TenantSchedules
lazy from redrive.operations.deliveries.service import Operations
lazy from redrive.operations.erasure.service import Erasures
lazy from redrive.operations.limits.service import Limits
lazy from redrive.operations.replays.plans import Plans
lazy from redrive.operations.replays.releases import Releases
lazy from redrive.operations.show.history import History
lazy from redrive.sweeps.service import Sweeps
lazy from redrive.webhooks.destinations import Destinations
lazy from redrive.webhooks.proxy_setting import ProxySetting
lazy from redrive.webhooks.publish import Event
lazy from redrive.webhooks.secrets import SecretUnavailable


@constructor_reports_wrong_types
class Client(EraseTenantMixin, ShowMixin, VerbsMixin):
    """A blocking, thread-safe REST API client that mirrors :class:`~redrive.Redrive`.

    The token identifies the caller, so the name in an ``actor`` argument is ignored. An ``Actor`` can only reduce the
    token's access. If the token is restricted to one tenant, the tenant name ``default`` refers to that tenant.

    Args:
        url: Base URL of the server, without ``/api/v1``.
        token: API token from ``redrive token create``.
        timeout_s: Timeout of each socket operation, in seconds.
        patience_s: Total seconds to keep retrying after temporary errors.
        proxy: HTTP CONNECT proxy for a server with a public address: a URL, which may have credentials, or
            ``env:NAME``.

    Raises:
        ConfigError: The URL or the token is malformed.
        InvalidInput: The proxy is malformed.
    """

    def __init__(
        self,
        url: str,
        token: str,
        *,
        timeout_s: float = 30.0,
        patience_s: float = 30.0,
        proxy: str | ProxySetting | None = None,
    ) -> None:
        self._http = Http(url, token, timeout_s, patience_s, proxy)
        self.ledger = RemoteClock(self._http.where)

    def close(self) -> None:
        """Close idle connections. The client remains usable."""
        self._http.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc: object) -> None:
        self.close()

    # Publishing and enqueuing

    def publish(
        self,
        event_type: str,
        payload: Any,
        *,
        event_id: Key | Unique = UNIQUE,
        tenant: str | int = DEFAULT_TENANT,
        scope: str | None = None,
        content_type: str = "application/json",
        occurred_at: datetime | None = None,
        destination: str | None = None,
        sequence: OrderKey | None = None,
        on_dead: OnDead | None = None,
        delay: timedelta | float | str | None = None,
        at: datetime | None = None,
        version: int | None = None,
        channels: Sequence[str] = (),
    ) -> Publication:
        """Publish an event to the tenant's subscribed destinations.

        Publishing is idempotent, so the request is retried if the response is lost.

        Args:
            event_type: Event type, such as ``order.paid``.
            payload: Request body, encoded as by :meth:`redrive.Redrive.publish`.
            event_id: Idempotency key. Without one, each call creates a new event.
            tenant: Tenant that owns the event. Required in a tenant's job.
            scope: Label for filtering deliveries within the tenant.
            content_type: Media type of the payload.
            occurred_at: Timezone-aware time of the event.
            destination: Name or ID of the only destination or endpoint that gets the event, if it subscribes to the
                event type.
            sequence: Key, such as an order ID. Each destination gets the events of a sequence
                one at a time, in the order accepted.
            on_dead: ``block``, the default, stops the sequence if a delivery becomes a dead letter, until that is
                replayed or discarded. ``continue`` lets later deliveries overtake it.
            delay: Time before the first attempt, as seconds, a timedelta or text such as ``15m``.
            at: Earliest time of the first attempt, as a timezone-aware datetime. Cannot be combined with ``delay``.
            version: Version of the payload's format, from 1 to 32,767. Sent in the ``redrive-event-version`` header.
            channels: Up to 10 names, such as a project's ID. A destination that is restricted to some channels gets
                the event only if it has one of them.

        Raises:
            Conflict: The event ID was already published with a different type, payload or option.
            NotFound: The tenant has no such ``destination``.
        """
        event = Event(
            event_type,
            payload,
            event_id,
            tenant_name(tenant),
            scope,
            content_type,
            occurred_at,
            destination,
            sequence=sequence,
            on_dead=on_dead,
            delay=delay,
            at=at,
            version=version,
            channels=channels,
        )
        return self.publish_many([event])[0]

    def publish_many(self, events: Iterable[Event]) -> list[Publication]:
        """Publish up to 500 events atomically. After a validation error or conflict, none is published."""
        response = self._http.post("/events", {"events": [_encode_event(event) for event in events]}, repeat=True)
        return [
            Publication(item["event"], item["created"], tuple(item["deliveries"]), item.get("warning"))
            for item in response["items"]
        ]

    def enqueue(
        self,
        handler: str,
        payload: Any = None,
        *,
        key: Key | Unique = UNIQUE,
        tenant: str | int = DEFAULT_TENANT,
        scope: str | None = None,
        destination: str = "",
        delay: float | timedelta | str | None = None,
        at: datetime | None = None,
        priority: int = DEFAULT_PRIORITY,
        policy: Policy | None = None,
        allow_unknown: bool = False,
        if_pending: IfPending | None = None,
        debounce: float | timedelta | str | None = None,
        max_wait: float | timedelta | str | None = None,
        lock: OrderKey | None = None,
        sequence: OrderKey | None = None,
        on_dead: OnDead | None = None,
        pool: str | None = None,
        timeout: float | timedelta | str | None = None,
        retry_on: RetryOn | None = None,
        metadata: Mapping[str, Any] | None = None,
    ) -> Job:
        """Enqueue a job. The request is retried if the response is lost.

        Args:
            handler: Name of a handler in the server's application.
            payload: JSON-serializable value passed to the handler.
            key: Idempotency key. Without one, each call creates a new job.
            tenant: Tenant that owns the job. Defaults to the running job's tenant.
            scope: Label for filtering deliveries within the tenant.
            destination: Service that the job calls, used for rate limits and the circuit breaker.
            delay: Time before the first attempt, as seconds, a timedelta or a string such as ``15m``.
            at: Timezone-aware earliest time of the first attempt.
            priority: 0 (highest) to 3, among the jobs of a handler or of a named pool. Defaults to the handler's, or 2.
            policy: Changes to the handler's retry policy.
            allow_unknown: Accept a handler that the server does not define.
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

        Raises:
            Conflict: The key was already used with a different payload.
        """
        spec = JobSpec(
            handler,
            payload,
            key,
            tenant_name(tenant),
            scope,
            destination,
            delay,
            at,
            priority,
            policy,
            if_pending,
            debounce,
            max_wait,
            lock=lock,
            sequence=sequence,
            on_dead=on_dead,
            pool=pool,
            timeout=timeout,
            retry_on=retry_on,
            metadata=metadata,
        )
        return self.enqueue_many([spec], allow_unknown=allow_unknown)[0]

    def enqueue_many(self, specs: Iterable[JobSpec], *, allow_unknown: bool = False) -> list[Job]:
        """Enqueue up to 500 jobs atomically. For ``allow_unknown``, see :meth:`enqueue`."""
        body = {"jobs": [_encode_job(spec) for spec in with_parent_tenant(specs)], "allow_unknown": allow_unknown}
        response = self._http.post("/jobs", body, repeat=True)
        jobs = [
            Job(item["delivery"], item["created"], item.get("state"), item.get("replaced"))
            for item in response["items"]
        ]
        return with_state_reader(jobs, lambda delivery_id: self.operations.show(delivery_id).disposition)

    # Batches

    def batch(
        self,
        specs: Iterable[JobSpec],
        *,
        on_success: JobSpec | None = None,
        on_complete: JobSpec | None = None,
        key: Key | Unique = UNIQUE,
        tenant: str | None = None,
        allow_unknown: bool = False,
    ) -> RemoteBatch:
        """Create a batch of up to 500 jobs atomically. See :meth:`redrive.Redrive.batch` for the arguments."""
        members, callbacks = list(specs), {"on_success": on_success, "on_complete": on_complete}
        check_callback_keys(key, **callbacks)  # the server sees only the random keys that replace missing ones
        tenant = None if tenant is None else tenant_name(tenant)
        tenant = tenant or next((spec.tenant for spec in (*members, *callbacks.values()) if spec), DEFAULT_TENANT)
        if tenant is DEFAULT_TENANT:
            tenant = parent_tenant() or tenant
        is_omitted = tenant is DEFAULT_TENANT or (tenant == "default" and bool(members))
        body = {
            "jobs": [_encode_member(spec, tenant) for spec in members],
            **{name: _encode_member(spec, tenant) for name, spec in callbacks.items() if spec is not None},
            **({} if is_omitted else {"tenant": tenant}),
            "key": _encode_key(key),
            "allow_unknown": allow_unknown,
        }
        response = self._http.post("/batches", body, repeat=True)
        return RemoteBatch(
            self._http, _encode_member, response["batch"], response["tenant"], created=response["created"]
        )

    def get_batch(self, batch_id: str) -> RemoteBatch:
        """Return the batch with this ``bch_`` ID. Raises :class:`NotFound` if there is none."""
        view = self.batches.show(batch_id)
        return RemoteBatch(self._http, _encode_member, view.id, view.tenant)

    @property
    def batches(self) -> Batches:
        """The interface for listing, inspecting and cancelling batches."""
        return remote_service(Batches, self._http)

    # Operator interfaces

    if TYPE_CHECKING:  # the type of remote() would keep only the first overload
        pause = PauseMixin.pause
    else:
        pause = remote(PauseMixin.pause)
    resume = remote(PauseMixin.resume)
    preview_resume = remote(PauseMixin.preview_resume)
    list_pauses = remote(PauseMixin.list_pauses)
    correct = remote(CorrectMixin.correct)
    diagnose = remote(DiagnoseMixin.diagnose)
    recover = remote(RecoverMixin.recover)
    preview_recovery = remote(RecoverMixin.preview_recovery)
    resend = remote(ResendMixin.resend)
    preview_resend = remote(ResendMixin.preview_resend)

    @property
    def operations(self) -> Operations:
        """The interface for deliveries, dead letters, pauses, workers and ledger status."""
        return remote_service(Operations, self._http)

    @property
    def destinations(self) -> Destinations:
        """The registry of webhook destinations.

        The API hides URL paths, so returned URLs end in ``/...``. ``update`` keeps the stored URL if it gets such a
        URL, and ``add`` rejects it.
        """
        return remote_service(Destinations, self._http)

    def endpoints(self, tenant: str | int | None = None) -> Endpoints:
        """Return the API for one tenant's webhook endpoints. ``tenant`` defaults to the token's only tenant.

        ``remove``, ``rotate_secret``, ``send_example``, ``resend`` and ``create`` without an ``idempotency_key`` are
        not repeated if the response is lost. :class:`~redrive.errors.RateLimited` is raised at once, with its
        ``retry_after_s``.
        """
        name = None if tenant is None else check_label(tenant_name(tenant), "tenant")
        return remote_service(Endpoints, self._http.raising(SecretUnavailable), name)

    @property
    def plans(self) -> Plans:
        """The interface for previewing, creating and approving replay plans."""
        return remote_service(Plans, self._http)

    @property
    def releases(self) -> Releases:
        """The interface for starting, halting and resuming replays."""
        return cast("Releases", RemoteReleases(self._http))

    @property
    def bulk(self) -> RemoteBulk:
        """The interface for retrying or cancelling many unfinished deliveries."""
        return RemoteBulk(self._http)

    @property
    def dead_letters(self) -> RemoteDeadLetters:
        """The interface for listing, discarding and correcting dead letters."""
        return RemoteDeadLetters(self._http)

    @property
    def limits(self) -> Limits:
        """The interface for rate, concurrency and queue depth limits."""
        return remote_service(Limits, self._http)

    @property
    def schedules(self) -> Schedules:
        """The interface for listing, running and pausing schedules."""
        return remote_service(Schedules, self._http)

    @property
    def tenant_schedules(self) -> TenantSchedules:
        """The interface for creating, changing, listing and deleting each tenant's schedules."""
        return remote_service(TenantSchedules, self._http)

    @property
    def erasures(self) -> Erasures:
        """The interface for previewing and following the erasure of a tenant."""
        return remote_service(Erasures, self._http)

    @property
    def tokens(self) -> Tokens:
        """The interface for revoking sign-in links and sessions."""
        return remote_service(Tokens, self._http)

    @property
    def sweeps(self) -> Sweeps:
        """The interface for previewing, running and inspecting cleanup sweeps."""
        return remote_service(Sweeps, self._http)

    @property
    def insight(self) -> Insight:
        """The interface for explaining delays and reading worker statistics."""
        return remote_service(Insight, self._http)

    @property
    def failures(self) -> Failures:
        """The interface for listing current failures."""
        return remote_service(Failures, self._http)

    @property
    def history(self) -> History:
        """The interface for timelines of events, destinations and replays."""
        return remote_service(History, self._http)

    @property
    def audit(self) -> Audit:
        """The interface for searching the audit log."""
        return remote_service(Audit, self._http)


class RemoteClock:
    """A stand-in for ``Redrive.ledger`` that provides only the local time and the server's address."""

    def __init__(self, where: str) -> None:
        self.where = where

    def estimate(self) -> int:
        """Return this host's Unix time in microseconds."""
        return time.time_ns() // 1000


def _encode_event(event: Event) -> dict[str, Any]:
    require_tenant(event.tenant, "publish an event")
    payload_fields: dict[str, Any]
    if isinstance(event.payload, str | bytes | bytearray | memoryview):
        body = event.payload.encode() if isinstance(event.payload, str) else bytes(event.payload)
        payload_fields = {"payload_base64": base64.b64encode(body).decode()}
    else:
        payload_fields = {"payload": with_text_values(event.payload, dump_object=dump_object)}
    fields = {
        "event_type": event.event_type,
        "event_id": _encode_key(event.event_id),
        "content_type": event.content_type,
        "destination": event.destination,
        "delay": None if event.delay is None else f"{duration_us(event.delay, 'delay')}us",
        "at": _encode_time(event.at),
        "version": None if event.version is None else check_event_version(event.version),
        "channels": list(read_channels(event.channels)) or None,
        **_ordering_fields(None, event.sequence, event.on_dead),
    }
    return (
        _without_none({**fields, **_ownership_fields(event), "occurred_at": _encode_time(event.occurred_at)})
        | payload_fields
    )


def _encode_job(spec: JobSpec) -> dict[str, Any]:
    policy = None if spec.policy is None else policy_table(spec.policy)
    timing = {"at": _encode_time(spec.at), "if_pending": spec.if_pending}
    for name in ("delay", "debounce", "max_wait", "timeout"):
        if (duration := getattr(spec, name)) is not None:
            timing[name] = f"{duration_us(duration, name)}us"
    options = check_options(spec.pool, spec.timeout, spec.retry_on, spec.metadata)
    fields = {
        "handler": spec.handler,
        "destination": spec.destination,
        **_ordering_fields(spec.lock, spec.sequence, spec.on_dead),
        "priority": None if isinstance(spec.priority, UnsetPriority) else spec.priority,
        "pool": options.pool,
        "retry_on": options.retry_on,
        "metadata": options.metadata and json.loads(options.metadata),
    }
    nullable = {"key": _encode_key(spec.key), "payload": spec.payload}
    return _without_none({**fields, **_ownership_fields(spec), **timing, "policy": policy}) | nullable


def _ordering_fields(lock: OrderKey | None, sequence: OrderKey | None, on_dead: OnDead | None) -> dict[str, Any]:
    """Validate and encode the ordering options."""
    if (ordering := parse_ordering(lock, sequence, on_dead)) is None:
        return {}
    return {"lock": ordering.lock, "sequence": ordering.sequence, "on_dead": on_dead}


def _encode_member(spec: JobSpec, tenant: str) -> dict[str, Any]:
    return _encode_job(replace(spec, tenant=tenant) if spec.tenant == "default" else spec)


def _without_none(fields: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value is not None}


def _ownership_fields(submission: Event | JobSpec) -> dict[str, Any]:
    return {"tenant": None if submission.tenant == "default" else submission.tenant, "scope": submission.scope}


def _encode_key(key: Key | Unique) -> Any:
    """Encode a key as JSON. ``UNIQUE`` becomes a random key, which makes the request safe to retry."""
    return write_key(request_key(secrets.token_bytes(16)) if key is UNIQUE else key)


def _encode_time(at: datetime | None) -> str | None:
    return None if at is None else at.isoformat()

"""The REST API client's entry point."""

import base64
import json
import secrets
import time
from collections.abc import Iterable
from dataclasses import replace
from datetime import datetime
from typing import TYPE_CHECKING, Any, Self, cast

from redrive.client.http import Http
from redrive.client.remote import remote, remote_service
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.channels import read_channels
from redrive.domain.identity import UNIQUE, Key, Unique
from redrive.domain.job_options import NEVER, UnsetPriority, check_options
from redrive.domain.key_json import write_key
from redrive.domain.keyless import request_key
from redrive.domain.ordering import OnDead, OrderKey, parse_ordering
from redrive.domain.payload_size import LARGEST_PAYLOAD
from redrive.domain.policy import policy_table
from redrive.domain.selectors import OMITTED, without_none
from redrive.domain.text_values import with_text_values
from redrive.domain.values import check_event_version, check_label, duration_us, tenant_name, utc_us
from redrive.errors import InvalidInput
from redrive.jobs.producer.job_spec import JobSpec, check_callback_keys, with_parent_tenant
from redrive.jobs.producer.results import Job, Publication, with_state_reader
from redrive.jobs.producer.submit import SubmitMixin
from redrive.jobs.tasks.scalar_codec import dump_object
from redrive.operations.cancel.entry import CancelMixin
from redrive.operations.correct.entry import CorrectMixin
from redrive.operations.erasure.entry import EraseTenantMixin
from redrive.operations.pause.entry import PauseMixin
from redrive.operations.recover.entry import RecoverMixin
from redrive.operations.resend.entry import ResendMixin
from redrive.operations.retry.entry import RetryMixin
from redrive.operations.show.entry import ShowMixin
from redrive.process.argument_types import constructor_reports_wrong_types
from redrive.runtime.diagnosis import DiagnoseMixin
from redrive.worker.parent_tenant import parent_tenant, require_tenant
lazy from redrive.access.audit import Audit
lazy from redrive.access.tokens import Tokens
lazy from redrive.client.batches import RemoteBatch
lazy from redrive.client.releases import RemoteReleases
lazy from redrive.endpoints.service import Endpoints
lazy from redrive.health.failures.service import Failures
lazy from redrive.health.why import Insight
lazy from redrive.jobs.batches import Batches
lazy from redrive.jobs.schedules.service import Schedules
lazy from redrive.jobs.schedules.tenant_schedules import TenantSchedules
lazy from redrive.operations.dead_letters.service import DeadLetters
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
class Client(SubmitMixin, EraseTenantMixin, ShowMixin):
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

    def publish_many(self, events: Iterable[Event], *, connection: None = None) -> list[Publication]:
        """Publish up to 500 events atomically. The request is retried if the response is lost."""
        _refuse_connection(connection)
        response = self._http.post("/events", {"events": [_encode_event(event) for event in events]}, repeat=True)
        return [
            Publication(item["event"], item["created"], tuple(item["deliveries"]), item.get("warning"))
            for item in response["items"]
        ]

    def enqueue_many(
        self, specs: Iterable[JobSpec], *, connection: None = None, allow_unknown: bool = False
    ) -> list[Job]:
        """Enqueue up to 500 jobs atomically. The request is retried if the response is lost."""
        _refuse_connection(connection)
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
    retry = remote(RetryMixin.retry)
    preview_retry = remote(RetryMixin.preview_retry)
    cancel = remote(CancelMixin.cancel)
    preview_cancellation = remote(CancelMixin.preview_cancellation)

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
    def dead_letters(self) -> DeadLetters:
        """The interface for listing, acknowledging and correcting dead letters."""
        return remote_service(DeadLetters, self._http)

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


def _refuse_connection(connection: object) -> None:
    if connection is not None:
        hint = "call it on a Redrive object with a database URL"
        raise InvalidInput(
            "the API cannot write in your transaction, so omit `connection`", param="connection", hint=hint
        )


def _encode_event(event: Event) -> dict[str, Any]:
    require_tenant(event.tenant, "publish an event")
    payload_fields: dict[str, Any]
    if isinstance(event.payload, str | bytes | bytearray | memoryview):
        body = event.payload.encode() if isinstance(event.payload, str) else bytes(event.payload)
        payload_fields = {"payload_base64": base64.b64encode(body).decode()}
    else:
        LARGEST_PAYLOAD.check_value(event.payload)  # only the server knows its own limit
        payload_fields = {"payload": with_text_values(event.payload, LARGEST_PAYLOAD, dump_object)}
    fields = {
        "event_type": event.event_type,
        "event_id": _encode_key(event.event_id),
        "content_type": event.content_type,
        "destination": event.destination,
        "sensitive": event.sensitive or None,
        "delay": None if event.delay is None else f"{duration_us(event.delay, 'delay')}us",
        "at": _encode_time(event.at),
        "version": None if event.version is None else check_event_version(event.version),
        "channels": list(read_channels(event.channels)) or None,
        **_ordering_fields(None, event.sequence, event.on_dead),
        "occurred_at": _encode_time(event.occurred_at),
    }
    return without_none(**fields, **_ownership_fields(event)) | payload_fields


def _encode_job(spec: JobSpec) -> dict[str, Any]:
    policy = None if spec.policy is None else policy_table(spec.policy)
    timing = {"at": _encode_time(spec.at), "if_pending": spec.if_pending}
    for name in ("delay", "debounce", "max_wait", "timeout"):
        if (duration := getattr(spec, name)) is not None:
            timing[name] = f"{duration_us(duration, name)}us"
    if isinstance(spec.expires, datetime):
        utc_us(spec.expires, "expires")  # refuses a time without a zone
        timing["expires"] = _encode_time(spec.expires)
    elif spec.expires in (None, NEVER):
        timing["expires"] = NEVER
    elif spec.expires is not OMITTED:
        timing["expires"] = f"{duration_us(spec.expires, 'expires')}us"
    options = check_options(spec.pool, spec.timeout, spec.retry_on, spec.metadata, spec.on_failure)
    fields = {
        "handler": spec.handler,
        "destination": spec.destination,
        **_ordering_fields(spec.lock, spec.sequence, spec.on_dead),
        "priority": None if isinstance(spec.priority, UnsetPriority) else spec.priority,
        "pool": options.pool,
        "sensitive": spec.sensitive or None,
        "retry_on": options.retry_on,
        "on_failure": options.on_failure,
        "metadata": options.metadata and json.loads(options.metadata),
    }
    nullable = {"key": _encode_key(spec.key), "payload": spec.payload}
    return without_none(**fields, **_ownership_fields(spec), **timing, policy=policy) | nullable


def _ordering_fields(lock: OrderKey | None, sequence: OrderKey | None, on_dead: OnDead | None) -> dict[str, Any]:
    """Validate and encode the ordering options."""
    if (ordering := parse_ordering(lock, sequence, on_dead)) is None:
        return {}
    return {"lock": ordering.lock, "sequence": ordering.sequence, "on_dead": on_dead}


def _encode_member(spec: JobSpec, tenant: str) -> dict[str, Any]:
    return _encode_job(replace(spec, tenant=tenant) if spec.tenant == "default" else spec)


def _ownership_fields(submission: Event | JobSpec) -> dict[str, Any]:
    return {"tenant": None if submission.tenant == "default" else submission.tenant, "scope": submission.scope}


def _encode_key(key: Key | Unique) -> Any:
    """Encode a key as JSON. ``UNIQUE`` becomes a random key, which makes the request safe to retry."""
    return write_key(request_key(secrets.token_bytes(16)) if key is UNIQUE else key)


def _encode_time(at: datetime | None) -> str | None:
    return None if at is None else at.isoformat()

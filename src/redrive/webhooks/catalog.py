"""In-memory caches of destinations and event schemas, refreshed when the registry changes."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Final, TypeVar

from redrive import tracing
from redrive.domain.event_filter import matches_any
from redrive.domain.policy import OnUnknown, Policy
from redrive.errors import InvalidInput, LedgerError, RedriveError
from redrive.ledger.base import Ledger
from redrive.ledger.tables import destinations
from redrive.ledger.tables.secret_expiry import rotation_hint
from redrive.ledger.tx import Tx
from redrive.webhooks.guard import AddressPolicy
from redrive.webhooks.headers import resolve_headers
from redrive.webhooks.model import Destination, load
from redrive.webhooks.outcomes import OutcomeTable
from redrive.webhooks.schemas import Schemas
from redrive.webhooks.secrets import Secret, SecretCache, SecretUnavailable, parse_ref
from redrive.webhooks.sender.request import Guard, HttpEndpoint, RequestTemplate
from redrive.webhooks.settings import DestinationSettings, filters_of, policy_of
from redrive.webhooks.signing import Signer
from redrive.webhooks.url import parse_url

T = TypeVar("T")
STALE_S: Final = 0.25
"""Seconds for which a worker may keep using a cached destination after another process changes it."""


VARYING: Final = (
    b"Content-Type",
    b"Webhook-Id",
    b"Webhook-Timestamp",
    b"Idempotency-Key",
    b"Redrive-Event-Id",
    b"Redrive-Event-Type",
    b"Redrive-Attempt",
    b"Redrive-Attempt-Id",
)
"""Per-request headers, in order. :data:`SIGNATURE` is appended if the destination has signing secrets."""
SIGNATURE: Final = b"Webhook-Signature"


@dataclass(frozen=True, slots=True)
class Subscriber:
    """The fields of a destination that are needed to create a delivery for it."""

    destination_id: str
    scope: str | None
    policy: Policy
    enabled: bool


class FanOut:
    """Cache of the destinations subscribed to each event type, consistent with the caller's transaction."""

    def __init__(self) -> None:
        self._revision: int | None = None
        self._matches: dict[tuple[str, str], list[Subscriber]] = {}

    def refresh(self, tx: Tx) -> None:
        """Clear the cache if the registry has changed. Call once per transaction, before :meth:`subscribers`."""
        revision = destinations.revision(tx)
        if revision != self._revision or len(self._matches) > 50_000:
            self._matches.clear()
            self._revision = revision

    def subscribers(self, tx: Tx, tenant: str, event_type: str) -> list[Subscriber]:
        """Return the tenant's destinations that subscribe to the event type, ordered by ID."""
        subscribers = self._matches.get((tenant, event_type))
        if subscribers is None:
            subscribers = self._matches[tenant, event_type] = self._match(tx, tenant, event_type)
        return subscribers

    def _match(self, tx: Tx, tenant: str, event_type: str) -> list[Subscriber]:
        rows = sorted(destinations.listed(tx, tenant), key=lambda row: row.destination_id)
        return [
            Subscriber(row.destination_id, row.scope, policy_of(row.settings), bool(row.enabled))
            for row in rows
            if matches_any(filters_of(destinations.filters_of(tx, row.destination_id)), event_type)
        ]


@lru_cache(maxsize=256)
def _address_check(policy: AddressPolicy) -> Guard:
    """Return the policy's SSRF check, cached so that endpoints with equal policies can share connections."""
    return policy.judge


class CompiledDestination:
    """A destination with its URL parsed and its outcome table built. Secrets are loaded on demand."""

    def __init__(
        self,
        destination: Destination,
        guard: AddressPolicy,
        secrets: SecretCache,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        settings = destination.settings
        self.destination = destination
        self.settings: DestinationSettings = settings
        self.enabled = destination.enabled
        self.table: OutcomeTable = settings.table()
        self.fresh = settings.policy.on_unknown is OnUnknown.HOLD
        """Whether to use a new connection per request. A stale one could cause an unknown outcome and a manual review.
        """
        self._secrets = secrets
        self._clock = clock
        self._guard = replace(guard, allow_http=guard.allow_http and settings.allow_http)
        target = parse_url(settings.url)
        self.forbidden = False
        try:
            self._guard.check_target(target)
        except Exception:
            self.forbidden = True
        self.path = target.target
        self._target = target
        self._refs = [(parse_ref(secret.ref), secret.until) for secret in settings.secrets]
        self._signer: tuple[list[Secret], Signer] | None = None
        self._cached_template: (
            tuple[tuple[bytes | None, tuple[tuple[bytes, bytes], ...], bool, bool], RequestTemplate] | None
        ) = None
        self._prepared: tuple[RequestTemplate, Signer | None] | None = None
        self._prepared_until = 0.0
        self.traced = False
        """Whether the request template ends with a trace context header."""

    @property
    def address(self) -> tuple[str, int]:
        """The host and port that requests go to."""
        return self._target.host, self._target.port

    def ready(self, now_us: int) -> tuple[RequestTemplate, Signer | None]:
        """Return the request template and the signer, or raise ``SecretUnavailable``.

        Secrets are rechecked every :data:`STALE_S` seconds. Both objects are reused until a secret changes.
        """
        now = self._clock()
        if self._prepared is None or now >= self._prepared_until:
            self._prepared = None  # stop using the old secret even if reloading it fails
            signer = self._current_signer(now_us)
            self._prepared = (self._build_template(signed=signer is not None), signer)
            self._prepared_until = now + STALE_S
        return self._prepared

    def _build_template(self, *, signed: bool) -> RequestTemplate:
        settings = self.settings
        authorization = None
        if settings.proxy_authorization is not None:
            authorization = self._secrets.resolve(parse_ref(settings.proxy_authorization)).reveal()
        headers = tuple(resolve_headers(settings.headers, self._secrets.resolve))
        self.traced = tracing.active is not None and not any(name.lower() == b"traceparent" for name, _ in headers)
        cache_key = (authorization, headers, signed, self.traced)
        if self._cached_template is None or self._cached_template[0] != cache_key:
            target = self._target
            endpoint = HttpEndpoint(
                target.scheme,
                target.host,
                target.port,
                _address_check(self._guard),
                settings.tls(),
                settings.proxy_address(authorization),
                local_names=bool(self._guard.allowed_private),
            )
            # Reuse the endpoint and its connections. Only the proxy authorization can change its identity.
            if self._cached_template is not None and self._cached_template[0][0] == authorization:
                endpoint = self._cached_template[1].endpoint
            template = RequestTemplate(
                endpoint,
                self.path,
                VARYING + ((SIGNATURE,) if signed else ()) + ((tracing.HEADER,) if self.traced else ()),
                cache_key[1],
                settings.timeouts,
                fresh=self.fresh,
                max_response_body=settings.max_response_body,
            )
            self._cached_template = (cache_key, template)
        return self._cached_template[1]

    def _current_signer(self, now_us: int) -> Signer | None:
        """Return a signer for all unexpired secrets, or None if the destination is configured without secrets."""
        if not self._refs:
            return None
        refs = [ref for ref, until in self._refs if until is None or until > now_us]
        if not refs:
            raise SecretUnavailable(
                "every signing secret has expired, and requests are never sent unsigned",
                param="secrets",
                hint=rotation_hint(self.destination.tenant, self.destination.name),
            )
        current_secrets = [self._secrets.resolve(ref) for ref in refs]
        # The cache returns the same object until a secret's value changes.
        cached = self._signer
        if (
            cached is None
            or len(cached[0]) != len(current_secrets)
            or any(
                cached_secret is not current_secret
                for cached_secret, current_secret in zip(*cached[:1], current_secrets, strict=True)
            )
        ):
            for ref, secret in zip(refs, current_secrets, strict=True):
                try:
                    Signer([secret])
                except InvalidInput as exc:
                    # A malformed secret is a local configuration error, like a missing one.
                    raise SecretUnavailable(
                        f"the secret {ref} cannot be used: {exc.message}", param="secrets"
                    ) from None
            cached = self._signer = (current_secrets, Signer(current_secrets, self.destination.destination_id))
        return cached[1]


class DestinationCache:
    """A worker's cache of destinations and event schemas."""

    def __init__(self, ledger: Ledger, guard: AddressPolicy, clock: Callable[[], float] = time.monotonic) -> None:
        self._ledger = ledger
        self._guard = guard
        self._clock = clock
        self._secrets = SecretCache()
        self._revision: int | None = None
        self._checked_at = float("-inf")
        self._destinations: dict[str, CompiledDestination | None] = {}
        self._schemas: Schemas | None = None
        self._failure: LedgerError | None = None
        self._retry_at = 0.0

    def forget(self) -> None:
        """Force a check for registry changes on the next lookup."""
        self._checked_at = float("-inf")

    def destination(self, destination_id: str) -> CompiledDestination | None:
        """Return the compiled destination, or None if the ID does not exist."""
        self._refresh()
        try:
            return self._destinations[destination_id]
        except KeyError:
            pass

        def query(tx: Tx) -> CompiledDestination | None:
            row = destinations.find(tx, destination_id)
            return None if row is None else CompiledDestination(load(tx, row), self._guard, self._secrets)

        compiled = self._destinations[destination_id] = self._read(query)
        return compiled

    def account(self, destination_id: str) -> str:
        """Return a key that is equal for destinations that share an account on the receiving service.

        The key is based on the ``credential_scope`` setting if there is one, otherwise it is the destination ID.
        """
        try:
            compiled = self.destination(destination_id)
        except RedriveError:
            return destination_id
        scope = None if compiled is None else compiled.settings.credential_scope
        return destination_id if scope is None else f"credential {scope}"

    def schemas(self) -> Schemas:
        """Return the compiled JSON Schemas of all event types."""
        self._refresh()
        if self._schemas is None:
            schemas = Schemas()
            for event_type, text in self._read(destinations.schemas):
                schemas.register(event_type, text)
            self._schemas = schemas
        return self._schemas

    def _refresh(self) -> None:
        now = self._clock()
        if now - self._checked_at < STALE_S:
            return
        self._checked_at = now
        revision = self._read(destinations.revision)
        if revision != self._revision:
            self._revision = revision
            self._destinations.clear()
            self._schemas = None

    def _read(self, query: Callable[[Tx], T]) -> T:
        """Query the ledger, caching a failure for :data:`STALE_S` or the time it took to fail, whichever is longer.

        This runs on the worker's event loop, which an unresponsive database blocks for seconds. Caching the error
        avoids one wait per webhook and leaves the loop free at least half of the time.
        """
        failure, started_at = self._failure, self._clock()
        if failure is not None and started_at < self._retry_at:
            raise failure.with_traceback(None)
        try:
            result = self._ledger.read_sync(query)
        except LedgerError as exc:
            failed_at = self._clock()
            self._failure, self._retry_at = exc, failed_at + max(STALE_S, failed_at - started_at)
            raise
        self._failure = None
        return result

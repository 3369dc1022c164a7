"""A destination prepared for sending: its parsed URL, request template and signer."""

import time
from dataclasses import replace
from functools import lru_cache
from math import inf
from typing import Final

from redrive import tracing
from redrive.domain.event_filter import filter_matches
from redrive.domain.policy import OnUnknown
from redrive.errors import InvalidInput
from redrive.ledger.tables.secret_expiry import rotation_hint
from redrive.webhooks.guard import AddressPolicy
from redrive.webhooks.headers import resolve_headers
from redrive.webhooks.model import Destination
from redrive.webhooks.outcomes import OutcomeTable
from redrive.webhooks.proxy_setting import ProxyConfig
from redrive.webhooks.secrets import Secret, SecretCache, SecretRef, SecretUnavailable, parse_ref
from redrive.webhooks.sender.request import ExcludedHosts, Guard, HttpEndpoint, PreparedRequest, Proxy, RequestTemplate
from redrive.webhooks.settings import DestinationSettings
from redrive.webhooks.signature_formats import STANDARD
from redrive.webhooks.signing import Signer
from redrive.webhooks.stored_secrets import StoredSecrets
from redrive.webhooks.url import parse_url

CACHE_TTL_S: Final = 0.25
"""Seconds for which a worker may keep using a cached destination after another process changes it."""
PER_REQUEST_HEADERS: Final = (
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
STANDARD_HEADERS: Final = slice(1, 3)
"""The position of the Standard Webhooks headers, which are omitted if the destination uses only other formats."""
_WITHOUT_STANDARD: Final = PER_REQUEST_HEADERS[: STANDARD_HEADERS.start] + PER_REQUEST_HEADERS[STANDARD_HEADERS.stop :]


@lru_cache(maxsize=256)
def _address_check(policy: AddressPolicy) -> Guard:
    """Return the policy's SSRF check, cached so that endpoints with equal policies can share connections."""
    return policy._judge


class CompiledDestination:
    """A destination with its URL parsed and its outcome table built. Secrets are loaded on demand."""

    def __init__(
        self,
        destination: Destination,
        guard: AddressPolicy,
        secrets: SecretCache,
        *,
        stored: StoredSecrets | None = None,
        excluded: ExcludedHosts | None = None,
        proxy: ProxyConfig | None = None,
    ) -> None:
        settings = destination.settings
        self.destination = destination
        self.settings: DestinationSettings = settings
        self.enabled = destination.enabled
        self.table: OutcomeTable = settings._table()
        self.fresh = settings.policy.on_unknown is OnUnknown.HOLD
        """Whether to use a new connection per request. A stale one could cause an unknown outcome and a manual review.
        """
        self.uses_standard = STANDARD in settings.signatures
        self.uses_other_schemes = settings.signatures != (STANDARD,)
        self._stored = stored
        self._excluded = excluded
        self._proxy_config = proxy or ProxyConfig()
        self._secrets = secrets
        target = parse_url(settings.url)
        self._address_policy = (
            guard._for_service(target.port) if destination.service else settings.address_policy(guard)
        )
        self.forbidden = False
        try:
            self._address_policy._check_target(target)
        except Exception:
            self.forbidden = True
        self.path = target.target
        self._target = target
        self._secret_refs = tuple((parse_ref(secret.ref), secret.until) for secret in settings.secrets)
        self._secrets_can_change = any(until is not None for _, until in self._secret_refs)
        """Whether a secret expires or is read from this host. Changing a stored secret replaces this object."""
        self._signer: tuple[list[Secret], Signer] | None = None
        """The cached signer, with the secrets from which it was built."""
        self._cached_template: (
            tuple[tuple[Proxy | None, tuple[tuple[bytes, bytes], ...], bool, bool], RequestTemplate] | None
        ) = None
        """The cached request template, keyed by (proxy, headers, is signed, is traced)."""
        self._prepared: tuple[RequestTemplate, Signer | None] | None = None
        """The last result of :meth:`ready`, reused until ``_prepared_until``, when the secrets are read again."""
        self._prepared_until = 0.0
        self._tracer = tracing.active
        self.traced = False
        """Whether the request template ends with a trace context header."""

    @property
    def address(self) -> tuple[str, int]:
        """The host and port that requests go to."""
        return self._target.host, self._target.port

    def ready(self, now_us: int) -> tuple[RequestTemplate, Signer | None]:
        """Return the request template and the signer, or raise ``SecretUnavailable``.

        Secrets that can change are rechecked every :data:`CACHE_TTL_S` seconds. Both objects are reused until one does.
        """
        now = time.monotonic()
        if self._prepared is None or now >= self._prepared_until or self._tracer is not tracing.active:
            self._tracer = tracing.active
            self._prepared = None  # stop using the old secret even if reloading it fails
            signer = self._current_signer(now_us)
            self._prepared = (self._build_template(signed=signer is not None), signer)
            self._prepared_until = now + CACHE_TTL_S if self._secrets_can_change else inf
        return self._prepared

    def timeout_s(self, event_type: str | None) -> float:
        """Return the seconds that the receiver has to respond to an event of a type."""
        service = self.destination.service
        rule = None if service is None else service.rule_for(event_type)
        return self.settings.timeouts.total if rule is None else rule.timeout_s

    def apply_type_rule(self, request: PreparedRequest, event_type: str | None) -> PreparedRequest:
        """Give a request the settings that its service declares for the job type, and return it."""
        service = self.destination.service
        if service is not None and (rule := service.rule_for(event_type)) is not None:
            request.timeouts = request.timeouts._for_job(rule.timeout_s)
            request.fresh |= rule.policy.on_unknown is OnUnknown.HOLD
        return request

    def subscribes_to(self, event_type: str) -> bool:
        """Return whether the destination's current filters match an event type."""
        if self.destination.is_endpoint and event_type.startswith("redrive."):
            return False  # redrive's own events are not for customers, even if a delivery is stored
        filters = self.settings.event_types
        return not filters or any(filter_matches(event_filter, event_type) for event_filter in filters)

    def secret_texts(self, now_us: int) -> tuple[str, ...]:
        """Return the unexpired signing secrets, newest first, or raise ``SecretUnavailable``."""
        return tuple(
            self._resolve(ref).reveal().decode("utf-8", "surrogateescape") for ref in self._current_refs(now_us)
        )

    def stored_values(self) -> list[bytes]:
        """Return the stored secrets that have been decrypted for its requests."""
        return [] if self._stored is None else self._stored.resolved_values()

    def _resolve(self, ref: SecretRef) -> Secret:
        if ref.kind == "stored" and self._stored is not None:
            return self._stored.resolve(str(ref))
        self._secrets_can_change = True
        return self._secrets.resolve(ref)

    def _current_proxy(self) -> Proxy | None:
        settings = self.settings
        authorization = None
        if settings.proxy_authorization is not None:
            authorization = self._resolve(parse_ref(settings.proxy_authorization)).reveal()
        proxy = self._proxy_config.choose(settings.proxy, self._resolve, is_internal=self.destination.is_internal)
        if proxy is None or settings.proxy is None or authorization is None:
            return proxy
        return replace(proxy, authorization=authorization)

    def _build_template(self, *, signed: bool) -> RequestTemplate:
        settings = self.settings
        proxy = self._current_proxy()
        headers = tuple(resolve_headers(settings.headers, self._resolve))
        self.traced = tracing.active is not None and not any(name.lower() == b"traceparent" for name, _ in headers)
        cache_key = (proxy, headers, signed, self.traced)
        if self._cached_template is None or self._cached_template[0] != cache_key:
            target = self._target
            endpoint = HttpEndpoint(
                target.scheme,
                target.host,
                target.port,
                _address_check(self._address_policy),
                settings._tls(),
                proxy,
                local_names=bool(self._address_policy.allowed_private),
                excluded=self._excluded,
            )
            # Reuse the endpoint and its connections. Only the proxy can change its identity.
            if self._cached_template is not None and self._cached_template[0][0] == proxy:
                endpoint = self._cached_template[1].endpoint
            template = RequestTemplate(
                endpoint,
                self.path,
                (PER_REQUEST_HEADERS if self.uses_standard else _WITHOUT_STANDARD)
                + ((SIGNATURE,) if signed else ())
                + ((tracing.HEADER,) if self.traced else ()),
                cache_key[1],
                settings.timeouts,
                fresh=self.fresh,
                max_response_body=settings.max_response_body,
            )
            self._cached_template = (cache_key, template)
        return self._cached_template[1]

    def _current_refs(self, now_us: int) -> list[SecretRef]:
        """Return the references of the unexpired signing secrets. Raises ``SecretUnavailable`` if all have expired."""
        refs = [ref for ref, until in self._secret_refs if until is None or until > now_us]
        if self._secret_refs and not refs:
            raise SecretUnavailable(
                "every signing secret has expired, and requests are never sent unsigned",
                param="secrets",
                hint=rotation_hint(self.destination.tenant, self.destination.name),
            )
        return refs

    def _current_signer(self, now_us: int) -> Signer | None:
        """Return a Standard Webhooks signer for all unexpired secrets, or None if the destination needs none."""
        if not self._secret_refs or not self.uses_standard:
            return None
        refs = self._current_refs(now_us)
        current_secrets = [self._resolve(ref) for ref in refs]
        if self._signer is None or self._signer[0] != current_secrets:
            text_keys = self.settings._allows_text_keys
            try:
                signer = Signer(current_secrets, self.destination.destination_id, text_keys=text_keys)
            except InvalidInput:
                for ref, secret in zip(refs, current_secrets, strict=True):
                    _check_signing_secret(ref, secret, text_keys=text_keys)
                raise
            self._signer = (current_secrets, signer)
        return self._signer[1]


def _check_signing_secret(ref: SecretRef, secret: Secret, *, text_keys: bool) -> None:
    """Raise ``SecretUnavailable`` for a malformed secret, which is a local configuration error like a missing one."""
    try:
        Signer([secret], text_keys=text_keys)
    except InvalidInput as exc:
        raise SecretUnavailable(f"the secret {ref} cannot be used: {exc.message}", param="secrets") from None

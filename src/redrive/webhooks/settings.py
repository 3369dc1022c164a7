"""Destination settings, validated on creation and stored as JSON.

Secrets and sensitive headers are stored only as references (``env:NAME``, ``file:PATH``, ``stored:secret-NUMBER``).
"""

import hashlib
import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field, fields, replace
from functools import lru_cache
from pathlib import PurePosixPath
from typing import Any, Final, Self

from redrive.domain.channels import read_channels
from redrive.domain.event_filter import EventFilter
from redrive.domain.policy import WEBHOOKS, OnUnknown, PolicyField, ResolvedPolicy
from redrive.domain.services import SERVICE_KEY
from redrive.domain.units import Microseconds, refuse_unix_seconds
from redrive.domain.values import check_label, check_slug
from redrive.errors import InvalidInput
from redrive.process.argument_types import constructor_reports_wrong_types
from redrive.webhooks.guard import AddressPolicy
from redrive.webhooks.headers import check_headers, is_reserved
from redrive.webhooks.masking import MaskedUrl
from redrive.webhooks.outcomes import DUPLICATE_HEADER, OutcomeTable
from redrive.webhooks.proxy_setting import storable_proxy
from redrive.webhooks.secrets import parse_ref
from redrive.webhooks.sender.request import Timeouts, Tls
from redrive.webhooks.signature_formats import STANDARD, read_signatures
from redrive.webhooks.signing import MAX_SECRETS
from redrive.webhooks.url import ParsedUrl, parse_url

MAX_EXCERPT_CHARS: Final = 1000
MAX_FILTERS: Final = 64
_MAX_SHARED: Final = 256
_STANDARD_ONLY: Final = (STANDARD,)
_DECODER: Final = json.JSONDecoder()


class _Default(str):
    __slots__ = ()


DEFAULT_CERTIFICATE: Final[str] = _Default("permanent")
"""The default of ``certificate``. Unlike an explicit ``"permanent"``, an internal destination replaces it."""
DEFAULT_ACKNOWLEDGE: Final[str] = _Default("2xx")
"""The default of ``acknowledge``, which an internal destination also replaces."""


@dataclass(frozen=True, slots=True)
class SigningSecret:
    """A reference to a webhook signing secret.

    Attributes:
        ref: ``env:NAME`` or ``file:/absolute/path``.
        until: Unix time in microseconds at which the secret stops being used. None means no expiry. If all of
            a destination's secrets have expired, its deliveries are deferred.
    """

    ref: str
    until: int | None = None

    def __post_init__(self) -> None:
        refuse_unix_seconds(self, "until")


@constructor_reports_wrong_types
@dataclass(frozen=True, slots=True)
class DestinationSettings:
    """The configuration of a webhook destination.

    Attributes:
        url: URL that receives the POST requests.
        event_types: Up to 64 filters, such as ``order.paid``, ``order.*`` or ``*``. Empty means all events or, for
            an internal destination, only those addressed to it.
        scope: Scope assigned to deliveries whose event has none.
        policy: Retry policy. Omitted fields have the defaults for webhooks.
        timeouts: Request timeouts, in seconds.
        headers: Custom headers as (name, value) pairs. Credentials must be secret references.
        secrets: Up to 8 signing secrets, newest first. Without any, requests are unsigned.
        acknowledge: Statuses that count as delivered, such as ``2xx`` or ``200-204,409``. The default for an
            internal destination is ``204``.
        duplicate_status: A status that counts as delivered and reports a duplicate.
        duplicate_header: Response header that reports a duplicate when its value is ``true``.
        overrides: (status or range, outcome) pairs, such as ``("404", "retryable")``.
        certificate: Outcome of a TLS certificate error: ``permanent`` or ``retryable``. The default for an internal
            destination is ``retryable``.
        confirm: Name of a function registered with ``Redrive.confirm``. Required if ``policy.on_unknown`` is
            ``confirm``.
        allow_http: Allow a plain HTTP URL. The SSRF policy must allow it too.
        ca_file: Absolute path of a CA bundle to use instead of the system's.
        client_cert_file: Absolute path of the client certificate for mutual TLS.
        client_key_file: Absolute path of the client certificate's private key.
        proxy: HTTP CONNECT proxy to use instead of the application's: ``host:port``, a URL, or a secret reference to
            a URL with credentials.
        proxy_authorization: Secret reference for the Proxy-Authorization header.
        excerpt: Characters of an unsuccessful response's body to store after redaction, from 0 to 1,000.
        max_response_body: Maximum bytes of a response body to read, up to 16 MiB.
        credential_scope: Name shared by destinations that use one account at the receiver and are rate limited
            together.
        signatures: Names of the signature formats and functions that sign each request, such as ``standard``,
            ``github``, ``stripe`` or ``svix``.
        channels: Up to 10 names. If there are any, the destination gets only the events that have one of them.
        reports_outcomes: Read each job's outcome from the JSON body of a failed response, and retry any other failed
            response. Only for an internal destination.

    Raises:
        InvalidInput: A setting is invalid.
    """

    url: str
    event_types: tuple[str, ...] = ()
    scope: str | None = None
    policy: PolicyField = WEBHOOKS  # type: ignore[assignment]
    timeouts: Timeouts = field(default_factory=Timeouts)
    headers: tuple[tuple[str, str], ...] = ()
    secrets: tuple[SigningSecret, ...] = ()
    acknowledge: str = DEFAULT_ACKNOWLEDGE
    duplicate_status: int | None = None
    duplicate_header: str = DUPLICATE_HEADER
    overrides: tuple[tuple[str, str], ...] = ()
    certificate: str = DEFAULT_CERTIFICATE
    confirm: str | None = None
    allow_http: bool = False
    ca_file: str | None = None
    client_cert_file: str | None = None
    client_key_file: str | None = None
    proxy: str | None = None
    proxy_authorization: str | None = None
    excerpt: int = 0
    max_response_body: int = 65_536
    credential_scope: str | None = None
    signatures: tuple[str, ...] = _STANDARD_ONLY
    channels: tuple[str, ...] = ()
    reports_outcomes: bool = False

    def __post_init__(self) -> None:
        parse_url(self.url)
        if len(self.event_types) > MAX_FILTERS:
            raise InvalidInput(f"a destination can have at most {MAX_FILTERS} event types", param="event_types")
        for text in self.event_types:
            EventFilter.parse(text)
        if self.scope is not None:
            check_label(self.scope, "scope")
        if self.credential_scope is not None:
            check_label(self.credential_scope, "credential_scope")
        object.__setattr__(self, "headers", check_headers(self.headers))
        if len(self.secrets) > MAX_SECRETS:
            raise InvalidInput(f"a destination can have at most {MAX_SECRETS} secrets", param="secrets")
        for secret in self.secrets:
            parse_ref(secret.ref, "secrets")
        if self.signatures != _STANDARD_ONLY:
            object.__setattr__(self, "signatures", read_signatures(self.signatures))
        object.__setattr__(self, "channels", read_channels(self.channels))
        self._table()
        if type(self.policy) is not ResolvedPolicy:
            object.__setattr__(self, "policy", WEBHOOKS.overlay(self.policy))
        if self.policy.on_unknown is OnUnknown.CONFIRM and self.confirm is None:
            raise InvalidInput(
                "unknown = confirm needs the name of a confirm function",
                param="confirm",
                hint='register one with @app.confirm("name") and set confirm to that name',
            )
        if self.confirm is not None:
            check_slug(self.confirm, "confirm")
        for name in ("ca_file", "client_cert_file", "client_key_file"):
            value = getattr(self, name)
            if value is not None and (not PurePosixPath(value).is_absolute() or not value.isprintable()):
                raise InvalidInput(f"{name} must be an absolute path without control characters", param=name)
        if self.client_key_file is not None and self.client_cert_file is None:
            raise InvalidInput("client_key_file needs client_cert_file", param="client_key_file")
        if self.proxy_authorization is not None:
            parse_ref(self.proxy_authorization, "proxy_authorization")
        if self.proxy is not None:
            object.__setattr__(self, "proxy", storable_proxy(self.proxy))
        if not 0 <= self.excerpt <= MAX_EXCERPT_CHARS:
            raise InvalidInput(f"excerpt must be 0 to {MAX_EXCERPT_CHARS} characters", param="excerpt")
        if not 0 <= self.max_response_body <= 16 * 1024 * 1024:
            raise InvalidInput("max_response_body must be 0 to 16 MiB", param="max_response_body")

    def _filters(self) -> tuple[EventFilter, ...]:
        """Return the parsed event type filters. The default matches all events."""
        return filters_of(self.event_types)

    @property
    def _allows_text_keys(self) -> bool:
        """Whether a signing secret can be any text. Otherwise, one without a known prefix is probably a mistake."""
        return self.signatures != _STANDARD_ONLY or bool(self.secrets and self.secrets[0].ref.startswith("stored:"))

    def _expiring_secrets(self, now: int, until: int) -> tuple[SigningSecret, ...]:
        """Return the secrets that have not expired by ``now``, set to expire no later than ``until``."""
        unexpired = (secret for secret in self.secrets if secret.until is None or secret.until > now)
        return tuple(replace(secret, until=min(secret.until or until, until)) for secret in unexpired)

    def _table(self) -> OutcomeTable:
        """Return the table that maps responses to outcomes. Destinations with equal rules share one table."""
        rules = (self.acknowledge, self.duplicate_status, self.overrides, self.duplicate_header, self.certificate)
        try:
            return _shared_table(*rules)
        except TypeError:  # a rule is not hashable, such as overrides given as a list
            return _shared_table.__wrapped__(*rules)

    def _target(self, guard: AddressPolicy) -> ParsedUrl:
        """Parse the URL and check it against the SSRF policy. Raises ``ForbiddenAddress`` if it is blocked."""
        target = parse_url(self.url)
        self.address_policy(guard)._check_target(target)
        return target

    def address_policy(self, guard: AddressPolicy) -> AddressPolicy:
        """Return the SSRF policy for this destination, which allows plain HTTP only if the destination does too."""
        return _https_only(guard) if guard.allow_http and not self.allow_http else guard

    def _tls(self) -> Tls:
        """Return the paths of the CA bundle, client certificate and client key."""
        return Tls(self.ca_file, self.client_cert_file, self.client_key_file)

    def _to_json(self) -> str:
        """Serialize the settings for storage, except the URL, scope and event types, which are stored separately."""
        data = {name: getattr(self, name) for name in _FIELD_NAMES - {"url", "scope", "event_types"}}
        if self.credential_scope is None:
            del data["credential_scope"]
        if self.signatures == _STANDARD_ONLY:
            del data["signatures"]
        if not self.channels:
            del data["channels"]
        if not self.reports_outcomes:
            del data["reports_outcomes"]
        data["policy"] = json.loads(self.policy.spec())
        return json.dumps(data, sort_keys=True, separators=(",", ":"), default=asdict)

    @classmethod
    def _from_json(cls, text: str, *, url: str, scope: str | None, event_types: tuple[str, ...]) -> Self:
        """Load settings stored by :meth:`_to_json`."""
        # Destinations often differ only in their secrets, so the rest of the text is parsed once for all of them.
        before, _, after = text.partition(',"secrets":')
        if after.startswith("[") and text.count('"secrets"') == 1:
            stored_secrets, end = _DECODER.raw_decode(after)
            arguments = _shared_arguments(before + after[end:])
        else:
            arguments = _shared_arguments(text)
            stored_secrets = json.loads(text)["secrets"]
        secrets = tuple(_stored_secret(**item) for item in stored_secrets)
        return cls(url=url, scope=scope, event_types=event_types, secrets=secrets, **arguments)

    def digest(self) -> str:
        """Return a hash of the settings, used to detect concurrent updates."""
        state = (self._to_json(), self.url, self.scope, self.event_types)
        return hashlib.sha256(repr(state).encode()).hexdigest()[:24]

    @property
    def etag(self) -> str:
        """The version of the settings, whether they were read from the ledger or from the API."""
        return self.url.etag if isinstance(self.url, MaskedUrl) else f'"{self.digest()}"'

    def redacted(self) -> Mapping[str, Any]:
        """Return the settings for display or logging. Secrets appear only as references."""
        data: dict[str, Any] = json.loads(self._to_json())
        return {"event_types": list(self.event_types) or ["*"], "scope": self.scope, **data}


_FIELD_NAMES: Final = frozenset(settings_field.name for settings_field in fields(DestinationSettings))

# Most destinations have the same rules, so each distinct value is built once and shared.
_shared_timeouts = lru_cache(maxsize=_MAX_SHARED, typed=True)(Timeouts)


@lru_cache(maxsize=_MAX_SHARED)
def _shared_arguments(text: str) -> Mapping[str, Any]:
    """Convert stored settings, except the secrets, to arguments of :class:`DestinationSettings`."""
    data: dict[str, Any] = json.loads(text)
    data.pop(SERVICE_KEY, None)
    unknown_names = sorted(data.keys() - _FIELD_NAMES)
    if unknown_names:
        raise InvalidInput(f"a stored destination has settings that this version does not support: {unknown_names}")
    data.pop("secrets", None)
    data["policy"] = _shared_policy(json.dumps(data["policy"]))
    data["timeouts"] = _shared_timeouts(**data["timeouts"])
    # Older versions allowed names that some receivers confuse with reserved headers, such as Webhook_Id.
    data["headers"] = tuple((name, value) for name, value in data["headers"] if not is_reserved(name))
    data["overrides"] = tuple((status, kind) for status, kind in data["overrides"])
    return data


@lru_cache(maxsize=_MAX_SHARED, typed=True)
def _shared_table(
    acknowledge: str,
    duplicate_status: int | None,
    overrides: tuple[tuple[str, str], ...],
    duplicate_header: str,
    certificate: str,
) -> OutcomeTable:
    return OutcomeTable(acknowledge, duplicate_status, dict(overrides), duplicate_header, certificate)


@lru_cache(maxsize=_MAX_SHARED)
def _shared_policy(spec: str) -> ResolvedPolicy:
    return ResolvedPolicy.from_spec(spec)


@lru_cache(maxsize=_MAX_SHARED)
def _https_only(guard: AddressPolicy) -> AddressPolicy:
    return replace(guard, allow_http=False)


def _stored_secret(ref: str, until: int | None = None) -> SigningSecret:
    return SigningSecret(ref, None if until is None else Microseconds(until))


def filters_of(event_types: Sequence[str]) -> tuple[EventFilter, ...]:
    """Parse event type filters. An empty list matches all events."""
    return tuple(EventFilter.parse(text) for text in event_types or ("*",))


def policy_of(settings: str) -> ResolvedPolicy:
    """Extract the retry policy from stored settings, so that fields added by newer versions cannot break publishing."""
    return _shared_policy(json.dumps(json.loads(settings)["policy"]))

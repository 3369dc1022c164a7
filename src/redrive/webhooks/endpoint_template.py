"""The settings that all customer-managed endpoints share, and the catalog of event types that customers see."""

import hashlib
import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, fields, replace
from datetime import timedelta
from functools import cached_property, lru_cache
from typing import Any, Final, Self

from redrive.domain.limits import Rate
from redrive.domain.options import errors_at, integer_in, one_of, option, optional, options_of, read_table, string
from redrive.domain.payload import canonical_json
from redrive.domain.policy import (
    DURATION_FIELDS,
    WEBHOOKS,
    OnUnknown,
    Policy,
    PolicyField,
    ResolvedPolicy,
    policy_from_table,
)
from redrive.domain.quantities import check_period
from redrive.domain.values import (
    check_event_type,
    check_event_version,
    check_label,
    check_slug,
    duration_us,
    long_duration_us,
    seconds,
)
from redrive.errors import ConfigError, InvalidInput
from redrive.ledger.records import Record
from redrive.ledger.statements import sql
from redrive.ledger.tx import Tx
from redrive.webhooks.headers import MAX_HEADERS, Headers, check_headers, is_sensitive
from redrive.webhooks.proxy_setting import storable_proxy
from redrive.webhooks.secrets import looks_like_ref
from redrive.webhooks.sender.request import Timeouts
from redrive.webhooks.settings import MAX_EXCERPT_CHARS, DestinationSettings
from redrive.webhooks.signature_formats import STANDARD, read_signatures

_RETRY_REJECTIONS: Final = (("3xx", "retryable"), ("400-409", "retryable"), ("411-499", "retryable"))
_DESTINATION_FIELDS: Final = (
    *("policy", "timeouts", "proxy", "proxy_authorization", "ca_file"),
    *("signatures", "overrides", "certificate", "excerpt"),
)
"""The options that are copied to each endpoint's :class:`DestinationSettings`."""
_ANY_URL: Final = "https://example.com"
"""The URL of settings that are built only to validate an option."""
_Duration = timedelta | str


@dataclass(frozen=True, slots=True)
class CatalogEntry(Record):
    """An event type that customers can subscribe to.

    Attributes:
        name: Event type, such as ``order.paid``.
        description: When the event is published.
        example: An example of its payload as JSON text, if there is one.
        version: The payload's current version, with which examples are sent, if it has one.
    """

    name: str
    description: str = ""
    example: str | None = None
    version: int | None = None


def _read_policy(raw: Any, name: str) -> ResolvedPolicy:
    policy = policy_from_table(raw, WEBHOOKS)
    if policy.on_unknown is OnUnknown.CONFIRM:
        raise InvalidInput("policy on_unknown must be retry or hold for endpoints", param=name)
    return policy


def _read_timeouts(raw: Any, name: str) -> Timeouts:
    readers = dict.fromkeys((timeout.name for timeout in fields(Timeouts)), lambda raw, name: float(seconds(raw, name)))
    values = read_table(asdict(raw) if isinstance(raw, Timeouts) else raw, readers, name)
    with errors_at(name, param=name):
        return Timeouts(**values)


def _read_proxy(raw: Any, name: str) -> str:
    with errors_at(param=name):
        return storable_proxy(string(raw, name))


def _read_overrides(raw: Any, name: str) -> tuple[tuple[str, str], ...]:
    try:
        overrides = tuple((str(status), str(outcome)) for status, outcome in dict(raw).items())
    except TypeError, ValueError:
        raise InvalidInput(f'{name} must be a table such as {{ 404 = "permanent" }}', param=name) from None
    with errors_at(name, param=name):
        return DestinationSettings(_ANY_URL, overrides=overrides).overrides


def _read_headers(raw: Any, name: str) -> Headers:
    try:
        table = dict(raw)
    except TypeError, ValueError:
        raise InvalidInput(f'{name} must be a table such as {{ User-Agent = "Shop/1.0" }}', param=name) from None
    for header, value in check_headers(table, literal=True):
        if is_sensitive(header) or looks_like_ref(value):
            message = (
                f"the header {header} must not be a credential or secret reference, because every customer gets it"
            )
            raise InvalidInput(message, param=name, hint="set it in the headers of one endpoint")
    return check_headers(table)


def own_headers(settings: DestinationSettings) -> Headers:
    """Return an endpoint's headers without the template's. Only its own are stored as secrets."""
    return tuple((name, value) for name, value in settings.headers if looks_like_ref(value))


def _read_rate(raw: Any, name: str) -> Rate:
    with errors_at(name, param=name):
        return raw if isinstance(raw, Rate) else Rate.parse(raw)


def _read_period(raw: Any, name: str) -> timedelta:
    period_us = long_duration_us(raw, name)
    if not period_us:
        raise InvalidInput(f"{name} must be more than zero", param=name)
    return timedelta(microseconds=period_us)


def _read_window(raw: Any, name: str) -> timedelta:
    check_period(raw, name)
    return _read_period(raw, name)


def _read_handler(raw: Any, name: str) -> str:
    """Read a handler's name, which a task also has."""
    return check_slug(getattr(raw, "name", raw), name)


def _read_example(raw: Any, name: str) -> str:
    with errors_at(name, param="example"):
        canonical_json(raw)
    return json.dumps(raw, ensure_ascii=False)


def _read_catalog(raw: Any, name: str) -> tuple[CatalogEntry, ...]:
    """Read a mapping of event types to tables or descriptions, or a list of event types."""
    if isinstance(raw, list | tuple):
        return tuple(
            item if isinstance(item, CatalogEntry) else CatalogEntry(check_event_type(item, name)) for item in raw
        )
    if not isinstance(raw, Mapping):
        raise InvalidInput(f"{name} must map each event type to its description and example", param=name)
    return tuple(
        CatalogEntry(
            check_event_type(event_type, name),
            **read_table(
                {"description": details} if isinstance(details, str) else details,
                {"description": string, "example": _read_example, "version": check_event_version},
                f'{name}."{event_type}"',
                listing='quote each event type, as in [endpoint_template.event_types."order.paid"]; valid options',
            ),
        )
        for event_type, details in raw.items()
    )


# ruff: noqa: RUF009 - option() declares a field, as dataclasses.field() does
@dataclass(frozen=True, kw_only=True)
class EndpointTemplate:
    """The settings and per-tenant quotas of all endpoints. Pass it to ``Redrive(endpoint_template=...)``.

    Periods are a timedelta or a string such as ``"15m"``. Rates are strings such as ``"60/min"``.

    Raises:
        InvalidInput: A setting is invalid.
    """

    event_types: Mapping[str, Any] | tuple[CatalogEntry, ...] | None = option(
        None,
        lambda raw, name: None if raw is None else _read_catalog(raw, name),
        "The only types that endpoints get, each with a ``description``, an ``example`` payload and a ``version``.",
        default_text="none, so endpoints can get every type",
    )
    policy: PolicyField = option(
        WEBHOOKS, _read_policy, "Retry policy.", default_text="24 attempts over 2.8 to 5.6 days"
    )
    timeouts: Timeouts = option(
        Timeouts(),
        _read_timeouts,
        "Request timeouts: ``dns``, ``connect``, ``tls``, ``first_byte`` and ``total``.",
        default_text="30 s in total",
    )
    headers: Mapping[str, str] | Headers = option(
        (),
        _read_headers,
        "Headers of every request, such as ``User-Agent``. An endpoint's own header takes precedence.",
        default_text="none",
    )
    proxy: str | None = option(
        None, optional(_read_proxy), "HTTP CONNECT proxy for all endpoints: ``host:port``, a URL or ``env:NAME``."
    )
    proxy_authorization: str | None = option(
        None, optional(string), "Secret reference for the Proxy-Authorization header."
    )
    ca_file: str | None = option(None, optional(string), "Absolute path of a CA bundle to use instead of the system's.")
    signatures: tuple[str, ...] = option(
        (STANDARD,), read_signatures, "Names of the signature formats and functions that sign each request."
    )
    overrides: tuple[tuple[str, str], ...] = option(
        _RETRY_REJECTIONS,
        _read_overrides,
        "Outcomes by HTTP status or range. A value replaces the whole default.",
        default_text="every status except 2xx and 410 is retried",
    )
    certificate: str = option(
        "retryable",
        one_of(("retryable", "permanent")),
        "Outcome of a TLS certificate error: ``retryable`` or ``permanent``.",
    )
    excerpt: int = option(
        500, integer_in(0, MAX_EXCERPT_CHARS), "Characters of a failed response's body to store, after redaction."
    )
    max_endpoints: int = option(20, integer_in(0), "Maximum number of endpoints per tenant.")
    resend_limit: Rate | str = option("60/min", _read_rate, "Maximum rate of a tenant's resends and examples.")
    recover_limit: Rate | str = option(
        "10/h", _read_rate, "Maximum rate of a tenant's calls of ``recover`` and ``resume``."
    )
    recover_pace: Rate | str = option("20/s", _read_rate, "Rate at which recovered or resumed deliveries become due.")
    recover_window: _Duration | None = option(
        "30d",
        lambda raw, name: None if raw is None else optional(_read_window, "forever")(raw, name),
        'Time for which a failed delivery can be resent or recovered, or ``"forever"``. Its dead letter is then closed,'
        " so that ledger retention can delete it, unless it stops a sequence.",
    )
    change_limit: Rate | str = option(
        "60/min", _read_rate, "Maximum rate of a tenant's other changes through the portal or a customer token."
    )
    notify: str | None = option(
        None, optional(_read_handler), "Handler that receives the ``failing``, ``disabled`` and ``recovered`` notices."
    )
    notify_destination: str | None = option(
        None,
        optional(check_label),
        "Name of the destination that receives the notices as ``redrive.endpoint.*`` events, instead of ``notify``.",
    )
    failing_after: _Duration = option(
        "15m", _read_period, "Duration of failures without a success before the ``failing`` notice."
    )
    disable_after: _Duration | None = option(
        "5d",
        lambda raw, name: None if raw is None else optional(_read_period, "never")(raw, name),
        'Duration of failures without a success before an endpoint is disabled, or ``"never"``.',
    )

    def __post_init__(self) -> None:
        for name, read in TEMPLATE_OPTIONS.items():
            object.__setattr__(self, name, read(getattr(self, name), name))
        if self.notify is not None and self.notify_destination is not None:
            raise InvalidInput("set either notify or notify_destination, not both", param="notify_destination")
        self._apply(DestinationSettings(_ANY_URL))  # validates ca_file and proxy_authorization

    @classmethod
    def parse(cls, table: EndpointTemplate | Mapping[str, Any]) -> Self:
        """Parse the ``endpoint_template`` table. Raises :class:`ConfigError` for an unknown or invalid setting."""
        if isinstance(table, cls):
            return table
        with errors_at("endpoint_template", param="endpoint_template", kind=ConfigError):
            return cls(**read_table(table, TEMPLATE_OPTIONS))

    def __str__(self) -> str:
        return f"{len(self.catalog)} event types, signed as {', '.join(self.signatures)}"

    @property
    def catalog(self) -> tuple[CatalogEntry, ...]:
        """The event types that customers see and receive."""
        assert isinstance(self.event_types, tuple | None)
        return self.event_types or ()

    @cached_property
    def catalog_names(self) -> frozenset[str]:
        """The names in :attr:`catalog`."""
        return frozenset(entry.name for entry in self.catalog)

    def _apply(self, settings: DestinationSettings, *, own_signatures: bool = False) -> DestinationSettings:
        """Return an endpoint's settings with the template's values. The address policy alone decides on plain HTTP."""
        names = (name for name in _DESTINATION_FIELDS if not (own_signatures and name == "signatures"))
        headers = own_headers(settings)
        own_names = {name.lower() for name, _ in headers}
        headers += tuple((name, value) for name, value in dict(self.headers).items() if name.lower() not in own_names)
        return replace(
            settings, allow_http=True, headers=headers[:MAX_HEADERS], **{name: getattr(self, name) for name in names}
        )

    @cached_property
    def _digest(self) -> str:
        """A hash of the options that :meth:`_apply` copies."""
        table = json.loads(self._spec)
        values = [table[name] for name in (*_DESTINATION_FIELDS, "headers") if name in table]
        return hashlib.sha256(json.dumps(values).encode()).hexdigest()[:16]

    @cached_property
    def _spec(self) -> str:
        """The template as JSON text, in the form that :func:`stored_template` reads."""
        table = {name: _to_json_value(getattr(self, name)) for name in TEMPLATE_OPTIONS}
        table["event_types"] = {
            entry.name: {"description": entry.description}
            | ({} if entry.example is None else {"example": json.loads(entry.example)})
            for entry in self.catalog
        }
        table["event_versions"] = {entry.name: entry.version for entry in self.catalog if entry.version is not None}
        for name in ("headers", "notify_destination", "event_versions"):
            if not table[name]:
                del table[name]  # a changed digest would update every stored endpoint
        return json.dumps(table)


TEMPLATE_OPTIONS: Final = options_of(EndpointTemplate)


def _to_json_value(value: object) -> object:
    if isinstance(value, Policy):
        return {name: f"{item}us" if name in DURATION_FIELDS else item for name, item in asdict(value).items()}
    if isinstance(value, Timeouts):
        return asdict(value)
    if isinstance(value, timedelta):
        return f"{duration_us(value)}us"
    return str(value) if isinstance(value, Rate) else value


def stored_template(tx: Tx) -> EndpointTemplate | None:
    """Return the template that the workers last started with, or None if they had none."""
    rows = tx.rows(sql("endpoint_template_find"))
    return parse_stored_template(rows[0][0]) if rows else None


@lru_cache(maxsize=4)
def parse_stored_template(spec: str) -> EndpointTemplate:
    """Parse a stored template, ignoring options that a newer release has added."""
    table = json.loads(spec)
    for event_type, version in table.get("event_versions", {}).items():
        table["event_types"][event_type]["version"] = version
    return EndpointTemplate(**{name: value for name, value in table.items() if name in TEMPLATE_OPTIONS})


DEFAULT_TEMPLATE: Final = EndpointTemplate()

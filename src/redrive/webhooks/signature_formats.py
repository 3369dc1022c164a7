"""Signature schemes other than Standard Webhooks: declared HMAC formats, presets and the application's functions."""

import hmac
from base64 import b64encode, urlsafe_b64encode
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field
from string import Formatter
from typing import Any, Final

from redrive.domain.options import boolean, errors_at, one_of, option, optional, options_of, read_table, string
from redrive.domain.spelling import did_you_mean
from redrive.domain.values import check_slug
from redrive.errors import ConfigError, InvalidInput
from redrive.webhooks.headers import check_signature_header
from redrive.webhooks.signing import hmac_key

STANDARD: Final = "standard"
"""The name of the Standard Webhooks scheme, which is the default."""
_ENCODERS: Final[Mapping[str, Callable[[bytes], bytes]]] = {
    "hex": lambda digest: digest.hex().encode(),
    "hex_upper": lambda digest: digest.hex().upper().encode(),
    "base64": b64encode,
    "base64url": lambda digest: urlsafe_b64encode(digest).rstrip(b"="),
}
_REQUEST_FIELDS: Final = ("id", "timestamp", "timestamp_ms", "event_id", "event_type", "url")


@dataclass(frozen=True, slots=True)
class OutgoingWebhook:
    """A webhook that is about to be sent. The argument of a function registered with ``Redrive.signer``.

    Attributes:
        id: The ``dlv_`` ID, which is the same on every attempt.
        timestamp: Unix time in seconds.
        event_id: The ``evt_`` ID.
        event_type: Event type, such as ``order.paid``.
        tenant: Tenant that owns the destination.
        destination: The ``dst_`` ID.
        attempt: Attempt number, starting at 1.
        url: URL that receives the request.
        body: The request body.
        secrets: The destination's signing secrets, newest first. There are several during a rotation.
    """

    id: str
    timestamp: int
    event_id: str
    event_type: str
    tenant: str
    destination: str
    attempt: int
    url: str = field(repr=False)
    body: bytes = field(repr=False)
    secrets: tuple[str, ...] = field(repr=False)


SignFunction = Callable[[OutgoingWebhook], Mapping[str, str] | Awaitable[Mapping[str, str]]]
"""Returns the headers to add to a request."""


def _read_templates(raw: Any, name: str) -> Mapping[str, str]:
    if not isinstance(raw, Mapping):
        raise InvalidInput(f"{name} must map header names to templates", param=name)
    return {string(header, name): string(template, f"{name}.{header}") for header, template in raw.items()}


@dataclass(frozen=True, slots=True)
class SignatureFormat:
    """An HMAC signature scheme, such as ``SignatureFormat("X-Hook-Signature", algorithm="sha512")``.

    Templates can use ``{id}``, ``{timestamp}``, ``{timestamp_ms}``, ``{event_id}``, ``{event_type}`` and ``{url}``.

    Raises:
        InvalidInput: A setting is invalid.
    """

    header: str = option("", string, "Name of the header that carries the signature.", default_text="required")
    content: str = option("{body}", string, "Template of the signed content. It must include ``{body}``.")
    algorithm: str = option(
        "sha256",
        one_of(("sha1", "sha256", "sha384", "sha512")),
        "Hash function: ``sha1``, ``sha256``, ``sha384`` or ``sha512``.",
    )
    encoding: str = option(
        "hex", one_of(_ENCODERS), "Encoding of the signature: ``hex``, ``hex_upper``, ``base64`` or ``base64url``."
    )
    value: str = option("{signature}", string, "Template of one signature in the header, such as ``v1={signature}``.")
    prefix: str = option("", string, "Template of the text before the first signature, such as ``t={timestamp},``.")
    separator: str | None = option(
        None,
        optional(string),
        "Text between the signatures of several secrets during a rotation.",
        default_text="only the newest secret signs",
    )
    decode_key: bool = option(False, boolean, "Decode a ``whsec_`` secret from base64 instead of using it as text.")
    headers: Mapping[str, str] = option(
        (),
        lambda raw, name: _read_templates(raw or {}, name),
        'Templates of further headers, such as ``{ X-Event = "{event_type}" }``.',
    )

    def __post_init__(self) -> None:
        for name, read in SIGNATURE_FORMAT_OPTIONS.items():
            object.__setattr__(self, name, read(getattr(self, name), name))
        if not self.header:
            raise InvalidInput("header is required", param="header", hint="set the name of the signature's header")
        _check_template(self.content, "content", "body")
        _check_template(self.value, "value", "signature")
        _check_template(self.prefix, "prefix")
        for template in self.headers.values():
            _check_template(template, "headers")
        signature_header = (self.header, self.prefix + self.value + (self.separator or "") + self.value)
        for header, template in (signature_header, *self.headers.items()):
            check_signature_header(header, template)

    def sign(self, webhook: OutgoingWebhook) -> dict[str, str]:
        """Return the headers of a webhook. Raises :class:`InvalidInput` if it has no usable secret."""
        if not webhook.secrets:
            raise InvalidInput("the destination has no signing secret", param="secrets")
        request_fields = {
            "id": webhook.id,
            "timestamp": str(webhook.timestamp),
            "timestamp_ms": str(webhook.timestamp * 1000),
            "event_id": webhook.event_id,
            "event_type": webhook.event_type,
            "url": webhook.url,
        }
        content = b"".join(
            text.encode() + (webhook.body if name == "body" else request_fields.get(name, "").encode())
            for text, name in _parse_template(self.content)
        )
        signatures = (
            _ENCODERS[self.encoding](hmac.digest(self._key(secret), content, self.algorithm)).decode()
            for secret in (webhook.secrets[:1] if self.separator is None else webhook.secrets)
        )
        values = (self.value.format(signature=signature, **request_fields) for signature in signatures)
        return {
            **{name: template.format(**request_fields) for name, template in self.headers.items()},
            self.header: self.prefix.format(**request_fields) + (self.separator or "").join(values),
        }

    def _key(self, secret: str) -> bytes:
        """Return the HMAC key for a secret. Raises :class:`InvalidInput` if it cannot be decoded."""
        return hmac_key(secret) if self.decode_key else secret.encode("utf-8", "surrogateescape")


SIGNATURE_FORMAT_OPTIONS: Final = options_of(SignatureFormat)


def _parse_template(template: str) -> Iterator[tuple[str, str]]:
    """Yield each literal text with the name of the placeholder that follows it, which is empty at the end."""
    for text, name, format_spec, conversion in Formatter().parse(template):
        if format_spec or conversion or name == "":
            raise ValueError(name)
        yield text, name or ""


def _check_template(template: str, param: str, required: str = "") -> None:
    allowed = {*_REQUEST_FIELDS, required, ""}
    hint = f"the placeholders are {', '.join(f'{{{name}}}' for name in sorted(allowed) if name)}"
    try:
        names = {name for _, name in _parse_template(template)}
    except ValueError:
        raise InvalidInput(f"{param} is not a valid template", param=param, hint=hint) from None
    if unknown := names - allowed:
        raise InvalidInput(f"{param} has an unknown placeholder {{{min(unknown)}}}", param=param, hint=hint)
    if required and required not in names:
        raise InvalidInput(f"{param} must include {{{required}}}", param=param)


PRESETS: Final[Mapping[str, SignatureFormat]] = frozendict(
    {
        # https://docs.github.com/en/webhooks/using-webhooks/validating-webhook-deliveries
        "github": SignatureFormat(
            "X-Hub-Signature-256",
            value="sha256={signature}",
            headers={"X-GitHub-Event": "{event_type}", "X-GitHub-Delivery": "{id}"},
        ),
        # https://docs.stripe.com/webhooks#verify-manually
        "stripe": SignatureFormat(
            "Stripe-Signature", "{timestamp}.{body}", value="v1={signature}", prefix="t={timestamp},", separator=","
        ),
        # https://docs.svix.com/receiving/verifying-payloads/how-manual
        "svix": SignatureFormat(
            "Svix-Signature",
            "{id}.{timestamp}.{body}",
            encoding="base64",
            value="v1,{signature}",
            separator=" ",
            decode_key=True,
            headers={"Svix-Id": "{id}", "Svix-Timestamp": "{timestamp}"},
        ),
    }
)
Scheme = SignatureFormat | SignFunction


def parse_formats(table: object) -> dict[str, SignatureFormat]:
    """Parse the ``signature_formats`` table, whose values may already be formats. Raises :class:`ConfigError`."""
    if not isinstance(table, Mapping):
        hint = 'for example {"legacy": {"header": "X-Signature"}}'
        raise ConfigError("signature_formats must map names to formats", param="signature_formats", hint=hint)
    formats = {}
    for name, options in table.items():
        with errors_at(f"signature_formats.{name}", param="signature_formats", kind=ConfigError):
            check_scheme_name(name)
            is_parsed = isinstance(options, SignatureFormat)
            formats[name] = options if is_parsed else SignatureFormat(**read_table(options, SIGNATURE_FORMAT_OPTIONS))
    return formats


def check_scheme_name(name: str) -> None:
    """Raise :class:`InvalidInput` unless an application can give this name to a format or function."""
    if check_slug(name, "name") in (STANDARD, *PRESETS):
        raise ConfigError(
            f"{name!r} is the name of a built-in signature format", param="name", hint="choose another name"
        )


def read_signatures(raw: object, param: str = "signatures") -> tuple[str, ...]:
    """Validate a list of scheme names, or a single name."""
    names = [raw] if isinstance(raw, str) else raw
    if not isinstance(names, list | tuple) or not 1 <= len(names) <= 8:
        raise InvalidInput(f"{param} must list 1 to 8 names", param=param, hint='for example ["standard", "github"]')
    return tuple(dict.fromkeys(check_slug(name, param) for name in names))


def check_known(names: Collection[str], schemes: Mapping[str, Scheme]) -> None:
    """Raise :class:`ConfigError` if a name is neither ``standard`` nor in ``schemes``, or clashes with ``standard``."""
    for name in names:
        scheme = schemes.get(name)
        if isinstance(scheme, SignatureFormat) and STANDARD in names:
            hint = f"remove {STANDARD} from signatures, or rename the header"
            if any(header.lower().startswith("webhook-") for header in (scheme.header, *scheme.headers)):
                message = f"signature format {name!r} sets a webhook-* header, which Standard Webhooks reserves"
                raise ConfigError(message, param="signatures", hint=hint)
        if scheme is None and name != STANDARD:
            fallback = f"add it to signature_formats, or register a function with @app.signer({name!r})"
            hint = did_you_mean(name, [STANDARD, *schemes], fallback)
            raise ConfigError(f"this application has no signature format {name!r}", param="signatures", hint=hint)

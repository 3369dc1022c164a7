"""Validation and redaction of a destination's custom headers.

A value of the form ``env:NAME`` or ``file:/path`` is a secret reference, resolved when the request is built. Headers
that carry credentials must use a reference, so that no credential is stored in the database.
"""

import re
from collections.abc import Callable, Iterable, Mapping

from redrive.errors import InvalidInput
from redrive.webhooks.secrets import (
    Secret,
    SecretRef,
    SecretUnavailable,
    looks_like_literal,
    looks_like_ref,
    parse_ref,
)
from redrive.webhooks.sender.request import RESERVED_HEADERS, received_name

MAX_HEADERS = 32
"""Maximum number of custom headers per destination."""
MAX_NAME = 128
"""Longest header name, in characters."""
MAX_VALUE = 4096
"""Longest header value, in characters."""
MAX_TOTAL = 16_384
"""Maximum combined length of all header names and values, in characters."""
MASK = "***"

Headers = tuple[tuple[str, str], ...]

RESERVED = frozenset(name.decode() for name in RESERVED_HEADERS) | {
    "content-type",
    "content-encoding",
    "idempotency-key",
    "date",
    "webhook-id",
    "webhook-timestamp",
    "webhook-signature",
    "redrive-event-id",
    "redrive-event-type",
    "redrive-attempt",
    "redrive-attempt-id",
}
"""Headers that only redrive sets, because they frame the message, describe the body or identify the delivery. Spellings
that receivers treat as equivalent are reserved too.
"""

RESERVED_PREFIXES = ("webhook-", "redrive-", "proxy-")
"""Prefixes reserved for future versions. They match hyphens only, so ``Webhook_Token`` is allowed."""


_TOKEN = re.compile(r"[!#$%&'*+\-.^_`|~0-9A-Za-z]+")  # RFC 9110, 5.6.2
_VALUE = re.compile(r"[\x21-\x7e](?:[\t\x20-\x7e]*[\x21-\x7e])?|")  # RFC 9110, 5.5, without obs-text
_SUBSTRING = re.compile(r"token|secret|passw|passphrase|credential|api-?key|access-?key|authori[sz]ation|cookie")
_SEGMENTS = frozenset({"auth", "authn", "authentication", "bearer", "jwt", "session", "sid", "sig", "signature"})
_HARMLESS_KEYS = frozenset({"idempotency-key", "routing-key", "partition-key", "ordering-key", "event-key"})


def is_sensitive(name: str) -> bool:
    """Return whether the header name suggests a credential. Errs towards True."""
    lower = name.lower().replace("_", "-")
    segments = lower.split("-")
    if _SUBSTRING.search(lower) or not _SEGMENTS.isdisjoint(segments):
        return True
    return segments[-1] == "key" and lower.removeprefix("x-") not in _HARMLESS_KEYS


def is_reserved(name: str) -> bool:
    """Return whether a receiver could confuse this header with one that redrive sets."""
    return received_name(name) in RESERVED or name.lower().startswith(RESERVED_PREFIXES)


def check_headers(headers: Mapping[str, str] | Iterable[tuple[str, str]], *, literal: bool = False) -> Headers:
    """Validate headers and return them in order. Raises :class:`InvalidInput`, which never includes a value.

    Names must be RFC 9110 tokens, unique ignoring case, and not reserved. Values must be strings of visible ASCII,
    spaces and tabs, without leading or trailing whitespace. Sensitive headers must use a valid secret reference,
    unless the values are ``literal`` text that will be encrypted.
    """
    items = headers.items() if isinstance(headers, Mapping) else headers
    valid_headers: list[tuple[str, str]] = []
    seen_names: set[str] = set()
    total = 0
    for name, value in items:
        lower_name = _check_name(name)
        if lower_name in seen_names:
            raise _invalid_header_error(f"the header {lower_name} is given twice")
        seen_names.add(lower_name)
        _check_value(lower_name, value)
        if not literal:
            _check_credential(lower_name, value)
        total += len(name) + len(value)
        valid_headers.append((str(name), str(value)))
        if len(valid_headers) > MAX_HEADERS:
            raise _invalid_header_error(f"there cannot be more than {MAX_HEADERS} headers")
    if total > MAX_TOTAL:
        raise _invalid_header_error(f"the headers are longer than {MAX_TOTAL} characters in total")
    return tuple(valid_headers)


def check_signature_header(name: object, value: object, *, with_standard: bool = False) -> None:
    """Validate a header of a signature format. It may be ``webhook-*`` if the standard headers are not sent."""
    is_freed = isinstance(name, str) and not with_standard and name.lower().startswith("webhook-")
    _check_value(_check_name(f"x-{name}" if is_freed else name), value)


def is_header_value(raw: bytes) -> bool:
    """Return whether a secret's value can be sent in a header."""
    return len(raw) <= MAX_VALUE and _VALUE.fullmatch(raw.decode("latin-1")) is not None


def resolve_headers(
    headers: Iterable[tuple[str, str]], resolve: Callable[[SecretRef], Secret]
) -> list[tuple[bytes, bytes]]:
    """Encode validated headers for sending, resolving secret references with ``resolve``.

    Raises :class:`SecretUnavailable` if a secret is unreadable or is not a valid header value (a newline would inject a
    second header). The error includes only the reference.
    """
    encoded: list[tuple[bytes, bytes]] = []
    for name, value in headers:
        if looks_like_ref(value):
            ref = parse_ref(value, "headers")
            raw = resolve(ref).reveal()
            if not is_header_value(raw):
                raise SecretUnavailable(f"the secret {ref} is not usable as a header value", param="headers")
            encoded.append((name.encode("ascii"), raw))
        else:
            encoded.append((name.encode("ascii"), value.encode("ascii")))
    return encoded


def _check_name(name: object) -> str:
    if not isinstance(name, str):
        raise _invalid_header_error(f"a header name must be text, not {type(name).__name__}")
    if len(name) > MAX_NAME:
        raise _invalid_header_error(f"a header name is longer than {MAX_NAME} characters")
    lower = name.lower()
    if not _TOKEN.fullmatch(name):
        raise _invalid_header_error("a header name must be letters, digits and ! # $ % & ' * + - . ^ _ ` | ~")
    if is_reserved(name):
        raise _invalid_header_error(f"the header {received_name(name)} is reserved, and cannot be set")
    return lower


def _check_value(name: str, value: object) -> None:
    if not isinstance(value, str):
        raise _invalid_header_error(f"the value of the header {name} must be text, not {type(value).__name__}")
    if len(value) > MAX_VALUE:
        raise _invalid_header_error(f"the value of the header {name} is longer than {MAX_VALUE} characters")
    if not _VALUE.fullmatch(value):
        raise _invalid_header_error(
            f"the value of the header {name} must be visible ASCII, without control characters and without "
            "white space at its ends"
        )


def _check_credential(name: str, value: str) -> None:
    if looks_like_ref(value):
        parse_ref(value, "headers")
    elif is_sensitive(name) or looks_like_literal(value):
        raise InvalidInput(
            f"the header {name} carries a credential, so its value must be a secret reference",
            param="headers",
            hint="set the value to env:NAME or file:/absolute/path",
        )


def _invalid_header_error(message: str) -> InvalidInput:
    return InvalidInput(message, param="headers")

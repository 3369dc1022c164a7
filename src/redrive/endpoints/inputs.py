"""Validation of the values that customers enter. None of them is ever read as a secret reference."""

import re
from base64 import b64encode
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple
from urllib.parse import unquote_to_bytes

from redrive.domain.event_filter import EventFilter
from redrive.domain.options import errors_at, string
from redrive.domain.spelling import did_you_mean
from redrive.domain.values import check_label
from redrive.errors import InvalidInput
from redrive.webhooks.endpoint_addresses import EndpointAddresses
from redrive.webhooks.endpoint_template import CatalogEntry
from redrive.webhooks.headers import MASK, MAX_HEADERS, check_headers
from redrive.webhooks.settings import MAX_FILTERS
from redrive.webhooks.signature_formats import STANDARD, Scheme, SignatureFormat
from redrive.webhooks.signing import Signer
from redrive.webhooks.url import MAX_URL, parse_url

MAX_SECRET_LENGTH: Final = 1024
_USER_INFO: Final = re.compile(r"(https?://)([^/?#\\\s]*)@(.*)", re.IGNORECASE | re.DOTALL)


class EndpointUrl(NamedTuple):
    """A valid URL without its user name and password."""

    address: str
    has_credentials: bool = False
    authorization: str | None = None
    """The credentials as a header value. None if the URL has none, or has ``***`` to keep the stored ones."""


def read_url(raw: object, addresses: EndpointAddresses) -> EndpointUrl:
    """Validate a URL against the SSRF policy, and separate its credentials."""
    text = string(raw, "url").strip()
    url = EndpointUrl(text)
    if len(text) <= MAX_URL and (match := _USER_INFO.fullmatch(text)):
        scheme, user_info, remainder = match.groups()
        user, _, password = user_info.encode("utf-8", "replace").partition(b":")
        token = b64encode(unquote_to_bytes(user) + b":" + unquote_to_bytes(password)).decode()
        url = EndpointUrl(scheme + remainder, bool(user_info), None if user_info in (MASK, "") else f"Basic {token}")
    addresses._check_target(parse_url(url.address))
    return url


def display_url(address: str, *, has_credentials: bool) -> str:
    """Return a URL with a placeholder for its credentials, if it has any."""
    return address.replace("://", f"://{MASK}@", 1) if has_credentials else address


def read_headers(raw: object) -> dict[str, str | None]:
    """Validate custom headers. None stands for a header's stored value."""
    if not isinstance(raw, Mapping):
        raise InvalidInput("headers must map names to values", param="headers", hint='for example {"X-Api-Key": "..."}')
    if len(raw) > MAX_HEADERS:
        raise InvalidInput(f"an endpoint can have at most {MAX_HEADERS} headers", param="headers")
    headers = [(_trimmed(name), _trimmed(value)) for name, value in raw.items()]
    check_headers([(name, "" if value is None else value) for name, value in headers], literal=True)
    return dict(headers)


def _trimmed(value: str) -> str:
    return value.strip() if isinstance(value, str) else value


def read_event_types(raw: object, catalog: Sequence[CatalogEntry], current: Sequence[str] = ()) -> tuple[str, ...]:
    """Validate filters. If there is a catalog, each new filter must match one of its event types."""
    items = [raw] if isinstance(raw, str) else raw
    if not isinstance(items, list | tuple | set | frozenset):
        raise InvalidInput("event_types must be a list", param="event_types", hint='for example ["order.paid"]')
    if not items:  # an endpoint without filters gets every type
        hint = 'pass ["*"] for all types, or disable the endpoint to get none'
        raise InvalidInput("select at least one event type, or choose all events", param="event_types", hint=hint)
    if len(items) > MAX_FILTERS:
        raise InvalidInput(
            f"an endpoint can have at most {MAX_FILTERS} event types; use a pattern such as order.* for a group",
            param="event_types",
        )
    filters = [EventFilter.parse(_trimmed(item)) for item in items]
    names = [entry.name for entry in catalog]
    for event_filter in filters:
        if names and event_filter.text not in current and not any(map(event_filter.matches, names)):
            hint = did_you_mean(event_filter.text, names, "see the event catalog")
            raise InvalidInput(f"there is no event type {event_filter.text}", param="event_types", hint=hint)
    return tuple(sorted({event_filter.text for event_filter in filters}))


def read_description(raw: object) -> str:
    """Validate a description, which may be empty."""
    text: str = string(raw, "description").strip()
    return text and check_label(text, "description")


def read_secret(raw: object, signatures: Iterable[str], schemes: Mapping[str, Scheme]) -> str:
    """Validate an imported signing secret: any single line of text that the endpoint's formats can use."""
    secret: str = string(raw, "secret")
    if not 1 <= len(secret) <= MAX_SECRET_LENGTH or not secret.isprintable():
        raise InvalidInput(
            f"a secret must be 1 to {MAX_SECRET_LENGTH:,} characters, without line breaks or control characters",
            param="secret",
            hint="omit it to generate one",
        )
    for name in signatures:
        with errors_at(f"the signature format {name} cannot use this secret", param="secret"):
            if name == STANDARD:
                Signer([secret], text_keys=True)
            elif isinstance(scheme := schemes.get(name), SignatureFormat):
                scheme._key(secret)
    return secret

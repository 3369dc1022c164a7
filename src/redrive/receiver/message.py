"""Verification of webhook requests from any web framework, and signing of requests for tests."""

import json
import re
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Protocol
from uuid import uuid4

from redrive.domain.payload import parse_decimal
from redrive.errors import InvalidInput
from redrive.process.argument_types import reports_wrong_types
from redrive.webhooks import signing
from redrive.webhooks.outcomes import DUPLICATE_HEADER
from redrive.webhooks.signing import HMAC_PREFIX, TOLERANCE_S, SignatureInvalid, Signer

DUPLICATE: Final[Mapping[str, str]] = {DUPLICATE_HEADER.title(): "true"}
"""Response header that reports a duplicate message. Send it with the same status as the original response."""

_RELEVANT_HEADERS: Final = frozenset(
    (*signing.HEADERS, "content-length", "redrive-event-id", "redrive-event-type", "redrive-event-version")
)
_LENGTH_PATTERN: Final = re.compile(r"[0-9]{1,15}")
_ERASED_AT_PATTERN: Final = re.compile(rb'\{"tenant_erased_at":"([0-9T:.-]{26}Z)","type":')
_RAW_BODY_HINT: Final = "pass the raw body; for example request.get_data(), await request.body() or request.body"


class HasItems(Protocol):
    """Any framework's header collection with an ``items()`` method."""

    def items(self) -> Iterable[tuple[Any, Any]]:
        """Return (name, value) pairs."""


class ReusableId(str):
    """The ID of a job whose tenant was erased at ``erased_at``. A job from before that time may have had it too."""

    erased_at: str


@dataclass(frozen=True, slots=True)
class Message:
    """A verified webhook. The signature covers ``id``, ``sent_at`` and ``body``."""

    id: str
    """The ``webhook-id`` header, which is identical on every retry and replay."""
    sent_at: int
    """When this copy was sent, as Unix time in seconds."""
    body: bytes
    event_id: str | None = None
    """The ``redrive-event-id`` header. Not covered by the signature."""
    event_type: str | None = None
    """The ``redrive-event-type`` header. Not covered by the signature."""
    event_version: int | None = None
    """The ``redrive-event-version`` header, or None if it is absent or malformed. Not covered by the signature."""

    def json(self) -> Any:
        """Parse the body as JSON. Raises :class:`ValueError` if it is invalid."""
        return json.loads(self.body, parse_float=parse_decimal)


def verify(
    keys: str | Sequence[str],
    headers: HasItems | Iterable[tuple[str | bytes, str | bytes]],
    body: bytes | str,
    *,
    now: float | None = None,
    tolerance_s: int = TOLERANCE_S,
    endpoint_id: str | None = None,
) -> Message:
    """Verify a webhook's signature and return the message.

    Args:
        keys: One or more ``whsec_`` secrets or ``whpk_`` public keys. Any one may match. Surrounding whitespace is
            ignored.
        headers: Request headers as a mapping, pairs or a WSGI environ, in text or bytes. Names are case-insensitive.
        body: The raw request body, before any parsing.
        now: Unix time in seconds. Defaults to the current time.
        tolerance_s: Maximum difference between the request's timestamp and ``now``, in seconds. Defaults to 300.
        endpoint_id: The ID that the sender gave you (redrive's ``dst_`` ID). A public key verifies ``v2a`` signatures
            with it and ``v1a`` without it.

    Raises:
        SignatureInvalid: Verification failed. Respond with 401.
        InvalidInput: A key or argument of yours is invalid. Respond with 500, so that the sender retries.
    """
    key_list = [key.strip() if isinstance(key, str) else key for key in _as_list(keys)]
    header_values, raw_body = _relevant_headers(headers), _body_bytes(body)
    try:
        signing.verify(
            key_list,
            header_values,
            raw_body,
            now=time.time() if now is None else now,
            tolerance_s=tolerance_s,
            endpoint_id=endpoint_id,
        )
    except SignatureInvalid as error:
        if error.reason != "no_match":
            raise
        raise _mismatch_error(key_list, header_values, raw_body, endpoint_id) from None
    version = header_values.get("redrive-event-version", "")
    message_id = header_values["webhook-id"]
    if message_id.startswith("dlv_") and (erasure := _ERASED_AT_PATTERN.match(raw_body)):
        message_id = ReusableId(message_id)
        message_id.erased_at = erasure[1].decode()
    return Message(
        message_id,
        int(header_values["webhook-timestamp"]),
        raw_body,
        header_values.get("redrive-event-id"),
        header_values.get("redrive-event-type"),
        event_version=int(version) if version.isdecimal() and len(version) <= 5 else None,
    )


@reports_wrong_types
def sign(secret: str, body: bytes | str, *, message_id: str | None = None, now: float | None = None) -> dict[str, str]:
    """Return signed request headers that :func:`verify` accepts, for testing an endpoint.

    Args:
        secret: A ``whsec_`` secret or ``whsk_`` private key.
        body: The request body.
        message_id: Value of ``webhook-id``. Defaults to a new random ID.
        now: Unix time in seconds. Defaults to the current time.
    """
    webhook_id, sent_at = message_id or f"msg_{uuid4().hex}", int(time.time() if now is None else now)
    signature = Signer([secret.strip()]).sign(webhook_id, sent_at, _body_bytes(body))
    return dict(zip(signing.HEADERS, (webhook_id, str(sent_at), signature), strict=True))


def _as_list(keys: Any) -> list[Any]:
    is_collection = isinstance(keys, Iterable) and not isinstance(keys, (str, bytes))
    return list(keys) if is_collection else [keys]


def _relevant_headers(headers: Any) -> dict[str, str]:
    """Extract the request headers that webhook verification reads, keyed by lower-case name."""
    try:
        pairs = [
            (_header_name(name), value) for name, value in (headers.items() if hasattr(headers, "items") else headers)
        ]
        return {name: _to_text(value) for name, value in pairs if name in _RELEVANT_HEADERS}
    except TypeError, ValueError:
        raise InvalidInput(
            "headers must be a mapping of names to text, or pairs", param="headers", hint="pass request.headers"
        ) from None


def _header_name(name: Any) -> str:
    text = _to_text(name)
    if text.startswith("HTTP_") or text == "CONTENT_LENGTH":  # WSGI environ keys
        text = text.removeprefix("HTTP_").replace("_", "-")
    return text.lower()


def _to_text(value: Any) -> str:
    if isinstance(value, bytes):
        return value.decode("latin-1")
    if not isinstance(value, str):
        raise TypeError
    return value


def _body_bytes(body: Any) -> bytes:
    if isinstance(body, str):
        return body.encode("utf-8", "replace")
    if not isinstance(body, (bytes, bytearray, memoryview)):
        raise InvalidInput(f"the body must be bytes, not {type(body).__name__}", param="body", hint=_RAW_BODY_HINT)
    return bytes(body)


def _mismatch_error(
    keys: Sequence[str], headers: Mapping[str, str], body: bytes, endpoint_id: str | None
) -> SignatureInvalid:
    """Build an error that explains the most likely cause of a signature mismatch."""
    length = headers.get("content-length", "")
    if _LENGTH_PATTERN.fullmatch(length) and int(length) != len(body):
        message = f"the body was altered: it has {len(body)} bytes, but Content-Length is {int(length)}"
        return SignatureInvalid("no_match", message, hint=_RAW_BODY_HINT)
    public_key_scheme = "v1a" if endpoint_id is None else "v2a"
    key_schemes = {"v1" if key.startswith(HMAC_PREFIX) else public_key_scheme for key in keys}
    signature_schemes = {signature.partition(",")[0] for signature in headers["webhook-signature"].split(" ")} & {
        "v1",
        "v1a",
        "v2a",
    }
    if signature_schemes and not signature_schemes & key_schemes:
        message = (
            f"the signatures are {' and '.join(sorted(signature_schemes))}, "
            f"and the keys verify {' and '.join(sorted(key_schemes))}"
        )
        hint = "a whsec_ secret verifies v1; a whpk_ key verifies v2a with endpoint_id, and v1a without"
        return SignatureInvalid("no_match", message, hint=hint)
    message = "no signature matches: the secret is wrong or the body was altered"
    return SignatureInvalid("no_match", message, hint=_RAW_BODY_HINT)

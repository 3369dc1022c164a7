"""Verification of webhook requests from any web framework, and signing of requests for tests."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Protocol
from uuid import uuid4

from redrive.errors import InvalidInput
from redrive.webhooks import signing
from redrive.webhooks.outcomes import DUPLICATE_HEADER
from redrive.webhooks.signing import HMAC_PREFIX, TOLERANCE_S, SignatureInvalid, Signer

DUPLICATE: Final[Mapping[str, str]] = {DUPLICATE_HEADER.title(): "true"}
"""Response header that reports a duplicate message. Send it with the same status as the original response."""

_RELEVANT: Final = frozenset((*signing.HEADERS, "content-length", "redrive-event-id", "redrive-event-type"))
_LENGTH: Final = re.compile(r"[0-9]{1,15}")
_RAW_BODY: Final = "pass the raw body; for example request.get_data(), await request.body() or request.body"


class HasItems(Protocol):
    """Any framework's header collection with an ``items()`` method."""

    def items(self) -> Iterable[tuple[Any, Any]]:
        """Return (name, value) pairs."""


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

    def json(self) -> Any:
        """Parse the body as JSON. Raises :class:`ValueError` if it is invalid."""
        return json.loads(self.body)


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
    known = [key.strip() if isinstance(key, str) else key for key in _each(keys)]
    found, raw = _relevant_headers(headers), _raw(body)
    try:
        signing.verify(
            known, found, raw, now=time.time() if now is None else now, tolerance_s=tolerance_s, endpoint_id=endpoint_id
        )
    except SignatureInvalid as refused:
        if refused.reason != "no_match":
            raise
        raise _mismatch(known, found, raw, endpoint_id) from None
    return Message(
        found["webhook-id"],
        int(found["webhook-timestamp"]),
        raw,
        found.get("redrive-event-id"),
        found.get("redrive-event-type"),
    )


def sign(secret: str, body: bytes | str, *, message_id: str | None = None, now: float | None = None) -> dict[str, str]:
    """Return signed request headers that :func:`verify` accepts, for testing an endpoint.

    Args:
        secret: A ``whsec_`` secret or ``whsk_`` private key.
        body: The request body.
        message_id: Value of ``webhook-id``. Defaults to a new random ID.
        now: Unix time in seconds. Defaults to the current time.
    """
    known, sent_at = message_id or f"msg_{uuid4().hex}", int(time.time() if now is None else now)
    signature = Signer([secret.strip()]).sign(known, sent_at, _raw(body))
    return dict(zip(signing.HEADERS, (known, str(sent_at), signature), strict=True))


def _each(keys: Any) -> list[Any]:
    several = isinstance(keys, Iterable) and not isinstance(keys, (str, bytes))
    return list(keys) if several else [keys]


def _relevant_headers(headers: Any) -> dict[str, str]:
    """Extract the request headers that webhook verification reads, keyed by lower-case name."""
    try:
        pairs = [(_name(name), value) for name, value in (headers.items() if hasattr(headers, "items") else headers)]
        return {name: _text(value) for name, value in pairs if name in _RELEVANT}
    except (TypeError, ValueError):
        raise InvalidInput(
            "headers must be a mapping of names to text, or pairs", param="headers", hint="pass request.headers"
        ) from None


def _name(name: Any) -> str:
    text = _text(name)
    if text.startswith("HTTP_") or text == "CONTENT_LENGTH":  # WSGI environ keys
        text = text.removeprefix("HTTP_").replace("_", "-")
    return text.lower()


def _text(value: Any) -> str:
    if isinstance(value, bytes):
        return value.decode("latin-1")
    if not isinstance(value, str):
        raise TypeError
    return value


def _raw(body: Any) -> bytes:
    if isinstance(body, str):
        return body.encode("utf-8", "replace")
    if not isinstance(body, (bytes, bytearray, memoryview)):
        raise InvalidInput(f"the body must be bytes, not {type(body).__name__}", param="body", hint=_RAW_BODY)
    return bytes(body)


def _mismatch(
    keys: Sequence[str], headers: Mapping[str, str], body: bytes, endpoint_id: str | None
) -> SignatureInvalid:
    """Build an error that explains the most likely cause of a signature mismatch."""
    length = headers.get("content-length", "")
    if _LENGTH.fullmatch(length) and int(length) != len(body):
        said = f"the body was altered: it has {len(body)} bytes, but Content-Length is {int(length)}"
        return SignatureInvalid("no_match", said, hint=_RAW_BODY)
    by_key = "v1a" if endpoint_id is None else "v2a"
    verified = {"v1" if key.startswith(HMAC_PREFIX) else by_key for key in keys}
    offered = {one.partition(",")[0] for one in headers["webhook-signature"].split(" ")} & {"v1", "v1a", "v2a"}
    if offered and not offered & verified:
        said = (
            f"the signatures are {' and '.join(sorted(offered))}, and the keys verify {' and '.join(sorted(verified))}"
        )
        hint = "a whsec_ secret verifies v1; a whpk_ key verifies v2a with endpoint_id, and v1a without"
        return SignatureInvalid("no_match", said, hint=hint)
    said = "no signature matches: the secret is wrong or the body was altered"
    return SignatureInvalid("no_match", said, hint=_RAW_BODY)

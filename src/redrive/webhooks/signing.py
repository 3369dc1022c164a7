"""Standard Webhooks signing and verification.

The signed content is ``id.timestamp.body``, using the exact body bytes that are sent.

- ``whsec_`` secrets produce ``v1`` signatures (HMAC-SHA256).
- ``whsk_`` keys (Ed25519) produce ``v2a``, over the SHA-256 of ``endpoint.id.timestamp.body``. They also produce
  ``v1a`` over the plain content, which the specification has withdrawn but older receivers may verify.

The header is a space-separated list, so that the old and new secrets can both sign during a rotation.
"""

import hashlib
import hmac
import re
import secrets
from base64 import b64decode
from binascii import Error as Base64Error
from binascii import b2a_base64
from collections.abc import Callable, Mapping, Sequence
from typing import Literal, NoReturn

lazy from cryptography.exceptions import InvalidSignature
lazy from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from redrive.errors import InvalidInput, RedriveError
from redrive.webhooks.secrets import Secret

HMAC_PREFIX = "whsec_"
PRIVATE_PREFIX = "whsk_"
PUBLIC_PREFIX = "whpk_"
MIN_KEY_BYTES = 24
MAX_KEY_BYTES = 64
MAX_SECRETS = 8
"""Maximum number of secrets per destination. Each adds a signature to every request."""
TOLERANCE_S = 300
"""How far a timestamp may be from the receiver's clock, in seconds."""

_MAX_TIMESTAMP = 253_402_300_799  # the year 9999; epochs in milliseconds are beyond it
_MAX_SIGNATURES = 32
_ID_PATTERN = re.compile(r"[!-\-/-~]{1,255}")  # visible ASCII without the full stop
_DIGITS = re.compile(r"[0-9]{1,12}")
_PREFIX_BYTES = tuple(prefix.encode() for prefix in (HMAC_PREFIX, PRIVATE_PREFIX, PUBLIC_PREFIX))
_HMAC_PADS = tuple(bytes(byte ^ pad for byte in range(256)) for pad in (0x36, 0x5C))
HEADERS = ("webhook-id", "webhook-timestamp", "webhook-signature")
_CLOCK_HINT = "if the request was just sent, check the clocks of the sender and this host"

Reason = Literal[
    "missing_header",
    "malformed_id",
    "malformed_timestamp",
    "too_old",
    "too_new",
    "malformed_signature",
    "no_match",
]


class SignatureInvalid(RedriveError):
    """A received webhook failed signature verification.

    Attributes:
        reason: ``missing_header``, ``malformed_id``, ``malformed_timestamp``, ``too_old``, ``too_new``,
            ``malformed_signature`` or ``no_match``.
    """

    code = "signature_invalid"
    http_status = 401

    def __init__(self, reason: Reason, message: str, *, hint: str | None = None) -> None:
        super().__init__(message, hint=hint)
        self.reason: Reason = reason


class Signer:
    """Signs webhooks with one or more secrets, which are decoded once.

    Args:
        newest_first: ``whsec_`` secrets or ``whsk_`` private keys.
        endpoint_id: The receiver's ID, without dots. Required for ``v2a`` signatures, which are valid only for that
            receiver.
        text_keys: Use a secret without one of those prefixes as it is, instead of refusing it.

    Raises:
        InvalidInput: A secret is invalid. The error never includes the secret.
    """

    __slots__ = ("_sign_functions",)

    def __init__(
        self, newest_first: Sequence[Secret | str], endpoint_id: str | None = None, *, text_keys: bool = False
    ) -> None:
        if not 1 <= len(newest_first) <= MAX_SECRETS:
            raise InvalidInput(f"a signer requires 1 to {MAX_SECRETS} secrets", param="secret")
        endpoint = None if endpoint_id is None else _endpoint_prefix(endpoint_id)
        self._sign_functions = [
            _hmac_signature_maker(raw)
            if text_keys and not (raw := _secret_bytes(secret)).startswith(_PREFIX_BYTES)
            else _signature_maker(_secret_text(secret), endpoint)
            for secret in newest_first
        ]

    def sign(self, webhook_id: str, timestamp: int, body: bytes) -> str:
        """Return the value of the ``webhook-signature`` header.

        ``webhook_id`` must be visible ASCII without dots, and ``timestamp`` must be Unix time in whole seconds. A
        float, boolean, datetime or time in milliseconds raises :class:`InvalidInput`.
        """
        # Check the exact type: bool is a subclass of int, and converting a datetime depends on its time zone.
        if type(timestamp) is not int or not 0 <= timestamp <= _MAX_TIMESTAMP:
            raise InvalidInput("the timestamp must be Unix time in whole seconds", param="timestamp")
        if type(webhook_id) is not str or not _ID_PATTERN.fullmatch(webhook_id):
            raise InvalidInput("a webhook ID must be visible ASCII without dots", param="webhook_id")
        if type(body) is not bytes:
            raise InvalidInput("the body must be bytes, exactly as they are sent", param="body")
        signed_content = b"%b.%d.%b" % (webhook_id.encode("ascii"), timestamp, body)
        sign_functions = self._sign_functions
        if len(sign_functions) == 1:
            return sign_functions[0](signed_content)
        return " ".join([sign(signed_content) for sign in sign_functions])

    def __repr__(self) -> str:
        return f"Signer({len(self._sign_functions)} secrets)"


def verify(
    keys: Secret | str | Sequence[Secret | str],
    headers: Mapping[str, str],
    body: bytes,
    *,
    now: float,
    tolerance_s: int = TOLERANCE_S,
    endpoint_id: str | None = None,
) -> None:
    """Verify a webhook's signature using constant-time comparison.

    This does not detect duplicates; store ``webhook-id`` for that.

    Args:
        keys: ``whsec_`` secrets, ``whpk_`` public keys or ``whsk_`` private keys. Any one may match.
        headers: Request headers. Names are case-insensitive.
        body: The raw request body, before any parsing.
        now: Unix time in seconds, such as ``time.time()``.
        tolerance_s: Maximum difference between the request's timestamp and ``now``, in seconds.
        endpoint_id: Your ``dst_`` ID. A public key verifies ``v2a`` signatures with it and ``v1a`` without it.

    Raises:
        SignatureInvalid: Verification failed.
        InvalidInput: A key or the endpoint ID is invalid.
    """
    key_list = [keys] if isinstance(keys, (Secret, str)) else list(keys)
    endpoint = None if endpoint_id is None else _endpoint_prefix(endpoint_id)
    verifiers = [_verifier(_secret_text(key), endpoint) for key in key_list]
    if not verifiers:
        raise InvalidInput("no key to verify with", param="secret")
    lower_headers = {name.lower(): value for name, value in headers.items()}
    webhook_id, timestamp, signature = (lower_headers.get(name, "") for name in HEADERS)
    if not (webhook_id and timestamp and signature):
        missing = " and no ".join(name for name in HEADERS if not lower_headers.get(name))
        raise SignatureInvalid("missing_header", f"the request has no {missing}")
    # A dot in the ID would let the signed content be split into a different ID, timestamp and body.
    if not _ID_PATTERN.fullmatch(webhook_id):
        raise SignatureInvalid("malformed_id", "webhook-id must be visible ASCII without dots")
    if not _DIGITS.fullmatch(timestamp):
        raise SignatureInvalid("malformed_timestamp", "webhook-timestamp is not Unix time in seconds")
    # The comparisons are negated so that a NaN time is rejected.
    age = now - int(timestamp)
    if not age <= tolerance_s:
        raise SignatureInvalid(
            "too_old", f"webhook-timestamp is {age:.0f} s old; the tolerance is {tolerance_s} s", hint=_CLOCK_HINT
        )
    if not age >= -tolerance_s:
        raise SignatureInvalid(
            "too_new", f"webhook-timestamp is {-age:.0f} s ahead; the tolerance is {tolerance_s} s", hint=_CLOCK_HINT
        )
    signatures = signature.split(" ")
    if len(signatures) > _MAX_SIGNATURES or not signature.isascii():
        raise SignatureInvalid("malformed_signature", "webhook-signature is not a list of signatures")
    signed_content = b"%b.%b.%b" % (webhook_id.encode("ascii"), timestamp.encode("ascii"), body)
    matched = False
    for check in verifiers:
        matched |= check(signed_content, signatures)
    if not matched:
        raise SignatureInvalid("no_match", "no signature matches")


def generate_secret() -> str:
    """Generate a ``whsec_`` signing secret from 32 random bytes."""
    return HMAC_PREFIX + _b64(secrets.token_bytes(32))


def hmac_key(secret: str) -> bytes:
    """Return the bytes that a ``whsec_`` secret encodes, or any other secret as it is."""
    return _hmac_key(secret) if secret.startswith(HMAC_PREFIX) else _secret_bytes(secret)


def _secret_bytes(secret: Secret | str) -> bytes:
    return secret.reveal() if isinstance(secret, Secret) else secret.encode("utf-8", "surrogateescape")


def _endpoint_prefix(endpoint_id: str) -> bytes:
    """Encode an endpoint ID as the prefix of the signed content."""
    if not _ID_PATTERN.fullmatch(endpoint_id):
        raise InvalidInput("an endpoint ID must be visible ASCII without dots", param="endpoint_id")
    return endpoint_id.encode("ascii") + b"."


def _hmac_signature_maker(key: bytes) -> Callable[[bytes], str]:
    key = key if len(key) <= 64 else hashlib.sha256(key).digest()
    encode = b2a_base64
    # HMAC (RFC 2104) with both keyed states precomputed. hmac.digest releases the GIL on every call, and
    # reacquiring it from a busy writer thread costs several times as much as the hash.
    inner, outer = (hashlib.sha256(key.ljust(64, b"\0").translate(pad)) for pad in _HMAC_PADS)

    def v1(signed_content: bytes) -> str:
        inner_hash = inner.copy()
        inner_hash.update(signed_content)
        outer_hash = outer.copy()
        outer_hash.update(inner_hash.digest())
        return "v1," + encode(outer_hash.digest(), newline=False).decode("ascii")

    return v1


def _signature_maker(text: str, endpoint: bytes | None) -> Callable[[bytes], str]:
    if text.startswith(HMAC_PREFIX):
        return _hmac_signature_maker(_hmac_key(text))
    if text.startswith(PRIVATE_PREFIX):
        sign = _private_key(text).sign

        def v1a(signed_content: bytes) -> str:
            signature = "v1a," + _b64(sign(signed_content))
            if endpoint is not None:
                signature += " v2a," + _b64(sign(hashlib.sha256(endpoint + signed_content).digest()))
            return signature

        return v1a
    if text.startswith(PUBLIC_PREFIX):
        _refuse("a whpk_ key is public and cannot sign", "use the whsk_ key")
    return _refuse_unprefixed(text)


def _verifier(text: str, endpoint: bytes | None) -> Callable[[bytes, Sequence[str]], bool]:
    if text.startswith(HMAC_PREFIX):
        sign = _signature_maker(text, None)

        def v1(signed_content: bytes, signatures: Sequence[str]) -> bool:
            expected = sign(signed_content).encode("ascii")
            matched = False
            for signature in signatures:
                matched |= hmac.compare_digest(expected, signature.encode("ascii"))
            return matched

        return v1
    if not text.startswith((PRIVATE_PREFIX, PUBLIC_PREFIX)):
        return _refuse_unprefixed(text)
    key = _private_key(text).public_key() if text.startswith(PRIVATE_PREFIX) else _public_key(text)

    def by_public_key(signed_content: bytes, signatures: Sequence[str]) -> bool:
        expected_version = "v1a"
        if endpoint is not None:
            expected_version, signed_content = "v2a", hashlib.sha256(endpoint + signed_content).digest()
        for signature in signatures:
            version, _, encoded = signature.partition(",")
            if version != expected_version:
                continue
            try:
                key.verify(b64decode(encoded, validate=True), signed_content)
            except InvalidSignature, Base64Error:
                continue
            return True
        return False

    return by_public_key


def _hmac_key(text: str) -> bytes:
    key = _decode_key(text.removeprefix(HMAC_PREFIX))
    if not MIN_KEY_BYTES <= len(key) <= MAX_KEY_BYTES:
        _refuse(f"a whsec_ secret must be {MIN_KEY_BYTES} to {MAX_KEY_BYTES} bytes, not {len(key)}")
    return key


def _private_key(text: str) -> Ed25519PrivateKey:
    raw = _decode_key(text.removeprefix(PRIVATE_PREFIX))
    if len(raw) not in (32, 64):
        _refuse(f"a whsk_ key must be 32 bytes (64 with its public key), not {len(raw)}")
    key = Ed25519PrivateKey.from_private_bytes(raw[:32])
    if len(raw) == 64 and key.public_key().public_bytes_raw() != raw[32:]:
        _refuse("the private and public halves of the whsk_ key do not match")
    return key


def _public_key(text: str) -> Ed25519PublicKey:
    raw = _decode_key(text.removeprefix(PUBLIC_PREFIX))
    if len(raw) != 32:
        _refuse(f"a whpk_ key must be 32 bytes, not {len(raw)}")
    return Ed25519PublicKey.from_public_bytes(raw)


def _decode_key(text: str) -> bytes:
    try:
        raw = b64decode(text, validate=True)
    except Base64Error, ValueError:
        _refuse("the part of the secret after its prefix is not standard base64 with padding")
    if raw.startswith(_PREFIX_BYTES):
        _refuse(
            "the secret was base64-encoded together with its prefix",
            "encode the random bytes only, then put whsec_ in front",
        )
    return raw


def _refuse_unprefixed(text: str) -> NoReturn:
    """Raise :class:`InvalidInput` for a secret without a known prefix, with the most specific hint."""
    try:
        _decode_key(text)
    except InvalidInput as error:
        if error.hint is not None:
            raise
    _refuse("a signing secret must start with whsec_ or whsk_", "put the prefix in front of the base64 text")


def _secret_text(secret: Secret | str) -> str:
    if isinstance(secret, Secret):
        raw = secret.reveal()
        # Check before decoding, because a UnicodeDecodeError would contain the secret.
        if not raw.isascii():
            _refuse("a signing secret must be ASCII text")
        return raw.decode("ascii")
    if not isinstance(secret, str):
        _refuse(f"a signing secret must be text, not {type(secret).__name__}")
    return secret


def _b64(raw: bytes) -> str:
    return b2a_base64(raw, newline=False).decode("ascii")


def _refuse(message: str, hint: str | None = None) -> NoReturn:
    raise InvalidInput(message, param="secret", hint=hint)

"""Deterministic IDs for deliveries, events and attempts.

An ID is the first 128 bits of SHA-256 over a versioned, typed, length-prefixed encoding of the object's
identifying fields. Every process, version and language derives the same ID for the same job,
which makes enqueuing idempotent. ``tests/support/data/identity_vectors.json`` freezes the derivation.

The encoding, version 1::

    document = "redrive" 0x01 item(kind) item(part) ...
    item     = tag (1 byte) length (8 bytes, big-endian) content

======  =========  =================================================
tag     type       content
======  =========  =================================================
``n``   None       empty
``o``   bool       one byte, 0 or 1
``i``   int        ASCII decimal, no leading zeros, ``-`` if negative
``s``   str        UTF-8, exactly as given: no Unicode normalisation
``b``   bytes      as given
``u``   UUID       16 bytes, big-endian
``l``   tuple      the items, one after another
======  =========  =================================================

In an idempotency key, text that spells an integer is encoded as that integer, and a UUID as its lower-case text. ``2``
and ``"2"`` are therefore one key, while ``"02"`` and ``True`` are others.

Earlier releases encoded each part in the type that it was given, and their tombstones have no key to hash again. A
ledger that has such *legacy* IDs therefore looks up the ID of every spelling of a key.
"""

import enum
import hashlib
import itertools
import re
from binascii import b2a_base32
from collections.abc import Sequence
from functools import lru_cache
from typing import Final
from uuid import UUID

from redrive.domain.handlers import WEBHOOK
from redrive.errors import InvalidInput

KeyPart = None | bool | int | str | bytes | UUID | tuple["KeyPart", ...]
Key = KeyPart | Sequence[KeyPart]

_PREAMBLE: Final = b"redrive\x01"
_ALPHABET: Final = "0123456789abcdefghjkmnpqrstvwxyz"
_ALPHABET_BYTES: Final = _ALPHABET.encode()
"""Lookup table that encodes two characters at a time, because IDs are formatted on the hot path."""
_DECODE: Final = {
    **{c: i for i, c in enumerate(_ALPHABET)},
    **{c.upper(): i for i, c in enumerate(_ALPHABET)},
    **dict.fromkeys("oO", 0),
    **dict.fromkeys("iIlL", 1),
}
_NUMBER: Final = re.compile("0|-?[1-9][0-9]{0,77}")  # 256 bits need 78 digits
_UUID: Final = re.compile("[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
MAX_KEY_BYTES: Final = 4096
"""Maximum size of an encoded idempotency key, in bytes."""
_SHORT_KEY: Final = 255
_MAX_SPELLINGS: Final = 16
"""Enough for every spelling of a key with four integers or UUIDs. A longer key varies only its last four."""


class Unique(enum.Enum):
    """The type of :data:`UNIQUE`."""

    UNIQUE = "UNIQUE"

    def __repr__(self) -> str:
        return "UNIQUE"


UNIQUE: Final = Unique.UNIQUE
"""Pass as ``key`` or ``event_id`` to skip deduplication and use a random ID.

Enqueuing the same job twice with ``UNIQUE`` creates two deliveries.
"""


def _encode_tagged(tag: bytes, content: bytes) -> bytes:
    return tag + len(content).to_bytes(8, "big") + content


def encode_part(part: KeyPart) -> bytes:
    """Encode one key part. Raises :class:`InvalidInput` for unsupported types and lone surrogates."""
    if isinstance(part, str):
        try:
            return _encode_tagged(b"s", part.encode("utf-8"))
        except UnicodeEncodeError as exc:
            raise InvalidInput("a key part contains a lone surrogate, which is not valid Unicode", param="key") from exc
    if part is None:
        return _encode_tagged(b"n", b"")
    if isinstance(part, bool):
        return _encode_tagged(b"o", b"\x01" if part else b"\x00")
    if isinstance(part, int):
        if part.bit_length() > 256:
            raise InvalidInput("an integer key part is limited to 256 bits", param="key")
        return _encode_tagged(b"i", b"%d" % part)
    if isinstance(part, bytes):
        return _encode_tagged(b"b", part)
    if isinstance(part, UUID):
        return _encode_tagged(b"u", part.bytes)
    if isinstance(part, tuple | list):
        return _encode_tagged(b"l", b"".join(map(encode_part, part)))
    raise InvalidInput(
        f"a key part cannot be a {type(part).__name__}",
        param="key",
        hint="use str, int, bytes, bool, UUID, None or a tuple of these",
    )


def _encode_canonical(part: KeyPart) -> bytes:
    """Encode a part of an idempotency key, in the same way for each of its spellings."""
    if isinstance(part, tuple | list):
        content = b""
        for member in part:
            content += _encode_canonical(member)
            if len(content) > 2 * MAX_KEY_BYTES:  # too long even if it consists of UUIDs
                raise _long_key_error()
        return _encode_tagged(b"l", content)
    if isinstance(part, str) and _NUMBER.fullmatch(part):
        return _encode_tagged(b"i", part.encode())
    return encode_part(str(part) if isinstance(part, UUID) else part)


def _long_key_error() -> InvalidInput:
    return InvalidInput(f"a key is limited to {MAX_KEY_BYTES} encoded bytes", param="key")


def _encode_spellings(part: KeyPart) -> list[bytes]:
    """Return the encodings that earlier releases had for the spellings of a valid part, the given one first."""
    if isinstance(part, tuple | list):
        combinations = itertools.islice(itertools.product(*map(_encode_spellings, part)), _MAX_SPELLINGS)
        return [_encode_tagged(b"l", b"".join(combination)) for combination in combinations]
    given = encode_part(part)
    if isinstance(part, str):
        if _NUMBER.fullmatch(part):
            return [given, b"i" + given[1:]]
        return [given, encode_part(UUID(part))] if _UUID.fullmatch(part) else [given]
    if isinstance(part, UUID):
        return [given, encode_part(str(part))]
    return [given, b"s" + given[1:]] if given.startswith(b"i") else [given]


def _encode_key_spellings(key: Key) -> list[bytes]:
    """Return :func:`_encode_spellings` for a whole key. The list includes the result of :func:`encode_key`."""
    canonical = encode_key(key)
    if isinstance(key, tuple | list):
        spellings = _encode_spellings(tuple(key))
    else:
        spellings = [_encode_tagged(b"l", part) for part in _encode_spellings(key)]  # type: ignore[arg-type]
    return spellings if canonical in spellings else [*spellings, canonical]


def derive_id(kind: str, *parts: KeyPart) -> bytes:
    """Derive a 16-byte ID from ``kind`` and ``parts``."""
    body = b"".join(map(encode_part, parts))
    return hashlib.sha256(_PREAMBLE + encode_part(kind) + body).digest()[:16]


@lru_cache(maxsize=4096)
def _encode_prefix(kind: str, *parts: str) -> bytes:
    """Encode the leading parts of an ID, which all deliveries of one handler and tenant share."""
    return _PREAMBLE + encode_part(kind) + b"".join(map(encode_part, parts))


_encoded_text = lru_cache(maxsize=16384)(encode_part)


def _digest(prefix: bytes, suffix: bytes) -> bytes:
    return hashlib.sha256(prefix + suffix).digest()[:16]


@lru_cache(maxsize=1024)
def _single_header(tag: bytes, length: int) -> bytes:
    """Return the encoded bytes that precede the content of a one-part key with this type tag and length."""
    return _encode_tagged(b"l", _encode_tagged(tag, bytes(length)))[:-length]


def encode_key(key: Key) -> bytes:
    """Encode a key as a tuple. A single value becomes a one-part tuple.

    Raises :class:`InvalidInput` if all parts are None or empty, the key exceeds :data:`MAX_KEY_BYTES`, or
    :func:`encode_part` rejects a part.
    """
    # The most common keys need only their header, which depends on the type and length.
    if type(key) is int and key.bit_length() <= 256:
        content = b"%d" % key
        return _single_header(b"i", len(content)) + content
    if type(key) is str and key.isascii() and 0 < len(key) <= _SHORT_KEY:
        is_number = key[0] <= "9" and _NUMBER.fullmatch(key)
        return _single_header(b"i" if is_number else b"s", len(key)) + key.encode()
    if type(key) is bytes and 0 < len(key) <= _SHORT_KEY:
        return _single_header(b"b", len(key)) + key
    parts: tuple[KeyPart, ...] = tuple(key) if isinstance(key, tuple | list) else (key,)  # type: ignore[assignment]
    for part in parts:
        if not (part is None or (isinstance(part, str | bytes | tuple | list) and not part)):
            break
    else:
        raise InvalidInput(
            "the idempotency key is missing",
            param="key",
            hint="pass a key such as an order ID, or UNIQUE to skip deduplication",
        )
    try:
        encoded = _encode_canonical(parts)
    except RecursionError:
        raise InvalidInput("a key is nested too deeply", param="key") from None
    if len(encoded) > MAX_KEY_BYTES and len(encode_part(parts)) > MAX_KEY_BYTES:  # a UUID is shorter than its text
        raise _long_key_error()
    return encoded


def key_text(key: Key) -> str:
    """Format a key for display, in at most 200 characters. IDs never depend on this text.

    U+0000 is replaced by its symbol, U+2400, because not every database can store it in text.
    """
    if isinstance(key, str):
        text = key
    elif type(key) is int:
        text = str(key)
    else:
        parts = key if isinstance(key, tuple | list) else (key,)
        text = "/".join([part.hex() if isinstance(part, bytes) else str(part) for part in parts])
    return text[:200].replace("\0", "\u2400")


def delivery_id(handler: str, tenant: str, key: Key) -> bytes:
    """Derive a job's delivery ID from its handler, tenant and idempotency key."""
    return hashlib.sha256(_encode_prefix("delivery", handler, tenant) + encode_key(key)).digest()[:16]


def event_id(tenant: str, key: Key) -> bytes:
    """Derive an event's ID from its tenant and the publisher's event ID."""
    return _digest(_encode_prefix("event", tenant), encode_key(key))


def batch_id(tenant: str, key: Key) -> bytes:
    """Derive a batch's ID from its tenant and idempotency key."""
    return derive_id("batch", tenant, encode_key(key))


def possible_delivery_ids(handler: str, tenant: str, key: Key) -> tuple[bytes, ...]:
    """Derive the current and legacy IDs of a job. The first that a ledger has is the job's."""
    prefix = _encode_prefix("delivery", handler, tenant)
    return tuple([_digest(prefix, spelling) for spelling in _encode_key_spellings(key)])


def possible_event_ids(tenant: str, key: Key) -> tuple[bytes, ...]:
    """Derive the current and legacy IDs of an event. The first that a ledger has is the event's."""
    prefix = _encode_prefix("event", tenant)
    return tuple([_digest(prefix, spelling) for spelling in _encode_key_spellings(key)])


def possible_batch_ids(tenant: str, key: Key) -> tuple[bytes, ...]:
    """Derive the current and legacy IDs of a batch. The first that a ledger has is the batch's."""
    return tuple([derive_id("batch", tenant, spelling) for spelling in _encode_key_spellings(key)])


def has_spellings(key: Key) -> bool:
    """Return whether a valid key can be written in several ways, because it contains an integer or a UUID."""
    if isinstance(key, str):
        return bool(_NUMBER.fullmatch(key) or _UUID.fullmatch(key))
    if isinstance(key, tuple | list):
        return any(map(has_spellings, key))
    return isinstance(key, int | UUID) and not isinstance(key, bool)


def webhook_delivery_id(tenant: str, event: bytes, destination: str) -> bytes:
    """Derive a webhook's delivery ID from its tenant, event ID and destination ID."""
    parts = encode_part(event) + _encoded_text(destination)
    return _digest(_encode_prefix("delivery", WEBHOOK, tenant), _encode_tagged(b"l", parts))


def replay_id(delivery: bytes, generation: int) -> bytes:
    """Derive the ID of one replay (generation) of a delivery."""
    return derive_id("generation", delivery, generation)


def attempt_id(delivery: bytes, fence: int) -> bytes:
    """Derive an attempt's ID from its fencing token. It is unique per request, across generations."""
    return _digest(_encode_prefix("attempt"), _encode_tagged(b"b", delivery) + encode_part(fence))


def to_text(prefix: str, raw: bytes) -> str:
    """Format a 16-byte ID as the prefix, an underscore and 26 lower-case Crockford base32 characters."""
    # Base32 encodes groups of five bytes. The first six characters hold only the added zeros.
    digits = b2a_base32(raw.rjust(20, b"\0"), alphabet=_ALPHABET_BYTES)
    return f"{prefix}_{digits[6:].decode()}"


def from_text(prefix: str, text: str) -> bytes:
    """Parse a formatted ID into 16 bytes. Accepts either case and Crockford's aliases (o, i, l)."""
    head, _, tail = text.partition("_")
    if head.lower() != prefix or len(tail) != 26 or any(c not in _DECODE for c in tail):
        is_event = prefix == "dlv" and head == "evt" and is_id(text)
        raise InvalidInput(
            f"not a {prefix}_ ID: expected {prefix}_ and 26 base32 characters",
            param="id",
            hint=f"to select an event's deliveries, use the filter --event-id {text}" if is_event else None,
        )
    number = 0
    for char in tail:
        number = number << 5 | _DECODE[char]
    if number >> 128:
        raise InvalidInput(f"not a {prefix}_ ID: it is out of range", param="id")
    return number.to_bytes(16, "big")


def is_id(text: str) -> bool:
    """Return whether text has the form of a batch, delivery, destination, event or replay ID."""
    prefix, _, tail = text.partition("_")
    return prefix in ("bch", "dlv", "dst", "evt", "rdr") and len(tail) == 26 and all(char in _DECODE for char in tail)


@lru_cache(maxsize=4096, typed=True)
def compute_route_id(handler: str, envelope_version: int) -> int:
    """Return the 63-bit ID of a route: the handler and envelope version that a worker must support."""
    return int.from_bytes(derive_id("route", handler, envelope_version)[:8], "big") >> 1


@lru_cache(maxsize=16384, typed=True)
def compute_flow_id(handler: str, envelope_version: int, destination: str, tenant: str) -> int:
    """Return the 63-bit ID shared by deliveries with the same handler, payload version, destination and tenant.

    Such a group is called a flow, and is the unit of fair scheduling.
    """
    return int.from_bytes(derive_id("flow", handler, envelope_version, destination, tenant)[:8], "big") >> 1


@lru_cache(maxsize=16384)
def compute_share_id(tenant: str) -> int:
    """Return a tenant's 63-bit ID for round-robin scheduling. Never 0, which means no tenant."""
    return int.from_bytes(derive_id("share", tenant)[:8], "big") >> 1 or 1

"""Versioned payloads and their decoders.

Every stored payload has an envelope version, and workers claim only the versions that they can decode. A delivery in a
newer format waits for a newer worker without using attempts, and is dead-lettered as ``undecodable`` if it reaches its
maximum age first. A payload that cannot be decoded despite a known version is corrupt and is dead-lettered immediately.
"""

import hashlib
import json
from collections.abc import Callable, Mapping
from typing import Any, Final

from redrive.domain.payload import parse_decimal
from redrive.errors import ConfigError

Decoder = Callable[[bytes], Any]
"""Converts stored bytes to the value passed to a handler, and raises if they are invalid."""

CURRENT_VERSION: Final = 1
"""The default envelope version: UTF-8 JSON for jobs, the raw body for webhooks."""
RAW_BYTES: Final = "application/octet-stream"
"""The content type of a job payload that the default decoder passes to the handler as bytes."""


class Undecodable(Exception):
    """A stored payload cannot be decoded. The message never includes payload data."""


def payload_hash(content_type: str, body: bytes) -> bytes:
    """Return the SHA-256 of the content type and body, used to tell a duplicate enqueue from a conflict."""
    return hashlib.sha256(content_type.encode() + b"\x00" + body).digest()


def _reject_constant(constant: str) -> Any:
    raise ValueError("NaN and Infinity are not JSON")


_JSON: Final = json.JSONDecoder(parse_float=parse_decimal, parse_constant=_reject_constant)
_CONTAINER_OPENERS: Final = ("{", "[")


def decode_json(body: bytes) -> Any:
    """Decode a version 1 job payload as strict UTF-8 JSON, with no byte order mark, NaN or Infinity."""
    text = body.decode("utf-8")
    if text.startswith(_CONTAINER_OPENERS):
        # Hot path: skip the whitespace scans that ``decode`` does.
        value, end = _JSON.raw_decode(text)
        if end == len(text):
            return value
    return _JSON.decode(text)


def decode_opaque(body: bytes) -> bytes:
    """Return a version 1 webhook payload unchanged."""
    return body


class Decoders:
    """A handler's payload decoders, keyed by envelope version. Defaults to ``{1: decode_json}``.

    To roll out a new format, deploy ``{2: ...}`` to all workers before any producer writes version 2.
    """

    __slots__ = ("_by_version",)

    def __init__(self, by_version: Mapping[int, Decoder] | None = None) -> None:
        self._by_version = dict(by_version) if by_version is not None else {CURRENT_VERSION: decode_json}
        for version in self._by_version:
            if isinstance(version, bool) or not isinstance(version, int) or not 1 <= version <= 32767:
                raise ConfigError("an envelope version must be an integer from 1 to 32767", param="decoders")

    @property
    def versions(self) -> frozenset[int]:
        """The supported envelope versions."""
        return frozenset(self._by_version)

    def decode(self, version: int, content_type: str, body: bytes, expected_hash: bytes) -> Any:
        """Verify a payload against its stored hash and decode it.

        Raises :class:`Undecodable` if the version is unknown, the hash differs or the decoder fails.
        """
        decoder = self._by_version.get(version)
        if decoder is None:
            raise Undecodable(f"envelope version {version} is not known to this worker")
        if payload_hash(content_type, body) != expected_hash:
            raise Undecodable("the stored payload does not match its hash")
        if content_type == RAW_BYTES and decoder is decode_json:
            return body
        try:
            return decoder(body)
        except MemoryError:
            raise  # a local problem, not a corrupt payload
        except Exception as exc:
            # Do not chain the decoder's error, which may contain payload data.
            raise Undecodable(f"the payload is not a valid version {version} envelope ({type(exc).__name__})") from None

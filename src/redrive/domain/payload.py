"""Canonical encoding and strict validation of JSON payloads.

An invalid payload raises :class:`~redrive.errors.PayloadInvalid`, which gives the location but never the value.
"""

import contextlib
import json
import math
import re
from collections.abc import Callable, Iterable
from itertools import accumulate
from typing import Any, Self

from redrive.domain.payload_size import LARGEST_DOCUMENT, SizeLimit, min_json_size
from redrive.domain.text import is_wide_text, strip_bom
from redrive.errors import PayloadInvalid

MAX_DEPTH = 64
"""Deepest nesting of a JSON payload. A scalar has depth 0."""
_PLAIN_KEY = re.compile(r"[A-Za-z_][A-Za-z0-9_-]{0,39}")
_SURROGATE = re.compile("[\ud800-\udfff]")
# Digits become 0 and E becomes e, so that numbers that may exceed a double are found by plain searches.
_SHAPE = bytes(48 if 48 <= code <= 57 else 101 if code == 69 else code for code in range(256))
_LONG_NUMBER = b"0" * 200
_DEPTH_CHANGES = dict(zip(b"[]{}", (1, -1, 1, -1), strict=True))
_NON_BRACKET_BYTES = bytes(set(range(256)) - _DEPTH_CHANGES.keys())
_MAX_INT_BITS = 8192
_UNLIMITED_ROOM = 2**63 - 1
_SMALL_BYTES = 2**20
# Possessive quantifiers and an optional closing quote keep this linear on any input.
_STRING_TOKEN = re.compile(r'"(?:[^"\\]++|\\.)*+"?', re.DOTALL)


class _Refused(Exception):
    """A validation error that collects its JSON path as it propagates."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason
        self.path: list[str] = []


class LongDecimal(float):
    """A JSON number that a float would round. ``str()`` and :func:`canonical_json` give all of its digits."""

    __slots__ = ("_text",)
    _text: str

    def __new__(cls, text: str) -> Self:
        number = super().__new__(cls, text)
        number._text = text
        return number

    def __repr__(self) -> str:
        return self._text

    def __reduce__(self) -> tuple[type[Self], tuple[str]]:
        return type(self), (self._text,)


def parse_decimal(text: str) -> float:
    """Convert a JSON number that has a fraction or an exponent, without losing a digit."""
    number = float(text)
    shortest = repr(number)
    return number if shortest == text or _digits(shortest) == _digits(text) else LongDecimal(text)


def _digits(number: str) -> str:
    return number.lower().partition("e")[0].replace(".", "").strip("-0")


def has_long_decimal(value: object) -> bool:
    """Return whether a parsed JSON value contains a :class:`LongDecimal`."""
    if isinstance(value, dict):
        return any(map(has_long_decimal, value.values()))
    return any(map(has_long_decimal, value)) if isinstance(value, list) else isinstance(value, LongDecimal)


def canonical_json(value: object, limit: SizeLimit = LARGEST_DOCUMENT) -> bytes:
    """Encode a value as compact UTF-8 JSON with keys sorted by code point, so that equal values hash equally.

    Accepts dict, list, tuple, str, int, float, bool and None. U+0000 is preserved as an escape.

    Raises :class:`PayloadInvalid`, with the path, for other types, NaN, infinities, lone surrogates, non-string keys
    (``{1: x}`` would collide with ``{"1": x}``), cycles and nesting deeper than :data:`MAX_DEPTH`. Raises
    :class:`PayloadTooLarge` if the result would exceed ``limit``.
    """
    is_plain = is_small_json(value)
    if not is_plain:
        size = min_json_size(value, limit.max_bytes)
        limit.check(size, is_exact=False)
        is_plain = size > _SMALL_BYTES and _plain_room(value, MAX_DEPTH, _UNLIMITED_ROOM) >= 0
    try:
        body = "".join(_encode_chunks(value, 0)).encode("utf-8") if is_plain else None
    except ValueError:  # a non-finite number or lone surrogate, which _validate_value locates
        body = None
    if body is None:
        try:
            _validate_value(value, 0)
        except _Refused as error:
            raise PayloadInvalid(_error_message(error), param="payload") from None
        body = _encode(value).encode("utf-8")
    if len(body) > limit.max_bytes:
        limit.check(len(body))
    return body


def _encode(value: object) -> str:
    """Encode a valid value. The standard encoder would round a :class:`LongDecimal`."""
    if isinstance(value, dict):
        return "{" + ",".join(f"{_encode(key)}:{_encode(item)}" for key, item in sorted(value.items())) + "}"
    if isinstance(value, list | tuple):
        return "[" + ",".join(map(_encode, value)) + "]"
    return repr(value) if isinstance(value, LongDecimal) else "".join(_encode_chunks(value, 0))


_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, sort_keys=True, separators=(",", ":"))


def _reusable_encoder() -> Callable[[object, int], Iterable[str]]:
    """Return ``_ENCODER`` as a function for values without cycles. ``encode`` would build a new C encoder per call."""
    if (make_encoder := getattr(json.encoder, "c_make_encoder", None)) is not None:
        with contextlib.suppress(TypeError):  # it is undocumented, so its parameters may change
            return make_encoder(  # type: ignore[no-any-return]
                None, _ENCODER.default, json.encoder.encode_basestring, None, ":", ",", True, False, False
            )
    return lambda value, level: (_ENCODER.encode(value),)


_encode_chunks = _reusable_encoder()
_SHORT_SCALARS = frozenset((float, bool, type(None)))


def is_small_json(value: object) -> bool:
    """Return whether a value has only plain JSON types, and is small enough to convert before it is measured."""
    return _plain_room(value, MAX_DEPTH, _SMALL_BYTES) >= 0


def _plain_room(value: Any, depth: int, room: int) -> int:
    """Subtract a value's size, counted as :func:`min_json_size` does, from ``room``.

    The result is negative unless the value fits, and has only plain JSON types and string keys within ``depth``.
    """
    kind = type(value)
    if kind is dict and depth and 4 * len(value) <= room:
        room -= 4 * len(value)
        for key in value:
            if type(key) is not str:
                return -1
            room -= len(key)
        members = value.values()
    elif (kind is list or kind is tuple) and depth and 2 * len(value) <= room:
        room -= 2 * len(value)
        members = value
    elif kind is str or kind is int or kind in _SHORT_SCALARS:
        members = (value,)
    else:
        return -1
    for member in members:
        kind = type(member)
        if kind is str:
            room -= len(member)
        elif kind is int:
            room -= member.bit_length() >> 3
        elif kind not in _SHORT_SCALARS and (room := _plain_room(member, depth - 1, room)) < 0:
            break
    return room


def parse_json_bytes(body: bytes, *, unique_keys: bool = False) -> object:
    """Parse ``body``, or raise :class:`PayloadInvalid` unless it is one strict JSON document.

    It must be UTF-8 without a byte order mark, NaN, infinity, numbers beyond double range, lone surrogate escapes or
    nesting deeper than :data:`MAX_DEPTH`. ``unique_keys`` also rejects duplicate keys, which different parsers resolve
    differently.
    """
    # Raise outside except blocks, so that parser errors, which contain the whole payload, are not chained.
    text, reason = _decode(body)
    value: object = None
    if reason is None:
        # The bracket count is a cheap upper bound on depth, and is enough for most payloads.
        if body.count(b"{") + body.count(b"[") > MAX_DEPTH and _nesting_depth(text) > MAX_DEPTH:
            raise PayloadInvalid(f"the payload is nested deeper than {MAX_DEPTH} levels", param="payload")
        value, reason = _parse(text, validate_values=_may_have_invalid_values(body), unique_keys=unique_keys)
    if reason is not None:
        if is_wide_text(body):
            reason = "the payload is not JSON: it looks like UTF-16 or UTF-32; encode it as UTF-8"
        elif strip_bom(body) != body:
            reason = "the payload is not JSON: it begins with a byte-order mark"
        raise PayloadInvalid(reason, param="payload")
    return value


def _decode(body: bytes) -> tuple[str, str | None]:
    try:
        return body.decode("utf-8"), None
    except UnicodeDecodeError as error:
        return "", f"the payload is not UTF-8 at byte {error.start}; encode JSON as UTF-8"


def _parse(text: str, *, validate_values: bool, unique_keys: bool) -> tuple[object, str | None]:
    """Parse JSON. Return ``(value, None)``, or ``(None, error message)`` if it is invalid."""
    hook = _unique_object if unique_keys else _validated_object if validate_values else None
    try:
        value: object = _DECODERS[hook].decode(text)
        if validate_values:
            _validate_value(value, 0)
    except json.JSONDecodeError as error:
        if not text.strip():
            return None, "the payload is not JSON: it is empty"
        location = f"character {error.pos}" if error.lineno == 1 else f"line {error.lineno}, column {error.colno}"
        return None, f"the payload is not JSON: {error.msg} at {location}"
    except _Refused as refused:
        return None, _error_message(refused)
    except ValueError:
        return None, "the payload contains an integer with too many digits"
    return value, None


def _may_have_invalid_values(body: bytes) -> bool:
    """Return whether the body may contain a surrogate escape, NaN, Infinity or a number beyond double range.

    A false positive only costs a full walk of the value.
    """
    if (b"\\u" in body and (b"\\ud" in body or b"\\uD" in body)) or b"NaN" in body or b"Infinity" in body:
        return True
    # Turn every digit into 0 and E into e, to find three-digit exponents and very long numbers.
    shape = body.translate(_SHAPE)
    return b"0e000" in shape or b"0e+000" in shape or _LONG_NUMBER in shape


def _unique_object(pairs: list[tuple[str, object]]) -> dict[str, object]:
    mapping = dict(pairs)
    if len(mapping) != len(pairs):
        _validated_object(pairs)  # report invalid values first
        raise _Refused("an object has a duplicate key")
    return mapping


def _validated_object(pairs: list[tuple[str, object]]) -> dict[str, object]:
    """Build a dict, also validating the values that duplicate keys would overwrite."""
    mapping = dict(pairs)
    if len(mapping) != len(pairs):
        for key, value in pairs:
            _validate_value({key: value}, 0)
    return mapping


# Built once, because json.loads with options creates a decoder per call.
_DECODERS = {
    hook: json.JSONDecoder(parse_float=parse_decimal, parse_constant=float, object_pairs_hook=hook)
    for hook in (None, _unique_object, _validated_object)
}


def _nesting_depth(text: str) -> int:
    # Without escapes, splitting on quotes alternates between structure and string content.
    structure = _STRING_TOKEN.sub("", text) if "\\" in text else "".join(text.split('"')[::2])
    brackets = structure.encode("utf-8").translate(None, _NON_BRACKET_BYTES)
    return max(accumulate(map(_DEPTH_CHANGES.__getitem__, brackets)), default=0)


def _validate_value(value: object, depth: int) -> None:
    if isinstance(value, str):
        if not value.isascii() and _SURROGATE.search(value):
            raise _Refused("a lone surrogate is not valid Unicode")
    elif value is None or isinstance(value, bool):
        return
    elif isinstance(value, int):
        if value.bit_length() > _MAX_INT_BITS:
            raise _Refused("an integer with too many digits")
    elif isinstance(value, float):
        if not math.isfinite(value):
            raise _Refused("a number that is not finite")
    elif isinstance(value, dict):
        _validate_children(value.items(), depth, _key_part)
    elif isinstance(value, (list, tuple)):
        _validate_children(enumerate(value), depth, _index_part)
    else:
        raise _Refused(f"{type(value).__name__} is not a JSON type")


def _validate_children(
    items: Iterable[tuple[object, object]], depth: int, format_part: Callable[[object], str]
) -> None:
    if depth >= MAX_DEPTH:
        raise _Refused(f"nested deeper than {MAX_DEPTH} levels")
    for key, item in items:
        try:
            if format_part is _key_part:
                if not isinstance(key, str):
                    raise _Refused(f"a key must be text, not {type(key).__name__}")
                _validate_value(key, 0)
            _validate_value(item, depth + 1)
        except _Refused as error:
            error.path.append(format_part(key))
            raise


def _key_part(key: object) -> str:
    if isinstance(key, str) and _PLAIN_KEY.fullmatch(key):
        return f".{key}"
    key_text = json.dumps(key[:40]) if isinstance(key, str) else type(key).__name__
    return f"[{key_text}]"


def _index_part(index: object) -> str:
    return f"[{index}]"


def _error_message(error: _Refused) -> str:
    parts = error.path[::-1]
    path_text = "".join(parts[:12]) + ("..." if len(parts) > 12 else "")
    return f"the payload cannot be stored: ${path_text}: {error.reason}"


MAX_SCHEMA_BYTES = 262_144
"""Longest schema, in bytes of JSON."""
MAX_LOCATION = 200
"""Longest result of :meth:`Schemas.check`, in characters."""


def is_same_body(first: bytes, second: bytes) -> bool:
    """Return whether two payloads are equal, apart from the spacing and key order of JSON."""
    try:
        return first == second or canonical_json(parse_json_bytes(first)) == canonical_json(parse_json_bytes(second))
    except PayloadInvalid:
        return False

"""JSON payloads: the one encoding of Python values, and what bytes have to be.

A refused payload raises :class:`~redrive.errors.PayloadInvalid`, which names the place and never repeats the value.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Callable, Iterable
from itertools import accumulate

from redrive.domain.text import as_utf8
from redrive.errors import PayloadInvalid

MAX_DEPTH = 64
"""Deepest nesting of a JSON payload. A scalar has depth 0."""
_PLAIN_KEY = re.compile(r"[A-Za-z_][A-Za-z0-9_-]{0,39}")
_SURROGATE = re.compile("[\ud800-\udfff]")
# Digits become 0 and E becomes e, so that numbers that may exceed a double are found by plain searches.
_SHAPE = bytes(48 if 48 <= code <= 57 else 101 if code == 69 else code for code in range(256))
_LONG_NUMBER = b"0" * 200
_STEPS = dict(zip(b"[]{}", (1, -1, 1, -1), strict=True))
_NO_BRACKETS = bytes(set(range(256)) - _STEPS.keys())
_MAX_INT_BITS = 8192
# Possessive, and closed by the end as well as by a quote: linear on any input.
_STRING_TOKEN = re.compile(r'"(?:[^"\\]++|\\.)*+"?', re.DOTALL)


class _Refused(Exception):
    """Carries the reason outwards while each level adds its part of the path."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason
        self.path: list[str] = []


def canonical_json(value: object) -> bytes:
    """The one encoding of a Python payload: UTF-8 JSON, keys sorted by code point, no white space.

    Equal values have equal bytes, so that their hashes can be compared. Accepted are dict with text keys,
    list, tuple, str, int, float, bool and None. Raises :class:`PayloadInvalid`, with the path named, for
    NaN and infinities, lone surrogates, other types, keys that are not text (``{1: x}`` and ``{"1": x}``
    would become the same), and nesting deeper than :data:`MAX_DEPTH` (so cycles too). U+0000 is kept: it
    is stored escaped, inside bytes.
    """
    if _is_plain(value, MAX_DEPTH):
        try:
            return _ENCODER.encode(value).encode("utf-8")
        except ValueError:  # not finite, or a lone surrogate: the walk says where
            pass
    try:
        _walk(value, 0)
    except _Refused as refused:
        raise PayloadInvalid(_where(refused), param="payload") from None
    return _ENCODER.encode(value).encode("utf-8")


_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, sort_keys=True, separators=(",", ":"))
_SCALARS = frozenset((str, int, float, bool, type(None)))


def _is_plain(value: object, depth: int) -> bool:
    """Whether the value is of JSON's own types with text keys, down to ``depth``: the walk is only for the rest."""
    kind = type(value)
    if kind in _SCALARS:
        return True
    if depth == 0:
        return False
    if kind is dict:
        for key, item in value.items():  # type: ignore[attr-defined]
            if type(key) is not str or not (type(item) in _SCALARS or _is_plain(item, depth - 1)):
                return False
        return True
    if kind is list:
        return all(type(item) in _SCALARS or _is_plain(item, depth - 1) for item in value)  # type: ignore[attr-defined]
    return False


def check_json_bytes(body: bytes) -> None:
    """Raise :class:`PayloadInvalid` unless ``body`` is one strict JSON document.

    Strict: valid UTF-8 without a byte order mark, no NaN or infinity (a number beyond double range included),
    no lone surrogate escapes, nesting up to :data:`MAX_DEPTH`. The bytes are never serialised again: what
    was given is what is stored, signed and sent. Repeated keys are left to the receiver here;
    :func:`parse_json_bytes` can refuse them.
    """
    parse_json_bytes(body)


def parse_json_bytes(body: bytes, *, unique_keys: bool = False) -> object:
    """As :func:`check_json_bytes`, and return the value.

    With ``unique_keys`` a repeated key is refused too: two parsers may disagree on which one counts.
    """
    # Errors are raised outside the handlers: the parsers' own errors carry the whole payload along.
    text, reason = _decode(body)
    value: object = None
    if reason is None:
        # The counts bound the depth from above, and cost far less than walking; most payloads stop here.
        if body.count(b"{") + body.count(b"[") > MAX_DEPTH and _depth(text) > MAX_DEPTH:
            raise PayloadInvalid(f"the payload is nested deeper than {MAX_DEPTH} levels", param="payload")
        value, reason = _parse(text, suspicious=_is_suspicious(body), unique_keys=unique_keys)
    if reason is not None:
        if as_utf8(body) != body:
            reason = "the payload is not JSON: it begins with a byte-order mark"
        raise PayloadInvalid(reason, param="payload")
    return value


def _decode(body: bytes) -> tuple[str, str | None]:
    try:
        return body.decode("utf-8"), None
    except UnicodeDecodeError as error:
        return "", f"the payload is not UTF-8 at byte {error.start}"


def _parse(text: str, *, suspicious: bool, unique_keys: bool) -> tuple[object, str | None]:
    hook = _unique_object if unique_keys else _every_object if suspicious else None
    try:
        value: object = _DECODERS[hook].decode(text)
        if suspicious:
            _walk(value, 0)
    except json.JSONDecodeError as error:
        if not text.strip():
            return None, "the payload is not JSON: it is empty"
        place = f"character {error.pos}" if error.lineno == 1 else f"line {error.lineno}, column {error.colno}"
        return None, f"the payload is not JSON: {error.msg} at {place}"
    except _Refused as refused:
        return None, _where(refused)
    except ValueError:
        return None, "the payload holds an integer of too many digits"
    return value, None


def _is_suspicious(body: bytes) -> bool:
    """True if the body may hold a surrogate escape, a constant that Python's parser adds to JSON, or a number
    beyond a double. It errs towards True, which costs a walk over the value and refuses nothing by itself.
    """
    if (b"\\u" in body and (b"\\ud" in body or b"\\uD" in body)) or b"NaN" in body or b"Infinity" in body:
        return True
    shape = body.translate(_SHAPE)
    return b"0e000" in shape or b"0e+000" in shape or _LONG_NUMBER in shape


def _unique_object(pairs: list[tuple[str, object]]) -> dict[str, object]:
    found = dict(pairs)
    if len(found) != len(pairs):
        _every_object(pairs)  # what is worse is said first
        raise _Refused("an object has a key twice")
    return found


def _every_object(pairs: list[tuple[str, object]]) -> dict[str, object]:
    """A dict of the pairs, after a look at values that a later one with the same key would hide."""
    found = dict(pairs)
    if len(found) != len(pairs):
        for key, value in pairs:
            _walk({key: value}, 0)
    return found


# Made once: json.loads with options makes a decoder at every call.
_DECODERS = {
    hook: json.JSONDecoder(parse_constant=float, object_pairs_hook=hook)
    for hook in (None, _unique_object, _every_object)
}


def _depth(text: str) -> int:
    # Where nothing is escaped, every other piece between quotes is a string.
    outside = _STRING_TOKEN.sub("", text) if "\\" in text else "".join(text.split('"')[::2])
    brackets = outside.encode("utf-8").translate(None, _NO_BRACKETS)
    return max(accumulate(map(_STEPS.__getitem__, brackets)), default=0)


def _walk(value: object, depth: int) -> None:
    if isinstance(value, str):
        if not value.isascii() and _SURROGATE.search(value):
            raise _Refused("a lone surrogate is not text")
    elif value is None or isinstance(value, bool):
        return
    elif isinstance(value, int):
        if value.bit_length() > _MAX_INT_BITS:
            raise _Refused("an integer of too many digits")
    elif isinstance(value, float):
        if not math.isfinite(value):
            raise _Refused("a number that is not finite")
    elif isinstance(value, dict):
        _descend(value.items(), depth, _key_part)
    elif isinstance(value, (list, tuple)):
        _descend(enumerate(value), depth, _index_part)
    else:
        raise _Refused(f"{type(value).__name__} is not a JSON type")


def _descend(items: Iterable[tuple[object, object]], depth: int, part: Callable[[object], str]) -> None:
    if depth >= MAX_DEPTH:
        raise _Refused(f"nested deeper than {MAX_DEPTH} levels")
    for key, item in items:
        try:
            if part is _key_part:
                if not isinstance(key, str):
                    raise _Refused(f"a key must be text, not {type(key).__name__}")
                _walk(key, 0)
            _walk(item, depth + 1)
        except _Refused as refused:
            refused.path.append(part(key))
            raise


def _key_part(key: object) -> str:
    if isinstance(key, str) and _PLAIN_KEY.fullmatch(key):
        return f".{key}"
    shown = json.dumps(key[:40]) if isinstance(key, str) else type(key).__name__
    return f"[{shown}]"


def _index_part(index: object) -> str:
    return f"[{index}]"


def _where(refused: _Refused) -> str:
    parts = refused.path[::-1]
    shown = "".join(parts[:12]) + ("..." if len(parts) > 12 else "")
    return f"the payload cannot be stored: ${shown}: {refused.reason}"


MAX_SCHEMA_BYTES = 262_144
"""Longest schema, in bytes of JSON."""
MAX_LOCATION = 200
"""Longest result of :meth:`Schemas.check`, in characters."""

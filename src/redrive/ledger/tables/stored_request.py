"""The JSON form of an enqueue request that is submitted later, by a process that may not know its handler.

The form follows the fields and annotations of the request and its deliveries, so new job options need no change here.
Fields with their default value are left out. A release can therefore read every request that uses only its options.
"""

import base64
import dataclasses
import enum
import json
import types
from collections.abc import Mapping, Sequence
from functools import cache
from typing import Any, Union, get_args, get_origin, get_type_hints

from redrive.domain.policy import ResolvedPolicy
from redrive.errors import LedgerVersion
from redrive.ledger import base
from redrive.ledger.base import EnqueueRequest

_field_hints = cache(get_type_hints)


def dump_request(request: EnqueueRequest) -> str:
    """Serialize a request."""
    return json.dumps({"type": type(request).__name__, "request": _dump(request)}, separators=(",", ":"))


def load_request(text: str) -> EnqueueRequest:
    """Restore a request. Raises :class:`LedgerVersion` if it uses an option that this release lacks."""
    try:
        stored = json.loads(text)
        request: EnqueueRequest = _load(getattr(base, stored["type"]), stored["request"])
    except (AttributeError, KeyError, TypeError, ValueError) as exc:
        raise LedgerVersion(
            f"a stored job uses an option that this release does not support ({type(exc).__name__}: {exc})",
            hint="upgrade the workers to the release that created the job",
        ) from exc
    return request


def _defaults(kind: Any) -> dict[str, Any] | None:
    """Return the fields of a named tuple or dataclass with their defaults, or None for any other type."""
    if dataclasses.is_dataclass(kind):
        return {field.name: field.default for field in dataclasses.fields(kind) if field.init}
    if hasattr(kind, "_fields"):
        return {name: kind._field_defaults.get(name, dataclasses.MISSING) for name in kind._fields}
    return None


def _dump(value: Any) -> Any:
    if isinstance(value, ResolvedPolicy):
        return value.spec()
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, enum.Enum):
        return value.value
    if (defaults := _defaults(type(value))) is not None:
        return {name: _dump(field) for name, default in defaults.items() if (field := getattr(value, name)) != default}
    if isinstance(value, Mapping):
        return {name: _dump(item) for name, item in value.items()}
    return [_dump(item) for item in value] if isinstance(value, list | tuple) else value


def _load(hint: Any, stored: Any) -> Any:
    origin, arguments = get_origin(hint), get_args(hint)
    if stored is None:
        return None
    if origin in (Union, types.UnionType):
        return _load(next(argument for argument in arguments if argument is not type(None)), stored)
    if origin in (tuple, list, Sequence):
        hints = arguments if origin is tuple and ... not in arguments else arguments[:1] * len(stored)
        items = [_load(item_hint, item) for item_hint, item in zip(hints, stored, strict=True)]
        return tuple(items) if origin is tuple else items
    if origin in (dict, Mapping):
        return {name: _load(arguments[1], item) for name, item in stored.items()}
    if hint is ResolvedPolicy:
        return ResolvedPolicy.from_spec(stored)
    if hint is bytes:
        return base64.b64decode(stored)
    if isinstance(hint, enum.EnumType):
        return hint(stored)
    if _defaults(hint) is not None:
        field_hints = _field_hints(hint)
        return hint(**{name: _load(field_hints[name], value) for name, value in stored.items()})
    return stored

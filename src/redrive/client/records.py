"""Decoding of API responses into records, the inverse of :meth:`~redrive.ledger.records.Record.as_dict`."""

from __future__ import annotations

import enum
import types
from collections.abc import Callable, Mapping, Sequence
from dataclasses import MISSING, fields, is_dataclass
from datetime import datetime
from functools import cache
from typing import Any, TypeVar, Union, get_args, get_origin, get_type_hints

from redrive.domain.gates import Rate
from redrive.domain.values import utc_us

T = TypeVar("T")


def record(kind: Callable[..., T], shown: Mapping[str, Any]) -> T:
    """Decode one record. Required fields that the API omits are set to 0."""
    given = {}
    for name, hint, needed in _fields(kind):
        if name in shown:
            given[name] = _value(hint, name, shown[name])
        elif needed:
            given[name] = 0
    return kind(**given)


def decode(hint: Any, shown: Any) -> Any:
    """Decode a JSON value as the type ``hint``."""
    return _value(hint, "", shown)


@cache
def _fields(kind: Any) -> tuple[tuple[str, Any, bool], ...]:
    hints = get_type_hints(kind)
    return tuple(
        (each.name, hints[each.name], each.default is MISSING and each.default_factory is MISSING)
        for each in fields(kind)
    )


def _value(hint: Any, name: str, shown: Any) -> Any:
    if shown is None:
        return None
    origin, inside = get_origin(hint), get_args(hint)
    if origin in (Union, types.UnionType):
        return _value(next(part for part in inside if part is not type(None)), name, shown)
    if isinstance(origin, type) and issubclass(origin, Mapping):
        return {key: _value(inside[1], "", item) for key, item in shown.items()}
    if isinstance(origin, type) and issubclass(origin, Sequence):
        kinds = inside if origin is tuple and inside[-1] is not Ellipsis else (inside[0],) * len(shown)
        return tuple(_value(one, "", item) for one, item in zip(kinds, shown, strict=True))
    if hint is Rate:
        return Rate.parse(shown)
    if isinstance(hint, type) and is_dataclass(hint):
        return record(hint, shown)
    if isinstance(hint, type) and issubclass(hint, enum.StrEnum):
        return hint(shown)
    if hint is int and isinstance(shown, str):
        return utc_us(datetime.fromisoformat(shown), name)
    return shown

"""Decoding of API responses into records, the inverse of :meth:`~redrive.ledger.records.Record.as_dict`."""

import enum
import types
from collections.abc import Callable, Mapping, Sequence
from dataclasses import MISSING, fields, is_dataclass
from datetime import datetime
from functools import cache
from typing import Any, Union, get_args, get_origin, get_type_hints

from redrive.domain.limits import Rate
from redrive.domain.units import Microseconds
from redrive.domain.values import utc_us
lazy from redrive.wire.unions import TYPE_PROPERTY, record_choices


def decode_record[T](kind: Callable[..., T], shown: Mapping[str, Any]) -> T:
    """Decode one record. Required fields that the API omits are set to 0.

    A record whose JSON differs from its fields has a static method ``_fields_from_json`` that undoes the difference.
    """
    if hasattr(kind, "_fields_from_json"):
        shown = kind._fields_from_json(shown)
    if hasattr(kind, "_fields"):  # a named tuple
        return kind(**shown)
    values = {}
    for name, hint, is_required in _field_specs(kind):
        if name in shown:
            values[name] = _decode_value(hint, name, shown[name])
        elif is_required:
            values[name] = 0
    return kind(**values)


def decode(hint: Any, shown: Any) -> Any:
    """Decode a JSON value as the type ``hint``. The response names its type if ``hint`` is a union of records."""
    if choices := record_choices(hint):
        return decode_record(choices[shown[TYPE_PROPERTY]], shown)
    return _decode_value(hint, "", shown)


@cache
def _field_specs(cls: Any) -> tuple[tuple[str, Any, bool], ...]:
    hints = get_type_hints(cls)
    return tuple(
        (
            field.name,
            Microseconds if getattr(field.metadata.get("option"), "unit", None) == "us" else hints[field.name],
            field.default is MISSING and field.default_factory is MISSING,
        )
        for field in fields(cls)
    )


def _decode_value(hint: Any, name: str, raw: Any) -> Any:
    if raw is None or is_dataclass(raw):  # `_fields_from_json` may have built a record
        return raw
    origin, type_args = get_origin(hint), get_args(hint)
    if origin in (Union, types.UnionType):
        return _decode_value(next(part for part in type_args if part is not type(None)), name, raw)
    if isinstance(origin, type) and issubclass(origin, Mapping):
        return {key: _decode_value(type_args[1], "", item) for key, item in raw.items()}
    if isinstance(origin, type) and issubclass(origin, Sequence):
        item_types = type_args if origin is tuple and type_args[-1] is not Ellipsis else (type_args[0],) * len(raw)
        return tuple(_decode_value(item_type, "", item) for item_type, item in zip(item_types, raw, strict=True))
    if hint is Rate:
        return Rate.parse(raw)
    if isinstance(hint, type) and (is_dataclass(hint) or hasattr(hint, "_fields_from_json")):
        return decode_record(hint, raw)
    if isinstance(hint, type) and issubclass(hint, enum.StrEnum):
        return hint(raw)
    if hint is int and isinstance(raw, str):
        return utc_us(datetime.fromisoformat(raw), name)
    if hint is Microseconds:
        return Microseconds(raw)
    return raw

"""Response serialization and JSON Schemas.

Records have the same JSON as in the CLI, except that ledger-wide sequence numbers are removed, because they would
reveal other tenants' volume.
"""

from __future__ import annotations

import enum
import types
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, fields, is_dataclass
from functools import cache
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar, Union, get_args, get_origin, get_type_hints

from redrive.api import schemas
from redrive.domain.gates import Rate
from redrive.ledger.records import Record

if TYPE_CHECKING:
    from _typeshed import DataclassInstance

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class PageResponse(Generic[T]):
    """A page of results. Pass ``next`` as ``after`` for the next page; it is None on the last page."""

    items: Sequence[T]
    next: str | None = None


@dataclass(frozen=True, slots=True)
class TaggedResponse(Generic[T]):
    """A response value with an ETag for conditional updates."""

    value: T
    etag: str


def told(value: Any) -> Any:
    """Convert the return value of an API route's function to JSON-serializable data."""
    if value is None or type(value) in (str, int, bool):
        return value
    if isinstance(value, Record):
        shown = value.as_dict()
        shown.pop(schemas.HIDDEN.get(type(value), ""), None)
        for each in fields(value):  # type: ignore[arg-type]
            inside = getattr(value, each.name)
            if isinstance(inside, tuple) and inside and type(inside[0]) in schemas.HIDDEN:
                shown[each.name] = told(inside)
        return shown
    if isinstance(value, Rate):
        return str(value)
    if isinstance(value, list | tuple):
        return [told(item) for item in value]
    if hasattr(value, "as_dict"):
        return value.as_dict()
    if is_dataclass(value) and not isinstance(value, type):
        return {name: told(getattr(value, name)) for name in _names(type(value))}
    return value


@cache
def _names(kind: type[DataclassInstance]) -> tuple[str, ...]:
    return tuple(each.name for each in fields(kind))


class ResponseSchemas:
    """A builder of response schemas. It collects the schema of each record in ``named``."""

    def __init__(self) -> None:
        self.named: dict[str, dict[str, Any]] = {}
        self._names: dict[type, str] = {}

    def of(self, hint: Any, name: str = "") -> dict[str, Any]:
        """Return the schema for the annotation of a field called ``name``."""
        origin, inside = get_origin(hint), get_args(hint)
        if origin in (Union, types.UnionType):
            return {"anyOf": [self.of(part, name) for part in inside]}
        if origin is TaggedResponse:
            return self.of(inside[0])
        if origin is PageResponse:
            return schemas.fields({"items": schemas.many(self.of(inside[0])), "next": schemas.MAYBE})
        if isinstance(origin, type) and issubclass(origin, Sequence):
            if origin is tuple and inside[-1] is not Ellipsis:
                return {"type": "array", "prefixItems": [self.of(part) for part in inside]}
            return schemas.many(self.of(inside[0]))
        if isinstance(origin, type) and issubclass(origin, Mapping):
            return {"type": "object", "additionalProperties": self.of(inside[1])}
        if isinstance(hint, type) and is_dataclass(hint) and hint is not Rate:
            return self._record(hint)
        if isinstance(hint, type) and issubclass(hint, enum.StrEnum):
            return {"type": "string", "enum": [word.value for word in hint]}
        if hint is int and (name == "at" or name.endswith("_at")):
            return dict(schemas.TIME)
        return dict(_SIMPLE[hint])

    def _record(self, kind: type) -> dict[str, Any]:
        if kind not in self._names:
            called = self._names[kind] = schemas.CALLED.get(kind.__name__, kind.__name__.removesuffix("View"))
            assert called not in self.named, f"two records are called {called}"
            self.named[called] = {}  # placeholder for recursive records
            written = schemas.WRITTEN.get(kind)
            self.named[called] = self._fields(kind) if written is None else written(self._fields)
        return {"$ref": f"#/components/schemas/{self._names[kind]}"}

    def _fields(self, kind: type) -> dict[str, Any]:
        hints = get_type_hints(kind)
        different = schemas.DIFFERENT.get(kind, {})
        hidden = {name for name, schema in different.items() if schema is None}
        found = {each.name: self.of(hints[each.name], each.name) for each in fields(kind) if each.name not in hidden}
        found |= {name: schema for name, schema in different.items() if schema is not None}
        # Use only the first sentence. The rest describes Python values, such as timestamps in microseconds.
        summary = (kind.__doc__ or "").partition("\n")[0].partition(". ")[0]
        return schemas.fields(found, summary.removesuffix(".") + ".")


_SIMPLE: Final[Mapping[Any, Mapping[str, Any]]] = {
    str: schemas.TEXT,
    int: schemas.COUNT,
    float: {"type": "number"},
    bool: schemas.TRUTH,
    type(None): {"type": "null"},
    Rate: schemas.TEXT,
    Any: {},
}

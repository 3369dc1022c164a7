"""Response serialization and JSON Schemas.

Records have the same JSON as in the CLI, except that ledger-wide sequence numbers are removed, because they would
reveal other tenants' volume.
"""

import enum
import types
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, fields, is_dataclass
from functools import cache
from typing import TYPE_CHECKING, Any, Final, Literal, Union, get_args, get_origin, get_type_hints

from redrive.api import schemas
from redrive.domain.limits import Rate
from redrive.ledger.records import Record
from redrive.wire.unions import TYPE_PROPERTY, record_choices, record_name

if TYPE_CHECKING:
    from _typeshed import DataclassInstance


@dataclass(frozen=True, slots=True)
class PageResponse[T]:
    """A page of results. Pass ``next`` as ``after`` for the next page; it is None on the last page."""

    items: Sequence[T]
    next: str | None = None


@dataclass(frozen=True, slots=True)
class ChoiceResponse[T]:
    """A result whose type is a union of records. See :mod:`redrive.wire.unions`."""

    record: T

    @property
    def etag(self) -> str | None:
        """The record's ETag, if it has one."""
        return getattr(self.record, "etag", None)

    def as_dict(self) -> dict[str, Any]:
        """Return the record's JSON, with the name of its type."""
        return {TYPE_PROPERTY: record_name(type(self.record)), **serialize_response(self.record)}


def paginate[T](found: Iterable[T], after: str | None, limit: int, order: Callable[[T], str]) -> PageResponse[T]:
    """Paginate a small collection in memory.

    ``order`` returns a unique sort key. The last item's key is the cursor, which stays valid if that item is deleted.
    """
    remaining = sorted((item for item in found if after is None or order(item) > after), key=order)
    return PageResponse(remaining[:limit], order(remaining[limit - 1]) if len(remaining) > limit else None)


def serialize_response(value: Any) -> Any:
    """Convert the return value of an API route's function to JSON-serializable data."""
    if value is None or type(value) in (str, int, bool):
        return value
    if isinstance(value, Record):
        record_dict = value.as_dict()
        record_dict.pop(schemas.HIDDEN_FIELDS.get(type(value), ""), None)
        for field in fields(value):  # type: ignore[arg-type]
            field_value = getattr(value, field.name)
            if isinstance(field_value, tuple) and field_value and type(field_value[0]) in schemas.HIDDEN_FIELDS:
                record_dict[field.name] = serialize_response(field_value)
        return record_dict
    if isinstance(value, Rate):
        return str(value)
    if hasattr(value, "as_dict"):
        return value.as_dict()
    if isinstance(value, list | tuple):
        return [serialize_response(item) for item in value]
    if is_dataclass(value) and not isinstance(value, type):
        return {name: serialize_response(getattr(value, name)) for name in _names(type(value))}
    return value


@cache
def _names(cls: type[DataclassInstance]) -> tuple[str, ...]:
    return tuple(field.name for field in fields(cls))


class ResponseSchemas:
    """A builder of response schemas. It collects the schema of each record in ``named``."""

    def __init__(self) -> None:
        self.named: dict[str, dict[str, Any]] = {}
        """The JSON Schema of each dataclass seen so far, by its name in the OpenAPI document."""
        self._names: dict[type, str] = {}
        """Each dataclass's key in ``named``."""

    def of(self, hint: Any, name: str = "") -> dict[str, Any]:
        """Return the schema for the annotation of a field called ``name``."""
        origin, type_args = get_origin(hint), get_args(hint)
        if origin in (Union, types.UnionType):
            return {"anyOf": [self.of(part, name) for part in type_args]}
        if origin in (ChoiceResponse, PageResponse):
            return self._wrapper_schema(origin, type_args[0])
        if isinstance(origin, type) and issubclass(origin, Sequence | frozenset):
            if origin is tuple and type_args[-1] is not Ellipsis:
                if len(set(type_args)) == 1:  # more tools can read `items` than `prefixItems`
                    length = {"minItems": len(type_args), "maxItems": len(type_args)}
                    return schemas.array_schema(self.of(type_args[0])) | length
                return {"type": "array", "prefixItems": [self.of(part) for part in type_args]}
            return schemas.array_schema(self.of(type_args[0]))
        if isinstance(origin, type) and issubclass(origin, Mapping):
            return {"type": "object", "additionalProperties": self.of(type_args[1])}
        if _is_record(hint):
            return self._record_ref(hint)
        if origin is Literal or (isinstance(hint, type) and issubclass(hint, enum.StrEnum)):
            return {"type": "string", "enum": [str(choice) for choice in type_args or hint]}
        if hint is int and (name == "at" or name.endswith("_at")):
            return dict(schemas.TIME)
        return dict(_SIMPLE_SCHEMAS[hint])

    def _wrapper_schema(self, wrapper: Any, content: Any) -> dict[str, Any]:
        if wrapper is ChoiceResponse:
            return {"oneOf": [self._choice_schema(record) for record in record_choices(content).values()]}
        if wrapper is PageResponse:
            items = schemas.array_schema(self.of(content))
            return schemas.required_object({"items": items, "next": schemas.NULLABLE_TEXT})
        return self.of(content)

    def _choice_schema(self, cls: type) -> dict[str, Any]:
        self._record_ref(cls)
        name = self._names[cls]
        schema = self.named[name]
        properties = {TYPE_PROPERTY: {"type": "string", "enum": [name]}, **schema["properties"]}
        return {**schema, "title": name, "properties": properties, "required": [TYPE_PROPERTY, *schema["required"]]}

    def _record_ref(self, cls: type) -> dict[str, Any]:
        if cls not in self._names:
            schema_name = self._names[cls] = record_name(cls)
            assert schema_name not in self.named, f"two records are called {schema_name}"
            self.named[schema_name] = {}  # placeholder for recursive records
            build_custom = schemas.CUSTOM_SCHEMAS.get(cls)
            self.named[schema_name] = (
                self._object_schema(cls) if build_custom is None else build_custom(self._object_schema)
            )
        return {"$ref": f"#/components/schemas/{self._names[cls]}"}

    def _object_schema(self, cls: type) -> dict[str, Any]:
        hints = get_type_hints(cls)
        overrides = schemas.PROPERTY_OVERRIDES.get(cls, {})
        hidden_names = {name for name, schema in overrides.items() if schema is None}
        properties = {
            field.name: self.of(hints[field.name], field.name)
            for field in fields(cls)
            if field.name not in hidden_names
        }
        properties |= {name: schema for name, schema in overrides.items() if schema is not None}
        # Use only the first sentence. The rest describes Python values, such as timestamps in microseconds.
        summary = (cls.__doc__ or "").partition("\n")[0].partition(". ")[0]
        return schemas.required_object(properties, summary.removesuffix(".") + ".")


def _is_record(hint: Any) -> bool:
    return hint in schemas.CUSTOM_SCHEMAS or (isinstance(hint, type) and is_dataclass(hint) and hint is not Rate)


_SIMPLE_SCHEMAS: Final[Mapping[Any, Mapping[str, Any]]] = {
    str: schemas.TEXT,
    int: schemas.COUNT,
    float: {"type": "number"},
    bool: schemas.BOOLEAN,
    type(None): {"type": "null"},
    Rate: schemas.TEXT,
    Any: {},
}

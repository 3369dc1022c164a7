"""Request validation. The annotations of a request's dataclass define both its parser and its JSON Schema."""

from __future__ import annotations

import enum
import math
import re
import types
from collections.abc import Callable, Mapping, Sequence
from dataclasses import MISSING, dataclass, fields, is_dataclass
from datetime import datetime
from typing import Annotated, Any, Final, NamedTuple, TypeVar, Union, get_args, get_origin, get_type_hints

from redrive.domain.instants import read_instant
from redrive.errors import InvalidInput

Read = Callable[[Any, str, Any], Any]
"""Parser that takes (JSON value, parameter path, caller) and returns the value or raises :class:`InvalidInput`."""
T = TypeVar("T")
_SAFE: Final = 2**53 - 1
_LONGEST: Final = 10_000
_MOST: Final = 1_000
_NOT_TEXT: Final = re.compile("[\x00\ud800-\udfff]")
_WHOLE: Final = re.compile("-?[0-9]{1,18}")


@dataclass(frozen=True, slots=True, eq=False)
class FieldFormat:
    """A custom parser and schema for a field, used as ``Annotated[int, Kind(...)]``.

    ``absent`` computes a default from the caller.
    """

    schema: Mapping[str, Any]
    read: Read
    absent: Callable[[Any], Any] | None = None


@dataclass(frozen=True, slots=True, eq=False)
class FieldDoc:
    """A field's description and JSON Schema constraints."""

    text: str
    bounds: Mapping[str, Any]


def says(text: str, **bounds: int | str) -> FieldDoc:
    """Describe and constrain a field: ``Annotated[int, says("Page size.", minimum=1, maximum=1000)]``."""
    return FieldDoc(text, bounds)


class FieldParser(NamedTuple):
    """The parser and JSON Schema compiled from an annotation."""

    read: Read
    schema: dict[str, Any]
    null: bool = False
    """Whether null is accepted. ``schema`` does not reflect this."""
    absent: Callable[[Any], Any] | None = None

    @property
    def nullable(self) -> dict[str, Any]:
        """The schema, including null if it is accepted."""
        if not self.null or not self.schema:
            return self.schema
        kind = self.schema.get("type")
        if isinstance(kind, str) and "enum" not in self.schema:
            return {**self.schema, "type": [kind, "null"]}
        inner = dict(self.schema)
        outer = {"description": inner.pop("description")} if "description" in inner else {}
        return {"anyOf": [inner, {"type": "null"}], **outer}


class ObjectParser(NamedTuple):
    """The parser, field shapes and required fields compiled from a dataclass."""

    read: Read
    shapes: Mapping[str, FieldParser]
    required: tuple[str, ...]


class RequestSchemas:
    """A compiler of request annotations. It collects the schemas of nested dataclasses in ``named``."""

    def __init__(self) -> None:
        self.named: dict[str, dict[str, Any]] = {}

    def of(self, hint: Any) -> FieldParser:
        """Compile an annotation. Raises TypeError for an unsupported type."""
        origin, inside = get_origin(hint), get_args(hint)
        if origin is Annotated:
            return self._annotated(*inside)
        if origin in (Union, types.UnionType):
            (one,) = (part for part in inside if part is not type(None))
            return _or_null(self.of(one))
        if origin is tuple:
            return self._array(inside[0], None if inside[-1] is Ellipsis else len(inside))
        if is_dataclass(hint) and isinstance(hint, type):
            return self._object(hint)
        if isinstance(hint, type) and issubclass(hint, enum.StrEnum):
            return one_of({word.value: word for word in hint})
        if hint not in _SIMPLE:
            raise TypeError(f"unsupported request field type: {hint}")
        return _SIMPLE[hint]

    def fields(self, kind: type[T]) -> ObjectParser:
        """Compile a dataclass into a parser for JSON objects."""
        hints = get_type_hints(kind, include_extras=True)
        known = {
            each.name: _with_default(self.of(hints[each.name]), each.default)
            for each in fields(kind)  # type: ignore[arg-type]
        }
        required = tuple(
            each.name
            for each in fields(kind)  # type: ignore[arg-type]
            if each.default is MISSING and each.default_factory is MISSING and known[each.name].absent is None
        )
        readers = {name: shape.read for name, shape in known.items()}
        absent = {name: shape.absent for name, shape in known.items() if shape.absent is not None}

        def read(value: Any, where: str, caller: Any) -> T:
            if not isinstance(value, dict):
                raise InvalidInput(f"{where or 'the body'} must be an object", param=where or None)
            inside = f"{where}." if where else ""
            given = {}
            for name, item in value.items():
                if name not in readers:
                    known = ", ".join(readers) or "none"
                    raise InvalidInput(
                        f"unknown parameter {inside}{name[:100]!a}",
                        param=where or None,
                        hint=f"valid parameters: {known}",
                    )
                given[name] = readers[name](item, inside + name, caller)
            for name in required:
                if name not in given:
                    raise InvalidInput(f"{inside}{name} is missing", param=inside + name)
            for name, make in absent.items():
                if name not in given:
                    given[name] = make(caller)
            return kind(**given)

        return ObjectParser(read, known, required)

    def _annotated(self, hint: Any, *extra: Any) -> FieldParser:
        kind = next((one for one in extra if isinstance(one, FieldFormat)), None)
        said = next((one for one in reversed(extra) if isinstance(one, FieldDoc)), None)  # the outermost
        if kind is None:
            found = self.of(hint)
        else:
            null = type(None) in get_args(hint)
            found = FieldParser(kind.read, dict(kind.schema), null, kind.absent)
        if said is None:
            return found
        schema = {**found.schema, "description": said.text, **said.bounds}
        return found._replace(schema=schema, read=_bounded(found.read, said.bounds) if said.bounds else found.read)

    def _array(self, hint: Any, length: int | None) -> FieldParser:
        """Compile a homogeneous array, optionally of a fixed length."""
        inner = self.of(hint)
        bounds = {"maxItems": _MOST} if length is None else {"minItems": length, "maxItems": length}

        def read(value: Any, where: str, caller: Any) -> tuple[Any, ...]:
            if not isinstance(value, list):
                raise InvalidInput(f"{where} must be a list", param=where)
            return tuple([inner.read(item, f"{where}[{index}]", caller) for index, item in enumerate(value)])

        schema = {"type": "array", "items": inner.nullable, **bounds}
        return FieldParser(_bounded(read, bounds), schema)

    def _object(self, kind: type) -> FieldParser:
        found = self.fields(kind)
        self.named[kind.__name__] = schema_of(found.shapes, found.required, (kind.__doc__ or "").partition("\n")[0])
        reference = {"$ref": f"#/components/schemas/{kind.__name__}"}
        return FieldParser(found.read, reference)


def schema_of(shapes: Mapping[str, FieldParser], required: Sequence[str], text: str = "") -> dict[str, Any]:
    """Build the JSON Schema of an object that allows only these fields."""
    said = {"description": text} if text else {}
    needs = {"required": list(required)} if required else {}
    properties = {name: shape.nullable for name, shape in shapes.items()}
    return {"type": "object", **said, "properties": properties, **needs, "additionalProperties": False}


def from_query(shapes: Mapping[str, FieldParser], pairs: Sequence[tuple[str, str]]) -> dict[str, Any]:
    """Convert query parameters to JSON types. A value that cannot be converted stays a string and fails validation."""
    found: dict[str, Any] = {}
    for name, text in pairs:
        kind = shapes[name].schema.get("type") if name in shapes else None
        if kind == "array":
            found.setdefault(name, []).append(text)
        elif name in found:
            raise InvalidInput(f"{name[:100]!a} is given twice", param=name[:100])
        elif kind == "integer" and _WHOLE.fullmatch(text):
            found[name] = int(text)
        elif kind == "boolean" and text in ("true", "false"):
            found[name] = text == "true"
        else:
            found[name] = text
    return found


# Value parsers


def one_of(words: Mapping[str, Any]) -> FieldParser:
    """Build a shape that accepts the keys of ``words`` and returns the corresponding values."""

    def read(value: Any, where: str, caller: Any) -> Any:
        if not isinstance(value, str) or value not in words:
            raise InvalidInput(f"{where} must be one of: {', '.join(words)}", param=where)
        return words[value]

    return FieldParser(read, {"type": "string", "enum": list(words)})


def read_text(value: Any, where: str, caller: Any) -> str:
    """Parse a string of up to 10,000 characters. NUL is rejected because PostgreSQL cannot store it."""
    if not isinstance(value, str):
        raise InvalidInput(f"{where} must be a string", param=where)
    if len(value) > _LONGEST or _NOT_TEXT.search(value):
        raise InvalidInput(f"{where} is longer than {_LONGEST:,} characters, or contains NUL", param=where)
    return value


def _integer(value: Any, where: str, caller: Any) -> int:
    if isinstance(value, bool) or not isinstance(value, int) or abs(value) > _SAFE:
        raise InvalidInput(f"{where} must be a whole number", param=where)
    return value


def _number(value: Any, where: str, caller: Any) -> float:
    if isinstance(value, bool) or not isinstance(value, int | float) or not math.isfinite(value) or abs(value) > _SAFE:
        raise InvalidInput(f"{where} must be a number", param=where)
    return value


def _boolean(value: Any, where: str, caller: Any) -> bool:
    if not isinstance(value, bool):
        raise InvalidInput(f"{where} must be true or false", param=where)
    return value


def _object(value: Any, where: str, caller: Any) -> dict[str, Any]:
    if not isinstance(value, dict):
        raise InvalidInput(f"{where} must be an object", param=where)
    return value


def _anything(value: Any, where: str, caller: Any) -> Any:
    return value


def _instant(value: Any, where: str, caller: Any) -> datetime:
    return read_instant(read_text(value, where, caller), where)


_SIMPLE: Final[Mapping[Any, FieldParser]] = {
    str: FieldParser(read_text, {"type": "string"}),
    int: FieldParser(_integer, {"type": "integer"}),
    float: FieldParser(_number, {"type": "number"}),
    bool: FieldParser(_boolean, {"type": "boolean"}),
    datetime: FieldParser(_instant, {"type": "string", "format": "date-time"}),
    dict[str, Any]: FieldParser(_object, {"type": "object"}),
    Any: FieldParser(_anything, {}),
}


def _with_default(found: FieldParser, default: Any) -> FieldParser:
    """Add a boolean, integer or string default to the shape's schema."""
    if not isinstance(default, bool | int | str) or "type" not in found.schema:
        return found
    return found._replace(schema={**found.schema, "default": default})


def _or_null(found: FieldParser) -> FieldParser:
    def read(value: Any, where: str, caller: Any) -> Any:
        return None if value is None else found.read(value, where, caller)

    return found._replace(read=read, null=True)


def _bounded(read: Read, bounds: Mapping[str, Any]) -> Read:
    least = next((bounds[name] for name in ("minimum", "minLength", "minItems") if name in bounds), None)
    most = next((bounds[name] for name in ("maximum", "maxLength", "maxItems") if name in bounds), None)
    what = "" if "minimum" in bounds or "maximum" in bounds else " items" if "maxItems" in bounds else " characters"
    form = re.compile(bounds.get("pattern", ""))

    def check(value: Any, where: str, caller: Any) -> Any:
        found = read(value, where, caller)
        if found is None:
            return None
        size = len(found) if what else found
        if (least is not None and size < least) or (most is not None and size > most):
            bound = (
                f"{least:,} to {most:,}" if None not in (least, most) else f"at most {most:,}" if most else f"{least}+"
            )
            raise InvalidInput(f"{where} must be {bound}{what}", param=where)
        if form.pattern and not form.search(found):
            raise InvalidInput(f"{where} must match {form.pattern}", param=where)
        return found

    return check

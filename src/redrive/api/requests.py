"""Request validation. The annotations of a request's dataclass define both its parser and its JSON Schema."""

import enum
import json
import math
import re
import types
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import MISSING, dataclass, fields, is_dataclass
from datetime import datetime
from typing import Annotated, Any, Final, NamedTuple, Union, get_args, get_origin, get_type_hints

from redrive.domain.selectors import refuse_missing
from redrive.errors import InvalidInput
from redrive.ledger.times import read_instant
from redrive.wire.parser import RequestParser

Read = Callable[[Any, str, Any], Any]
"""Parser that takes (JSON value, parameter path, caller) and returns the value or raises :class:`InvalidInput`."""
_MAX_SAFE_INTEGER: Final = 2**53 - 1
_MAX_TEXT_LENGTH: Final = 10_000
_MAX_ITEMS: Final = 1_000
_INVALID_CHARS: Final = re.compile("[\x00\ud800-\udfff]")
_INTEGER_PATTERN: Final = re.compile("-?[0-9]{1,18}")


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


def field_doc(text: str, **bounds: int | str) -> FieldDoc:
    """Describe and constrain a field: ``Annotated[int, field_doc("Page size.", minimum=1, maximum=1000)]``."""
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
        json_type = self.schema.get("type")
        if isinstance(json_type, str) and "enum" not in self.schema:
            return {**self.schema, "type": [json_type, "null"]}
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
        """The JSON Schema of each nested dataclass, by class name."""

    def of(self, hint: Any) -> FieldParser:
        """Compile an annotation. Raises TypeError for an unsupported type."""
        origin, type_args = get_origin(hint), get_args(hint)
        if origin is Annotated:
            return self._compile_annotated(*type_args)
        if origin in (Union, types.UnionType):
            (inner_type,) = (part for part in type_args if part is not type(None))
            return _or_null(self.of(inner_type))
        if origin is tuple:
            return self._compile_array(type_args[0], None if type_args[-1] is Ellipsis else len(type_args))
        if is_dataclass(hint) and isinstance(hint, type):
            return self._object(hint)
        if isinstance(hint, type) and issubclass(hint, enum.StrEnum):
            return enum_parser({member.value: member for member in hint})
        if hint not in _SIMPLE_SHAPES:
            raise TypeError(f"unsupported request field type: {hint}")
        return _SIMPLE_SHAPES[hint]

    def fields[T](self, kind: type[T], selectors: Collection[str] = ()) -> ObjectParser:
        """Compile a dataclass into a parser for JSON objects. ``tenant`` and the ``selectors`` cannot be null."""
        hints = get_type_hints(kind, include_extras=True)
        shapes = {
            field.name: _with_default(self.of(hints[field.name]), field.default)
            for field in fields(kind)  # type: ignore[arg-type]
        }
        shapes |= {name: _not_null(shapes[name]) for name in ("tenant", *selectors) if name in shapes}
        required = tuple(
            field.name
            for field in fields(kind)  # type: ignore[arg-type]
            if field.default is MISSING and field.default_factory is MISSING and shapes[field.name].absent is None
        )
        readers = {name: shape.read for name, shape in shapes.items()}
        default_factories = {name: shape.absent for name, shape in shapes.items() if shape.absent is not None}

        def read(value: Any, param: str, caller: Any) -> T:
            if not isinstance(value, dict):
                raise InvalidInput(f"{param or 'the body'} must be an object", param=param or None)
            prefix = f"{param}." if param else ""
            values = {}
            for name, item in value.items():
                if name not in readers:
                    valid_names = ", ".join(readers) or "none"
                    raise InvalidInput(
                        f"unknown parameter {prefix}{name[:100]!a}",
                        param=param or None,
                        hint=f"valid parameters: {valid_names}",
                    )
                values[name] = readers[name](item, prefix + name, caller)
            for name in required:
                if name not in values:
                    raise InvalidInput(f"{prefix}{name} is missing", param=prefix + name)
            for name, make_default in default_factories.items():
                if name not in values:
                    values[name] = make_default(caller)
            return kind(**values)

        return ObjectParser(read, shapes, required)

    def _compile_annotated(self, hint: Any, *metadata: Any) -> FieldParser:
        field_format = next((marker for marker in metadata if isinstance(marker, FieldFormat)), None)
        field_doc = next(
            (marker for marker in reversed(metadata) if isinstance(marker, FieldDoc)), None
        )  # the outermost
        if field_format is None:
            parser = self.of(hint)
        else:
            nullable = type(None) in get_args(hint)
            parser = FieldParser(field_format.read, dict(field_format.schema), nullable, field_format.absent)
        if field_doc is None:
            return parser
        schema = {**parser.schema, "description": field_doc.text, **field_doc.bounds}
        return parser._replace(
            schema=schema, read=_with_bounds(parser.read, field_doc.bounds) if field_doc.bounds else parser.read
        )

    def _compile_array(self, hint: Any, length: int | None) -> FieldParser:
        """Compile a homogeneous array, optionally of a fixed length."""
        item_parser = self.of(hint)
        bounds = {"maxItems": _MAX_ITEMS} if length is None else {"minItems": length, "maxItems": length}

        def read(value: Any, param: str, caller: Any) -> tuple[Any, ...]:
            if not isinstance(value, list):
                raise InvalidInput(f"{param} must be a list", param=param)
            return tuple([item_parser.read(item, f"{param}[{index}]", caller) for index, item in enumerate(value)])

        schema = {"type": "array", "items": item_parser.nullable, **bounds}
        return FieldParser(_with_bounds(read, bounds), schema)

    def _object(self, cls: type) -> FieldParser:
        """Compile a nested dataclass. Its schema is saved in ``named``, and the parser refers to it with ``$ref``."""
        object_fields = self.fields(cls)
        self.named[cls.__name__] = object_schema(
            object_fields.shapes, object_fields.required, (cls.__doc__ or "").partition("\n")[0]
        )
        reference = {"$ref": f"#/components/schemas/{cls.__name__}"}
        return FieldParser(object_fields.read, reference)


class DataclassParser(RequestParser):
    """The parser of a request that is a dataclass."""

    def __init__(self, kind: type, selectors: Collection[str]) -> None:
        compiler = RequestSchemas()
        self._parser = compiler.fields(kind, selectors)
        self.schema = {**object_schema(self._parser.shapes, self._parser.required), "$defs": compiler.named}

    def read(self, params: Mapping[str, Any], caller: Any, *, is_text: bool = False) -> Any:
        """Validate and convert the parameters."""
        return self._parser.read(params, "", caller)

    def from_query(self, pairs: Any) -> dict[str, Any]:
        """Convert query parameters to JSON types."""
        return from_query(self._parser.shapes, pairs)


def object_schema(shapes: Mapping[str, FieldParser], required: Sequence[str], text: str = "") -> dict[str, Any]:
    """Build the JSON Schema of an object that allows only these fields."""
    description = {"description": text} if text else {}
    required_entry = {"required": list(required)} if required else {}
    properties = {name: shape.nullable for name, shape in shapes.items()}
    return {"type": "object", **description, "properties": properties, **required_entry, "additionalProperties": False}


def from_query(shapes: Mapping[str, FieldParser], pairs: Sequence[tuple[str, str]]) -> dict[str, Any]:
    """Convert query parameters to JSON types. A value that cannot be converted stays a string and fails validation."""
    params: dict[str, Any] = {}
    for name, text in pairs:
        json_type = shapes[name].schema.get("type") if name in shapes else None
        if json_type == "array":
            params.setdefault(name, []).append(text)
        elif name in params:
            raise InvalidInput(f"{name[:100]!a} is given twice", param=name[:100])
        elif json_type == "integer" and _INTEGER_PATTERN.fullmatch(text):
            params[name] = int(text)
        elif json_type == "boolean" and text in ("true", "false"):
            params[name] = text == "true"
        else:
            params[name] = text
            if json_type == "object":
                with suppress(ValueError, RecursionError):
                    params[name] = json.loads(text)
    return params


# Value parsers


def enum_parser(words: Mapping[str, Any]) -> FieldParser:
    """Build a parser that accepts the keys of ``words`` and returns the corresponding values."""

    def read(value: Any, param: str, caller: Any) -> Any:
        if not isinstance(value, str) or value not in words:
            raise InvalidInput(f"{param} must be one of: {', '.join(words)}", param=param)
        return words[value]

    return FieldParser(read, {"type": "string", "enum": list(words)})


def read_text(value: Any, where: str, caller: Any) -> str:
    """Parse a string of up to 10,000 characters. NUL is rejected because PostgreSQL cannot store it."""
    if not isinstance(value, str):
        raise InvalidInput(f"{where} must be a string", param=where)
    if len(value) > _MAX_TEXT_LENGTH or _INVALID_CHARS.search(value):
        raise InvalidInput(f"{where} is longer than {_MAX_TEXT_LENGTH:,} characters, or contains NUL", param=where)
    return value


def _read_integer(value: Any, param: str, caller: Any) -> int:
    if isinstance(value, bool) or not isinstance(value, int) or abs(value) > _MAX_SAFE_INTEGER:
        raise InvalidInput(f"{param} must be a whole number", param=param)
    return value


def _read_number(value: Any, param: str, caller: Any) -> float:
    if (
        isinstance(value, bool)
        or not isinstance(value, int | float)
        or not math.isfinite(value)
        or abs(value) > _MAX_SAFE_INTEGER
    ):
        raise InvalidInput(f"{param} must be a number", param=param)
    return value


def _read_boolean(value: Any, param: str, caller: Any) -> bool:
    if not isinstance(value, bool):
        raise InvalidInput(f"{param} must be true or false", param=param)
    return value


def _object(value: Any, param: str, caller: Any) -> dict[str, Any]:
    if not isinstance(value, dict):
        raise InvalidInput(f"{param} must be an object", param=param)
    return value


def _read_any(value: Any, param: str, caller: Any) -> Any:
    return value


def _read_timestamp(value: Any, param: str, caller: Any) -> datetime:
    return read_instant(read_text(value, param, caller), param, now=caller.now)


_SIMPLE_SHAPES: Final[Mapping[Any, FieldParser]] = {
    str: FieldParser(read_text, {"type": "string"}),
    int: FieldParser(_read_integer, {"type": "integer"}),
    float: FieldParser(_read_number, {"type": "number"}),
    bool: FieldParser(_read_boolean, {"type": "boolean"}),
    datetime: FieldParser(_read_timestamp, {"type": "string", "format": "date-time"}),
    dict[str, Any]: FieldParser(_object, {"type": "object"}),
    Any: FieldParser(_read_any, {}),
}


def _with_default(parser: FieldParser, default: Any) -> FieldParser:
    """Add a boolean, integer or string default to the parser's schema."""
    if not isinstance(default, bool | int | str) or "type" not in parser.schema:
        return parser
    return parser._replace(schema={**parser.schema, "default": default})


def _or_null(parser: FieldParser) -> FieldParser:
    def read(value: Any, param: str, caller: Any) -> Any:
        return None if value is None else parser.read(value, param, caller)

    return parser._replace(read=read, null=True)


def _not_null(parser: FieldParser) -> FieldParser:
    def read(value: Any, param: str, caller: Any) -> Any:
        if value is None:
            refuse_missing({param: value})
        return parser.read(value, param, caller)

    return parser._replace(read=read, null=False)


def _with_bounds(read: Read, bounds: Mapping[str, Any]) -> Read:
    minimum = next((bounds[name] for name in ("minimum", "minLength", "minItems") if name in bounds), None)
    maximum = next((bounds[name] for name in ("maximum", "maxLength", "maxItems") if name in bounds), None)
    unit = "" if "minimum" in bounds or "maximum" in bounds else " items" if "maxItems" in bounds else " characters"
    regex = re.compile(bounds.get("pattern", ""))

    def check(value: Any, param: str, caller: Any) -> Any:
        parsed_value = read(value, param, caller)
        if parsed_value is None:
            return None
        size = len(parsed_value) if unit else parsed_value
        if (minimum is not None and size < minimum) or (maximum is not None and size > maximum):
            bound = (
                f"{minimum:,} to {maximum:,}"
                if None not in (minimum, maximum)
                else f"at most {maximum:,}"
                if maximum
                else f"{minimum}+"
            )
            raise InvalidInput(f"{param} must be {bound}{unit}", param=param)
        if regex.pattern and not regex.search(parsed_value):
            raise InvalidInput(f"{param} must match {regex.pattern}", param=param)
        return parsed_value

    return check

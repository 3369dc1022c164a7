"""Validation of request parameters with pydantic, and the translation of its errors."""

import contextlib
import json
import re
from collections.abc import Callable, Iterable, Mapping
from functools import cached_property
from typing import Any, Final

from pydantic import AfterValidator, ConfigDict, PlainValidator, TypeAdapter, ValidationError, ValidationInfo
from pydantic.json_schema import GenerateJsonSchema, JsonSchemaValue
from pydantic_core import ErrorDetails, PydanticCustomError, core_schema

from redrive.domain.selectors import refuse_missing
from redrive.errors import InvalidInput, RedriveError

REQUEST_CONFIG: Final = ConfigDict(strict=True, extra="forbid", allow_inf_nan=False)
"""An ignored field or a coerced value could make a request do more than its sender intended."""

type Converter = Callable[[Any, str, Any], Any]
"""A function of a value, the name of its parameter and the :class:`~redrive.wire.caller.Caller`."""


def converted_by(convert: Converter) -> AfterValidator:
    """Return the annotation that converts a valid value. ``convert`` may raise any of redrive's errors."""
    return AfterValidator(_validator(convert))


def parsed_by(convert: Converter) -> PlainValidator:
    """Like :func:`converted_by`, for a function that also checks the value's type."""
    return PlainValidator(_validator(convert))


def _validator(convert: Converter) -> Callable[[Any, ValidationInfo], Any]:
    def validate(value: Any, info: ValidationInfo) -> Any:
        try:
            return convert(value, info.field_name or "", info.context)
        except RedriveError as error:  # only pydantic's own errors are given a location
            raise PydanticCustomError("redrive", "refused", {"error": error}) from None

    return validate


class RequestParser:
    """The parser and JSON Schema of a request, which is a ``TypedDict`` or a pydantic model."""

    def __init__(self, request_type: Any) -> None:
        self._adapter: TypeAdapter[Any] = TypeAdapter(request_type)

    @cached_property
    def schema(self) -> dict[str, Any]:
        """The JSON Schema. The schemas of nested objects are under ``$defs``."""
        return self._adapter.json_schema(ref_template="#/components/schemas/{model}", schema_generator=_CompactSchema)

    @property
    def fields(self) -> Mapping[str, dict[str, Any]]:
        """The schema of each parameter, by name."""
        properties: dict[str, dict[str, Any]] = self.schema["properties"]
        return properties

    @property
    def required(self) -> tuple[str, ...]:
        """The names of the required parameters."""
        return tuple(self.schema.get("required", ()))

    def read(self, params: Mapping[str, Any], caller: Any, *, is_text: bool = False) -> Any:
        """Validate and convert the parameters. With ``is_text``, numbers and booleans are text, as in a query string.

        Raises:
            InvalidInput: A parameter is missing, unknown or invalid. Only the first is reported.
        """
        try:
            return self._adapter.validate_python(params, context=caller, strict=False if is_text else None)
        except ValidationError as error:
            raise self._translate(error.errors(include_url=False)) from None

    def from_query(self, pairs: Iterable[tuple[str, str]]) -> dict[str, Any]:
        """Collect a query string's repeated parameters into lists, and decode its JSON objects."""
        params: dict[str, Any] = {}
        for name, text in pairs:
            json_type = self.fields.get(name, {}).get("type")
            if json_type == "array":
                params.setdefault(name, []).append(text)
            elif name in params:
                raise InvalidInput(f"{name[:100]!a} is given twice", param=name[:100])
            else:
                params[name] = text
                if json_type == "object":
                    with contextlib.suppress(ValueError, RecursionError):  # the text then fails validation
                        params[name] = json.loads(text)
        return params

    def _translate(self, problems: list[ErrorDetails]) -> RedriveError:
        # A misspelled parameter is also reported as a missing one, which is the less helpful error.
        problem = next((problem for problem in problems if problem["type"] == "extra_forbidden"), problems[0])
        param = _format_location(problem["loc"])
        if problem["type"] == "extra_forbidden":
            parent = _format_location(problem["loc"][:-1])
            hint = None if parent else f"valid parameters: {', '.join(self.fields) or 'none'}"
            return InvalidInput(f"unknown parameter {param[:100]!a}", param=parent or None, hint=hint)
        if problem["type"] == "missing":
            return InvalidInput(f"{param} is missing", param=param)
        if problem["type"] == "redrive":
            return _with_location(problem["ctx"]["error"], param)
        if problem["input"] is None:
            refuse_missing({param: None})
        return InvalidInput(re.sub(r"^\w+ should", f"{param} must", problem["msg"]), param=param)


def _format_location(location: Iterable[int | str]) -> str:
    """Format a parameter's place in the request, such as ``jobs[0].delay``."""
    return "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in location).removeprefix(".")


def _with_location(error: RedriveError, param: str) -> RedriveError:
    """Replace the field's name, which is all that a converter knows, with its place in the request."""
    name = param.rpartition(".")[2].partition("[")[0]
    is_inside_field = (error.param or "").startswith((f"{name}.", f"{name}["))
    error.param = param + (error.param or "").removeprefix(name) if is_inside_field else param
    if error.message.startswith((f"{name} ", f"{name}.", f"{name}:")):
        error.message = param + error.message.removeprefix(name)
    return error


class _CompactSchema(GenerateJsonSchema):
    """Omits titles and null defaults, keeps the order of fields, and writes nullable types for client generators."""

    def field_title_should_be_set(self, schema: Any) -> bool:
        return False

    def default_schema(self, schema: core_schema.WithDefaultSchema) -> JsonSchemaValue:
        default = schema.get("default")
        if isinstance(default, int | str):
            return {**self.generate_inner(schema["schema"]), "default": default}
        return self.generate_inner(schema["schema"])

    def sort(self, value: JsonSchemaValue, parent_key: str | None = None) -> JsonSchemaValue:
        return value

    def nullable_schema(self, schema: core_schema.NullableSchema) -> JsonSchemaValue:
        inner = self.generate_inner(schema["schema"])
        if isinstance(inner.get("type"), str) and "enum" not in inner:
            return {**inner, "type": [inner["type"], "null"]}
        return super().nullable_schema(schema)

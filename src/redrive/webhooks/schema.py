"""JSON Schema compilation. Imported on demand because jsonschema is slow to load."""

import json
import re
from collections.abc import Iterator, Mapping
from fractions import Fraction
from typing import Any, NoReturn

from jsonschema import Draft4Validator, Draft6Validator, Draft7Validator, Draft201909Validator, Draft202012Validator
from jsonschema.exceptions import SchemaError, ValidationError, best_match
from jsonschema.validators import extend
from referencing import Registry, Resource
from referencing.exceptions import Unresolvable
from referencing.jsonschema import specification_with

from redrive.domain.payload import MAX_LOCATION, MAX_SCHEMA_BYTES, parse_json_bytes
from redrive.errors import InvalidInput, PayloadInvalid

DIALECT = "https://json-schema.org/draft/2020-12/schema"
_SIMPLE_KEY = re.compile(r"[A-Za-z_][A-Za-z0-9_-]*")
_NAME_KEYWORDS = ("properties", "dependentSchemas", "dependentRequired")
_PROBES: tuple[object, ...] = (None, True, 0, "", [], {}, [[]], {"a": {}})
# Raised by validation itself, for example on float(10**400), infinite recursion or an oversized pattern.
_UNCHECKABLE = (ArithmeticError, RecursionError, ValueError)


def _multiple_of(validator: Any, divisor: Any, value: Any, schema: Any) -> Iterator[ValidationError]:
    """Check ``multipleOf`` in exact decimal arithmetic. In floating point, 19.99 is not a multiple of 0.01."""
    if validator.is_type(value, "number") and (Fraction(str(value)) / Fraction(str(divisor))).denominator != 1:
        yield ValidationError(f"{value!r} is not a multiple of {divisor}")


_DRAFTS: Mapping[str, Any] = {
    name: extend(validator, {"multipleOf": _multiple_of})  # type: ignore[no-untyped-call]
    for name, validator in (
        ("04", Draft4Validator),
        ("06", Draft6Validator),
        ("07", Draft7Validator),
        ("2019-09", Draft201909Validator),
        ("2020-12", Draft202012Validator),
    )
}


class CompiledSchema:
    """A compiled JSON Schema. See :meth:`Schemas.check` for the format of its errors."""

    __slots__ = ("_declared_properties", "_validator")

    def __init__(self, given: Mapping[str, Any] | bool | str | bytes) -> None:
        schema = _load(given)
        # With $schema left in place, a reference to the root would switch to jsonschema's own multipleOf.
        dialect = str(schema.pop("$schema", DIALECT) if isinstance(schema, dict) else DIALECT).rstrip("#")
        draft = _draft_name(dialect)
        validator_class = _DRAFTS[draft]
        try:
            validator_class.check_schema(schema)
        except SchemaError as error:
            error_path = "/".join(str(part) for part in list(error.absolute_path)[:12])
            _refuse(f"the schema is not a Draft {draft} schema, at /{error_path[:100]}: {error.validator}")
        except _UNCHECKABLE:
            _refuse("the schema cannot be checked")
        resource: Resource[Any] = specification_with(validator_class.META_SCHEMA["$schema"]).create_resource(schema)
        registry: Registry[Any] = Registry()
        try:
            self._declared_properties = frozenset(_property_names(resource, registry))
        except Unresolvable:
            _refuse(
                "the schema has an external or unresolvable reference",
                "put referenced schemas under $defs; remote schemas are never fetched",
            )
        except re.error:
            _refuse("a pattern of the schema is not a regular expression")
        except AttributeError, TypeError:  # older drafts do not check the keywords of newer ones
            _refuse(f"the schema has a keyword whose value cannot be used in Draft {draft}")
        except RecursionError:
            _refuse("the schema is nested too deeply")
        self._validator = validator_class(schema, registry=registry)
        # Validate a few sample values, to find faults that appear only when the schema is used.
        for probe in _PROBES:
            try:
                self._validator.is_valid(probe)
            except Unresolvable:
                _refuse("the schema has an external or unresolvable reference")
            except _UNCHECKABLE:
                _refuse("the schema recurses infinitely")

    def check(self, body: bytes) -> str | None:
        """Return None if the payload is valid, otherwise the location of the error."""
        try:
            value = parse_json_bytes(body, unique_keys=True)
        except PayloadInvalid:
            return "$: not JSON"
        try:
            error = best_match(self._validator.iter_errors(value))
        except (*_UNCHECKABLE, Unresolvable):
            return "$: cannot be checked against its schema"
        if error is None:
            return None
        return self._location(error, value)

    def _location(self, error: ValidationError, value: object) -> str:
        path = "$"
        for part in list(error.absolute_path)[:12]:
            path += f"[{part}]" if isinstance(part, int) else self._format_key(part)
        text = f"{path}: {error.validator}"
        if error.validator == "required" and isinstance(error.instance, dict):
            required_names: Any = error.validator_value
            missing = [name for name in required_names if name not in error.instance]
            text += f" ({missing[0]})" if missing and missing[0] in self._declared_properties else ""
        return text[:MAX_LOCATION]

    def _format_key(self, key: str) -> str:
        """Format a key for an error's path. A key that the schema does not name is payload data, so it is masked."""
        if key not in self._declared_properties:
            return ".*"
        return f".{key}" if _SIMPLE_KEY.fullmatch(key) else f"[{json.dumps(key)}]"


def _draft_name(dialect: str) -> str:
    match = re.fullmatch(r"https?://json-schema\.org/draft[-/]([0-9-]+)/schema", dialect)
    if match is None or match[1] not in _DRAFTS:
        _refuse("the schema's $schema is not a supported draft", f"declare one of the drafts {', '.join(_DRAFTS)}")
    return match[1]


def _load(schema: Mapping[str, Any] | bool | str | bytes) -> Mapping[str, Any] | bool:
    """Return a strict JSON copy of the schema, so that the caller's later changes have no effect."""
    if isinstance(schema, (str, bytes)):
        raw = schema.encode("utf-8", "replace") if isinstance(schema, str) else schema
    else:
        try:
            raw = json.dumps(schema, allow_nan=False).encode()
        except TypeError, ValueError, RecursionError:
            _refuse("the schema is not a JSON value")
    if len(raw) > MAX_SCHEMA_BYTES:
        _refuse(f"the schema is longer than {MAX_SCHEMA_BYTES} bytes")
    try:
        value = parse_json_bytes(raw, unique_keys=True)
    except PayloadInvalid as exc:
        _refuse(exc.message.replace("the payload", "the schema", 1))
    if not isinstance(value, (dict, bool)):
        _refuse("a schema must be an object or a boolean")
    return value


def _property_names(resource: Resource[Any], registry: Registry[Any]) -> Iterator[str]:
    """Yield every property name in the schema, checking its references and patterns along the way."""
    resolver = registry.resolver_with_root(resource)
    pending = [(resource, resolver)]
    while pending:
        current, scope = pending.pop()
        contents = current.contents
        if isinstance(contents, Mapping):
            for keyword in ("$ref", "$dynamicRef"):
                if keyword in contents:
                    scope.lookup(contents[keyword])
            if "pattern" in contents:
                re.compile(contents["pattern"])
            for pattern in contents.get("patternProperties", ()):
                re.compile(pattern)
            yield from contents.get("required", ())
            for keyword in _NAME_KEYWORDS:
                yield from contents.get(keyword, ())
            for required_names in contents.get("dependentRequired", {}).values():
                yield from required_names
        # In older drafts, booleans and the name lists of "dependencies" also appear as subresources.
        children = (child for child in current.subresources() if isinstance(child.contents, Mapping))
        pending.extend((child, scope.in_subresource(child)) for child in children)


def _refuse(message: str, hint: str | None = None) -> NoReturn:
    raise InvalidInput(message, param="schema", hint=hint)

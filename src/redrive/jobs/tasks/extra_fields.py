"""Makes pydantic refuse undeclared fields. By default it drops them, so a misspelled field gets its default value."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from pydantic_core import ValidationError, core_schema

_RECORDS: Final = ("model", "dataclass", "typed-dict")
_NOT_SCHEMAS: Final = ("default", "expected", "members", "metadata", "serialization")


def forbid_extra_fields(schema: Any) -> Any:
    """Return a copy of a core schema in which each model, dataclass and ``TypedDict`` without ``extra`` forbids it."""
    if type(schema) in (list, tuple):
        return type(schema)(map(forbid_extra_fields, schema))
    if type(schema) is not dict:
        return schema
    is_schema = isinstance(schema.get("type"), str)  # and not, for example, a mapping of field names
    copy = {
        key: value if is_schema and key in _NOT_SCHEMAS else forbid_extra_fields(value) for key, value in schema.items()
    }
    kind = copy["type"] if is_schema else None
    if kind in _RECORDS and "extra_fields_behavior" not in copy.get("config", {}):
        copy["config"] = {**copy.get("config", {}), "extra_fields_behavior": "forbid"}
        if copy.get("extra_behavior") == "ignore":  # a TypedDict's schema repeats the default
            del copy["extra_behavior"]
    if kind == "model" and copy.pop("custom_init", False):
        # The class's own __init__ uses the class's own validator, which would drop the fields.
        reference = copy.pop("ref", None)
        return core_schema.no_info_wrap_validator_function(partial(_construct, copy["cls"]), copy, ref=reference)
    if kind == "dataclass-args" and (
        derived := {field["name"] for field in copy["fields"] if not field.get("init", True)}
    ):
        # Fields with init=False are stored, but pydantic does not count them as declared.
        return core_schema.no_info_before_validator_function(partial(_without, derived), copy)
    return copy


def _without(names: set[str], fields: object) -> object:
    return {name: value for name, value in fields.items() if name not in names} if isinstance(fields, dict) else fields


def _construct(model: type, value: object, validate: Callable[[object], object]) -> object:
    """Call a model's own ``__init__``, unless the value has an undeclared field. That call finds any other error."""
    if not isinstance(value, dict):
        return validate(value)
    try:
        validate(value)
    except ValidationError as exc:
        if any(error["type"] == "extra_forbidden" for error in exc.errors()):
            raise
    return model(**value)

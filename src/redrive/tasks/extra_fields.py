"""Makes pydantic refuse undeclared fields. By default it drops them, so a misspelled field gets its default value."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from pydantic_core import core_schema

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
    if kind == "dataclass-args" and (
        derived := {field["name"] for field in copy["fields"] if not field.get("init", True)}
    ):
        # Fields with init=False are stored, but pydantic does not count them as declared.
        return core_schema.no_info_before_validator_function(partial(_without, derived), copy)
    return copy


def _without(names: set[str], fields: object) -> object:
    return {name: value for name, value in fields.items() if name not in names} if isinstance(fields, dict) else fields

"""Recognizes the types whose JSON form can be much smaller than the value that the caller passed."""

from typing import Any, Final

_RECORDS: Final = ("model", "dataclass", "typed-dict")
_SHRINKING_KINDS: Final = ("set", "frozenset", "json", "call")
_SHRINKING_OPTIONS: Final = (
    "serialization",
    "serialization_exclude",
    "serialization_exclude_if",
    "custom_init",
    "post_init",
    "on_error",
    "strip_whitespace",
    "str_strip_whitespace",
)


def may_shrink(schema: Any) -> bool:
    """Return whether a core schema can drop data, such as duplicates or fields, or runs code that could do so."""
    if type(schema) in (list, tuple):
        return any(map(may_shrink, schema))
    if type(schema) is not dict:
        return False
    if isinstance(kind := schema.get("type"), str):
        if kind in _SHRINKING_KINDS or kind.startswith("function-"):
            return True
        if kind in _RECORDS and schema.get("config", {}).get("extra_fields_behavior", "ignore") == "ignore":
            return True
    return any(map(schema.get, _SHRINKING_OPTIONS)) or any(
        may_shrink(member) for name, member in schema.items() if kind is None or name != "default"
    )

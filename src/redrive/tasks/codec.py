"""Conversion between annotated Python values and JSON, using pydantic. Error messages never contain values."""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Mapping
from datetime import datetime
from types import GenericAlias
from typing import Any, Final

from redrive.errors import ConfigError, PayloadInvalid

try:
    from pydantic import BaseModel, ConfigDict, PydanticUserError, TypeAdapter, ValidationError
    from pydantic_core import to_json
except ImportError:
    raise ConfigError("tasks need pydantic 2.11 or later", hint="pip install 'redrive[tasks]'") from None

_CONFIG: Final = ConfigDict(ser_json_bytes="base64", val_json_bytes="base64")
_MAX_ERRORS: Final = 5
_USE_AN_ID_HINT: Final = "pass the primary key and load the row in the task, because it can change before the job runs"
_ANNOTATE_HINT: Final = (
    "annotate the exact type, such as UUID or list[Decimal]; without an annotation, only JSON values are accepted"
)


class Codec:
    """Stores values of one type as JSON and restores them. ``name`` identifies the value in error messages.

    Raises :class:`ConfigError` for an unsupported type, and ``NameError`` if the type refers to an undefined one.
    """

    def __init__(self, name: str, annotation: Any) -> None:
        self._name = name
        self._scalar = annotation if annotation in (int, str, bool, float) else None
        if _is_orm_class(annotation):
            raise ConfigError(f"{name} is annotated with an ORM model", param=name, hint=_USE_AN_ID_HINT)
        try:
            # Pydantic rejects a config for a bare model or dataclass, but accepts it for a tuple that holds one.
            wrapped: Any = GenericAlias(tuple, (annotation,))
            adapter: TypeAdapter[Any] = TypeAdapter(wrapped, config=_CONFIG)
            adapter.rebuild()
        except PydanticUserError as exc:
            raise ConfigError(
                f"{name} has the type {annotation!r}, which cannot be stored as JSON",
                param=name,
                hint="use an ID, a dataclass, a pydantic model or another type that pydantic supports",
            ) from exc
        self._validator, self._serializer = adapter.validator, adapter.serializer

    def dump(self, value: Any) -> Any:
        """Validate a value and return its JSON form. Raises :class:`PayloadInvalid` unless :meth:`load` restores it."""
        for item in value if isinstance(value, list | tuple | set) else (value,):
            if _is_orm_class(type(item)):
                raise self._invalid_error(f"{type(item).__name__} is an ORM model", _USE_AN_ID_HINT)
        try:
            (validated,) = self._validator.validate_python((value,))
        except ValidationError as exc:
            raise self._mismatch_error(exc) from None
        try:
            (stored,) = json.loads(
                self._serializer.to_json((validated,), by_alias=False, round_trip=True, warnings=False)
            )
        except ValueError:
            raise self._invalid_error(f"this {type(value).__name__} cannot be stored as JSON", _ANNOTATE_HINT) from None
        if (path := _first_difference(validated, self.load(stored))) is not None:
            raise self._invalid_error("the value or its type would change when stored as JSON", _ANNOTATE_HINT, path)
        _sort_sets(validated, stored)
        return stored

    def load(self, stored: Any) -> Any:
        """Restore a value from its JSON form. Raises :class:`PayloadInvalid` if it does not match the type."""
        if type(stored) is self._scalar:
            return stored
        try:
            # Only in JSON mode do strict models accept a string for a UUID or a date.
            return self._validator.validate_json(to_json((stored,)), by_alias=False, by_name=True)[0]
        except ValidationError as exc:
            raise self._mismatch_error(exc) from None

    def _invalid_error(self, problem: str, hint: str, path: tuple[object, ...] = ()) -> PayloadInvalid:
        return PayloadInvalid(f"{self._format_path(path)}: {problem}", param=self._name, hint=hint)

    def _mismatch_error(self, exc: ValidationError) -> PayloadInvalid:
        problems = [f"{self._format_path(error['loc'][1:])}: {_explain(error)}" for error in exc.errors()[:_MAX_ERRORS]]
        return PayloadInvalid("; ".join(problems), param=self._name)

    def _format_path(self, path: tuple[object, ...]) -> str:
        """Format a path such as ``order.lines.0.price``, masking dictionary keys that look like data."""
        parts = (str(part) if isinstance(part, int) or str(part).isidentifier() else "*" for part in path)
        return ".".join((self._name, *parts))


def _explain(error: Mapping[str, Any]) -> str:
    """Return pydantic's message, or only its error code if the message can quote the input."""
    if "url" not in error or {"error", "tag"} & error.get("ctx", {}).keys():
        return f"invalid value ({error['type']})"
    return str(error["msg"])


def _is_orm_class(cls: object) -> bool:
    """Recognize SQLAlchemy and Django models without importing either library."""
    return hasattr(cls, "__mapper__") or hasattr(cls, "_default_manager")


def _members(value: Any) -> Mapping[Any, Any] | None:
    """Return the items of a container or the fields of an object, or None for any other value."""
    if isinstance(value, list | tuple):
        return dict(enumerate(value))
    if isinstance(value, Mapping):
        return value
    if isinstance(value, BaseModel):
        return {name: getattr(value, name) for name in type(value).model_fields} | (value.model_extra or {})
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    return None


def _first_difference(sent: Any, restored: Any) -> tuple[object, ...] | None:
    """Return the path of the first value that was not restored, such as a masked secret or a subclass, or None."""
    if sent == restored:
        return None
    if isinstance(sent, datetime) and isinstance(restored, datetime):
        # During a daylight saving change, a local time never equals the same instant with a fixed offset.
        return None if sent.timestamp() == restored.timestamp() else ()
    before, after = _members(sent), _members(restored)
    if before is None or after is None or before.keys() != after.keys():
        return ()
    if type(sent) is not type(restored) and not isinstance(sent, tuple | list | dict):
        return ()
    for name, member in before.items():
        if (path := _first_difference(member, after[name])) is not None:
            return (name, *path)
    return None


def _sort_sets(value: Any, stored: Any) -> None:
    """Sort the arrays that hold sets. Their order varies by process, so a duplicate would look like a conflict."""
    if isinstance(stored, list) and isinstance(value, set | frozenset):
        stored.sort(key=to_json)
    elif isinstance(stored, list | dict) and (members := _members(value)):
        items = dict(enumerate(stored)) if isinstance(stored, list) else stored
        if isinstance(value, Mapping):  # its keys have become strings
            members = dict(zip(items, members.values(), strict=False))
        for name, member in members.items():
            _sort_sets(member, items.get(name))

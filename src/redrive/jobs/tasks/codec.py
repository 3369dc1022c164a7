"""Conversion between annotated Python values and JSON, using pydantic. Error messages never contain values."""

import dataclasses
import json
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from copy import deepcopy
from datetime import datetime
from io import IOBase
from itertools import islice
from types import GenericAlias
from typing import Any, Final, get_args

from pydantic import MISSING, BaseModel, ConfigDict, PydanticUserError, TypeAdapter, ValidationError
from pydantic_core import CoreConfig, SchemaSerializer, SchemaValidator, to_json

from redrive.domain.payload import LongDecimal, has_long_decimal, is_small_json
from redrive.domain.payload_size import LARGEST_PAYLOAD, SizeLimit, min_json_size
from redrive.errors import ConfigError, PayloadInvalid, PayloadTooLarge
from redrive.jobs.tasks.extra_fields import forbid_extra_fields
from redrive.jobs.tasks.secret_fields import holds_secret, names_secret, unmask_secrets
from redrive.jobs.tasks.shrinking_types import may_shrink
from redrive.jobs.tasks.type_tags import apply_tags, find_tags, members_of

_CONFIG: Final = ConfigDict(ser_json_bytes="base64", val_json_bytes="base64")
_CORE_CONFIG: Final = CoreConfig(ser_json_bytes="base64", val_json_bytes="base64")
_UNKNOWN_FIELD_ERRORS: Final = ("extra_forbidden", "unexpected_keyword_argument")
_MAX_ERRORS: Final = 5
_MAX_PATH: Final = 8  # a container may contain itself
_COERCION_MARGIN: Final = 2
_LAZY_CLASSES: Final = ("LazyString", "_LazyString")
_USE_AN_ID_HINT: Final = "pass the primary key and load the row in the task, because it can change before the job runs"
_SUPPORTED_TYPE_HINT: Final = "use an ID, a dataclass, a pydantic model or another type that pydantic supports"
_SENTINEL_HINT: Final = "replace the sentinel with pydantic.MISSING, in the annotation and as the default"
_ANNOTATE_HINT: Final = (
    "annotate the exact type, such as set[int] or a dataclass; without an annotation, only JSON values, UUIDs, dates, "
    "times, decimals and bytes are accepted"
)


class Codec:
    """Stores values of one type as JSON and restores them. ``name`` identifies the value in error messages.

    Undeclared fields are refused, unless their type sets pydantic's ``extra``, or ``ignores_extra`` is true.
    A ``SecretStr`` or ``SecretBytes`` is refused too, unless the caller encrypts the JSON and sets ``stores_secrets``.

    Raises :class:`ConfigError` for an unsupported type, and ``NameError`` if the type refers to an undefined one.
    """

    def __init__(
        self, name: str, annotation: Any, *, ignores_extra: bool = False, stores_secrets: bool = False
    ) -> None:
        self._name = name
        self._scalar = annotation if annotation in (int, str, bool, float) else None
        self._is_untyped = annotation in (Any, Any | None)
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
                hint=_SENTINEL_HINT if _has_sentinel(annotation) else _SUPPORTED_TYPE_HINT,
            ) from exc
        schema = adapter.core_schema if ignores_extra else forbid_extra_fields(adapter.core_schema)
        secrets: list[type] = []
        schema = unmask_secrets(schema, secrets) if stores_secrets else schema
        self.has_secrets = stores_secrets and (bool(secrets) or names_secret(annotation))
        self._refuses_secrets = stores_secrets and not self.has_secrets and not self._is_untyped
        self._may_shrink = may_shrink(schema)
        # A model's prebuilt validator would take the place of its changed schema.
        self._validator = SchemaValidator(schema, _CORE_CONFIG, _use_prebuilt=False)
        self._serializer = (
            SchemaSerializer(schema, _CORE_CONFIG, _use_prebuilt=False) if secrets else adapter.serializer
        )

    def dump(self, value: Any, limit: SizeLimit = LARGEST_PAYLOAD) -> Any:
        """Validate a value and return its JSON form. Raises :class:`PayloadInvalid` unless :meth:`load` restores it."""
        return self._dump(value, limit, may_tag=False)[0]

    def dump_tagged(self, value: Any, limit: SizeLimit = LARGEST_PAYLOAD) -> tuple[Any, Any]:
        """Return a value's JSON form and the type tags that :meth:`load` needs, or None if the annotation suffices."""
        return self._dump(value, limit, may_tag=True)

    def _dump(self, value: Any, limit: SizeLimit, *, may_tag: bool) -> tuple[Any, Any]:
        if self._may_shrink:
            value = self._prepare(value, LARGEST_PAYLOAD)
        elif not is_small_json(value):
            value = self._prepare(value, limit)
        validated = self._validate(value)
        try:
            text = self._serializer.to_json(
                (validated,), by_alias=False, round_trip=True, warnings=False, fallback=_lazy_string_text
            )
            # The brackets of the tuple are not stored, and canonical JSON writes some floats with fewer characters.
            limit.check((len(text) - 2) // 2, is_exact=False)
            (stored,) = json.loads(text)
        except PayloadTooLarge:
            raise
        except ValueError:
            location, member = _find_unsupported(value)
            problem = f"this {type(member).__name__} cannot be stored as JSON"
            raise self._invalid_error(problem, _ANNOTATE_HINT, location) from None
        stored = _with_long_decimals(validated, stored)
        restored, tags = self.load(stored), None
        if may_tag and (tags := find_tags(validated, restored)) is not None:
            restored = self.load(stored, tags)
        if (path := _first_difference(validated, restored)) is not None:
            raise self._invalid_error("the value or its type would change when stored as JSON", _ANNOTATE_HINT, path)
        if self._refuses_secrets and holds_secret(validated):
            raise self._invalid_error(
                "a secret would be stored unencrypted", "annotate its field with the secret's type"
            )
        _sort_sets(validated, stored)
        return stored, tags

    def _prepare(self, value: Any, limit: SizeLimit) -> Any:
        """Refuse a value that is too large or an ORM model, and evaluate its lazy members."""
        _check_input_size(value, limit)
        with suppress(RecursionError):  # serialization rejects a container that contains itself
            value = value if self._is_untyped else _evaluated(value, limit)
        for kind in dict.fromkeys(map(type, value if isinstance(value, list | tuple | set) else (value,))):
            if _is_orm_class(kind):
                raise self._invalid_error(f"{kind.__name__} is an ORM model", _USE_AN_ID_HINT)
        return value

    def load(self, stored: Any, tags: Any = None) -> Any:
        """Restore a value from its JSON form. Raises :class:`PayloadInvalid` if it does not match the type."""
        if type(stored) is self._scalar:
            return stored
        try:
            if has_long_decimal(stored):  # JSON mode would round it. Tags change the value in place
                (value,) = self._validator.validate_python(
                    (deepcopy(stored),), strict=False, by_alias=False, by_name=True
                )
            else:  # only in JSON mode do strict models accept a string for a UUID or a date
                (value,) = self._validator.validate_json(to_json((stored,)), by_alias=False, by_name=True)
        except ValidationError as exc:
            raise self._mismatch_error(exc) from None
        if tags is None:
            return value
        try:
            value = apply_tags(value, tags)
        except ValueError as exc:
            raise self._invalid_error(str(exc), 'correct or remove the tags in the payload\'s "**" member') from None
        return self._validate(value)  # a tag must not override the annotation

    def _validate(self, value: Any) -> Any:
        try:
            return self._validator.validate_python((value,))[0]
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
    if error["type"] in _UNKNOWN_FIELD_ERRORS:
        return "the type has no such field"
    if "url" not in error or {"error", "tag"} & error.get("ctx", {}).keys():
        return f"invalid value ({error['type']})"
    return str(error["msg"])


def _has_sentinel(annotation: Any) -> bool:
    is_sentinel = isinstance(annotation, sentinel) and annotation is not MISSING
    return is_sentinel or any(map(_has_sentinel, get_args(annotation)))


def _is_orm_class(cls: object) -> bool:
    """Recognize SQLAlchemy and Django models without importing either library."""
    return hasattr(cls, "__mapper__") or hasattr(cls, "_default_manager")


def _is_lazy_string(value: object) -> bool:
    """Recognize the lazy strings of Django, and of Flask-Babel and its forks, without importing them."""
    lazy_class = getattr(sys.modules.get("django.utils.functional"), "Promise", ())
    is_lazy = isinstance(value, lazy_class) or any(cls.__name__ in _LAZY_CLASSES for cls in type(value).__mro__)
    return is_lazy and value == str(value)


def _lazy_string_text(value: object) -> str:
    if not _is_lazy_string(value):
        raise ValueError("unsupported type")
    return str(value)


def _check_input_size(value: Any, limit: SizeLimit) -> None:
    """Refuse a value that cannot fit, even if validation shortens its members, such as ``"007"`` to ``7``."""
    size = min_json_size(value, _COERCION_MARGIN * limit.max_bytes, _fields_of)
    limit.check(size // _COERCION_MARGIN, is_exact=False)


def _fields_of(value: Any) -> dict[str, Any] | None:
    """Return the fields of a model or dataclass that is not validated yet. Reading an ORM model could run queries."""
    if isinstance(value, BaseModel):
        values = vars(value)
        return {name: values.get(name) for name in value.__pydantic_fields__} | (value.model_extra or {})
    if dataclasses.is_dataclass(type(value)) and not _is_orm_class(type(value)):
        return {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    return None


def _evaluated(value: Any, limit: SizeLimit) -> Any:
    """Evaluate the lazy strings and iterators in a value and its built-in containers.

    Pydantic rejects a lazy string as ``str``. It reads an iterator again for each type in a union.
    """
    if type(value) in (int, str, float, bool):
        return value
    if type(value) is dict:
        return {_evaluated(key, limit): _evaluated(member, limit) for key, member in value.items()}
    if type(value) in (list, tuple, set, frozenset):
        return type(value)([_evaluated(member, limit) for member in value])
    if isinstance(value, Iterator) and not isinstance(value, IOBase):
        members = list(islice(value, limit.max_bytes + 1))  # it may be endless
        limit.check(len(members), is_exact=False)
        _check_input_size(members, limit)
        return _evaluated(members, limit)
    return str(value) if not isinstance(value, BaseModel) and _is_lazy_string(value) else value


def _find_unsupported(value: Any, path: tuple[object, ...] = ()) -> tuple[tuple[object, ...], Any]:
    """Return the path and value of the innermost member that has no JSON form, or else of the value itself."""
    if len(path) < _MAX_PATH and isinstance(value, list | tuple | dict):
        for name, member in (members_of(value) or {}).items():
            try:
                to_json(member, bytes_mode="base64", fallback=_lazy_string_text)
            except ValueError:
                return _find_unsupported(member, (*path, name))
    return path, value


def _first_difference(sent: Any, restored: Any) -> tuple[object, ...] | None:
    """Return the path of the first value that was not restored, such as a masked secret or a subclass, or None."""
    if sent == restored:
        return None
    if isinstance(sent, datetime) and isinstance(restored, datetime):
        # During a daylight saving change, a local time never equals the same instant with a fixed offset.
        return None if sent.timestamp() == restored.timestamp() else ()
    before, after = members_of(sent), members_of(restored)
    if before is None or after is None or before.keys() != after.keys():
        return ()
    if type(sent) is not type(restored) and not isinstance(sent, tuple | list | dict):
        return ()
    for name, member in before.items():
        if (path := _first_difference(member, after[name])) is not None:
            return (name, *path)
    return None


def _with_long_decimals(value: Any, stored: Any) -> Any:
    """Return a value's JSON form with the digits that pydantic has rounded away."""
    if isinstance(value, LongDecimal) and value == stored:
        return value
    if isinstance(value, list | tuple) and isinstance(stored, list) and len(value) == len(stored):
        return list(map(_with_long_decimals, value, stored))
    if isinstance(value, dict) and isinstance(stored, dict) and len(value) == len(stored):
        return dict(zip(stored, map(_with_long_decimals, value.values(), stored.values()), strict=True))
    return stored


def _sort_sets(value: Any, stored: Any) -> None:
    """Sort the arrays that hold sets. Their order varies by process, so a duplicate would look like a conflict."""
    if isinstance(stored, list) and isinstance(value, set | frozenset):
        stored.sort(key=to_json)
    elif isinstance(stored, list | dict) and (members := members_of(value)):
        items = dict(enumerate(stored)) if isinstance(stored, list) else stored
        if isinstance(value, Mapping):  # its keys have become strings
            members = dict(zip(items, members.values(), strict=False))
        for name, member in members.items():
            if isinstance(item := items.get(name), (list, dict)):
                _sort_sets(member, item)

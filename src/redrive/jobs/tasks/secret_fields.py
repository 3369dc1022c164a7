"""Finds pydantic's secret types, and makes it store the values of ``SecretStr`` and ``SecretBytes``, not asterisks."""

from base64 import urlsafe_b64decode, urlsafe_b64encode
from contextlib import suppress
from dataclasses import is_dataclass
from typing import Any, Final, TypeAliasType, get_args, get_origin, get_type_hints

from pydantic import BaseModel, Secret, SecretBytes, SecretStr
from pydantic_core import PydanticSerializationUnexpectedValue, core_schema

from redrive.jobs.tasks.type_tags import members_of

_SECRET_TYPES: Final = (Secret, SecretBytes, SecretStr)


def names_secret(annotation: Any, seen: tuple[object, ...] = ()) -> bool:
    """Return whether a type contains a secret type. Its core schema may not, because a plain validator replaces it."""
    if isinstance(annotation, type) and issubclass(annotation, _SECRET_TYPES):
        return True
    if annotation is None or any(annotation is outer for outer in seen):
        return False
    return any(names_secret(part, (*seen, annotation)) for part in _parts_of(annotation))


def _parts_of(annotation: Any) -> list[Any]:
    if isinstance(annotation, TypeAliasType):
        return [annotation.__value__]
    if not isinstance(annotation, type):
        return [get_origin(annotation), *get_args(annotation)]
    if issubclass(annotation, BaseModel):
        return [field.annotation for field in annotation.model_fields.values()]
    if is_dataclass(annotation) or issubclass(annotation, dict | tuple):  # a TypedDict or NamedTuple
        with suppress(NameError):  # holds_secret still refuses such a value
            return list(get_type_hints(annotation).values())
    return []


def holds_secret(value: Any) -> bool:
    """Return whether a value is or contains a secret."""
    members = value if isinstance(value, set | frozenset) else (members_of(value) or {}).values()
    return isinstance(value, _SECRET_TYPES) or any(map(holds_secret, members))


def unmask_secrets(schema: Any, found: list[type]) -> Any:
    """Return a copy of a core schema whose JSON has the secrets' values, and add each secret's class to ``found``."""
    match schema:
        case {"json_schema": {"function": {"function": type() as cls}}} if issubclass(cls, SecretStr | SecretBytes):
            found.append(cls)
            copy = {**schema, "serialization": core_schema.plain_serializer_function_ser_schema(_secret_text)}
            if issubclass(cls, SecretBytes):  # a model would store bytes as UTF-8, which a random key is not
                copy["json_schema"] = core_schema.no_info_after_validator_function(
                    lambda text: cls(urlsafe_b64decode(text)), core_schema.str_schema()
                )
            return copy
    if type(schema) is dict:
        return {key: unmask_secrets(value, found) for key, value in schema.items()}
    return type(schema)(unmask_secrets(item, found) for item in schema) if type(schema) in (list, tuple) else schema


def _secret_text(secret: object) -> str:
    if isinstance(secret, SecretBytes):
        return urlsafe_b64encode(secret.get_secret_value()).decode()
    if isinstance(secret, SecretStr):
        return secret.get_secret_value()
    raise PydanticSerializationUnexpectedValue("not a secret")  # a union then tries its next type

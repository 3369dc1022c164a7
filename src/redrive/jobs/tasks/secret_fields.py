"""Makes pydantic store the values of ``SecretStr`` and ``SecretBytes``. By default, it stores asterisks."""

from base64 import urlsafe_b64decode, urlsafe_b64encode
from typing import Any

from pydantic import SecretBytes, SecretStr
from pydantic_core import PydanticSerializationUnexpectedValue, core_schema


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

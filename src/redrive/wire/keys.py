"""The JSON form of an idempotency key."""

from typing import Annotated, Any, Final

from pydantic import WithJsonSchema

from redrive.domain.key_json import read_key, write_key
from redrive.wire.parser import parsed_by
from redrive.wire.values import JsonType

_SCHEMA: Final = {
    # Client generators need one type per alternative, and "items" on every array.
    "oneOf": [
        {"type": "string"},
        {"type": "integer"},
        {"type": "boolean"},
        {"type": "array", "items": {}},
        {"type": "object", "properties": {"uuid": {"type": "string"}}, "required": ["uuid"]},
        {"type": "object", "properties": {"hex": {"type": "string"}}, "required": ["hex"]},
    ]
}
JsonKey = Annotated[Any, parsed_by(lambda value, name, caller: read_key(value, name)), WithJsonSchema(_SCHEMA)]
KEY_TYPE: Final = JsonType(JsonKey, write_key)

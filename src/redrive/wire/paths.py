"""The placeholders in the paths of REST routes."""

import re
from collections.abc import Mapping
from typing import Annotated, Any, Final

from redrive.domain.identity import from_text, is_id
from redrive.errors import NotFound
from redrive.wire.parser import converted_by
from redrive.wire.values import JsonType, Text, id_type, read_id

_ID_PREFIXES: Final = {"delivery": "dlv", "redrive": "rdr"}
_NAME_PREFIX: Final = "name:"


def _read_destination(text: str, name: str, caller: Any) -> str:
    if text.startswith(_NAME_PREFIX):
        return text.removeprefix(_NAME_PREFIX)
    return read_id("dst", text, name)


PLACEHOLDER_TYPES: Final[Mapping[str, JsonType]] = {
    **{name: JsonType(id_type(prefix)) for name, prefix in _ID_PREFIXES.items()},
    "destination": JsonType(Annotated[Text, converted_by(_read_destination)]),
}
"""The placeholders that are not plain text."""
PLACEHOLDER_DESCRIPTIONS: Final = {
    "delivery": "Delivery ID.",
    "redrive": "Replay ID.",
    "destination": "Destination ID, or `name:` followed by the destination's name.",
}


def find_placeholders(template: str) -> list[str]:
    """Return the names of a path's placeholders, in order."""
    return re.findall(r"{(\w+)}", template)


def format_path(template: str, **values: str) -> str:
    """Fill the placeholders of a path. Rejects a malformed ID, and any value that could select another route."""
    for name, value in values.items():
        if name in _ID_PREFIXES:
            from_text(_ID_PREFIXES[name], value.strip())
        elif "/" in value or not value.strip(". "):
            raise NotFound(f"there is no {name} {value!r}", param="name")
        elif name == "destination" and not (value.startswith("dst_") and is_id(value)):
            values[name] = _NAME_PREFIX + value
    return template.format_map({name: value.strip() for name, value in values.items()})

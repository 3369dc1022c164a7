"""Descriptions of OpenAPI properties and parameters, read from ``descriptions.toml``.

Attribute docstrings cannot be used, because they describe Python values: a timestamp is an integer in a record and a
string in its JSON. A field's description is the first of:

1. Its entry in the table named after its owner, which is an operation, a schema, or the property that contains an
   inline object.
2. The description already in its schema, usually from the operation's docstring.
3. Its entry in the ``common`` table.
"""

from collections.abc import Mapping
from functools import cache
from importlib.resources import files
from typing import Any, Final

from redrive.domain.toml import parse_toml

_TABLE_ALIASES: Final = {
    "ActivePause": "Pause",
    "NewPause": "Pause",
    "DestinationSettings": "Destination",
    "key": "event_id",
    "ListedWorker": "Worker",
}
"""Owners that use another owner's table."""


@cache
def _load_tables() -> dict[str, dict[str, str]]:
    return parse_toml(files("redrive.api").joinpath("descriptions.toml").read_text("utf-8"), "descriptions.toml")


def find_description(name: str) -> str | None:
    """Return the OpenAPI description that replaces a generated operation's or schema's own text, if there is one."""
    return _load_tables()["derived"].get(name)


def describe(schema: Mapping[str, Any], owner: str = "") -> dict[str, Any]:
    """Return a copy of a schema with descriptions added to its properties, at any depth."""
    described_schema = dict(schema)
    if "properties" in schema:
        described_schema["properties"] = {
            name: describe_field(part, name, owner) for name, part in schema["properties"].items()
        }
    if "items" in schema:
        described_schema["items"] = describe(schema["items"], owner)
    for union in schema.keys() & {"anyOf", "oneOf"}:
        described_schema[union] = [describe(part, part.get("title", owner)) for part in schema[union]]
    return described_schema


def describe_field(schema: Mapping[str, Any], name: str, owner: str = "") -> dict[str, Any]:
    """Return a copy of a property's or parameter's schema with its description, if one is defined."""
    table = _load_tables().get(_TABLE_ALIASES.get(owner, owner), {})
    text = table.get(name) or schema.get("description") or _load_tables()["common"].get(name)
    return describe(schema, name) | ({"description": text} if text else {})

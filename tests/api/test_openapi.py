"""The OpenAPI file in the repository is the one that the table of routes makes."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from redrive.api.openapi import format_document, openapi
from redrive.api.router import routes

pytestmark = pytest.mark.slow

FILE = Path(__file__).parents[2] / "docs" / "openapi.json"


@pytest.mark.promise("api-described")
def test_committed_openapi_file_is_up_to_date() -> None:
    assert FILE.read_text("utf-8") == format_document(), "run `make docs`"


@pytest.mark.promise("api-described")
def test_every_api_route_has_a_summary_and_a_unique_operation_id() -> None:
    operations = [
        (method.upper(), path, operation)
        for path, methods in openapi()["paths"].items()
        for method, operation in methods.items()
    ]
    assert {(method, path) for method, path, _ in operations} == {(row.method, row.path) for row in routes()}
    assert len({operation["operationId"] for _, _, operation in operations}) == len(operations) == len(routes())
    assert all(operation["summary"].endswith(".") for _, _, operation in operations)
    assert json.loads(format_document())["openapi"] == "3.1.0"


def documented_parts(node: Any, path: tuple[str, ...] = ()) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield every operation, parameter, named schema and property with its location."""
    if isinstance(node, list):
        node = dict(enumerate(node))
    if not isinstance(node, dict):
        return
    if "operationId" in node or path[-2:-1] in (("parameters",), ("schemas",), ("properties",)):
        yield ".".join(path), node
    for key, child in node.items():
        yield from documented_parts(child, (*path, str(key)))


@pytest.mark.promise("api-described")
def test_every_operation_parameter_schema_and_property_has_a_description() -> None:
    parts = dict(documented_parts(openapi()))
    assert parts.keys() >= {
        "paths./deliveries.get",
        "paths./deliveries.get.parameters.0",
        "components.schemas.Destination",
        "components.schemas.SecretSettings.properties.ref",
    }
    missing = [path for path, part in parts.items() if not part.get("description")]
    assert not missing, f"add says(...) or an entry in api/descriptions.toml for: {missing}"


def test_openapi_descriptions_use_api_units_and_distinguish_retry_from_cleanup_policies() -> None:
    schemas = openapi()["components"]["schemas"]
    assert "microseconds" not in schemas["Delivery"]["description"]
    assert "cleanup" in schemas["Sweep"]["properties"]["policy"]["description"]
    assert "retry" in schemas["NewJob"]["properties"]["policy"]["description"]
    assert "Retry" in schemas["Destination"]["properties"]["policy"]["description"]


def test_schemas_avoid_constructs_that_break_client_generators() -> None:
    objects: list[dict[str, Any]] = []
    json.loads(format_document(), object_hook=lambda node: objects.append(node) or node)
    schemas = [node for node in objects if isinstance(node.get("type"), str | list)]
    assert schemas
    for schema in schemas:
        types = {schema["type"]} if isinstance(schema["type"], str) else set(schema["type"])
        assert len(types - {"null"}) <= 1, f"use oneOf with one type per alternative: {schema}"
        assert "array" not in types or schema.keys() & {"items", "prefixItems"}, f"add items: {schema}"

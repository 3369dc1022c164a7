"""The REST API keeps every released route, parameter, field, type and enum value."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest
from tests.compatibility.record import ROOT, commits

RELEASES = commits(since="0.3.0+35eea32")


def describe(document: dict[str, Any]) -> set[str]:
    """Flatten an OpenAPI document to one line per fact that a client relies on, without its descriptions."""

    def walk(where: str, node: dict[str, Any], seen: tuple[str, ...] = ()) -> Iterator[str]:
        yield where
        if (reference := node.get("$ref")) and reference not in seen:
            *_, section, name = reference.split("/")
            yield from walk(where, document["components"][section][name], (*seen, reference))
        types = node.get("type", [])
        yield from (f"{where}: {name}" for name in ([types] if isinstance(types, str) else types))
        yield from (f"{where} = {value}" for value in node.get("enum", ()))
        children = [(f" {one['in']} {one['name']}", one) for one in node.get("parameters", ())]
        children += [(f" {key}", node[key]) for key in ("requestBody", "schema", "items") if key in node]
        for key in ("responses", "content", "properties"):
            children += [(f" {name}", child) for name, child in node.get(key, {}).items()]
        children += [("", child) for key in ("anyOf", "oneOf", "allOf") for child in node.get(key, ())]
        for suffix, child in children:
            yield from walk(where + suffix, child, seen)

    return {
        fact
        for path, operations in document["paths"].items()
        for method, operation in operations.items()
        for fact in walk(f"{method} {path} ({operation['operationId']})", operation)
    }


@pytest.mark.promise("earlier-names")
@pytest.mark.parametrize("release", RELEASES)
def test_the_api_has_lost_nothing(release: str) -> None:
    text = subprocess.check_output(["git", "show", f"{RELEASES[release]}:docs/openapi.json"], cwd=ROOT)
    released = describe(json.loads(text))
    assert "post /redrives (plan_redrive) requestBody application/json schema category = dns" in released
    assert sorted(released - describe(json.loads((ROOT / "docs/openapi.json").read_bytes()))) == []

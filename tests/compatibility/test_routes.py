"""The REST API keeps every released route, parameter, field, type and enum value, and accepts the same requests."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from functools import cache
from typing import Any

import pytest
from tests.compatibility.record import commits, newest_version
from tests.support.history import git

from redrive.api.openapi import openapi

pytestmark = [pytest.mark.real_migrations, pytest.mark.critical]

RELEASES = commits(since="0.3.0+35eea32")
LOWER_BOUNDS = ("minimum", "minLength", "minItems")
UPPER_BOUNDS = ("maximum", "maxLength", "maxItems")
Node = dict[str, Any]


@cache
def released(release: str) -> str:
    return git("show", f"{RELEASES[release]}:docs/openapi.json")


def nodes(document: Node) -> Iterator[tuple[str, Node]]:
    """Yield every operation, parameter and schema with its location. References and alternatives share a location."""

    def walk(location: str, node: Node, seen: tuple[str, ...] = ()) -> Iterator[tuple[str, Node]]:
        yield location, node
        if (reference := node.get("$ref")) and reference not in seen:
            *_, section, name = reference.split("/")
            yield from walk(location, document["components"][section][name], (*seen, reference))
        children = [(f" {parameter['in']} {parameter['name']}", parameter) for parameter in node.get("parameters", ())]
        children += [(f" {key}", node[key]) for key in ("requestBody", "schema", "items") if key in node]
        for key in ("responses", "content", "properties"):
            children += [(f" {name}", child) for name, child in node.get(key, {}).items()]
        children += [("", child) for key in ("anyOf", "oneOf", "allOf") for child in node.get(key, ())]
        for suffix, child in children:
            yield from walk(location + suffix, child, seen)

    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            yield from walk(f"{method} {path} ({operation['operationId']})", operation)


def is_response(location: str) -> bool:
    return re.search(r"\) \d", location) is not None


def types(node: Node) -> list[str]:
    names = node.get("type", [])
    return [names] if isinstance(names, str) else names


def guarantees(document: Node) -> set[str]:
    """Flatten an OpenAPI document to one line per fact that a client relies on, without its descriptions."""
    facts = set()
    for location, node in nodes(document):
        facts |= {location, *(f"{location}: {name}" for name in types(node))}
        facts |= {f"{location} = {value}" for value in node.get("enum", ())}
        facts |= {f"{location} has {key} {node[key]}" for key in ("default", "tags") if node.get(key) is not None}
        if is_response(location):
            facts |= {f"{location} always has {name}" for name in node.get("required", ())}
        if "operationId" in node:
            facts |= {
                f"{location} needs the {role}" for role in re.findall(r"Requires the (\w+ role)", node["description"])
            }
    return facts


def restrictions(before: Node, now: Node) -> Iterator[str]:
    """Yield each new restriction on a released request, and each new type in a released response."""
    earlier: dict[str, list[Node]] = {}
    for location, node in nodes(before):
        earlier.setdefault(location, []).append(node)
    for location, node in nodes(now):
        required = node.get("required")
        old = earlier.get(location, [])
        if is_response(location):
            old_types = {name for old_node in old for name in types(old_node)}
            yield from (f"{location} can be {name}" for name in types(node) if old_types and name not in old_types)
        elif required is True:
            if location.partition(")")[0] + ")" in earlier and not any(old_node.get("required") for old_node in old):
                yield f"{location} is required"
        elif same_type := [old_node for old_node in old if set(types(old_node)) & set(types(node)) - {"null"}]:
            for name in required or ():
                if not any(name in old_node.get("required", ()) for old_node in same_type):
                    yield f"{location} {name} is required"
            for key in node.keys() & {*LOWER_BOUNDS, *UPPER_BOUNDS, "pattern", "enum"}:
                if not any(key in old_node and _is_as_wide(key, old_node[key], node[key]) for old_node in same_type):
                    yield f"{location} has {key} {node[key]}"


def _is_as_wide(key: str, before: Any, now: Any) -> bool:
    if key == "enum":
        return set(before) <= set(now)
    return bool(now <= before if key in LOWER_BOUNDS else now >= before if key in UPPER_BOUNDS else now == before)


@pytest.mark.slow
@pytest.mark.promise("earlier-names")
@pytest.mark.parametrize("release", RELEASES)
def test_api_keeps_every_route_and_field_of_earlier_versions(release: str) -> None:
    facts = guarantees(json.loads(released(release)))
    assert "post /redrives (plan_redrive) requestBody application/json schema category = dns" in facts
    assert sorted(facts - guarantees(openapi())) == []


@pytest.mark.slow
@pytest.mark.promise("earlier-names")
@pytest.mark.parametrize("release", commits(since="0.6.0.dev0+1167db8"))
@pytest.mark.full_except("0.6.0.dev0+1167db8", newest_version())
def test_api_accepts_every_request_that_released_versions_accepted(release: str) -> None:
    before, now = json.loads(released(release)), openapi()
    assert sorted(restrictions(before, now)) == []
    assert before["components"]["schemas"].keys() <= now["components"]["schemas"].keys(), "generated clients use them"


BODY = ("requestBody", "content", "application/json", "schema")


@pytest.mark.parametrize(
    ("path", "change", "ending"),
    [
        ((*BODY, "properties", "reason"), {"maxLength": 10}, "reason has maxLength 10"),
        ((*BODY, "properties", "reason"), {"pattern": "^a"}, "reason has pattern ^a"),
        (BODY, {"required": ["reason", "tenant"]}, "tenant is required"),
        ((), {"parameters": [{"name": "tenant", "in": "query", "required": True}]}, "query tenant is required"),
        (("responses", "200", *BODY[1:]), {"type": "null"}, "can be null"),
    ],
)
def test_compatibility_check_detects_a_newly_restricted_api_schema(
    path: tuple[str, ...], change: Node, ending: str
) -> None:
    before, now = (json.loads(released("0.5.0")) for _ in range(2))
    node = now["paths"]["/sweeps/{sweep}/cancel"]["post"]
    for key in path:
        node = node[key]
    node.update(change)
    (restriction,) = restrictions(before, now)
    assert restriction.endswith(ending)

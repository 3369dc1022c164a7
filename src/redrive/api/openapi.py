"""Generation of the OpenAPI 3.1 document from the route table."""

from __future__ import annotations

import inspect
import json
from typing import Any, Final

from redrive.api import errors
from redrive.api.descriptions import describe, describe_field
from redrive.api.requests import RequestSchemas, schema_of
from redrive.api.responses import ResponseSchemas
from redrive.api.router import BELOW, ApiRoute, routes

_WIDTH: Final = 140
_ABOUT: Final = """Publish webhook events, enqueue jobs, replay dead letters and operate redrive over HTTP.

Authenticate every request with a bearer token from `redrive token create`. A token has a role and may be restricted to
some tenants or event types. Each operation lists the access that it requires.

Timestamps are ISO 8601 in UTC. Fields ending in `_us` are durations in microseconds. Paths and fields use `redrive` for
a replay of dead letters."""


def openapi(root: str = "") -> dict[str, Any]:
    """Build the OpenAPI document for an API mounted at ``root``."""
    shapes, answers = RequestSchemas(), ResponseSchemas()
    paths: dict[str, dict[str, Any]] = {}
    for row in routes():
        paths.setdefault(row.path, {})[row.method.lower()] = _operation(row, shapes, answers)
    named = {"Error": errors.SCHEMA, **answers.named}
    clash = named.keys() & shapes.named.keys()
    assert not clash, f"request and response schemas share these names: {clash}"
    return {
        "openapi": "3.1.0",
        "info": {"title": "redrive", "version": "1", "description": _ABOUT},
        "servers": [{"url": root + BELOW}],
        "security": [{"token": []}],
        "paths": dict(sorted(paths.items())),
        "components": {
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
            "schemas": {name: describe(schema, name) for name, schema in sorted({**named, **shapes.named}.items())},
        },
    }


def _operation(row: ApiRoute, shapes: RequestSchemas, answers: ResponseSchemas) -> dict[str, Any]:
    found = shapes.fields(row.hints["given"])
    parameters = []
    body_fields = {}
    for name, shape in found.shapes.items():
        if name in row.in_path:
            parameters.append(_parameter(name, "path", shape.schema, row.name, required=True))
        elif row.method == "GET":
            parameters.append(_parameter(name, "query", shape.schema, row.name, required=name in found.required))
        else:
            body_fields[name] = shape
    if row.edits:
        schema = {"type": "string", "description": "ETag from an earlier response. Returns 412 if it is outdated."}
        parameters.append(_parameter("If-Match", "header", schema, row.name, required=False))
    _, _, rest = (inspect.getdoc(row.act) or "").partition("\n\n")
    rights = [*(() if row.of_tenants else ("tenants",)), *(() if row.of_events else ("event types",))]
    who = f"Requires the {row.role.label} role{' and access to all ' if rights else ''}{' and '.join(rights)}."
    body = {}
    if body_fields:
        required = [name for name in found.required if name in body_fields]
        content = {"application/json": {"schema": describe(schema_of(body_fields, required), row.name)}}
        body = {"requestBody": {"required": bool(required), "content": content}}
    answer = {
        "description": "Success.",
        "content": {"application/json": {"schema": describe(answers.of(row.hints["return"]))}},
    }
    error = {"application/json": {"schema": {"$ref": "#/components/schemas/Error"}}}
    return {
        "operationId": row.name,
        "tags": [row.path.split("/")[1]],
        "summary": row.summary,
        "description": f"{rest.replace(chr(10), ' ')} {who}".strip(),
        **({"parameters": parameters} if parameters else {}),
        **body,
        "responses": {
            "200": answer,
            "4XX": {"description": "The request was rejected and nothing was changed.", "content": error},
            "503": {
                "description": "Temporarily unavailable. If Retry-After is set, it is safe to retry. "
                "Otherwise, first check whether the request took effect.",
                "content": error,
            },
        },
    }


def _parameter(name: str, location: str, schema: dict[str, Any], operation: str, *, required: bool) -> dict[str, Any]:
    schema = describe_field(schema, name, operation)
    parameter = {"name": name, "in": location, "description": schema.pop("description", ""), "schema": schema}
    return parameter | ({"required": True} if required else {})


def text() -> str:
    """Format the document for ``docs/openapi.json``, keeping short values on one line."""
    return _format_json(openapi(), 0) + "\n"


def _format_json(value: Any, depth: int) -> str:
    line = json.dumps(value, ensure_ascii=False)
    if len(line) + depth <= _WIDTH or not isinstance(value, dict | list):
        return line
    inside = "\n" + " " * (depth + 1)
    if isinstance(value, list):
        return f"[{inside}" + f",{inside}".join(_format_json(item, depth + 1) for item in value) + f"\n{' ' * depth}]"
    parts = (f"{json.dumps(name)}: {_format_json(item, depth + 1)}" for name, item in value.items())
    return f"{{{inside}" + f",{inside}".join(parts) + f"\n{' ' * depth}}}"

"""Generation of the OpenAPI 3.1 document from the route table."""

from __future__ import annotations

import inspect
import json
from typing import Any, Final

from redrive.api import errors
from redrive.api.requests import Shapes, schema_of
from redrive.api.responses import Answers
from redrive.api.router import BELOW, Row, routes

_WIDTH: Final = 140
_ABOUT: Final = """What the command line does, over HTTP. Every request has a token: redrive token create.

Whoever may see the work of some tenants only may use the routes that say whose work they are about, and whoever may see
some event types only those that are about events. Times are ISO 8601 in UTC. Numbers whose name ends in _us are lengths
of time, in microseconds."""


def openapi(root: str = "") -> dict[str, Any]:
    """Build the OpenAPI document for an API mounted at ``root``."""
    shapes, answers = Shapes(), Answers()
    paths: dict[str, dict[str, Any]] = {}
    for row in routes():
        paths.setdefault(row.path, {})[row.method.lower()] = _operation(row, shapes, answers)
    named = {"Error": errors.SCHEMA, **answers.named}
    clash = named.keys() & shapes.named.keys()
    assert not clash, f"requests and answers both have {clash}"
    return {
        "openapi": "3.1.0",
        "info": {"title": "redrive", "version": "1", "description": _ABOUT},
        "servers": [{"url": root + BELOW}],
        "security": [{"token": []}],
        "paths": dict(sorted(paths.items())),
        "components": {
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
            "schemas": dict(sorted({**named, **shapes.named}.items())),
        },
    }


def _operation(row: Row, shapes: Shapes, answers: Answers) -> dict[str, Any]:
    found = shapes.fields(row.hints["given"])
    parameters = []
    beyond = {}
    for name, shape in found.shapes.items():
        if name in row.in_path:
            parameters.append({"name": name, "in": "path", "required": True, "schema": shape.schema})
        elif row.method == "GET":
            needed = {"required": True} if name in found.required else {}
            parameters.append({"name": name, "in": "query", **needed, "schema": shape.schema})
        else:
            beyond[name] = shape
    if row.edits:
        schema = {"type": "string", "description": "The ETag of what is to be changed: if it is another by now, 412"}
        parameters.append({"name": "If-Match", "in": "header", "schema": schema})
    _, _, rest = (inspect.getdoc(row.act) or "").partition("\n\n")
    rights = [*(() if row.of_tenants else ("tenants",)), *(() if row.of_events else ("event types",))]
    who = f"It takes the role {row.role.label}{', and the right to see all ' if rights else ''}{' and '.join(rights)}."
    body = {}
    if beyond:
        required = [name for name in found.required if name in beyond]
        content = {"application/json": {"schema": schema_of(beyond, required)}}
        body = {"requestBody": {"required": bool(required), "content": content}}
    answer = {"description": "Done", "content": {"application/json": {"schema": answers.of(row.hints["return"])}}}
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
            "4XX": {"description": "Nothing was changed", "content": error},
            "503": {
                "description": "Not now. With Retry-After the same request is safe to repeat; without it, look first",
                "content": error,
            },
        },
    }


def text() -> str:
    """Format the document for ``docs/openapi.json``, keeping short values on one line."""
    return _broken(openapi(), 0) + "\n"


def _broken(value: Any, depth: int) -> str:
    line = json.dumps(value, ensure_ascii=False)
    if len(line) + depth <= _WIDTH or not isinstance(value, dict | list):
        return line
    inside = "\n" + " " * (depth + 1)
    if isinstance(value, list):
        return f"[{inside}" + f",{inside}".join(_broken(item, depth + 1) for item in value) + f"\n{' ' * depth}]"
    parts = (f"{json.dumps(name)}: {_broken(item, depth + 1)}" for name, item in value.items())
    return f"{{{inside}" + f",{inside}".join(parts) + f"\n{' ' * depth}}}"

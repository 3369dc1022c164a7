"""Generation of the OpenAPI 3.1 document from the route table."""

import inspect
import json
from typing import Any, Final

from redrive.api import errors
from redrive.api.descriptions import describe, describe_field
from redrive.api.responses import ResponseSchemas
from redrive.api.route import ApiRoute
from redrive.api.router import API_PREFIX, routes

_WIDTH: Final = 140
_API_DESCRIPTION: Final = """Publish webhook events, enqueue jobs, replay dead letters and operate redrive over HTTP.

Authenticate every request with a bearer token from `redrive token create`. A token has a role and may be restricted to
some tenants or event types. A `customer` token can only manage one tenant's endpoints. Each operation lists the access
that it requires.

Add `"dry_run": true` to the body of a request to check it without changing anything. The response then has
`"dry_run": true`. The operations for customers' endpoints do not accept it.

Timestamps are ISO 8601 in UTC. Fields ending in `_us` are durations in microseconds. Paths and fields use `redrive` for
a replay of dead letters."""


def openapi(root: str = "") -> dict[str, Any]:
    """Build the OpenAPI document for an API mounted at ``root``."""
    responses = ResponseSchemas()
    request_schemas: dict[str, Any] = {}
    paths: dict[str, dict[str, Any]] = {}
    for route in routes():
        paths.setdefault(route.path, {})[route.method.lower()] = _build_operation(route, responses)
        request_schemas |= route.parser.schema.get("$defs", {})
    response_schemas = {"Error": errors.SCHEMA, **responses.named}
    shared_names = response_schemas.keys() & request_schemas.keys()
    assert not shared_names, f"request and response schemas share these names: {shared_names}"
    return {
        "openapi": "3.1.0",
        "info": {"title": "redrive", "version": "1", "description": _API_DESCRIPTION},
        "servers": [{"url": root + API_PREFIX}],
        "security": [{"token": []}],
        "paths": dict(sorted(paths.items())),
        "components": {
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
            "schemas": {
                name: describe(schema, name) for name, schema in sorted({**response_schemas, **request_schemas}.items())
            },
        },
    }


def _build_operation(route: ApiRoute, responses: ResponseSchemas) -> dict[str, Any]:
    parameters = []
    body_fields = {}
    for name, schema in route.parser.fields.items():
        if name in route.path_parameters:
            parameters.append(_build_parameter(name, "path", schema, route.name, required=True))
        elif route.method == "GET":
            is_required = name in route.parser.required
            parameters.append(_build_parameter(name, "query", schema, route.name, required=is_required))
        else:
            body_fields[name] = schema
    if route.request is not None and route.request.condition is not None:
        schema = {"type": "string", "description": "ETag from an earlier response. Returns 412 if it is outdated."}
        parameters.append(_build_parameter("If-Match", "header", schema, route.name, required=False))
    _, _, details = (inspect.getdoc(route.view) or "").partition("\n\n")
    full_scopes = [
        *(() if route.allows_tenant_scope else ("tenants",)),
        *(() if route.allows_event_scope else ("event types",)),
    ]
    access_note = (
        f"Requires the {route.role.label} role{' and access to all ' if full_scopes else ''}"
        f"{' and '.join(full_scopes)}."
    )
    if route.operation.customers:
        access_note += " A customer token may call it too."
    if route.operation.link_issuers:
        access_note += " A portal token may call it too."
    body = {}
    if body_fields:
        required = [name for name in route.parser.required if name in body_fields]
        required_entry = {"required": required} if required else {}
        body_schema = {"type": "object", "properties": body_fields, **required_entry, "additionalProperties": False}
        content = {"application/json": {"schema": describe(body_schema, route.name)}}
        body = {"requestBody": {"required": bool(required), "content": content}}
    success_response = {
        "description": "Success.",
        "content": {"application/json": {"schema": describe(responses.of(route.hints["return"]))}},
    }
    error_content = {"application/json": {"schema": {"$ref": "#/components/schemas/Error"}}}
    return {
        "operationId": route.name,
        "tags": [route.path.split("/")[1]],
        "summary": route.summary,
        "description": f"{details.replace(chr(10), ' ')} {access_note}".strip(),
        **({"parameters": parameters} if parameters else {}),
        **body,
        "responses": {
            "200": success_response,
            "4XX": {"description": "The request was rejected and nothing was changed.", "content": error_content},
            "503": {
                "description": "Temporarily unavailable. If Retry-After is set, it is safe to retry. "
                "Otherwise, first check whether the request took effect.",
                "content": error_content,
            },
        },
    }


def _build_parameter(
    name: str, location: str, schema: dict[str, Any], operation: str, *, required: bool
) -> dict[str, Any]:
    schema = describe_field(schema, name, operation)
    parameter = {"name": name, "in": location, "description": schema.pop("description", ""), "schema": schema}
    if schema.get("type") == "object":
        parameter["content"] = {"application/json": {"schema": parameter.pop("schema")}}
    return parameter | ({"required": True} if required else {})


def format_document() -> str:
    """Format the document for ``docs/openapi.json``, keeping short values on one line."""
    return _format_json(openapi(), 0) + "\n"


def _format_json(value: Any, depth: int) -> str:
    line = json.dumps(value, ensure_ascii=False)
    if len(line) + depth <= _WIDTH or not isinstance(value, dict | list):
        return line
    indent = "\n" + " " * (depth + 1)
    if isinstance(value, list):
        return f"[{indent}" + f",{indent}".join(_format_json(item, depth + 1) for item in value) + f"\n{' ' * depth}]"
    parts = (f"{json.dumps(name)}: {_format_json(item, depth + 1)}" for name, item in value.items())
    return f"{{{indent}" + f",{indent}".join(parts) + f"\n{' ' * depth}}}"

"""The REST parameter that identifies a limit scope (:class:`Gate`), such as ``{"kind": "tenant", "name": "acme"}``."""

from typing import Annotated, Any, Final

from pydantic import WithJsonSchema

from redrive.access.request import RequestField
from redrive.domain.limits import Gate, GateKind, LiteralGate
from redrive.domain.values import check_label
from redrive.errors import InvalidInput
from redrive.wire.forms import ValueForm
from redrive.wire.parser import parsed_by
from redrive.wire.values import JsonType

_KINDS: Final = {kind.label: kind for kind in GateKind}
_PROPERTIES: Final = {
    "kind": {"type": "string", "enum": list(_KINDS)},
    "name": {"type": "string", "maxLength": 200},
    "handler": {"type": "string", "maxLength": 200, "description": "Narrows a tenant's scope to this handler."},
    "as_is": {"type": "boolean", "description": "Selects a job destination, never a webhook destination."},
}
_SCHEMA: Final = {"type": "object", "properties": _PROPERTIES, "required": ["kind"], "additionalProperties": False}


def limit_scope_form(field: RequestField) -> ValueForm:
    """Return the form of an argument that is a limit scope."""
    return ValueForm(field, value_type=JsonType(Annotated[Any, parsed_by(_read), WithJsonSchema(_SCHEMA)], _write))


def _read(value: Any, param: str, caller: Any) -> Gate:
    if not isinstance(value, dict) or value.get("kind") not in list(_KINDS):
        hint = 'for example: {"kind": "tenant", "name": "acme"}'
        raise InvalidInput(f"{param} must be an object with a kind and a name", param=param, hint=hint)
    if unknown := sorted(value.keys() - _PROPERTIES):
        hint = f"valid fields: {', '.join(_PROPERTIES)}"
        if "tenant" in unknown:
            hint = 'to limit a handler for each tenant, use {"kind": "tenant", "name": "*", "handler": "export"}'
        raise InvalidInput(f"{param} has an unknown field {unknown[0][:50]!r}", param=param, hint=hint)
    kind, name = _KINDS[value["kind"]], value.get("name", "")
    if "handler" in value:
        if kind is not GateKind.TENANT:
            hint = 'to limit a handler for all tenants together, use {"kind": "handler", "name": ...}'
            raise InvalidInput(f'{param}.handler requires the kind "tenant"', param=f"{param}.handler", hint=hint)
        handler = check_label(value["handler"], f"{param}.handler")
        return Gate.for_tenant(check_label(name, f"{param}.name"), handler=handler)
    if kind is GateKind.ALL:
        if name != "":
            raise InvalidInput('omit name when kind is "all"', param=f"{param}.name")
        return Gate(kind)
    if not isinstance(as_is := value.get("as_is", False), bool):
        raise InvalidInput(f"{param}.as_is must be true or false", param=f"{param}.as_is")
    return (LiteralGate if as_is else Gate)(kind, check_label(name, f"{param}.name"))


def _write(scope: Gate) -> dict[str, Any]:
    value: dict[str, Any] = {"kind": scope.kind.label, "name": scope.subject}
    if scope.handler is not None:
        value["handler"] = scope.handler
    if isinstance(scope, LiteralGate):
        value["as_is"] = True
    return value

"""Routes for the endpoints that customers manage, derived from the methods of ``app.endpoints(tenant)``."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import MISSING, field, make_dataclass
from typing import Annotated, Any, Final, get_origin

from redrive.access import lookup, request
from redrive.access.declaration import RouteDeclaration
from redrive.access.endpoint_routes import ENDPOINT_ROUTES, is_repeatable, request_fields
from redrive.access.request import to_markdown, type_hints
from redrive.api.authorization import NAME_SCHEMA, Caller
from redrive.api.derived import method_description, response_class
from redrive.api.descriptions import find_description
from redrive.api.errors import non_idempotent_write
from redrive.api.requests import FieldFormat, field_doc, read_text
from redrive.api.route import ApiRoute, service_route
from redrive.api.routes.work import JsonKey
from redrive.domain.values import check_label
from redrive.endpoints.service import Endpoints
from redrive.errors import InvalidInput


def _parse_tenant(value: Any, param: str, caller: Caller) -> str:
    """Return the tenant that a request names, or else the caller's only tenant."""
    named_tenant = None if value is None else caller.explicit_tenant(check_label(value, param))
    tenant = lookup.only_tenant(caller.actor, named_tenant)
    if tenant is None:
        raise InvalidInput("tenant is required because you have access to all tenants", param=param)
    return tenant


def _parse_headers(value: Any, param: str, caller: Caller) -> dict[str, str | None] | None:
    if value is None:
        return None
    if not isinstance(value, dict):
        raise InvalidInput(f"{param} must map names to values", param=param, hint='for example {"X-Api-Key": "..."}')
    return {name: None if text is None else read_text(text, param, caller) for name, text in value.items()}


_Tenant = Annotated[
    str,
    FieldFormat(NAME_SCHEMA, _parse_tenant, lambda caller: _parse_tenant(None, "tenant", caller)),
    field_doc("Tenant that owns the endpoints. Required unless the token has exactly one tenant."),
]
_HEADERS_SCHEMA: Final = {"type": "object", "additionalProperties": {"type": ["string", "null"]}}
_JSON_TYPES: Final[Mapping[str, Any]] = {
    **dict.fromkeys(("endpoint", "since", "overlap", "expires_in"), str),
    **dict.fromkeys(("event_types", "channels", "signatures"), tuple[str, ...] | None),
    "until": str | None,
    "headers": Annotated[dict[str, str | None] | None, FieldFormat(_HEADERS_SCHEMA, _parse_headers)],
    "event_id": JsonKey,
}
"""The types of the arguments that accept Python objects in the library, by name."""


def endpoint_routes() -> Iterator[ApiRoute]:
    """Yield a route for each method of :class:`~redrive.endpoints.service.Endpoints`."""
    for name, route in ENDPOINT_ROUTES.items():
        method = getattr(Endpoints, name)
        yield service_route(route.method, route.path, _build_view(method, route), method)


def _build_view(method: Callable[..., Any], route: RouteDeclaration) -> Callable[[Caller, Any], Any]:
    """Build a view function that forwards a request to a method of the tenant's ``Endpoints``."""
    parameters, result_type = request_fields(method, route), type_hints(method)["return"]
    has_result = result_type is not type(None)
    response_type = response_class(result_type if has_result else bool, route)

    def view(caller: Caller, given: Any) -> Any:
        arguments = {
            parameter.name: value
            for name, parameter in parameters.items()
            if (value := getattr(given, name)) is not parameter.default
        }
        with non_idempotent_write(repeatable=is_repeatable(method.__name__, arguments)):
            result = method(caller.app.endpoints(given.tenant), **arguments, actor=caller.actor)
        if response_type is None:
            return result
        return (get_origin(response_type) or response_type)(result if has_result else True)

    view.__name__ = route.name
    view.__doc__ = find_description(route.name) or method_description(method)
    view.__annotations__ = {"given": _request_type(method, route), "return": response_type or result_type}
    return view


def _request_type(method: Callable[..., Any], route: RouteDeclaration) -> type:
    """Build the dataclass of a route's parameters: the method's arguments, and ``tenant``."""
    hints, descriptions = (
        type_hints(method),
        {name: to_markdown(field.description) for name, field in request.request_fields(method).items()},
    )
    specs: list[tuple[str, Any, Any]] = []
    for name, parameter in request_fields(method, route).items():
        hint = _JSON_TYPES.get(name, hints[parameter.name])
        if name in descriptions and f"{{{name}}}" not in route.path:
            hint = Annotated[hint, field_doc(descriptions[name])]
        specs.append(
            (name, hint, field(default=MISSING if parameter.default is parameter.empty else parameter.default))
        )
    return make_dataclass(route.name, [*specs, ("tenant", _Tenant)], frozen=True, kw_only=True)

"""Client methods derived from the service methods that declare an endpoint."""

import functools
from collections.abc import Callable, Sequence
from datetime import datetime, timedelta
from typing import Any, Concatenate, get_args, get_origin, get_type_hints

from redrive.access.declaration import declaration_of, request_fields
from redrive.client.http import Http, format_path
from redrive.client.records import decode
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.gates import Rate
from redrive.process.argument_types import ReportsWrongTypes, read_signature
from redrive.worker.parent_tenant import require_tenant


class RemoteService(ReportsWrongTypes):
    """Base of the clients of one service."""

    def __init__(self, http: Http) -> None:
        self._http = http


def remote[**P, R](
    method: Callable[Concatenate[Any, P], R],
    decoder: Callable[[Any], R] | None = None,
    *,
    actor: str | None = "",
    checks_tenant: bool = False,
) -> Callable[Concatenate[RemoteService, P], R]:
    """Derive a client method with the same arguments and result as a service method.

    ``decoder`` builds the result from the response, if the result's type annotation is not enough. ``actor`` is the
    default of that argument, which is always optional because the token identifies the caller. With ``checks_tenant``,
    a call in a tenant's job must name its tenant.
    """
    endpoint, parameters = declaration_of(method).endpoint, request_fields(method)
    assert endpoint is not None
    signature, result_type = read_signature(method), get_type_hints(method)["return"]
    optional_actor = {**signature.parameters, "actor": signature.parameters["actor"].replace(default=actor)}
    signature = signature.replace(parameters=list(optional_actor.values()))
    is_list = get_origin(result_type) in (Sequence, list)

    @functools.wraps(method, updated=())
    def call(self: RemoteService, /, *args: P.args, **kwargs: P.kwargs) -> Any:
        arguments = signature.bind(self, *args, **kwargs).arguments
        declaration_of(method).check_selectors(arguments)
        if checks_tenant and "tenant" not in arguments:
            require_tenant(DEFAULT_TENANT, "change a schedule")
        values = {
            name: _encode(parameter.name, arguments[parameter.name])
            for name, parameter in parameters.items()
            if arguments.get(parameter.name, parameter.default) is not parameter.default
        }
        is_idempotent = any(parameters[name].name == endpoint.idempotent_with for name in values)
        path = format_path(
            endpoint.path, **{name: values.pop(name) for name in parameters if f"{{{name}}}" in endpoint.path}
        )
        http = self._http.acting_as(arguments.get("actor"))
        if endpoint.page_key is not None:
            response: Any = {"items": http.pages(path, **values)}
        elif endpoint.method == "GET":
            response = http.get(path, **values)
        else:
            response = http.post(path, values, repeat=is_idempotent)
        if decoder is not None:
            return decoder(response)
        if endpoint.wrapper is not None or is_list:
            response = response[(endpoint.wrapper or ".items").partition(".")[2]]
        return (
            [decode(get_args(result_type)[0], item) for item in response] if is_list else decode(result_type, response)
        )

    vars(call)["__signature__"] = signature
    return call


def _encode(name: str, value: Any) -> Any:
    if isinstance(value, datetime):
        return value.isoformat()
    if isinstance(value, timedelta):
        return f"{value // timedelta(microseconds=1)}us"
    if isinstance(value, Rate):
        return str(value)
    return f"{value}us" if name.endswith("_us") and value is not None else value

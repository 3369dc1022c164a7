"""The endpoints that customers manage, over the REST API."""

import functools
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any, Concatenate, get_args, get_origin

from redrive.access.declaration import declaration_of
from redrive.access.endpoint_routes import ENDPOINT_ROUTES, is_repeatable, request_fields
from redrive.access.request import type_hints
from redrive.client.http import Http
from redrive.client.records import decode
from redrive.domain.identity import is_id
from redrive.domain.key_json import write_key
from redrive.domain.values import check_label, duration_us, long_duration_us, tenant_name
from redrive.endpoints.records import Endpoint
from redrive.endpoints.service import Endpoints
from redrive.process.argument_types import ReportsWrongTypes, read_signature
from redrive.webhooks.secrets import SecretUnavailable


def _remote[**P, R](method: Callable[Concatenate[Any, P], R]) -> Callable[Concatenate[RemoteEndpoints, P], R]:
    """Derive a client method with the same arguments and result as a method of ``Endpoints``."""
    route = ENDPOINT_ROUTES[method.__name__]
    parameters, signature = request_fields(method, route), read_signature(method)
    result_type = type_hints(method)["return"]

    @functools.wraps(method, updated=())
    def call(self: RemoteEndpoints, /, *args: P.args, **kwargs: P.kwargs) -> Any:
        arguments = signature.bind(self, *args, **kwargs).arguments
        declaration_of(method).check_selectors(arguments)
        values = {name: arguments[field.name] for name, field in parameters.items() if field.name in arguments}
        path_ids = {name: _path_id(name, values.pop(name)) for name in parameters if f"{{{name}}}" in route.path}
        fields = {"tenant": self.tenant, **{name: _encode(name, value) for name, value in values.items()}}
        http, path = self._http.acting_as(arguments.get("actor")), route.path.format_map(path_ids)
        if route.method == "GET":
            response = http.get(path, **fields)
        else:
            response = http.post(path, fields, repeat=is_repeatable(method.__name__, arguments), method=route.method)
        if result_type is type(None):
            return None
        if get_origin(result_type) is Sequence:
            return [decode(get_args(result_type)[0], item) for item in response["items"]]
        return decode(result_type, response if route.wrapper is None else response[route.wrapper.partition(".")[2]])

    return call


def _path_id(name: str, value: object) -> str:
    """Return an ID for a path. Other text could select another route, so it becomes a name that nothing has."""
    text = value.id if isinstance(value, Endpoint) else str(value)
    if name == "delivery":  # the library accepts these in either case
        text = text.strip().lower()
    return text if is_id(text) else "unknown"


def _encode(name: str, value: Any) -> Any:
    """Convert an argument to JSON data. The server validates it."""
    if name == "event_id":
        return write_key(value)
    if isinstance(value, datetime):
        return value.isoformat()
    if name == "overlap":
        return f"{long_duration_us(value, name)}us"
    if isinstance(value, timedelta) or name == "expires_in":
        return f"{duration_us(value, name)}us"
    if name in ("event_types", "channels", "signatures") and isinstance(value, str):
        return [value]
    if isinstance(value, set | frozenset):
        return list(value)
    return dict(value) if isinstance(value, Mapping) else value


class RemoteEndpoints(ReportsWrongTypes):
    """Blocking client for :class:`~redrive.endpoints.service.Endpoints`, which documents the arguments.

    ``remove``, ``rotate_secret``, ``send_example``, ``resend`` and ``create`` without an ``idempotency_key`` are not
    repeated if the response is lost. :class:`~redrive.errors.RateLimited` is raised at once, with its
    ``retry_after_s``.
    """

    def __init__(self, http: Http, tenant: str | int | None) -> None:
        self._http = http.raising(SecretUnavailable)
        self.tenant = None if tenant is None else check_label(tenant_name(tenant), "tenant")
        """The tenant, or None for the token's only tenant."""

    create = _remote(Endpoints.create)
    list = _remote(Endpoints.list)
    get = _remote(Endpoints.get)
    update = _remote(Endpoints.update)
    disable = _remote(Endpoints.disable)
    enable = _remote(Endpoints.enable)
    resume = _remote(Endpoints.resume)
    remove = _remote(Endpoints.remove)
    reveal_secret = _remote(Endpoints.reveal_secret)
    rotate_secret = _remote(Endpoints.rotate_secret)
    portal_link = _remote(Endpoints.portal_link)
    event_types = _remote(Endpoints.event_types)
    deliveries = _remote(Endpoints.deliveries)
    delivery = _remote(Endpoints.delivery)
    blockers = _remote(Endpoints.blockers)
    attempts = _remote(Endpoints.attempts)
    payload = _remote(Endpoints.payload)
    send_example = _remote(Endpoints.send_example)
    resend = _remote(Endpoints.resend)
    recover = _remote(Endpoints.recover)
    erase_payload = _remote(Endpoints.erase_payload)

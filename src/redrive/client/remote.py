"""The client's methods, derived from the operations' declarations."""

import functools
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Concatenate, Final, cast, get_args, get_origin

from redrive.access.declaration import declaration_of, operations_of
from redrive.client.http import Http
from redrive.client.records import decode
from redrive.domain.units import SECOND
from redrive.domain.values import duration_us
from redrive.errors import ConfigError, Conflict
from redrive.process.argument_types import ReportsWrongTypes, read_signature, reports_wrong_types
lazy from redrive.access.request import refuse_unknown_options, type_hints
lazy from redrive.ledger.queries.search import Page
lazy from redrive.ledger.records import PageTuple
lazy from redrive.wire.paths import format_path
lazy from redrive.wire.request import RestRequest, rest_request

_POLL_S: Final = 0.2


class RemoteService(ReportsWrongTypes):
    """Base of the clients of one service."""

    def __init__(self, http: Http, tenant: str | None = None) -> None:
        self._http = http
        self.tenant = tenant
        """For a service of one tenant, that tenant. None stands for the token's only tenant."""


def remote_service[S](service: type[S], http: Http, tenant: str | None = None) -> S:
    """Return an object that has a service's operations, and calls them over the API."""
    return cast("S", remote_class(cast("type", service))(http, tenant))


@functools.cache
def remote_class(service: type) -> Any:
    """Return the subclass of :class:`RemoteService` that has a service's operations."""
    methods: dict[str, Any] = {}
    for method in operations_of(service):
        methods[method.__name__] = method if declaration_of(method).composed else remote(method)
    for name, member in vars(service).items():
        if isinstance(member, property) and not name.startswith("_"):
            methods[name] = _nested_service(member)
    return type(f"Remote{service.__name__}", (RemoteService,), methods)


def _nested_service(getter: property) -> property:
    """Derive the client's property from one that returns another service, such as ``operations.hangs``."""

    def connect(self: RemoteService) -> Any:
        return remote_service(type_hints(getter.fget)["return"], self._http)

    return property(connect, doc=getter.__doc__)


def remote[**P, R](method: Callable[Concatenate[Any, P], R]) -> Callable[Concatenate[Any, P], R]:
    """Derive a client method with the same arguments and result as an operation."""
    declaration = declaration_of(method)

    @functools.wraps(method, updated=())
    def call(self: RemoteService, /, *args: P.args, **kwargs: P.kwargs) -> Any:
        if declaration.route is None:
            hint = "call it on a Redrive object with a database URL"
            raise ConfigError(f"direct database access is required to {declaration.action}", param="ledger", hint=hint)
        refuse_unknown_options(method, kwargs)
        signature = read_signature(method)
        positional = signature.bind_partial(self, *args).arguments
        signature.bind(self, *args, **{"actor": "", **kwargs})  # raises if an argument is missing
        arguments = {**positional, **kwargs}
        declaration.check_selectors(arguments)
        return _send_and_wait(self, rest_request(method), arguments)

    return reports_wrong_types(call)


def _send_and_wait(service: RemoteService, request: RestRequest, arguments: Mapping[str, Any]) -> Any:
    """Send a request, and repeat it while the operation reports the conflict for which the caller wants to wait."""
    name = request.route.waits_with
    if name is None or arguments.get(name) is None:
        return _send(service, request, arguments)
    deadline = time.monotonic() + duration_us(arguments[name], name) / SECOND
    while True:
        try:
            return _send(service, request, arguments)
        except Conflict as conflict:
            if conflict.param != name or time.monotonic() >= deadline:
                raise
        time.sleep(_POLL_S)


def _send(service: RemoteService, request: RestRequest, arguments: Mapping[str, Any]) -> Any:
    """Send an operation's request, and return its result."""
    http = service._http.acting_as(arguments.get("actor"))
    route, params = request.route, request.write(arguments)
    if request.is_per_tenant and service.tenant is not None:
        params["tenant"] = service.tenant
    path = format_path(route.path, **{name: params.pop(name) for name in request.placeholders})
    if request.returns_all_pages:
        (item_type,) = get_args(request.result_type)
        items = (decode(item_type, item) for item in http.pages(path, **params))
        return items if get_origin(request.result_type) is Iterator else list(items)
    if route.method == "GET":
        response = http.get(path, **params)
    else:
        repeat, headers = request.is_safe_to_repeat(arguments), request.headers(arguments)
        response = http.send(route.method, path, params, repeat=repeat, headers=headers)
    if route.sends_id:
        return cast("Any", service).show(response[route.wrapped_field], actor=arguments.get("actor", "library"))
    return _decode_result(request, response)


def _decode_result(request: RestRequest, response: Any) -> Any:
    """Return the method's result, without the page or wrapper in which the API sent it."""
    if request.result_type is type(None):
        return None
    container, wrapped_field = get_origin(request.result_type), request.route.wrapped_field
    if container in (Page, PageTuple):
        return container(_decode_items(request, response["items"]), response["next"])
    if container in (Sequence, list):
        return _decode_items(request, response[wrapped_field or "items"])
    return decode(request.result_type, response[wrapped_field] if wrapped_field else response)


def _decode_items(request: RestRequest, items: Iterable[Any]) -> list[Any]:
    (item_type,) = get_args(request.result_type)
    return [decode(item_type, item) for item in items]

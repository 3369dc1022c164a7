"""The routes that are derived from the operations' declarations.

Where a docstring's wording does not suit HTTP, ``descriptions.toml`` replaces it.
"""

import inspect
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import make_dataclass, replace
from functools import cache
from itertools import islice
from operator import attrgetter
from typing import Any, Final, get_args, get_origin

from redrive.access.audit import Audit
from redrive.access.declaration import AccessPartition, RouteDeclaration, declaration_of, operations_of
from redrive.access.request import request_fields, to_markdown
from redrive.access.tokens import Tokens
from redrive.api.descriptions import find_description
from redrive.api.errors import non_idempotent_write
from redrive.api.responses import ChoiceResponse, PageResponse, paginate
from redrive.api.route import ApiRoute
from redrive.app import Redrive
from redrive.endpoints.service import Endpoints
from redrive.health.failures.service import Failures
from redrive.health.why import Insight
from redrive.jobs.batches import Batches
from redrive.jobs.schedules.service import Schedules
from redrive.jobs.schedules.tenant_schedules import TenantSchedules
from redrive.ledger.queries.search import Page
from redrive.ledger.records import PageTuple
from redrive.operations.dead_letters.service import DeadLetters
from redrive.operations.deliveries.hangs import Hangs
from redrive.operations.deliveries.service import Operations
from redrive.operations.erasure.service import Erasures
from redrive.operations.limits.naming import Naming
from redrive.operations.limits.service import Limits
from redrive.operations.replays.plans import Plans
from redrive.operations.replays.releases import Releases
from redrive.operations.show.history import History
from redrive.sweeps.service import Sweeps
from redrive.webhooks.destinations import Destinations
from redrive.wire.caller import Caller
from redrive.wire.endpoints import read_tenant
from redrive.wire.request import rest_request
from redrive.wire.unions import record_choices

SERVICES: Final[Mapping[str, type]] = {
    "": Redrive,
    "audit": Audit,
    "batches": Batches,
    "destinations": Destinations,
    "erasures": Erasures,
    "failures": Failures,
    "history": History,
    "insight": Insight,
    "dead_letters": DeadLetters,
    "limits": Limits,
    "operations": Operations,
    "operations.hangs": Hangs,
    "operations.naming": Naming,
    "plans": Plans,
    "releases": Releases,
    "schedules": Schedules,
    "sweeps": Sweeps,
    "tenant_schedules": TenantSchedules,
    "tokens": Tokens,
}
"""The services that the API exposes, by their attribute path on ``Redrive`` and on ``Client``. The
application's own operations have an empty path."""


def derived_routes() -> Iterator[ApiRoute]:
    """Yield a route for each operation that declares one."""
    # Endpoints is not among the SERVICES, because ``app.endpoints`` is a function of the tenant.
    for attribute, service in {**SERVICES, "endpoints": Endpoints}.items():
        for method in operations_of(service):
            operation = declaration_of(method)
            if (route := operation.route) is None:
                continue
            if route.needs_all_tenants:
                operation = replace(operation, partition=AccessPartition.NONE)
            yield ApiRoute(route.method, route.path, _build_view(attribute, method), operation, rest_request(method))


def _build_view(attribute: str, method: Callable[..., Any]) -> Callable[[Caller, Any], Any]:
    """Build a view function that forwards a request to a method of the service at ``app.<attribute>``.

    The view's name, docstring and return annotation describe the route in the OpenAPI document.
    """
    request = rest_request(method)
    route, response_type = request.route, _response_class(request.result_type, request.route)

    def view(caller: Caller, sent: Mapping[str, Any]) -> Any:
        service: Any = attrgetter(attribute)(caller.app) if attribute else caller.app
        if request.is_per_tenant:
            service = service(read_tenant(sent, caller))
        arguments = request.read(sent, caller)
        with non_idempotent_write(repeatable=request.is_safe_to_repeat(arguments)):
            result = _call(method, service, sent, {**arguments, "actor": caller.actor})
        if (page := _to_page(result, method, sent)) is not None:
            return page
        if route.sends_id:
            result = result.id
        if response_type is None:
            return result
        content = True if request.result_type is type(None) else result
        return (get_origin(response_type) or response_type)(content, **route.constants)

    view.__name__ = route.name
    view.__doc__ = find_description(route.name) or _method_description(method)
    view.__annotations__ = {"return": response_type or request.result_type}
    return view


def _call(method: Callable[..., Any], service: Any, sent: Mapping[str, Any], arguments: Mapping[str, Any]) -> Any:
    """Call an operation, or its route's page reader. That reads one more item, which shows whether a page follows."""
    route = rest_request(method).route
    if route.page_reader is None:
        return method(service, **arguments)
    declaration_of(method).authorize(arguments["actor"])
    return getattr(service, route.page_reader)(sent.get("after"), sent.get("limit", route.page_size) + 1, **arguments)


def _to_page(result: Any, method: Callable[..., Any], sent: Mapping[str, Any]) -> PageResponse[Any] | None:
    """Return the requested page of a method's result, or None if the route has no pages."""
    route = rest_request(method).route
    if route.page_key is not None:
        limit = sent.get("limit", route.page_size)
        if route.page_reader is None:
            return paginate(result, sent.get("after"), limit, route.page_key)
        return PageResponse(result[:limit], route.page_key(result[limit - 1]) if len(result) > limit else None)
    if route.cursor is not None:
        limit_field = request_fields(method).get("limit")
        limit = sent.get("limit", route.page_size if limit_field is None else limit_field.default)
        items = list(islice(result, limit))
        return PageResponse(items, route.cursor(items[-1]) if len(items) == limit else None)
    if isinstance(result, Page | PageTuple):
        return PageResponse(result.items, result.next)
    return None


def _response_class(result_type: Any, route: RouteDeclaration) -> Any:
    """Return the class that contains a method's result in the response, or None if the result is the response.

    For a method without a result, the wrapper contains ``true``.
    """
    if route.wrapper is not None:
        schema, _, name = route.wrapper.partition(".")
        text = find_description(schema) or f"The response of {route.name}."
        field_type = bool if result_type is type(None) else result_type
        if route.sends_id:
            field_type = str
        constant_fields: list[Any] = [(constant, type(value)) for constant, value in route.constants.items()]
        return _wrapper_class(schema, text, (name, field_type), *constant_fields)
    if record_choices(result_type):
        return ChoiceResponse[result_type]
    is_list = get_origin(result_type) in (Sequence, list, Iterator, Page, PageTuple)
    return PageResponse[get_args(result_type)[0]] if is_list else None  # type: ignore[misc]


@cache
def _wrapper_class(name: str, description: str, *fields: tuple[str, Any]) -> type:
    """Return a wrapper. Routes with the same one share its class, and so its schema."""
    return make_dataclass(name, fields, namespace={"__doc__": description})


def _method_description(method: Callable[..., Any]) -> str:
    """Return the text of a docstring that precedes its sections, as Markdown."""
    text, *_ = re.split(r"^\w+:\n", inspect.getdoc(method) or "", flags=re.MULTILINE)
    return to_markdown(text.strip())

"""Routes derived from the signatures and docstrings of service methods that declare an endpoint.

A route that must convert its arguments or result is written by hand in ``routes/`` instead. Where a docstring's
wording does not suit HTTP, ``descriptions.toml`` replaces it.
"""

import inspect
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import MISSING, field, make_dataclass
from datetime import timedelta
from functools import cache
from operator import attrgetter
from typing import Annotated, Any, Final, get_args, get_origin, get_type_hints

from redrive.access.declaration import RouteDeclaration, declaration_of, operations_of, request_fields
from redrive.api.authorization import Caller, DeliveryId, DestinationName, DestinationOwner, RedriveId
from redrive.api.descriptions import find_description
from redrive.api.errors import non_idempotent_write
from redrive.api.requests import field_doc
from redrive.api.responses import PageResponse
from redrive.api.route import ApiRoute, service_route
from redrive.api.routes.pagination import EmptyRequest, Pace, PageParams, Reason, WhyNot, paginate
from redrive.api.routes.work import Time
from redrive.auth.tokens import Tokens
from redrive.cleanup.sweeps import Sweeps
from redrive.domain.actor import DEFAULT_TENANT
from redrive.domain.gates import Rate
from redrive.domain.units import MINUTE
from redrive.domain.values import duration_us
from redrive.erasure.service import Erasures
from redrive.insight.failures.service import Failures
from redrive.insight.why import Insight
from redrive.operations.audit import Audit
from redrive.operations.batches import Batches
from redrive.operations.hangs import Hangs
from redrive.operations.history import History
from redrive.operations.limits import Limits
from redrive.operations.naming import Naming
from redrive.operations.operator_api import Operations
from redrive.operations.pausing import Pausing
from redrive.recovery.bulk import Bulk
from redrive.recovery.dead_letters import DeadLetters
from redrive.recovery.plans import Plans
from redrive.recovery.recoveries import Recoveries
from redrive.recovery.releases import Releases
from redrive.scheduling.schedules import Schedules
from redrive.scheduling.tenant_schedules import TenantSchedules
from redrive.webhooks.destinations import Destinations

SERVICES: Final[Mapping[str, type]] = {
    "audit": Audit,
    "batches": Batches,
    "bulk": Bulk,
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
    "operations.pausing": Pausing,
    "plans": Plans,
    "recoveries": Recoveries,
    "releases": Releases,
    "schedules": Schedules,
    "sweeps": Sweeps,
    "tenant_schedules": TenantSchedules,
    "tokens": Tokens,
}
"""The services that the API exposes, by their attribute path on ``Redrive`` and on ``Client``."""
_PLACEHOLDERS: Final[Mapping[str, Any]] = {"delivery": DeliveryId, "destination": DestinationName, "redrive": RedriveId}
_HINT_OVERRIDES: Final[Mapping[Any, Any]] = {
    Sequence[str]: tuple[str, ...],
    Mapping[str, Any] | None: dict[str, Any] | None,
    Mapping[str, str] | None: dict[str, Any] | None,
    Rate: Pace,
    Rate | None: Pace | None,
    timedelta | str: str,
    timedelta | str | None: Time,
}


def derived_routes() -> Iterator[ApiRoute]:
    """Yield a route for each service method that declares an endpoint."""
    yield from _build_routes()


@cache
def _build_routes() -> tuple[ApiRoute, ...]:
    return tuple(
        service_route(endpoint.method, endpoint.path, _build_view(attribute, method, endpoint), method)
        for attribute, service in SERVICES.items()
        for method in operations_of(service)
        if (endpoint := declaration_of(method).endpoint) is not None
    )


def _build_view(attribute: str, method: Callable[..., Any], endpoint: RouteDeclaration) -> Callable[[Caller, Any], Any]:
    """Build a view function that forwards a request to a method of the service at ``app.<attribute>``.

    Parameters named ``*_us`` arrive as duration strings and are converted to microseconds. The view's name, docstring
    and annotations describe the route in the OpenAPI document.
    """
    parameters, service_of = request_fields(method), attrgetter(attribute)
    result_type = get_type_hints(method)["return"]
    response_type = response_class(result_type, endpoint)

    def view(caller: Caller, given: Any) -> Any:
        arguments = {}
        for name, parameter in parameters.items():
            value = getattr(given, name)
            if parameter.name.endswith("_us"):
                value = parameter.default if value is None else duration_us(value, name)
            if value is not None or parameter.default is not None:
                arguments[parameter.name] = value
        with non_idempotent_write(
            repeatable=endpoint.idempotent_with is None or arguments.get(endpoint.idempotent_with) is not None
        ):
            result = method(service_of(caller.app), **arguments, actor=caller.actor)
        if endpoint.page_key is not None:
            return paginate(result, given, endpoint.page_key)
        return result if response_type is None else (get_origin(response_type) or response_type)(result)

    view.__name__ = endpoint.name
    view.__doc__ = find_description(endpoint.name) or method_description(method)
    view.__annotations__ = {
        "given": _request_type(method, endpoint),
        "return": response_type or result_type,
    }
    return view


def _request_type(method: Callable[..., Any], endpoint: RouteDeclaration) -> type:
    """Build the dataclass of a route's parameters from a service method's signature and docstring.

    Path placeholders, the audit reason, the tenant and durations (``*_us``) get the API's own types, which parse and
    document them. ``WhyNot`` is an optional audit reason.
    """
    hints, descriptions = get_type_hints(method), argument_descriptions(method)
    specs = []
    for name, parameter in request_fields(method).items():
        hint, default = hints[parameter.name], MISSING if parameter.default is parameter.empty else parameter.default
        if f"{{{name}}}" in endpoint.path:
            hint = _PLACEHOLDERS.get(name, hint)
        elif name == "reason":
            hint = Reason if hint is str else WhyNot
        elif default is DEFAULT_TENANT:
            hint, default = DestinationOwner, MISSING
        else:
            hint = _HINT_OVERRIDES.get(hint, hint)
            if parameter.name.endswith("_us"):
                hint, default = Time, _duration_text(default)
            if parameter.name in descriptions:
                hint = Annotated[hint, field_doc(descriptions[parameter.name])]
        specs.append((name, hint, field(default=default)))
    base = EmptyRequest if endpoint.page_key is None else PageParams
    return make_dataclass(endpoint.name, specs, bases=(base,), frozen=True, kw_only=True)


def _duration_text(default: Any) -> Any:
    """Format a parameter's default, in microseconds, as a duration such as ``5m``. Return non-integers unchanged."""
    if not isinstance(default, int):
        return default
    return f"{default}us" if default % MINUTE else f"{default // MINUTE}m"


def response_class(hint: Any, endpoint: RouteDeclaration) -> Any:
    """Return the class that contains a method's result in the response, or None if the result is the response."""
    if endpoint.wrapper is not None:
        schema, _, name = endpoint.wrapper.partition(".")
        text = find_description(schema) or f"The response of {endpoint.name}."
        return make_dataclass(schema, [(name, hint)], namespace={"__doc__": text})
    origin = get_origin(hint)
    return PageResponse[get_args(hint)[0]] if origin in (Sequence, list) else None  # type: ignore[misc]


def method_description(method: Callable[..., Any]) -> str:
    """Return the text of a docstring that precedes its sections, as Markdown."""
    return _to_markdown(re.split(r"^\w+:\n", inspect.getdoc(method) or "", maxsplit=1, flags=re.MULTILINE)[0].strip())


def argument_descriptions(method: Callable[..., Any]) -> dict[str, str]:
    """Return the entries of a docstring's ``Args`` section, by name."""
    section = re.search(r"^Args:\n((?:    .*\n?)+)", inspect.getdoc(method) or "", re.MULTILINE)
    entries = re.findall(r"^    (\w+): (.*(?:\n {8}.*)*)", section[1] if section else "", re.MULTILINE)
    return {name: _to_markdown(" ".join(text.split())) for name, text in entries}


def _to_markdown(text: str) -> str:
    """Convert a docstring's Sphinx cross-references and double backticks to Markdown code spans."""
    return re.sub(r":\w+:`(?:~[\w.]+\.)?", "`", text).replace("``", "`")

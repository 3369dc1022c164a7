"""One route of the API."""

import inspect
import re
from collections.abc import Callable, Mapping
from dataclasses import is_dataclass
from functools import cached_property
from typing import Any, Final, cast, get_type_hints

from redrive.access.declaration import BY_EVENT_TYPE, BY_TENANT, AccessPartition, Operation, declaration_of
from redrive.api.requests import DataclassParser
from redrive.domain.actor import Role
from redrive.ledger.queries.criteria import PARAMETERS
from redrive.wire.parser import RequestParser
from redrive.wire.request import RestRequest

_FILTERS: Final = (*(parameter.name for parameter in PARAMETERS), "held")


class ApiRoute:
    """A route, its view function and the access that it requires. Create one with :func:`service_route` if you can.

    The view function receives the :class:`~redrive.api.authorization.Caller` and a dataclass. The dataclass is filled
    from the path, and from the query string (GET) or the body (other methods). The function's docstring becomes the
    route's OpenAPI description.

    Args:
        by_tenants: The view confines itself to the caller's tenants, so tenant-restricted callers may use it.
        by_events: The view confines itself to the caller's tenants and event types.
    """

    def __init__(
        self,
        method: str,
        path: str,
        act: Callable[..., Any],
        role: Role,
        *,
        by_tenants: bool = False,
        by_events: bool = False,
    ) -> None:
        self.method = method
        self.path = path
        self.act = act
        """The view function."""
        partition = BY_EVENT_TYPE if by_events else BY_TENANT if by_tenants else AccessPartition.NONE
        self.operation = Operation(role, "use this endpoint", partition)
        """The required role, and whether callers restricted to some tenants or event types may use the route."""
        self.request: RestRequest | None = None
        """The request of the operation from which the route is derived, if it is."""

    @property
    def name(self) -> str:
        """The OpenAPI operation ID."""
        return self.act.__name__

    @property
    def summary(self) -> str:
        """The first line of the view's docstring."""
        return (inspect.getdoc(self.act) or "").partition("\n")[0]

    @property
    def is_async(self) -> bool:
        """Whether the view is a coroutine function."""
        return inspect.iscoroutinefunction(self.act)

    @property
    def path_parameters(self) -> list[str]:
        """The names of the path parameters."""
        return re.findall(r"{(\w+)}", self.path)

    @property
    def role(self) -> Role:
        """The minimum role."""
        return self.operation.role

    @property
    def allows_tenant_scope(self) -> bool:
        """Whether tenant-restricted callers may use the route."""
        return self.operation.partition >= BY_TENANT

    @property
    def allows_event_scope(self) -> bool:
        """Whether callers restricted to some event types may use the route."""
        return self.operation.partition >= BY_EVENT_TYPE

    @cached_property
    def hints(self) -> Mapping[str, Any]:
        """The type annotations of the function that handles this route."""
        return get_type_hints(self.act)

    @cached_property
    def parser(self) -> RequestParser:
        """The parser and schema of the parameters."""
        if self.request is not None:
            return self.request.parser
        if is_dataclass(self.hints["given"]):
            return DataclassParser(cast("type", self.hints["given"]), self.selectors)
        return RequestParser(self.hints["given"])

    @cached_property
    def selectors(self) -> frozenset[str]:
        """The request fields that narrow the action, and therefore cannot be null."""
        has_filters = "deliveries" in self.hints["given"].__dataclass_fields__
        return frozenset((*self.operation.selectors, *(_FILTERS if has_filters else ())))


def service_route(method: str, path: str, view: Callable[..., Any], calls: Callable[..., Any]) -> ApiRoute:
    """Create a route that requires the same access as the service method that its view ``calls``."""
    operation = declaration_of(calls)
    route = ApiRoute(method, path, view, operation.role)
    route.operation = operation
    return route

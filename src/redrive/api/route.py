"""One route of the API."""

import inspect
import re
from collections.abc import Callable, Mapping
from functools import cached_property
from typing import Any, get_type_hints

from redrive.access.declaration import BY_EVENT_TYPE, BY_TENANT, Operation, declaration_of
from redrive.domain.actor import Role
from redrive.wire.parser import RequestParser
from redrive.wire.request import RestRequest


class ApiRoute:
    """A route, its view function and the operation whose access it requires.

    The view function receives the :class:`~redrive.wire.caller.Caller` and the parameters, which come from the path,
    and from the query string (GET) or the body (other methods). A hand-written view declares them as a pydantic model
    in its argument ``given``. The function's docstring becomes the route's OpenAPI description.
    """

    def __init__(self, method: str, path: str, act: Callable[..., Any], operation: Operation) -> None:
        self.method = method
        self.path = path
        self.act = act
        """The view function."""
        self.operation = operation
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
        return RequestParser(self.hints["given"])


def service_route(method: str, path: str, view: Callable[..., Any], calls: Callable[..., Any]) -> ApiRoute:
    """Create a route that requires the same access as the service method that its view ``calls``."""
    return ApiRoute(method, path, view, declaration_of(calls))

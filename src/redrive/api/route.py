"""One route of the API."""

import inspect
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import Any, get_type_hints

from redrive.access.declaration import BY_EVENT_TYPE, BY_TENANT, Operation
from redrive.domain.actor import Role
from redrive.wire.parser import RequestParser
from redrive.wire.paths import find_placeholders
from redrive.wire.request import RestRequest


@dataclass(eq=False)
class ApiRoute:
    """A route, its view function and the operation whose access it requires.

    Attributes:
        method: HTTP method.
        path: Path below ``/api/v1``.
        view: Function that receives the :class:`~redrive.wire.caller.Caller` and the parameters, which come from the
            path, and from the query string (GET) or the body (other methods). Its docstring becomes the route's
            OpenAPI description.
        operation: The required role, and whether callers restricted to some tenants or event types may use the route.
        request: The request of the operation from which the route is derived. A hand-written view has none, and
            declares its parameters as a pydantic model in its argument ``given``.
    """

    method: str
    path: str
    view: Callable[..., Any]
    operation: Operation
    request: RestRequest | None = None

    @property
    def name(self) -> str:
        """The OpenAPI operation ID."""
        return self.view.__name__

    @property
    def summary(self) -> str:
        """The first line of the view's docstring."""
        return (inspect.getdoc(self.view) or "").partition("\n")[0]

    @property
    def is_async(self) -> bool:
        """Whether the view is a coroutine function."""
        return inspect.iscoroutinefunction(self.view)

    @property
    def path_parameters(self) -> list[str]:
        """The names of the path parameters."""
        return find_placeholders(self.path)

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
        """The type annotations of the view."""
        return get_type_hints(self.view)

    @cached_property
    def parser(self) -> RequestParser:
        """The parser and schema of the parameters."""
        if self.request is not None:
            return self.request.parser
        return RequestParser(self.hints["given"])

"""One route of the API."""

from __future__ import annotations

import inspect
import re
from collections.abc import Callable, Mapping
from functools import cached_property
from typing import Any, get_type_hints

from redrive.api.requests import Fields, Shapes
from redrive.domain.actor import Role


class Row:
    """A route, its required role and its view function.

    The view function receives the :class:`~redrive.api.authorization.Caller` and a dataclass. The dataclass is filled
    from the path, and from the query string (GET) or the body (other methods). The function's docstring becomes the
    route's OpenAPI description.

    Args:
        edits: The route honours If-Match.
        by_tenants: The view restricts its response to the caller's tenants, although it has no tenant parameter.
        by_events: The view restricts its response to the caller's event types in the same way.
    """

    def __init__(
        self,
        method: str,
        path: str,
        act: Callable[..., Any],
        role: Role,
        *,
        edits: bool = False,
        by_tenants: bool = False,
        by_events: bool = False,
    ) -> None:
        self.method = method
        self.path = path
        self.act = act
        self.role = role
        self.edits = edits
        self._by_tenants = by_tenants
        self._by_events = by_events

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
    def in_path(self) -> list[str]:
        """The names of the path parameters."""
        return re.findall(r"{(\w+)}", self.path)

    @cached_property
    def of_tenants(self) -> bool:
        """Whether tenant-restricted callers may use the route."""
        return self._by_tenants or self.fields.of_tenants

    @cached_property
    def of_events(self) -> bool:
        """Whether callers restricted to some event types may use the route."""
        return self._by_events or self.fields.of_events

    @cached_property
    def hints(self) -> Mapping[str, Any]:
        """The type annotations of the function that handles this route."""
        return get_type_hints(self.act)

    @cached_property
    def fields(self) -> Fields:
        """The compiled request fields."""
        return Shapes().fields(self.hints["given"])

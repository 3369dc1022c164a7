"""The declaration of an operation: who may call it, and where the REST API serves it.

Declare an operation once, on its service method::

    @operation(Role.OPERATOR, "cancel sweeps", endpoint=post("/sweeps/{sweep}/cancel", "cancel_sweep"))
    def cancel(self, sweep: str, *, reason: str, actor: str = "library") -> SweepView: ...

The decorator authorizes every call, whichever interface makes it. The API derives the route and its OpenAPI description
from the signature and docstring, and ``cancel = remote(Sweeps.cancel)`` derives the client's method.

An operation is closed to restricted actors unless it declares a :class:`AccessPartition`. It must then resolve every
ID, name and filter through :mod:`redrive.access.lookup`.
"""

import enum
import functools
import inspect
import re
from annotationlib import Format, get_annotations
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final, get_type_hints

from redrive.access.transactions import require_no_transaction
from redrive.domain.actor import Actor, Role, require_permission
from redrive.domain.identity import KeyPart
from redrive.domain.internal import NO_OWNER
from redrive.domain.selectors import refuse_missing
from redrive.domain.values import tenant_name
from redrive.errors import Forbidden
from redrive.process.argument_types import parameter_names, read_signature, reports_wrong_types


class AccessPartition(enum.IntEnum):
    """The finest division of the ledger to which an operation can confine itself."""

    NONE = 0
    """The operation covers the whole ledger, so only unrestricted actors may call it."""
    TENANT = 1
    """Actors that are restricted to some tenants may call it."""
    EVENT_TYPE = 2
    """Actors that are restricted to some tenants, some event types or both may call it."""


BY_TENANT: Final = AccessPartition.TENANT
BY_EVENT_TYPE: Final = AccessPartition.EVENT_TYPE


@dataclass(frozen=True, slots=True)
class RouteDeclaration:
    """The REST route of a method whose arguments and result need no conversion of their own.

    Attributes:
        method: HTTP method.
        path: Path below ``/api/v1``. Its placeholders stand for the method's first arguments, in order.
        name: OpenAPI operation ID.
        wrapper: For a result that is neither a record nor a list of records, the schema and property that contain it,
            such as ``Cancelled.cancelled``.
        idempotent_with: Optional argument that makes a POST request safe to repeat.
        page_key: Function that returns an item's unique sort key. The API then splits the result into pages.
    """

    method: str
    path: str
    name: str
    wrapper: str | None = None
    idempotent_with: str | None = None
    page_key: Callable[[Any], str] | None = None


get: Final = functools.partial(RouteDeclaration, "GET")
post: Final = functools.partial(RouteDeclaration, "POST")


@dataclass(frozen=True, slots=True)
class Operation:
    """The access that an operation requires. ``action`` completes the sentence "a viewer cannot ..."."""

    role: Role
    action: str
    partition: AccessPartition = AccessPartition.NONE
    endpoint: RouteDeclaration | None = None
    customers: bool = False
    """Whether the customer role may call it too."""
    read_only: bool = False
    """Whether a read-only customer may call it too, because it changes nothing and reveals no secret."""
    link_issuers: bool = False
    """Whether the portal role may call it too."""
    changes: bool = False
    """Whether it changes state, apart from recording a read in the audit log."""
    selectors: tuple[str, ...] = ()
    """The optional arguments that narrow it."""

    def check_selectors(self, arguments: Mapping[str, Any]) -> None:
        """Raise :class:`InvalidInput` if the caller passed None or a blank string as a selector."""
        selectors = {name: arguments[name] for name in self.selectors if name in arguments}
        if selectors.get("tenant") == NO_OWNER:  # an internal destination's tenant, which matches nothing else
            del selectors["tenant"]
        refuse_missing(selectors)

    def authorize(self, actor: str | None) -> None:
        """Raise :class:`Forbidden` unless the actor may call the operation. A plain name has full access."""
        if not isinstance(actor, Actor):
            return
        if self.link_issuers and Role.PORTAL < actor.role < self.role:
            hint = f"this requires the portal or {self.role.label} role"
            raise Forbidden(f"{actor.role.person} cannot {self.action}", param="actor", hint=hint)
        is_admitted = {Role.CUSTOMER: self.customers, Role.PORTAL: self.link_issuers}.get(actor.role)
        required_role = actor.role if is_admitted else self.role
        require_permission(actor, required_role, self.action)
        if actor.read_only and not self.read_only:
            raise Forbidden(f"{actor} has read-only access, and cannot {self.action}", param="actor")
        # An actor limited to some tenants or event types may only call operations that filter by them (``partition``).
        for kind, allowed, required_partition in (
            ("tenants", actor.tenants, BY_TENANT),
            ("event types", actor.event_types, BY_EVENT_TYPE),
        ):
            if allowed is not None and self.partition < required_partition:
                raise Forbidden(
                    f"access to all {kind} is required to {self.action}; {actor} is limited to "
                    + ", ".join(sorted(allowed)),
                    param="actor",
                )


def operation[**P, R](
    role: Role,
    action: str,
    partition: AccessPartition = AccessPartition.NONE,
    endpoint: RouteDeclaration | None = None,
    *,
    customers: bool = False,
    read_only: bool = False,
    link_issuers: bool = False,
    changes: bool = True,
    selectors: tuple[str, ...] = (),
) -> Callable[[Callable[P, R]], Callable[P, R]]:
    """Return a decorator that declares a service method as an operation, and authorizes its ``actor`` argument.

    An operation is taken to change state unless a viewer or a read-only customer may call it, its route is a GET, or
    ``changes`` is false. Such an operation is refused inside the caller's transaction, and its ``tenant`` is always
    one of its ``selectors``.

    An integer ``tenant`` is passed on as its decimal text.
    """
    changes = changes and role > Role.VIEWER and not read_only and (endpoint is None or endpoint.method != "GET")
    selectors = (*selectors, "tenant") if changes else selectors
    declaration = Operation(role, action, partition, endpoint, customers, read_only, link_issuers, changes, selectors)

    def decorate(method: Callable[P, R]) -> Callable[P, R]:
        names = parameter_names(method)
        tenant_position = names.index("tenant") if "tenant" in names else None

        @functools.wraps(method)
        def authorized(*args: Any, **kwargs: Any) -> R:
            arguments = dict(zip(names, args, strict=False), **kwargs)
            declaration.authorize(arguments.get("actor"))
            declaration.check_selectors(arguments)
            if changes and kwargs.get("idempotency_key") is None:  # the caller's retry finds a keyed creation again
                require_no_transaction(action)
            if "tenant" in kwargs:
                kwargs["tenant"] = tenant_name(kwargs["tenant"])
            elif tenant_position is not None and tenant_position < len(args):
                args = (*args[:tenant_position], tenant_name(args[tenant_position]), *args[tenant_position + 1 :])
            return method(*args, **kwargs)

        vars(authorized)["operation"] = declaration
        return reports_wrong_types(authorized)

    return decorate


def declaration_of(method: Callable[..., Any]) -> Operation:
    """Return the declaration of a method that was decorated with :func:`operation`."""
    declaration: Operation = vars(method)["operation"]
    return declaration


def operations_of(service: type) -> Iterator[Callable[..., Any]]:
    """Yield the declared methods of a service class, in source order and then those of its bases."""
    for member in (member for base in service.__mro__ for member in vars(base).values()):
        if isinstance(getattr(member, "operation", None), Operation):
            yield member


def type_hints(method: Callable[..., Any]) -> dict[str, Any]:
    """Return a method's annotations. Unlike ``get_type_hints``, this resolves the recursive type of a key."""
    return get_type_hints(method, localns={"KeyPart": KeyPart})


def request_fields(method: Callable[..., Any], route: RouteDeclaration | None = None) -> dict[str, inspect.Parameter]:
    """Map the parameter names of the REST endpoint generated from ``method`` to the method's own parameters.

    ``actor`` and callbacks are not sent. A duration such as ``window_us`` is sent as text, under the name ``window``.
    ``route`` is needed if the method does not declare its own.
    """
    endpoint = route or declaration_of(method).endpoint
    assert endpoint is not None
    _, *parameters = read_signature(method).parameters.values()
    annotations = get_annotations(method, format=Format.STRING)
    placeholders = re.findall(r"{(\w+)}", endpoint.path)
    names = [*placeholders, *(parameter.name.removesuffix("_us") for parameter in parameters[len(placeholders) :])]
    return {
        name: parameter
        for name, parameter in zip(names, parameters, strict=True)
        if name != "actor" and not annotations[parameter.name].startswith("Callable")
    }

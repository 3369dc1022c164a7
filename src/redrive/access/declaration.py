"""The declaration of an operation: who may call it, and where the REST API serves it.

Declare an operation once, on its service method::

    @operation(Role.OPERATOR, "cancel sweeps", route=post("/sweeps/{sweep}/cancel", "cancel_sweep"))
    def cancel(self, sweep: str, *, reason: str, actor: str = "library") -> SweepView: ...

The decorator authorizes every call, whichever interface makes it. The signature and docstring are the request (see
:mod:`redrive.access.request`), from which the REST route, its OpenAPI schema, the client's method and the command's
options are derived.

An operation is closed to restricted actors unless it declares an :class:`AccessPartition`. It must then resolve every
ID, name and filter through :mod:`redrive.access.lookup`.
"""

import enum
import functools
import inspect
from collections.abc import Callable, Iterator, Mapping
from dataclasses import KW_ONLY, dataclass
from typing import Any, Final

from redrive.access.transactions import require_no_transaction
from redrive.domain.actor import DEFAULT_TENANT, Actor, Role, require_permission
from redrive.domain.internal import NO_OWNER
from redrive.domain.selectors import PER_TENANT_FILTERS, refuse_missing
from redrive.domain.values import check_label, check_reason, tenant_name
from redrive.errors import Forbidden
from redrive.process.argument_types import parameter_names, reports_wrong_types, require_type
from redrive.worker.parent_tenant import require_tenant
lazy from redrive.access.request import refuse_unknown_options, request_fields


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
    """The REST route of an operation.

    Attributes:
        method: HTTP method.
        path: Path below ``/api/v1``. Its placeholders stand for the method's first arguments, in order.
        name: OpenAPI operation ID.
        wrapper: For a result that is neither a record nor a list of records, the schema and property that contain it,
            such as ``Cancelled.cancelled``.
        idempotent_with: Optional argument that makes a POST request safe to repeat.
        idempotent: Whether a request that changes state is always safe to repeat.
        needs_all_tenants: Whether the route refuses restricted tokens, although the method accepts restricted actors.
        names: The parameter names of the arguments that are sent under another name.
        defaults: The values of omitted parameters, where they differ from the method's defaults.
        removes_with: If None removes a setting, the parameter that lists the names of the settings to remove.
        waits_with: Argument with the time to wait for a conflict to end. The client repeats the request for that long,
            because an open request would occupy the server's thread and exceed timeouts.
        constants: Further properties of the wrapper, with their values.
        sends_id: Whether the wrapper contains only the result's ID, with which the client then calls ``show``.
        page_key: Function that returns an item's unique sort key. The API then splits the result into pages.
        page_reader: For a long list with a ``page_key``, the service's method that reads only one page. It takes
            ``after`` and ``limit`` before the operation's arguments, and decides the order.
        cursor: For a method that takes ``after`` and returns a list or an iterator, the function that returns an item's
            value for ``after``.
        page_size: Default ``limit`` of a route that splits a whole list or an iterator into pages.
    """

    method: str
    path: str
    name: str
    wrapper: str | None = None
    idempotent_with: str | None = None
    _: KW_ONLY
    idempotent: bool = False
    needs_all_tenants: bool = False

    # The request
    names: Mapping[str, str] = frozendict()
    defaults: Mapping[str, Any] = frozendict()
    removes_with: str | None = None
    waits_with: str | None = None

    # The response
    constants: Mapping[str, Any] = frozendict()
    sends_id: bool = False
    page_key: Callable[[Any], str] | None = None
    page_reader: str | None = None
    cursor: Callable[[Any], str] | None = None
    page_size: int = 50

    @property
    def resource(self) -> str:
        """The first segment of the path, such as ``destinations``."""
        return self.path.split("/")[1]

    @property
    def wrapped_field(self) -> str | None:
        """The property of the response that contains the result, if there is a wrapper."""
        return self.wrapper and self.wrapper.partition(".")[2]


get: Final = functools.partial(RouteDeclaration, "GET")
post: Final = functools.partial(RouteDeclaration, "POST")
patch: Final = functools.partial(RouteDeclaration, "PATCH")


@dataclass(frozen=True, slots=True)
class Operation:
    """The declaration of an operation.

    Attributes:
        role: The lowest role that may call it.
        action: The words that complete the sentence "a viewer cannot ...".
        partition: The restricted actors that may call it.
        route: Its REST route, unless it needs direct database access or is composed.
        customers: Whether the customer role may call it too.
        read_only: Whether a read-only customer may call it too, because it changes nothing and reveals no secret.
        link_issuers: Whether the portal role may call it too.
        changes: Whether it changes state, apart from recording a read in the audit log.
        selectors: The optional arguments that narrow it.
        needs_tenant: Whether a tenant's job must pass ``tenant``.
        composed: Whether it only calls its service's other operations, so that the client can run it without a route.
    """

    role: Role
    action: str
    partition: AccessPartition = AccessPartition.NONE
    route: RouteDeclaration | None = None
    _: KW_ONLY
    customers: bool = False
    read_only: bool = False
    link_issuers: bool = False
    changes: bool = False
    selectors: tuple[str, ...] = ()
    needs_tenant: bool = False
    composed: bool = False

    def check_selectors(self, arguments: Mapping[str, Any]) -> None:
        """Refuse a selector that is None or blank, and a key that a tenant's job passes without the tenant.

        This runs in the caller's process, which alone knows the running job.
        """
        selectors = {name: arguments[name] for name in self.selectors if name in arguments}
        if selectors.get("tenant") == NO_OWNER:  # an internal destination's tenant, which matches nothing else
            del selectors["tenant"]
        refuse_missing(selectors)
        if arguments.get("tenant", DEFAULT_TENANT) is not DEFAULT_TENANT:
            return
        if self.needs_tenant and not arguments.get("internal"):  # an internal destination has no tenant
            require_tenant(DEFAULT_TENANT, self.action)
        if "deliveries" in self.selectors and not selectors.keys().isdisjoint(PER_TENANT_FILTERS):
            require_tenant(DEFAULT_TENANT, f"{self.action} by a key that other tenants may also use")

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
    route: RouteDeclaration | None = None,
    *,
    customers: bool = False,
    read_only: bool = False,
    link_issuers: bool = False,
    changes: bool = True,
    selectors: tuple[str, ...] = (),
    needs_tenant: bool = False,
    composed: bool = False,
) -> Callable[[Callable[P, R]], Callable[P, R]]:
    """Return a decorator that declares a service method as an operation, and authorizes its ``actor`` argument.

    :class:`Operation` describes the arguments. An operation is taken to change state unless a viewer or a read-only
    customer may call it, its route is a GET, or ``changes`` is false. An operation that changes state is refused
    inside the caller's transaction, and its ``tenant`` is always one of its ``selectors``.

    ``reason``, and the ``actor`` of a change, must be valid in the audit log. An integer ``tenant`` is passed on as its
    decimal text.
    """
    changes = changes and role > Role.VIEWER and not read_only and (route is None or route.method != "GET")
    selectors = (*selectors, "tenant") if changes else selectors
    declaration = Operation(
        role,
        action,
        partition,
        route,
        customers=customers,
        read_only=read_only,
        link_issuers=link_issuers,
        changes=changes,
        selectors=selectors,
        needs_tenant=needs_tenant,
        composed=composed,
    )

    def decorate(method: Callable[P, R]) -> Callable[P, R]:
        names = parameter_names(method)
        takes_options = _takes_options(method)
        tenant_position = names.index("tenant") if "tenant" in names else None
        defaults = inspect.unwrap(method).__kwdefaults__ or {}

        @functools.wraps(method)
        def authorized(*args: Any, **kwargs: Any) -> R:
            arguments = dict(zip(names, args, strict=False), **kwargs)
            if takes_options:
                refuse_unknown_options(method, kwargs)
            _refuse_text_switches(method, arguments)
            declaration.authorize(arguments.get("actor"))
            declaration.check_selectors(arguments)
            given = {
                name for name, value in arguments.items() if value is not defaults.get(name, inspect.Parameter.empty)
            }
            if "reason" in given:
                check_reason(arguments["reason"])
            if "actor" in given and changes and not composed:  # in the client, the token names the actor
                check_label(arguments["actor"], "actor")
            is_keyed = kwargs.get("idempotency_key") is not None  # the caller's retry finds a keyed creation again
            if changes and not is_keyed and not composed:  # a composed operation's steps make this check
                require_no_transaction(action)
            if "tenant" in kwargs:
                kwargs["tenant"] = tenant_name(kwargs["tenant"])
            elif tenant_position is not None and tenant_position < len(args):
                args = (*args[:tenant_position], tenant_name(args[tenant_position]), *args[tenant_position + 1 :])
            return method(*args, **kwargs)

        vars(authorized)["operation"] = declaration
        return reports_wrong_types(authorized)

    return decorate


def _refuse_text_switches(method: Callable[..., Any], arguments: Mapping[str, Any]) -> None:
    """Refuse text as a boolean argument. ``"false"`` from a form or a variable would count as true."""
    for name in _switch_names(method):
        if isinstance(arguments.get(name), str):
            require_type(arguments[name], bool, name)


@functools.cache
def _switch_names(method: Callable[..., Any]) -> tuple[str, ...]:
    if _takes_options(method):
        return tuple(name for name, field in request_fields(method).items() if field.types == (bool,))
    defaults = inspect.unwrap(method).__kwdefaults__ or {}
    return tuple(name for name, default in defaults.items() if isinstance(default, bool))


def _takes_options(method: Callable[..., Any]) -> bool:
    """Return whether a method has ``**options``. This evaluates no annotation, which could trigger a lazy import."""
    code = inspect.unwrap(method).__code__
    return bool(code.co_flags & inspect.CO_VARKEYWORDS) and code.co_varnames[len(parameter_names(method))] == "options"


def declaration_of(method: Callable[..., Any]) -> Operation:
    """Return the declaration of a method that was decorated with :func:`operation`."""
    declaration: Operation = vars(method)["operation"]
    return declaration


def operations_of(service: type) -> Iterator[Callable[..., Any]]:
    """Yield the declared methods of a service class, in source order and then those of its bases."""
    for member in (member for base in service.__mro__ for member in vars(base).values()):
        if isinstance(getattr(member, "operation", None), Operation):
            yield member

"""Actors, roles and permission checks. The audit log records the actor of every change."""

import enum
from collections.abc import Collection, Hashable, Iterable
from typing import Final, Self

from redrive.domain.event_filter import EventFilter, filter_matches
from redrive.domain.handlers import SWEEPS
from redrive.domain.values import check_label, check_slug, tenant_name
from redrive.errors import Forbidden, InvalidInput


class _Omitted(str):
    __slots__ = ()

    def __reduce__(self) -> str:
        return "DEFAULT_TENANT"  # a pickled or copied JobSpec must still omit its tenant


DEFAULT_TENANT: Final[str] = _Omitted("default")
"""The default of ``tenant`` arguments. Unlike an explicit ``"default"``, it does not confine an ID to that tenant."""


class Role(enum.IntEnum):
    """An access level. From viewer to admin, each role includes the permissions of the roles before it."""

    PORTAL = -2
    """Can create and revoke portal links, and nothing else."""
    CUSTOMER = -1
    """Can manage one tenant's endpoints, and nothing else."""
    VIEWER = 0
    """Read-only access."""
    OPERATOR = 1
    """Can pause, hold and cancel deliveries, and plan and release replays within the operator limits."""
    APPROVER = 2
    """Can approve replays planned by other users."""
    ADMIN = 3
    """Full access. Anyone with direct database access is an admin."""

    @property
    def label(self) -> str:
        """The lower-case display name."""
        return self.name.lower()

    @property
    def is_staff(self) -> bool:
        """Whether the role is one of viewer to admin, which can use the console."""
        return self >= Role.VIEWER

    @classmethod
    def read(cls, word: str) -> Role:
        """Return the role with this name, or raise :class:`~redrive.errors.InvalidInput`."""
        roles_by_label = {role.label: role for role in cls}
        if word not in roles_by_label:
            raise InvalidInput(f"role must be one of: {', '.join(roles_by_label)}", param="role")
        return roles_by_label[word]

    @property
    def person(self) -> str:
        """The role's name with its indefinite article, such as ``an operator``."""
        if self is Role.PORTAL:
            return "a portal link issuer"
        return f"{'an' if self.label[0] in 'aeiou' else 'a'} {self.label}"


class Actor(str):
    """A user name with permissions, accepted by every ``actor`` argument.

    A plain string has full access, and is audited without a role or source.

    Attributes:
        role: Access level.
        source: Interface used: ``cli``, ``api``, ``console`` or ``library``.
        tenants: Tenants that the actor may access. None means all.
        event_types: Filters such as ``order.**``. If set, the actor may access only matching events and their
            deliveries.
        selected_tenant: Tenant chosen with :meth:`within`, or None.
        read_only: Whether a customer may only view endpoints and deliveries, without their secrets.

    Raises:
        InvalidInput: The name, the source or a filter is invalid, or ``read_only`` is set for staff.
    """

    __slots__ = ("event_types", "read_only", "role", "selected_tenant", "source", "tenants")
    role: Role
    source: str
    tenants: frozenset[str] | None
    event_types: frozenset[str] | None
    selected_tenant: str | None
    read_only: bool

    def __new__(
        cls,
        name: str,
        role: Role,
        source: str = "library",
        tenants: frozenset[str] | None = None,
        event_types: frozenset[str] | None = None,
        *,
        read_only: bool = False,
    ) -> Self:
        actor = super().__new__(cls, check_label(name, "actor"))
        actor.role = role
        actor.source = check_slug(source, "source")
        tenants = name_set(tenants, "tenants")
        actor.tenants = None if tenants is None else frozenset(map(tenant_name, tenants))
        actor.event_types = name_set(event_types, "event_types")
        actor.selected_tenant = None
        actor.read_only = bool(read_only)
        if role is Role.CUSTOMER:
            check_customer_scope(actor.tenants, actor.event_types)
        elif read_only:
            raise InvalidInput("read_only requires the customer role", param="read_only", hint="use the viewer role")
        for text in actor.event_types or ():
            EventFilter.parse(text)
        return actor

    def within(self, tenant: str | None) -> Actor:
        """Return a copy of the actor whose IDs, names and filters are confined to a tenant. None changes nothing.

        Its privileges stay: an admin can still set secrets, and run operations on the whole ledger.

        Raises:
            Forbidden: The tenant is outside the actor's scope.
        """
        if tenant is None:
            return self
        self.check_tenant(check_label(tenant, "tenant"))
        actor = Actor(self, self.role, self.source, self.tenants, self.event_types, read_only=self.read_only)
        actor.selected_tenant = tenant
        return actor

    def check_tenant(self, tenant: str) -> None:
        """Raise :class:`~redrive.errors.Forbidden` if the tenant is outside the actor's scope."""
        allowed_tenants = tenants_of(self)
        if allowed_tenants is not None and tenant not in allowed_tenants:
            raise Forbidden(
                f"{self} may only access these tenants: {', '.join(sorted(allowed_tenants))}", param="tenant"
            )

    def may_access_tenant(self, tenant: str) -> bool:
        """Return whether the actor has access to the tenant."""
        return self.tenants is None or tenant in self.tenants

    def may_publish(self, event_type: str | None) -> bool:
        """Return whether the actor has access to the event type. Pass None for jobs, which have no event."""
        return self.event_types is None or any(filter_matches(text, event_type) for text in self.event_types)

    @property
    def is_unrestricted(self) -> bool:
        """Whether the actor has no tenant or event type restrictions."""
        return self.tenants is None and self.event_types is None


def name_set(names: Iterable[str] | None, param: str) -> frozenset[str] | None:
    """Convert names to a set. Rejects a string, which would otherwise grant access by its characters or substrings."""
    if isinstance(names, str):
        raise InvalidInput(f"{param} must be a collection, not a string", param=param, hint=f"use [{names!r}]")
    return None if names is None else frozenset(names)


def check_customer_scope(tenants: Collection[str] | None, event_types: Collection[str] | None) -> None:
    """Raise :class:`~redrive.errors.InvalidInput` unless a customer is restricted to exactly one whole tenant."""
    if tenants is None or len(tenants) != 1:
        raise InvalidInput("the customer role requires exactly one tenant", param="tenants")
    if event_types is not None:
        raise InvalidInput("the customer role cannot be limited to event types", param="event_types")


def role_of(actor: str) -> Role:
    """Return the actor's role. A plain string is an admin, since its caller has direct database access."""
    return actor.role if isinstance(actor, Actor) else Role.ADMIN


def budget_key(actor: str) -> Hashable:
    """Return the key of an actor's rate limits. Different tenants may give their users the same name."""
    return (str(actor), actor.tenants, actor.role is Role.CUSTOMER) if isinstance(actor, Actor) else actor


def tenants_of(actor: str) -> frozenset[str] | None:
    """Return the tenants in the actor's scope: the selected tenant, or else the permitted ones. None means all."""
    if not isinstance(actor, Actor):
        return None
    return actor.tenants if actor.selected_tenant is None else frozenset({actor.selected_tenant})


def event_types_of(actor: str) -> tuple[str, ...] | None:
    """Return the event type patterns that the actor is restricted to, sorted, or None for all."""
    return tuple(sorted(actor.event_types)) if isinstance(actor, Actor) and actor.event_types is not None else None


def has_limited_scope(actor: str) -> bool:
    """Return whether part of the ledger is outside the actor's scope, by restriction or by its own selection."""
    return tenants_of(actor) is not None or not is_unrestricted_actor(actor)


def is_unrestricted_actor(actor: str) -> bool:
    """Return whether the actor has no tenant or event type restrictions."""
    return actor.is_unrestricted if isinstance(actor, Actor) else True


def can_access(actor: str, tenant: str, event_type: str | None) -> bool:
    """Return whether both the tenant and the event type (None for jobs) are in the actor's scope."""
    if not isinstance(actor, Actor):
        return True
    return actor.selected_tenant in (None, tenant) and actor.may_access_tenant(tenant) and actor.may_publish(event_type)


def require_permission(
    actor: str, least: Role, doing: str, *tenants: str | None, event_type: str | None = None
) -> None:
    """Raise :class:`~redrive.errors.Forbidden` unless the actor may perform an action.

    Args:
        actor: The user to check.
        least: Minimum role required.
        doing: The action as a phrase for the error message, such as ``pause work``.
        *tenants: Tenants affected. None means all tenants.
        event_type: Event type affected, checked only if ``tenants`` are given. None means all types, or jobs.
    """
    role = role_of(actor)
    if role < least:
        raise Forbidden(f"{role.person} cannot {doing}", param="actor", hint=f"this requires the {least.label} role")
    allowed_tenants = actor.tenants if isinstance(actor, Actor) else None
    if allowed_tenants is not None and not allowed_tenants.issuperset(tenants):
        raise Forbidden(
            f"{actor} may only {doing} for these tenants: {', '.join(sorted(allowed_tenants))}", param="tenant"
        )
    if tenants and isinstance(actor, Actor) and not actor.may_publish(event_type):
        raise Forbidden(
            f"{actor} may only access these event types: {', '.join(sorted(actor.event_types or ()))}",
            param="event_type",
        )


def require_work_permission(actor: str, handler: str) -> None:
    """Raise :class:`~redrive.errors.Forbidden` if the handler runs sweeps and the actor is not a full admin."""
    if handler in SWEEPS:
        require_permission(actor, Role.ADMIN, "run sweeps", None)


def within_tenant(actor: str, tenant: str | int) -> Actor:
    """Return an actor that finds only this tenant's IDs and names."""
    return (actor if isinstance(actor, Actor) else Actor(actor, Role.ADMIN)).within(tenant_name(tenant))

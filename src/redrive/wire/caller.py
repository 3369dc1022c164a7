"""The caller of a REST request, on whom the meaning of some parameters depends."""

import contextlib
import json
from functools import cache
from typing import Annotated, Any, Final

from pydantic import BaseModel, Field

from redrive.access import lookup
from redrive.domain.actor import Actor, Role
from redrive.errors import Forbidden
from redrive.wire.parser import REQUEST_CONFIG, RequestParser
from redrive.wire.values import MAX_ITEMS, Text
lazy from redrive.app import Redrive

RESTRICT_PARAMETER: Final = "restrict"
"""A parameter of every route, with which a request gives up some of its token's access."""


class Caller:
    """The context of an authenticated request.

    Attributes:
        actor: The authenticated user, with the access that remains after :meth:`restrict`.
        user: The authenticated user with all of their access. Rate limits and denials count against it.
        app: The application, set up to record this user as the producer of new deliveries.
        if_match: Value of the If-Match header, if any.
    """

    __slots__ = ("actor", "app", "if_match", "user")

    def __init__(self, app: Redrive, actor: Actor, if_match: str | None = None) -> None:
        self.app = app
        self.actor = self.user = actor
        self.if_match = if_match

    @property
    def now(self) -> int:
        """Ledger time, in microseconds."""
        return self.app.ledger.estimate()

    def explicit_tenant(self, tenant: str | None) -> str | None:
        """Return the tenant that a request names for a destination, or None if it names none.

        If the API token is limited to one tenant, ``default`` means that tenant, and so also gives None.
        """
        return None if tenant == "default" and len(self.actor.tenants or ()) == 1 else tenant

    def restrict(self, value: Any) -> None:
        """Reduce the caller's role, tenants and event types to those in the request's ``restrict`` parameter.

        ``value`` is an object, or its JSON text in a query string. It never grants additional access.
        """
        with contextlib.suppress(TypeError, ValueError, RecursionError):
            value = json.loads(value)
        restriction = _restriction_parser().read({RESTRICT_PARAMETER: value}, self).restrict
        actor = self.actor
        tenants, types = actor.tenants, actor.event_types
        if restriction.tenants is not None:
            tenants = frozenset(lookup.resolve_owner(actor, tenant) for tenant in restriction.tenants)
        if restriction.event_types is not None:
            types = frozenset(lookup.event_type(actor, pattern) for pattern in restriction.event_types)
        role, higher_role = sorted((actor.role, Role.read(restriction.role)))
        if not role.is_staff and higher_role not in (role, Role.ADMIN):
            # Only an admin has all permissions of the customer and portal roles, so neither role includes the other.
            raise Forbidden(f"{actor.role.person} cannot act as {Role.read(restriction.role).person}", param="restrict")
        read_only = actor.read_only or restriction.read_only
        restricted_actor = Actor(actor, role, actor.source, tenants, types, read_only=read_only)
        self.actor = restricted_actor.within(actor.selected_tenant).within(restriction.selected_tenant)


class _Restriction(BaseModel, defer_build=True):
    model_config = REQUEST_CONFIG

    role: Text = Role.ADMIN.label
    tenants: Annotated[list[Text], Field(max_length=MAX_ITEMS)] | None = None
    event_types: Annotated[list[Text], Field(max_length=MAX_ITEMS)] | None = None
    selected_tenant: Text | None = None
    read_only: bool = False


class _RestrictedRequest(BaseModel, defer_build=True):
    restrict: _Restriction


@cache
def _restriction_parser() -> RequestParser:
    return RequestParser(_RestrictedRequest)

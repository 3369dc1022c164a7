"""Identification of the portal's visitors, by the host application's login or by a single-use link."""

from __future__ import annotations

import hashlib
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any, Final, NamedTuple, cast

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import Response

from redrive.auth.browser import set_cookie
from redrive.auth.resolver import ResolveActor, resolve_actor
from redrive.auth.tokens import SESSION_TTL_US
from redrive.domain.actor import Actor, Role, tenants_of
from redrive.domain.options import errors_at
from redrive.domain.values import check_label
from redrive.errors import ConfigError, Unauthenticated

if TYPE_CHECKING:
    from redrive.app import Redrive

SOURCE: Final = "portal"
COOKIE: Final = "portal_session"
ResolveTenant = Callable[[Any], "str | Awaitable[str | None] | None"]
"""Function that maps a Starlette request to its tenant or customer :class:`Actor`, or to None if anonymous."""


class Customer(NamedTuple):
    """A signed-in visitor."""

    actor: Actor
    has_link_session: bool = False

    @property
    def tenant(self) -> str:
        assert self.actor.tenants is not None
        (tenant,) = self.actor.tenants
        return tenant

    @property
    def account(self) -> str:
        """A digest of the tenant. Each form carries it, so that the form cannot act on another tenant."""
        return hashlib.sha256(self.tenant.encode()).hexdigest()[:32]


def customer_actor(identity: object, name: str = "customer") -> Actor:
    """Convert a resolver's result to an actor with the customer role, whatever role it had.

    Raises:
        ConfigError: ``identity`` is neither a tenant name nor an actor for exactly one whole tenant.
    """
    with errors_at("the result of resolve_tenant", param="resolve_tenant", kind=ConfigError):
        if isinstance(identity, Actor):
            return Actor(identity, Role.CUSTOMER, SOURCE, tenants_of(identity), identity.event_types)
        return Actor(name, Role.CUSTOMER, SOURCE, frozenset({check_label(identity, "tenant")}))


class PortalAccess:
    """Sign-in and sessions. The host application's login takes precedence over a link's session."""

    def __init__(self, app: Redrive, resolve_tenant: ResolveTenant | None, origin: str | None) -> None:
        self._app = app
        self._resolve_tenant = resolve_tenant
        self.origin = origin

    async def customer(self, request: Request) -> Customer | None:
        """Return the signed-in visitor, or None."""
        if self._resolve_tenant is not None:
            identity = await resolve_actor(cast("ResolveActor", self._resolve_tenant), request)
            if identity is not None:
                return Customer(customer_actor(identity))
        session = request.cookies.get(COOKIE)
        try:
            return await run_in_threadpool(self._session_customer, session) if session else None
        except Unauthenticated:
            return None

    def use_link(self, token: str) -> tuple[str, Customer]:
        """Exchange a link's token for a session secret and its visitor. Raises :class:`Unauthenticated`."""
        session = self._app.tokens.sign_in(token, source=SOURCE)
        return session, self._session_customer(session)

    def open_session(self, request: Request, response: Response, session: str) -> None:
        """Set the session cookie."""
        set_cookie(request, response, COOKIE, session, SESSION_TTL_US // 1_000_000, self.origin)

    def close_session(self, request: Request, response: Response) -> None:
        """End the request's link session, if it has one, and delete its cookie."""
        if session := request.cookies.get(COOKIE):
            self._app.tokens.sign_out(session)
        set_cookie(request, response, COOKIE, "", 0, self.origin)

    def _session_customer(self, session: str) -> Customer:
        return Customer(customer_actor(self._app.tokens.authenticate(session, source=SOURCE)), has_link_session=True)

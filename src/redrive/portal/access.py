"""Identification of the portal's visitors, by the host application's login or by a single-use link."""

import hashlib
import re
from collections.abc import Awaitable, Callable
from contextlib import suppress
from operator import attrgetter
from typing import Any, Final, NamedTuple, cast

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import Response

from redrive.access.browser import set_cookie
from redrive.access.resolver import ResolveActor, resolve_actor
from redrive.access.tokens import SESSION_TTL_US
from redrive.domain.actor import Actor, Role, tenants_of
from redrive.domain.options import errors_at
from redrive.domain.values import check_label, tenant_name
from redrive.errors import ConfigError, Unauthenticated
lazy from redrive.app import Redrive

SOURCE: Final = "portal"
_COOKIE_PREFIX: Final = "portal_session_"
_COOKIE_NAME: Final = re.compile(rf"{_COOKIE_PREFIX}[0-9a-f]{{32}}")
MAX_ACCOUNTS: Final = 20
"""Sessions that a browser keeps. Their cookies take 2 KB, and proxies commonly refuse a header of 8 KB."""
ACCOUNT_PARAMETER: Final = "portal_account"
"""Query parameter that keeps a tab in its account. It selects among the visitor's sign-ins, and grants no access."""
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
        """A digest of the tenant. Each URL and form carries it, so that neither can reach another tenant.

        A read-only link has an account of its own, so that its session does not replace one with full access.
        """
        suffix = "\0read-only" if self.has_link_session and self.actor.read_only else ""
        return hashlib.sha256((self.tenant + suffix).encode()).hexdigest()[:32]

    @property
    def label(self) -> str:
        return f"{self.tenant} (read-only)" if self.actor.read_only else self.tenant


def customer_actor(identity: object, name: str = "customer") -> Actor:
    """Convert a resolver's result to an actor with the customer role, whatever role it had.

    Raises:
        ConfigError: ``identity`` is neither a tenant name nor an actor for exactly one whole tenant.
    """
    with errors_at("the result of resolve_tenant", param="resolve_tenant", kind=ConfigError):
        if isinstance(identity, Actor):
            tenants, event_types = tenants_of(identity), identity.event_types
            return Actor(identity, Role.CUSTOMER, SOURCE, tenants, event_types, read_only=identity.read_only)
        return Actor(
            name, Role.CUSTOMER, SOURCE, frozenset({check_label(tenant_name(cast("str", identity)), "tenant")})
        )


class PortalAccess:
    """Sign-in and sessions. The host application's login takes precedence over a link's session.

    A browser has one session cookie for each account, so that opening a link does not affect another account's tabs.
    """

    def __init__(self, app: Redrive, resolve_tenant: ResolveTenant | None, origin: str | None) -> None:
        self._app = app
        self._resolve_tenant = resolve_tenant
        self.origin = origin

    async def customers(self, request: Request, account: str | None) -> list[Customer]:
        """Return the visitor of the host's login, whatever its account, or else those of the browser's sessions.

        If ``account`` is set, other accounts' sessions are left out.
        """
        if self._resolve_tenant is not None:
            identity = await resolve_actor(cast("ResolveActor", self._resolve_tenant), request)
            if identity is not None:
                return [Customer(customer_actor(identity))]
        sessions = await run_in_threadpool(self._sessions, request, account)
        return sorted({customer.account: customer for customer in sessions.values()}.values(), key=attrgetter("label"))

    def use_link(self, token: str) -> tuple[str, Customer]:
        """Exchange a link's token for a session secret and its visitor. Raises :class:`Unauthenticated`."""
        session = self._app.tokens._sign_in(token, source=SOURCE)
        return session, self._session_customer(session)

    def open_session(self, request: Request, response: Response, session: str, account: str) -> None:
        """Set the account's session cookie, and delete the oldest cookies if there are too many."""
        own_name = _cookie_name(account)
        set_cookie(request, response, own_name, session, SESSION_TTL_US // 1_000_000, self.origin)
        other_names = [name for name in _cookie_names(request) if name != own_name]
        for name in other_names[: 1 - MAX_ACCOUNTS]:
            set_cookie(request, response, name, "", 0, self.origin)

    def close_sessions(self, request: Request, response: Response, account: str | None) -> None:
        """End the browser's sessions in an account's tenant, or all of them for None, and delete their cookies."""
        sessions = self._sessions(request, None)
        tenants = {customer.tenant for customer in sessions.values() if account in (None, customer.account)}
        for name in [name for name, customer in sessions.items() if customer.tenant in tenants]:
            self._app.tokens._sign_out(request.cookies[name])
            set_cookie(request, response, name, "", 0, self.origin)

    def _sessions(self, request: Request, account: str | None) -> dict[str, Customer]:
        """Return the visitors of the valid sessions, by cookie name. The ledger decides a session's account."""
        sessions = {}
        names = [name for name in _cookie_names(request) if account is None or name == _cookie_name(account)]
        for name in names[-2 * MAX_ACCOUNTS :]:  # links that open at the same moment can exceed the limit
            with suppress(Unauthenticated):
                sessions[name] = self._session_customer(request.cookies[name])
        return {name: customer for name, customer in sessions.items() if account in (None, customer.account)}

    def _session_customer(self, session: str) -> Customer:
        return Customer(customer_actor(self._app.tokens.authenticate(session, source=SOURCE)), has_link_session=True)


def _cookie_name(account: str) -> str:
    return _COOKIE_PREFIX + account


def _cookie_names(request: Request) -> list[str]:
    """Return the names of the session cookies. Browsers send the oldest first (RFC 6265, section 5.4)."""
    return [name for name in request.cookies if _COOKIE_NAME.fullmatch(name)]

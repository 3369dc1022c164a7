"""``token``: manage access tokens for the console and the API."""

from collections.abc import Sequence
from typing import Annotated

import typer

from redrive.cli.command import WhyNot, command
from redrive.cli.output import format_time
from redrive.cli.session import CliSession
from redrive.domain.actor import Role
from redrive.domain.selectors import without_none
from redrive.domain.text import plural
from redrive.domain.values import duration_us
from redrive.errors import InvalidInput
lazy from redrive.access.tokens import TokenView

group = typer.Typer(help="Manage access tokens for the console and the API.", no_args_is_help=True)


def create(
    session: CliSession,
    role: Annotated[
        str,
        typer.Option(
            "--role", help="Role to grant: viewer, operator, approver, admin, customer or portal", metavar="ROLE"
        ),
    ],
    name: Annotated[
        str | None,
        typer.Option(
            "--name", help="Name under which the token's actions are audited (default: your actor name)", metavar="NAME"
        ),
    ] = None,
    only: Annotated[
        list[str] | None,
        typer.Option(
            "--only",
            "--only-tenant",
            "--tenant",
            help="Restrict the token to this tenant; repeatable (default: all)",
            metavar="TENANT",
        ),
    ] = None,
    event_type: Annotated[
        list[str] | None,
        typer.Option(
            "--event-type",
            help="Restrict the token to event types, such as order.paid or order.**; repeatable (default: all)",
            metavar="FILTER",
        ),
    ] = None,
    lasts: Annotated[str, typer.Option("--for", help="Lifetime of the token", metavar="TIME")] = "90d",
) -> int | None:
    """Create an access token and print it.

    The token is shown only once, because the ledger stores only its hash.

    A viewer has read-only access. An operator can also pause deliveries and run replays. An approver can also approve
    other people's replay plans. An admin can do everything. A customer can only manage the webhook endpoints of the
    one tenant in --tenant. The portal role can only create and revoke portal links.

    Example: redrive token create --role viewer --name dashboard --for 30d
    """
    if Role.read(role) is Role.CUSTOMER and len(set(only or ())) != 1:
        raise InvalidInput(
            "the customer role requires exactly one tenant", param="tenant", hint="pass --tenant NAME once"
        )
    secret, view = session.app().tokens.create(
        name or session.settings.actor,
        Role.read(role),
        **without_none(tenants=only or None, event_types=event_type or None),
        lasts_us=duration_us(lasts, "for"),
        actor=session.actor,
    )
    if not session.out.is_table:
        session.out.document({"token": secret, **view.as_dict()})
        return 0
    session.out.raw(secret)
    session.out.note(f"expires {format_time(view.expires_at, session.now())}")
    session.out.note(f"for {view.actor}, {Role.read(view.role).person}; revoke it: redrive token revoke {view.id}")
    return 0


def list_(session: CliSession) -> int | None:
    """List all tokens, including expired and revoked ones, newest first.

    Example: redrive token list
    """
    tokens = session.app().tokens.list()
    if not session.out.is_table:
        session.out.records(view.as_dict() for view in tokens)
        return 0
    if not tokens:
        session.out.note("no tokens; create one with: redrive token create --role operator")
        return 0
    print_tokens(session, tokens)
    return 0


def print_tokens(session: CliSession, tokens: Sequence[TokenView]) -> None:
    """Print a table of tokens."""
    now = session.now()
    rows = [
        (
            view.id,
            view.actor,
            view.role,
            "all" if view.tenants is None else ", ".join(view.tenants),
            _describe_work(view),
            "revoked" if view.revoked_at is not None else "expired" if view.expires_at <= now else "good",
            format_time(view.expires_at, now),
        )
        for view in tokens
    ]
    session.out.table(("ID", "WHO", "ROLE", "TENANTS", "EVENTS", "STATE", "EXPIRES"), rows)


def _describe_work(token: TokenView) -> str:
    if token.role == Role.CUSTOMER.label:
        return "its endpoints"
    if token.role == Role.PORTAL.label:
        return "portal links"
    return "all work" if token.event_types is None else ", ".join(token.event_types)


def revoke(
    session: CliSession,
    token: Annotated[str, typer.Argument(help="Token ID (tok_...)", metavar="ID")],
    reason: WhyNot = None,
) -> int | None:
    """Revoke a token and end its console sessions immediately.

    Example: redrive token revoke tok_01j9x6m2q8r4t7v0 --reason leaked
    """
    view = session.app().tokens.revoke(token, reason=reason, actor=session.actor)
    if not session.out.is_table:
        session.out.document(view.as_dict())
        return 0
    session.out.line(f"revoked {view.id} of {view.actor}")
    return 0


def portal_link(
    session: CliSession,
    portal_url: Annotated[str, typer.Argument(help="URL or path at which the portal is served", metavar="PORTAL_URL")],
    tenant: Annotated[str, typer.Option("--tenant", help="Tenant whose portal the link opens", metavar="TENANT")],
    user: Annotated[
        str, typer.Option("--user", help="Name under which the visitor's changes are audited", metavar="NAME")
    ] = "customer",
    expires_in: Annotated[
        str, typer.Option("--for", help="Time within which the link must be opened, up to 1d", metavar="TIME")
    ] = "15m",
    read_only: Annotated[
        bool, typer.Option("--read-only", help="Refuse the visitor's changes, and hide signing secrets")
    ] = False,
) -> int | None:
    """Create a link that opens a tenant's portal once, and print it.

    Example: redrive token portal-link https://webhooks.example.com --tenant acme --read-only
    """
    endpoints = session.backend().endpoints(tenant)
    url = endpoints.portal_link(portal_url, user=user, expires_in=expires_in, read_only=read_only, actor=session.actor)
    if session.out.is_table:
        session.out.raw(url)
    else:
        session.out.document({"url": url})
    return 0


def revoke_sessions(
    session: CliSession,
    tenant: Annotated[
        str | None,
        typer.Option(
            "--tenant",
            help="Tenant whose portal links and sessions to revoke (default: the tenant setting, or all tenants)",
            metavar="TENANT",
        ),
    ] = None,
    user: Annotated[
        str | None,
        typer.Option("--user", help="User whose links and sessions to revoke (default: all users)", metavar="NAME"),
    ] = None,
    reason: WhyNot = None,
) -> int | None:
    """Revoke the sign-in links and end the sessions of a tenant or a user.

    Pass --tenant, --user or both. Without a tenant, the user is signed out of every tenant's portal and the console.
    Tokens remain valid.

    Example: redrive token revoke-sessions --tenant acme --user user-17 --reason "left the company"
    """
    if tenant is None and user is None:
        raise InvalidInput("pass --tenant, --user or both to select the sessions to revoke", param="tenant")
    selectors = without_none(tenant=tenant, user=user)
    revocation = session.backend().tokens.revoke_sessions(**selectors, reason=reason, actor=session.actor)
    if not session.out.is_table:
        session.out.document(revocation.as_dict())
        return 0
    scope = "" if session.selected_tenant is None else f" in tenant {session.selected_tenant}"
    session.out.line(f"revoked {plural(revocation.links, 'link')} and {plural(revocation.sessions, 'session')}{scope}")
    return 0


command(group, "create", settings=("actor",), changes=True)(create)
command(group, "list")(list_)
command(group, "revoke", settings=("actor",), changes=True)(revoke)
command(group, "portal-link", settings=("actor",), changes=True)(portal_link)
command(group, "revoke-sessions", settings=("actor",), changes=True)(revoke_sessions)

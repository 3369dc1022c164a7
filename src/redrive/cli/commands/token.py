"""``token``: manage access tokens for the console and the API."""

from collections.abc import Sequence
from typing import Annotated, Any

import typer

from redrive.access.tokens import Tokens, TokenView
from redrive.cli.command import command
from redrive.cli.operation_options import operation_command
from redrive.cli.output import format_time
from redrive.cli.session import CliSession
from redrive.domain.actor import Role
from redrive.domain.text import plural
from redrive.errors import InvalidInput


@operation_command(
    "token create", Tokens.create, flags={"tenants": "--only", "event_types": "--event-type", "lasts_us": "--for"}
)
def create(
    session: CliSession,
    options: dict[str, Any],
    name: Annotated[
        str | None,
        typer.Option(
            "--name", help="Name under which the token's actions are audited (default: your actor name)", metavar="NAME"
        ),
    ] = None,
) -> None:
    """Create an access token and print it.

    The token is shown only once, because the ledger stores only its hash.

    A viewer has read-only access. An operator can also pause deliveries and run replays. An approver can also approve
    other people's replay plans. An admin can do everything. A customer can only manage the webhook endpoints of the
    one tenant in --only. The portal role can only create and revoke portal links.

    Example: redrive token create --role viewer --name dashboard --for 30d
    """
    if options["role"] is Role.CUSTOMER and len(set(options.get("tenants", ()))) != 1:
        raise InvalidInput(
            "the customer role requires exactly one tenant", param="tenant", hint="pass --only NAME once"
        )
    secret, view = session.app().tokens.create(name or session.settings.actor, **options, actor=session.actor)
    if not session.out.is_table:
        session.out.document({"token": secret, **view.as_dict()})
        return
    session.out.raw(secret)
    session.out.note(f"expires {format_time(view.expires_at, session.now())}")
    session.out.note(f"for {view.actor}, {Role.read(view.role).person}; revoke it: redrive token revoke {view.id}")


@command("token list")
def list_(session: CliSession) -> None:
    """List all tokens, including expired and revoked ones, newest first.

    Example: redrive token list
    """
    tokens = session.app().tokens.list()
    if not session.out.is_table:
        session.out.records(view.as_dict() for view in tokens)
    elif not tokens:
        session.out.note("no tokens; create one with: redrive token create --role operator")
    else:
        print_tokens(session, tokens)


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


@operation_command("token revoke", Tokens.revoke, without=("token_id",))
def revoke(
    session: CliSession,
    token: Annotated[str, typer.Argument(help="Token ID (tok_...)", metavar="ID")],
    options: dict[str, Any],
) -> None:
    """Revoke a token and end its console sessions immediately.

    Example: redrive token revoke tok_01j9x6m2q8r4t7v0 --reason leaked
    """
    view = session.app().tokens.revoke(token, **options, actor=session.actor)
    session.out.result((f"revoked {view.id} of {view.actor}"), view.as_dict())


@operation_command("token revoke-sessions", Tokens.revoke_sessions)
def revoke_sessions(session: CliSession, options: dict[str, Any]) -> None:
    """Revoke the sign-in links and end the sessions of a tenant or a user.

    Pass --tenant, --user or both. Without a tenant, the user is signed out of every tenant's portal and the console.
    Tokens remain valid.

    Example: redrive token revoke-sessions --tenant acme --user user-17 --reason "left the company"
    """
    revocation = session.backend().tokens.revoke_sessions(**options, actor=session.actor)
    scope = "" if session.selected_tenant is None else f" in tenant {session.selected_tenant}"
    counts = f"{plural(revocation.links, 'link')} and {plural(revocation.sessions, 'session')}"
    session.out.result(f"revoked {counts}{scope}", revocation.as_dict())

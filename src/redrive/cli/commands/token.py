"""``token``: manage access tokens for the console and the API."""

from __future__ import annotations

from typing import Annotated

import typer

from redrive.cli.command import WhyNot, command
from redrive.cli.output import when
from redrive.cli.session import Session
from redrive.domain.actor import Role
from redrive.domain.values import duration_us

group = typer.Typer(help="Access tokens for the console and the API: create, list, revoke.", no_args_is_help=True)


def create(
    session: Session,
    role: Annotated[str, typer.Option("--role", help="viewer, operator, approver or admin", metavar="ROLE")],
    name: Annotated[
        str | None, typer.Option("--name", help="Who is on record for what is done with it (you)", metavar="NAME")
    ] = None,
    only: Annotated[
        list[str] | None, typer.Option("--only", help="Only this tenant's work; repeatable", metavar="TENANT")
    ] = None,
    event_type: Annotated[
        list[str] | None,
        typer.Option(
            "--event-type", help="Only the work of these events: order.paid, order.**; repeatable", metavar="FILTER"
        ),
    ] = None,
    lasts: Annotated[str, typer.Option("--for", help="How long it is good", metavar="TIME")] = "90d",
) -> int | None:
    """Create an access token and print it.

    The token is shown only once, because the ledger stores only its hash.

    A viewer has read-only access. An operator can also pause deliveries and run replays. An approver can also approve
    other people's replay plans. An admin can do everything.

    Example: redrive token create --role viewer --name dashboard --for 30d
    """
    secret, view = session.app().tokens.create(
        name or session.settings.actor,
        Role.read(role),
        tenants=only or None,
        event_types=event_type or None,
        lasts_us=duration_us(lasts, "for"),
        actor=session.actor,
    )
    if not session.out.is_table:
        session.out.document({"token": secret, **view.as_dict()})
        return 0
    session.out.raw(secret)
    session.out.note(f"for {view.actor}, {Role.read(view.role).person}; revoke it: redrive token revoke {view.id}")
    return 0


def list_(session: Session) -> int | None:
    """List all tokens, including expired and revoked ones, newest first."""
    found = session.app().tokens.list()
    if not session.out.is_table:
        session.out.records(view.as_dict() for view in found)
        return 0
    if not found:
        session.out.note("there is no token; redrive token create makes one")
        return 0
    now = session.now()
    rows = [
        (
            view.id,
            view.actor,
            view.role,
            "all" if view.tenants is None else ", ".join(view.tenants),
            "all work" if view.event_types is None else ", ".join(view.event_types),
            "revoked" if view.revoked_at is not None else "expired" if view.expires_at <= now else "good",
            when(view.expires_at, now),
        )
        for view in found
    ]
    session.out.table(("ID", "WHO", "ROLE", "TENANTS", "EVENTS", "STATE", "EXPIRES"), rows)
    return 0


def revoke(
    session: Session, token: Annotated[str, typer.Argument(help="tok_...", metavar="ID")], reason: WhyNot = None
) -> int | None:
    """Revoke a token and end its console sessions immediately."""
    view = session.app().tokens.revoke(token, reason=reason, actor=session.actor)
    if not session.out.is_table:
        session.out.document(view.as_dict())
        return 0
    session.out.line(f"{view.id} of {view.actor} opens nothing any more")
    return 0


command(group, "create", settings=("actor",))(create)
command(group, "list")(list_)
command(group, "revoke", settings=("actor",))(revoke)

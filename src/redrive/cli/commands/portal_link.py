"""``token portal-link``. It has its own module, so that the other token commands do not import the endpoints."""

from typing import Annotated, Any

import typer

from redrive.cli.command import command
from redrive.cli.operation_options import operation_options
from redrive.cli.session import CliSession
from redrive.endpoints.service import Endpoints


@command(
    "token portal-link",
    settings=("actor",),
    options=operation_options(Endpoints.portal_link, without=("portal_url",), flags={"expires_in": "--for"}),
    changes=True,
)
def portal_link(
    session: CliSession,
    portal_url: Annotated[str, typer.Argument(help="URL or path at which the portal is served", metavar="PORTAL_URL")],
    tenant: Annotated[str, typer.Option("--tenant", help="Tenant whose portal the link opens", metavar="TENANT")],
    options: dict[str, Any],
) -> None:
    """Create a link that opens a tenant's portal once, and print it.

    Example: redrive token portal-link https://webhooks.example.com --tenant acme --read-only
    """
    endpoints = session.backend().endpoints(tenant)
    url = endpoints.portal_link(portal_url, **options, actor=session.actor)
    if session.out.is_table:
        session.out.raw(url)
    else:
        session.out.document({"url": url})

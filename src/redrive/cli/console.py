"""Serves the console and the API for ``redrive up``."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from importlib.util import find_spec
from typing import Final
from urllib.parse import urlsplit

from redrive.cli.session import CliSession
from redrive.domain.actor import Role

_REQUIRED_PACKAGES: Final = ("starlette", "jinja2", "uvicorn")


@contextlib.contextmanager
def serve_console(session: CliSession) -> Iterator[None]:
    """Serve the console and the API for the duration of the block, and print the console's URL."""
    address = session.settings.console
    if address is None:
        yield
        return
    if any(find_spec(name) is None for name in _REQUIRED_PACKAGES):
        session.out.note("console: not installed; pip install 'redrive[console]' adds it")
        yield
        return
    from redrive.api import Api
    from redrive.api.application import beside
    from redrive.console import Console
    from redrive.console.server import AsgiServer, under_prefix

    app, settings = session.app(), session.settings
    public_url = urlsplit(settings.public_url or "")
    origin = f"{public_url.scheme}://{public_url.netloc}" if public_url.netloc else None
    # The session has already applied the configuration, including --config and --profile.
    site = beside(Api(app, origin=origin, read_config=False), Console(app, origin=origin, read_config=False))
    # A proxy expects a fixed port, so do not fall back to a free one.
    fixed_port = settings.is_set("console") or settings.is_set("public_url")
    server = AsgiServer(
        under_prefix(site, public_url.path), *address, only=fixed_port, trusted_proxies=settings.trusted_proxies
    )
    try:
        url = (origin or server.address) + public_url.path
        if settings.sign_in_link:
            link = app.tokens.create_sign_in_link(settings.actor, Role.ADMIN)
            session.out.note(f"console: {url}/sign-in/{link} (single-use link, valid for one hour)")
        else:
            session.out.note(f"console: {url}/ (sign in with a token from redrive token create --role admin)")
        yield
    finally:
        server.close()

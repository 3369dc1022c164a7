"""Serves the console, the API and the customer portal for ``redrive up``."""

import contextlib
import sys
from collections.abc import Iterator
from importlib.util import find_spec
from typing import Final
from urllib.parse import urlsplit

from redrive.cli.session import CliSession
from redrive.config.portal import DEFAULT_NAME
from redrive.domain.actor import Role
from redrive.domain.options import errors_at
from redrive.errors import ConfigError
lazy from redrive.runtime.internals import AppInternals

_REQUIRED_PACKAGES: Final = ("starlette", "jinja2", "uvicorn")


@contextlib.contextmanager
def serve_sites(session: CliSession) -> Iterator[None]:
    """Serve the configured sites for the duration of the block."""
    with _serve_portal(session), serve_console(session):
        yield


@contextlib.contextmanager
def serve_console(session: CliSession) -> Iterator[None]:
    """Serve the console and the API for the duration of the block, and print the console's URL."""
    address = session.settings.console
    if address is None:
        yield
        return
    if not _is_installed():
        session.out.note("console: not installed; pip install 'redrive[console]' adds it")
        yield
        return
    from redrive.api import Api
    from redrive.api.application import beside
    from redrive.console import Console
    from redrive.console.server import AsgiServer, under_prefix

    app, settings = session.app(), session.settings
    AppInternals(app).register_policies()  # before requests arrive, so that no page waits for the imports
    origin, prefix = _split_url(settings.public_url)
    site = beside(Api(app, origin=origin), Console(app, origin=origin))
    # A proxy expects a fixed port, so do not fall back to a free one.
    fixed_port = settings.is_set("console") or settings.is_set("public_url")
    server = AsgiServer(under_prefix(site, prefix), *address, only=fixed_port, trusted_proxies=settings.trusted_proxies)
    try:
        url = (origin or server.address) + prefix
        if sys.stderr.isatty():  # anything else may be a log
            link = app.tokens._create_sign_in_link(settings.actor, Role.ADMIN)
            session.out.note(f"console: {url}/sign-in/{link} (single-use link, valid for one hour)")
        else:
            session.out.note(f"console: {url}/ (sign in with a token from redrive token create --role admin)")
        yield
    finally:
        server.close()


@contextlib.contextmanager
def _serve_portal(session: CliSession) -> Iterator[None]:
    """Serve the portal on its own socket, so that no request of a customer can reach the console or the API."""
    settings = session.settings
    if settings.portal is None:
        yield
        return
    if not _is_installed():
        raise ConfigError("the portal is not installed", param="portal", hint="pip install 'redrive[console]'")
    from redrive.console.server import AsgiServer, under_prefix
    from redrive.portal import Portal

    app = session.app()
    # Raises without a readable key, which customers need to add endpoints.
    _ = AppInternals(app).signing.keys.current_id
    origin, prefix = _split_url(settings.portal_url)
    with errors_at("portal_options", param="portal_options", kind=ConfigError):
        portal = Portal(app, origin=origin, **(settings.portal_options or {"name": DEFAULT_NAME}))
    server = AsgiServer(
        under_prefix(portal, prefix),
        *settings.portal,
        only=True,
        trusted_proxies=settings.trusted_proxies,
        name="portal",
    )
    with contextlib.closing(server):
        session.out.note(f"portal: {origin or server.address}{prefix}/ (customers sign in with portal links)")
        yield


def _is_installed() -> bool:
    return all(find_spec(name) is not None for name in _REQUIRED_PACKAGES)


def _split_url(public_url: str | None) -> tuple[str | None, str]:
    """Return a public URL's origin, if it has one, and its path prefix."""
    parts = urlsplit(public_url or "")
    return f"{parts.scheme}://{parts.netloc}" if parts.netloc else None, parts.path

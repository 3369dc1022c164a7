"""Serves the console and the API for ``redrive up``."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from importlib.util import find_spec
from typing import Final

from redrive.cli.session import Session
from redrive.domain.actor import Role

_NEEDED: Final = ("starlette", "jinja2", "uvicorn")


@contextlib.contextmanager
def served(session: Session) -> Iterator[None]:
    """Serve the console and the API for the duration of the block, and print a single-use sign-in link."""
    place = session.settings.console
    if place is None:
        yield
        return
    if any(find_spec(name) is None for name in _NEEDED):
        session.out.note("console: not installed; pip install 'redrive[console]' adds it")
        yield
        return
    from redrive.api import Api
    from redrive.api.application import beside
    from redrive.console import Console
    from redrive.console.server import Server

    app = session.app()
    server = Server(beside(Api(app), Console(app)), *place, only=session.settings.is_set("console"))
    try:
        link = app.tokens.link(session.settings.actor, Role.ADMIN)
        session.out.note(f"console: {server.address}/sign-in/{link} (single-use link, valid for one hour)")
        yield
    finally:
        server.close()

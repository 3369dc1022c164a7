"""The console and the portal as blueprints, behind the Flask application's login."""

from collections.abc import Callable
from functools import cache
from operator import attrgetter
from typing import Any

from flask import Blueprint, Request, abort, current_app, request
from starlette.types import ASGIApp
from werkzeug import Response

from redrive.app import Redrive
from redrive.domain.actor import Actor
from redrive.domain.hints import HintBuilder
from redrive.errors import ConfigError

try:
    from redrive.contrib.flask.asgi_adapter import call_asgi, save_request_body
except ModuleNotFoundError as exc:
    raise ConfigError(
        f"the console and the portal need the {exc.name} package", hint='pip install "redrive[flask,console]"'
    ) from exc


Resolver = Callable[[Request], object]


def console_blueprint(jobs: Redrive, resolve_actor: Resolver | None, origin: str | None, command: str) -> Blueprint:
    """Return the console's blueprint. Only its health URL bypasses ``resolve_actor``."""
    hints = HintBuilder.from_options({}, program=command)

    @cache
    def console() -> ASGIApp:  # created on first use, because its replay rules depend on the bound ledger
        from redrive.console import Console

        return Console(jobs, resolve_actor=None if resolve_actor is None else attrgetter("user"), origin=origin)

    def serve(page: str = "", **_: object) -> Response:
        actor = None
        if resolve_actor is not None and page != "healthz":
            actor = _identify(resolve_actor)
            if not isinstance(actor, Actor):
                abort(403)
        return call_asgi(console(), page, user=actor, redrive_hints=hints)

    return _blueprint("redrive", "console", "/redrive", serve)


def portal_blueprint(jobs: Redrive, resolve_tenant: Resolver | None, **options: Any) -> Blueprint:
    """Return the portal's blueprint. ``options`` are the arguments of the portal."""
    from redrive.portal import Portal

    portal = Portal(jobs, resolve_tenant=attrgetter("user"), **options)

    def serve(page: str = "", **_: object) -> Response:
        return call_asgi(portal, page, user=None if resolve_tenant is None else _identify(resolve_tenant))

    return _blueprint("redrive_portal", "portal", "/webhooks", serve)


def _identify(resolve: Resolver) -> object:
    """Call a resolver as Flask calls a view. If it returns a response, end the request with that."""
    identity = current_app.ensure_sync(resolve)(request)
    if isinstance(identity, Response):
        abort(identity)
    return identity


def _blueprint(name: str, endpoint: str, url_prefix: str, view: Callable[..., Response]) -> Blueprint:
    blueprint = Blueprint(name, __name__, url_prefix=url_prefix)
    for rule in ("/", "/<path:page>"):
        blueprint.add_url_rule(rule, endpoint, view, methods=["GET", "POST"])

    @blueprint.url_value_preprocessor  # runs ahead of the application's before_request functions
    def prepare_request(*_: object) -> None:
        save_request_body()
        if (csrf := current_app.extensions.get("csrf")) is not None:
            csrf.exempt(blueprint)  # from Flask-WTF's check, because the pages check the origin of each POST

    return blueprint

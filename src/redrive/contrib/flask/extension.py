"""Connects a redrive application to a Flask application."""

import sys
from collections.abc import Callable
from typing import Any, Final

from flask import Blueprint, Flask, Request, appcontext_pushed

from redrive.app import Redrive
from redrive.contrib.flask.command import FLASK_COMMAND, RedriveCommand, default_program, prepare_child_processes
from redrive.contrib.flask.migrations import hide_ledger_from_autogenerate, is_ledger_hidden
from redrive.errors import ConfigError
from redrive.hints import set_default_program
from redrive.process.argument_types import require_type

_BIND_HINT: Final = "to choose the ledger yourself, use FlaskRedrive(jobs, bind=False)"


class FlaskRedrive:
    """A Flask extension that runs each job in an application context, and adds the ``flask redrive`` command.

    Args:
        jobs: The application on which your tasks are declared.
        bind: Keep the ledger in Flask-SQLAlchemy's default database, if the Flask application has that extension. Set
            it to False if the ledger has a database of its own, or to call ``jobs.bind`` yourself.
    """

    def __init__(self, jobs: Redrive, *, bind: bool = True) -> None:
        require_type(jobs, Redrive, "jobs")
        self.jobs = jobs
        self._should_bind = bind
        self._unbound_app: Flask | None = None
        """The current Flask application, while it has no Flask-SQLAlchemy engine to bind."""

    def init_app(self, app: Flask) -> None:
        """Set up a Flask application, without opening a connection. Call this after your other extensions' set-up.

        If a factory creates several Flask applications, as in tests, jobs and the ledger follow the latest one. With
        ``TESTING``, only the webhook settings of ``redrive.toml`` and the ``REDRIVE_`` variables apply.

        Args:
            app: The Flask application.

        Raises:
            ConfigError: Flask-SQLAlchemy is configured but not yet set up, or its database cannot hold the ledger.
        """
        set_default_program(default_program())
        self.jobs._skip_settings("test database", app.testing)
        if self._should_bind:
            self._bind(app)
        self.jobs._flask_app = app
        self.jobs._is_hidden_from_alembic = lambda: is_ledger_hidden(app)
        app.extensions["redrive"] = self
        app.cli.add_command(RedriveCommand(self.jobs))
        prepare_child_processes(self.jobs)
        hide_ledger_from_autogenerate(app)
        appcontext_pushed.connect(self._connect_later_extensions, app)

    def _bind(self, app: Flask) -> None:
        self._unbound_app = None
        if (db := app.extensions.get("sqlalchemy")) is not None:
            with app.app_context():
                engine = db.engines.get(None)
            if engine is None:
                hint = f"set SQLALCHEMY_DATABASE_URI; {_BIND_HINT}"
                raise ConfigError("Flask-SQLAlchemy has no default database for the ledger", hint=hint)
            try:
                self.jobs.bind(engine)
            except ConfigError as exc:
                exc.hint = f"{exc.hint}; " * bool(exc.hint) + _BIND_HINT
                raise
        elif "flask_sqlalchemy" in sys.modules and app.config.get("SQLALCHEMY_DATABASE_URI"):
            raise ConfigError(
                "FlaskRedrive.init_app() was called before Flask-SQLAlchemy was set up",
                hint=f"call db.init_app(app) first; {_BIND_HINT}",
            )
        else:
            self._unbound_app = app

    def _connect_later_extensions(self, app: Flask, **_: object) -> None:
        """Handle the extensions that were configured after :meth:`init_app`. Using them takes a context."""
        hide_ledger_from_autogenerate(app)
        if app is self.jobs._flask_app:  # a test fixture usually sets TESTING after it has called the factory
            self.jobs._skip_settings("test database", app.testing)
        if app is self._unbound_app and "sqlalchemy" in app.extensions:
            self._bind(app)

    def console(
        self,
        *,
        resolve_actor: Callable[[Request], object] | None = None,
        origin: str | None = None,
        command: str = FLASK_COMMAND,
    ) -> Blueprint:
        """Return a blueprint that serves the operator console, by default at ``/redrive``.

        Args:
            resolve_actor: A function that takes Flask's request, and returns the user's ``Actor``, or None to deny
                access. It can also return a response, as ``login_required`` does. By default, users sign in with a
                token.
            origin: The console's public origin, such as ``https://ops.example.com``. Required only if a proxy rewrites
                the Host header.
            command: The start of the commands that the console suggests, such as ``flask --app shop redrive``.
        """
        from redrive.contrib.flask.blueprints import console_blueprint

        return console_blueprint(self.jobs, resolve_actor, origin, command)

    def portal(
        self, *, name: str, resolve_tenant: Callable[[Request], object] | None = None, **options: Any
    ) -> Blueprint:
        """Return a blueprint that serves the customer portal, by default at ``/webhooks``.

        Args:
            name: Your product's name.
            resolve_tenant: A function that takes Flask's request, and returns the signed-in user's tenant, an ``Actor``
                with one tenant, or None for an anonymous visitor. It can also return a response. By default, only
                portal links sign visitors in.
            **options: Other arguments of :class:`~redrive.portal.Portal`, such as ``login_url``.
        """
        from redrive.contrib.flask.blueprints import portal_blueprint

        return portal_blueprint(self.jobs, resolve_tenant, name=name, **options)

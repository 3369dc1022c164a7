"""The application of ``flask redrive``, as ``app``. In a child process, importing this runs the Flask factory."""

import json
import os
from importlib import import_module

from flask import Flask, current_app, has_app_context
from flask.cli import ScriptInfo, prepare_import

from redrive.app import Redrive
from redrive.contrib.flask.command import APP_VARIABLE, GROUP_VARIABLE
from redrive.errors import ConfigError


def _load_flask_app() -> Flask | None:
    if has_app_context():
        return None
    if (group := os.environ.get(GROUP_VARIABLE)) is not None:
        try:
            return _load_with_options(*json.loads(group))
        finally:  # the factory has replaced it, although this process has other arguments
            os.environ[GROUP_VARIABLE] = group
    import_path = os.environ.get(APP_VARIABLE)
    return None if import_path is None else ScriptInfo(import_path).load_app()


def _load_with_options(module: str | None, script: str, name: str, arguments: list[str]) -> Flask:
    """Have a custom ``FlaskGroup`` parse the parent's options and create the application, but run no command."""
    group = getattr(import_module(module or prepare_import(script)), name)
    with group.make_context(group.name, arguments) as ctx:
        flask_app: Flask = ctx.ensure_object(ScriptInfo).load_app()
    return flask_app


_flask_app = _load_flask_app()


def __getattr__(name: str) -> Redrive:
    """Look ``app`` up for each command, because a test suite runs commands for many Flask applications."""
    if name != "app":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    flask_app = _flask_app or current_app
    if not flask_app or "redrive" not in flask_app.extensions:
        raise ConfigError(
            "this process cannot import the Flask application",
            param="app",
            hint="pass --app MODULE to the flask command, or set FLASK_APP",
        )
    with flask_app.app_context():  # connects the extensions that were set up after redrive's
        jobs: Redrive = flask_app.extensions["redrive"].jobs
    return jobs

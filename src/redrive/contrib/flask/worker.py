"""The application of ``flask redrive``, as ``app``. In a child process, importing this runs the Flask factory."""

from __future__ import annotations

import os

from flask import Flask, current_app, has_app_context
from flask.cli import ScriptInfo

from redrive.app import Redrive
from redrive.contrib.flask.command import APP_VARIABLE
from redrive.errors import ConfigError


def _load_flask_app() -> Flask | None:
    import_path = os.environ.get(APP_VARIABLE)
    return None if import_path is None or has_app_context() else ScriptInfo(import_path).load_app()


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

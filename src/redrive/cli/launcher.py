"""Runs the CLI as a subcommand of a framework's own command, such as ``manage.py`` or ``flask``."""

import os
import sys
from collections.abc import Sequence
from typing import Final

from redrive.cli.main import application, first_word
from redrive.cli.session import LAUNCHER_VARIABLE
lazy from redrive.app import Redrive

loaded_apps: Final[dict[str, Redrive]] = {}
"""The application that the framework has already loaded, by its import path. A reloader does not import one itself."""


def launch(arguments: Sequence[str], *, app: str, program: str, loaded_app: Redrive | None = None) -> None:
    """Run a command for ``app``, given as ``module:attribute``, and exit. Suggested commands start with ``program``."""
    if first_word(arguments) in ("worker", "up"):
        # Child processes do not run the framework's command, so they need its import path.
        os.environ["PYTHONPATH"] = os.pathsep.join(map(os.path.abspath, sys.path))
        if loaded_app is not None:
            loaded_apps[app] = loaded_app
    os.environ[LAUNCHER_VARIABLE] = f"{app} {program}"
    application()(["--app", app, *(arguments or ["--help"])], prog_name=program)

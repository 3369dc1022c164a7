"""``flask redrive``: the ``redrive`` command for a Flask application's ledger and tasks."""

import json
import os
import shlex
import sys
from dataclasses import replace
from pathlib import Path
from typing import Final

import click
from flask.cli import FlaskGroup, ScriptInfo, cli

from redrive.app import Redrive
lazy from redrive.cli.launcher import launch
lazy from redrive.runtime import isolation, main_guard

FLASK_COMMAND: Final = "flask redrive"
WORKER_APP: Final = "redrive.contrib.flask.worker:app"
APP_VARIABLE: Final = "_REDRIVE_FLASK_APP"
"""The value of Flask's ``--app`` option, for child processes. If it is empty, Flask searches for the application."""
GROUP_VARIABLE: Final = "_REDRIVE_FLASK_GROUP"
"""For the child processes of a custom ``FlaskGroup``: its module, script, global name and arguments, as JSON."""


class RedriveCommand(click.Command):
    """Passes its arguments to the ``redrive`` command."""

    def __init__(self, jobs: Redrive) -> None:
        super().__init__("redrive", help="Run a redrive command, such as worker.")
        self._jobs = jobs

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Bypass Click's parser, which would consume ``--help`` and ``--``."""
        ctx.args = args
        return args

    def invoke(self, ctx: click.Context) -> None:
        """Run the command, and exit with its status."""
        prepare_child_processes(self._jobs)  # a custom script may have created the application before Click started
        attribution = self._jobs._path, self._jobs._producer_name
        try:
            with ctx.ensure_object(ScriptInfo).load_app().app_context():
                launch(ctx.args, app=WORKER_APP, program=_program(ctx), loaded_app=self._jobs)
        finally:  # the CLI marks new jobs as its own, but a test continues after the command
            self._jobs._path, self._jobs._producer_name = attribution


def _program(ctx: click.Context) -> str:
    """Return the user's command line up to ``redrive``, with Flask's options such as ``--app`` and ``--env-file``."""
    end = len(sys.argv) - len(ctx.args)
    if end < 2 or sys.argv[end - 1 :] != [ctx.info_name, *ctx.args]:  # called from Python
        return FLASK_COMMAND
    if sys.argv[0].endswith(".py"):  # python -m flask, or a custom script
        executable, *words = sys.orig_argv[: len(sys.orig_argv) - len(ctx.args)]
    else:
        executable, *words = sys.argv[:end]
    return shlex.join([Path(executable).name, *words])


def default_program() -> str:
    """Return the start of suggested commands, with the ``--app`` option of a running command such as ``flask run``."""
    import_path = _import_path()
    return shlex.join(["flask", "--app", import_path, "redrive"]) if import_path else FLASK_COMMAND


def prepare_child_processes(jobs: Redrive) -> None:
    """Under any Flask command, make a worker's child processes create the Flask application as that command does."""
    import_path, group = _import_path(), _custom_group()
    if import_path is None and group is None:
        return
    for name, value in ((APP_VARIABLE, import_path), (GROUP_VARIABLE, group)):
        if value is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = value
    jobs._worker = replace(jobs._worker, solo_app=jobs._worker.solo_app or WORKER_APP)


def _custom_group() -> str | None:
    """Return the value of ``GROUP_VARIABLE``, or None if a child could not repeat the running group's options."""
    ctx = click.get_current_context(silent=True)
    if ctx is None or not isinstance(group := ctx.find_root().command, FlaskGroup) or group is cli:
        return None
    if (info := ctx.find_object(ScriptInfo)) is None or info.create_app is not group.create_app:
        return None
    try:
        _, subcommand, _ = group.make_parser(ctx.find_root()).parse_args(sys.argv[1:])
    except click.UsageError:  # the group was called from Python, with other arguments
        return None
    if not subcommand or (location := isolation.locate_app(group)) is None:
        return None
    if (location.module, location.file) == isolation.locate_module("__main__"):
        has_factory = getattr(group.create_app, "__module__", None) == "__main__"  # a child must import it anyway
        if not (location.file or ".py").endswith(".py") or (not has_factory and main_guard.unsafe_import_reason()):
            return None
    return json.dumps([location.module, location.file, location.name, sys.argv[1:]])


def _import_path() -> str | None:
    """Return the ``--app`` value that loads the running Flask command's application, or None if there is none."""
    ctx = click.get_current_context(silent=True)
    if ctx is None or (info := ctx.find_object(ScriptInfo)) is None:
        return None
    if (factory := info.create_app) is None:
        return info.app_import_path or ""
    if not (name := getattr(factory, "__qualname__", "")).isidentifier():
        return info.app_import_path
    return f"{sys.argv[0] if factory.__module__ == '__main__' else factory.__module__}:{name}()"

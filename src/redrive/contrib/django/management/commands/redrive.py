"""``manage.py redrive``: the ``redrive`` command for the project's ledger and tasks."""

import argparse
import contextlib
import shlex
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from django.core.management import BaseCommand, CommandError

from redrive.cli.launcher import launch
from redrive.contrib.django.application import MANAGE_COMMAND, WORKER_APP, app


class Command(BaseCommand):  # type: ignore[misc]
    """Passes its arguments to the ``redrive`` command."""

    help = "Runs a redrive command, such as worker or status. To list the commands, run: manage.py redrive --help"
    requires_system_checks = ()

    def add_arguments(self, parser: argparse.ArgumentParser) -> None:
        parser.add_argument("args", nargs=argparse.REMAINDER, metavar="command")

    def run_from_argv(self, argv: Sequence[str]) -> None:
        """Bypass Django's parser, whose ``-v``, ``--help`` and ``--version`` conflict with redrive's."""
        django_parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
        django_parser.add_argument("--settings")
        django_parser.add_argument("--pythonpath")
        django_options, arguments = django_parser.parse_known_args(argv[2:])
        given = (f"--{name}={value}" for name, value in vars(django_options).items() if value is not None)
        launch(arguments, app=WORKER_APP, program=shlex.join([*_launcher(argv[0]), "redrive", *given]), loaded_app=app)

    def handle(self, *args: str, **options: Any) -> None:
        """Run a command for ``call_command``, raising ``CommandError`` instead of exiting."""
        # The CLI marks new jobs as its own. Restore the application's values afterwards.
        attribution = app._path, app._producer_name
        try:
            with (
                contextlib.redirect_stdout(options.get("stdout") or sys.stdout),
                contextlib.redirect_stderr(options.get("stderr") or sys.stderr),
            ):
                launch(args, app=WORKER_APP, program=MANAGE_COMMAND, loaded_app=app)
        except SystemExit as exc:
            if exc.code:
                raise CommandError(f"redrive exited with status {exc.code}", returncode=exc.code) from None
        finally:
            app._path, app._producer_name = attribution


def _launcher(script: str) -> list[str]:
    """Return the words with which the user started Django, given ``sys.argv[0]``."""
    python = Path(sys.executable or "python").name
    if script.endswith("django/__main__.py"):
        return [python, "-m", "django"]
    return [python, script] if script.endswith(".py") else [script]

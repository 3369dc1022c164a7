"""Entry point of the ``redrive`` command.

Exit codes: 0 success (including an empty result), 1 failure, 2 invalid usage or configuration, 3 not confirmed, 4 the
ledger belongs to another environment, 5 work is blocked or failed again, 6 conflict with stored data, 8 still in
progress, 130 interrupted.
"""

from __future__ import annotations

import contextlib
import importlib
import os
import sys
from collections.abc import Sequence
from functools import cache
from typing import Annotated, Any, Final

import typer

from redrive import __version__
from redrive.cli.command import INTERRUPTED, UNWRITABLE, VALUED, CliGroup, root, silence_stdout, unexpected, unwritten
from redrive.cli.output import Output, OutputMode

TEXT = """Webhooks, jobs and cleanup sweeps with durable retries, a dead-letter queue and safe replay.

To send a first webhook, run redrive init, redrive destination add, redrive publish and redrive up.

Durations (TIME) have a unit, as in 500ms, 30s, 15m, 2h or 7d. Add --help to any command for its options."""


class RootGroup(CliGroup):
    """The top-level group. Reports every failure as a message and an exit code instead of a traceback."""

    def list_commands(self, ctx: Any) -> list[str]:
        """Return the names of the loaded commands, in the order of the help sections."""
        return sorted(super().list_commands(ctx), key=list(MODULES).index)

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        """Return the named command, labelled with its help section, or None if there is no such command."""
        command: Any = super().get_command(ctx, cmd_name)
        if command is not None:
            command.rich_help_panel = next(title for title, section in _SECTIONS.items() if cmd_name in section)
        return command

    def main(self, args: Sequence[str] | None = None, *extra_args: Any, **extra: Any) -> Any:
        """Run the command and exit with redrive's exit code. The JSON modes report usage errors as JSON too."""
        argv = list(sys.argv[1:] if args is None else args)
        if sys.stdout is None:  # The caller closed stdout (``>&-``).
            sys.stdout = open(os.devnull, "w")  # noqa: SIM115, PTH123 - stays open until exit
        extra["standalone_mode"] = False
        output = Output(_find_output_mode(argv), verbosity=_count_verbosity(argv))
        try:
            result = super().main(argv, *extra_args, **extra)
            sys.stdout.flush()
            status = result if isinstance(result, int) else 0
        except BrokenPipeError:
            silence_stdout()
            status = 0
        except (KeyboardInterrupt, typer.Abort):
            status = INTERRUPTED
        except OSError as exc:
            status = unwritten(output, exc) if exc.errno in UNWRITABLE else unexpected(output, exc)
        except Exception as exc:
            status = _report_usage_error(output, exc) if hasattr(exc, "format_message") else unexpected(output, exc)
        sys.exit(status)


def _report_usage_error(output: Output, exc: Any) -> int:
    message = str(exc.format_message()).rstrip(".")
    context = getattr(exc, "ctx", None)
    hint = f"see: {context.command_path} --help" if context is not None else None
    param = getattr(getattr(exc, "param", None), "name", None)
    if type(exc).__name__ == "NoArgsIsHelpError":
        output.err.print(message, soft_wrap=True)
    else:
        output.failure({"code": "usage", "message": message.replace("\n\t", " "), "param": param, "hint": hint})
    return 2


def _find_output_mode(argv: Sequence[str]) -> OutputMode:
    """Find the output mode without parsing the command line, which may be invalid."""
    mode = OutputMode.TABLE
    for previous_arg, arg in zip(("", *argv), argv, strict=False):
        value = None
        if previous_arg in ("-o", "--output"):
            value = arg
        elif arg.startswith("--output="):
            value = arg.partition("=")[2]
        elif arg.startswith("-o") and len(arg) > 2:
            value = arg[2:].removeprefix("=")
        with contextlib.suppress(ValueError):
            mode = OutputMode(value) if value is not None else mode
    return mode


def _count_verbosity(argv: Sequence[str]) -> int:
    return sum(arg in ("-v", "-vv", "--verbose") for arg in argv)


def _print_version(value: bool) -> None:
    if value:
        sys.stdout.write(f"redrive {__version__}\n")
        raise typer.Exit


Version = Annotated[
    bool, typer.Option("--version", help="Print the version and exit", is_eager=True, callback=_print_version)
]

_SECTIONS: Final = {
    "Set up": {
        "init": "setup",
        "migrate": "setup",
        "check": "setup",
        "rehearse": "rehearse",
        "config": "setup",
        "queue": "queue",
        "version": "setup",
    },
    "Run workers": {"up": "worker", "worker": "worker", "relay": "worker"},
    "Send webhooks and run jobs": {
        "publish": "enqueue",
        "destination": "destination",
        "schema": "schema",
        "enqueue": "enqueue",
        "schedule": "schedule",
    },
    "Monitor and troubleshoot": {
        "status": "status",
        "why": "why",
        "delivery": "delivery",
        "timeline": "timeline",
        "doctor": "doctor",
        "tune": "tune",
        "simulate": "simulate",
        "figures": "why",
        "metrics": "metrics",
        "envelope": "envelope",
    },
    "Control traffic": {"pause": "pause", "resume": "pause", "retry": "retry", "limit": "limit"},
    "Recover dead letters": {
        "dead": "dead_import",
        "replay": "replay",
        "resend": "resend",
        "plan": "plan",
        "release": "release",
    },
    "Clean up your tables": {"sweep": "sweep", "retention": "retention"},
    "Administer the ledger": {
        "token": "token",
        "audit": "audit",
        "verify": "verify",
        "backup": "backup",
        "ledger": "ledger",
        "purge": "purge",
    },
}
"""The sections of ``--help`` in order, each mapping its commands to their modules."""
MODULES: Final = {name: module for section in _SECTIONS.values() for name, module in section.items()}
"""The module that implements each top-level command."""


def application(first: str | None = None) -> typer.Typer:
    """Build the application. If ``first`` names a command, load only its module, which makes startup much faster."""
    app = typer.Typer(
        name="redrive",
        cls=RootGroup,
        no_args_is_help=True,
        rich_markup_mode="rich",
        pretty_exceptions_enable=False,
        context_settings={"help_option_names": ["-h", "--help"]},
    )
    root(app, Version, TEXT)
    for name in dict.fromkeys(module for command_name, module in MODULES.items() if first in (None, command_name)):
        module = importlib.import_module(f"redrive.cli.commands.{name}")
        if hasattr(module, "register"):
            module.register(app)
        else:
            app.add_typer(
                module.group,
                name=next(command_name for command_name in MODULES if MODULES[command_name] == name),
                cls=CliGroup,
            )
    return app


@cache
def __getattr__(name: str) -> Any:
    if name == "app":
        return application()
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def first_word(argv: Sequence[str]) -> str | None:
    """Return the command name: the first argument that is neither an option nor an option's value."""
    args = iter(argv)
    for arg in args:
        if arg in VALUED:
            next(args, None)
        elif not arg.startswith("-"):
            return arg
    return None


def main() -> None:
    """Run the console script."""
    first = first_word(sys.argv[1:])
    # Help, suggestions for a mistyped command and shell completion need all commands loaded.
    is_known = first in MODULES and "_REDRIVE_COMPLETE" not in os.environ
    application(first if is_known else None)(prog_name="redrive")

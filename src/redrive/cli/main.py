"""Entry point of the ``redrive`` command.

Exit codes: 0 success (including an empty result), 1 failure, 2 invalid usage or configuration, 3 not confirmed, 4 the
ledger belongs to another environment, 5 work is blocked or failed again, 6 conflict with stored data, 8 still in
progress, 130 interrupted.
"""

import contextlib
import os
import sys
from collections.abc import Sequence
from typing import Annotated, Any

import typer

from redrive import __version__
from redrive.cli.command import (
    EXIT_INTERRUPTED,
    OPTIONS_WITH_VALUE,
    CliGroup,
    report_unexpected_error,
    root,
    silence_stdout,
)
from redrive.cli.command_index import SECTIONS
from redrive.cli.command_tree import LazyCommand
from redrive.cli.output import Output, OutputMode

TEXT = """Webhooks, jobs and cleanup sweeps with durable retries, a dead-letter queue and safe replay.

To start, run redrive init and redrive up.

Durations (TIME) have a unit, as in 500ms, 30s, 15m, 2h or 7d. Add --help to any command for an example and \
its options, and --dry-run to check a change without making it."""


class RootGroup(CliGroup):
    """The top-level group. Reports every failure as a message and an exit code instead of a traceback."""

    def __init__(self, **attributes: Any) -> None:
        super().__init__(**attributes)
        commands: Any = {name: LazyCommand(name, title) for title, section in SECTIONS.items() for name in section}
        self.commands = commands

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
        except KeyboardInterrupt, typer.Abort:
            status = EXIT_INTERRUPTED
        except Exception as exc:
            report = _report_usage_error if hasattr(exc, "format_message") else report_unexpected_error
            status = report(output, exc)
        sys.exit(status)


def _report_usage_error(output: Output, exc: Any) -> int:
    message = str(exc.format_message()).rstrip(".")
    context = getattr(exc, "ctx", None)
    hint = f"see: {context.command_path} --help" if context is not None else None
    param = getattr(getattr(exc, "param", None), "name", None)
    if type(exc).__name__ == "NoArgsIsHelpError":
        output.out.print(exc.format_message(), soft_wrap=True)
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


def application() -> typer.Typer:
    """Build the application, which imports a command only to run it, show its help or complete its options."""
    app = typer.Typer(
        name="redrive",
        cls=RootGroup,
        no_args_is_help=True,
        rich_markup_mode="rich",
        pretty_exceptions_enable=False,
        context_settings={"help_option_names": ["-h", "--help"]},
    )
    root(app, Version, TEXT)
    return app


def first_word(argv: Sequence[str]) -> str | None:
    """Return the command name: the first argument that is neither an option nor an option's value."""
    args = iter(argv)
    for arg in args:
        if arg in OPTIONS_WITH_VALUE:
            next(args, None)
        elif not arg.startswith("-"):
            return arg
    return None


def main() -> None:
    """Run the console script."""
    application()(prog_name="redrive")

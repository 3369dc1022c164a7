"""The tree of commands. Each is imported on first use, from the module that :mod:`redrive.cli.command_index` names."""

import functools
import importlib
from typing import Any

import typer

from redrive.cli.command import OPTIONS_WITH_VALUE, REGISTERED, CliCommand, CliGroup
from redrive.cli.command_index import MODULES, NESTED_GROUPS, SUBCOMMAND_MODULES, SUMMARIES
from redrive.domain.spelling import closest_name


class LazyCommand:
    """A command or group whose module is imported on first use. ``panel`` is its section in the help."""

    hidden = False

    def __init__(self, path: str, panel: str | None = None) -> None:
        self._path = path
        self.rich_help_panel = panel

    @functools.cached_property
    def _command(self) -> Any:
        return _load(self._path)

    @property
    def summary(self) -> str:
        """The first paragraph of the help. That of a top-level command needs no import."""
        return SUMMARIES.get(self._path) or str(self.help).partition("\n\n")[0]

    def get_short_help_str(self) -> str:
        """Return the description for shell completion."""
        return CliCommand(self._path, help=self.summary).get_short_help_str()

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return getattr(self._command, name)


class DefaultCommandGroup(CliGroup):
    """A command that also has subcommands, as in ``replay dlv_...`` and ``replay list``."""

    def __init__(self, command: Any) -> None:
        super().__init__(
            name=command.name,
            help=command.help,
            params=[param for param in command.params if param.param_type_name == "option"],  # for completion
        )
        self.default_command = command
        self.default_command.format_help = self.format_help

    def make_context(self, info_name: str | None, args: list[str], parent: Any = None, **extra: Any) -> Any:
        """Parse ``args`` for the subcommand that they name, or else for the default command."""
        position = self._find_subcommand(args)
        if position is not None:
            args = [args[position], *args[:position], *args[position + 1 :]]
        elif args or not extra.get("resilient_parsing"):  # completion of the first word offers the subcommands
            return self.default_command.make_context(info_name, args, parent, **extra)
        return super().make_context(info_name, args, parent, **extra)

    def _find_subcommand(self, args: list[str]) -> int | None:
        """Return the position of the subcommand, or of a misspelling of one. Only shared options may precede it."""
        position = 0
        while position < len(args) and args[position].startswith("-"):
            if args[position] in OPTIONS_WITH_VALUE:
                position += 1
            elif args[position] == "--" or self._takes_value(args[position]):
                return None
            position += 1
        if position >= len(args):
            return None
        if args[position] in self.commands:
            return position
        return position if args[position].isalpha() and closest_name(args[position], self.commands) else None

    def _takes_value(self, flag: str) -> bool:
        options: list[Any] = self.params
        return any(flag in option.opts and not option.is_flag and not option.count for option in options)

    def get_params(self, ctx: Any) -> list[Any]:
        """Return the default command's parameters for its help, and none once a subcommand is named."""
        if ctx.command is self.default_command:
            params: list[Any] = self.default_command.get_params(ctx)
            return params
        return super().get_params(ctx) if ctx.resilient_parsing else []


def _load(path: str) -> Any:
    """Import the command or group ``path``, such as ``replay list``, and give it its subcommands."""
    if path in MODULES:
        importlib.import_module(f"redrive.cli.commands.{MODULES[path]}")
    # The order must not depend on which other modules have been imported.
    paths = [*(other for other in REGISTERED if other not in SUBCOMMAND_MODULES), *SUBCOMMAND_MODULES]
    subcommands = [child for child in paths if child.rpartition(" ")[0] == path]
    command: Any
    if path in REGISTERED:
        command = typer.main.get_command(REGISTERED[path])
        command = DefaultCommandGroup(command) if subcommands else command
    else:
        command = CliGroup(name=path.rpartition(" ")[2], help=(SUMMARIES | NESTED_GROUPS)[path], no_args_is_help=True)
    for child in subcommands:
        command.commands[child.rpartition(" ")[2]] = LazyCommand(child)
    return command

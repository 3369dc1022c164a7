"""Joins commands with the subcommands that other modules define, as listed in :mod:`redrive.cli.command_index`."""

import copy
import functools
from collections.abc import Callable
from typing import Any

from redrive.cli.command import OPTIONS_WITH_VALUE, CliGroup
from redrive.cli.command_index import SUBCOMMAND_MODULES, SUMMARIES
from redrive.domain.spelling import closest_name


class LazySubcommand:
    """A subcommand whose module is imported on first use."""

    hidden = False
    rich_help_panel = None

    def __init__(self, name: str, load: Callable[[], Any]) -> None:
        self.name = name
        self._load = load

    @functools.cached_property
    def _command(self) -> Any:
        command = copy.copy(self._load())
        command.name = self.name
        return command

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
            rich_markup_mode=command.rich_markup_mode,
        )
        self.default_command = copy.copy(command)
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


def arrange(name: str, command: Any, find_registered: Callable[[str], Any]) -> Any:
    """Return the top-level command ``name`` with the subcommands that other modules define.

    Args:
        name: The top-level name.
        command: The command registered under that name, or None for a group without a module.
        find_registered: Function that returns the command registered under a name such as ``replay list``.
    """
    paths = [path for path in SUBCOMMAND_MODULES if path.startswith(f"{name} ")]
    if command is None:
        command = CliGroup(name=name, help=SUMMARIES[name], no_args_is_help=True, rich_markup_mode="rich")
    elif paths and not hasattr(command, "commands"):
        command = DefaultCommandGroup(command)
    for path in paths:
        subcommand = path.partition(" ")[2]
        command.commands[subcommand] = LazySubcommand(subcommand, functools.partial(find_registered, path))
    return command

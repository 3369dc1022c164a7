"""The tree of CLI commands, and a check for commands that do not exist."""

import re
from collections.abc import Iterator
from functools import cache
from typing import Any

import typer

from redrive.cli.main import application

app = application()

ROOT_COMMAND: Any = typer.main.get_command(app)
COMMAND = re.compile(r"\bredrive((?: [a-z][a-z-]*)+)([^`\n\\#|\"']*)")
OPTION = re.compile(r"(?<![\w-])--[a-z][a-z-]*")


@cache
def all_commands() -> frozenset[str]:
    """Return every command, such as ``dead list``."""

    def walk(group: Any, prefix: str) -> Iterator[str]:
        for name, command in group.commands.items():
            if getattr(command, "commands", None):
                yield from walk(command, f"{prefix}{name} ")
            if not getattr(command, "commands", None) or hasattr(command, "default_command"):
                yield prefix + name

    return frozenset(walk(ROOT_COMMAND, ""))


def walk(command: Any, path: str) -> Iterator[tuple[str, Any]]:
    yield path, command
    for name, child in getattr(command, "commands", {}).items():
        yield from walk(child, f"{path} {name}")


COMMANDS = dict(walk(typer.main.get_command(app), "redrive"))


def takes_arguments(command: Any) -> bool:
    return any(parameter.param_type_name == "argument" for parameter in command.params)


def unknown_commands(text: str) -> list[str]:
    """What ``text`` has of commands and options that there are not. ``redrive keeps ...`` is a sentence."""
    missing = []
    for match in COMMAND.finditer(text):
        command, words = ROOT_COMMAND, match[1].split()
        if words[0] not in command.commands:
            continue
        while words and command is not None and hasattr(command, "commands"):
            command = command.commands.get(words.pop(0))
            if hasattr(command, "default_command") and not (words and words[0] in command.commands):
                command = command.default_command
        params = () if command is None else command.params
        options = {"--help", *(name for parameter in params for name in (*parameter.opts, *parameter.secondary_opts))}
        if command is None or not options.issuperset(OPTION.findall(match[2])):
            missing.append(match[0])
        elif words and text[: match.start()].endswith(("`", "$ ")) and not takes_arguments(command):
            missing.append(match[0].strip())
    return missing

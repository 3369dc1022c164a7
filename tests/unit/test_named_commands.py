"""Whoever copies a command from a page, an example or a message has one that exists."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest
import typer

from redrive.cli.command import VALUED
from redrive.cli.main import MODULES, app, application, first_word

ROOT = Path(__file__).parents[2]
TEXTS = (
    *ROOT.glob("*.md"),
    *(ROOT / "docs").rglob("*.md"),
    *(ROOT / "examples").rglob("*.*"),
    *ROOT.rglob("src/**/*.py"),
)
ROOT_COMMAND: Any = typer.main.get_command(app)
COMMAND = re.compile(r"\bredrive((?: [a-z][a-z-]*)+)([^`\n\\#|\"']*)")
OPTION = re.compile(r"(?<![\w-])--[a-z][a-z-]*")


def takes_arguments(command: Any) -> bool:
    return any(one.param_type_name == "argument" for one in command.params)


def unknown(text: str) -> list[str]:
    """What ``text`` has of commands and options that there are not. ``redrive keeps ...`` is a sentence."""
    missing = []
    for found in COMMAND.finditer(text):
        command, words = ROOT_COMMAND, found[1].split()
        if words[0] not in command.commands:
            continue
        while words and command is not None and hasattr(command, "commands"):
            command = command.commands.get(words.pop(0))
        params = () if command is None else command.params
        options = {"--help", *(name for one in params for name in (*one.opts, *one.secondary_opts))}
        if command is None or not options.issuperset(OPTION.findall(found[2])):
            missing.append(found[0])
        elif words and text[: found.start()].endswith(("`", "$ ")) and not takes_arguments(command):
            missing.append(found[0].strip())
    return missing


@pytest.mark.promise("named-commands")
def test_every_command_that_is_named_exists() -> None:
    seen = {str(path.relative_to(ROOT)): path.read_text(encoding="utf-8", errors="replace") for path in TEXTS}
    assert sum(len(COMMAND.findall(text)) for text in seen.values()) > 200
    assert {name: missing for name, text in seen.items() if (missing := unknown(text))} == {}
    assert unknown("`redrive config show`") == ["redrive config show"]
    assert unknown("`redrive destination update x`, and `redrive up --until-ready`; redrive waits") == [
        "redrive destination update x",
        "redrive up --until-ready",
    ]


def outline(command: Any) -> Any:
    """Its options and arguments, and its commands'."""
    options = [parameter.opts for parameter in command.params]
    return options, {name: outline(one) for name, one in getattr(command, "commands", {}).items()}


def test_a_command_is_whole_where_only_its_module_is_loaded() -> None:
    assert set(ROOT_COMMAND.commands) == set(MODULES)
    for word in MODULES:
        alone = typer.main.get_command(application(word))
        assert outline(alone.commands[word]) == outline(ROOT_COMMAND.commands[word])


def test_the_values_of_options_are_not_taken_for_the_command() -> None:
    valued = {name for one in ROOT_COMMAND.params if not one.is_flag and not one.count for name in one.opts}
    assert valued == VALUED
    for option in valued:
        assert first_word([option, "init", "--quiet", "worker", "status"]) == "worker"
    assert first_word(["--ledger=sqlite:///a.db", "-ojson", "status"]) == "status"
    assert first_word(["--ledger"]) is first_word([]) is None

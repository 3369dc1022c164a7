"""Whoever copies a command from a page, an example or a message has one that exists."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest
import typer
from tests.support.commands import COMMAND, ROOT_COMMAND, unknown_commands

from redrive.cli.command import OPTIONS_WITH_VALUE
from redrive.cli.main import MODULES, application, first_word

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[2]
TEXTS = (
    *ROOT.glob("*.md"),
    *(ROOT / "docs").rglob("*.md"),
    *(path for path in (ROOT / "examples").rglob("*.*") if path.suffix != ".pyc"),
    *ROOT.rglob("src/**/*.py"),
    *ROOT.rglob("src/**/*.html"),
)


HISTORY = re.compile(r"^#+ Renamed commands\n.*?(?=^#+ |\Z)|^## \[\d.*\Z", re.MULTILINE | re.DOTALL)
"""The table of earlier names, and the changelog of released versions."""
PROSE = re.compile(r"\b(?:a|the|any|each|every|older|newer|same|one|own|this|that|of|its|your|s) \Z", re.IGNORECASE)
"""Text that makes ``redrive version`` a noun."""


@pytest.mark.promise("named-commands")
def test_every_cli_command_mentioned_in_docs_examples_or_messages_exists() -> None:
    texts = {str(path.relative_to(ROOT)): path.read_text(encoding="utf-8", errors="replace") for path in TEXTS}
    assert sum(len(COMMAND.findall(text)) for text in texts.values()) > 200
    assert {name: missing for name, text in texts.items() if (missing := unknown_commands(text))} == {}
    assert unknown_commands("`redrive config show`") == ["redrive config show"]
    assert unknown_commands("`redrive destination update x`, and `redrive up --until-ready`; redrive waits") == [
        "redrive destination update x",
        "redrive up --until-ready",
    ]


def hidden_commands(text: str) -> list[str]:
    """Return the commands in ``text`` that ``--help`` does not list."""
    hidden = []
    for match in re.finditer(r"(?<![\w.-])redrive((?: [a-z][a-z-]*)+)", text):
        command = ROOT_COMMAND
        for word in match[1].split():
            command = getattr(command, "commands", {}).get(word)
            if command is not None and command.hidden and not PROSE.search(text[: match.start()][-12:]):
                hidden.append(match[0])
                break
    return hidden


def test_docs_examples_and_messages_use_only_visible_command_names() -> None:
    texts = {}
    for path in TEXTS:
        text = path.read_text(encoding="utf-8", errors="replace")
        joined = re.sub(r'"\n +f?"', "", text)  # a string that continues on the next line
        texts[str(path.relative_to(ROOT))] = HISTORY.sub("", text) if path.suffix == ".md" else joined
    hidden_names = {name: hidden for name, text in texts.items() if (hidden := hidden_commands(text))}
    assert hidden_names == {"src/redrive/rehearsal/report.py": ["redrive rehearse"]}, (
        "only the released JUnit suite name"
    )
    sample = "redrive plan list, `redrive dead show`, redrive replay list, redrive dead list, the redrive version"
    assert hidden_commands(sample) == ["redrive plan list", "redrive dead show"]


def outline(command: Any) -> Any:
    """Its options and arguments, and its commands'."""
    options = [parameter.opts for parameter in command.params]
    return options, {name: outline(subcommand) for name, subcommand in getattr(command, "commands", {}).items()}


def test_lazily_loaded_command_has_all_its_options() -> None:
    assert set(ROOT_COMMAND.commands) == {*MODULES, "policy"}
    for word in MODULES:
        partial_app = typer.main.get_command(application(word))
        assert outline(partial_app.commands[word]) == outline(ROOT_COMMAND.commands[word])


def test_the_values_of_options_are_not_taken_for_the_command() -> None:
    value_options = {
        name
        for parameter in ROOT_COMMAND.params
        if not parameter.is_flag and not parameter.count
        for name in parameter.opts
    }
    assert value_options == OPTIONS_WITH_VALUE
    for option in value_options:
        assert first_word([option, "init", "--quiet", "worker", "status"]) == "worker"
    assert first_word(["--ledger=sqlite:///a.db", "-ojson", "status"]) == "status"
    assert first_word(["--ledger"]) is first_word([]) is None

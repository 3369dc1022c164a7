"""Whoever copies a command from a page, an example or a message has one that exists."""

import re
from pathlib import Path

import pytest
from tests.support.commands import COMMAND, ROOT_COMMAND, unknown_commands

from redrive.cli.command import OPTIONS_WITH_VALUE
from redrive.cli.main import first_word

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[2]
TEXTS = (
    *ROOT.glob("*.md"),
    *(ROOT / "docs").rglob("*.md"),
    *(path for path in (ROOT / "examples").rglob("*.*") if path.suffix != ".pyc"),
    *ROOT.rglob("src/**/*.py"),
    *ROOT.rglob("src/**/*.html"),
)


@pytest.mark.promise("named-commands")
def test_every_cli_command_mentioned_in_docs_examples_or_messages_exists() -> None:
    paths = [path for path in TEXTS if "node_modules" not in path.parts]
    texts = {str(path.relative_to(ROOT)): path.read_text(encoding="utf-8", errors="replace") for path in paths}
    texts["CHANGELOG.md"] = re.split(r"^## \[\d", texts["CHANGELOG.md"], flags=re.MULTILINE)[0]  # the unreleased part
    assert sum(len(COMMAND.findall(text)) for text in texts.values()) > 200
    assert {name: missing for name, text in texts.items() if (missing := unknown_commands(text))} == {}
    assert unknown_commands("`redrive config show`") == ["redrive config show"]
    assert unknown_commands("`redrive destination update x`, and `redrive up --until-ready`; redrive waits") == [
        "redrive destination update x",
        "redrive up --until-ready",
    ]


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

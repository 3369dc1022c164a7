"""Help sections, examples and flag aliases of the command line."""

from __future__ import annotations

import shlex
from typing import Any

import pytest
from tests.support.commands import COMMANDS
from typer.testing import CliRunner

from redrive.cli.command_index import SUMMARIES
from redrive.cli.main import app


def parse(path: str, arguments: str) -> Any:
    return COMMANDS[path].make_context(path, shlex.split(arguments)).params


def test_help_groups_every_command_by_task() -> None:
    text = CliRunner().invoke(app, ["--help"], env={"COLUMNS": "200", "TERM": "dumb"}).stdout
    panels = [[name for name in SUMMARIES if f"│ {name} " in panel] for panel in text.split("╭")]
    assert [name for panel in panels for name in panel] == list(SUMMARIES)
    assert any({"dead", "failures"} <= set(panel) for panel in panels)


def test_every_command_option_and_argument_has_help() -> None:
    for path, command in COMMANDS.items():
        assert command.help, path
        assert [
            parameter.name for parameter in command.params if not parameter.hidden and " " not in (parameter.help or "")
        ] == [], path


def test_the_main_commands_have_examples_and_all_examples_parse() -> None:
    examples = {
        path: command.help.split("Example: ")[1] for path, command in COMMANDS.items() if "Example: " in command.help
    }
    assert {f"redrive {name}" for name in ("init", "up", "worker", "enqueue", "publish", "replay")} <= examples.keys()
    for path, example in examples.items():
        assert example.startswith(path)
        parse(path, example.removeprefix(path))


@pytest.mark.parametrize(
    ("path", "required", "flag", "alias"),
    [
        ("redrive replay", "", "--doubts-settled", "--allow-in-doubt"),
        ("redrive correct", "dlv_1 {} --reason x", "--doubts-settled", "--allow-in-doubt"),
        ("redrive pause", "--reason x", "--as-is", "--literal-name"),
        ("redrive token create", "--role viewer", "--only acme", "--only-tenant acme"),
    ],
)
def test_cli_option_alias_parses_the_same_as_the_original_option(
    path: str, required: str, flag: str, alias: str
) -> None:
    assert parse(path, f"{required} {alias}") == parse(path, f"{required} {flag}") != parse(path, required)

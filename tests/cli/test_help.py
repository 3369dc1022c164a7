"""Help sections, examples and flags of the command line."""

import re
import shlex
from typing import Any

import pytest
from tests.support.commands import COMMANDS, app
from typer.testing import CliRunner

from redrive.cli.command_index import SUMMARIES, USUAL_OPTIONS

RUNNABLE = {path: command for path, command in COMMANDS.items() if command.params and path != "redrive"}


def parse(path: str, arguments: str) -> Any:
    return COMMANDS[path].make_context(path, shlex.split(arguments)).params


def show_help(path: str, flag: str = "--help") -> str:
    result = CliRunner().invoke(app, [*path.split()[1:], flag], env={"COLUMNS": "80"}, prog_name="redrive")
    assert result.exit_code == 0, result.output
    return result.stdout


def listed_options(text: str) -> list[str]:
    return re.findall(r"^  (?:-\w, )?(--[\w-]+)", text.partition("\nOptions:\n")[2], re.MULTILINE)


def test_help_lists_every_command_with_set_up_first() -> None:
    names = re.findall(r"^  ([a-z]+)  ", show_help("redrive"), re.MULTILINE)
    assert names == list(SUMMARIES)
    assert names[:3] == ["init", "up", "worker"]
    assert len(names) <= 29


@pytest.mark.slow
def test_help_of_every_command_fits_80_columns_with_an_example_and_few_options() -> None:
    for path, command in RUNNABLE.items():
        usual, full = show_help(path), show_help(path, "--help-all")
        assert max(map(len, (usual + full).splitlines())) < 80, path
        assert len(usual.splitlines()) <= 75, path
        assert len(listed_options(usual)) <= 12, path
        (example,) = re.findall(r"^Example:\n((?:.+\n)+)", usual, re.MULTILINE)
        assert shlex.split(example.replace("\\\n", "")) == shlex.split(command.help.split("Example: ")[1]), path
        flags = {flag for param in command.params if not param.hidden for flag in param.opts if flag.startswith("--")}
        assert flags <= set(re.findall(r"--[\w-]+", usual + full)), path
        required = {param.opts[0] for param in command.params if param.required and param.param_type_name == "option"}
        assert required <= set(listed_options(usual)), path


def test_usual_options_belong_to_commands() -> None:
    assert {f"redrive {path}" for path in USUAL_OPTIONS} <= RUNNABLE.keys()
    assert listed_options(show_help("redrive replay plan")) == USUAL_OPTIONS["replay plan"].split()


def test_every_command_option_and_argument_has_help() -> None:
    for path, command in COMMANDS.items():
        assert command.help, path
        assert [
            parameter.name for parameter in command.params if not parameter.hidden and " " not in (parameter.help or "")
        ] == [], path


def test_every_example_parses() -> None:
    examples = {path: command.help.split("Example: ")[1] for path, command in RUNNABLE.items()}
    for path, example in examples.items():
        assert example.startswith(path)
        parse(path, example.removeprefix(path))


def test_no_option_has_two_long_spellings() -> None:
    for path, command in COMMANDS.items():
        for param in command.params:
            assert sum(flag.startswith("--") for flag in param.opts) <= 1, (path, param.opts)

"""The index of commands, from which they are loaded on demand, agrees with their modules."""

import importlib
import inspect
import pkgutil
import re
import shlex
from typing import Any

import pytest
import typer
from tests.support.commands import COMMANDS, app
from typer.testing import CliRunner

from redrive.cli import commands
from redrive.cli.command import COMMON_SETTINGS, setting_options
from redrive.cli.command_index import MODULES, SUMMARIES

ROOT_COMMAND: Any = typer.main.get_command(app)


def invoke(cli: typer.Typer, arguments: str, **env: str) -> tuple[int, str, str]:
    result = CliRunner().invoke(cli, shlex.split(arguments), env={"COLUMNS": "200", "TERM": "dumb", **env})
    return result.exit_code, result.stdout, result.stderr


def test_static_cli_help_index_matches_the_summary_of_every_registered_command() -> None:
    visible = {name: command for name, command in ROOT_COMMAND.commands.items() if not command.hidden}
    assert {name: command.help.split("\n\n")[0] for name, command in visible.items()} == SUMMARIES


def test_every_command_is_in_the_module_that_the_index_names() -> None:
    for module in pkgutil.iter_modules(commands.__path__):
        text = inspect.getsource(importlib.import_module(f"{commands.__name__}.{module.name}"))
        for path in re.findall(r'^@(?:operation_)?command\(\s*"([^"]+)"', text, re.MULTILINE):
            assert f"redrive {path}" in COMMANDS
            assert (MODULES.get(path) or MODULES[path.rpartition(" ")[0]]) == module.name, path


def test_global_cli_options_are_the_same_before_and_after_the_subcommand() -> None:
    def describe(command: Any) -> dict[str, Any]:
        return {
            param.name: (param.opts, param.help, param.metavar)
            for param in command.params
            if param.name in COMMON_SETTINGS
        }

    assert set(describe(ROOT_COMMAND)) == set(COMMON_SETTINGS) < set(setting_options())
    assert describe(ROOT_COMMAND) == describe(ROOT_COMMAND.commands["status"])


@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        ("--help", 0),
        ("--version", 0),
        ("", 2),
        ("status --help", 0),
        ("-qo json dead list --help", 0),
        ("replay --help", 0),
        ("ledger audit list --help", 0),
        ("policy --help", 0),
        ("stauts", 2),
        ("-o json dead lst", 2),
        ("status -o yaml", 2),
        ("show", 2),
    ],
)
def test_help_and_usage_errors_have_their_exit_codes(arguments: str, code: int) -> None:
    assert invoke(app, arguments)[0] == code


def test_lazily_loaded_cli_suggests_the_right_command_for_a_typo() -> None:
    assert "'status'" in invoke(app, "stauts")[2]


def test_help_flag_before_a_subcommand_lists_all_commands() -> None:
    assert invoke(app, "--help status") == invoke(app, "--help")


@pytest.mark.parametrize(("line", "expected"), [("re", "replay"), ("dead li", "list"), ("-q status --d", "--due")])
def test_lazily_loaded_cli_offers_shell_completions(line: str, expected: str) -> None:
    env = {"_REDRIVE_COMPLETE": "complete_zsh", "_TYPER_COMPLETE_ARGS": f"redrive {line}"}
    result = invoke(app, "", **env)
    assert f'"{expected}"' in result[1]

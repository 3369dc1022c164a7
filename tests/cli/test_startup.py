"""The application that loads commands on demand behaves like the complete one."""

import shlex
from typing import Any

import pytest
import typer
from tests.support.commands import app
from typer.testing import CliRunner

from redrive.cli.command import COMMON_SETTINGS, setting_options
from redrive.cli.command_index import MODULES, SUMMARIES
from redrive.cli.main import application, lazy_application

ROOT_COMMAND: Any = typer.main.get_command(app)


def invoke(cli: typer.Typer, arguments: str, **env: str) -> tuple[int, str, str]:
    result = CliRunner().invoke(cli, shlex.split(arguments), env={"COLUMNS": "200", "TERM": "dumb", **env})
    return result.exit_code, result.stdout, result.stderr


def test_static_cli_help_index_matches_the_summary_of_every_registered_command() -> None:
    assert {command.name for command in (*app.registered_commands, *app.registered_groups)} == set(MODULES)
    visible = {name: command for name, command in ROOT_COMMAND.commands.items() if not command.hidden}
    assert {name: command.help.split("\n\n")[0] for name, command in visible.items()} == SUMMARIES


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
def test_lazily_loaded_cli_prints_the_same_output_as_the_fully_loaded_one(arguments: str, code: int) -> None:
    result = invoke(lazy_application(), arguments)
    assert result == invoke(app, arguments)
    assert result[0] == code


def test_lazily_loaded_cli_suggests_the_right_command_for_a_typo() -> None:
    assert "'status'" in invoke(lazy_application(), "stauts")[2]


def test_help_flag_before_a_subcommand_lists_all_commands() -> None:
    assert invoke(application("status"), "--help status") == invoke(lazy_application(), "--help")


@pytest.mark.parametrize(("line", "expected"), [("re", "replay"), ("dead li", "list"), ("-q status --d", "--due")])
def test_lazily_loaded_cli_offers_the_same_shell_completions_as_the_fully_loaded_one(line: str, expected: str) -> None:
    env = {"_REDRIVE_COMPLETE": "complete_zsh", "_TYPER_COMPLETE_ARGS": f"redrive {line}"}
    result = invoke(lazy_application(), "", **env)
    assert result == invoke(app, "", **env)
    assert f'"{expected}"' in result[1]

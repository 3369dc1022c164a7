"""The tree of commands, and the filters in the help."""

import re
import shlex
from typing import Any

import pytest
import typer
from tests.support.commands import app
from typer.testing import CliRunner

from redrive.ledger.queries.criteria import PARAMETERS

ROOT_COMMAND: Any = typer.main.get_command(app)


def invoke(arguments: str, **env: str) -> Any:
    return CliRunner().invoke(app, shlex.split(arguments), env={"COLUMNS": "200", "TERM": "dumb", **env})


@pytest.mark.parametrize(
    ("arguments", "subcommand"),
    [
        ("", None),
        ("--destination list", None),
        ("--reason start dlv_1", None),
        ("-- list", None),
        ("@list", None),
        ("-", None),
        ("list", "list"),
        ("-o json --quiet list --limit 1", "list"),
        ("--ledger=sqlite:///start halt --all", "halt"),
    ],
)
def test_replay_runs_a_subcommand_only_if_the_first_argument_names_it(arguments: str, subcommand: str | None) -> None:
    group = ROOT_COMMAND.commands["replay"]
    context = group.make_context("replay", shlex.split(arguments))
    assert (context.command is group.default_command) == (subcommand is None)
    if subcommand is not None:
        assert f"replay {subcommand} [OPTIONS]" in invoke(f"replay {arguments} --help").stdout


@pytest.mark.parametrize(
    ("typo", "suggestion"),
    [("ledger migrat", "'migrate'"), ("relpay", "'replay'"), ("replay aprove", "'approve'")],
)
def test_typo_suggests_a_command(typo: str, suggestion: str) -> None:
    result = invoke(typo)
    assert result.exit_code == 2
    assert f"Did you mean {suggestion}" in result.stderr


@pytest.mark.parametrize(
    ("line", "offered", "omitted"),
    [
        ("re", "replay", "release"),
        ("replay ", "approve", "create"),
        ("replay --d", "--dead-since", "--digest"),
        ("replay --tenant acme --d", "--dry-run", "--digest"),
        ("replay approve --d", "--digest", "--destination"),
        ("ledger audit ", "checkpoint", "copy"),
        ("delivery ", "retry", "timeline"),
    ],
)
def test_completion_offers_subcommands_and_options(line: str, offered: str, omitted: str) -> None:
    text = invoke("", _REDRIVE_COMPLETE="complete_zsh", _TYPER_COMPLETE_ARGS=f"redrive {line}").stdout
    assert f'"{offered}"' in text
    assert f'"{omitted}"' not in text


@pytest.mark.slow
@pytest.mark.parametrize("path", ["replay", "replay plan", "dead list", "cancel", "delivery retry"])
def test_help_shows_six_filters_and_help_all_shows_every_filter(path: str) -> None:
    def listed(flag: str) -> set[str]:
        return set(re.findall(r"^  (--[a-z-]+)", invoke(f"{path} {flag}").stdout, re.MULTILINE))

    filters, shown = {parameter.flag for parameter in PARAMETERS}, listed("--help")
    assert shown & filters == {"--tenant", "--destination", "--handler", "--error", "--status", "--since"}
    assert listed("--help-all") >= filters

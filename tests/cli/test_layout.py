"""The visible commands, their hidden aliases, and the filters in the help."""

from __future__ import annotations

import re
import shlex
from typing import Any

import pytest
import typer
from typer.testing import CliRunner

from redrive.cli.command_index import FOLDED, MOVED
from redrive.cli.main import app, lazy_application
from redrive.ledger.queries.criteria import PARAMETERS

ROOT_COMMAND: Any = typer.main.get_command(app)


def invoke(arguments: str, **env: str) -> Any:
    return CliRunner().invoke(lazy_application(), shlex.split(arguments), env={"COLUMNS": "200", "TERM": "dumb", **env})


def find(path: str) -> tuple[Any, bool]:
    """Return a command, and whether the help leads to it."""
    command, is_visible = ROOT_COMMAND, True
    for word in path.split():
        command = command.commands[word]
        is_visible &= not command.hidden
    return command, is_visible


def test_released_name_is_a_hidden_alias_of_the_current_command() -> None:
    for old, new in MOVED.items():
        (alias, is_alias_visible), (command, is_visible) = find(old), find(new)
        assert (is_alias_visible, is_visible) == (False, True), old
        assert alias.callback is command.callback
        assert alias.params is command.params
    for old, new in FOLDED.items():
        assert (find(old)[1], find(new)[1]) == (False, True), old


def test_every_command_of_a_hidden_group_has_a_current_name() -> None:
    for name, group in ROOT_COMMAND.commands.items():
        if group.hidden and name not in MOVED | FOLDED:
            assert {f"{name} {subcommand}" for subcommand in group.commands} <= {*MOVED, *FOLDED}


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
    group = find("replay")[0]
    context = group.make_context("replay", shlex.split(arguments))
    assert (context.command is group.default_command) == (subcommand is None)
    if subcommand is not None:
        assert f"replay {subcommand} [OPTIONS]" in invoke(f"replay {arguments} --help").stdout


@pytest.mark.parametrize(
    ("typo", "suggestion"),
    [("migrat", "'ledger migrate'"), ("relase", "'replay'"), ("timelin", "'show'"), ("replay aprove", "'approve'")],
)
def test_typo_suggests_the_current_name(typo: str, suggestion: str) -> None:
    result = invoke(typo)
    assert result.exit_code == 2
    assert f"Did you mean {suggestion}" in result.stderr


def test_typo_does_not_suggest_a_hidden_subcommand() -> None:
    assert "'timeline'" not in invoke("delivery timelin").stderr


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
        ("plan ", "create", "start"),
    ],
)
def test_completion_offers_the_current_names(line: str, offered: str, omitted: str) -> None:
    text = invoke("", _REDRIVE_COMPLETE="complete_zsh", _TYPER_COMPLETE_ARGS=f"redrive {line}").stdout
    assert f'"{offered}"' in text
    assert f'"{omitted}"' not in text


@pytest.mark.slow
@pytest.mark.parametrize("path", ["replay", "replay plan", "dead list", "dead discard", "delivery retry"])
def test_help_shows_six_filters_and_help_all_shows_every_filter(path: str) -> None:
    def listed(flag: str) -> set[str]:
        return set(re.findall(r"^  (--[a-z-]+)", invoke(f"{path} {flag}").stdout, re.MULTILINE))

    filters, shown = {parameter.flag for parameter in PARAMETERS}, listed("--help")
    assert shown & filters == {"--tenant", "--destination", "--handler", "--error", "--status", "--since"}
    assert listed("--help-all") >= filters

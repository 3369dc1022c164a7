"""A mounted console or API enforces the replay rules that the command line shows."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import fields
from pathlib import Path
from typing import Any

import pytest
from tests.support.api_rig import ApiRig
from tests.support.cli_rig import ok
from tests.support.console_forms import form
from tests.support.console_rig import INVALID, SECOND, ConsoleRig, console_rig

from redrive import Redrive
from redrive.api import Api
from redrive.console import Console
from redrive.domain.recovery_rules import RecoveryRules
from redrive.errors import ConfigError

FILE = Path("redrive.toml")


@pytest.fixture(autouse=True)
def working_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def scenario(tmp_path: Path) -> Iterator[ConsoleRig]:
    """Ten dead letters, an application with the default rules, and a file that requires approval above five."""
    FILE.write_text('environment = "test"\nrecovery.approve_over = 5')
    with console_rig(tmp_path / "redrive.db", approve_over=RecoveryRules().approve_over) as scenario:
        scenario.destination("crm")
        scenario.publish(10)
        scenario.work(INVALID)
        scenario.desk.pass_time(SECOND)
        yield scenario


def test_mounted_api_enforces_the_replay_approval_threshold_from_the_config_file(scenario: ConsoleRig) -> None:
    admin = ApiRig(scenario).person()
    assert admin.get("/redrives/rules")["approve_over"] == ok("plan", "rules", "-o", "json").json["approve_over"] == 5
    assert admin.post("/redrives", destination=scenario.ids["crm"], reason="fixed")["awaits_approval"]


@pytest.mark.slow
def test_mounted_console_enforces_the_replay_approval_threshold_from_the_config_file(scenario: ConsoleRig) -> None:
    browser = scenario.browser()
    action, values = form(
        browser.get("/redrives/new", params={"destination": scenario.ids["crm"]}).text, "Request approval"
    )
    browser.post(action, data=values | {"reason": "fixed"})
    assert [(plan.selected, plan.needs_approval) for plan in scenario.app.plans.list()] == [(10, True)]
    assert not scenario.app.releases.list_running()


@pytest.mark.slow
def test_cli_suggests_a_command_that_stores_the_approval_threshold_in_the_ledger(scenario: ConsoleRig) -> None:
    suggestion = ok("plan", "rules").err.rpartition(": redrive ")[2]
    ok(*suggestion.split())
    assert scenario.app.plans.rules().approve_over == 5
    assert ok("plan", "rules").err == ""


@pytest.mark.parametrize(
    ("code", "file", "enforced", "warns"),
    [
        ({}, 'recovery.approve_over = "never"', None, False),
        ({}, 'environment = "staging"\nrecovery.approve_over = "never"', 1000, True),
        ({}, 'ledger = "sqlite:///other.db"\nrecovery.approve_over = "never"', 1000, True),
        ({"approve_over": 50}, "recovery.approve_over = 5", 5, False),
        ({"approve_over": 50}, 'recovery.good_for = "1h"', 50, True),
        ({"approve_over": "never"}, "", None, False),
    ],
)
def test_config_file_never_weakens_replay_rules_set_in_code_or_for_another_ledger(
    code: dict[str, Any], file: str, enforced: int | None, warns: bool, caplog: pytest.LogCaptureFixture
) -> None:
    FILE.write_text(file)
    app = Redrive(recovery=code)
    Console(app)
    assert (app.recovery.approve_over, bool(caplog.records)) == (enforced, warns)


def test_stricter_value_wins_when_replay_rules_are_merged() -> None:
    limit = {"deliveries": 1, "rate": "1/s"}
    table = {"approve_over": 0, "proof_for": ["permanent"], "good_for": "1m", "operator": limit, "approver": limit}
    table["approve_discard_over"] = 0
    assert table.keys() == {field.name for field in fields(RecoveryRules)}
    strict = RecoveryRules.parse(table)
    assert strict.tightened_by(RecoveryRules()) == RecoveryRules().tightened_by(strict) == strict


def test_environment_variables_select_the_config_file_and_profile(monkeypatch: pytest.MonkeyPatch) -> None:
    Path("ops.toml").write_text("profile.prod.recovery.approve_over = 7")
    for name, value in {"CONFIG": "ops.toml", "PROFILE": "prod", "HOST_APPLICATION_OPTION": "1"}.items():
        monkeypatch.setenv(f"REDRIVE_{name}", value)
    app = Redrive()
    Api(app)
    assert app.recovery.approve_over == 7


def test_invalid_config_file_is_an_error_unless_config_reading_is_disabled() -> None:
    FILE.write_text("recovery.approve_ower = 5")
    with pytest.raises(ConfigError):
        Console(Redrive())
    Console(Redrive(), read_config=False)

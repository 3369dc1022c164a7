"""A mounted console or API enforces the replay rules that the command line shows."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.api_rig import ApiRig
from tests.support.cli_rig import ok
from tests.support.console_forms import form
from tests.support.console_rig import INVALID, SECOND, ConsoleRig, console_rig

from redrive import Redrive

pytestmark = pytest.mark.configured

FILE = Path("redrive.toml")


@pytest.fixture(autouse=True)
def working_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def scenario(tmp_path: Path) -> Iterator[ConsoleRig]:
    """Ten dead letters, an application with the default rules, and a file that requires approval above five."""
    with console_rig(tmp_path / "redrive.db") as scenario:
        FILE.write_text('environment = "test"\nrecovery.approve_over = 5')
        scenario.app = Redrive(scenario.desk.url, clock=scenario.desk.clock)
        scenario.destination("crm")
        scenario.publish(10)
        scenario.work(INVALID)
        scenario.desk.pass_time(SECOND)
        yield scenario


def test_mounted_api_enforces_the_replay_approval_threshold_from_the_config_file(scenario: ConsoleRig) -> None:
    admin = ApiRig(scenario).person()
    assert admin.get("/redrives/rules")["approve_over"] == ok("replay", "rules", "-o", "json").json["approve_over"] == 5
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
    suggestion = ok("replay", "rules").err.rpartition(": redrive ")[2]
    ok(*suggestion.split())
    assert scenario.app.plans.rules().approve_over == 5
    assert ok("replay", "rules").err == ""

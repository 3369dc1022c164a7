"""``redrive status`` reports failing destinations and startable work, directly and over the API."""

import shlex
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from tests.support.cli_rig import ok, run
from tests.support.console_rig import INVALID, ConsoleRig, console_rig
from tests.support.reads_support import BUSY, OK

from redrive.api import Api
from redrive.console.server import AsgiServer
from redrive.domain.limits import Gate, GateKind
from redrive.domain.outcome import Category, Outcome, OutcomeKind


@pytest.fixture(params=["database", "api"])
def scenario(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[ConsoleRig]:
    with (
        console_rig(tmp_path / "ledger.db") as instance,
        closing(AsgiServer(Api(instance.app), "127.0.0.1", 0, only=True)) as server,
    ):
        monkeypatch.setenv("REDRIVE_ENVIRONMENT", "test")
        monkeypatch.setenv("REDRIVE_LEDGER", server.address if request.param == "api" else instance.desk.url)
        monkeypatch.setenv("REDRIVE_TOKEN", instance.token("ada"))
        instance.destination("crm")
        yield instance


@pytest.mark.slow
@pytest.mark.parametrize("outcome", [INVALID, BUSY], ids=["dead", "waiting"])
def test_status_reports_a_destination_as_failing_until_a_delivery_succeeds(
    scenario: ConsoleRig, outcome: Outcome
) -> None:
    for _ in range(5):
        scenario.publish()
        scenario.desk.attempt(outcome)
    status = run("status", "--fail", "-o", "json")
    explanation = status.json["explanation"]
    assert (status.code, explanation.partition(":")[0]) == (5, "failing")
    assert "crm" in explanation
    ok(*shlex.split(explanation.rpartition("redrive ")[2]))
    scenario.publish()
    scenario.desk.attempt(OK)
    assert not ok("status").out.startswith("failing")


@pytest.mark.slow
@pytest.mark.promise("status-due")
def test_status_shows_how_many_due_deliveries_can_start_under_the_limits(scenario: ConsoleRig) -> None:
    for _ in range(5):
        scenario.publish()
    scenario.app.limits.set(Gate(GateKind.HANDLER, "webhook"), concurrency=2)
    status = ok("status", "--due", "-o", "json").json
    assert (status["due"]["count"], status["startable"]["count"]) == (5, 2)
    for text in (ok("status", "--due").out, scenario.browser().get("/").text):
        assert "(2 can start)" in text


@pytest.mark.slow
def test_status_and_failures_name_a_broken_handler_beside_a_more_serious_problem(scenario: ConsoleRig) -> None:
    bug = Outcome(OutcomeKind.RETRYABLE, Category.HANDLER_ERROR, error="KeyError", location="shop.py:4 in bill")
    scenario.desk.attempt(bug, scenario.desk.enqueue("first").seq)
    assert [item["state"] for item in ok("failures", "-o", "json").json["items"]] == ["retrying"]
    ok("status", "--fail")

    for number in range(4):
        scenario.desk.attempt(bug, scenario.desk.enqueue(str(number)).seq)
    scenario.app.pause(destination=scenario.ids["crm"], as_is=True, reason="moving")
    (group,) = run("status", "--fail", "-o", "json").json["failures"]["groups"]
    assert (group["name"], group["error"], group["state"], group["waiting"]) == ("job", "KeyError", "failing", 5)
    for command in ("status", "failures"):
        assert group["id"] in ok(command).out
    detail = ok("failures", group["id"], "-o", "json").json
    assert detail["recover_command"] in ok("failures", group["id"]).out
    ok(*shlex.split(detail["pause_command"])[1:])
    assert ok("failures", group["id"], "-o", "json").json["paused"]
    assert run("failures", "flr_0", "-o", "json").error["code"] == "not_found"
    assert run("failures", "--limit", "0", "-o", "json").error["param"] == "limit"

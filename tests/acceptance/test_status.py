"""``redrive status`` reports failing destinations and startable work, directly and over the API."""

import shlex
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
from tests.acceptance.cli_rig import ok, run
from tests.acceptance.console_rig import INVALID, Night, night
from tests.contract.reads_support import BUSY, OK

from redrive.api import Api
from redrive.console.server import AsgiServer
from redrive.domain.gates import Gate, GateKind
from redrive.domain.outcome import Outcome


@pytest.fixture(params=["database", "api"])
def here(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Night]:
    with night(tmp_path / "ledger.db") as made, closing(AsgiServer(Api(made.app), "127.0.0.1", 0, only=True)) as server:
        monkeypatch.setenv("REDRIVE_ENVIRONMENT", "test")
        monkeypatch.setenv("REDRIVE_LEDGER", server.address if request.param == "api" else made.desk.url)
        monkeypatch.setenv("REDRIVE_TOKEN", made.token("ada"))
        made.destination("crm")
        yield made


@pytest.mark.parametrize("outcome", [INVALID, BUSY], ids=["dead", "waiting"])
def test_a_destination_is_failing_until_it_recovers(here: Night, outcome: Outcome) -> None:
    for _ in range(5):
        here.publish()
        here.desk.attempt(outcome)
    status = run("status", "--fail", "-o", "json")
    explanation = status.json["explanation"]
    assert (status.code, explanation.partition(":")[0]) == (5, "failing")
    assert "crm" in explanation
    ok(*shlex.split(explanation.rpartition("redrive ")[2]))
    here.publish()
    here.desk.attempt(OK)
    assert not ok("status").out.startswith("failing")


@pytest.mark.promise("status-due")
def test_startable_deliveries_are_shown_beside_due_ones(here: Night) -> None:
    for _ in range(5):
        here.publish()
    here.app.limits.set(Gate(GateKind.HANDLER, "webhook"), concurrency=2)
    shown = ok("status", "--due", "-o", "json").json
    assert (shown["due"]["count"], shown["startable"]["count"]) == (5, 2)
    for text in (ok("status", "--due").out, here.browser().get("/").text):
        assert "(2 can start)" in text

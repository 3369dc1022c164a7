"""The examples in the incidents guide work as written."""

import re
import shlex
import signal
from pathlib import Path

import pytest
from tests.support.cli_rig import ok, receiver, spawn
from tests.support.pages import examples
from tests.support.waiting import DEADLINE_S, until
from tests.support.walkthrough import Walkthrough, walkthrough

from redrive import Event, Redrive

pytestmark = pytest.mark.real_migrations

FOLDER = """
allowed_private = ["127.0.0.0/8"]
allowed_ports = [{port}]
allow_http = true
"""


class Operator(Walkthrough):
    def _sh(self, code: str) -> None:
        """Leave the webhook examples to the tests that have a receiver."""


@pytest.mark.slow
def test_guide_invoices_every_order_once_except_the_cancelled_one(tmp_path: Path) -> None:
    with walkthrough(tmp_path) as reader:
        operator = Operator()
        operator.apps = reader.apps
        operator.follow("operate/incidents")
    assert sorted(re.findall(r"^invoice (\d) for", operator.output, re.MULTILINE)) == ["1", "2", "3"]


@pytest.mark.slow
def test_documented_resend_and_backfill_send_the_event_under_new_ids(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    with receiver() as server:
        (tmp_path / "redrive.toml").write_text(FOLDER.format(port=server.port))
        ok("init")
        ok("destination", "add", "accounting", server.url("/accounting"), "--allow-http")
        ok("publish", "invoice.created", "{}", "--event-id", "1")
        ok("worker", "--until-idle")
        ok("destination", "add", "analytics", server.url("/analytics"), "--allow-http")
        worker = spawn("worker", cwd=tmp_path)
        try:
            for command in examples("operate/incidents", "sh")[1].splitlines():
                ok(*shlex.split(command)[1:])
        finally:
            worker.send_signal(signal.SIGTERM)
            worker.communicate(timeout=DEADLINE_S)
    assert [path for path, _, _ in server.seen] == ["/accounting", "/accounting", "/analytics"]
    assert len({head["webhook-id"] for _, head, _ in server.seen}) == 3


@pytest.mark.slow
@pytest.mark.promise("recovery-runbook")
def test_documented_four_commands_replay_dead_letters(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    steps = examples("operate/incidents", "sh")[0].splitlines()
    assert len(steps) == 4
    with receiver() as server:
        (tmp_path / "redrive.toml").write_text(FOLDER.format(port=server.port))
        server.answers["/hooks"] = 404
        ok("init")
        ok("destination", "add", "accounting", server.url("/hooks"), "--allow-http")
        worker = spawn("worker", cwd=tmp_path)
        try:
            with Redrive() as app:
                app.publish_many(Event("invoice.created", {"invoice": n}, n) for n in range(67))
                until(lambda: app.operations.status().dead_letters_open.count == 67)
            for command in steps:
                typed = command.replace("https://accounting.example/v2", server.url("/v2")).replace("100/s", "1000/s")
                ok(*shlex.split(typed)[1:])
            until(lambda: ok("replay", "list", "-o", "json").json["items"][0]["state"] == "done")
        finally:
            worker.send_signal(signal.SIGTERM)
            worker.communicate(timeout=DEADLINE_S)
    original_ids, replayed_ids = (
        {head["webhook-id"] for at, head, _ in server.seen if at == path} for path in ("/hooks", "/v2/hooks")
    )
    assert len(original_ids) == 67
    assert original_ids < replayed_ids

"""The recovery in the incidents guide works as written."""

from __future__ import annotations

import shlex
import signal
from pathlib import Path

import pytest
from tests.support.cli_rig import ok, receiver, spawn, until
from tests.support.pages import examples

from redrive import Event, Redrive

FOLDER = """
allowed_private = ["127.0.0.0/8"]
allowed_ports = [{port}]
allow_http = true
"""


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
            worker.communicate(timeout=30)
    original_ids, replayed_ids = (
        {head["webhook-id"] for at, head, _ in server.seen if at == path} for path in ("/hooks", "/v2/hooks")
    )
    assert len(original_ids) == 67
    assert original_ids < replayed_ids

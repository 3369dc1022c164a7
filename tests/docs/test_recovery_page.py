"""The session of docs/recovery.md is played, and prints what the page shows."""

from __future__ import annotations

import re
import shlex
import signal
from pathlib import Path

import pytest
from tests.support.cli_rig import call, ok, receiver, spawn, until

from redrive import Event, Redrive
from redrive.cli.output import TERMINAL_HEADINGS

PAGE = Path(__file__).resolve().parents[2] / "docs" / "recovery.md"
FOLDER = """
allowed_private = ["127.0.0.0/8"]
allowed_ports = [{port}]
allow_http = true
"""
VARIES = re.compile(
    r"\(?\bnow\b\)?|20\d\d-\d\d-\d\d[T ][\d:.]+Z|rdr_\w+|\(?\b[\d.]+ (?:ms|s|min)\b(?: [\d.]+ s\b)?(?: ago\)?)?"
)


def normalized_lines(text: str) -> list[str]:
    """Without what is another each time, in no order: the two streams are one on the page."""
    content_lines = (line for line in text.splitlines() if line.strip() and not is_progress(line))
    return sorted(re.sub(r"\s+", " ", VARIES.sub("~", line)).strip() for line in content_lines)


def is_progress(line: str) -> bool:
    """What is told meanwhile, where it takes longer."""
    return line.startswith("replaying: ")


@pytest.mark.promise("recovery-runbook")
def test_documented_four_commands_replay_dead_letters(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    session = re.search(r"four commands\n.*?```console\n(.*?)```", PAGE.read_text("utf-8"), re.DOTALL)
    assert session is not None
    piped = session[1]
    for heading, terminal_heading in TERMINAL_HEADINGS.items():  # the page shows a terminal
        piped = piped.replace(terminal_heading, heading)
    steps = [step.partition("\n") for step in piped.replace("667", "67").split("$ redrive ")[1:]]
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
            for command, _, printed in steps:
                typed = command.replace("https://accounting.example/v2", server.url("/v2")).replace("100/s", "1000/s")
                result = call(*shlex.split(typed), cwd=tmp_path)
                assert result.code == 0, result
                assert normalized_lines((result.out + result.err).replace("1000/s", "100/s")) == normalized_lines(
                    printed
                )
        finally:
            worker.send_signal(signal.SIGTERM)
            worker.communicate(timeout=30)
    original_ids, replayed_ids = (
        {head["webhook-id"] for at, head, _ in server.seen if at == path} for path in ("/hooks", "/v2/hooks")
    )
    assert len(original_ids) == 67
    assert original_ids < replayed_ids

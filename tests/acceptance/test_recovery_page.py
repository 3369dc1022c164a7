"""The session of docs/recovery.md is played, and prints what the page shows."""

from __future__ import annotations

import re
import shlex
import signal
from pathlib import Path

import pytest
from tests.acceptance.cli_rig import call, ok, receiver, spawn, until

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


def lines(text: str) -> list[str]:
    """Without what is another each time, in no order: the two streams are one on the page."""
    told = (line for line in text.splitlines() if line.strip() and not is_progress(line))
    return sorted(re.sub(r"\s+", " ", VARIES.sub("~", line)).strip() for line in told)


def is_progress(line: str) -> bool:
    """What is told meanwhile, where it takes longer."""
    return line.startswith("replaying: ")


@pytest.mark.promise("recovery-runbook")
def test_dead_deliveries_come_back_in_the_four_commands_of_the_page(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    session = re.search(r"four commands\n.*?```console\n(.*?)```", PAGE.read_text("utf-8"), re.DOTALL)
    assert session is not None
    piped = session[1]
    for heading, shown in TERMINAL_HEADINGS.items():  # the page shows a terminal
        piped = piped.replace(shown, heading)
    steps = [step.partition("\n") for step in piped.replace("667", "67").split("$ redrive ")[1:]]
    assert len(steps) == 4
    with receiver() as there:
        (tmp_path / "redrive.toml").write_text(FOLDER.format(port=there.port))
        there.answers["/hooks"] = 404
        ok("init")
        ok("destination", "add", "accounting", there.url("/hooks"), "--allow-http")
        worker = spawn("worker", cwd=tmp_path)
        try:
            with Redrive() as app:
                app.publish_many(Event("invoice.created", {"invoice": n}, n) for n in range(67))
                until(lambda: app.operations.status().dead_letters_open.count == 67)
            for command, _, printed in steps:
                typed = command.replace("https://accounting.example/v2", there.url("/v2")).replace("100/s", "1000/s")
                ran = call(*shlex.split(typed), cwd=tmp_path)
                assert ran.code == 0, ran
                assert lines((ran.out + ran.err).replace("1000/s", "100/s")) == lines(printed)
        finally:
            worker.send_signal(signal.SIGTERM)
            worker.communicate(timeout=30)
    first, again = (
        {head["webhook-id"] for at, head, _ in there.seen if at == path} for path in ("/hooks", "/v2/hooks")
    )
    assert len(first) == 67
    assert first < again

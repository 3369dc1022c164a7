"""``redrive up`` beside its console, and tokens on the command line."""

from __future__ import annotations

import re
import signal
import socket
import sys
import urllib.error
import urllib.request
from pathlib import Path

import pytest
from tests.acceptance.cli_rig import call, finished, ok, run, spawn, until


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    ok("init")
    return tmp_path


def said(process: object, wanted: str) -> str:
    """The first line on stderr with this in it."""
    lines = iter(process.stderr.readline, "")  # type: ignore[attr-defined]
    return next(line for line in lines if wanted in line)


@pytest.mark.promise("console-beside-up", "console-closed")
def test_up_serves_the_console_and_tells_a_link(folder: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:  # somebody has the usual address: another one is told
        setting = f"127.0.0.1:{taken.getsockname()[1]}"
        refused = call("up", "--console", setting, cwd=folder)
        assert (refused.code, "cannot listen on" in refused.err) == (2, True)
    process = spawn("up", cwd=folder)
    try:
        (link,) = re.findall(r"http://127\.0\.0\.1:\d+/sign-in/\S+", said(process, "console: "))
        with urllib.request.urlopen(link, timeout=10) as answer:
            assert b"You are signed in" in answer.read()
        with pytest.raises(urllib.error.HTTPError, match="401"):
            urllib.request.urlopen(link, timeout=10)
    finally:
        process.send_signal(signal.SIGTERM)
    ran = finished(process)
    assert (ran.code, "drained and stopped" in ran.err) == (0, True)


@pytest.mark.promise("console-beside-up")
@pytest.mark.full
def test_up_works_without_the_console_and_says_how_to_get_it(folder: Path) -> None:
    (folder / "blocked").mkdir()
    (folder / "blocked" / "sitecustomize.py").write_text(
        "import importlib.util as u\nfind = u.find_spec\n"
        "u.find_spec = lambda name, *rest: None if name == 'starlette' else find(name, *rest)\n"
    )
    source = str(Path(sys.modules["redrive"].__file__ or "").parents[1])
    process = spawn("up", cwd=folder, PYTHONPATH=f"{folder / 'blocked'}:{source}")
    line = said(process, "console: ")
    until(lambda: "running" in ok("worker", "list").out)
    process.send_signal(signal.SIGTERM)
    assert "pip install 'redrive[console]'" in line
    assert finished(process).code == 0
    process = spawn("up", "--console", "off", "-v", cwd=folder, REDRIVE_APP_VERSION="2026.12.1")
    said(process, "redrive up: ")
    until(lambda: "app 2026.12.1" in ok("worker", "list").out)
    process.send_signal(signal.SIGTERM)
    assert "console" not in finished(process).err


@pytest.mark.promise("tokens")
def test_tokens_are_made_listed_and_revoked() -> None:
    assert "redrive token create" in ok("token", "list").err
    made = ok(
        "token",
        "create",
        "--role",
        "operator",
        "--name",
        "ada",
        "--only",
        "acme",
        "--event-type",
        "order.**",
        "--for",
        "7d",
    )
    assert made.out.startswith("redrive_")
    assert "for ada, an operator" in made.err
    (shown,) = ok("token", "list", "-o", "json").json["items"]
    assert (shown["actor"], shown["role"], shown["tenants"], shown["revoked_at"]) == ("ada", "operator", ["acme"], None)
    assert shown["event_types"] == ["order.**"]
    assert "order.**" in ok("token", "list").out
    assert f"revoked {shown['id']}" in ok("token", "revoke", shown["id"], "--reason", "lost").out
    assert "revoked" in ok("token", "list").out
    assert run("token", "create", "--role", "root").code == 2
    assert run("token", "revoke", "tok_x").code == 1

"""``redrive up`` beside its console, and tokens on the command line."""

import contextlib
import os
import pty
import re
import signal
import socket
import sqlite3
import subprocess
import sys
import urllib.error
import urllib.request
from pathlib import Path

import pytest
from tests.support.cli_rig import command, environment, ok, run, spawn, wait_for_exit
from tests.support.waiting import DEADLINE_S, until


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    ok("init")
    return tmp_path


def wait_for_stderr_line(process: object, text: str) -> str:
    """The first line on stderr with this in it."""
    lines = iter(process.stderr.readline, "")  # type: ignore[attr-defined]
    return next(line for line in lines if text in line)


@pytest.mark.slow
@pytest.mark.promise("console-beside-up", "console-closed")
def test_up_serves_the_console_and_prints_a_sign_in_link_to_a_terminal(folder: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as busy_socket:  # somebody has the usual address: another one is told
        setting = f"127.0.0.1:{busy_socket.getsockname()[1]}"
        refused = run("up", "--console", setting)
        assert (refused.code, "cannot listen on" in refused.err) == (2, True)
    reader, terminal = pty.openpty()
    process = subprocess.Popen(command("up"), cwd=folder, env=environment(COLUMNS="300"), stderr=terminal)
    os.close(terminal)
    screen = os.fdopen(reader)
    try:
        (link,) = re.findall(
            r"http://127\.0\.0\.1:\d+/sign-in/\S+", next(line for line in screen if "console: " in line)
        )
        with urllib.request.urlopen(link, timeout=DEADLINE_S) as response:
            assert b"You are signed in" in response.read()
        with pytest.raises(urllib.error.HTTPError, match="401") as refused:
            urllib.request.urlopen(link, timeout=DEADLINE_S)
        refused.value.close()
        until(lambda: "running" in ok("worker", "list").out)
    finally:
        process.send_signal(signal.SIGTERM)
    with screen:
        assert any("drained and stopped" in line for line in screen)
        assert process.wait(DEADLINE_S) == 0


@pytest.mark.slow
@pytest.mark.promise("logs-redacted")
def test_redirected_up_creates_no_sign_in_link(folder: Path) -> None:
    process = spawn("up", "--console", "127.0.0.1:0", cwd=folder, FORCE_COLOR="1", TTY_COMPATIBLE="1")
    line = wait_for_stderr_line(process, "console: ")
    until(lambda: "running" in ok("worker", "list").out)
    process.send_signal(signal.SIGTERM)
    assert "/sign-in/" not in line + wait_for_exit(process).err
    with contextlib.closing(sqlite3.connect(folder / "redrive.db")) as ledger:
        assert ledger.execute("SELECT count(*) FROM operator_token").fetchone() == (0,)


@pytest.mark.promise("console-beside-up")
@pytest.mark.full
def test_up_without_the_console_extra_prints_an_install_hint(folder: Path) -> None:
    (folder / "blocked").mkdir()
    (folder / "blocked" / "sitecustomize.py").write_text(
        "import importlib.util as u\nfind = u.find_spec\n"
        "u.find_spec = lambda name, *rest: None if name == 'starlette' else find(name, *rest)\n"
    )
    source = str(Path(sys.modules["redrive"].__file__ or "").parents[1])
    process = spawn("up", cwd=folder, PYTHONPATH=f"{folder / 'blocked'}:{source}")
    line = wait_for_stderr_line(process, "console: ")
    until(lambda: "running" in ok("worker", "list").out)
    process.send_signal(signal.SIGTERM)
    assert "pip install 'redrive[console]'" in line
    assert wait_for_exit(process).code == 0
    process = spawn("up", "--console", "off", "-v", cwd=folder, REDRIVE_APP_VERSION="2026.12.1")
    wait_for_stderr_line(process, "redrive up: ")
    until(lambda: "app 2026.12.1" in ok("worker", "list").out)
    process.send_signal(signal.SIGTERM)
    assert "console" not in wait_for_exit(process).err


@pytest.mark.promise("tokens")
def test_tokens_are_created_listed_and_revoked() -> None:
    assert "redrive token create" in ok("token", "list").err
    created = ok(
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
    assert created.out.startswith("redrive_")
    assert "for ada, an operator" in created.err
    (token,) = ok("token", "list", "-o", "json").json["items"]
    assert (token["actor"], token["role"], token["tenants"], token["revoked_at"]) == ("ada", "operator", ["acme"], None)
    assert token["expires_at"][:10] in created.err
    assert token["event_types"] == ["order.**"]
    assert "order.**" in ok("token", "list").out
    assert f"revoked {token['id']}" in ok("token", "revoke", token["id"], "--reason", "lost").out
    assert "revoked" in ok("token", "list").out
    assert run("token", "create", "--role", "root").code == 2
    misspelled = run("token", "create", "--role", "viewer", "--tenant", "acme")
    assert (misspelled.code, "--only" in misspelled.err, "--all-tenants" in misspelled.err) == (2, True, False)
    assert run("token", "revoke", "tok_x").code == 1

"""The examples in the README and in the webhook and replay tutorials run."""

from __future__ import annotations

import json
import os
import re
import socket
import sqlite3
import stat
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from tests.support.cli_rig import until
from tests.support.pages import examples

from redrive.receiver import verify
from redrive.testing.inbox import SandboxReceiver

ROOT = Path(__file__).parents[2]
README = (ROOT / "README.md").read_text()


def blocks(section: str, language: str) -> list[str]:
    """The fenced blocks of a section, by the section's heading."""
    body = README[README.index(f"\n## {section}\n") :]
    body = re.split(r"\n## ", body[1:].removeprefix("## "))[0]
    code_blocks = re.findall(rf"^```{language}\n(.*?)^```$", body, re.MULTILINE | re.DOTALL)
    assert code_blocks, f"{section} has no {language}"
    return code_blocks


@pytest.fixture
def environ(tmp_path: Path) -> dict[str, str]:
    """An activated environment: ``python`` and ``redrive`` are this interpreter's."""
    path = tmp_path / "bin"
    path.mkdir()
    for name, arguments in (("python", ""), ("redrive", "-m redrive")):
        script = path / name
        script.write_text(f'#!/bin/sh\nexec "{sys.executable}" {arguments} "$@"\n')
        script.chmod(script.stat().st_mode | stat.S_IXUSR)
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("REDRIVE_")}
    source = str(ROOT / "src")
    return inherited | {"PATH": f"{path}:{inherited['PATH']}", "PYTHONPATH": source, "COLUMNS": "200", "NO_COLOR": "1"}


def shell(script: str, folder: Path, environ: dict[str, str]) -> str:
    process = subprocess.run(
        ["/bin/sh", "-e", "-c", script],
        cwd=folder,
        env=environ,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    assert process.returncode == 0, process.stdout + process.stderr
    return process.stdout


@contextmanager
def running_worker(folder: Path, environ: dict[str, str]) -> Iterator[None]:
    with subprocess.Popen([sys.executable, "-m", "redrive", "worker"], cwd=folder, env=environ) as worker:
        try:
            yield
        finally:
            worker.terminate()


def free_port() -> int:
    with socket.socket() as sock:
        sock.bind(("127.0.0.1", 0))
        return int(sock.getsockname()[1])


@pytest.mark.slow
@pytest.mark.promise("readme-example")
def test_readme_job_example_runs(tmp_path: Path, environ: dict[str, str]) -> None:
    (code,) = blocks("Run a job", "python")
    assert len([line for line in code.splitlines() if line.strip()]) <= 12
    (tmp_path / "example.py").write_text(code)
    printed = shell("python -W error example.py", tmp_path, environ)
    assert re.fullmatch(r"mail to Ada on attempt 2 of dlv_[0-9a-z]{26}\n", printed), printed


def test_readme_celery_example_runs(tmp_path: Path, environ: dict[str, str]) -> None:
    (code,) = blocks("Add a dead-letter queue to Celery", "python")
    (tmp_path / "example.py").write_text(f"{code}print(*redrive_app.queues)")
    assert shell("python example.py", tmp_path, environ) == "celery\n"


@pytest.mark.slow
def test_readme_job_example_runs_on_postgres_with_only_the_url_changed(
    tmp_path: Path, environ: dict[str, str], database: str
) -> None:
    (code,) = blocks("Run a job", "python")
    moved, replaced = re.subn(r'Redrive\("sqlite:[^"]*"\)', f'Redrive("{database}")', code)
    assert replaced == 1
    (tmp_path / "example.py").write_text(moved)
    printed = shell("python -W error example.py", tmp_path, environ)
    assert re.fullmatch(r"mail to Ada on attempt 2 of dlv_[0-9a-z]{26}\n", printed), printed
    assert list(tmp_path.glob("*.db")) == []


@pytest.mark.promise("replay-tutorial")
def test_replay_tutorial_finds_the_failing_line_and_replays_only_the_failed_jobs(
    tmp_path: Path, environ: dict[str, str]
) -> None:
    (shop,), (failure,), (diff,) = (examples("first-replay", language) for language in ("python", "text", "diff"))
    enqueue, find, preview, recover, check = examples("first-replay", "sh")

    def invoices(output: str) -> list[int]:
        return sorted(map(int, re.findall(r"invoice (\d) with", output)))

    (tmp_path / "shop.py").write_text(shop)
    output = shell(enqueue + 'echo "$REDRIVE_APP"', tmp_path, environ)
    assert invoices(output) == [1, 2, 3]
    environ["REDRIVE_APP"] = output.splitlines()[-1]
    assert failure.strip() in shell(find, tmp_path, environ)
    old_line, new_line = (line[1:] for line in diff.splitlines())
    (tmp_path / "shop.py").write_text(shop.replace(old_line, new_line))
    assert "--allow-in-doubt" not in shell(f"exec 2>&1\n{preview}", tmp_path, environ)
    assert invoices(shell(recover, tmp_path, environ)) == [4, 5, 6, 7, 8]
    output = shell(check, tmp_path, environ)
    assert (len(re.findall(r"dlv_.*delivered", output)), "flr_" in output) == (8, False), output


@pytest.mark.promise("readme-quickstart")
def test_the_tutorial_delivers_one_webhook_and_replays_another(tmp_path: Path, environ: dict[str, str]) -> None:
    port = str(free_port())  # the only change: 8000 may be somebody else's here
    prepare, publish, fail, replay = (block.replace("8000", port) for block in examples("first-webhook", "sh"))
    shop, code = (block.replace("8000", port) for block in examples("first-webhook"))
    (tmp_path / "shop.py").write_text(shop)
    (tmp_path / "receiver.py").write_text(code)
    environ["REDRIVE_APP"] = shell(prepare + 'echo "$REDRIVE_APP"', tmp_path, environ).splitlines()[-1]
    receiver = subprocess.Popen(
        [sys.executable, "receiver.py"],
        cwd=tmp_path,
        env=environ,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    try:
        wait_for(receiver, int(port))
        printed = shell(publish, tmp_path, environ)
        (dead_letter,) = set(re.findall(r"dlv_[0-9a-z]{26}", shell(fail, tmp_path, environ)))
        with running_worker(tmp_path, environ):
            shell(replay, tmp_path, environ)
        # A request that is not signed with the secret is refused by the receiver as printed.
        assert post_unsigned(int(port)) == 401
    finally:
        receiver.terminate()
        out, errors = receiver.communicate(timeout=60)
    (delivery,) = set(re.findall(r"dlv_[0-9a-z]{26}", printed))
    received = [line.split(" ", 2)[1:] for line in out.splitlines()]
    assert [(delivery_id, json.loads(body)) for delivery_id, body in received] == [
        (delivery, {"order": "A-1", "total_cents": 4200}),
        (dead_letter, {"order": "A-2", "total_cents": 900}),
    ], errors
    assert re.search(rf"{delivery}.*delivered|delivered.*{delivery}", printed), printed
    timeline = shell(f"redrive show {delivery}", tmp_path, environ)
    assert "delivered" in timeline
    assert "204" in timeline


@pytest.mark.slow
def test_the_webhook_example_runs_unchanged_and_repeatedly(tmp_path: Path, environ: dict[str, str]) -> None:
    (code,) = blocks("Send a webhook", "python")
    (tmp_path / "example.py").write_text(code)
    printed = shell("python -W error example.py; python example.py", tmp_path, environ | {"TMPDIR": str(tmp_path)})
    assert printed == "{'order': 'A-1', 'total_cents': 4200} signed: True\n" * 2


@pytest.mark.slow
def test_the_endpoint_example_prints_a_signing_secret(tmp_path: Path, environ: dict[str, str]) -> None:
    (code,) = blocks("Let customers manage their webhooks", "python")
    (tmp_path / "example.py").write_text(f"from redrive import Redrive\n{code}")
    printed = shell("python -W error example.py", tmp_path, environ | {"REDRIVE_SECRET_KEY": "k" * 32})
    assert printed.startswith("whsec_")


@pytest.mark.full
def test_readme_recovery_example_resends_a_webhook_that_failed_with_404(
    tmp_path: Path, environ: dict[str, str]
) -> None:
    (recovery,) = blocks("Recover from failures", "sh")
    with closing(SandboxReceiver()) as inbox:
        inbox.queue_response(404)
        environ["WEBHOOK_SECRET"] = inbox.secret
        (tmp_path / "redrive.toml").write_text(
            f'allowed_private = ["127.0.0.0/8"]\nallowed_ports = [{inbox.port}]\nallow_http = true\n'
        )
        add = f"redrive destination add accounting {inbox.url} --allow-http --secret env:WEBHOOK_SECRET"
        shell(f"redrive init; {add}; redrive publish order.paid --unique; redrive worker --burst", tmp_path, environ)
        with running_worker(tmp_path, environ):
            shell(recovery.rstrip().replace("--handler mail", "--handler webhook") + " --yes", tmp_path, environ)
            until(lambda: len(inbox.requests) >= 2)
        first, second = (verify(inbox.secret, request.headers, request.body) for request in inbox.requests)
    assert (first.id, first.body) == (second.id, second.body)


@pytest.mark.full
def test_readme_sweep_example_keeps_recent_rows_and_rows_under_legal_hold(
    tmp_path: Path, environ: dict[str, str]
) -> None:
    (config,), (commands,) = (blocks("Delete expired rows", language) for language in ("toml", "sh"))
    (tmp_path / "redrive.toml").write_text(config)
    with closing(sqlite3.connect(tmp_path / "shop.db", isolation_level=None)) as database:
        database.executescript((ROOT / "examples/cleanup/schema.sql").read_text())
        ages = [(1, "-200 days"), (2, "-200 days"), (3, "-100 days")]
        database.executemany("INSERT INTO viewing_note VALUES (?, 'acme', datetime('now', ?), '')", ages)
        database.execute("INSERT INTO legal_hold VALUES (1, 'acme', 2, 'dispute', NULL)")
        for command in commands.splitlines():
            shell(command, tmp_path, environ)
        assert database.execute("SELECT id FROM viewing_note ORDER BY id").fetchall() == [(2,), (3,)]


def wait_for(receiver: subprocess.Popen[str], port: int) -> None:
    def is_listening() -> bool:
        assert receiver.poll() is None, "the receiver has exited"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    until(is_listening)


def post_unsigned(port: int) -> int:
    head = b"POST /hooks HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}"
    with socket.create_connection(("127.0.0.1", port), timeout=30) as sock:
        sock.sendall(head)
        return int(sock.makefile("rb").readline().split()[1])


@pytest.mark.promise("readme-example")
def test_readme_make_targets_exist() -> None:
    commands = re.findall(r"^make ([a-z-]+)", README, re.MULTILINE)
    assert commands == ["demo", "test"]
    makefile = (ROOT / "Makefile").read_text()
    for command in (*commands, "setup"):
        assert re.search(rf"^{command}:", makefile, re.MULTILINE)


def test_readme_links_resolve() -> None:
    links = [target for target in re.findall(r"\]\(([^)#]+)\)", README) if "://" not in target]
    assert len(links) >= 6
    assert [target for target in links if not (ROOT / target).is_file()] == []


@pytest.mark.promise("never-exactly-once")
def test_readme_never_promises_exactly_once() -> None:
    assert "at least once" in README.lower()
    assert "exactly" not in README[: README.index("## Limitations")].lower()

"""The README and the tutorial run from top to bottom, each in one empty directory."""

import json
import os
import re
import signal
import socket
import sqlite3
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import psycopg
import pytest
import redis
import urllib3
from tests.support.hosts import HOSTS, PASSWORD, imitate
from tests.support.pages import ROOT
from tests.support.services.process import free_port
from tests.support.waiting import until
from tests.support.walkthrough import first_missing_line

from redrive.testing import SandboxReceiver

pytestmark = pytest.mark.real_migrations

README = (ROOT / "README.md").read_text("utf-8")
TUTORIAL = (ROOT / "docs/start/tutorial.md").read_text("utf-8")
BLOCK = re.compile(r"^```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


class Reader:
    """Follows every code block of a page in order. Only the clone's path and the servers' port differ from the page."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self.folder = folder
        self.stack = stack
        self.port = free_port()
        self.environ = {
            name: value for name, value in os.environ.items() if not name.startswith(("REDRIVE_", "PYTHON"))
        }
        self.environ |= {
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "COLUMNS": "200",
            "REDRIVE_CONSOLE": f"127.0.0.1:{self.port}",
        }
        self.shell_state = ""
        self.transcript: list[tuple[str, str]] = []

    def follow(self, page: str, *, install: bool = False) -> None:
        """Follow a page. Without ``install``, the tests' virtual environment replaces the installation block."""
        for language, code in BLOCK.findall(page):
            if language == "python":
                (self.folder / code.split()[1]).write_text(code)
            elif language == "diff":
                old_line, new_line = (line[1:] for line in code.splitlines())
                (path,) = (path for path in self.folder.glob("*.py") if old_line in path.read_text())
                path.write_text(path.read_text().replace(old_line, new_line))
            elif language == "toml":
                with (self.folder / "redrive.toml").open("a") as configuration:
                    configuration.write(code)
            elif language == "console":  # commands for the clone, which the demo's test and CI run
                assert all(line.startswith("$ make ") for line in code.splitlines())
            elif language == "text":
                printed = self.transcript[-1][1]
                assert first_missing_line(code, printed) is None, printed
            else:
                assert language == "sh"
                for command in code.replace("/path/to/redrive", str(ROOT)).splitlines():
                    if install or not ("venv" in command or command.startswith("pip install")):
                        self.enter(command)

    def enter(self, command: str) -> None:
        if command.startswith(("export ", ". ")):
            self.shell_state += f"{command}\n"
            return
        process = subprocess.Popen(
            ["/bin/sh", "-ec", f"{self.shell_state}exec {command}"],
            cwd=self.folder,
            env=self.environ,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        self.stack.enter_context(process)
        self.stack.callback(process.kill)
        if command == "python receiver.py":
            self.receiver = process
            until(lambda: self.is_listening(process), timeout_s=300)
            return
        if command.startswith("redrive up"):
            until(lambda: self.is_listening(process), timeout_s=300)
            assert self.status("GET", "/healthz") == 200
            until(self.has_worker)
            process.send_signal(signal.SIGINT)
        output, _ = process.communicate(timeout=300)
        assert process.returncode == 0, f"{command}\n{output}"
        self.transcript.append((command, output))

    def is_listening(self, server: subprocess.Popen[str]) -> bool:
        assert server.poll() is None, server.communicate()
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def has_worker(self) -> bool:
        self.enter("redrive worker list -o json")
        return bool(json.loads(self.transcript.pop()[1])["items"])

    def status(self, method: str, path: str) -> int:
        with urllib3.HTTPConnectionPool("127.0.0.1", self.port, timeout=60) as pool:
            return pool.request(method, path).status

    def outputs(self, prefix: str) -> list[str]:
        return [output for command, output in self.transcript if command.startswith(prefix)]

    def notes(self) -> list[int]:
        with closing(sqlite3.connect(self.folder / "notes.db")) as conn:
            return [note_id for (note_id,) in conn.execute("SELECT id FROM note ORDER BY id")]

    def invoices(self) -> list[list[str]]:
        """Return the orders that each run of the worker invoiced."""
        return [sorted(re.findall(r"invoice (\d) with", output)) for output in self.outputs("redrive worker")]


@pytest.fixture
def reader(tmp_path: Path) -> Iterator[Reader]:
    with ExitStack() as stack:
        yield Reader(tmp_path, stack)


@pytest.mark.slow
@pytest.mark.promise("readme-example")
@pytest.mark.parametrize("install", [False, pytest.param(True, marks=pytest.mark.full)], ids=["installed", "pip"])
def test_readme_runs_from_top_to_bottom(reader: Reader, install: bool) -> None:
    reader.follow(README, install=install)
    assert f"http://127.0.0.1:{reader.port}/" in reader.outputs("redrive up")[0]
    assert reader.invoices() == [["1"], ["2", "3"], []]
    assert reader.notes() == [2, 3]
    assert "invoice raised KeyError at shop.py:11" in reader.outputs("redrive failures")[0]
    assert "dlv_" in reader.outputs("redrive publish")[0]
    reader.enter("redrive check")


def hosted_readme(ledger: str, receiver: SandboxReceiver) -> str:
    """Return the README for a host: its data is in PostgreSQL, and its endpoint and secret are the receiver's."""
    page = README
    for local, hosted in {
        "sqlite:///redrive.db": ledger,
        "sqlite:///notes.db": "env:DATABASE_URL",
        "python notes.py\n": "",
        "https://crm.acme.example/hooks": f"{receiver.url} --allow-http",
        "--generate-secret crm.secret": "--secret env:CRM_SECRET",
    }.items():
        assert local in page
        page = page.replace(local, hosted)
    return page


@pytest.mark.slow
@pytest.mark.postgres
@pytest.mark.full_except("supabase")
@pytest.mark.promise("postgres-hosted")
@pytest.mark.parametrize("name", HOSTS)
def test_readme_runs_on_host(reader: Reader, name: str, tmp_path_factory: pytest.TempPathFactory) -> None:
    profile = HOSTS[name]
    host = reader.stack.enter_context(imitate(profile, tmp_path_factory.mktemp("host")))
    receiver = reader.stack.enter_context(closing(SandboxReceiver()))
    shop = reader.stack.enter_context(psycopg.connect(host.database.url(), password=PASSWORD, autocommit=True))
    shop.execute("""
        CREATE TABLE note (id int PRIMARY KEY, tenant text, created_at timestamptz, legal_hold boolean);
        INSERT INTO note
        VALUES (1, 'acme', '2020-01-01', false), (2, 'acme', '2020-01-01', true), (3, 'acme', now(), false)""")
    reader.environ |= {
        **host.environ,
        "CRM_SECRET": receiver.secret,
        "REDRIVE_ALLOWED_PRIVATE": "127.0.0.1/32",
        "REDRIVE_ALLOWED_PORTS": str(receiver.port),
        "REDRIVE_ALLOW_HTTP": "true",
    }

    reader.follow(hosted_readme(host.environ["REDRIVE_LEDGER"], receiver))
    reader.enter("redrive worker --until-idle")

    assert reader.invoices() == [["1"], ["2", "3"], [], []]
    assert shop.execute("SELECT id FROM note ORDER BY id").fetchall() == [(2,), (3,)]
    assert [(request.signed, json.loads(request.body)) for request in receiver.requests] == [(True, {"order": 1})]
    assert not list(reader.folder.glob("*.db"))
    assert (reader.folder / "__pycache__").exists() != profile.is_read_only
    assert PASSWORD not in f"{reader.transcript} {(reader.folder / 'redrive.toml').read_text()}"
    for role in profile.api_roles:
        assert host.tables_open_to(role) == ["note"]
    host.database.server.set("fsync", "on")
    reader.enter("redrive check")
    if host.redis:  # workers would also finish without their broker
        with redis.Redis.from_url(host.redis.url) as client:
            assert {"cmdstat_blpop", "cmdstat_llen"} & client.info("commandstats").keys()


@pytest.mark.slow
@pytest.mark.promise("replay-tutorial")
@pytest.mark.promise("readme-quickstart")
def test_tutorial_runs_each_job_once_and_recovers_the_failed_webhook(reader: Reader) -> None:
    reader.follow(TUTORIAL.replace("8000", str(reader.port)))
    assert reader.invoices() == [["1", "2"], [], [], []]
    assert "--allow-in-doubt" not in reader.outputs("redrive recover")[0]
    assert reader.status("POST", "/hooks") == 401
    reader.receiver.terminate()
    webhooks = re.findall(r"verified: (dlv_\w+) (.*)", reader.receiver.communicate(timeout=60)[0])
    assert [json.loads(body) for _, body in webhooks] == [{"order": 1}, {"order": 2}]
    assert webhooks[1][0] in reader.outputs("redrive dead list")[0]


def test_readme_is_short() -> None:
    assert len(README.splitlines()) <= 160


def test_readme_make_targets_exist() -> None:
    targets = re.findall(r"[`$] ?make ([a-z-]+)", README)
    assert targets == ["demo", "test"]
    assert set(targets) <= set(re.findall(r"^([a-z-]+):", (ROOT / "Makefile").read_text(), re.MULTILINE))


@pytest.mark.promise("never-exactly-once")
def test_readme_never_promises_exactly_once() -> None:
    assert "at least once" in " ".join(README.split())
    assert "exactly" not in README[: README.index("## Limitations")].lower()

"""``Redrive()`` loads the same settings as the command."""

import asyncio
import re
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest
import sqlalchemy
from tests.support.cli_rig import call, environment, ok, run

from redrive import AddressPolicy, ConfigError, Redrive, WorkerSettings
from redrive.domain.units import DAY
from redrive.testing import Clock, Sandbox

pytestmark = [pytest.mark.configured, pytest.mark.promise("one-configuration")]

FILE = Path("redrive.toml")
NOTES = {"table": "note", "age": "written_at", "keep": "30d", "tenant": False, "holds": False}
POLICY = 'cleanup.notes = {table = "note", age = "written_at", keep = "30d", tenant = false, holds = false}'
SHOP = """
import os, subprocess, sys
from redrive import Redrive, WorkerSettings

app = Redrive(worker=WorkerSettings(slots=2))


@app.task(name="report", isolate=True)
def report():
    with open(os.environ["REPORT"], "w") as file:
        print(app.environment, app.max_payload_bytes, app.public_url, file=file)


@app.task(name="spawn")
def spawn():
    subprocess.run([sys.executable, "-c", "import shop; shop.report.enqueue()"], check=True)
"""


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize(("line", "kept"), [('retention.delivered = "forever"', 5), ("", 1)])
def test_embedded_worker_follows_the_configured_retention(line: str, kept: int) -> None:
    ok("init")
    FILE.write_text(f"{FILE.read_text()}\n{line}\n")
    clock = Clock()
    with Redrive(clock=clock) as app:
        task = app.task(name="noop")(lambda: None)
        for _ in range(5):
            task.enqueue()
        app.run(until_idle=True)
        clock.advance(32 * DAY / 1e6)
        app.run(burst=True)
    with closing(sqlite3.connect("redrive.db")) as ledger:
        (count,) = ledger.execute("SELECT count(*) FROM delivery").fetchone()
    assert count == 5 if kept == 5 else count <= kept


def test_embedded_worker_follows_the_file_and_the_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    FILE.write_text('[profile.prod]\nslots = 1\nledger = "env:DATABASE_URL"')
    monkeypatch.setenv("DATABASE_URL", "sqlite:///shop.db")
    monkeypatch.setenv("REDRIVE_PROFILE", "prod")
    monkeypatch.setenv("REDRIVE_ENVIRONMENT", "production")
    running: set[int] = set()
    peaks = []
    with Redrive(worker=WorkerSettings(lease_s=60)) as app:

        @app.task
        async def step(number: int) -> None:
            running.add(number)
            await asyncio.sleep(0)
            peaks.append(len(running))
            running.remove(number)

        app.init()
        for number in range(8):
            step.enqueue(number)
        asyncio.run(app.work(until_idle=True))
        assert (app.environment, app.worker_settings.lease_s) == ("production", 60)
    assert peaks == [1] * 8
    assert [path.name for path in Path().glob("*.db")] == ["shop.db"]


@pytest.mark.parametrize(
    ("line", "argument", "same", "other"),
    [
        ('retention.delivered = "forever"', "retention", {"delivered": "forever"}, {"delivered": "30d"}),
        ("slots = 4", "worker", WorkerSettings(slots=4), WorkerSettings(slots=100)),
        ("check_schemas = true", "check_schemas", True, False),
        ('max_payload = "2MiB"', "max_payload_bytes", 2 << 20, 1 << 20),
        ("allow_http = true", "address_policy", AddressPolicy(allow_http=True), AddressPolicy()),
        ("endpoint_allow_http = true", "endpoint_address_policy", AddressPolicy(allow_http=True), AddressPolicy()),
        ("recovery.approve_over = 5", "recovery", {"approve_over": 5}, {}),
        ('limits.all.rate = "5/s"', "limits", {"all": {"rate": "5/s"}}, {}),
        ('schedules.a.cron = "@daily"', "schedules", {"a": {"cron": "@daily"}}, {"a": {"cron": "@hourly"}}),
        ('secret_keys = ["env:KEY"]', "secret_keys", "env:KEY", "k" * 32),
        ('alerts = "env:ALERTS"', "alerts", "env:ALERTS", "https://alerts.test/k"),
        ("endpoint_template.max_endpoints = 3", "endpoint_template", {"max_endpoints": 3}, {"max_endpoints": 4}),
        (POLICY, "cleanup", {"notes": NOTES, "drafts": NOTES | {"table": "draft"}}, {"notes": NOTES | {"keep": "7d"}}),
    ],
)
def test_different_values_are_refused_with_both_sources(line: str, argument: str, same: object, other: object) -> None:
    FILE.write_text(line)
    Redrive(**{argument: same})
    with pytest.raises(ConfigError, match=rf"redrive\.toml and Redrive\({argument}=") as refusal:
        Redrive(**{argument: other})
    assert "kkkk" not in str(refusal.value)


def test_later_assignment_is_refused_before_a_worker_starts() -> None:
    FILE.write_text("slots = 1")
    with Redrive() as app:
        app.init()
        app.worker_settings = WorkerSettings(slots=8)
        with pytest.raises(ConfigError, match="slots"):
            app.run(burst=True)


@pytest.mark.parametrize(
    ("line", "arguments", "message"),
    [
        ('ledger = "sqlite:///a.db"', {"ledger": "sqlite:///redrive.db"}, r"a\.db, but Redrive\(ledger"),
        ('environment = "production"', {"environment": "development"}, r"production, but Redrive\(environment"),
        ('ledger = "env:UNSET_URL"', {}, "UNSET_URL"),
    ],
)
def test_other_ledger_is_refused_except_in_a_sandbox(line: str, arguments: dict[str, str], message: str) -> None:
    FILE.write_text(line)
    app, calls = Redrive(**arguments), []
    task = app.task(name="note")(lambda: calls.append(1))
    with Sandbox(app) as sandbox:
        task.enqueue()
        sandbox.drain()
    for use in (app.init, task.enqueue):
        with pytest.raises(ConfigError, match=rf"redrive\.toml.*{message}"):
            use()
    assert (calls, list(Path().iterdir())) == ([1], [FILE])


def test_bound_engine_must_have_the_configured_ledger() -> None:
    FILE.write_text('ledger = "sqlite:///a.db"')
    with Redrive() as app:
        app.bind(sqlalchemy.create_engine("sqlite:///b.db"))
        with pytest.raises(ConfigError, match=r"a\.db, but the engine"):
            app.init()
        app.bind(sqlalchemy.create_engine("sqlite:///a.db"))
        assert app.init()


def test_sandbox_skips_the_configuration_and_restores_it() -> None:
    FILE.write_text(f"""
        ledger = "sqlite:///production.db"
        handler = ["other"]
        store_error_message = true
        limits.all.concurrency = 1
        {POLICY}
        queues.orders = {{kind = "rabbitmq", url = "env:UNSET_URL"}}
    """)
    app = Redrive()
    task = app.task(name="forward")(lambda: app.send("orders", "A-1").delivery_id)

    def configured() -> tuple[object, ...]:
        stores = app._handlers["forward"].store_error_message
        return app.worker_settings.handlers, bool(app._configured_limits), list(app._declared_policies), stores

    assert configured() == (("other",), True, ["notes"], True)
    with Sandbox(app) as sandbox:
        assert configured() == ((), False, [], False)
        job = task.enqueue()
        sandbox.drain()
        assert app.show(job.delivery_id).disposition == "delivered"
    assert configured() == (("other",), True, ["notes"], True)
    assert (app.url, app.queues["orders"].sandboxed) == ("sqlite:///production.db", False)
    assert list(Path().iterdir()) == [FILE]


@pytest.mark.parametrize(("name", "value"), [("REDRIVE_SIGN_IN_LINK", "false"), ("REDRIVE_SLOTS", "many")])
def test_library_refuses_the_variables_that_the_command_refuses(
    monkeypatch: pytest.MonkeyPatch, name: str, value: str
) -> None:
    monkeypatch.setenv(name, value)
    with pytest.raises(ConfigError, match=name) as refusal:
        Redrive()
    assert run("config", "-o", "json").error["message"] == refusal.value.message


@pytest.mark.slow
def test_options_override_and_reach_the_processes_that_jobs_start(tmp_path: Path) -> None:
    Path("shop.py").write_text(SHOP)
    FILE.write_text('app = "shop:app"\n[profile.prod]\nenvironment = "production"\nmax_payload = 5000')
    options = ("--profile", "prod", "--ledger", "sqlite:///shop.db")
    for command in (("init",), ("enqueue", "spawn", "{}", "--unique"), ("worker", "--until-idle", "--slots", "3")):
        result = call(*command, *options, cwd=tmp_path, REPORT="report.txt")
        assert result.code == 0, result.err
    assert Path("report.txt").read_text() == "production 5000 None\n"
    assert not Path("redrive.db").exists()
    refused = call("worker", "--until-idle", *options, cwd=tmp_path, REDRIVE_SLOTS="3")
    assert re.search(r"REDRIVE_SLOTS and Redrive\(worker", refused.err)


@pytest.mark.slow
def test_isolated_child_reads_the_configuration_of_its_parent(tmp_path: Path) -> None:
    Path("shop.py").write_text(SHOP)
    Path("elsewhere").mkdir()
    FILE.write_text('ledger = "sqlite:///shop.db"\nlease = 40\npublic_url = "/ops"')
    program = """
import os, sys
sys.path.insert(0, os.getcwd())
from shop import app, report
app.init()
report.enqueue()
os.chdir("elsewhere")
app.run(until_idle=True)
"""
    subprocess.run([sys.executable, "-c", program], env=environment(REPORT=str(tmp_path / "report.txt")), check=True)
    assert Path("report.txt").read_text() == "development 1048576 /ops\n"


@pytest.mark.slow
def test_process_that_only_enqueues_loads_no_code_for_unused_settings() -> None:
    ok("init")
    FILE.write_text(FILE.read_text() + POLICY)
    program = "import redrive, sys; redrive.Redrive().task(name='a')(lambda: None).enqueue(); print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert "redrive.sweeps.policies.policy" in modules
    assert {"redrive.webhooks", "redrive.sweeps.service", "redrive.runtime.runner"}.isdisjoint(modules)

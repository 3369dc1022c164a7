"""Schedules of real workers: once for each due time, whatever restarts and however many there are."""

import re
import shlex
import subprocess
import tomllib
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from tests.support.cli_rig import command, environment, ok, run, spawn, wait_for_exit
from tests.support.services.needs import required
from tests.support.wording import mentions

from redrive import ConfigError, Context, Redrive
from redrive.api.application import Api, beside
from redrive.console import Console
from redrive.console.server import AsgiServer
from redrive.jobs.schedules.definition import parse_schedules
from redrive.testing import Sandbox
from redrive.testing.clock import Clock

APP = """
from redrive import Redrive

app = Redrive("sqlite:///redrive.db")


@app.schedule("report", cron="@hourly")
def report(ctx, job):
    with open("runs", "a") as file:
        file.write(f"{job['due']} {ctx.delivery_id}\\n")
"""


@pytest.mark.full
@pytest.mark.promise("schedule-once")
def test_a_job_runs_once_for_each_due_time_over_restarts(tmp_path: Path) -> None:
    clock, due_times = Clock(datetime(2026, 8, 21, 0, 30, tzinfo=UTC)), list[str]()

    def work() -> Any:
        """As a worker of a new deploy."""
        with Redrive(f"sqlite:///{tmp_path}/r.db", clock=clock) as app:

            @app.schedule("report", cron="0 2 * * *", timezone="Europe/Berlin", payload={"format": "pdf"})
            def report(context: Context, job: Any) -> None:
                assert job["format"] == "pdf"
                due_times.append(job["due"])

            app.init()
            return app.run(burst=True)

    for hours in range(50):
        work()
        assert len(due_times) == hours // 24
        clock.advance("1h")
    assert due_times == ["2026-08-22T00:00Z", "2026-08-23T00:00Z"]


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("schedule-survives-kills")
@pytest.mark.parametrize(
    ("kind", "point"), [("sqlite", "enqueue.before_commit"), ("postgres", "enqueue.after_commit")], ids=str
)
def test_a_worker_killed_while_it_starts_a_run_neither_loses_nor_repeats_it(
    tmp_path: Path, kind: str, point: str, request: pytest.FixtureRequest
) -> None:
    url = f"sqlite:///{tmp_path}/redrive.db" if kind == "sqlite" else request.getfixturevalue("database")
    (tmp_path / "shop.py").write_text(APP.replace("sqlite:///redrive.db", url))
    with Redrive(url, clock=Clock(datetime.now(UTC) - timedelta(hours=2))) as app:
        app.schedule("report", cron="@hourly")(lambda context, job: None)
        app.init()
        app.run(burst=True)
    settings = {"REDRIVE_APP": "shop:app"}
    killed = wait_for_exit(spawn("worker", "--burst", cwd=tmp_path, REDRIVE_FAILPOINT=f"{point}:1", **settings))
    assert killed.code == -9
    assert not (tmp_path / "runs").exists()
    workers = [spawn("worker", "--burst", cwd=tmp_path, **settings) for _ in range(2)]
    assert [wait_for_exit(worker).code for worker in workers] == [0, 0]
    (line,) = (tmp_path / "runs").read_text().splitlines()
    assert line[13:17] == ":00Z"


@pytest.mark.slow
@pytest.mark.promise("schedule-commands")
def test_cli_can_list_and_trigger_schedules_and_show_their_history(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "cron_shop.py").write_text(APP)
    (tmp_path / "redrive.toml").write_text(
        'app = "cron_shop:app"\n[schedules.tokyo]\nhandler = "report"\ncron = "30 9 * * MON"\ntimezone = "Asia/Tokyo"\n'
    )
    ok("init")
    assert [view["name"] for view in ok("schedule", "list", "-o", "json").json["items"]] == ["report", "tokyo"]
    assert ok("schedule", "list", "--fail").out.count("no worker") == 2
    output = ok("schedule", "next", "tokyo", "-n", "2").out
    assert output.count(" 00:30:00Z") == output.count("T09:30:00+09:00") == 2
    run_command = ("schedule", "run", "report", "--at", "2026-08-21T02:00Z", "--reason", "asked")
    assert ok(*run_command).out == "report will run for 2026-08-21 02:00:00Z\n"
    ok("worker", "--burst")
    assert mentions(ok(*run_command).out, "report has run", "2026-08-21 02:00:00Z", "dlv_")
    span = ("--from", "2026-08-21T00:00Z", "--to", "2026-08-21T04:00Z")
    assert ok("schedule", "backfill", "report", *span).out.startswith("3 runs of report")
    ok("worker", "--burst")
    assert len((tmp_path / "runs").read_text().splitlines()) == 4
    assert "paused by" in ok("schedule", "pause", "report", "--reason", "audit").out
    assert run("schedule", "pause", "report", "--reason", "audit").code == 6
    assert ok("schedule", "resume", "report", "-o", "json").json["paused_at"] is None
    history = ok("schedule", "history", "report", "--decision", "run", "-o", "json").json["items"]
    assert [entry["due_at"][11:16] for entry in history] == ["03:00", "02:00", "01:00", "00:00"]
    assert ok("schedule", "history", "report").out.count("delivered") == 4
    typo_result = run("schedule", "run", "reprot")
    assert (typo_result.code, "there is no schedule 'reprot'" in typo_result.err) == (1, True)
    assert "--tenant default" in typo_result.err, "the name may be that of a schedule created at run time"


def test_test_sandbox_runs_a_schedule_only_when_triggered_explicitly(tmp_path: Path) -> None:
    due_times: list[str] = []
    app = Redrive(f"sqlite:///{tmp_path}/r.db")
    app.schedule("report", every="1m")(lambda context, job: due_times.append(job["due"]))
    with Sandbox(app, clock=Clock(datetime(2026, 8, 21, 2, 0, tzinfo=UTC))) as sandbox:
        sandbox.clock.advance("1d")
        sandbox.drain()
        assert due_times == []
        app.schedules.run("report")
        sandbox.drain()
        assert due_times == ["2026-08-22T02:00Z"]


@pytest.mark.parametrize(("name", "task_name"), [("invoice", "invoice"), ("send invoice", "send_invoice")])
def test_schedule_can_have_the_name_of_its_task(url: str, name: str, task_name: str) -> None:
    days_billed: list[int] = []
    with Redrive(url, environment="test") as app:

        @app.task(name=task_name)
        def invoice(days: int) -> None:
            days_billed.append(days)

        with pytest.raises(ConfigError, match="already a handler"):
            app.schedule(name, cron="@yearly")(lambda context, job: None)
        app.schedule(name, cron="@yearly", payload={"days": 30})(invoice)
        app.init()
        app.schedules.run(name)
        app.run(burst=True)
    assert days_billed == [30]


def test_schedule_with_a_missing_handler_fails_worker_startup(tmp_path: Path) -> None:
    with Redrive(f"sqlite:///{tmp_path}/r.db", schedules={"report": {"cron": "@daily"}}) as app:
        app.init()
        with pytest.raises(ConfigError, match=r"handler 'report'.* not have"):
            app.run(burst=True)


def test_documented_python_and_toml_schedules_are_equivalent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    page = (Path(__file__).parents[3] / "docs" / "jobs/schedules.md").read_text("utf-8")
    (code, *_), (table, *_) = (re.findall(rf"```{kind}\n(.*?)```", page, re.DOTALL) for kind in ("python", "toml"))
    namespace: dict[str, Any] = {"__name__": "shop"}
    exec(code, namespace)
    report = namespace["app"]._known_schedules["report"]
    toml_schedule = parse_schedules(tomllib.loads(table)["schedules"])["report"]
    assert str(report.timing) == str(toml_schedule.timing) == "0 2 * * * Europe/Berlin"
    assert (report.handler, report.catch_up, report.overlap) == (
        toml_schedule.handler,
        toml_schedule.catch_up,
        toml_schedule.overlap,
    )


@pytest.mark.slow
@pytest.mark.promise("schedule-run-repeatable")
def test_documented_http_trigger_is_idempotent(tmp_path: Path) -> None:
    required("curl")
    page = (Path(__file__).parents[3] / "docs" / "jobs/schedules.md").read_text("utf-8")
    (block,) = re.findall(r"```console\n(\$ TOKEN=.*?)```", page, re.DOTALL)
    due_times: list[str] = []
    with Redrive(f"sqlite:///{tmp_path}/r.db") as app:
        app.schedule("report", cron="@daily")(lambda context, job: due_times.append(job["due"]))
        app.init()
        server = AsgiServer(beside(Api(app), Console(app)), "127.0.0.1", 0, only=True)
        try:
            script = re.sub(r"^\$ ", "", block, flags=re.MULTILINE).replace("http://127.0.0.1:8787", server.address)
            script = f'redrive() {{ {shlex.join(command())} "$@"; }}\n{script}\n{script}'
            env = environment(REDRIVE_LEDGER=f"sqlite:///{tmp_path}/r.db")
            process = subprocess.run(["sh", "-ec", script], env=env, capture_output=True, text=True, check=True)
        finally:
            server.close()
        assert process.stdout.count('"decision":"requested"') == 2, process.stdout
        app.run(burst=True)
    assert due_times == ["2026-08-21T02:00Z"]

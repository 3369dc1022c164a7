"""Pools and job options through the CLI, the API, the caller's transaction and isolated processes."""

import json
from contextlib import closing
from pathlib import Path

import pytest
from tests.support.cli_rig import call, ok, run
from tests.support.console_rig import console_rig
from tests.support.engine_support import assert_verified
from tests.support.postgres_callers import CONNECTION_KINDS, application, caller_transaction, drive, ledger
from tests.support.services.postgres import PostgresServer

from redrive import JobSpec, Redrive
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.domain.policy import JOBS

SHOP = """
import time
from redrive import Policy, Redrive

app = Redrive(task_defaults={"policy": Policy(max_attempts=1), "store_result": True})

@app.handler("report", pool="reports", priority=1, isolate=True)
def report(ctx, seconds):
    time.sleep(seconds)
    return [ctx.pool, ctx.metadata]
"""


@pytest.mark.full
def test_cli_runs_isolated_jobs_with_their_pool_timeout_and_metadata(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def enqueue(*arguments: str) -> str:
        result = call("enqueue", "report", *arguments, "--unique", "--app", "shop:app", "-o", "json", cwd=tmp_path)
        return str(result.json["delivery"])

    monkeypatch.chdir(tmp_path)
    (tmp_path / "shop.py").write_text(SHOP)
    with Redrive() as app:
        app.init()
        quick = enqueue("0", "--metadata", '{"request": "r-1"}', "--retry-on", "OSError")
        slow = enqueue("60", "--timeout", "200ms", "--priority", "2")
        other = enqueue("0", "--pool", "other")
        assert call("worker", "--app", "shop:app", "--pool", "reports", "--burst", cwd=tmp_path).code == 0
        views = [app.operations.show(job) for job in (quick, slow, other)]
        expected = [("ok", 1), ("handler_timeout", 2), (None, 1)]
        assert [(view.last_category, view.priority) for view in views] == expected
        assert app.results.wait(quick) == ["reports", {"request": "r-1"}]
    assert json.loads(ok("show", quick, "--metadata").out) == {"request": "r-1"}
    assert "pool other" in [finding["check"] for finding in run("check", "-o", "json").json["checks"]]
    assert [work["pool"] for work in ok("status", "-o", "json").json["unclaimed"]] == ["other"]


def test_api_stores_options_and_audits_reads_of_metadata(tmp_path: Path) -> None:
    with (
        console_rig(tmp_path / "l.db") as scenario,
        closing(AsgiServer(Api(scenario.app), "127.0.0.1", 0, only=True)) as server,
    ):
        scenario.app.handler("index", priority=0)(lambda context, payload: None)
        options = {"pool": "search", "timeout": 1.5, "retry_on": [OSError], "metadata": {"at": 5}}
        scenario.app.enqueue("index", key=1, if_pending="keep", **options)
        with Client(server.address, scenario.token("ada")) as client:
            job = client.enqueue("index", key=2, if_pending="keep", **options)
            assert not scenario.app.enqueue("index", key=2, if_pending="replace", **options).created
            assert client.operations.metadata(job.delivery_id) == {"at": 5}
            assert client.operations.show(job.delivery_id).priority == 0
            assert "search" in [work.pool for work in client.operations.status().unclaimed]
        assert scenario.desk.ask("SELECT count(*) FROM @audit WHERE action = 'delivery.metadata_viewed'") == [(1,)]


@pytest.mark.slow
@pytest.mark.parametrize("driver", CONNECTION_KINDS)
@pytest.mark.full_except("asyncpg")
def test_options_commit_with_the_callers_transaction(postgres: PostgresServer, driver: str) -> None:
    async def enqueue(commit: bool) -> None:
        async with caller_transaction(url, driver) as caller:
            await caller.call(app, "enqueue_many", [JobSpec("job", key=1, pool="slow", metadata={"kept": commit})])
            await (caller.commit() if commit else caller.rollback())

    with ledger(postgres) as url, application(url) as app:
        for commit in (False, True):
            drive(driver, enqueue(commit))
        assert [app.operations.metadata(job.id) for job in app.operations.search().items] == [{"kept": True}]
        assert_verified(app)


@pytest.mark.slow
def test_worker_warns_only_about_a_pool_without_tasks_or_jobs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "shop.py").write_text(SHOP)
    with Redrive() as app:
        app.init()
        app.enqueue("report", 0, pool="adhoc", delay="1h", policy=JOBS, allow_unknown=True)
    pools = [f"--pool={name}" for name in ("default", "reports", "adhoc", "reprots")]
    result = call("worker", "--app", "shop:app", "--burst", *pools, cwd=tmp_path)
    (warning,) = (line for line in result.err.splitlines() if line.startswith("warning") and "pool " in line)
    assert (result.code, "reprots" in warning, "reports" in warning) == (0, True, True)

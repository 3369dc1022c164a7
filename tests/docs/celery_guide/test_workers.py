"""The rows that need real worker processes."""

import shutil
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path

import pytest
from tests.docs.celery_guide.rows import row, state
from tests.support.cli_rig import call

pytestmark = pytest.mark.full


@pytest.fixture
def shop(tmp_path, monkeypatch):
    """A copy of worker_app.py with its own ledger, in the working directory."""
    monkeypatch.chdir(tmp_path)
    spec = spec_from_file_location("shop", shutil.copy(Path(__file__).with_name("worker_app.py"), "shop.py"))
    spec.loader.exec_module(module := module_from_spec(spec))
    with module.app:
        module.app.init()
        yield module


def work(*options, **variables):
    return call("worker", "--app", "shop:app", *options, cwd=Path.cwd(), **variables).code


@row("Tasks are acknowledged before they run")
def test_job_runs_again_after_its_worker_is_killed(shop):
    job = shop.crash_once.enqueue()
    assert work("--burst", "--lease", "1s") != 0
    assert work("--until-idle", "--lease", "6s") == 0
    assert job.result(timeout=1) == 2


@row("`queue=`, `task_routes`, `worker -Q`")
def test_worker_runs_only_its_pool(shop):
    jobs = [shop.export.enqueue(), shop.report.using(pool="reports").enqueue(), shop.report.enqueue()]
    assert work("--burst", "--pool", "reports") == 0
    assert [state(shop.app, job) for job in jobs] == ["delivered", "delivered", "waiting"]


@row("`worker --concurrency`")
def test_concurrency_is_slots_times_processes(shop):
    jobs = [shop.report.enqueue(together=4) for _ in range(5)]
    assert work("--burst", "--slots", "2", "--processes", "2") == 0
    runs = [job.result(timeout=1) for job in jobs]
    assert len({pid for pid, _, _ in runs}) == 2
    running = [sum(other == pid and start <= moment < end for other, start, end in runs) for pid, moment, _ in runs]
    assert max(running) == 2


@row("`--max-tasks-per-child`, `--max-memory-per-child`")
@pytest.mark.parametrize(
    ("limit", "leak_mib"), [(("--max-jobs", "1"), 0), (("--max-memory", "256MiB"), 256)], ids=["jobs", "memory"]
)
def test_process_is_replaced_at_its_limit(shop, limit, leak_mib):
    jobs = [shop.report.enqueue(leak_mib=leak_mib) for _ in range(2)]
    assert work("--burst", "--slots", "1", *limit) == 0
    assert len({job.result(timeout=1)[0] for job in jobs}) == 2


@row("`broker_url`")
def test_job_that_was_enqueued_without_the_broker_runs_on_a_worker_that_uses_one(shop, redis_url):
    job = shop.report.enqueue()
    assert work("--until-idle", "--mechanism", redis_url) == 0
    assert state(shop.app, job) == "delivered"

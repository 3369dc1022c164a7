"""Recycling of real worker processes and isolated children, and cancellation of isolated jobs."""

import fcntl
import runpy
import subprocess
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.support.cli_rig import run, spawn, wait_for_exit
from tests.support.waiting import until

from redrive import UNIQUE, ConfigError, Redrive, WorkerSettings
from redrive.config.settings import load
from redrive.ledger.integrity.verify import verify

pytestmark = pytest.mark.slow

SHOP = """
import fcntl, os, subprocess, time
from pathlib import Path
from redrive import Policy, Redrive

app = Redrive(os.environ["REDRIVE_LEDGER"], environment="test")
leaked = []

@app.handler("job", store_result=True, policy=Policy(max_attempts=1))
@app.handler("isolated", isolate=True, store_result=True)
def job(ctx, action):
    if action == "leak":
        leaked.append(b"x" * 200 * 2**20)
    elif action == "long":
        Path("started").touch()
        while not Path("finish").exists():
            time.sleep(0.02)
        app.enqueue("job", "follow-up", key="follow-up")
    elif action == "hang":
        lock = open("lock", "w")
        fcntl.flock(lock, fcntl.LOCK_EX)  # held until this process and its subprocess are dead
        child = subprocess.Popen(["sleep", "100"], stdout=lock)
        Path("started").touch()
        child.wait()
    return os.getpid()
"""


@pytest.fixture
def app(url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Redrive]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("REDRIVE_LEDGER", url)
    Path("shop.py").write_text(SHOP)
    with runpy.run_path("shop.py")["app"] as application:
        application.init()
        yield application
        assert verify(application.ledger).problems == ()


@contextmanager
def worker(app: Redrive, *options: str) -> Iterator[subprocess.Popen[str]]:
    process = spawn("worker", "--app", "shop:app", *options, cwd=Path.cwd(), REDRIVE_LEDGER=app.url)
    try:
        yield process
    finally:
        if process.returncode is None:
            process.terminate()
            wait_for_exit(process)


def enqueue(app: Redrive, handler: str, *actions: str) -> list[str]:
    return [app.enqueue(handler, action, key=UNIQUE).delivery_id for action in actions]


def pids(app: Redrive, jobs: list[str]) -> list[int]:
    """Wait for the jobs, check that each needed one attempt, and return the process that ran each."""
    until(lambda: all(app.operations.show(job).disposition == "delivered" for job in jobs))
    assert {app.operations.show(job).attempt for job in jobs} == {1}
    return [app.operations.result(job).value for job in jobs]


def check_clean_exit(process: subprocess.Popen[str]) -> None:
    result = wait_for_exit(process, 120)
    assert result.code == 0
    assert "starting it again" not in result.err


@pytest.mark.promise("recycling")
@pytest.mark.full_except("sqlite")
def test_long_job_outlives_recycling_while_a_replacement_runs_other_jobs(app: Redrive) -> None:
    (long,) = enqueue(app, "job", "long")
    with worker(app, "--max-jobs", "1", "--drain", "0.1", "--lease", "5") as process:
        until(Path("started").exists)
        (first,) = pids(app, enqueue(app, "job", "short"))
        (second,) = pids(app, enqueue(app, "job", "short"))
        assert first != second
        assert app.operations.show(long).disposition == "leased"
        Path("finish").touch()
        assert pids(app, [long]) == [first]
        process.terminate()
        check_clean_exit(process)


@pytest.mark.full
@pytest.mark.parametrize("processes", ["1", "2"])
@pytest.mark.parametrize("handler", ["job", "isolated"])
def test_no_process_runs_more_than_max_jobs(app: Redrive, handler: str, processes: str) -> None:
    jobs = enqueue(app, handler, *["short"] * 5)
    with worker(app, "--max-jobs", "2", "--slots", "1", "--processes", processes, "--burst") as process:
        check_clean_exit(process)
    assert max(Counter(pids(app, jobs)).values()) == 2


@pytest.mark.full
@pytest.mark.parametrize("handler", ["job", "isolated"])
def test_process_is_replaced_only_after_it_exceeds_max_memory(app: Redrive, handler: str) -> None:
    jobs = enqueue(app, handler, "short", "leak", "short", "short")
    with worker(app, "--max-memory", "200MiB", "--slots", "1", "--until-idle") as process:
        check_clean_exit(process)
    first, leaking, third, fourth = pids(app, jobs)
    assert first == leaking != third == fourth


@pytest.mark.full
def test_burst_run_includes_work_that_a_recycled_process_enqueues_last(app: Redrive) -> None:
    _, short = enqueue(app, "job", "long", "short")
    with worker(app, "--max-jobs", "1", "--burst") as process:
        pids(app, [short])
        # Wait until the replacement has registered, found no work and stopped.
        until(lambda: app.ledger.read_sync(lambda tx: tx.rows(_stopped_workers(app, tx)))[0][0])
        Path("finish").touch()
        check_clean_exit(process)
    assert app.enqueue("job", "follow-up", key="follow-up").state == "delivered"


def _stopped_workers(app: Redrive, tx) -> str:
    table = "worker" if tx.dialect == "sqlite" else f"{tx.schema}.worker"
    return f"SELECT count(stopped_at) FROM {table}"


@pytest.mark.full
def test_memory_limit_below_the_startup_size_does_not_cause_a_restart_loop(app: Redrive) -> None:
    jobs = enqueue(app, "job", "short", "short", "short")
    with worker(app, "--max-memory", "16MiB", "--slots", "1", "--burst") as process:
        assert "max_memory" in wait_for_exit(process).err
    assert len(set(pids(app, jobs))) == 1


@pytest.mark.critical
@pytest.mark.promise("isolated-cancel")
def test_cancelling_an_isolated_job_kills_it_and_its_subprocesses(app: Redrive) -> None:
    (job,) = enqueue(app, "isolated", "hang")
    with worker(app):
        until(Path("started").exists)
        app.cancel(job, reason="not needed")
        until(lambda: app.operations.show(job).disposition == "cancelled")
        with Path("lock").open() as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    assert [attempt.error for attempt in app.operations.attempts(job)] == ["Cancelled"]


def test_limits_are_validated() -> None:
    assert load({"max_memory": "1.5GiB", "max_jobs": "7"}).worker() == WorkerSettings(max_jobs=7, max_memory=3 << 29)
    for option, value in (("--max-memory", "512"), ("--max-memory", "lots"), ("--max-jobs", "0")):
        assert run("worker", option, value).code == 2
    with pytest.raises(ConfigError):
        WorkerSettings(max_memory="1GiB")

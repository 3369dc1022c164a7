"""Handlers with ``isolate=True``, in real worker processes and in the sandbox."""

import asyncio
import fcntl
import json
import os
import runpy
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.support.waiting import DEADLINE_S, NEVER_S, until

from redrive import UNIQUE, ConfigError, Context, JobFailed, JobSpec, Policy, Redrive, Snooze, WorkerSettings
from redrive.ledger.integrity.verify import verify
from redrive.testing import Sandbox

pytestmark = pytest.mark.slow

SHOP = """
import asyncio, contextvars, fcntl, os, re, subprocess, time
from pathlib import Path
from redrive import Policy, Redrive, Retry, WorkerSettings

app = Redrive(os.environ["REDRIVE_LEDGER"], environment="test", worker=WorkerSettings(slots=1, lease_s=3, drain_s=2))

@app.hooks.on_worker_start
def start():
    Path(f"start-{os.getpid()}").touch()

pid = contextvars.ContextVar("pid")

@app.hooks.around_job
async def async_middleware(ctx, payload):
    pid.set(await asyncio.to_thread(os.getpid))
    yield

@app.hooks.around_job
def middleware(ctx, payload):
    Path(f"middleware-{pid.get()}").touch()
    yield

@app.handler("job", isolate=True, store_result=True, policy=Policy(max_attempts=2, base="1ms"))
@app.handler("timed", isolate=True, timeout=4, unknown="hold")
@app.handler("held", isolate=True, unknown="hold")
def job(ctx, action):
    if action == "hang" and ctx.attempt == 1:
        lock = open("lock", "w")
        fcntl.flock(lock, fcntl.LOCK_EX)  # held until this process and its descendants are dead
        subprocess.run("sleep 100 &", shell=True, stdout=lock)
        detached = subprocess.Popen(["sleep", "100"], stdout=lock, start_new_session=os.path.exists("/proc"))
        Path("started").touch()
        re.match("(a+)+$", "a" * 32 + "b")  # holds the interpreter lock for minutes
    elif action == "crash":
        os._exit(7)
    elif action == "cancel":
        app.cancel(ctx.delivery_id, reason="not needed")
        if ctx.cancel_requested():
            raise Retry
    ctx.progress(3)
    return [os.getpid(), ctx.holds_lease(), action]

if __name__ == "__main__":
    app.run()
"""
GATED_SHOP = """
import json, os, time
from pathlib import Path
from redrive import Policy, Redrive, WorkerSettings

settings = WorkerSettings(**json.loads(os.environ["WORKER"]))
app = Redrive(os.environ["REDRIVE_LEDGER"], environment="test", worker=settings)

def wait_for(condition):
    while not condition():
        time.sleep(0.01)

@app.hooks.on_worker_start
def load():
    if os.getppid() != int(os.environ["TEST_PID"]):
        number = len(list(Path().glob("child-*")))
        Path(f"child-{number}-{os.getpid()}").touch()
        if Path(f"fail-{number}").exists():
            os._exit(1)
        wait_for(Path(f"load-{number}").exists)

@app.handler("job", isolate=True, store_result=True, policy=Policy(max_attempts=1))
@app.handler("held", store_result=True)
def job(ctx, action):
    if action:
        Path(f"{action}-{ctx.delivery_id}").touch()
        wait_for(Path("finish").exists)
    return os.getpid()

if __name__ == "__main__":
    app.run()
"""
WORKERS = {"cli": ["-m", "redrive", "worker", "--app", "shop:app"], "script": ["shop.py"]}


@pytest.fixture
def app(url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Redrive]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("REDRIVE_LEDGER", url)
    monkeypatch.setenv("REDRIVE_ENVIRONMENT", "test")
    Path("shop.py").write_text(SHOP)
    with runpy.run_path("shop.py")["app"] as application:
        application.init()
        yield application
        assert verify(application.ledger).problems == ()


@contextmanager
def worker(kind: str) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen([sys.executable, *WORKERS[kind]]) as process:
        try:
            yield process
        finally:
            process.terminate()


def all_dead() -> bool:
    with Path("lock").open() as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return False
    return True


def enqueue(app: Redrive, handler: str, action: str) -> str:
    return app.enqueue(handler, action, key=UNIQUE).delivery_id


@pytest.mark.critical
@pytest.mark.promise("isolated-job")
@pytest.mark.full_except("sqlite-cli", "postgres-cli")
@pytest.mark.parametrize("kind", WORKERS)
def test_job_timeout_or_crash_kills_only_its_child_process(app: Redrive, kind: str) -> None:
    large = "x" * 900_000
    first, second, cancelled = (enqueue(app, "job", action) for action in (large, large, "cancel"))
    with worker(kind) as process:
        pid = app.results.wait(first, 90)[0]
        assert app.results.wait(second, 90) == [pid, True, large]
        assert pid != process.pid
        assert {file.name for file in Path().glob(f"*-{pid}")} == {f"start-{pid}", f"middleware-{pid}"}
        assert str(app.operations.progress(first)) == "3"
        with pytest.raises(JobFailed, match="handler_timeout"):
            app.results.wait(enqueue(app, "timed", "hang"), 90)
        assert Path("started").exists()
        until(all_dead)
        with pytest.raises(JobFailed, match="ProcessExited"):
            app.results.wait(crashed := enqueue(app, "held", "crash"), 90)
        assert "status 7" in str(app.operations.attempts(crashed)[0].message)
        assert app.operations.show(cancelled).disposition == "cancelled"
        frame = app.operations.attempts(cancelled)[0].stack[0].frames[-1]
        assert (frame.file, frame.function) == ("shop.py", "job")
    assert process.returncode == 0


@pytest.mark.critical
@pytest.mark.promise("isolated-job")
@pytest.mark.full_except("sqlite-SIGKILL")
@pytest.mark.parametrize("name", ["SIGKILL", "SIGTERM"])
def test_isolated_job_process_and_its_descendants_die_with_the_worker(app: Redrive, name: str) -> None:
    enqueue(app, "job", "hang")
    with worker("script") as process:
        until(Path("started").exists)
        assert not all_dead()
        process.send_signal(signal.Signals[name])
        process.wait(60)
    until(all_dead)


@pytest.mark.full
@pytest.mark.parametrize("kind", WORKERS)
def test_the_job_is_retried_after_its_worker_is_killed(app: Redrive, kind: str) -> None:
    job = enqueue(app, "job", "hang")
    with worker(kind) as process:
        until(Path("started").exists)
        process.kill()
    with worker(kind):
        assert app.results.wait(job, 90)[1:] == [True, "hang"]


@contextmanager
def gated_worker(**settings: object) -> Iterator[None]:
    """Run a worker whose child number N loads once the file ``load-N`` exists. The handler "held" is not isolated."""
    Path("shop.py").write_text(GATED_SHOP)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TEST_PID", str(os.getpid()))
        patch.setenv("WORKER", json.dumps({"poll_s": NEVER_S, **settings}))
        with worker("script") as process:
            try:
                yield
            finally:
                Path("finish").touch()
    assert process.returncode == 0


def count_files(prefix: str) -> int:
    return len(list(Path().glob(f"{prefix}-*")))


@pytest.mark.parametrize("settings", [{}, {"slots": 2}, {"slots": 4, "prefetch": True}], ids=["16", "2", "prefetch"])
@pytest.mark.full_except("sqlite-16", "postgres-2")
def test_burst_of_isolated_jobs_loads_one_child_at_a_time_and_leaves_slots(app: Redrive, settings: dict) -> None:
    burst = [enqueue(app, "job", "") for _ in range(24)]
    with gated_worker(**settings):
        until(lambda: count_files("child"))
        for job in [enqueue(app, "held", "") for _ in range(20)]:
            app.results.wait(job, DEADLINE_S)
        assert count_files("child") == 1
        Path("load-0").touch()
        assert len({app.results.wait(job, DEADLINE_S) for job in burst}) == 1, "the second child never loads"
        assert count_files("child") <= 2
    assert {app.operations.show(job).attempt for job in burst} == {1}


@pytest.mark.full_except("sqlite")
def test_isolated_jobs_that_wait_for_a_child_leave_slots_beside_running_jobs(app: Redrive) -> None:
    Path("load-0").touch()
    jobs = [enqueue(app, "job", "running"), enqueue(app, "held", "running")]
    with gated_worker(slots=4):
        until(lambda: count_files("running") == 2)
        jobs += [job.delivery_id for job in app.enqueue_many([JobSpec("job", "", key=UNIQUE) for _ in range(8)])]
        until(lambda: count_files("child") == 2)
        app.results.wait(enqueue(app, "held", ""), DEADLINE_S)
        assert count_files("child") == 2, "the job did not have to wait for the second child to time out"
        Path("finish").touch()
        for job in jobs:
            app.results.wait(job, DEADLINE_S)


@pytest.mark.full_except("postgres")
def test_long_isolated_jobs_fill_every_slot_also_after_a_child_fails_to_start(app: Redrive) -> None:
    for name in ("fail-0", "load-1", "load-2", "load-3", "load-4"):
        Path(name).touch()
    jobs = [enqueue(app, "job", "running") for _ in range(4)]
    with gated_worker(slots=4):
        until(lambda: count_files("running") == 4)
        Path("finish").touch()
        assert len({app.results.wait(job, DEADLINE_S) for job in jobs}) == 4
    assert {app.operations.show(job).attempt for job in jobs} == {1}


@pytest.mark.full_except("sqlite")
def test_isolated_job_that_is_cancelled_while_it_waits_for_a_child_does_not_start(app: Redrive) -> None:
    job = enqueue(app, "job", "running")
    with gated_worker():
        until(lambda: count_files("child"))
        app.cancel(job, reason="not needed")
        Path("load-0").touch()
        until(lambda: app.operations.show(job).disposition == "cancelled")
    assert count_files("running") == 0


def test_worker_refuses_isolated_handlers_if_a_subprocess_cannot_import_the_application(tmp_path: Path) -> None:
    with Redrive(f"sqlite:///{tmp_path}/ledger.db") as app:
        app.init()
        app.handler("job", isolate=True)(print)
        with pytest.raises(ConfigError) as raised:
            app.run(burst=True)
    assert raised.value.param == "isolate"


def test_job_uses_no_attempt_when_the_subprocess_meant_to_run_it_fails_to_start(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.domain.decide.OWN_FAULTS_PER_ATTEMPT", 1)
    with Redrive(f"sqlite:///{tmp_path}/ledger.db", worker=WorkerSettings(solo_app="missing:app")) as app:
        app.init()
        app.handler("job", isolate=True)(print)
        job = enqueue(app, "job", "")
        app.run(burst=True)
        view = app.operations.show(job)
    assert (view.disposition, view.attempt, view.last_category) == ("waiting", 0, "own_fault")


def test_test_sandbox_runs_isolated_handlers_in_a_child_process_and_keeps_mocks(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    app = Redrive()
    app.handler("hang", isolate=True, timeout=0.1, policy=Policy(max_attempts=2))(lambda ctx, payload: time.sleep(100))
    app.handler("next", store_result=True)(lambda ctx, payload: payload)

    @app.handler("job", isolate=True, store_result=True)
    async def job(ctx: Context, payload: str) -> list[object]:
        if ctx.fence == 1:
            raise Snooze("1h")
        ctx.progress(1)
        return [os.getpid(), await asyncio.to_thread(enqueue, app, "next", os.getlogin())]

    monkeypatch.setattr(os, "getlogin", lambda: "mocked")
    with Sandbox(app):
        pid, following = app.results.wait(enqueue(app, "job", ""))
        assert pid != os.getpid()
        assert app.results.wait(following) == "mocked"
        with pytest.raises(JobFailed, match="handler_timeout"):
            app.results.wait(enqueue(app, "hang", ""))
        assert verify(app.ledger).problems == ()

"""The child processes of Celery tasks, in real workers: their number, signals, time limits and deaths."""

import json
import os
import runpy
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import psutil
import pytest
import urllib3
from celery import chord
from celery.exceptions import SoftTimeLimitExceeded, TimeLimitExceeded, WorkerLostError
from psycopg.conninfo import conninfo_to_dict
from tests.support.services.process import free_port
from tests.support.services.process_table import alive, children
from tests.support.waiting import DEADLINE_S, until

from redrive import UNIQUE, ConfigError, WorkerSettings
from redrive.ledger.integrity.verify import verify
from redrive.runtime.internals import AppInternals

pytestmark = pytest.mark.slow

SHOP = """
import json, os, signal, subprocess, sys, time
from pathlib import Path
from celery import Celery, signals
from celery.utils.log import get_task_logger
from redrive import Redrive, WorkerSettings
from redrive.contrib.celery import run_on
from redrive.worker.settings import DefaultDrain

options = json.loads(os.environ["OPTIONS"])
# With no default drain time, only Celery's rule lets a task finish.
settings = WorkerSettings(slots=1, drain_s=DefaultDrain(0), lease_s=options.pop("lease", 30))
app = Redrive(os.environ["REDRIVE_LEDGER"], environment="test", worker=settings)
celery = Celery(set_as_current=False)
run_on(celery, app, threads=options.pop("threads", False))
celery.conf.update({"worker_concurrency": 2, **options})

def record(name, pid=None):
    with open("events", "a") as file:
        file.write(f"{name} {pid or os.getpid()}\\n")

if __name__ != "<run_path>":
    for name in ("worker_init", "after_setup_logger", "worker_ready", "worker_shutdown", "worker_process_init",
                 "worker_process_shutdown"):
        getattr(signals, name).connect(lambda name=name, **_: record(name), weak=False)

if options.get("has_broken_template") and __name__ != "<run_path>":
    signals.worker_init.connect(lambda **_: os._exit(9), weak=False)

if options.get("has_slow_template") and __name__ != "<run_path>":
    from redrive.runtime import template_process
    template_process.START_TIMEOUT_S = 0
    signals.worker_init.connect(lambda **_: wait.run(), weak=False)

@app.handler("native", store_result=True)
def native(ctx, payload):
    return os.getpid()

@celery.task(name="pid", shared=False)
def pid():
    get_task_logger("shop").info("logged by the task")
    return os.getpid()

@celery.task(name="crash", shared=False)
def crash():
    os._exit(7)

@celery.task(name="late", shared=False, acks_late=True)
def late():
    return wait()

@celery.task(name="wait", shared=False)
def wait(has_descendant=False):
    if has_descendant:
        record("descendant", subprocess.Popen(["sleep", "100"], start_new_session=os.path.exists("/proc")).pid)
    record("waiting")
    while not Path("finish").exists():
        time.sleep(0.01)
    return os.getpid()

@celery.task(name="tidy", shared=False)
def tidy(has_handler):
    if has_handler:
        signal.signal(signal.SIGTERM, lambda *_: record("handler") or sys.exit())
    try:
        wait.run()
    except Exception as error:
        return type(error).__name__
    finally:
        record("finally")

@celery.task(name="impatient", shared=False)
def impatient(request, exc, traceback):
    try:
        pid.delay().get(timeout=1)
    except Exception as error:
        record(type(error).__name__)

if not celery.redrive_bridge.threads:
    celery.task(name="soft", shared=False, soft_time_limit=0.1)(wait.run)
    celery.task(name="hard", shared=False, time_limit=0.1)(wait.run)
"""
WORKERS = {"cli": ["-m", "redrive", "worker", "--app", "shop:app"], "script": ["-c", "import shop; shop.app.run()"]}


@pytest.fixture
def options(request: pytest.FixtureRequest) -> dict[str, Any]:
    return getattr(request, "param", {})


@pytest.fixture
def shop(url: str, options: dict, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[SimpleNamespace]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("REDRIVE_LEDGER", url)
    monkeypatch.setenv("REDRIVE_ENVIRONMENT", "test")
    monkeypatch.setenv("OPTIONS", json.dumps(options))
    Path("shop.py").write_text(SHOP)
    Path("events").touch()
    module = SimpleNamespace(**runpy.run_path("shop.py"))
    with module.app, module.celery:
        module.app.init()
        yield module
        assert verify(module.app.ledger).problems == ()


@contextmanager
def worker(kind: str = "cli", *arguments: str) -> Iterator[subprocess.Popen[bytes]]:
    with Path("log").open("w") as log:
        process = subprocess.Popen([sys.executable, *WORKERS[kind], *arguments], stderr=log)
    try:
        yield process
    finally:
        Path("finish").touch()
        process.terminate()
        process.wait(DEADLINE_S)
        print(Path("log").read_text())


def pids(event: str) -> list[int]:
    return [int(pid) for name, pid in map(str.split, Path("events").read_text().splitlines()) if name == event]


def value(result: Any) -> Any:
    """Return a task's result or exception."""
    until(result.ready)
    return result.result


def descendants(pid: int) -> list[int]:
    return [child.pid for child in psutil.Process(pid).children(recursive=True)]


@pytest.mark.full_except("sqlite-cli")
@pytest.mark.parametrize("kind", WORKERS)
def test_worker_leases_one_task_per_process_and_drains_them_all(shop: Any, kind: str) -> None:
    results = [shop.wait.delay() for _ in range(5)]
    with worker(kind) as process:
        until(lambda: len(pids("waiting")) == 2 and pids("worker_ready"))
        (template,) = pids("worker_init")
        assert sorted(children(template)) == sorted(pids("waiting")) == sorted(pids("worker_process_init"))
        assert len(descendants(process.pid)) == 4, "two children, their template and one watchdog"
        assert psutil.Process(template).num_threads() == 1
        assert shop.app.results.wait(shop.app.enqueue("native", {}, key=UNIQUE).delivery_id, DEADLINE_S) == process.pid
        until(lambda: [entry.leases for entry in shop.app.operations.workers()] == [2])

        for pid in (process.pid, *descendants(process.pid)):  # as a service manager does
            os.kill(pid, signal.SIGTERM)
        until(lambda: "stopping: waiting" in Path("log").read_text())
        Path("finish").touch()
        assert process.wait(DEADLINE_S) == 0
    assert sorted(result.state for result in results) == ["PENDING"] * 3 + ["SUCCESS"] * 2
    assert sorted(pids("worker_process_shutdown")) == sorted(pids("waiting"))
    assert pids("after_setup_logger") == pids("worker_ready") == pids("worker_shutdown") == [template]


@pytest.mark.critical
@pytest.mark.promise("isolated-job")
@pytest.mark.full_except("postgres")
def test_crash_time_limit_or_cancellation_harms_no_other_task(shop: Any) -> None:
    bystander = shop.wait.delay()
    with worker():
        until(lambda: pids("waiting"))
        child = value(shop.pid.delay())
        assert isinstance(value(shop.celery.send_task("soft")), SoftTimeLimitExceeded)
        assert isinstance(value(shop.wait.apply_async(soft_time_limit=0.1)), SoftTimeLimitExceeded)
        assert value(shop.pid.apply_async(soft_time_limit=60)) == child, "a soft limit keeps the process"
        assert isinstance(value(shop.celery.send_task("hard")), TimeLimitExceeded)
        assert isinstance(value(shop.wait.apply_async(time_limit=0.1)), TimeLimitExceeded)
        assert isinstance(value(shop.crash.delay()), WorkerLostError)
        until(lambda: "exited with status 7" in Path("log").read_text())  # logged after the commit

        cancelled = shop.wait.delay(has_descendant=True)
        until(lambda: pids("descendant"))
        cancelled.revoke(terminate=True)
        until(lambda: not alive(pids("descendant")[0]))
        until(lambda: cancelled.state == "REVOKED")
        Path("finish").touch()
        assert value(bystander) == pids("waiting")[0]
    assert len(pids("worker_init")) == 1


@pytest.mark.full_except("postgres")
def test_terminated_task_gets_its_signal(shop: Any) -> None:
    def terminate(name: str | None, *, has_handler: bool = False) -> tuple[object, int, int]:
        Path("events").write_text("")
        result = shop.tidy.delay(has_handler)
        until(lambda: pids("waiting"))
        result.revoke(terminate=True, signal=name)
        until(result.ready)
        return result.result if result.successful() else result.state, len(pids("handler")), len(pids("finally"))

    with worker():
        assert terminate("SIGUSR1") == ("SoftTimeLimitExceeded", 0, 1)
        assert terminate(None) == ("REVOKED", 0, 1)
        assert terminate("TERM", has_handler=True) == ("REVOKED", 1, 1)
        assert terminate("SIGKILL", has_handler=True) == ("REVOKED", 0, 0)
        Path("events").write_text("")
        uncaught = shop.wait.delay()
        until(lambda: pids("waiting"))
        uncaught.revoke(terminate=True, signal=signal.SIGUSR1)
        until(uncaught.ready)
        assert uncaught.state == "REVOKED"


@pytest.mark.full_except("postgres")
@pytest.mark.critical
def test_errback_of_a_chord_or_crash_cannot_wait_for_a_task(shop: Any) -> None:
    shop.crash.apply_async(link_error=shop.impatient.s())
    chord([shop.crash.s()], app=shop.celery)(shop.pid.si().on_error(shop.impatient.s()))
    with worker():
        until(lambda: len(pids("RuntimeError") + pids("TimeoutError")) == 2)
    assert len(pids("RuntimeError")) == 2


@pytest.mark.critical
@pytest.mark.promise("isolated-job")
@pytest.mark.full_except("postgres")
def test_killed_template_is_replaced_and_every_process_dies_with_the_worker(shop: Any) -> None:
    shop.wait.delay(has_descendant=True)
    with worker() as process:
        until(lambda: pids("waiting") and len(pids("worker_process_init")) == 2)
        for pid in children(process.pid):  # the template and the watchdog
            os.kill(pid, signal.SIGKILL)
        assert value(shop.pid.delay()) in pids("worker_process_init")[:2]
        assert isinstance(value(shop.crash.delay()), WorkerLostError)
        assert value(shop.pid.delay()) in children(pids("worker_init")[1])
        shop.wait.delay(has_descendant=True)
        until(lambda: len(pids("waiting")) == 2)
        processes = {*descendants(process.pid), *pids("waiting"), *pids("descendant")}
        assert all(map(alive, processes))
        process.kill()
        until(lambda: not any(map(alive, processes)))


@pytest.mark.full_except("sqlite-tasks")
@pytest.mark.parametrize(
    ("options", "process_count"),
    [
        pytest.param({"worker_concurrency": 1, "worker_max_tasks_per_child": 2}, 2, id="tasks"),
        pytest.param({"worker_concurrency": "1", "worker_max_memory_per_child": 12_000}, 4, id="memory"),
        pytest.param({"worker_concurrency": 1, "worker_max_memory_per_child": 2_000_000}, 1, id="ample"),
    ],
    indirect=["options"],
)
def test_child_is_replaced_at_its_limit_in_a_burst_run(shop: Any, process_count: int) -> None:
    results = [shop.pid.delay() for _ in range(4)]
    with worker("cli", "--burst", "--log-format", "json") as process:
        assert process.wait(DEADLINE_S) == 0
    used = {result.result for result in results}
    assert len(used) == process_count
    assert used <= set(pids("worker_process_shutdown"))
    lines = [line for line in Path("log").read_text().splitlines() if "logged by the task" in line]
    assert len([json.loads(line) for line in lines]) == 4


@pytest.mark.full
@pytest.mark.parametrize("options", [pytest.param({"has_broken_template": True}, id="broken")], indirect=True)
def test_burst_run_fails_if_its_template_cannot_start(shop: Any) -> None:
    result = shop.pid.delay()
    with worker("cli", "--burst") as process:
        assert process.wait(DEADLINE_S) == 2
    assert "status 9" in Path("log").read_text()
    assert result.state == "PENDING"


@pytest.mark.full_except("sqlite-slow")
@pytest.mark.parametrize("options", [pytest.param({"has_slow_template": True}, id="slow")], indirect=True)
def test_worker_is_not_ready_until_its_slow_template_has_started(shop: Any) -> None:
    result, address = shop.pid.delay(), f"127.0.0.1:{free_port()}"
    with worker("cli", "--probe", address), urllib3.connection_from_url(f"http://{address}") as probe:
        until(lambda: pids("waiting") and b"starting" not in probe.request("GET", "/ready").data)
        assert probe.request("GET", "/ready").status == 503
        Path("finish").touch()
        until(lambda: probe.request("GET", "/ready").status == 200)
        assert value(result) in pids("worker_process_init")
    assert len(pids("worker_init")) == 1


@pytest.mark.full_except("sqlite-threads")
@pytest.mark.parametrize("options", [pytest.param({"threads": True}, id="threads")], indirect=True)
def test_threads_get_the_worker_signals_and_refuse_a_time_limit_per_call(shop: Any) -> None:
    for limit in ("time_limit", "soft_time_limit"):
        with pytest.raises(ConfigError, match="pid has a time limit"):
            shop.pid.apply_async(**{limit: 5})
    with worker() as process:
        assert value(shop.pid.delay()) == process.pid
        assert children(process.pid) == []
    events = ("worker_init", "after_setup_logger", "worker_ready", "worker_shutdown")
    assert Path("events").read_text().splitlines() == [f"{name} {process.pid}" for name in events]


@pytest.mark.full_except("sqlite-hard", "sqlite-concurrency")
@pytest.mark.parametrize(
    ("options", "param"),
    [
        pytest.param({"threads": True, "task_time_limit": 5}, "threads", id="hard"),
        pytest.param({"threads": True, "task_soft_time_limit": 5}, "threads", id="soft"),
        pytest.param({"worker_concurrency": -1}, "worker_concurrency", id="concurrency"),
    ],
    indirect=["options"],
)
def test_worker_refuses_settings_that_cannot_work(shop: Any, param: str) -> None:
    with pytest.raises(ConfigError) as refusal:
        AppInternals(shop.app).import_lazy_modules()
    assert refusal.value.param == param


@pytest.mark.full_except("sqlite-default")
@pytest.mark.parametrize("options", [pytest.param({"worker_concurrency": None}, id="default")], indirect=True)
def test_concurrency_defaults_to_the_cpus_and_an_explicit_drain_time_applies(shop: Any) -> None:
    app = AppInternals(shop.app)
    app.import_lazy_modules()
    assert app.job_handlers["pid"].prefork.processes == os.cpu_count()
    shop.app.worker_settings = WorkerSettings()
    assert shop.app.worker_settings.drain_s > 86_400
    shop.app.worker_settings = WorkerSettings(drain_s=20)
    assert shop.app.worker_settings.drain_s == 20


@pytest.mark.full
@pytest.mark.alone
@pytest.mark.parametrize("options", [pytest.param({"lease": 3}, id="short_lease")], indirect=True)
def test_task_of_a_killed_worker_is_retried_alone_without_a_second_ready_signal(shop: Any) -> None:
    result = shop.late.delay()
    with worker() as process:
        until(lambda: pids("waiting") and pids("worker_ready"))
        process.kill()
        until(lambda: not alive(pids("waiting")[0]))
    with worker():
        Path("finish").touch()
        assert value(result) == pids("waiting")[1]
    assert (len(pids("worker_init")), len(pids("worker_ready"))) == (3, 2)


DJANGO_TASKS = """
from django.db import connection

def session():
    with connection.cursor() as cursor:
        return cursor.execute("SELECT pg_backend_pid()").fetchone()[0]

celery.task(name="session", shared=False)(session)
signals.celeryd_after_setup.connect(lambda **_: record("session", session()), weak=False)
"""


@pytest.mark.full
@pytest.mark.parametrize("url", ["postgres"], indirect=True)
def test_django_tasks_never_use_the_connection_of_their_template(shop: Any, url: str) -> None:
    names = {"dbname": "NAME", "host": "HOST", "port": "PORT", "user": "USER", "password": "PASSWORD"}
    database = {names[key]: item for key, item in conninfo_to_dict(url).items() if key in names}
    database |= {"ENGINE": "django.db.backends.postgresql", "CONN_MAX_AGE": None}
    Path("shop_settings.py").write_text(f"DATABASES = {{'default': {database!r}}}")
    Path("shop.py").write_text(f"import os; os.environ['DJANGO_SETTINGS_MODULE'] = 'shop_settings'{SHOP}{DJANGO_TASKS}")
    with worker():
        sessions = [value(result) for result in [shop.celery.send_task("session") for _ in range(4)]]
    assert len({*sessions, *pids("session")}) == 5, "the fixup closes the connection after each task"

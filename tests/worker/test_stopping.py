"""How a worker ends: soon after its drain, with every outcome that the ledger takes."""

import contextlib
import os
import signal
import sqlite3
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest
from tests.support.engine_support import environ
from tests.support.fleet_support import POLICY, execute, make_fleet_app
from tests.support.services import python
from tests.support.waiting import DEADLINE_S

from redrive import Redrive
from redrive.app import JobSpec
from redrive.runtime.supervisor import EXIT_TIMEOUT_S

JOBS = 5
DRAIN_S = 2.0
SOON_S = 4.0
"""Seconds after its drain in which a worker has ended, on a machine that is busy with other tests."""
WORKER = f"""
import asyncio, os, sys
from redrive import Redrive
from redrive.worker import closer
from redrive.worker.settings import WorkerSettings

closer._RETRY_FIRST_S = 3600  # only the drain retries an outcome before the test ends
app = Redrive(sys.argv[1], worker=WorkerSettings(slots={JOBS}, lease_s=30, drain_s={DRAIN_S}))


@app.handler("job")
async def job(context, payload):
    print("begun", flush=True)
    while not os.path.exists(sys.argv[2]):
        await asyncio.sleep(0.01)
    print("ended", flush=True)


app.run()
app.close()
"""


@contextlib.contextmanager
def unwritable(url: str) -> Iterator[None]:
    """Nothing can be written: the file is locked, or the server has turned read-only."""
    if url.startswith("sqlite:"):
        with contextlib.closing(sqlite3.connect(url.removeprefix("sqlite:///"))) as conn:
            conn.execute("BEGIN IMMEDIATE")
            yield
            conn.rollback()
        return
    with psycopg.connect(url, autocommit=True, options="-c default_transaction_read_only=off") as conn:
        name = conn.info.dbname
        conn.execute(f"ALTER DATABASE {name} SET default_transaction_read_only = on")
        conn.execute(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = %s AND pid <> pg_backend_pid()",
            (name,),
        )
        yield
        conn.execute(f"ALTER DATABASE {name} RESET default_transaction_read_only")


@contextlib.contextmanager
def worker(app: Redrive, folder: Path) -> Iterator[subprocess.Popen[str]]:
    """A worker's process, with all jobs begun."""
    app.enqueue_many([JobSpec("job", n, n, policy=POLICY) for n in range(JOBS)], allow_unknown=True)
    command = [sys.executable, "-c", WORKER, app.url, str(folder / "release")]
    child = python.Popen(command, env=environ(), stdout=subprocess.PIPE, text=True)
    try:
        _expect_lines(child, "begun")
        yield child
    finally:
        child.kill()
        child.communicate()


def _expect_lines(child: subprocess.Popen[str], word: str) -> None:
    assert child.stdout is not None
    assert [child.stdout.readline().strip() for _ in range(JOBS)] == [word] * JOBS


@pytest.mark.promise("worker-drain")
@pytest.mark.full
@pytest.mark.alone
def test_worker_exits_soon_after_the_shutdown_timeout_even_if_the_ledger_is_unwritable(
    url: str, tmp_path: Path
) -> None:
    with make_fleet_app(url) as app, worker(app, tmp_path) as child:
        with unwritable(url):
            (tmp_path / "release").touch()
            _expect_lines(child, "ended")
            started_at = time.monotonic()
            child.send_signal(signal.SIGTERM)
            child.wait(DEADLINE_S * 2)
            elapsed_s = time.monotonic() - started_at
        assert elapsed_s < DRAIN_S + SOON_S
        assert child.returncode == 0
        stopped = execute(url, "SELECT stopped_at FROM {s}worker")
        assert stopped == [(None,)], "nothing says that it ended well: what it had may not be recorded"


@pytest.mark.promise("worker-drain")
@pytest.mark.full
def test_outcomes_are_written_as_soon_as_the_ledger_is_writable(url: str, tmp_path: Path) -> None:
    with make_fleet_app(url) as app, worker(app, tmp_path) as child:
        with unwritable(url):
            (tmp_path / "release").touch()
            _expect_lines(child, "ended")
            time.sleep(3)
            child.send_signal(signal.SIGTERM)
            time.sleep(DRAIN_S / 2)
        assert child.wait(DEADLINE_S) == 0
        rows = execute(url, "SELECT disposition, attempt FROM {s}delivery_state")
        assert rows == [(2, 1)] * JOBS
        assert execute(url, "SELECT count(*) FROM {s}worker WHERE stopped_at IS NULL") == [(0,)]


WAITING = """
import asyncio, os, sys, time
from concurrent.futures import ThreadPoolExecutor
from redrive import Redrive
from redrive.worker.settings import WorkerSettings

app = Redrive({url!r}, worker=WorkerSettings(slots=5, poll_s=0.5, drain_s={drain_s}))
pool = ThreadPoolExecutor()


def leave():
    time.sleep(0.2)
    print("ended", flush=True)
    time.sleep(600)


@app.handler("job")
async def job(context, payload):
    print("begun", flush=True)
    loop = asyncio.get_running_loop()
    {work}


if __name__ == "__main__":
    app.run(until_idle="idle" in sys.argv)
"""


def _prepare_waiting_app(app: Redrive, folder: Path, work: str, drain_s: float = 1.0) -> None:
    (folder / "waiting.py").write_text(WAITING.format(url=app.url, work=work, drain_s=drain_s))
    app.enqueue_many([JobSpec("job", n, n, policy=POLICY) for n in range(JOBS)], allow_unknown=True)


@contextlib.contextmanager
def _started(folder: Path, *command: str) -> Iterator[subprocess.Popen[str]]:
    child = python.Popen([sys.executable, *command], cwd=folder, env=environ(), stdout=subprocess.PIPE, text=True)
    try:
        yield child
    finally:
        child.kill()
        child.communicate()


@pytest.mark.promise("worker-drain")
@pytest.mark.parametrize(
    ("work", "command", "within_s"),
    [
        ("await asyncio.to_thread(time.sleep, 60)", ["waiting.py"], SOON_S),
        # Python itself waits for this thread as the process ends.
        ("await loop.run_in_executor(pool, time.sleep, 60)", ["-m", "redrive", "worker"], EXIT_TIMEOUT_S + SOON_S),
    ],
)
@pytest.mark.full
@pytest.mark.alone
def test_handler_waiting_on_a_thread_does_not_delay_exit_past_the_shutdown_timeout(
    tmp_path: Path, work: str, command: list[str], within_s: float
) -> None:
    with make_fleet_app(f"sqlite:///{tmp_path / 'ledger.db'}") as app:
        _prepare_waiting_app(app, tmp_path, work)
        (tmp_path / "redrive.toml").write_text('app = "waiting:app"\n')
        with _started(tmp_path, *command) as child:
            _expect_lines(child, "begun")
            started_at = time.monotonic()
            child.send_signal(signal.SIGTERM)
            assert child.wait(DEADLINE_S) == 0
            assert 1.0 <= time.monotonic() - started_at < 1.0 + within_s


@pytest.mark.slow
@pytest.mark.promise("worker-drain")
def test_thread_leaked_by_a_handler_does_not_delay_exit_past_the_shutdown_timeout(tmp_path: Path) -> None:
    """Also where nothing is left to do."""
    with make_fleet_app(f"sqlite:///{tmp_path / 'ledger.db'}") as app:
        _prepare_waiting_app(app, tmp_path, "loop.run_in_executor(None, leave)", drain_s=3.0)
        with _started(tmp_path, "waiting.py", "idle") as child:
            stdout, _ = child.communicate(timeout=DEADLINE_S)
        assert (child.returncode, stdout.count("ended")) == (0, JOBS)


PARENT = """
import multiprocessing, os, signal, sys
import waiting


def work():
    waiting.app.run()


if __name__ == "__main__":
    if "fork" in sys.argv:
        pid = os.fork()
        if pid == 0:
            work()
            sys.exit()
    else:
        child = multiprocessing.get_context("spawn").Process(target=work)
        child.start()
        pid = child.pid
    signal.signal(signal.SIGTERM, lambda *_: (os.kill(pid, signal.SIGTERM), os.write(1, b"forwarded\\n")))
    print(pid, flush=True)
    sys.exit(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
"""


@pytest.mark.slow
@pytest.mark.promise("worker-drain")
@pytest.mark.parametrize("start_method", ["fork", "spawn"])
@pytest.mark.full_except("fork")
def test_sigterm_forwarded_by_a_custom_parent_still_shuts_down_gracefully(tmp_path: Path, start_method: str) -> None:
    """As from ``systemctl stop``."""
    with make_fleet_app(f"sqlite:///{tmp_path / 'ledger.db'}") as app:
        _prepare_waiting_app(
            app, tmp_path, "while not os.path.exists('release'): await asyncio.sleep(0.01)", drain_s=60.0
        )
        (tmp_path / "parent.py").write_text(PARENT)
        with _started(tmp_path, "parent.py", start_method) as parent:
            assert parent.stdout is not None
            lines = [parent.stdout.readline() for _ in range(1 + JOBS)]
            (pid,) = (int(line) for line in lines if line != "begun\n")
            os.kill(pid, signal.SIGTERM)
            for _ in range(3):  # two signals in quick succession may arrive as one
                parent.send_signal(signal.SIGTERM)
                assert parent.stdout.readline() == "forwarded\n"
                with pytest.raises(subprocess.TimeoutExpired):
                    parent.wait(0.03)
            (tmp_path / "release").touch()
            assert parent.wait(DEADLINE_S) == 0
        assert execute(app.url, "SELECT disposition, attempt FROM delivery_state") == [(2, 1)] * JOBS

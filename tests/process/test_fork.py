"""Processes that fork while they use a ledger: what an enqueue returned for is there, in parent and child."""

import contextlib
import os
import sqlite3
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.process import fork_child
from tests.support.waiting import DEADLINE_S, NEVER_S, until
from tests.support.wording import mentions

from redrive import Redrive
from redrive.domain import identity
from redrive.errors import RedriveError
from redrive.process import fork

SCENARIOS = ["idle", "moments", "signalled", "daemon", "detached", "worked", "executed", "pooled", "answers", "untold"]


@pytest.fixture(params=["sqlite", "postgres"])
def url(request: pytest.FixtureRequest, tmp_path: Path) -> str:
    ledger_url: str = (
        f"sqlite:///{tmp_path / 'l.db'}" if request.param == "sqlite" else request.getfixturevalue("database")
    )
    with Redrive(ledger_url) as app:
        app.init()
    return ledger_url


def run_fork_scenario(scenario: str, url: str, count: int, timeout_s: float = 120) -> None:
    """Run a scenario of ``fork_child.py``: whatever it was told is accepted must be on the ledger, and nothing else."""
    # Python warns about a fork beside other threads, which is what the scenarios test.
    allow_threads = "-Wignore:This process:DeprecationWarning"
    command = [sys.executable, allow_threads, "-m", "tests.process.fork_child", scenario, url, str(count)]
    result = subprocess.run(command, capture_output=True, text=True, timeout=timeout_s, check=False)
    lines = result.stdout.splitlines()
    assert (result.returncode, result.stderr) == (0, ""), result.stdout[-3000:]
    assert [line for line in lines if line.startswith("error")] == []
    accepted = {line.split()[1] for line in lines}
    with Redrive(url) as app:
        rows = app.ledger.read_sync(lambda tx: tx.rows(f"SELECT delivery_id FROM {table(url)}"))
        stored = {identity.to_text("dlv", bytes(row[0])) for row in rows}
        assert accepted <= stored, "lost"
        assert len(stored) == (len(accepted) or 4)
        assert app.operations.verify().ok


def table(url: str) -> str:
    return "delivery" if url.startswith("sqlite") else "{schema}.delivery"


@pytest.mark.slow
@pytest.mark.promise("fork-loses-nothing")
@pytest.mark.parametrize("scenario", SCENARIOS)
@pytest.mark.full_except("sqlite-daemon", "postgres-detached")
def test_forking_loses_no_job_and_does_not_hang(url: str, scenario: str) -> None:
    run_fork_scenario(scenario, url, 12)


@pytest.mark.full
@pytest.mark.promise("fork-loses-nothing")
@pytest.mark.parametrize("scenario", ["moments", "signalled"])
def test_forking_a_thousand_times_at_random_moments_loses_no_job(url: str, scenario: str) -> None:
    run_fork_scenario(scenario, url, 1000, timeout_s=1200)


@pytest.mark.slow
@pytest.mark.full_except("sqlite")
def test_rejected_enqueues_before_a_fork_are_counted_once(url: str) -> None:
    run_fork_scenario("refused", url, 3)
    with Redrive(url) as app:
        assert app.operations.status().rejections == {"invalid_input": 4}


# --- SQLite: connections of the application's own that come along


@pytest.fixture
def app(tmp_path: Path) -> Iterator[Redrive]:
    with fork_child.application(f"sqlite:///{tmp_path / 'l.db'}") as application:
        application.init()
        yield application


@pytest.fixture
def app_connection(app: Redrive, tmp_path: Path) -> Iterator[sqlite3.Connection]:
    """A connection that the application has read with."""
    with contextlib.closing(sqlite3.connect(tmp_path / "l.db")) as conn:
        conn.execute("CREATE TABLE mine (n INTEGER)")
        conn.commit()
        conn.execute("SELECT * FROM mine").fetchall()
        yield conn


THREADS = pytest.mark.filterwarnings("ignore:This process .* is multi-threaded:DeprecationWarning")
"""A fork beside other threads is worth a warning. Here it is what is tested."""


def in_child(work: Callable[[], Any]) -> Callable[[], str]:
    """Run ``work`` in a forked process; what is returned waits for its end, and for the error that it met."""
    read_fd, write_fd = os.pipe()
    pid = os.fork()
    if not pid:
        try:
            work()
        except RedriveError as exc:
            os.write(write_fd, f"{exc} {exc.hint}".encode())
        os._exit(0)
    os.close(write_fd)

    def wait() -> str:
        with os.fdopen(read_fd, "rb") as pipe:
            error_text = pipe.read().decode()
        os.waitpid(pid, 0)
        return error_text

    return wait


def keys(app: Redrive) -> list[str]:
    return [key for (key,) in app.ledger.read_sync(lambda tx: tx.rows("SELECT key FROM delivery ORDER BY key"))]


@THREADS
@pytest.mark.promise("fork-loses-nothing")
def test_forked_process_can_enqueue_after_its_parent_closes_the_sqlite_ledger(
    app: Redrive, app_connection: sqlite3.Connection, tmp_path: Path
) -> None:
    """SQLite believes the child to have the locks of the connection that came along."""
    begun, gate = tmp_path / "begun", tmp_path / "gate"

    def work() -> None:
        begun.touch()
        until(gate.exists)
        app.enqueue("job", key="child")

    wait_for_child = in_child(work)
    until(begun.exists)
    app_connection.close()
    app.close()
    gate.touch()
    app.enqueue("job", key="parent")
    app.close()
    assert wait_for_child() == ""
    assert keys(app) == ["child", "parent"]


@THREADS
@pytest.mark.promise("fork-loses-nothing")
def test_slow_starting_forked_process_can_enqueue_after_its_parent_closes_the_sqlite_ledger(tmp_path: Path) -> None:
    """On a busy machine the parent goes on first. Its log would go with its last connection."""
    late = threading.Event()
    fork.register_after_fork(late, lambda _: time.sleep(0.3))
    with fork_child.application(f"sqlite:///{tmp_path / 'l.db'}") as app:
        app.init()
        wait_for_child = app.ledger.read_sync(lambda tx: in_child(lambda: app.enqueue("job", key="child")))
        app.close()
        app.enqueue("job", key="parent")
        assert wait_for_child() == ""
        assert keys(app) == ["child", "parent"]


@pytest.mark.slow
@THREADS
@pytest.mark.promise("fork-loses-nothing")
def test_forked_child_cannot_use_a_transaction_opened_by_its_parent(
    app: Redrive, app_connection: sqlite3.Connection, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.ledger.sqlite.connect.BUSY_TIMEOUT_S", 1.0)
    app.enqueue("job", key="parent", connection=app_connection)
    inherited_error = in_child(lambda: app.enqueue("job", key="through", connection=app_connection))()
    assert "parent process" in inherited_error
    assert "each process" in inherited_error
    wait_for_child = in_child(lambda: app.enqueue("job", key="beside"))
    app_connection.commit()
    error_text = wait_for_child()
    assert mentions(error_text, "forked", "transaction")
    assert "engine.dispose()" in error_text
    assert in_child(lambda: app.enqueue("job", key="later"))() == ""
    assert keys(app) == ["later", "parent"]


@pytest.mark.slow
@THREADS
@pytest.mark.promise("fork-loses-nothing")
def test_fork_during_a_long_read_in_another_thread_times_out_and_the_child_gets_a_clear_error(
    app: Redrive, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("redrive.process.fork.FORK_TIMEOUT_S", 0.2)
    reading, enough = threading.Event(), threading.Event()

    def read(tx: Any) -> None:
        reading.set()
        enough.wait(NEVER_S)

    thread = threading.Thread(target=app.ledger.read_sync, args=(read,))
    thread.start()
    assert reading.wait(DEADLINE_S)
    error_text = in_child(lambda: app.enqueue("job", key="child"))()
    enough.set()
    thread.join()
    assert "another thread" in error_text
    assert "forkserver" in error_text
    app.enqueue("job", key="parent")
    assert in_child(lambda: app.enqueue("job", key="later"))() == ""
    assert keys(app) == ["later", "parent"]

"""Applications that gevent has patched, before or after they imported redrive."""

import subprocess
import sys
from pathlib import Path

import pytest

from redrive import Redrive

pytestmark = pytest.mark.promise("gevent")
ORDERS = ["first", "imported", "used", "preloaded"]


@pytest.fixture
def sqlite_url(tmp_path: Path) -> str:
    return f"sqlite:///{tmp_path / 'ledger.db'}"


def run_patched(scenario: str, url: str, order: str = "first") -> subprocess.CompletedProcess[str]:
    with Redrive(url) as app:
        app.init()
    command = [sys.executable, str(Path(__file__).with_name("patched.py")), scenario, url, order]
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)


def stored_after(scenario: str, url: str, order: str = "first", column: str = "key FROM {}delivery") -> set[str]:
    result = run_patched(scenario, url, order)
    assert result.returncode == 0, result.stderr
    if order != "used":  # under gevent, any thread from before patching ends with a KeyError
        assert "Traceback" not in result.stderr, result.stderr
    return stored(url, column)


def stored(url: str, column: str) -> set[str]:
    query = "SELECT " + column.format("" if url.startswith("sqlite") else "{schema}.")
    with Redrive(url) as app:
        return {value for (value,) in app.ledger.read_sync(lambda tx: tx.rows(query))}


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.parametrize("order", ORDERS)
@pytest.mark.full_except("sqlite-first", "postgres-preloaded")
def test_greenlets_enqueue_publish_and_start_subprocesses_at_once(url: str, order: str) -> None:
    committed = {f"outside-{number}" for number in range(40)} | {f"inside-{number}" for number in range(0, 40, 2)}
    assert stored_after("produce", url, order) - {"parent"} == committed
    assert stored(url, "event_key FROM {}event") == committed


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.parametrize("order", ORDERS)
@pytest.mark.full_except("first")
def test_locked_sqlite_ledger_blocks_only_the_greenlets_that_write(sqlite_url: str, order: str) -> None:
    assert stored_after("locked", sqlite_url, order) - {"parent"} == {"holder", "inside", "outside"}


@pytest.mark.full
def test_forked_child_does_not_repeat_a_waiting_write(sqlite_url: str) -> None:
    assert stored_after("forked", sqlite_url) == {"child"}


@pytest.mark.full
def test_event_loops_of_blocking_calls_are_hidden_from_other_greenlets(url: str) -> None:
    assert stored_after("loops", url) == set()


@pytest.mark.full
@pytest.mark.parametrize("order", ["first", "imported"])
def test_worker_runs_jobs(url: str, order: str) -> None:
    assert len(stored_after("work", url, order)) == 10


@pytest.mark.full
def test_hung_greenlet_is_located_and_interrupted(sqlite_url: str) -> None:
    assert stored_after("hang", sqlite_url) == {"hung"}


@pytest.mark.full
def test_more_greenlets_than_database_connections(url: str) -> None:
    assert len(stored_after("crowd", url)) == 500


@pytest.mark.full
@pytest.mark.parametrize("order", ["first", "imported", "preloaded"])
def test_postgres_lock_blocks_only_the_greenlets_that_need_it(
    database: str, order: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    if order == "preloaded":  # psycopg was imported before patching
        monkeypatch.setenv("PSYCOPG_WAIT_FUNC", "wait_select")
    assert stored_after("conflict", database, order) - {"parent"} == {"shared"}

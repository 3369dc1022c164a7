"""A limit on concurrency while its workers are killed with SIGKILL and stopped for longer than a lease: never one over.

The ledger itself keeps watch. A trigger counts, in the transaction of each claim, the leases that are open and have not
run out by that claim's own time; on SQLite, where transactions follow each other, at each extension too.
"""

import contextlib
import random
import signal
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.cli_rig import environment, ok, spawn, wait_for_exit
from tests.support.fleet_support import execute
from tests.support.policies import full_policy
from tests.support.waiting import until

from redrive import Redrive
from redrive.app import JobSpec
from redrive.domain.limits import Gate, GateKind
from redrive.ledger.integrity.verify import verify

CONCURRENCY, WORKERS, DISRUPTIONS = 5, 3, 6
BACKLOG = 60
LEASE_S = 0.6
POLICY = full_policy(max_attempts=20, base="1ms", cap="10ms")
DEPENDENCY = Gate(GateKind.DESTINATION, "dependency")
APP = f"""
import asyncio
from redrive import Policy, Redrive
from redrive.app import JobSpec
from redrive.worker.settings import WorkerSettings

settings = WorkerSettings(slots=8, lease_s={LEASE_S}, reap_s=0.05, poll_s=0.2, drain_s=2.0)
app = Redrive(URL, worker=settings)


@app.handler("work", policy=Policy(max_attempts=20, base="1ms", cap="10ms"))
async def work(ctx, payload):
    await asyncio.sleep(payload)
"""
SQLITE_WATCH = (
    "CREATE TABLE seen (at INTEGER, open INTEGER)",
    "CREATE TRIGGER watch AFTER UPDATE ON delivery_state WHEN NEW.disposition = 1 "
    f"BEGIN INSERT INTO seen SELECT NEW.leased_until - {int(LEASE_S * 1e6)}, count(*) FROM delivery_state "
    f"WHERE disposition = 1 AND leased_until > NEW.leased_until - {int(LEASE_S * 1e6)}; END",
)
POSTGRES_WATCH = (
    "CREATE TABLE {s}seen (at bigint, open bigint)",
    "CREATE FUNCTION {s}watch() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN "
    "INSERT INTO {s}seen SELECT NEW.started_at, count(*) FROM {s}delivery_state "
    "WHERE disposition = 1 AND leased_until > NEW.started_at; RETURN NULL; END $$",
    "CREATE TRIGGER watch AFTER UPDATE ON {s}delivery_state FOR EACH ROW "
    "WHEN (OLD.disposition = 0 AND NEW.disposition = 1) EXECUTE FUNCTION {s}watch()",
)


@pytest.fixture(params=["sqlite", "postgres"])
def ledger(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """A ledger's URL, with an application for it in the working directory."""
    url = f"sqlite:///{tmp_path / 'ledger.db'}"
    if request.param == "postgres":
        url = request.getfixturevalue("database")
    (tmp_path / "shop.py").write_text(APP.replace("URL", repr(url)))
    (tmp_path / "redrive.toml").write_text(f'ledger = "{url}"\nenvironment = "development"\n')
    monkeypatch.chdir(tmp_path)
    for name in environment():
        if name.startswith("REDRIVE_"):
            monkeypatch.delenv(name)
    ok("init", "-q")
    for statement in SQLITE_WATCH if request.param == "sqlite" else POSTGRES_WATCH:
        execute(url, statement)
    return url


@contextlib.contextmanager
def fleet(folder: Path) -> Iterator[list[subprocess.Popen[str]]]:
    """Workers in processes of their own; what is left of them at the end is told to stop, or killed."""
    running = [spawn("worker", "--app", "shop:app", "-q", cwd=folder) for _ in range(WORKERS)]
    try:
        yield running
        for process in running:
            process.send_signal(signal.SIGTERM)
        for process in running:
            wait_for_exit(process)
    finally:
        for process in running:
            if process.poll() is None:
                process.kill()
                process.communicate()


def kill_process(process: subprocess.Popen[str]) -> None:
    process.kill()
    process.communicate()


def busy_worker_indexes(ledger: str, running: list[subprocess.Popen[str]]) -> list[int]:
    """Which of these workers have leases now."""
    holders = "SELECT w.pid FROM {s}worker w JOIN {s}delivery_state d ON d.leased_by = w.worker WHERE d.disposition = 1"
    pids = {pid for (pid,) in execute(ledger, holders)}
    return [index for index, process in enumerate(running) if process.pid in pids]


@pytest.mark.full
@pytest.mark.promise("concurrency-never-one-over")
def test_concurrency_limit_holds_while_workers_are_killed_and_stopped(ledger: str, tmp_path: Path) -> None:
    rng = random.Random(20260821)

    def count(condition: str) -> int:
        return int(execute(ledger, f"SELECT count(*) FROM {{s}}delivery_state WHERE {condition}")[0][0])

    with Redrive(ledger) as app:
        enqueued_count = 0

        def top_up() -> None:
            nonlocal enqueued_count
            numbers = range(enqueued_count, enqueued_count + BACKLOG - count("disposition = 0"))
            specs = [
                JobSpec("work", rng.uniform(0.02, 0.15), key, f"t{key % 4}", destination="dependency", policy=POLICY)
                for key in numbers
            ]
            app.enqueue_many(specs, allow_unknown=True)
            enqueued_count += len(numbers)

        app.limits.set(DEPENDENCY, concurrency=CONCURRENCY)
        top_up()
        with fleet(tmp_path) as workers:
            for round_number in range(DISRUPTIONS):
                until(lambda: count("disposition = 1") >= CONCURRENCY - 1)
                index = rng.choice(busy_worker_indexes(ledger, workers) or range(WORKERS))
                if round_number % 3 == 2:  # its leases run out under it, and it comes back to them
                    workers[index].send_signal(signal.SIGSTOP)
                    time.sleep(2 * LEASE_S)
                    workers[index].send_signal(signal.SIGCONT)
                else:
                    kill_process(workers[index])
                    workers[index] = spawn("worker", "--app", "shop:app", "-q", cwd=tmp_path)
                top_up()
            until(lambda: count("disposition <= 1") == 0)
        assert count("disposition = 2") == enqueued_count, "no place was lost with its worker, and no work"
        ((claims, peak_concurrency),) = execute(ledger, "SELECT count(*), max(open) FROM {s}seen")
        assert claims >= enqueued_count
        assert peak_concurrency == CONCURRENCY, "as many as there are places, and never one more"
        assert sum(view.in_use for view in app.limits.list()) == 0
        lost = execute(ledger, "SELECT count(*) FROM {s}attempt WHERE category = 'worker_lost'")
        assert lost[0][0] > 0, "somebody was killed at work"
        assert verify(app.ledger).problems == ()

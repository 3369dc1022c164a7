"""The worker's loop: slots, idleness, faults that must not stop it, several workers, and what it leaves behind."""

import asyncio
import gc
import sqlite3
import subprocess
import sys
import threading
import time
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from tests.support.engine_support import (
    assert_verified,
    drain,
    enqueue_jobs,
    environ,
    make_app,
    query,
    running_worker,
    show_delivery,
)
from tests.support.policies import full_policy
from tests.support.services import python
from tests.support.waiting import DEADLINE_S, until_async
from tests.support.worker_time import record_calls

from redrive import UNIQUE, Context, Policy, Redrive, Retry
from redrive.app import JobSpec
from redrive.errors import ConfigError
from redrive.runtime.gc_tuning import reduce_gc_frequency
from redrive.worker.engine import Worker
from redrive.worker.settings import WorkerSettings

# --- slots ----------------------------------------------------------------------------------------------


@pytest.mark.promise("worker-claims-free-slots", "worker-sync-in-threads")
@pytest.mark.parametrize("kind", ["async", "sync"])
def test_concurrency_never_exceeds_the_slot_count(tmp_path: Path, kind: str) -> None:
    lock = threading.Lock()
    running, peak = 0, 0
    threads, tasks = threading.Barrier(3), asyncio.Barrier(3)
    overlap_s = 0.01  # time for a fourth job to join three that are running

    def enter() -> None:
        nonlocal running, peak
        with lock:
            running += 1
            peak = max(peak, running)

    def leave() -> None:
        nonlocal running
        with lock:
            running -= 1

    with make_app(tmp_path, worker=WorkerSettings(slots=3, threads=8)) as app:

        def sync(context: Context, payload: Any) -> None:
            enter()
            threads.wait(DEADLINE_S)
            time.sleep(overlap_s)
            leave()

        async def asynchronous(context: Context, payload: Any) -> None:
            enter()
            await tasks.wait()
            await asyncio.sleep(overlap_s)
            leave()

        app.handler("job")(sync if kind == "sync" else asynchronous)
        enqueue_jobs(app, 30)
        drain(app)
    assert (running, peak) == (0, 3)


@pytest.mark.slow
@pytest.mark.promise("worker-claims-free-slots")
def test_worker_claims_only_as_many_jobs_as_it_has_free_slots(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    release = threading.Event()
    waits_for_slot = record_calls(monkeypatch, Worker, "_stays_full")
    with make_app(tmp_path, worker=WorkerSettings(slots=3, poll_s=0.02)) as app:

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            await asyncio.to_thread(release.wait, 20)

        enqueue_jobs(app, 10)
        claimed_query = "SELECT count(*) FROM delivery_state WHERE attempt > 0"

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: query(app, claimed_query) == [(3,)])
                await until_async(lambda: len(waits_for_slot) >= 2)
                assert query(app, claimed_query) == [(3,)]
                release.set()
                await until_async(lambda: query(app, "SELECT count(*) FROM attempt") == [(10,)])

        asyncio.run(main())
        assert_verified(app)


@pytest.mark.slow
@pytest.mark.promise("worker-slow-does-not-block")
def test_a_slow_handler_does_not_block_others(tmp_path: Path) -> None:
    release = asyncio.Event()
    with make_app(tmp_path, worker=WorkerSettings(slots=2)) as app:

        @app.handler("slow")
        async def slow(context: Context, payload: Any) -> None:
            await release.wait()

        @app.handler("fast")
        async def fast(context: Context, payload: Any) -> None:
            pass

        app.enqueue("slow", key=1)

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: query(app, "SELECT 1 FROM delivery_state WHERE disposition = 1"))
                fast_ids = enqueue_jobs(app, 20, "fast")
                await until_async(
                    lambda: all(show_delivery(app, delivery_id).disposition == "delivered" for delivery_id in fast_ids)
                )
                assert query(app, "SELECT count(*) FROM delivery_state WHERE disposition = 1") == [(1,)]
                release.set()

        asyncio.run(main())


@pytest.mark.slow
@pytest.mark.promise("claim-order")
def test_a_backlog_of_one_handler_does_not_starve_another(tmp_path: Path) -> None:
    order: list[str] = []
    with make_app(tmp_path, worker=WorkerSettings(slots=2)) as app:

        async def note(context: Context, payload: Any) -> None:
            order.append(context.handler)

        app.handler("many")(note)
        app.handler("one")(note)
        enqueue_jobs(app, 200, "many")
        app.enqueue("one", key=1)
        drain(app)
    assert order.index("one") < 20


# --- idleness -------------------------------------------------------------------------------------------


def test_worker_running_until_idle_waits_for_pending_retries(tmp_path: Path) -> None:
    with make_app(tmp_path, random=lambda: 0.999) as app:

        @app.handler("job", policy=Policy(max_attempts=3, base="150ms"))
        async def job(context: Context, payload: Any) -> None:
            if context.attempt < 3:
                raise Retry

        job_id = app.enqueue("job", key=1).delivery_id
        started = time.monotonic()
        drain(app)
        assert time.monotonic() - started >= 0.4
        assert show_delivery(app, job_id).disposition == "delivered"


def test_worker_running_until_idle_exits_at_once_on_an_empty_queue(tmp_path: Path) -> None:
    with make_app(tmp_path, worker=WorkerSettings(poll_s=600, reap_s=600, drain_s=600)) as app:
        drain(app)
        assert app.operations.status().workers == ()


@pytest.mark.promise("worker-pickup")
def test_job_enqueued_in_the_same_process_starts_before_the_next_poll(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    idle_waits = record_calls(monkeypatch, Worker, "_wait_for_work")
    with make_app(tmp_path, worker=WorkerSettings(poll_s=600)) as app:
        job_ran = asyncio.Event()

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            job_ran.set()

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: idle_waits)
                await app.enqueue_async("job", key=1)
                await until_async(job_ran.is_set)

        asyncio.run(main())


PRODUCER = """
import sys
from redrive import Redrive
from redrive.domain.policy import JOBS
with Redrive(sys.argv[1]) as app:
    app.enqueue("job", key=1, policy=JOBS, allow_unknown=True)
"""


@pytest.mark.slow
@pytest.mark.promise("worker-pickup")
def test_job_enqueued_by_another_process_starts_before_the_next_poll(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    idle_waits = record_calls(monkeypatch, Worker, "_wait_for_work")
    with make_app(tmp_path, worker=WorkerSettings(poll_s=600, reap_s=600)) as app:
        job_ran = asyncio.Event()

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            job_ran.set()

        async def main() -> None:
            async with running_worker(app):
                await until_async(lambda: idle_waits)
                child = await asyncio.create_subprocess_exec(sys.executable, "-c", PRODUCER, app.url, env=environ())
                assert await child.wait() == 0
                await until_async(job_ran.is_set)

        asyncio.run(main())


# --- several workers ------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.critical
def test_two_workers_in_one_process_share_work_and_run_each_piece_once(tmp_path: Path) -> None:
    runs: list[tuple[str, int]] = []
    with make_app(tmp_path) as first_app, make_app(tmp_path, init=False) as second_app:
        for name, app in (("one", first_app), ("two", second_app)):

            def register(name: str, app: Redrive) -> None:
                @app.handler("job")
                async def job(context: Context, payload: Any) -> None:
                    runs.append((name, payload))
                    # Else whoever begins first may have done it all by then.
                    await until_async(lambda: {by for by, _ in runs.copy()} == {"one", "two"})

            register(name, app)
        enqueue_jobs(first_app, 200)
        threads = [threading.Thread(target=drain, args=(app,)) for app in (first_app, second_app)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert sorted(n for _, n in runs) == list(range(200))
        assert {name for name, _ in runs} == {"one", "two"}
        assert query(first_app, "SELECT count(*), max(number) FROM attempt") == [(200, 1)]
        assert_verified(first_app)


WORKER = """
import asyncio, sys
from redrive import Redrive
from redrive.worker.settings import WorkerSettings
app = Redrive(sys.argv[1], worker=WorkerSettings(slots=5))
@app.handler("job")
async def job(context, payload):
    print(payload, flush=True)
    await asyncio.sleep(0.005)
app.run(until_idle=True)
app.close()
"""


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("duplicates-none-without-faults", "ledger-many-processes")
def test_two_worker_processes_share_work_and_run_each_piece_once(tmp_path: Path) -> None:
    with make_app(tmp_path) as app:

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            raise AssertionError

        enqueue_jobs(app, 200)
        command = [sys.executable, "-c", WORKER, app.url]
        workers = [python.Popen(command, env=environ(), stdout=subprocess.PIPE, text=True) for _ in range(2)]
        try:
            seen_by = [[int(n) for n in worker.communicate(timeout=DEADLINE_S)[0].split()] for worker in workers]
        finally:
            for worker in workers:
                if worker.poll() is None:
                    worker.kill()
                    worker.communicate()
        assert [worker.returncode for worker in workers] == [0, 0]
        assert sorted(seen_by[0] + seen_by[1]) == list(range(200))
        assert query(app, "SELECT count(*) FROM attempt WHERE outcome = 'delivered'") == [(200,)]
        assert_verified(app)


# --- what is left behind --------------------------------------------------------------------------------


@pytest.mark.full
def test_twenty_thousand_jobs_leave_nothing_behind_in_memory(tmp_path: Path) -> None:
    with make_app(tmp_path, worker=WorkerSettings(slots=200)) as app:

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            pass

        def objects() -> int:
            gc.collect()
            return len(gc.get_objects())

        def batch(count: int) -> None:
            for start in range(0, count, 2000):
                app.enqueue_many([JobSpec("job", None, UNIQUE) for _ in range(start, min(start + 2000, count))])
            drain(app)

        batch(2000)
        before = objects()
        batch(20_000)
        assert query(app, "SELECT count(*) FROM delivery_state WHERE disposition = 2") == [(22_000,)]
        assert objects() - before < 1000


@pytest.mark.promise("bad-policy")
@pytest.mark.parametrize(
    "bad",
    [
        {"slots": 0},
        {"slots": 10**6},
        {"lease_s": 0.0},
        {"lease_s": -1},
        {"reap_s": 0},
        {"poll_s": 0},
        {"drain_s": -1},
        {"threads": 0},
        {"threads": 10_001},
    ],
    ids=str,
)
def test_settings_out_of_range_are_refused(bad: dict[str, Any]) -> None:
    with pytest.raises(ConfigError) as caught:
        WorkerSettings(**bad)
    assert caught.value.param == next(iter(bad)).removesuffix("_s")


def test_closing_the_app_with_pending_work_leaves_the_ledger_intact(tmp_path: Path) -> None:
    with make_app(tmp_path) as app:

        @app.handler("job")
        async def job(context: Context, payload: Any) -> None:
            pass

        enqueue_jobs(app, 10)
        path = app.ledger.path
        app.close()
        with closing(sqlite3.connect(path)) as connection:
            assert connection.execute("PRAGMA integrity_check").fetchone() == ("ok",)
        drain(app)  # it opens again
        assert_verified(app)


# --- memory ---------------------------------------------------------------------------------------------

FAILING = """
import sys
from redrive import Policy, Redrive

app = Redrive(sys.argv[1])
alive = most = 0


class Refused(Exception):
    def __init__(self):
        global alive, most
        alive += 1
        most = max(most, alive)
        self.cause = self  # as those of many libraries, which keep a response that keeps them

    def __del__(self):
        global alive
        alive -= 1


@app.handler("job")
async def job(context, payload):
    raise Refused


Refused()
app.run(until_idle=True)
print(most)
"""


@pytest.mark.promise("worker-garbage")
@pytest.mark.full
def test_garbage_from_failed_jobs_is_collected(tmp_path: Path) -> None:
    """Exceptions that refer to themselves wait for the garbage collector, with all that they hold."""
    count = 4000
    with make_app(tmp_path) as app:
        once = full_policy(max_attempts=1)
        app.enqueue_many([JobSpec("job", n, n, policy=once) for n in range(count)], allow_unknown=True)
        command = [sys.executable, "-c", FAILING, app.url]
        process = python.run(command, env=environ(), capture_output=True, text=True, timeout=120, check=True)
        assert int(process.stdout) < count / 4


@pytest.mark.promise("worker-garbage")
def test_a_worker_leaves_the_garbage_collector_as_it_was(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("redrive.runtime.runner.reduce_gc_frequency", reduce_gc_frequency)  # undo conftest.py
    gc.unfreeze()
    before = gc.get_threshold(), gc.get_freeze_count()
    try:
        with make_app(tmp_path) as app:
            app.run(until_idle=True)
            assert (gc.get_threshold(), gc.get_freeze_count()) == before
    finally:
        gc.freeze()

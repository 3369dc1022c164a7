"""Uniqueness options in the caller's transaction, through the API, and on tasks in a sandbox."""

import asyncio
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import psycopg
import pytest
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from tests.support.console_rig import console_rig
from tests.support.engine_support import assert_verified, drain, running_worker
from tests.support.postgres_callers import CONNECTION_KINDS, application, caller_transaction, count, drive, ledger
from tests.support.services.postgres import PostgresServer
from tests.support.sqlite_callers import ASYNC, SYNC, connection, prepared_app
from tests.support.waiting import DEADLINE_S, until_async

from redrive import Conflict, JobSpec, Redrive
from redrive.api import Api
from redrive.client import Client
from redrive.console.server import AsgiServer
from redrive.errors import LedgerBusy
from redrive.testing import Sandbox

CHANGES = [JobSpec("job", 2, 1, debounce=5), JobSpec("job", 2, 1, if_pending="reschedule", delay="9d")]
CONFLICTING = [JobSpec("job", 3, 1, if_pending="replace"), JobSpec("job", 4, 1, if_pending="keep")]


@pytest.fixture
def url(postgres: PostgresServer) -> Iterator[str]:
    with ledger(postgres) as ledger_url:
        yield ledger_url


def pending_payloads(app: Redrive) -> list[bytes]:
    assert_verified(app)
    return [app.operations.payload(job.id)[1] for job in app.operations.search().items if job.disposition == "waiting"]


@pytest.mark.slow
@pytest.mark.parametrize("driver", CONNECTION_KINDS)
@pytest.mark.full_except("asyncpg", "Django")
def test_update_to_a_pending_job_commits_or_rolls_back_with_the_postgres_transaction(url: str, driver: str) -> None:
    async def change(commit: bool) -> None:
        async with caller_transaction(url, driver) as caller:
            await caller.call(app, "enqueue_many", CHANGES)
            with pytest.raises(Conflict):
                await caller.call(app, "enqueue_many", CONFLICTING)
            await (caller.commit() if commit else caller.rollback())

    with application(url) as app:
        app.enqueue("job", 1, key=1, if_pending="keep")
        for commit, payload in ((False, b"1"), (True, b"2")):
            drive(driver, change(commit))
            assert pending_payloads(app) == [payload]


@pytest.mark.parametrize("driver", [*SYNC, *ASYNC])
@pytest.mark.full_except("sqlite3", "AsyncSession")
def test_update_to_a_pending_job_commits_or_rolls_back_with_the_sqlite_transaction(tmp_path: Path, driver: str) -> None:
    def change(commit: bool) -> None:
        with connection(app.ledger.path, driver) as (conn, accept, reject):
            app.enqueue_many(CHANGES, connection=conn)
            with pytest.raises(Conflict):
                app.enqueue_many(CONFLICTING, connection=conn)
            (accept if commit else reject)()

    async def change_async(commit: bool) -> None:
        engine = create_async_engine(f"sqlite+aiosqlite:///{app.ledger.path}")
        async with AsyncSession(engine) if driver == "AsyncSession" else engine.connect() as conn:
            await app.enqueue_many_async(CHANGES, connection=conn)
            await (conn.commit() if commit else conn.rollback())
        await engine.dispose()

    with prepared_app(tmp_path) as app:
        app.enqueue("job", 1, key=1, if_pending="keep")
        for commit, payload in ((False, b"1"), (True, b"2")):
            change(commit) if driver in SYNC else asyncio.run(change_async(commit))
            assert pending_payloads(app) == [payload]


@pytest.mark.slow
@pytest.mark.promise("pending-key-reruns")
def test_pending_job_does_not_start_until_a_transaction_that_enqueued_its_duplicate_commits(url: str) -> None:
    async def run_until_delivered(delivery_id: str) -> None:
        async with running_worker(app):
            await until_async(lambda: app.operations.show(delivery_id).disposition == "delivered")

    with application(url) as app, psycopg.connect(url) as conn:
        app.enqueue("job", 1, key=1, if_pending="keep")
        assert not app.enqueue("job", 1, key=1, if_pending="keep", connection=conn).created
        asyncio.run(run_until_delivered(app.enqueue("job", 2, key=2, if_pending="keep").delivery_id))
        assert pending_payloads(app) == [b"1"]
        conn.commit()
        drain(app)
        assert pending_payloads(app) == []


@pytest.mark.slow
@pytest.mark.parametrize("meanwhile", ["created", "finished"])
def test_enqueue_under_repeatable_read_raises_busy_if_the_pending_job_changed_after_the_snapshot(
    url: str, meanwhile: str
) -> None:
    with application(url) as app, psycopg.connect(url) as conn:
        if meanwhile == "finished":
            app.enqueue("job", key=1, if_pending="keep")
        conn.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
        conn.execute("SELECT 1")
        if meanwhile == "finished":
            drain(app)
        else:
            app.enqueue("job", key=1, if_pending="keep")
        with pytest.raises(LedgerBusy):
            app.enqueue("job", key=1, if_pending="keep", connection=conn)


@pytest.mark.full
def test_debounced_job_still_runs_while_transactions_keep_enqueuing_its_key(url: str) -> None:
    def produce(_: int) -> None:
        with psycopg.connect(url) as conn:
            while not finished:
                app.enqueue("hot", key=1, debounce="100ms", connection=conn)
                conn.execute("SELECT pg_sleep(0.2)")
                conn.commit()

    async def work() -> None:
        async with asyncio.timeout(DEADLINE_S):
            await app.work(stop=job_ran)

    job_ran, finished = asyncio.Event(), False
    with application(url) as app, ThreadPoolExecutor(3) as pool:

        @app.handler("hot")
        async def hot(context: object, payload: None) -> None:
            job_ran.set()

        producers = pool.map(produce, range(3))
        try:
            asyncio.run(work())
        finally:
            finished = True
        list(producers)


def test_api_client_supports_if_pending_and_debounce_and_returns_the_duplicates_state(tmp_path: Path) -> None:
    with (
        console_rig(tmp_path / "l.db") as scenario,
        closing(AsgiServer(Api(scenario.app), "127.0.0.1", 0, only=True)) as server,
    ):
        scenario.app.handler("index")(lambda context, payload: None)
        with Client(server.address, scenario.token("ada")) as client:
            first = client.enqueue("index", 1, key=1, if_pending="keep")
            assert client.enqueue("index", 2, key=1, debounce=5, max_wait="1m").replaced == first.delivery_id
            duplicate = client.enqueue("index", 2, key=1, if_pending="keep")
            assert (duplicate.created, duplicate.state) == (False, "waiting")


@pytest.mark.slow
def test_a_debounced_task_runs_once_with_the_newest_arguments() -> None:
    app, saved = Redrive(), []

    @app.task(name="save")
    def save(text: str) -> None:
        saved.append(text)

    with Sandbox(app) as sandbox:
        for burst in ("abc", "de"):
            for text in burst:
                save.using(key=1, debounce="5m").enqueue(text)
            sandbox.drain()
    assert saved == ["c", "e"]


COUNT_SLEEPS = """
CREATE SCHEMA trap;
CREATE FUNCTION trap.pg_sleep(seconds float) RETURNS void LANGUAGE sql
AS 'INSERT INTO public.mine VALUES (1); SELECT pg_catalog.pg_sleep(seconds)'
"""


@pytest.mark.slow
def test_producers_of_a_busy_key_leave_a_gap_for_its_job_at_most_ten_times_a_second(url: str) -> None:
    def produce(_: int) -> None:
        with psycopg.connect(url, options="-c search_path=trap,pg_catalog") as conn:
            for _ in range(25):
                app.enqueue("job", key=1, if_pending="keep", connection=conn)
                conn.execute("SELECT pg_catalog.pg_sleep(0.003)")
                conn.commit()

    with psycopg.connect(url) as conn:
        conn.execute(COUNT_SLEEPS)
    with application(url) as app, ThreadPoolExecutor(4) as pool:
        app.enqueue("job", key=1, if_pending="keep")
        started_at = time.monotonic()
        list(pool.map(produce, range(4)))
        assert 1 <= count(url, "mine") <= 1 + 10 * (time.monotonic() - started_at)

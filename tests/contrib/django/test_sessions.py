"""Each job has its own Django database session, on a connection that may be reused."""

import asyncio
import os
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import psycopg
import pytest
from asgiref.sync import sync_to_async
from django.db import connections, transaction
from django.db.backends.signals import connection_created
from psycopg.rows import namedtuple_row
from psycopg.types.string import TextLoader
from tests.support.engine_support import attempt_outcomes, drain, make_app
from tests.support.policies import full_policy
from tests.support.postgres_callers import django_connection
from tests.support.services.pgbouncer import PgBouncer
from tests.support.services.postgres import PostgresServer
from tests.support.services.proxy import Proxy
from tests.support.waiting import until

from redrive import WorkerSettings
from redrive.process.threads import job_calls
from redrive.worker.scopes import django as worker_django
from redrive.worker.scopes import django_limit, django_reuse
from redrive.worker.scopes.django import (
    FreshLoopThreads,
    close_async_connections,
    fresh_async_connections,
    fresh_connections,
    session_wait_s,
)
from redrive.worker.stuck import StuckAttempts

pytestmark = pytest.mark.promise("job-django-sessions")
ONCE = full_policy(max_attempts=1)
OK = [("delivered", "ok")]
PID = "SELECT pg_backend_pid()"
STATE = """
SELECT ARRAY[current_setting('search_path'), current_user, current_setting('TimeZone'), current_setting('lock_timeout'),
  current_setting('transaction_isolation'), current_setting('transaction_read_only'),
  coalesce(current_setting('shop.tenant', true), ''), to_regclass('pg_temp.cart')::text,
  (SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid())::text,
  (SELECT count(*) FROM pg_cursors WHERE is_holdable)::text, (SELECT count(*) FROM pg_listening_channels())::text,
  (SELECT count(*) FROM pg_prepared_statements WHERE from_sql)::text]
"""
CHANGES = """
SET search_path = acme; SET shop.tenant = acme; SET TimeZone = 'Asia/Tokyo'; SET lock_timeout = '1s'; LISTEN acme;
CREATE TEMP TABLE cart (); SELECT pg_advisory_lock(1); DECLARE orders CURSOR WITH HOLD FOR SELECT 1;
PREPARE total AS SELECT 1; SET ROLE pg_read_all_stats
"""


@pytest.fixture
def connection(postgres: PostgresServer, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    monkeypatch.setattr(django_reuse, "HEALTHY_S", 600)
    monkeypatch.setattr(django_reuse, "MAX_IDLE_S", 600)
    with django_connection(postgres.url("postgres")) as connection:
        connection.settings_dict.update(CONN_MAX_AGE=None, CONN_HEALTH_CHECKS=True)
        yield connection
        close_async_connections()
        connection.close_pool()


def use_pool(connection: Any) -> None:
    connection.settings_dict["CONN_MAX_AGE"] = 0
    connection.settings_dict["OPTIONS"]["pool"] = {"min_size": 1}


def use_worker_setting(connection: Any) -> None:
    connection.settings_dict.update({"CONN_MAX_AGE": 0, django_reuse.REUSE_KEY: True})


def query(connection: Any, statement: str) -> Any:
    with connection.cursor() as cursor:
        cursor.execute(statement)
        return cursor.fetchone()[0] if cursor.description else None


aquery = sync_to_async(query)


def run_jobs(*jobs: Callable[[], Any], kind: str = "sync") -> list[Any]:
    """Run functions one after another, as a worker runs jobs of this kind, and return their results."""

    async def run_async(job: Callable[[], Any]) -> Any:
        with fresh_async_connections():
            return await sync_to_async(job)()

    results = []
    with FreshLoopThreads() if kind == "to_thread" else ThreadPoolExecutor(1) as threads:
        for job in jobs:
            if kind == "async":
                results.append(asyncio.run(run_async(job)))
                until(lambda: not worker_django._limit._granted)
            else:
                results.append(threads.submit(fresh_connections()(job) if kind == "sync" else job).result())
    return results


@pytest.mark.parametrize("kind", ["sync", "async", "to_thread"])
@pytest.mark.parametrize("reuse", ["persistent", "worker setting", "prepared", "pool", "pool closed early"])
def test_reused_connection_has_only_the_configured_state(connection: Any, kind: str, reuse: str) -> None:
    options = connection.settings_dict["OPTIONS"]
    options.update(options="-c search_path=shop", isolation_level=psycopg.IsolationLevel.REPEATABLE_READ)
    connection.settings_dict["TIME_ZONE"] = "Europe/Paris"
    if "pool" in reuse:
        use_pool(connection)
        options["options"] += " -c role=pg_monitor"
    else:
        options["assume_role"] = "pg_monitor"
    if reuse == "prepared":
        options.update(server_side_binding=True, prepare_threshold=0)
    elif reuse == "worker setting":
        use_worker_setting(connection)

    def configure(connection: Any, **_: object) -> None:
        query(connection, "SET lock_timeout = '7s'")

    def job() -> Any:
        with transaction.atomic(using=connection.alias):
            state = query(connection, PID), query(connection, STATE), getattr(connection, "schema_name", None)
        for change in CHANGES.split(";"):
            query(connection, change)
        connection.schema_name, connection.connection.read_only = "acme", True
        if reuse == "pool closed early":
            connection.close()
        return state

    connection_created.connect(configure)
    try:
        first, *later = run_jobs(job, job, job, kind=kind)
    finally:
        connection_created.disconnect(configure)
    assert first[1][:5] == ["shop", "pg_monitor", "Europe/Paris", "7s", "repeatable read"]
    assert later == [first, first]


@pytest.mark.parametrize("reuse", ["persistent", "pool"])
def test_connection_in_a_transaction_is_not_reused(connection: Any, reuse: str) -> None:
    if reuse == "pool":
        use_pool(connection)
    first, second = run_jobs(lambda: query(connection, f"{PID}; BEGIN"), lambda: query(connection, PID))
    assert first != second


@pytest.mark.parametrize("change", ["expired", "other parameters", "terminated"])
def test_unsuitable_idle_connection_is_replaced(connection: Any, change: str) -> None:
    connection.settings_dict["CONN_MAX_AGE"] = 1e-9 if change == "expired" else None
    (pid,) = run_jobs(lambda: query(connection, PID))
    if change == "terminated":
        query(connection, f"SELECT pg_terminate_backend({pid})")
        until(lambda: not query(connection, f"SELECT count(*) FROM pg_stat_activity WHERE pid = {pid}"))
    elif change == "other parameters":
        connection.settings_dict["OPTIONS"]["options"] = "-c search_path=globex"
    assert run_jobs(lambda: query(connection, PID)) != [pid]


def test_changes_to_the_drivers_connection_do_not_reach_the_next_job(connection: Any) -> None:
    notices: list[object] = []

    def change() -> Any:
        pid = query(connection, f"{PID}; LISTEN acme; NOTIFY acme")
        connection.connection.add_notice_handler(notices.append)
        connection.connection.adapters.register_loader("bool", TextLoader)
        connection.connection.row_factory = namedtuple_row
        return pid

    def inspect() -> Any:
        query(connection, "DO $$ BEGIN RAISE NOTICE 'globex'; END $$")
        row = connection.connection.execute("SELECT true").fetchone()
        assert (type(row), row, notices, list(connection.connection.notifies(timeout=0))) == (tuple, (True,), [], [])
        return query(connection, PID)

    assert len(set(run_jobs(change, inspect))) == 1


def test_time_zone_is_reset_even_if_django_sets_none(connection: Any) -> None:
    def job() -> Any:
        connection.timezone_name = None
        return query(connection, "SHOW TimeZone; SET TimeZone = 'Asia/Tokyo'")

    assert "Asia/Tokyo" not in run_jobs(job, job)


@pytest.mark.slow
@pytest.mark.parametrize("limit", ["MAX_IDLE_S", "MAX_AGE_S"])
def test_expired_connection_closes_without_another_job(
    connection: Any, monkeypatch: pytest.MonkeyPatch, limit: str
) -> None:
    use_worker_setting(connection)
    monkeypatch.setattr(django_reuse, limit, 0.01)
    (opened,) = run_jobs(lambda: connection.cursor().connection)
    until(lambda: opened.closed)


def test_idle_connections_do_not_accumulate_with_a_database_per_tenant(
    connection: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_worker_setting(connection)
    monkeypatch.setattr(django_reuse, "MAX_IDLE_ELSEWHERE", 1)
    opened = []
    with monkeypatch.context() as patch:
        for alias in ("acme", "globex", "initech", "umbrella"):
            patch.setitem(connections.settings, alias, connection.settings_dict)
            opened += run_jobs(lambda alias=alias: connections[alias].cursor().connection)
    assert [raw.closed for raw in opened] == [True, True, False, False]


def test_abandoned_cursor_cannot_abort_the_next_jobs_transaction(connection: Any) -> None:
    cursors = []

    def abandon() -> Any:
        cursors.append(connection.chunked_cursor())
        cursors[0].execute("SELECT 1")
        return query(connection, PID)

    def collect() -> Any:
        with transaction.atomic(using=connection.alias):
            query(connection, PID)
            cursors[0].close()
            return query(connection, PID)

    assert len(set(run_jobs(abandon, collect))) == 1


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_forked_child_does_not_use_its_parents_idle_connection(connection: Any) -> None:
    pids = run_jobs(lambda: query(connection, PID))
    if (child := os.fork()) == 0:
        try:
            os._exit(run_jobs(lambda: query(connection, PID)) == pids)
        finally:
            os._exit(2)
    assert os.waitpid(child, 0)[1] == 0
    assert run_jobs(lambda: query(connection, PID)) == pids


def test_sqlite_session_does_not_pass_to_the_next_job(tmp_path: Path) -> None:
    with django_connection(f"sqlite:///{tmp_path}/shop.db") as connection:
        connection.settings_dict["CONN_MAX_AGE"] = None
        assert run_jobs(
            lambda: query(connection, "CREATE TEMP TABLE cart (id)"),
            lambda: query(connection, "SELECT count(*) FROM sqlite_temp_master"),
        ) == [None, 0]


def test_reset_costs_one_round_trip_and_only_after_a_query(
    connection: Any, postgres: PostgresServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    with Proxy.start(postgres.url("postgres")) as proxy:
        connection.settings_dict["PORT"] = proxy.port
        connection.settings_dict["OPTIONS"]["options"] = "-c TimeZone=Asia/Tokyo"  # not Django's
        run_jobs(lambda: (query(connection, PID), connection.pg_version))
        before = proxy.counters.round_trips
        run_jobs(lambda: None, lambda: connection.pg_version)
        assert proxy.counters.round_trips == before
        run_jobs(lambda: query(connection, PID))
        assert proxy.counters.round_trips == before + 2  # the query and the reset
        monkeypatch.setattr(django_reuse, "HEALTHY_S", 0)
        run_jobs(lambda: query(connection, PID))
        assert proxy.counters.round_trips == before + 5  # a connection that has been idle is checked first


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["session", "transaction"])
def test_pooler_resets_its_own_sessions(connection: Any, postgres: PostgresServer, mode: str) -> None:
    with PgBouncer.start(postgres, pool_size=1, settings={"pool_mode": mode}) as pooler:
        connection.settings_dict["PORT"] = pooler.port
        if mode == "session":
            run_jobs(lambda: query(connection, "SET lock_timeout = '7s'"))
            assert run_jobs(lambda: query(connection, "SHOW lock_timeout")) == ["0"]
        else:  # the server's session is also the web application's
            query(connection, "SET lock_timeout = '7s'")
            run_jobs(lambda: query(connection, PID))
            assert query(connection, "SHOW lock_timeout") == "7s"


@pytest.mark.slow
@pytest.mark.promise("job-django-connections")
def test_40_async_jobs_keep_their_schemas_on_16_connections(
    tmp_path: Path, connection: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(django_limit, "STALL_S", 600)
    schemas, pids, all_in_threads, connected = {}, set(), asyncio.Barrier(40), asyncio.Event()
    with make_app(tmp_path, worker=WorkerSettings()) as app:

        @app.handler("job", policy=ONCE, timeout="60s")
        async def job(context: Any, schema: str) -> None:
            await sync_to_async(setattr)(connection, "schema_name", schema)
            await all_in_threads.wait()  # calls that make no query are not limited
            pids.add(await aquery(connection, f"{PID}; SET search_path = {schema}"))
            if len(pids) == 16:
                connected.set()
            await connected.wait()
            schemas[schema] = await sync_to_async(
                lambda: {connection.schema_name, query(connection, "SHOW search_path")}
            )()

        for number in range(40):
            app.enqueue("job", f"t{number}", key=number)
        drain(app)
    assert schemas == {f"t{number}": {f"t{number}"} for number in range(40)}
    assert len(pids) == 16


@pytest.mark.slow
@pytest.mark.parametrize("remedy", ["other handler", "stall", "close", "interrupt"])
def test_job_that_awaits_another_job_does_not_keep_it_from_connecting(
    tmp_path: Path, connection: Any, monkeypatch: pytest.MonkeyPatch, remedy: str
) -> None:
    monkeypatch.setattr(django_limit, "SESSIONS", 1)
    monkeypatch.setattr(django_limit, "STALL_S", 0.05 if remedy == "stall" else 600)
    parent_connected, child_finished = asyncio.Event(), asyncio.Event()

    async def job(context: Any, role: str) -> None:
        if role == "child":
            await parent_connected.wait()
            await aquery(connection, PID)
            child_finished.set()
            return
        await aquery(connection, PID)
        if remedy == "close":
            await sync_to_async(connections.close_all)()
        elif remedy == "interrupt":
            await sync_to_async(lambda: [call.abandon() for call in job_calls() if call.job() is context])()
        parent_connected.set()
        await child_finished.wait()

    with make_app(tmp_path, worker=WorkerSettings()) as app:
        for name in ("job", "other"):
            app.handler(name, policy=ONCE, timeout="20s")(job)
        parent = app.enqueue("job", "parent", key=1)
        app.enqueue("other" if remedy == "other handler" else "job", "child", key=2)
        drain(app)
        assert attempt_outcomes(app, parent.delivery_id) == OK


@pytest.mark.slow
def test_timeout_is_paused_while_a_job_waits_for_a_session(tmp_path: Path, connection: Any) -> None:
    use_pool(connection)
    guards, pids = [], []
    with make_app(tmp_path, worker=WorkerSettings()) as app:

        @app.handler("slow", policy=ONCE)
        async def slow(context: Any, payload: Any) -> None:
            await aquery(connection, PID)
            await app.enqueue_async("hurried", key=1)
            await asyncio.to_thread(until, lambda: guards and session_wait_s(guards[0]) > 1.5)
            assert not stuck.is_past_timeout(guards[0])

        @app.handler("hurried", policy=ONCE, timeout="1.5s")
        async def hurried(context: Any, payload: Any) -> None:
            guards.append(context._guard)
            stuck.is_past_timeout(context._guard)  # starts its clock
            pids.append(await aquery(connection, PID))
            await asyncio.Event().wait()  # only the resumed timeout ends this

        stuck = StuckAttempts(app._handlers, 1)
        job = app.enqueue("slow", key=1)
        drain(app)
        assert (attempt_outcomes(app, job.delivery_id), len(pids)) == (OK, 1)


def test_calls_that_outlive_their_job_do_not_share_the_next_jobs_session(connection: Any) -> None:
    may_return = threading.Event()

    def slow_call() -> Any:
        assert may_return.wait(60)
        return query(connection, "SHOW search_path")

    async def late_task(schema: str, both_connected: asyncio.Barrier) -> Any:
        await aquery(connection, f"SET search_path = {schema}")
        await both_connected.wait()
        return await aquery(connection, "SHOW search_path")

    async def main() -> None:
        with fresh_async_connections():
            await aquery(connection, "SET search_path = acme")
            calls, barrier = [asyncio.create_task(sync_to_async(slow_call)())], asyncio.Barrier(2)
            await asyncio.sleep(0)
        for schema in ("globex", "initech"):
            with fresh_async_connections():
                assert "acme" not in await aquery(connection, "SHOW search_path; SET search_path = other")
                calls.append(asyncio.create_task(late_task(schema, barrier)))
        may_return.set()
        assert await asyncio.gather(*calls) == ["acme", "globex", "initech"]

    asyncio.run(main())


def test_query_does_not_run_after_its_job_ended_while_waiting(connection: Any) -> None:
    use_pool(connection)

    async def main() -> None:
        with fresh_async_connections():
            await aquery(connection, PID)
            with fresh_async_connections(guard := object()):
                call = asyncio.create_task(aquery(connection, PID))
                await asyncio.to_thread(until, lambda: session_wait_s(guard))
        with pytest.raises(asyncio.CancelledError):
            await call

    asyncio.run(main())

"""Connections that cannot be used, peculiar ones that can, what goes over the wire, and ``ctx.complete_in``."""

import asyncio
import contextlib
from collections.abc import Iterator
from typing import Any

import asyncpg
import psycopg
import pytest
import sqlalchemy as sa
from psycopg.rows import dict_row
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker
from tests.support.engine_support import FAST, assert_verified, attempt_outcomes, drain
from tests.support.postgres_callers import (
    ASYNC,
    CONNECTION_KINDS,
    SYNC,
    application,
    caller_transaction,
    count,
    django_connection,
    drive,
    ledger,
    query,
)
from tests.support.services.postgres import PostgresServer
from tests.support.services.proxy import Proxy

from redrive import Context, InvalidInput
from redrive.app import JobSpec
from redrive.webhooks.publish import Event
from redrive.worker.context import LeaseLost


@pytest.fixture
def url(postgres: PostgresServer) -> Iterator[str]:
    with ledger(postgres) as ledger_url:
        yield ledger_url


@pytest.mark.slow
@pytest.mark.promise("postgres-caller-round-trip")
@pytest.mark.parametrize("driver", CONNECTION_KINDS)
@pytest.mark.full_except("Session")
def test_batch_enqueue_in_the_callers_transaction_is_one_sql_statement(url: str, driver: str) -> None:
    async def main(app: Any, proxy_url: str) -> None:
        async with caller_transaction(proxy_url, driver) as caller:
            executions_before = proxy.executions()
            jobs = await caller.call(app, "enqueue_many", [JobSpec("job", n, n) for n in range(500)])
            assert proxy.executions() - executions_before == 1
            assert [job.created for job in jobs] == [True] * 500
            await caller.call(app, "enqueue", "job", 1, key="one")
            await caller.call(app, "publish_many", [Event("a.b", n, n) for n in range(500)])
            assert proxy.executions() - executions_before == 3
            # Duplicates cost no more.
            await caller.call(app, "enqueue_many", [JobSpec("job", n, n) for n in range(500)])
            assert proxy.executions() - executions_before == 4
            await caller.commit()

    with Proxy.start(url) as proxy, application(url) as app:
        drive(driver, main(app, proxy.url_of(url)))
        assert (count(url, "redrive.delivery"), count(url, "redrive.event")) == (501, 500)


# --- connections that cannot be used --------------------------------------------------------------------


def engine_url(url: str, driver: str) -> str:
    return url.replace("postgresql://", f"postgresql+{driver}://")


@pytest.mark.slow
@pytest.mark.promise("postgres-caller-checked")
def test_autocommit_without_a_transaction_is_refused(url: str) -> None:
    async def asynchronous(app: Any) -> None:
        async def assert_rejected(conn: Any) -> None:
            with pytest.raises(InvalidInput) as caught:
                await app.enqueue_async("job", 1, key=1, connection=conn)
            assert (caught.value.param, "autocommit" in caught.value.message) == ("connection", True)

        async with await psycopg.AsyncConnection.connect(url, autocommit=True) as conn:
            await assert_rejected(conn)
            async with conn.transaction():
                assert (await app.enqueue_async("job", 1, key="psycopg async", connection=conn)).created
        asyncpg_conn = await asyncpg.connect(url)
        await assert_rejected(asyncpg_conn)
        async with asyncpg_conn.transaction():
            assert (await app.enqueue_async("job", 1, key="asyncpg", connection=asyncpg_conn)).created
        await asyncpg_conn.close()
        for driver in ("psycopg", "asyncpg"):
            engine = create_async_engine(engine_url(url, driver), isolation_level="AUTOCOMMIT")
            async with engine.connect() as sa_conn:
                await assert_rejected(sa_conn)
            await engine.dispose()

    with application(url) as app:

        def assert_rejected(conn: Any) -> None:
            with pytest.raises(InvalidInput) as caught:
                app.enqueue("job", 1, key=1, connection=conn)
            assert (caught.value.param, "autocommit" in caught.value.message) == ("connection", True)

        with psycopg.connect(url, autocommit=True) as conn:
            assert_rejected(conn)
            with conn.transaction():
                assert app.enqueue("job", 1, key="psycopg", connection=conn).created
        engine = sa.create_engine(engine_url(url, "psycopg"), isolation_level="AUTOCOMMIT")
        with engine.connect() as sa_conn, Session(engine) as session:
            assert_rejected(sa_conn)
            assert_rejected(session)
        engine.dispose()
        with django_connection(url) as django_conn:
            assert_rejected(django_conn)
        asyncio.run(asynchronous(app))
        keys = query(url, "SELECT key FROM redrive.delivery ORDER BY key")
        assert keys == [("asyncpg",), ("psycopg",), ("psycopg async",)]


@pytest.mark.promise("postgres-caller-checked")
@pytest.mark.parametrize("driver", CONNECTION_KINDS)
def test_sync_and_async_methods_require_a_matching_connection(url: str, driver: str) -> None:
    async def main(app: Any) -> None:
        async with caller_transaction(url, driver) as caller:
            if caller.waits:
                for call in (
                    lambda: app.enqueue("job", 1, key=1, connection=caller.conn),
                    lambda: app.publish("a.b", 1, event_id=1, connection=caller.conn),
                ):
                    with pytest.raises(InvalidInput) as caught:
                        call()
                    assert (caught.value.param, "_async" in (caught.value.hint or "")) == ("connection", True)
            else:
                with pytest.raises(InvalidInput) as caught:
                    # Nothing is waited for before it is refused.
                    app.enqueue_async("job", 1, key=1, connection=caller.conn).send(None)
                assert (caught.value.param, "not an async" in caught.value.message) == ("connection", True)
            assert await caller.execute("SELECT n FROM mine") == [(1,)]

    with application(url) as app:
        app.enqueue("job", 1, key="the policy is known")
        drive(driver, main(app))


@pytest.mark.slow
@pytest.mark.promise("postgres-caller-checked")
def test_non_connection_objects_are_rejected(url: str) -> None:
    async def asynchronous(app: Any, non_connections: list[Any]) -> None:
        engine = create_async_engine(engine_url(url, "asyncpg"))
        async with asyncpg.create_pool(url, min_size=1, max_size=1) as pool, engine.connect() as conn:
            for candidate in (*non_connections, pool, engine, conn.begin(), await conn.get_raw_connection()):
                with pytest.raises(InvalidInput) as caught:
                    await app.enqueue_async("job", 1, key=1, connection=candidate)
                assert "is not a connection" in caught.value.message
        await engine.dispose()

    engine = sa.create_engine(engine_url(url, "psycopg"))
    with application(url) as app, psycopg.connect(url) as conn, contextlib.closing(engine.raw_connection()):
        app.enqueue("job", 1, key="the policy is known")
        non_connections = [engine, url, conn.cursor(), object(), sessionmaker(engine), conn.transaction()]
        for candidate in non_connections:
            with pytest.raises(InvalidInput) as caught:
                app.enqueue("job", 1, key=1, connection=candidate)
            assert (caught.value.param, "is not a connection" in caught.value.message) == ("connection", True)
        asyncio.run(asynchronous(app, non_connections))
    engine.dispose()
    sqlite = sa.create_engine("sqlite://")
    with application(url) as app, sqlite.connect() as sqlite_conn, pytest.raises(InvalidInput) as caught:
        app.enqueue("job", 1, key=1, connection=sqlite_conn)
    assert "not to the database" in caught.value.message
    sqlite.dispose()


@pytest.mark.promise("postgres-caller-checked")
def test_a_closed_connection_is_refused(url: str) -> None:
    async def asynchronous(app: Any) -> None:
        for conn in (await asyncpg.connect(url), await psycopg.AsyncConnection.connect(url)):
            await conn.close()
            with pytest.raises(InvalidInput) as caught:
                await app.enqueue_async("job", 1, key=1, connection=conn)
            assert "closed" in caught.value.message

    with application(url) as app:
        conn = psycopg.connect(url)
        conn.close()
        with pytest.raises(InvalidInput) as caught:
            app.enqueue("job", 1, key=1, connection=conn)
        assert "closed" in caught.value.message
        asyncio.run(asynchronous(app))


# --- peculiar ones that can -----------------------------------------------------------------------------


def assert_created_then_duplicate(app: Any, conn: Any) -> None:
    """Created, then a duplicate; a publish with and without deliveries to return."""
    assert app.enqueue("job", {"100%": "$1 %s"}, key=("100%", "$1"), connection=conn).created
    assert not app.enqueue("job", {"100%": "$1 %s"}, key=("100%", "$1"), connection=conn).created
    assert app.publish("a.b", "{}", event_id="%s", connection=conn).created
    assert not app.publish("a.b", "{}", event_id="%s", connection=conn).created


@pytest.mark.slow
@pytest.mark.promise("postgres-caller-commits")
@pytest.mark.parametrize(
    "options",
    [
        {"row_factory": dict_row},
        {"prepare_threshold": None},
        {"prepare_threshold": 0},
        {"cursor_factory": psycopg.ClientCursor},
        {"cursor_factory": psycopg.RawCursor},
        {"client_encoding": "LATIN1"},
    ],
    ids=lambda options: "-".join(options),
)
def test_enqueue_works_on_a_callers_psycopg_connection_with_custom_options_and_in_pipeline_mode(
    url: str, options: Any
) -> None:
    with application(url) as app, psycopg.connect(url, **options) as conn:
        assert_created_then_duplicate(app, conn)
        with conn.transaction(), conn.pipeline():
            assert app.enqueue("job", 1, key="in a pipeline", connection=conn).created
        conn.commit()
        assert count(url, "redrive.delivery") == 2


@pytest.mark.slow
@pytest.mark.promise("postgres-caller-commits")
def test_enqueue_works_on_asyncpg_without_a_statement_cache_and_on_streaming_sqlalchemy(url: str) -> None:
    async def asynchronous(app: Any) -> None:
        conn = await asyncpg.connect(url, statement_cache_size=0)
        async with conn.transaction():
            for n in range(3):
                assert (await app.enqueue_async("job", 1, key=("asyncpg", n), connection=conn)).created
        await conn.close()

    engine = sa.create_engine(engine_url(url, "psycopg"))
    with application(url) as app:
        asyncio.run(asynchronous(app))
        with engine.connect().execution_options(stream_results=True, yield_per=1) as streaming_conn:
            streaming_conn = streaming_conn.execution_options(stream_results=True, yield_per=1)
            assert all(
                job.created
                for job in app.enqueue_many([JobSpec("job", n, n) for n in range(9)], connection=streaming_conn)
            )
            streaming_conn.commit()
        sessions = scoped_session(sessionmaker(engine))
        assert app.enqueue("job", 1, key="scoped", connection=sessions).created
        with sessions.begin_nested():
            assert app.enqueue("job", 1, key="nested", connection=sessions).created
        sessions.commit()
        sessions.remove()
    engine.dispose()
    assert count(url, "redrive.delivery") == 14


# --- effect and outcome together ------------------------------------------------------------------------


def transactional_handler(url: str, driver: str, after_close: Any) -> Any:
    """A handler whose effect is a row in ``mine``."""

    async def work(context: Context) -> None:
        async with caller_transaction(url, driver) as caller:
            if caller.waits:
                await context.complete_in_async(caller.conn)
            else:
                context.complete_in(caller.conn)
            try:
                after_close(context)
            except BaseException:
                await caller.rollback()
                raise
            await caller.commit()

    def sync(context: Context, payload: Any) -> None:
        drive(driver, work(context))

    async def asynchronous(context: Context, payload: Any) -> None:
        await work(context)

    return asynchronous if driver in ASYNC else sync


@pytest.mark.slow
@pytest.mark.promise("postgres-close-in")
@pytest.mark.parametrize("driver", CONNECTION_KINDS)
@pytest.mark.full_except("psycopg")
def test_handler_writes_and_job_completion_commit_together_or_not_at_all(url: str, driver: str) -> None:
    def assert_uncommitted(context: Context) -> None:
        assert count(url, "mine") == 0
        assert query(url, "SELECT disposition FROM redrive.delivery_state") == [(1,)]
        if context.attempt == 1:
            raise RuntimeError

    with application(url) as app:
        app.handler("effect", policy=FAST)(transactional_handler(url, driver, assert_uncommitted))
        job = app.enqueue("effect", key=1)
        drain(app)
        assert attempt_outcomes(app, job.delivery_id) == [("retryable", "handler_error"), ("delivered", "ok")]
        assert count(url, "mine") == 1
        assert_verified(app)


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.promise("close-in-fenced", "postgres-close-in")
@pytest.mark.parametrize("driver", [SYNC[0], "Session", "asyncpg", "AsyncConnection asyncpg"])
@pytest.mark.full_except("psycopg")
def test_completing_in_the_handlers_transaction_commits_nothing_after_losing_the_lease(url: str, driver: str) -> None:
    lost: list[LeaseLost] = []

    def expire(context: Context, payload: Any) -> None:
        with psycopg.connect(url) as conn:
            conn.execute("UPDATE redrive.delivery_state SET leased_until = 0")
        reaped = query(
            url,
            "UPDATE redrive.delivery_state SET disposition = 5, leased_by = NULL, leased_until = NULL, "
            "started_at = NULL RETURNING 1",
        )
        assert reaped == [(1,)]

    with application(url) as app:
        inner = transactional_handler(url, driver, lambda context: None)

        @app.handler("effect", policy=FAST)
        async def effect(context: Context, payload: Any) -> None:
            await asyncio.to_thread(expire, context, payload)
            try:
                if driver in ASYNC:
                    await inner(context, payload)
                else:
                    await asyncio.to_thread(inner, context, payload)
            except LeaseLost as exc:
                lost.append(exc)
                raise

        app.enqueue("effect", key=1)
        drain(app)
        assert [exc.code for exc in lost] == ["lease_lost"]
        assert count(url, "mine") == 0

"""Async middleware around each kind of job. ``test_isolated_jobs`` covers child processes."""

import asyncio
import threading
from contextvars import ContextVar

import pytest
from sqlalchemy import text
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from tests.support.engine_support import running_worker
from tests.support.waiting import NEVER_S, until_async

from redrive import NoOp, Redrive, WorkerSettings

every_kind = pytest.mark.parametrize("kind", ["sync", "async", "decorated"])


@pytest.fixture
def app(tmp_path):
    url = f"sqlite:///{tmp_path}/ledger.db"
    with Redrive(url, worker=WorkerSettings(drain_s=0.01), task_defaults={"max_attempts": 1}) as app:
        app.init()
        yield app


def as_kind(kind, function):
    async def coroutine(ctx, payload):
        await asyncio.sleep(0)
        return function(ctx, payload)

    return {"sync": function, "async": coroutine, "decorated": lambda *args: coroutine(*args)}[kind]


async def hang(ctx, payload):
    await asyncio.Event().wait()


def run(app, *payloads):
    """Run a job for each payload, and return the exception class or else the category of each."""
    jobs = [app.enqueue("job", payload, key=payload) for payload in payloads]

    async def main():
        async with running_worker(app):
            await until_async(lambda: all(app.operations.attempts(job.id) for job in jobs))

    asyncio.run(main())
    return [attempt.error or attempt.category for job in jobs for attempt in app.operations.attempts(job.id)]


def test_overlapping_jobs_each_have_an_async_session(app, tmp_path):
    engine = create_async_engine(f"sqlite+aiosqlite:///{tmp_path}/shop.db")
    current, sessions = ContextVar("session"), set()

    @app.hooks.around_job
    async def open_session(ctx, payload):
        async with async_sessionmaker(engine)() as session:
            current.set(session)
            yield

    @app.handler("job")
    async def job(ctx, payload):
        await current.get().execute(text("SELECT 1"))
        sessions.add(current.get())
        await until_async(lambda: len(sessions) == 3)
        return 1 / payload

    assert run(app, 0, 1, 2) == ["ZeroDivisionError", "ok", "ok"]
    assert not any(session.in_transaction() for session in sessions)
    asyncio.run(engine.dispose())


@every_kind
def test_sync_and_async_middleware_nest_in_order_and_share_variables(app, kind):
    path, exits, on_loop = ContextVar("path", default=""), [], {}

    def enter(name):
        on_loop[name] = threading.current_thread() is threading.main_thread()
        return path.set(path.get() + name)

    def add_pair(outer, inner):
        @app.hooks.around_job
        def sync_layer(ctx, payload):
            token = enter(outer)
            result = yield
            path.reset(token)
            exits.append((outer, result))

        @app.hooks.around_job
        async def async_layer(ctx, payload):
            token = enter(inner)
            result = yield
            await asyncio.sleep(0)
            path.reset(token)
            exits.append((inner, result))

    add_pair("a", "b")
    add_pair("c", "d")
    app.handler("job")(as_kind(kind, lambda *_: enter("job").old_value))
    assert run(app, 1) == ["ok"]
    assert exits == [(name, "abcd") for name in "dcba"]
    assert on_loop == {"a": kind == "async", "b": True, "c": kind == "async", "d": True, "job": kind != "sync"}


@every_kind
def test_exception_before_or_after_the_yield_decides_the_outcome(app, kind):
    @app.hooks.around_job
    async def faulty(ctx, fault):
        if fault == "rejects":
            raise SystemExit
        if fault == "returns":
            return
        try:
            yield
        except ZeroDivisionError:
            return
        if fault == "repeats":
            yield
        raise NoOp if fault == "signals" else ValueError

    app.handler("job")(as_kind(kind, lambda ctx, fault: 1 / (fault != "swallows")))
    outcomes = run(app, "rejects", "returns", "swallows", "repeats", "signals", "raises")
    assert outcomes == [
        "SystemExit",
        "redrive.errors.ConfigError",
        "ZeroDivisionError",
        "ok",
        "nothing_to_do",
        "ValueError",
    ]


def test_timeout_of_an_async_job_waits_for_cleanup_and_ignores_its_signal(app):
    cleaned = []
    app.handler("job", timeout=0.01)(hang)

    @app.hooks.around_job
    async def clean(ctx, payload):
        try:
            yield
        except asyncio.CancelledError:
            cleaned.append(await asyncio.to_thread(lambda: app.show(ctx.delivery_id).disposition))
            raise NoOp from None

    assert (run(app, 1), cleaned) == (["handler_timeout"], ["leased"])


def test_sync_job_does_not_start_if_middleware_has_used_up_its_timeout(app):
    events = []
    app.handler("job", timeout=0.01)(lambda *_: events.append("job"))

    @app.hooks.around_job
    async def slow(ctx, payload):
        await until_async(lambda: not ctx.holds_lease())
        try:
            yield
        finally:
            events.append("cleanup")

    assert (run(app, 1), events) == (["handler_timeout"], ["cleanup"])


def test_middleware_can_set_its_own_timeout(app):
    app.handler("job")(hang)

    @app.hooks.around_job
    async def limit(ctx, payload):
        async with asyncio.timeout(0):
            yield

    assert run(app, 1) == ["TimeoutError"]


@every_kind
def test_cleanup_follows_the_end_of_a_job_that_outlasts_the_drain(app, kind):
    events, release = [], threading.Event()

    def blocking(ctx, payload):
        events.append("started")
        release.wait(NEVER_S)
        events.append("ended")

    async def waiting(ctx, payload):
        events.append("started")
        try:
            await hang(ctx, payload)
        finally:
            events.append("ended")

    @app.hooks.around_job
    async def clean(ctx, payload):
        try:
            yield
        finally:
            await asyncio.sleep(0)
            events.append("cleanup")

    async def main():
        async with running_worker(app):
            await until_async(lambda: events)
        release.set()
        await until_async(lambda: "cleanup" in events)

    app.handler("job")({"sync": blocking, "async": waiting, "decorated": lambda *args: waiting(*args)}[kind])
    app.enqueue("job", key=1)
    asyncio.run(main())
    assert events == ["started", "ended", "cleanup"]

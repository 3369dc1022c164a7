"""A worker in the application's own event loop, alone and beside a sandbox."""

import asyncio
import contextlib

import pytest
import sqlalchemy as sa
from fastapi import FastAPI
from fastapi.testclient import TestClient
from tests.support.engine_support import running_worker
from tests.support.waiting import DEADLINE_S, until_async

from redrive import Redrive
from redrive.errors import Conflict, NotFound
from redrive.testing import Sandbox

pytestmark = pytest.mark.slow


@pytest.fixture
def events():
    return []


@pytest.fixture
def app(tmp_path, monkeypatch, events):
    monkeypatch.chdir(tmp_path)
    with Redrive() as app:
        app.handler("job")(lambda context, payload: events.append("job"))
        app.hooks.on_worker_start(lambda: events.append("start"))
        app.hooks.on_worker_stop(lambda: events.append("stop"))
        yield app


def client_for(app):
    @contextlib.asynccontextmanager
    async def lifespan(api):
        app.init()
        async with running_worker(app):
            yield
        app.close()

    return TestClient(FastAPI(lifespan=lifespan))


def test_error_is_logged_before_the_worker_is_awaited(app, caplog):
    async def main():
        worker = asyncio.create_task(app.work())
        await until_async(worker.done)
        [record] = [record for record in caplog.records if record.levelname == "ERROR"]
        assert isinstance(worker.exception(), NotFound)
        assert worker.exception().hint in record.getMessage()

    asyncio.run(main())


@pytest.mark.parametrize(
    ("url", "client_first"), [("sqlite://", True), ("sqlite://", False), ("sqlite:///a.db", False)]
)
def test_only_the_drain_starts_a_worker(app, events, url, client_first):
    app.bind(sa.create_engine(url))
    box, client = Sandbox(app), client_for(app)
    with client if client_first else box, box if client_first else client:
        app.enqueue("job")
        box.drain()
    assert events == ["start", "job", "stop"]


def test_running_worker_pauses_for_each_sandbox(app, events):
    with client_for(app):
        for _ in range(2):
            app.results.wait(app.enqueue("job").id, DEADLINE_S)
            with Sandbox(app) as box:
                app.enqueue("job")
                assert events == ["start", "job", "stop"]
                box.drain()
                assert events == ["start", "job", "stop"] * 2
                events.clear()


def test_worker_of_an_async_fixture_pauses(app, events):
    async def enter_on_the_workers_loop():
        with pytest.raises(Conflict, match="redrive_sandbox"), Sandbox(app):
            pass

    app.init()
    app.enqueue("job")
    with asyncio.Runner() as runner:
        stack = contextlib.AsyncExitStack()
        runner.run(stack.enter_async_context(running_worker(app)))
        runner.run(until_async(lambda: "job" in events))
        runner.run(enter_on_the_workers_loop())
        with Sandbox(app):
            assert events == ["start", "job", "stop"]
        runner.run(stack.aclose())


def test_unbound_worker_runs_in_the_sandbox_where_it_started_and_nowhere_else(app, events):
    with contextlib.ExitStack() as stack, Sandbox(app):
        app.enqueue("job")
        stack.enter_context(client_for(app))
        asyncio.run(until_async(lambda: "job" in events))
    assert events == ["start", "job", "stop"]

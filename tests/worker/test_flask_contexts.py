"""Jobs and hooks never share a Flask context, with its ``g`` and its Flask-SQLAlchemy session."""

import asyncio
import contextlib
import contextvars
import gc
import runpy
import subprocess
import sys
import threading
from dataclasses import replace
from importlib import import_module
from types import SimpleNamespace

import anyio.to_thread
import flask
import pytest
import sqlalchemy as sa
from asgiref.sync import sync_to_async
from flask import g
from flask_sqlalchemy import SQLAlchemy
from tests.support.engine_support import (
    FAST,
    ONCE,
    SECRET,
    attempt_outcomes,
    attempts,
    drain,
    enqueue_jobs,
    make_app,
    rig,
    running_worker,
    settings,
)
from tests.support.waiting import DEADLINE_S, until_async

from redrive import Permanent, Redrive, Unknown
from redrive.testing import Sandbox
from redrive.worker.scopes import ScopedLoopThreads

pytestmark = pytest.mark.promise("job-flask-contexts")
OK = [("delivered", "ok")]
every_kind = pytest.mark.parametrize("kind", ["sync", "async", "decorated"])


@pytest.fixture
def shop(request, tmp_path):
    """A Flask application, in the test's ``url`` if it has one. ``teardowns`` lists each ``g.name`` and error type."""
    url = request.getfixturevalue("url") if "url" in request.fixturenames else f"sqlite:///{tmp_path}/shop.db"
    web, teardowns = flask.Flask("shop"), []
    web.config["SQLALCHEMY_DATABASE_URI"] = url.replace("postgresql://", "postgresql+psycopg://")
    db = SQLAlchemy(web)

    class Note(db.Model):
        id = db.Column(db.Integer, primary_key=True, autoincrement=False)
        created_at = db.Column(db.DateTime, index=True, server_default="2001-01-01 00:00:00")

    @web.teardown_appcontext
    def record(error):
        if "name" in g:
            teardowns.append((g.name, error and type(error)))

    def rows():
        with engine.connect() as connection:
            return sorted(connection.scalars(sa.select(Note.id)))

    def insert(number):
        db.session.execute(sa.insert(Note).values(id=number))

    with web.app_context():
        db.create_all()
        engine = db.engine
    yield SimpleNamespace(
        web=web, url=url, session=db.session, Note=Note, rows=rows, insert=insert, pool=engine.pool, teardowns=teardowns
    )
    engine.dispose()


@pytest.fixture
def app(tmp_path, shop):
    """An application whose worker would inherit a Flask context."""
    with make_app(tmp_path) as app, shop.web.app_context():
        yield app


def as_kind(kind, function):
    """Return a sync function unchanged, as an async function, or as one behind a sync decorator."""

    async def run(*args):
        await asyncio.sleep(0)
        return function(*args)

    return {"sync": function, "async": run, "decorated": lambda *args: run(*args)}[kind]


def add_flask_middleware(app, shop):
    @app.hooks.around_job
    def with_flask(ctx, payload):
        with shop.web.app_context():
            yield


@pytest.mark.slow
@pytest.mark.critical
@pytest.mark.parametrize(
    ("kind", "setup"),
    [
        ("sync", "pushed"),
        ("async", "pushed"),
        ("decorated", "pushed"),
        ("sync", "command"),
        ("sync", "request"),
        ("decorated", "middleware"),
    ],
)
def test_overlapping_jobs_commit_and_roll_back_only_their_own_rows(url, shop, kind, setup):
    barrier, async_barrier, names = threading.Barrier(12), asyncio.Barrier(12), {}

    def begin(number):
        g.name = number
        shop.session.add(shop.Note(id=number))

    def end(number):
        names[number] = g.name
        shop.session.commit() if number % 4 else shop.session.rollback()

    def sync_job(ctx, number):
        begin(number)
        barrier.wait(DEADLINE_S)
        end(number)

    async def async_job(ctx, number):
        begin(number)
        await async_barrier.wait()
        end(number)

    with Redrive(url, environment="test") as app:
        app.init()
        job = {"sync": sync_job, "async": async_job, "decorated": lambda *args: async_job(*args)}[kind]
        app.handler("job", policy=ONCE)(job)
        jobs = enqueue_jobs(app, 12)
        if setup == "middleware":
            add_flask_middleware(app, shop)
        if setup == "command":
            shop.web.cli.command("work")(lambda: app.run(until_idle=True))
            shop.web.test_cli_runner().invoke(args="work", catch_exceptions=False)
        else:
            with shop.web.test_request_context() if setup == "request" else shop.web.app_context():
                drain(app)
        assert [attempt_outcomes(app, job) for job in jobs] == [OK] * 12
    assert shop.rows() == [number for number in range(12) if number % 4]
    assert names == {number: number for number in range(12)}
    assert sorted(shop.teardowns) == [(number, None) for number in range(12)]


@every_kind
def test_middleware_and_teardown_see_the_context_variables_and_exception_of_the_job(app, shop, kind):
    region, seen = contextvars.ContextVar("region"), []
    region.set("eu")
    g.owner = "worker"
    shop.web.teardown_appcontext(lambda error: seen.append(region.get()))

    @app.hooks.around_job
    def name_job(ctx, payload):
        g.name = "job"
        yield

    def fail(ctx, payload):
        seen.append((region.get(), list(g), flask.current_app.name))
        shop.insert(1)
        raise KeyError

    app.handler("job", policy=ONCE)(as_kind(kind, fail))
    [job] = enqueue_jobs(app, 1)
    drain(app)
    assert seen == [("eu", ["name"], "shop"), "eu"]
    assert shop.teardowns == [("job", KeyError)]
    assert (shop.pool.checkedout(), shop.rows(), list(g)) == (0, [], ["owner"])
    assert attempts(app, job)[0].stack[0].frames[0].in_app


@every_kind
def test_inherited_request_is_replaced_by_an_empty_one_for_the_same_root_url(app, shop, kind):
    seen, shop.web.secret_key = [], "test"
    shop.web.add_url_rule("/orders", "orders")

    def job(ctx, number):
        seen.append((flask.url_for("orders", _external=True), dict(flask.session), dict(flask.request.cookies)))
        flask.session["user"] = number

    app.handler("job", policy=ONCE)(as_kind(kind, job))
    enqueue_jobs(app, 2)
    with shop.web.test_request_context("/cart", "https://shop.test/eu", headers={"Cookie": "user=ada"}):
        flask.session["user"] = "ada"
        drain(app)
        assert flask.session["user"] == "ada"
    assert seen == [("https://shop.test/eu/orders", {}, {})] * 2


@every_kind
@pytest.mark.parametrize("has_middleware", [False, True])
def test_context_that_a_lazily_imported_module_pushes_ends_with_the_job(app, shop, tmp_path, kind, has_middleware):
    (module := tmp_path / "tasks.py").write_text("web.app_context().push()\nweb.test_request_context().push()")
    if has_middleware:
        add_flask_middleware(app, shop)

    def job(ctx, payload):
        g.name = "job"
        runpy.run_path(module, {"web": shop.web})
        g.name = "module"
        shop.insert(1)

    app.handler("job", policy=ONCE)(as_kind(kind, job))
    enqueue_jobs(app, 1)
    drain(app)
    assert shop.teardowns == [("module", None), ("job", None)]
    assert shop.pool.checkedout() == 0


@every_kind
@pytest.mark.promise("middleware-error-fails-attempt")
def test_job_is_retried_in_a_new_session_if_the_commit_in_teardown_fails(app, shop, kind):
    @shop.web.teardown_appcontext
    def commit(error):
        if g.get("name") == 1:
            raise OSError
        shop.session.commit()

    app.handler("job", policy=FAST)(as_kind(kind, lambda ctx, number: shop.insert(g.setdefault("name", ctx.attempt))))
    enqueue_jobs(app, 1)
    drain(app)
    assert (shop.pool.checkedout(), shop.rows()) == (0, [2])


@every_kind
def test_teardown_that_blocks_does_not_stop_other_jobs(app, shop, kind):
    barrier = threading.Barrier(2)
    shop.web.teardown_appcontext(lambda error: "name" in g and barrier.wait(DEADLINE_S))
    app.handler("job")(as_kind(kind, lambda ctx, number: setattr(g, "name", number)))
    enqueue_jobs(app, 2)
    drain(app)
    assert sorted(shop.teardowns) == [(0, None), (1, None)]
    assert not barrier.broken


def test_async_job_that_times_out_is_torn_down_with_the_cancellation(app, shop, monkeypatch):
    monkeypatch.setattr(import_module("redrive.worker.scopes.flask"), "CANCEL_GRACE_S", DEADLINE_S)

    @app.handler("job", policy=ONCE, timeout=0.01)
    async def hang(ctx, payload):
        g.name = "job"
        shop.insert(1)
        await asyncio.Event().wait()

    [job] = enqueue_jobs(app, 1)
    drain(app)
    assert attempts(app, job)[0].outcome == "unknown"
    assert (shop.teardowns, shop.pool.checkedout()) == ([("job", asyncio.CancelledError)], 0)


def test_sync_job_that_times_out_keeps_its_session_until_it_returns(app, shop):
    @app.handler("job", policy=ONCE, timeout=0.01)
    def overrun(ctx, payload):
        g.name = "job"
        shop.insert(1)
        asyncio.run(until_async(lambda: not ctx.holds_lease()))
        shop.session.commit()

    async def main():
        async with running_worker(app):
            await until_async(lambda: shop.teardowns)

    enqueue_jobs(app, 1)
    asyncio.run(main())
    assert (shop.teardowns, shop.rows()) == ([("job", None)], [1])


@pytest.mark.parametrize("swallowed", [(), (asyncio.CancelledError,)], ids=["raised", "swallowed"])
@pytest.mark.parametrize("executor", ["asyncio", "worker", "anyio", "asgiref"])
def test_thread_of_a_cancelled_job_keeps_its_whole_transaction(app, shop, monkeypatch, executor, swallowed):
    monkeypatch.setattr(import_module("redrive.worker.scopes.flask"), "CANCEL_GRACE_S", 0.05)
    resume = threading.Event()

    def transfer(task):
        g.name = "job"
        shop.insert(1)
        task.get_loop().call_soon_threadsafe(task.cancel)
        resume.wait(DEADLINE_S)
        shop.insert(2)
        shop.session.commit()

    @app.handler("job", policy=ONCE)
    async def job(ctx, payload):
        call = {"anyio": in_anyio_thread, "asgiref": in_asgiref_thread}.get(executor, asyncio.to_thread)
        with contextlib.suppress(*swallowed):
            await call(transfer, asyncio.current_task())

    def in_anyio_thread(function, task):
        return anyio.to_thread.run_sync(function, task, abandon_on_cancel=True)

    def in_asgiref_thread(function, task):
        return sync_to_async(function, thread_sensitive=False)(task)

    async def main():
        if executor == "worker":
            asyncio.get_running_loop().set_default_executor(ScopedLoopThreads())
        await app.work(until_idle=True)
        resume.set()
        await until_async(lambda: shop.teardowns)

    enqueue_jobs(app, 1)
    asyncio.run(main())
    assert shop.rows() == [1, 2]


def test_session_that_is_opened_after_its_job_cannot_pass_to_a_later_context(app, shop):
    background = []
    app.handler("job")(lambda ctx, payload: background.append(contextvars.copy_context()))
    enqueue_jobs(app, 1)
    drain(app)
    background.pop().run(shop.insert, 1)
    gc.collect()
    assert (shop.pool.checkedout(), shop.session.registry.registry) == (0, {})


@every_kind
def test_hooks_and_confirm_functions_have_their_own_contexts(app, shop, kind):
    def named(name):
        return as_kind(kind, lambda *args: setattr(g, "name", name) or False)

    app.hooks.on_worker_start(named("start"))
    app.hooks.on_dead_letter(named("dead letter"))
    app.hooks.on_worker_stop(named("stop"))

    @app.handler("job", policy=FAST, unknown="confirm", confirm=named("confirm"))
    def job(ctx, payload):
        raise Unknown if ctx.attempt == 1 else Permanent

    enqueue_jobs(app, 1)
    drain(app)
    assert [name for name, _ in shop.teardowns] == ["start", "confirm", "dead letter", "stop"]


def test_start_hook_can_return_a_background_task(app):
    app.hooks.on_worker_start(as_kind("async", lambda: asyncio.get_running_loop().create_future()))
    app.handler("job")(lambda ctx, payload: None)
    [job] = enqueue_jobs(app, 1)
    drain(app)
    assert attempt_outcomes(app, job) == OK


@every_kind
def test_signing_and_confirm_functions_of_webhooks_have_their_own_contexts(shop, tmp_path, monkeypatch, kind):
    monkeypatch.setenv("HOOK_SECRET", SECRET)
    with rig(tmp_path, lambda request, number: 502) as (app, receiver), shop.web.app_context():
        app.signer("token")(as_kind(kind, lambda webhook: {"X-Token": g.setdefault("name", "signer")}))
        app.confirm("ask")(as_kind("async", lambda sent: bool(g.setdefault("name", "confirm"))))
        policy = replace(FAST, on_unknown="confirm")
        app.destinations.add("crm", settings(receiver.url(), policy=policy, confirm="ask", signatures=("token",)))
        app.publish("order.paid", {}, event_id=1, tenant="default", scope="shop")
        drain(app)
        assert shop.teardowns == [("signer", None), ("confirm", None)]


@pytest.mark.slow
def test_sweep_function_has_its_own_context(shop, tmp_path):
    def delete(connection, keys):
        g.name = "sweep"
        connection.execute(sa.delete(shop.Note).where(shop.Note.id.in_(keys)))

    policy = {"table": "note", "age": "created_at", "keep": "1d", "tenant": False, "holds": False, "function": delete}
    with make_app(tmp_path, name="shop.db", cleanup={"notes": policy}) as app, shop.web.app_context():
        shop.insert(1)
        shop.session.commit()
        app.sweeps.install()
        app.sweeps.run("notes")
        drain(app)
        assert (shop.teardowns, shop.rows()) == ([("sweep", None)], [])


def test_scheduled_run_and_its_enqueue_middleware_have_their_own_contexts_in_a_sandbox(app, shop):
    @app.hooks.around_enqueue
    def name_enqueue(specs):
        g.name = "enqueue"
        yield

    app.schedule("report", every="1h")(lambda ctx, payload: setattr(g, "name", "job"))
    with Sandbox(app) as box:
        box.run_for("1h")
    assert set(shop.teardowns) == {("enqueue", None), ("job", None)}


ISOLATED = """
import os, flask
from redrive import Redrive, WorkerSettings

flask.Flask("shop").app_context().push()
app = Redrive("sqlite:///ledger.db", worker=WorkerSettings(slots=1))

@app.handler("job", isolate=True, store_result=True)
def job(ctx, number):
    return [os.getpid(), flask.g.setdefault("tenant", number)]
"""


@pytest.mark.slow
def test_isolated_jobs_in_one_child_process_have_their_own_contexts(tmp_path):
    (tmp_path / "shop.py").write_text(ISOLATED)
    with make_app(tmp_path) as app:
        app.handler("job", store_result=True)(lambda ctx, payload: None)
        jobs = enqueue_jobs(app, 2)
        worker = [sys.executable, "-m", "redrive", "worker", "--app", "shop:app", "--burst"]
        subprocess.run(worker, cwd=tmp_path, check=True, timeout=90)
        results = [app.results.wait(job, DEADLINE_S) for job in jobs]
    assert results == [[results[0][0], 0], [results[0][0], 1]]


def test_worker_does_not_import_flask(tmp_path, monkeypatch):
    for name in [name for name in sys.modules if name.partition(".")[0] == "flask"]:
        monkeypatch.delitem(sys.modules, name)
    with make_app(tmp_path) as app:
        app.handler("job")(lambda ctx, payload: None)
        [job] = enqueue_jobs(app, 1)
        drain(app)
        assert attempt_outcomes(app, job) == OK
    assert "flask" not in sys.modules

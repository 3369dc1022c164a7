"""Middleware, hooks and handler selection in embedded workers."""

import asyncio
import sqlite3
import threading
from collections import Counter
from contextlib import closing
from contextvars import ContextVar
from dataclasses import replace

import pytest
from tests.support.policies import full_policy
from tests.support.waiting import DEADLINE_S, NEVER_S, until_async
from tests.support.worker_time import record_calls

from redrive import ConfigError, NoOp, Permanent, Redrive, RedriveError, WorkerSettings
from redrive.runtime import hook_runner
from redrive.testing import Sandbox
from redrive.worker.claim_planner import ClaimPlanner

ONCE = full_policy(max_attempts=1)
both_ledgers = pytest.mark.parametrize("app", ["sqlite", "postgres"], indirect=True)


def create_app(url):
    app = Redrive(url, worker=WorkerSettings(reap_s=0.02))
    app.init()

    @app.handler("work", policy=ONCE)
    def work(ctx, payload):
        if payload == "fail":
            raise KeyError

    return app


@pytest.fixture
def app(request, tmp_path):
    is_postgres = getattr(request, "param", "") == "postgres"
    with create_app(request.getfixturevalue("database") if is_postgres else f"sqlite:///{tmp_path}/l.db") as app:
        yield app


def run(*apps):
    async def main():
        async with asyncio.timeout(60):
            await asyncio.gather(*(app.work(burst=True) for app in apps))

    asyncio.run(main())


def states(app):
    return Counter(view.disposition for view in app.operations.search().items)


@pytest.mark.parametrize("kind", ["sync", "async", "decorated"])
def test_middleware_nests_and_shares_context_with_the_handler(app, kind):
    variable, events = ContextVar("variable"), []

    async def coroutine(ctx, payload):
        await asyncio.sleep(0)
        return variable.get()

    functions = {"sync": lambda *_: variable.get(), "async": coroutine, "decorated": lambda *args: coroutine(*args)}
    app.handler("read")(functions[kind])

    @app.hooks.around_job
    def outer(ctx, payload):
        token = variable.set(payload)
        yield
        variable.reset(token)
        events.append("reset")

    @app.hooks.around_job
    def inner(ctx, payload):
        events.append((variable.get(), (yield)))

    app.enqueue("read", "acme", key=1)
    run(app)
    assert events == [("acme", "acme"), "reset"]
    assert states(app) == {"delivered": 1}


@pytest.mark.promise("middleware-error-fails-attempt")
@pytest.mark.parametrize("is_async", [False, True])
def test_job_is_retried_if_the_commit_in_its_middleware_fails(app, tmp_path, is_async):
    shop = sqlite3.connect(tmp_path / "shop.db", check_same_thread=False)
    shop.execute("CREATE TABLE payment (id)")

    def commit(ctx):
        if ctx.attempt == 1:
            shop.rollback()
            raise sqlite3.OperationalError
        shop.commit()

    def transaction(ctx, payload):
        yield
        commit(ctx)

    async def async_transaction(ctx, payload):
        yield
        commit(ctx)

    @app.handler("pay")
    def pay(ctx, payload):
        shop.execute("INSERT INTO payment VALUES (1)")

    app.hooks.around_job(async_transaction if is_async else transaction)
    with closing(shop), Sandbox(app) as sandbox:
        app.enqueue("pay")
        sandbox.drain()
        assert (states(app), shop.execute("SELECT count(*) FROM payment").fetchone()) == ({"delivered": 1}, (1,))


@pytest.mark.promise("middleware-error-fails-attempt")
def test_error_in_middleware_replaces_only_a_success_that_is_not_committed(app):
    @app.handler("end", policy=ONCE)
    def end(ctx, how):
        if how == "no_op":
            raise NoOp
        if how == "returns_signal":
            return Permanent()
        with closing(sqlite3.connect(app.url.removeprefix("sqlite:///"))) as connection, connection:
            connection.execute("BEGIN IMMEDIATE")
            return ctx.complete_in(connection)

    @app.hooks.around_job
    def commit(ctx, payload):
        try:
            yield
        finally:
            raise OSError

    jobs = [app.enqueue("end", how) for how in ("no_op", "returns_signal", "completes")]
    run(app)
    views = [app.operations.show(job.id) for job in jobs]
    assert [view.disposition for view in views] == ["dead", "dead", "delivered"]
    errors = {letter.delivery: letter.last_error for letter in app.operations.dead_letters().items}
    assert errors == {jobs[0].id: "OSError", jobs[1].id: None}


@pytest.mark.parametrize("fault", ["raises", "exits", "swallows", "yields twice"])
def test_middleware_that_misbehaves_after_the_handler_failed_keeps_the_handlers_error(app, fault):
    @app.hooks.around_job
    def faulty(ctx, payload):
        try:
            yield
        except KeyError:
            pass
        if fault == "yields twice":
            yield
        elif fault != "swallows":
            raise ValueError if fault == "raises" else SystemExit

    app.enqueue("work", "fail")
    run(app)
    (letter,) = app.operations.dead_letters().items
    assert letter.last_error == "KeyError"
    assert letter.last_location.endswith("in work")


def test_middleware_can_reject_a_job_or_change_its_outcome(app):
    @app.hooks.around_job
    def guard(ctx, payload):
        if payload == "forbidden":
            raise PermissionError
        if payload != "no yield":
            try:
                yield
            except KeyError as exc:
                raise NoOp from exc

    for payload in ("forbidden", "no yield", "fail"):
        app.enqueue("work", payload, key=payload)
    run(app)
    assert states(app) == {"no_op": 1, "dead": 2}


def test_handler_timeout_runs_middleware_cleanup_and_is_recorded_even_if_the_cleanup_raises(app):
    unwound = []

    @app.handler("slow", timeout=0.01, policy=ONCE)
    async def slow(ctx, payload):
        await asyncio.Event().wait()

    @app.hooks.around_job
    def skip(ctx, payload):
        try:
            yield
        finally:
            unwound.append(ctx.handler)
            raise NoOp

    app.enqueue("slow", key=1)
    run(app)
    assert unwound == ["slow"]
    assert app.operations.dead_letters().items[0].category == "handler_timeout"


@pytest.mark.parametrize("is_async", [False, True])
def test_enqueue_middleware_can_modify_or_reject_jobs_and_sees_the_enqueue_results(app, is_async):
    enqueued_jobs = []

    def enqueue(key):
        return asyncio.run(app.enqueue_async("work", key=key)) if is_async else app.enqueue("work", key=key)

    @app.hooks.around_enqueue
    def assign(specs):
        if specs[0].key == "reject":
            raise PermissionError
        specs[:] = [replace(spec, tenant="acme") for spec in specs if spec.key != "drop"]
        enqueued_jobs.extend((yield))
        raise ValueError

    assert [enqueue("accept")] == enqueued_jobs
    with pytest.raises(PermissionError):
        enqueue("reject")
    with pytest.raises(ConfigError):
        enqueue("drop")
    assert [view.tenant for view in app.operations.search().items] == ["acme"]


def test_invalid_hook_functions_are_rejected_at_registration(app):
    async def async_generator(specs):
        yield

    for register, function in [
        (app.hooks.around_enqueue, async_generator),
        (app.hooks.around_job, lambda ctx, payload: None),
        (app.hooks.on_dead_letter, lambda: None),
        (app.hooks.on_worker_start, lambda: (yield)),
        (app.hooks.on_worker_stop, None),
    ]:
        with pytest.raises(ConfigError):
            register(function)


@pytest.mark.slow
@both_ledgers
@pytest.mark.promise("hooks-keep-outcomes")
def test_dead_letter_hooks_see_committed_failures_and_expiries(app):
    notifications = []
    app.hooks.on_dead_letter(lambda letter: next(iter(())))

    @app.hooks.on_dead_letter
    async def cancelled(letter):
        raise asyncio.CancelledError

    @app.hooks.on_dead_letter
    def compensate(letter):
        notifications.append((letter.cause, app.operations.show(letter.delivery).disposition))
        app.enqueue("work", key=letter.delivery)

    app.enqueue("work", "fail", key=1)
    app.enqueue("absent", key=1, allow_unknown=True, policy=full_policy(max_age="1ms", base="1ms", cap="1ms"))
    run(app)
    assert sorted(notifications) == [("age_exhausted", "dead"), ("attempts_exhausted", "dead")]
    assert states(app) == {"dead": 2, "delivered": 2}


@pytest.mark.slow
@both_ledgers
def test_a_hung_hook_blocks_neither_outcomes_nor_shutdown(app, monkeypatch, caplog):
    monkeypatch.setattr(hook_runner, "GRACE_S", 0.01)
    app.worker_settings = WorkerSettings(slots=1, drain_s=0.1)
    entered, release = threading.Event(), threading.Event()
    app.hooks.on_dead_letter(lambda letter: (entered.set(), release.wait(NEVER_S)))
    app.hooks.on_worker_stop(lambda: release.wait(NEVER_S))

    async def main():
        stop = asyncio.Event()
        worker = asyncio.create_task(app.work(stop=stop))
        await app.enqueue_async("work", "fail", key=1)
        assert await asyncio.to_thread(entered.wait, 20)
        await app.enqueue_async("work", "fail", key=2)
        await app.enqueue_async("work", key=3)
        await until_async(lambda: states(app) == {"dead": 2, "delivered": 1})
        stop.set()
        await worker

    try:
        asyncio.run(asyncio.wait_for(main(), DEADLINE_S))
    finally:
        release.set()
    assert (2,) in [record.args for record in caplog.records if record.name == "redrive.hooks"]


@pytest.mark.slow
def test_remaining_dead_letter_hooks_run_after_one_times_out(app, monkeypatch):
    monkeypatch.setattr(hook_runner, "TIMEOUT_S", 0.01)
    notifications = asyncio.Queue()

    @app.hooks.on_dead_letter
    async def hang(letter):
        await asyncio.Event().wait()

    app.hooks.on_dead_letter(notifications.put)
    app.enqueue("work", "fail", key=1)
    run(app)
    assert notifications.qsize() == 1


@pytest.mark.slow
def test_workers_sharing_a_process_report_each_dead_letter_once(app, tmp_path):
    own_dead_letters, other_dead_letters = [], []
    with create_app(f"sqlite:///{tmp_path}/other.db") as other_app:
        for worker_app, dead_letters in ((app, own_dead_letters), (other_app, other_dead_letters)):
            worker_app.hooks.on_dead_letter(dead_letters.append)
            worker_app.enqueue("work", "fail", key=1)
        run(app, app, other_app)
    assert (len(own_dead_letters), len(other_dead_letters)) == (1, 1)


def test_start_and_stop_hooks_surround_all_work(app):
    events = []
    app.handler("last")(lambda ctx, payload: events.append("job") or Permanent("policy"))
    app.hooks.on_worker_start(lambda: events.append("start"))
    app.hooks.on_dead_letter(lambda letter: events.append("dead"))
    app.hooks.on_worker_stop(lambda: events.append("stop 1"))
    app.hooks.on_worker_stop(lambda: events.append("stop 2") or 1 / 0)
    app.enqueue("last", key=1)
    run(app)
    assert events == ["start", "job", "dead", "stop 2", "stop 1"]


def test_worker_runs_no_jobs_if_its_startup_hook_raises(app):
    app.hooks.on_worker_start(lambda: 1 / 0)
    app.enqueue("work", key=1)
    with pytest.raises(RedriveError, match="ZeroDivisionError"):
        run(app)
    assert states(app) == {"waiting": 1}


@pytest.mark.slow
@both_ledgers
def test_busy_worker_never_claims_jobs_outside_its_handler_filter(app, caplog, monkeypatch):
    spare_offers = record_calls(monkeypatch, ClaimPlanner, "plan_spare")

    @app.handler("reports.slow")
    async def slow(ctx, payload):
        await until_async(lambda: spare_offers)

    app.worker_settings = WorkerSettings(slots=2, handlers=["reports.*"])
    for key in (1, 2):
        app.enqueue("reports.slow", key=key, destination="warehouse")
    app.enqueue("work", key=1)
    burst_result = asyncio.run(app.work(burst=True))
    assert states(app) == {"delivered": 2, "waiting": 1}
    assert burst_result.due_elsewhere.count == 1
    assert not caplog.records


@pytest.mark.slow
def test_worker_still_enqueues_scheduled_jobs_for_handlers_that_it_is_configured_not_to_run(tmp_path):
    now, runs = 1_800_000_030_000_000, []
    with Redrive(f"sqlite:///{tmp_path}/l.db", clock=lambda: now) as app:
        app.init()
        app.handler("shared")(lambda ctx, payload: None)
        app.schedule("hourly", every="1h", catch_up="all", overlap="allow")(lambda ctx, payload: runs.append(payload))
        run(app)
        app.worker_settings = WorkerSettings(exclude_handlers=["hourly"])
        for _ in range(3):
            now += 3_600_000_000
            run(app)
        assert states(app) == {"waiting": 3}
        app.worker_settings = WorkerSettings(handlers=["hourly"])
        run(app)
    assert len(runs) == 3

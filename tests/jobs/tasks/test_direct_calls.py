"""Calling a task calls its function. The call has no job, so it can neither finish its caller nor use its ID."""

import asyncio
import contextlib
import contextvars
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import sqlalchemy as sa
from tests.support.engine_support import attempt_outcomes, drain

from redrive import (
    Context,
    InvalidInput,
    NoOp,
    NotFound,
    Permanent,
    Redrive,
    Retry,
    Snooze,
    Unknown,
    current_context,
)
from redrive.testing import Sandbox

pytestmark = pytest.mark.promise("direct-call-has-no-job")


@pytest.fixture
def app(url):
    with Redrive(url, environment="test") as app:
        app.init()
        yield app


@pytest.mark.parametrize("is_delegated", [False, True])
def test_called_task_completes_the_job_only_through_its_function(app, is_delegated):
    engine = sa.create_engine(app.url.replace("postgresql://", "postgresql+psycopg://"))
    with engine.begin() as connection:
        connection.execute(sa.text("CREATE TABLE award (points integer)"))

    @app.task
    def award(ctx: Context) -> None:
        with engine.begin() as connection:
            connection.execute(sa.text("INSERT INTO award VALUES (10)"))
            ctx.complete_in(connection)

    @app.task(max_attempts=1)
    def award_all(ctx: Context) -> None:
        if is_delegated:
            award.function(ctx)
        else:
            award()
            award()

    job = award_all.enqueue()
    drain(app)
    with engine.connect() as connection:
        count = connection.scalar(sa.text("SELECT count(*) FROM award"))
    engine.dispose()
    assert (app.operations.result(job.id).state, count) == (("delivered", 1) if is_delegated else ("dead", 0))


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("is_caught", [False, True])
def test_no_op_of_a_called_task_dead_letters_the_job_unless_it_is_caught(app, is_async, is_caught):
    rows = []

    @app.task
    def import_row(row: int) -> None:
        if row == 1:
            raise NoOp
        rows.append(row)

    @app.task
    async def import_row_async(row: int) -> None:
        import_row.function(row)

    @app.task
    async def import_file() -> None:
        for row in range(3):
            with contextlib.suppress(*[NoOp] * is_caught):
                await import_row_async(row) if is_async else import_row(row)

    job = import_file.enqueue()
    drain(app)
    assert rows == ([0, 2] if is_caught else [0])
    assert attempt_outcomes(app, job.id) == [("delivered", "ok") if is_caught else ("permanent", "handler_error")]


def test_call_outside_a_job_raises_the_tasks_own_no_op(app):
    @app.task
    def skip() -> None:
        raise NoOp

    with pytest.raises(NoOp) as raised:
        skip()
    assert raised.type is NoOp


@pytest.mark.parametrize("is_async", [False, True])
def test_no_op_of_a_task_called_in_a_pool_does_not_finish_the_job(app, is_async):
    @app.task
    def skip() -> None:
        raise NoOp

    @app.task
    async def skip_async() -> None:
        raise NoOp

    @app.task
    def import_file() -> None:
        with ThreadPoolExecutor(1) as pool:
            pool.submit((lambda: asyncio.run(skip_async())) if is_async else skip).result()

    job = import_file.enqueue()
    drain(app)
    assert attempt_outcomes(app, job.id) == [("permanent", "handler_error")]


@pytest.mark.parametrize(
    ("signal", "state"),
    [(Retry(), "waiting"), (Snooze("1h"), "waiting"), (Unknown(), "waiting"), (Permanent(), "dead")],
)
def test_other_signals_of_a_called_task_leave_the_job_unfinished(app, signal, state):
    @app.task
    def step() -> None:
        raise signal

    job = app.task(name="steps")(lambda: step()).enqueue()
    app.run(burst=True)
    assert app.operations.show(job.id).disposition == state


@pytest.mark.parametrize("is_async", [False, True])
def test_call_of_a_task_that_requires_a_context_is_refused_before_it_runs(app, is_async):
    charges, hints = [], []

    @app.task
    def charge(ctx: Context, order: int) -> None:
        charges.append(ctx.delivery_id)

    @app.task
    async def charge_async(ctx: Context, order: int) -> None:
        charge.function(ctx, order)

    @app.task(max_attempts=1)
    async def charge_all() -> None:
        try:
            await charge_async(1) if is_async else charge(1)
        except InvalidInput as exc:
            hints.append(exc.hint)
            raise

    job = charge_all.enqueue()
    drain(app)
    assert (charges, app.operations.result(job.id).state) == ([], "dead")
    assert ".enqueue(...)" in hints[0]
    assert ".function(ctx, ...)" in hints[0]


def test_task_that_calls_itself_cannot_share_its_own_delivery_id(app):
    keys = []

    @app.task
    def charge(ctx: Context | None, order: int) -> None:
        keys.append(ctx and ctx.delivery_id)
        if order:
            charge(order - 1)

    job = charge.enqueue(2)
    drain(app)
    assert keys == [job.id, None, None]


def test_function_shares_the_job_on_purpose(app):
    keys = []

    @app.task
    def charge(ctx: Context, order: int) -> None:
        assert current_context() is ctx
        keys.append(f"{ctx.delivery_id}:{order}")

    @app.task
    def settle(ctx: Context) -> None:
        charge.function(ctx, 1)
        charge.function(ctx, 2)

    job = settle.enqueue()
    drain(app)
    assert keys == [f"{job.id}:1", f"{job.id}:2"]


@pytest.mark.parametrize("tenant", ["default", "acme"])
def test_called_task_and_the_code_that_it_starts_have_no_context(app, tenant):
    seen = {}

    def record(place):
        seen[place] = current_context()

    async def record_async(place):
        await asyncio.sleep(0)
        record(place)

    @app.task
    def in_sync_task() -> None:
        record("sync")
        thread = threading.Thread(target=record, args=["thread"], context=contextvars.copy_context())
        thread.start()
        thread.join()

    @app.task
    async def in_async_task() -> None:
        await record_async("async")
        await asyncio.create_task(record_async("task"))
        await asyncio.to_thread(record, "to_thread")

    @app.task
    async def nested() -> None:
        in_sync_task()
        await in_async_task()
        record("after_nested_calls")

    @app.task(max_attempts=1)
    async def caller(ctx: Context) -> None:
        await asyncio.gather(nested(), record_async("beside"))
        record("after")
        assert seen.pop("beside") is seen.pop("after") is ctx

    job = caller.using(tenant=tenant).enqueue()
    drain(app)
    assert app.operations.result(job.id).state == "delivered"
    assert seen == dict.fromkeys(["sync", "thread", "async", "task", "to_thread", "after_nested_calls"])


def test_called_task_has_no_batch(app):
    @app.task
    def add_page() -> None:
        app.current_batch()

    @app.task(max_attempts=1)
    def member() -> None:
        with pytest.raises(NotFound):
            add_page()
        add_page.function()

    batch = app.batch([member.spec()])
    drain(app)
    assert batch.status().state == "succeeded"


@pytest.mark.parametrize("eager", [False, True])
def test_children_of_a_called_task_inherit_the_tenant_and_have_their_own_context(eager):
    app, children = Redrive(), []
    child = app.task(name="child")(lambda: children.append((current_context().handler, current_context().tenant)))

    @app.task
    def fan_out() -> None:
        child.enqueue()

    @app.task
    async def fan_out_async() -> None:
        await child.enqueue_async()

    @app.task
    async def caller() -> None:
        await asyncio.to_thread(fan_out)
        await fan_out_async()

    with Sandbox(app, eager=eager) as sandbox:
        fan_out()
        caller.using(tenant="acme").enqueue()
        sandbox.drain()
    assert sorted(children) == [("child", "acme"), ("child", "acme"), ("child", "default")]

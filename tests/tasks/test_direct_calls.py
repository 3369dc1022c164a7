"""A task that a job calls directly cannot end that job as a success, or share its ID with another call."""

import contextlib

import pytest
import sqlalchemy as sa
from tests.support.engine_support import attempt_outcomes, attempts, drain

from redrive import Context, NoOp, Redrive, Retry, current_context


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
def test_second_call_that_reads_the_delivery_id_dead_letters_the_job(app, is_async):
    charges = {}

    @app.task
    def charge(ctx: Context, order: int) -> None:
        charges.setdefault(ctx.delivery_id, order)

    @app.task
    async def charge_async(ctx: Context, order: int) -> None:
        charge.function(ctx, order)

    @app.task
    async def charge_all() -> None:
        for order in range(5):
            await charge_async(order) if is_async else charge(order)

    job = charge_all.enqueue()
    drain(app)
    assert charges == {job.id: 0}
    assert attempt_outcomes(app, job.id) == [("permanent", "handler_error")]
    assert "current_context()" in attempts(app, job.id)[0].message


@pytest.mark.parametrize("ending", [None, "a result", Retry()])
def test_job_that_catches_the_refusal_is_still_a_dead_letter(app, ending):
    @app.task
    def charge(ctx: Context, order: int) -> str:
        return f"{ctx.delivery_id}:{order}"

    @app.task
    def charge_all():
        for order in range(3):
            with contextlib.suppress(Exception):
                charge(order)
        return ending

    job = charge_all.enqueue()
    drain(app)
    assert attempt_outcomes(app, job.id) == [("permanent", "handler_error")]


def test_task_that_calls_itself_cannot_share_its_own_delivery_id(app):
    @app.task
    def charge(ctx: Context, order: int) -> None:
        assert ctx.delivery_id
        if order:
            charge(order - 1)

    job = charge.enqueue(1)
    drain(app)
    assert attempt_outcomes(app, job.id) == [("permanent", "handler_error")]


def test_calls_that_cannot_share_a_key_by_mistake_keep_their_context(app):
    keys = []

    @app.task
    def charge(ctx: Context, order: int) -> None:
        keys.append(ctx.delivery_id)

    @app.task
    def refund(ctx: Context, order: int) -> None:
        assert isinstance(ctx, Context)
        ctx.progress(order)
        keys.append(f"{current_context().delivery_id}:{order}:{ctx.tenant}")

    @app.task
    def settle() -> None:
        charge(1)
        charge(1)  # as a retry loop does
        refund(1)
        refund(2)

    job = settle.using(tenant="acme").enqueue()
    drain(app)
    assert keys == [job.id, job.id, f"{job.id}:1:acme", f"{job.id}:2:acme"]
    assert attempt_outcomes(app, job.id) == [("delivered", "ok")]

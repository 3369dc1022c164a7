"""Checkpoints let a job continue after a deploy, and keep its retry budget finite."""

import asyncio
import contextlib
import os
import signal
from datetime import timedelta

import pytest
import sqlalchemy as sa
from examples.demo.checker import check
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from starlette.testclient import TestClient
from tests.support.cli_rig import ok, run
from tests.support.console_rig import SAME_ORIGIN
from tests.support.copies import copy_of
from tests.support.engine_support import assert_verified, attempt_outcomes, drain, running_worker, show_delivery
from tests.support.policies import full_policy
from tests.support.waiting import until, until_async

from redrive import Context, InvalidInput, Permanent, Policy, Redrive, Retry, Snooze, WorkerSettings, current_context
from redrive.console import Console
from redrive.domain.actor import Role
from redrive.domain.limits import Gate, GateKind
from redrive.errors import Conflict
from redrive.ledger.queries.criteria import DeadLetterFilter
from redrive.testing import Sandbox
from redrive.worker.context import LeaseLost

pytestmark = pytest.mark.promise("checkpoints")
FREE_STOP, COUNTED_STOP, DELIVERED = ("retryable", "shutdown"), ("unknown", "shutdown"), ("delivered", "ok")


def quick(max_attempts):
    return full_policy(max_attempts=max_attempts, base="1ms", cap="1ms", floor="1ms")


@pytest.fixture
def app(url):
    with Redrive(url, environment="test", worker=WorkerSettings(poll_s=0.02, solo_children=0, drain_s="3h")) as app:
        app.init()
        yield app
        assert_verified(app)


@pytest.fixture
def engine(app):
    engine = sa.create_engine(app.url.replace("postgresql://", "postgresql+psycopg://"))
    with engine.begin() as connection:
        connection.execute(sa.text("CREATE TABLE step (number integer)"))
    yield engine
    engine.dispose()


def write_step(ctx, connection, number):
    connection.execute(sa.text("INSERT INTO step VALUES (:number)"), {"number": number})
    ctx.checkpoint(number + 1, connection)


def written_steps(engine):
    with engine.connect() as connection:
        return list(connection.scalars(sa.text("SELECT number FROM step ORDER BY 1")))


class Deploys:
    """Stops a real worker each time that a job asks for it."""

    def __init__(self, app):
        self.app, self.requests = app, []

    def happen(self, ctx):
        self.requests.append(ctx.fence)
        until(lambda: ctx.stopping)

    def run(self, count):
        async def one_worker():
            async with running_worker(self.app):
                await until_async(lambda: self.requests and self.requests.pop())

        for _ in range(count):
            asyncio.run(one_worker())


@pytest.mark.slow
@pytest.mark.parametrize("is_transactional", [False, True], ids=["plain", "transactional"])
def test_job_with_one_attempt_handles_1000_steps_once_across_20_restarts(app, engine, is_transactional):
    deploys, steps = Deploys(app), []

    @app.task(max_attempts=1)
    def export(ctx: Context) -> None:
        for number in range(ctx.saved or 0, 1000):
            if number % 50 == 0:
                deploys.happen(ctx)
            if is_transactional:
                with engine.begin() as connection:
                    write_step(ctx, connection, number)
            else:
                steps.append(number)
                with contextlib.suppress(Exception):
                    ctx.checkpoint(number + 1)

    job = export.enqueue()
    deadline_at = show_delivery(app, job.delivery_id).deadline_at
    deploys.run(20)
    assert show_delivery(app, job.delivery_id).deadline_at == deadline_at
    drain(app)
    assert steps + written_steps(engine) == list(range(1000))
    assert attempt_outcomes(app, job.delivery_id) == [FREE_STOP] * 20 + [DELIVERED]


@pytest.mark.slow
@pytest.mark.parametrize("how", ["unchanged", "changed_back", "rolled_back"])
def test_job_that_never_advances_uses_up_its_budget(app, engine, how):
    deploys = Deploys(app)

    @app.task(policy=quick(2))
    def export(ctx: Context) -> None:
        if how == "changed_back":
            ctx.checkpoint("elsewhere")
        deploys.happen(ctx)
        if how == "rolled_back" and ctx.saved:
            with engine.begin() as connection:
                write_step(ctx, connection, 1)
                write_step(ctx, connection, 2)
        ctx.checkpoint({"a": 1, "b": 2} if ctx.saved else {"b": 2, "a": 1})

    job = export.enqueue()
    deploys.run(3)
    assert attempt_outcomes(app, job.delivery_id) == [FREE_STOP, COUNTED_STOP, COUNTED_STOP]
    assert show_delivery(app, job.delivery_id).disposition == "dead"


@pytest.mark.slow
@pytest.mark.critical
def test_transactional_checkpoints_repeat_no_step_after_kills(url):
    app, engine = (
        Redrive(url, environment="test"),
        sa.create_engine(url.replace("ql://", "ql+psycopg://"), poolclass=sa.NullPool),
    )
    with engine.begin() as connection:
        connection.execute(sa.text("CREATE TABLE step (number integer)"))

    @app.task(max_attempts=5, isolate=True)
    def export(ctx: Context) -> None:
        for number in range(ctx.saved or 0, 10):
            with engine.begin() as connection:
                write_step(ctx, connection, number)
                if (ctx.attempt, number) in {(1, 0), (3, 6)}:
                    os.kill(os.getpid(), signal.SIGKILL)
            if (ctx.attempt, number) in {(2, 3), (4, 9)}:
                os.kill(os.getpid(), signal.SIGKILL)

    with Sandbox(app, ledger=url) as sandbox:
        job = export.enqueue()
        sandbox.drain()
        assert show_delivery(app, job.delivery_id).attempt == 5
    assert written_steps(engine) == list(range(10))


def test_stale_attempt_cannot_save(app):
    contexts = []

    @app.task(policy=quick(3))
    def export(ctx: Context) -> None:
        contexts.append(ctx)
        if ctx.attempt == 1:
            ctx.checkpoint("first")
        else:
            with pytest.raises(LeaseLost):
                contexts[0].checkpoint("stale")
        if ctx.attempt < 3:
            raise Retry

    job = export.enqueue()
    drain(app)
    assert [ctx.saved for ctx in contexts] == [None, "first", "first"]
    assert attempt_outcomes(app, job.delivery_id)[-1] == DELIVERED


@pytest.mark.critical
@pytest.mark.parametrize("url", ["postgres"], indirect=True)
@pytest.mark.parametrize("late_step", [0, 1])
def test_step_that_commits_after_the_next_attempt_has_started_is_not_repeated(app, engine, late_step):
    with engine.connect() as stalled:

        @app.task(policy=quick(3))
        def export(ctx: Context) -> None:
            stalled.commit()
            for number in range(ctx.saved or 0, 3):
                if (ctx.attempt, number) == (1, late_step):
                    write_step(ctx, stalled, number)
                    raise Retry
                with engine.begin() as connection:
                    write_step(ctx, connection, number)

        export.enqueue()
        drain(app)
    assert written_steps(engine) == [0, 1, 2]


def test_failures_count_and_each_retry_gets_its_own_value(app):
    seen = []

    @app.task(policy=quick(2))
    async def export(ctx: Context, number: int) -> None:
        seen.append((number, ctx.saved or 0))
        await ctx.checkpoint_async(number * ctx.attempt)
        raise ConnectionError

    for number in range(1, 6):
        export.enqueue(number)
    drain(app)
    assert sorted(seen) == [(number, saved) for number in range(1, 6) for saved in (0, number)]


def test_replay_keeps_the_value_and_correction_drops_it(app):
    seen = []

    @app.handler("export")
    def export(ctx, payload):
        seen.append(ctx.saved)
        ctx.checkpoint([7])
        raise Permanent

    job = app.enqueue("export", {"version": 1}, key=1)
    drain(app)
    app.recover(job.delivery_id, reason="fixed")
    drain(app)
    app.correct(job.delivery_id, {"version": 2}, reason="wrong version")
    drain(app)
    assert seen == [None, [7], None]


@pytest.mark.parametrize("unknown", ["retry", "hold", "confirm"])
def test_job_that_expires_at_a_checkpoint_has_partly_run_and_a_replay_continues(url, unknown):
    app, steps = Redrive(url, environment="test"), []
    confirm = {"confirm": lambda ctx, payload: True} if unknown == "confirm" else {}

    @app.handler("export", policy=Policy(max_attempts=1, max_age="5s", on_unknown=unknown), **confirm)
    def export(ctx, payload):
        for number in range(ctx.saved or 0, 3):
            steps.append((number, ctx.ambiguous))
            if number == 0:
                sandbox.clock.advance("6s")
            ctx.checkpoint(number + 1)

    with Sandbox(app, ledger=url) as sandbox:
        job = app.enqueue("export", {}, key=1).delivery_id
        sandbox.drain(interrupt=True, may_die=True)
        (letter,) = app.operations.dead_letters(DeadLetterFilter(ambiguous=True)).items
        assert (letter.cause, letter.effect, letter.ambiguity) == ("age_exhausted", "in_doubt", "checkpoint")
        assert not app.operations.dead_letters(DeadLetterFilter(ambiguous=False)).items
        assert_verified(app)
        env = {"REDRIVE_LEDGER": app.url, "REDRIVE_ENVIRONMENT": app.environment}
        # On PostgreSQL, a command's clock is behind the sandbox's, so its selections miss the dead letter.
        is_sqlite = url.startswith("sqlite")
        for command in [("show", job), ("recover", job, "--dry-run")][: 2 if is_sqlite else 1]:
            result = ok(*command, env=env)
            assert "partly run" in result.out + result.err
            assert "--allow-in-doubt" not in result.out + result.err
        assert "--allow-in-doubt" in run("correct", job, "{}", "--dry-run", env=env).err
        with pytest.raises(Conflict):
            app.correct(job, {"version": 2}, reason="fixed")
        app.recover(job, reason="fixed")
        sandbox.drain()
        assert steps == [(0, False), (1, False), (2, False)]
        assert_verified(app)
        problems = check([], app.url.removeprefix("sqlite:///"), []).problems
        assert [problem.rule for problem in problems] == ["unexpected"]  # because there is no producer's log


@pytest.mark.parametrize("saves", [False, True])
def test_correct_command_warns_that_it_drops_a_checkpoint(app, saves):
    @app.handler("export")
    def export(ctx, payload):
        if saves:
            ctx.checkpoint(1)
        raise Permanent

    job = app.enqueue("export", {}, key=1).delivery_id
    drain(app)
    for option in ("--dry-run", "--reason=fixed"):
        result = ok("correct", job, '{"n": 2}', option, env={"REDRIVE_LEDGER": app.url, "REDRIVE_ENVIRONMENT": "test"})
        assert ("checkpoint" in result.err) == saves


@pytest.mark.parametrize("saves", [False, True])
def test_job_with_a_checkpoint_does_not_absorb_new_work(app, saves):
    @app.task
    def reindex(ctx: Context) -> None:
        if saves:
            ctx.checkpoint(1)
        raise Snooze(timedelta(hours=1))

    call = reindex.using(key=9, if_pending="keep")
    first = call.enqueue()
    asyncio.run(app.work(burst=True))
    second, third = call.enqueue(), call.enqueue()
    assert (second.replaced, third.delivery_id) == (None if saves else first.delivery_id, second.delivery_id)


@pytest.mark.parametrize("value", [object(), float("nan"), "é" * 2048], ids=["object", "nan", "large"])
def test_value_must_be_a_little_json(value):
    app = Redrive("sqlite:///unused.db", environment="test")

    @app.task(max_attempts=1)
    def export(ctx: Context) -> None:
        with pytest.raises(InvalidInput):
            ctx.checkpoint(value)

    with Sandbox(app) as sandbox:
        job = export.enqueue()
        sandbox.drain()
        assert attempt_outcomes(app, job.delivery_id) == [DELIVERED]


def sync_steps(ctx, payload):
    for number in range(ctx.saved or 0, 3):
        ctx.checkpoint(number + 1)


async def async_steps(ctx, payload):
    for number in range(ctx.saved or 0, 3):
        async with asyncio.TaskGroup() as group:
            group.create_task(ctx.checkpoint_async(number + 1))


@pytest.mark.parametrize("isolate", [False, True])
@pytest.mark.parametrize("function", [sync_steps, async_steps])
def test_sandbox_interrupts_a_job_at_each_checkpoint_without_a_wait(function, isolate):
    app = Redrive("sqlite:///unused.db", environment="test")
    app.handler("export", max_attempts=1, retry_on=(), isolate=isolate)(function)
    with Sandbox(app) as sandbox:
        started_at = sandbox.clock()
        for interrupt, stops in [(True, 3), (False, 0)]:
            job = app.enqueue("export", {}, key=stops)
            sandbox.drain(interrupt=interrupt)
            assert attempt_outcomes(app, job.delivery_id) == [FREE_STOP] * stops + [DELIVERED]
        assert sandbox.clock() == started_at


@pytest.mark.parametrize("is_sandboxed", [False, True], ids=["worker", "sandbox"])
def test_async_checkpoint_commits_and_rolls_back_with_its_connection(app, engine, is_sandboxed):
    url = (
        app.url.partition("?")[0].replace("postgresql:", "postgresql+asyncpg:").replace("sqlite:", "sqlite+aiosqlite:")
    )

    @app.task(policy=quick(2))
    async def export(ctx: Context) -> int:
        if ctx.attempt == 2:
            return ctx.saved
        async with AsyncSession(create_async_engine(url, poolclass=sa.NullPool)) as session:
            for number, end in enumerate((session.commit, session.rollback)):
                await session.execute(sa.text("INSERT INTO step VALUES (:number)"), {"number": number})
                await ctx.checkpoint_async(number + 1, connection=session)
                await end()
        raise Retry

    with Sandbox(app) if is_sandboxed else contextlib.nullcontext():
        job = export.enqueue()
        if not is_sandboxed:
            drain(app)
        assert (job.result(), written_steps(engine)) == (1, [0])


@pytest.mark.slow
def test_staging_copy_cancels_a_job_with_a_checkpoint_and_keeps_the_value_for_replays(app, url, request):
    def export(ctx: Context, is_fatal: bool) -> int:
        if ctx.saved:
            return ctx.saved
        ctx.checkpoint(7)
        raise Permanent("disk full") if is_fatal else Retry(after="1h")

    dead, pending = map(app.task(name="export")(export).enqueue, (True, False))
    app.run(burst=True)
    with copy_of(url, request) as copy_url, Redrive(copy_url, environment="staging") as staging:
        staging.task(name="export")(export)
        staging.adopt_ledger("test", reason="refresh")
        staging.recover(dead.id, reason="fixed")
        drain(staging)
        assert (staging.operations.result(pending.id).state, staging.operations.result(dead.id).value) == (
            "cancelled",
            7,
        )
        assert_verified(staging)


@pytest.fixture
def sandbox(url):
    with Sandbox(Redrive("sqlite:///unused.db"), ledger=url if url.startswith("postgres") else None) as sandbox:
        yield sandbox
        assert_verified(sandbox.app)


@pytest.mark.parametrize("step", ["plain", "transactional", "async", "retried"])
def test_equal_members_of_different_steps_all_join_the_batch_once(app, engine, step):
    tickets, failures = [], [True] * (step == "retried")
    sell = app.task(name="sell")(lambda kind: tickets.append(kind))

    def add(batch, *kinds, connection=None):
        batch.add([sell.spec(kind) for kind in kinds], connection=connection)

    def import_pages(ctx: Context) -> None:
        add(batch := app.current_batch(), "cover")
        for page in range(ctx.saved or 0, 4):
            if step == "transactional":
                with engine.begin() as connection:
                    add(batch, "adult", connection=connection)
                    ctx.checkpoint(page + 1, connection)
                    add(batch, "adult", connection=connection)
                continue
            add(batch, "adult", "adult")
            if page == 2 and failures and failures.pop():
                raise Retry
            ctx.checkpoint(page + 1)

    async def import_pages_async(ctx: Context) -> None:
        await (batch := await app.current_batch_async()).add_async([sell.spec("cover")])
        for page in range(ctx.saved or 0, 4):
            await batch.add_async([sell.spec("adult")] * 2)
            await ctx.checkpoint_async(page + 1)

    task = app.task(name="import", policy=quick(2))(import_pages_async if step == "async" else import_pages)
    app._control.checkpoints.interrupts = True
    (member,) = app.batches.members(app.batch([task.spec()]).id).items
    drain(app)
    assert attempt_outcomes(app, member.delivery).count(FREE_STOP) >= 3
    assert sorted(tickets) == ["adult"] * 8 + ["cover"]


@pytest.mark.parametrize("callee", ["parameter", "current_context", "async"])
def test_task_that_is_called_directly_does_not_share_its_callers_checkpoint(sandbox, callee):
    app, pages = sandbox.app, []

    @app.task
    def export_event(ctx: Context | None, event: int) -> None:
        for page in range((ctx and ctx.saved) or 0, 3):
            pages.append((event, page))
            if ctx is not None:
                ctx.checkpoint(page + 1)

    @app.task
    def export_without_parameter(event: int) -> None:
        export_event.function(current_context(), event)

    @app.task
    async def export_async(event: int) -> None:
        export_event.function(current_context(), event)

    @app.task(max_attempts=1)
    async def export_all(ctx: Context) -> None:
        for event in range(ctx.saved or 0, 3):
            if callee == "async":
                await export_async(event)
            else:
                await asyncio.to_thread(export_event if callee == "parameter" else export_without_parameter, event)
            sandbox.clock.advance(1)
            await ctx.checkpoint_async(event + 1)

    job = export_all.enqueue()
    sandbox.drain(interrupt=True)
    assert pages == [(event, page) for event in range(3) for page in range(3)]
    assert attempt_outcomes(app, job.delivery_id) == [FREE_STOP] * 3 + [DELIVERED]


@pytest.mark.parametrize("obstacle", ["limit", "lock"])
def test_stopped_job_continues_before_the_jobs_that_were_behind_it(sandbox, obstacle):
    app, pages = sandbox.app, []

    @app.task(name="export")
    def export(ctx: Context, number: int) -> None:
        for page in range(ctx.saved or 0, 3):
            pages.append((number, page))
            sandbox.clock.advance(1)
            ctx.checkpoint(page + 1)

    if obstacle == "limit":
        app.limits.set(Gate(GateKind.HANDLER, "export"), concurrency=1)
    for number in range(4):
        export.using(tenant="acme", lock="export" if obstacle == "lock" else None).enqueue(number)
        sandbox.clock.advance(number % 2)
    sandbox.drain(interrupt=True)
    assert pages == [(number, page) for number in range(4) for page in range(3)]


@pytest.mark.slow
def test_time_before_a_stop_does_not_count_as_waiting(app):
    deploys = Deploys(app)

    @app.task
    def export(ctx: Context) -> None:
        deploys.happen(ctx)
        ctx.checkpoint(1)

    job = export.enqueue()
    due_at = show_delivery(app, job.delivery_id).available_at
    deploys.run(1)
    assert show_delivery(app, job.delivery_id).available_at > due_at


@pytest.mark.parametrize("saves", [False, True])
@pytest.mark.parametrize("error", [KeyError, Permanent])
def test_show_recover_and_console_mention_the_checkpoint_of_a_job_that_raised(app, error, saves):
    @app.handler("export", policy=Policy(max_attempts=1))
    def export(ctx, payload):
        if saves:
            ctx.checkpoint(1)
        raise error

    job = app.enqueue("export", {}, key=1).delivery_id
    drain(app)
    env = {"REDRIVE_LEDGER": app.url, "REDRIVE_ENVIRONMENT": "test"}
    results = [ok("show", job, env=env), ok("recover", job, "--allow-in-doubt", "--dry-run", env=env)]
    texts = [result.out + result.err for result in results]
    with TestClient(Console(app), headers=SAME_ORIGIN) as browser:
        browser.post("/sign-in", data={"token": app.tokens.create("ada", Role.ADMIN)[0]})
        texts += [browser.get(path).text for path in (f"/deliveries/{job}", f"/recover?delivery={job}")]
    assert ["from its checkpoint" in " ".join(text.split()) for text in texts] == [saves] * 4


@pytest.mark.parametrize("how", ["except", "gather", "complete_in"])
def test_job_that_catches_the_stop_continues_instead_of_succeeding(app, engine, how):
    pages = []

    def export(ctx: Context) -> str:
        with contextlib.suppress(BaseException):
            for page in range(ctx.saved or 0, 3):
                pages.append(page)
                ctx.checkpoint(page + 1)
        if how == "complete_in":
            with engine.begin() as connection:
                connection.execute(sa.text("INSERT INTO step VALUES (:number)"), {"number": len(pages)})
                ctx.complete_in(connection, result="done")
        return "done"

    async def export_async(ctx: Context) -> None:
        await asyncio.gather(asyncio.to_thread(export, ctx), return_exceptions=True)

    job = app.task(name="export", max_attempts=1)(export_async if how == "gather" else export).enqueue()
    app._control.checkpoints.interrupts = True
    drain(app)
    assert pages == [0, 1, 2]
    assert attempt_outcomes(app, job.delivery_id) == [FREE_STOP] * 3 + [DELIVERED]
    assert written_steps(engine) == [3] * (how == "complete_in")

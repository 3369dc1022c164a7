"""The rows about calls, retries and time limits."""

import asyncio
import os
import signal
import sqlite3
import threading
import time
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from itertools import pairwise
from uuid import UUID

import pytest
from tests.docs.celery_guide.rows import row, run_due_jobs, state
from tests.support.engine_support import running_worker
from tests.support.waiting import DEADLINE_S, until, until_async

from redrive import (
    Context,
    InvalidInput,
    NoOp,
    PayloadInvalid,
    Permanent,
    Policy,
    Redrive,
    Retry,
    WorkerSettings,
    current_context,
)
from redrive.testing import Sandbox

pytestmark = pytest.mark.slow

ONCE = Policy(max_attempts=1)


@dataclass
class Mail:
    subject: str


def attempts(box):
    return sorted(letter.attempts for letter in box.dead_letters())


@row("An exception fails the task")
def test_exceptions_are_retried_unless_the_default_policy_has_one_attempt(app, box):
    task = app.task(name="flaky")(lambda: current_context().max_attempts // (current_context().attempt - 1))
    assert task.enqueue().result() == 24
    with Sandbox(Redrive(task_defaults={"max_attempts": 1})) as strict:
        strict.app.task(name="fail")(lambda: 1 / 0).enqueue()
        strict.drain(may_die=True)
        assert attempts(strict) == [1]


@row("Arguments are not validated")
def test_annotations_are_checked_and_unannotated_values_keep_their_types(app, box, record, calls):
    @app.task
    def typed(invoice_id: UUID): ...

    with pytest.raises(PayloadInvalid):
        typed.enqueue(1)
    now = datetime.now(UTC)
    record.enqueue(value := {1: [UUID(int=1), now, date(2026, 1, 2), now.time(), Decimal("0.10"), b"\xff"]})
    box.drain()
    assert calls == [value]


@row("The `pickle` serializer")
def test_an_object_needs_an_annotation(app, box, record):
    @app.task
    def send(mail: Mail) -> str:
        return mail.subject

    with pytest.raises(PayloadInvalid):
        record.enqueue(Mail("Hello"))
    assert send.enqueue(Mail("Hello")).result() == "Hello"

    @app.task
    def types(plain, annotated: tuple[str, bytes]):
        return [type(plain).__name__, type(annotated).__name__]

    assert types.enqueue(("a", b"b"), ("a", b"b")).result() == ["list", "tuple"]


@row("Messages do not expire by default")
def test_pending_job_expires_at_its_maximum_age(app, box, record, calls):
    short = record.using(policy=Policy(max_age="10m"))
    expired = [short.enqueue("short")]
    short.using(delay="5m").enqueue("delayed")
    record.enqueue("default")
    box.clock.advance("11m")
    box.drain(may_die=True)
    expired.append(record.enqueue("old"))
    box.clock.advance("49h")
    box.drain(may_die=True)
    assert (sorted(calls), [state(app, job) for job in expired]) == (["default", "delayed"], ["dead", "dead"])


@row("Each task has a process")
def test_sync_tasks_share_a_process_unless_they_are_isolated(app, box):
    barrier = threading.Barrier(2, timeout=DEADLINE_S)
    threaded = app.task(name="threaded")(lambda: [barrier.wait(), os.getpid()][1])
    assert [job.result() for job in (threaded.enqueue(), threaded.enqueue())] == [os.getpid()] * 2
    assert app.task(name="isolated", isolate=True)(lambda: os.getpid()).enqueue().result() != os.getpid()


@row("`task.delay(x)`, `task.apply_async((x,), ...)`")
def test_sandbox_runs_enqueued_calls_when_it_is_drained(box, record, calls):
    record.enqueue(1)
    record.using(tenant="acme").enqueue(2)
    box.assert_enqueued(record, {"value": 2}, tenant="acme")
    assert calls == []
    box.drain()
    assert sorted(calls) == [1, 2]


@row("`bind=True`, `current_task`")
@row("`self.request.id`, `self.request.retries`")
def test_context_has_the_id_and_the_number_of_retries(app, box, calls):
    @app.task
    def bound(ctx: Context):
        calls.append((ctx is current_context(), ctx.delivery_id, ctx.attempt - 1))
        if len(calls) == 1:
            raise Retry

    job = bound.enqueue()
    box.drain()
    assert calls == [(True, job.delivery_id, 0), (True, job.delivery_id, 1)]


@row("`delay_on_commit`")
def test_job_runs_only_if_its_transaction_commits(box, record, calls, tmp_path):
    with closing(sqlite3.connect(tmp_path / "shop.db")) as connection:
        for end in (connection.rollback, connection.commit):
            connection.execute("BEGIN IMMEDIATE")
            record.using(connection=connection).enqueue(end.__name__)
            end()
    box.drain()
    assert calls == ["commit"]


@row("`countdown=60`, `eta=`")
def test_delayed_jobs_start_when_they_are_due(app, box):
    start = box.clock.now
    elapsed = app.task(name="elapsed")(lambda: round((box.clock.now - start).total_seconds()))
    jobs = [elapsed.using(delay="1m").enqueue(), elapsed.using(at=start + timedelta(hours=1)).enqueue()]
    assert [job.result() for job in jobs] == [60, 3600]


@row("`headers=`")
def test_metadata_reaches_hooks_and_the_task(app, box, calls):
    @app.hooks.around_enqueue
    def before_publish(specs):
        calls.append(specs[0].metadata)
        yield

    task = app.task(name="source")(lambda: current_context().metadata["source"])
    assert task.using(metadata={"source": "web"}).enqueue().result() == "web"
    assert calls == [{"source": "web"}]


@row("`task_annotations`, a base `Task` class")
def test_options_of_a_task_override_the_defaults():
    app = Redrive(task_defaults={"policy": Policy(max_attempts=2)})
    with Sandbox(app) as box:
        app.task(name="default")(lambda: 1 / 0).enqueue()
        app.task(name="own", policy=ONCE)(lambda: 1 / 0).enqueue()
        box.drain(may_die=True)
        assert attempts(box) == [1, 2]


@row("`autoretry_for=(ConnectionError,)`")
@row("`max_retries=3`")
def test_listed_exceptions_are_attempted_as_often_as_in_celery(app, box, calls):
    from celery import Celery

    def connect(error):
        calls.append(error)
        raise {"reset": ConnectionResetError, "key": KeyError}[error]

    with Celery(set_as_current=False, broker="memory://") as celery:
        original = celery.task(autoretry_for=(ConnectionError,), max_retries=3, shared=False)(connect)
        for error in ("reset", "key"):
            original.apply((error,))
    in_celery = sorted(calls)
    calls.clear()
    ported = app.task(retry_on=(ConnectionError,), max_attempts=4)(connect)
    app.enqueue_many(map(ported.spec, ("reset", "key")))
    box.drain(may_die=True)
    assert sorted(calls) == in_celery == ["key"] + ["reset"] * 4


@row("`retry_backoff=60`, `retry_backoff_max=600`")
def test_backoff_doubles_up_to_its_cap(app, box, calls):
    policy = Policy(base="60s", cap="10m", max_attempts=6)
    app.task(name="flaky", policy=policy)(lambda: calls.append(box.clock.now) or 1 / 0).enqueue()
    box.drain(may_die=True)
    delays = [(later - earlier).total_seconds() for earlier, later in pairwise(calls)]
    assert all(limit / 2 <= delay < limit for delay, limit in zip(delays, [60, 120, 240, 480, 600], strict=True))


@row("`self.retry(countdown=60)`")
def test_retry_waits_for_the_given_time_and_uses_an_attempt(app, box, calls):
    @app.task(policy=Policy(max_attempts=2))
    def poll():
        calls.append(box.clock.now)
        raise Retry(after="1m")

    poll.enqueue()
    box.drain(may_die=True)
    first, second = calls
    assert timedelta(minutes=1) <= second - first < timedelta(minutes=2)


@row("`Reject`, `Ignore`")
def test_signals_end_a_job_without_a_retry(app, box):
    @app.task
    def stop(reject: bool):
        raise Permanent("no such invoice") if reject else NoOp()

    jobs = [stop.enqueue(True), stop.enqueue(False)]
    box.drain(may_die=True)
    assert ([state(app, job) for job in jobs], attempts(box)) == (["dead", "no_op"], [1])


@pytest.mark.full
@row("`time_limit`")
def test_isolated_task_is_killed_at_its_timeout_and_retried(app, box):
    @app.task(timeout="1s", isolate=True)
    def hang(ctx: Context) -> int:
        time.sleep(600 if ctx.attempt == 1 else 0)
        return ctx.attempt

    assert hang.enqueue().result() >= 2  # on a busy machine, a retry can time out too


@row("`soft_time_limit`")
def test_timeout_cancels_an_async_task_but_does_not_interrupt_a_sync_task(app, box, calls):
    @app.task(timeout="50ms", policy=ONCE)
    async def wait():
        try:
            await asyncio.Event().wait()
        finally:
            calls.append("cancelled")

    app.task(name="sleep", timeout="50ms", policy=ONCE)(lambda: time.sleep(0.2) or calls.append("finished")).enqueue()
    wait.enqueue()
    box.drain(may_die=True)
    assert sorted(calls) == ["cancelled", "finished"]


@row("`apply_async(time_limit=...)`")
def test_call_can_have_its_own_timeout(app, box):
    @app.task(timeout="1h", policy=ONCE)
    async def wait():
        await asyncio.sleep(30)

    wait.using(timeout="50ms").enqueue()
    box.drain(may_die=True)
    assert [letter.category for letter in box.dead_letters()] == ["handler_timeout"]


@pytest.mark.full
@row("Visibility timeout")
def test_job_that_outlasts_its_lease_runs_once(tmp_path, calls):
    with Redrive(f"sqlite:///{tmp_path}/shop.db", worker=WorkerSettings(lease_s=3)) as app:
        app.init()
        job = app.task(name="slow")(lambda: time.sleep(7) or calls.append(current_context().holds_lease())).enqueue()
        run_due_jobs(app)
        assert (calls, state(app, job)) == ([True], "delivered")


@row("An exception fails the task")
def test_only_explicit_retries_are_repeated_as_in_celery(calls):
    from celery import Celery

    def work(how, retry):
        calls.append(how)
        raise retry() if how == "retry" else KeyError

    with Celery(set_as_current=False, broker="memory://") as celery:

        @celery.task(bind=True, shared=False)
        def original(self, how):
            work(how, self.retry)

        for how in ("retry", "fail"):
            original.apply((how,))
    with Sandbox(Redrive(task_defaults={"max_attempts": 4, "retry_on": ()}), eager=True) as box:
        ported = box.app.task(name="ported")(lambda how: work(how, Retry))
        for how in ("retry", "fail"):
            ported.enqueue(how)
        assert calls[:5] == calls[5:] == ["retry"] * 4 + ["fail"]
        ported.using(policy=ONCE).enqueue("retry")
        assert attempts(box) == [1, 1, 4]


@row("`task_always_eager`")
def test_eager_sandbox_runs_a_delayed_job_and_stores_its_result(app, record):
    with Sandbox(app, eager=True):
        assert app.operations.result(record.using(delay="1h").enqueue(42).id).value == 42


@row("Tasks can use `signal`")
@row("`soft_time_limit`")
def test_only_an_isolated_task_can_handle_an_alarm(app, box):
    def alarm():
        try:
            signal.signal(signal.SIGALRM, lambda *_: 1 / 0)
            signal.setitimer(signal.ITIMER_REAL, 0.001)
            threading.Event().wait(DEADLINE_S)
        except Exception as exc:
            return type(exc).__name__

    jobs = [app.task(name="threaded")(alarm).enqueue(), app.task(name="isolated", isolate=True)(alarm).enqueue()]
    assert [job.result() for job in jobs] == ["ValueError", "ZeroDivisionError"]


@row("A long task that saves its position and enqueues itself")
@row("`worker_shutting_down`")
def test_job_sees_a_shutdown_and_continues_from_its_checkpoint(calls):
    app = Redrive(worker=WorkerSettings(drain_s="3h"))

    @app.task(max_attempts=1)
    def export(ctx: Context):
        calls.append(ctx.saved)
        until(lambda: ctx.saved or ctx.stopping)
        ctx.checkpoint(1)

    async def deploy():
        async with running_worker(app):
            await until_async(lambda: calls)

    with Sandbox(app) as box:
        export.enqueue()
        asyncio.run(deploy())
        box.drain()
    assert calls == [None, 1]


@row("A negative `countdown`")
def test_past_time_is_accepted_but_a_negative_delay_is_not(app, box, record, calls):
    with pytest.raises(InvalidInput):
        record.using(delay=-5).enqueue(0)
    record.using(delay=max(0, -5)).enqueue(1)
    record.using(at=box.clock.now - timedelta(days=30)).enqueue(2)
    run_due_jobs(app)
    assert sorted(calls) == [1, 2]


@row("`expires=600`")
def test_expired_job_leaves_no_dead_letter(app, box, record, calls):
    job = record.using(expires=600).enqueue("late")
    record.using(expires=600, delay="5m").enqueue("delayed")
    box.clock.advance("11m")
    box.drain()
    assert (calls, state(app, job)) == (["delayed"], "no_op")


@row("`task.apply()`, `task(x)`")
@row("A mock of `apply_async`")
@row("`MaxRetriesExceededError`")
def test_task_can_tell_a_direct_call_and_its_last_attempt(app, box):
    @app.task(max_attempts=2)
    def send(ctx: Context | None, to: str) -> int:
        if ctx is None:
            return 0
        if ctx.attempt == ctx.max_attempts:
            return ctx.attempt
        raise Retry

    assert (send("ada"), send.enqueue("ada").result()) == (0, 2)
    box.assert_enqueued(send, {"to": "ada"}, times=1)

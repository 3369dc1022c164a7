"""An eager sandbox runs jobs when they are committed. Its SQLAlchemy cases are in test_sandbox_sessions.py."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest

from redrive import Context, Redrive, Retry
from redrive.domain.limits import Gate
from redrive.errors import JobFailed
from redrive.testing import Sandbox

pytestmark = [pytest.mark.slow, pytest.mark.promise("sandbox-eager")]


@pytest.fixture
def box():
    with Sandbox(Redrive(), eager=True) as box:
        yield box


@pytest.fixture
def calls():
    return []


@pytest.fixture
def record(box, calls):
    return box.app.task(name="record")(lambda value: calls.append(value))


def test_delayed_job_and_its_retry_finish_inside_enqueue(box):
    @box.app.task
    def export(ctx: Context) -> int:
        if ctx.saved is None:
            ctx.checkpoint(7)
            raise Retry(after="1h")
        ctx.progress(1, 1)
        return ctx.saved

    job = export.using(delay="30d").enqueue()
    assert (box.app.operations.result(job.id).value, box.app.operations.progress(job.id).done) == (7, 1)


def test_failure_is_raised_only_by_the_result(box):
    job = box.app.task(name="fail", max_attempts=1)(lambda: 1 / 0).enqueue()
    assert len(box.dead_letters()) == 1
    with pytest.raises(JobFailed):
        job.result()


@pytest.mark.parametrize("option", ["delay", "at"])
def test_task_that_enqueues_itself_with_a_delay_does_not_loop(box, record, calls, option):
    @box.app.task
    def poll():
        calls.append("poll")
        if len(calls) < 20:
            poll.using(**{option: "1m" if option == "delay" else datetime.now(UTC) + timedelta(minutes=1)}).enqueue()

    poll.using(delay="1h").enqueue()
    box.app.batch([record.spec("member")], on_success=record.spec("callback"))
    assert calls == ["poll", "member", "callback"]
    box.run_for("90s")
    assert calls.count("poll") == 2
    box.app.limits.set(Gate.for_tenant("default", handler="record"), rate="1/h", burst=1)
    box.app.enqueue_many([record.spec("throttled")] * 2)
    assert (calls.count("throttled"), calls.count("poll")) == (2, 3)


def test_cycle_of_two_tasks_ends_although_each_round_enqueues_later_work(box, record, calls):
    @box.app.task
    def ping():
        if len(calls) < 5:
            pong.enqueue()
            record.using(delay="1h").enqueue("later")

    pong = box.app.task(name="pong")(lambda: ping.using(delay="1m").enqueue().id)
    ping.enqueue()
    assert calls == ["later"]


def test_task_that_continues_without_a_delay_runs_to_its_end(box, record, calls):
    @box.app.task
    def page(number: int):
        (page if number < 2 else record.using(delay="1h")).enqueue(number + 1)

    page.enqueue(0)
    assert calls == [3]


def test_job_can_wait_for_a_thread_that_enqueues(box, record, calls):
    with ThreadPoolExecutor(1) as pool:
        box.app.task(name="parent")(lambda: pool.submit(record.enqueue, 1).result(30).id).enqueue()
    assert calls == [1]


def test_calls_in_an_event_loop_run_their_jobs(box, record, calls):
    async def view():
        record.enqueue(1)
        assert calls == [1]
        await asyncio.gather(record.enqueue_async(2), record.enqueue_async(2))
        assert calls == [1, 2, 2]
        await box.app.batch_async([record.spec(3)])

    asyncio.run(view())
    assert calls == [1, 2, 2, 3]


def test_webhook_is_sent_inside_publish(box):
    inbox = box.inbox("order.*")
    box.app.publish("order.paid", {})
    assert len(inbox.requests) == 1
    asyncio.run(box.app.publish_async("order.paid", {}))
    assert len(inbox.requests) == 2


def test_eager_mode_can_be_switched_and_ends_with_the_sandbox(tmp_path, calls):
    with Redrive(f"sqlite:///{tmp_path}/shop.db") as app:
        app.init()
        task = app.task(name="record")(lambda: calls.append(1))
        with Sandbox(app) as box:
            for box.eager, count in ((True, 1), (False, 1), (True, 3)):
                task.enqueue()
                assert len(calls) == count
        box.eager = True
        task.enqueue()
    assert len(calls) == 3

"""The rows about workflows, locks, pools and schedules."""

import asyncio
from dataclasses import replace
from datetime import UTC, datetime

import pytest
from tests.docs.celery_guide.rows import row, run_due_jobs
from tests.support.cli_rig import ok

from redrive import Context, Policy, Redrive, Retry
from redrive.testing import Clock, Sandbox

pytestmark = pytest.mark.slow


@row("`chain`, `link`")
def test_retried_task_enqueues_the_next_job_once(app, box, record, calls):
    @app.task
    def first(ctx: Context):
        record.using(tenant=ctx.tenant, key=ctx.delivery_id).enqueue("second")
        if ctx.attempt == 1:
            raise Retry

    first.using(tenant="acme").enqueue()
    box.drain()
    assert calls == ["second"]
    assert {delivery.tenant for delivery in app.operations.search().items} == {"acme"}


@row("`group`")
def test_enqueue_many_creates_a_job_for_each_item(app, box, record):
    jobs = app.enqueue_many(record.spec(number) for number in range(3))
    assert [record.job(job.delivery_id).result() for job in jobs] == [0, 1, 2]


@row("`chord`")
def test_batch_callback_reads_the_results_once(app, box, record):
    reports = []
    report = app.task(name="report")(lambda: reports.append(list(app.current_batch().results())))
    app.batch([record.spec(number) for number in range(3)], on_success=report.spec())
    box.drain()
    assert reports == [[0, 1, 2]]


@row("`chord(...).on_error`, `link_error`")
@pytest.mark.parametrize("failures", [0, 1])
def test_completion_callback_can_tell_whether_a_member_failed(app, box, record, fail, calls, failures):
    states = []
    check = app.task(name="check")(lambda: states.append(app.current_batch().status().state))
    members = [record.spec("member"), *[fail.using(policy=Policy(max_attempts=1)).spec()] * failures]
    app.batch(members, on_success=record.spec("success"), on_complete=check.spec())
    box.drain(may_die=True)
    assert (states, "success" in calls) == (["failed" if failures else "succeeded"], not failures)


@pytest.mark.critical
@row("A lock in the cache")
def test_jobs_with_one_lock_do_not_overlap(app, box, calls):
    async def work():
        calls.append("start")
        await asyncio.sleep(0.02)
        calls.append("end")

    for name in ("first", "second", "third"):
        app.task(name=name)(work).using(lock="account-1").enqueue()
    box.drain()
    assert calls == ["start", "end"] * 3


@row("A queue with one worker process, for ordering")
def test_sequence_keeps_its_order_across_a_retry(app, box, calls):
    @app.task
    def apply(ctx: Context, number: int):
        if (number, ctx.attempt) == (0, 1):
            raise Retry(after="1h")
        calls.append(number)

    for number in range(3):
        apply.using(sequence="order-1").enqueue(number)
    box.drain()
    assert calls == [0, 1, 2]


@row("celery-once, celery-singleton")
def test_pending_jobs_with_one_key_are_deduplicated(box, record, calls):
    for number in range(3):
        record.using(key="kept", if_pending="keep", lock="kept").enqueue("kept")
        record.using(key="debounced", debounce="5s").enqueue(f"debounced {number}")
    box.drain()
    assert calls == ["kept", "debounced 2"]


@row("`priority=`")
@pytest.mark.parametrize(("pool", "names"), [(None, ["one", "one"]), ("reports", ["low", "high"])])
def test_priority_orders_one_task_or_a_named_pool(app, box, calls, pool, names):
    app.worker_settings = replace(app.worker_settings, slots=1)
    tasks = {name: app.task(name=name, pool=pool)(lambda value: calls.append(value)) for name in set(names)}
    for name, priority in zip(names, (3, 0), strict=True):
        app.enqueue_many([tasks[name].using(priority=priority).spec(priority)] * 3)
    box.drain()
    assert calls == [0, 0, 0, 3, 3, 3]


@row("`priority=`")
def test_priority_does_not_apply_across_tasks_outside_a_named_pool(app, box, calls):
    app.worker_settings = replace(app.worker_settings, slots=1)
    for priority in (3, 0):
        task = app.task(name=f"level-{priority}")(lambda value: calls.append(value))
        app.enqueue_many([task.using(priority=priority).spec(priority)] * 5)
    box.drain()
    assert set(calls[:5]) == {0, 3}


@row('`rate_limit="10/m"`')
def test_rate_limit_is_shared_by_successive_workers(app, box, record, calls):
    ledger = {"REDRIVE_LEDGER": app.url, "REDRIVE_ENVIRONMENT": app.environment}
    app.enqueue_many(map(record.spec, range(30)))
    ok("limit", "set", "--handler", record.name, "--rate", "10/min", env=ledger)
    run_due_jobs(app)
    count = len(calls)
    run_due_jobs(app)
    assert len(calls) == count <= 10
    box.clock.advance("1m")
    run_due_jobs(app)
    assert count < len(calls) <= 20


@pytest.fixture
def scheduling(tmp_path):
    """An application outside a sandbox, which would pause its schedules, and its clock."""
    with Redrive(f"sqlite:///{tmp_path}/shop.db", clock=(clock := Clock())) as app:
        app.init()
        yield app, clock


@row("beat, `crontab()`")
def test_worker_runs_a_schedule(scheduling, calls):
    app, clock = scheduling
    app.schedule("hourly", cron="0 * * * *")(app.task(name="report")(lambda: calls.append("ran")))
    run_due_jobs(app)
    clock.advance("1h")
    run_due_jobs(app)
    assert calls == ["ran"]


@row("django-celery-beat, RedBeat")
def test_worker_runs_a_schedule_that_was_created_at_run_time(scheduling, calls):
    app, clock = scheduling
    task = app.task(name="report")(lambda: calls.append("ran"))
    app.tenant_schedules.set("hourly", task.name, cron="0 * * * *")
    clock.advance("1h")
    run_due_jobs(app)
    assert calls == ["ran"]


def runs_in_march(**timing):
    """Return a schedule's due times in March 2027, which starts on a Monday."""
    app = Redrive()
    app.schedule("report", **timing)(app.task(name="report")(lambda: None))
    with Sandbox(app, clock=Clock(datetime(2027, 3, 1, tzinfo=UTC))):
        times = [datetime.fromtimestamp(at / 1e6, UTC) for at in app.schedules.next("report", 31)]
    return [(at.day, at.hour) for at in times if (at.year, at.month) == (2027, 3)]


@row('`crontab(day_of_month="1-7", day_of_week="mon")`')
def test_first_monday_needs_the_ordinal_syntax():
    assert runs_in_march(cron="0 9 * * MON#1") == [(1, 9)]
    assert len(runs_in_march(cron="0 9 1-7 * MON")) == 11


@row("`timezone`")
def test_schedule_uses_utc_unless_it_names_a_zone():
    assert runs_in_march(cron="0 9 1 * *") == [(1, 9)]
    assert runs_in_march(cron="0 9 1 * *", timezone="Europe/Berlin") == [(1, 8)]

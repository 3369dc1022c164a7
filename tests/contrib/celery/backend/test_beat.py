"""``beat_schedule`` as schedules."""

import itertools
import threading
from datetime import UTC, datetime, timedelta

import pytest
from celery import Celery
from celery.beat import BeatLazyFunc
from celery.schedules import crontab, schedule
from tests.support.celery_bridge_tasks import do_nothing

from redrive import Redrive
from redrive.contrib.celery import run_on
from redrive.domain.units import DAY, HOUR, SECOND
from redrive.errors import ConfigError
from redrive.ledger.tables.schedule_timing import read_timing
from redrive.runtime.periodic import create_scheduler

pytestmark = pytest.mark.promise("celery-beat")


class Sunrise(schedule):
    """Stands in for ``solar``, which needs another package."""


def schedules_of(entries, **settings):
    celery, app = Celery("shop", set_as_current=False, fixups=[]), Redrive()
    celery.conf.update(beat_schedule=entries, **settings)
    run_on(celery, app, threads=True)
    app._import_lazy_modules()
    app._import_lazy_modules()
    return app._known_schedules


@pytest.mark.parametrize(
    "fields",
    [
        {"minute": "*/20", "hour": "22-1"},
        {"minute": 0, "hour": 9, "day_of_month": "1-7", "day_of_week": "mon"},
        {"minute": 5, "hour": 0, "day_of_month": 13, "day_of_week": "fri"},
        {"minute": 0, "hour": 4, "day_of_week": "sat-sun"},
        {"minute": 0, "hour": 0, "day_of_month": "*/10", "month_of_year": "*/3"},
    ],
    ids=str,
)
def test_crontab_is_due_when_celery_says_so(fields):
    now = datetime(2027, 1, 9, 12, tzinfo=UTC)
    timing = schedules_of({"x": {"task": "a", "schedule": (when := crontab(**fields))}}, timezone="Asia/Tokyo")[
        "x"
    ].timing
    when.nowfun = lambda: now

    for due_us in itertools.islice(read_timing(str(timing)).after(int(now.timestamp()) * SECOND), 12):
        now += when.remaining_estimate(now)
        assert due_us == now.timestamp() * SECOND


def test_entries_are_mapped():
    found = schedules_of(
        {
            "every minute": {"task": "a", "schedule": timedelta(minutes=1)},
            "mail/send": {"task": "a", "schedule": 30.0},
            "nightly": {"task": "a", "schedule": crontab(0, 2)},
            "celery.backend_cleanup": {"task": "celery.backend_cleanup", "schedule": 1},
        },
        beat_cron_starting_deadline=3600,
    )

    assert [(name[:10], str(entry.timing), entry.window_us) for name, entry in found.items()] == [
        ("every minu", "every 1m", 365 * DAY),
        ("mail_send_", "every 30s", 365 * DAY),
        ("nightly", "0 2 * * *", HOUR),
    ]


@pytest.mark.parametrize(
    "when",
    [
        5,
        Sunrise(60),
        crontab(nowfun=lambda: datetime(2020, 1, 1, tzinfo=UTC)),
        None,
    ],
    ids=["short", "custom", "nowfun", "missing"],
)
def test_schedule_that_cannot_be_followed_is_refused_except_in_eager_mode(when):
    entries = {"tick": {"task": "a", "schedule": when}}

    with pytest.raises(ConfigError, match="'tick'") as refusal:
        schedules_of(entries)

    assert refusal.value.hint
    assert schedules_of(entries, task_always_eager=True) == {}


@pytest.mark.slow
def test_each_due_time_is_one_job_of_the_task(rig):
    rig.celery.amqp.queues.select_add("reports")

    @rig.task(bind=True)
    def report(self, days, number):
        rig.calls.append((days, number, self.request.delivery_info["routing_key"], bool(self.request.expires)))

    @rig.celery.on_after_finalize.connect(weak=False)
    def add_entries(sender, **_):
        number = BeatLazyFunc(lambda: 7)
        sender.add_periodic_task(3600, report.s(3, number=number), name="hourly", queue="reports", expires=10**8)

    rig.work()
    rig.work(after_s=3600)
    rig.work(after_s=3600)

    assert rig.calls == [(3, 7, "reports", True)] * 2
    assert rig.rows("SELECT handler FROM @delivery") == [("report",)] * 2
    assert len({run.delivery for run in rig.app.schedules.history("hourly")} - {None}) == 2


@pytest.mark.slow
@pytest.mark.parametrize(("stall_s", "sends"), [(0, 1), (11, 2)])
def test_rival_sends_a_due_time_only_after_the_claim_has_expired_and_stores_no_second_job(rig, stall_s, sends):
    rivals, sent = [], []

    def let_rival_run():
        sent.append(True)
        while rivals:
            rig.harness.pass_time(stall_s * SECOND)
            rivals.pop().tick(threading.Event())

    rig.task(do_nothing, name="report")
    rig.celery.conf.beat_schedule = {"x": {"task": "report", "schedule": 3600, "args": [BeatLazyFunc(let_rival_run)]}}
    rig.work()
    rig.harness.pass_time(HOUR)
    rivals.append(create_scheduler(rig.app._internals, lambda: 1))

    create_scheduler(rig.app._internals, lambda: 1).tick(threading.Event())

    assert (rivals, len(sent), rig.job_count("report")) == ([], sends, 1)


@pytest.mark.slow
def test_entry_can_send_another_applications_task(rig):
    rig.celery.conf.beat_schedule = {"x": {"task": "billing.close", "schedule": 3600}}

    rig.work()
    rig.work(after_s=3600)

    assert rig.job_count("billing.close") == 1


@pytest.mark.parametrize("is_workflow", [False, True])
def test_unnamed_entry_is_refused_without_quoting_its_arguments(is_workflow):
    celery = Celery(set_as_current=False, fixups=[])
    sync = celery.task(do_nothing, name="sync", shared=False)
    celery.add_periodic_task(3600, sync.map(["hunter2"]) if is_workflow else sync.s("hunter2"))

    with pytest.raises(ConfigError, match="has no name") as refusal:
        schedules_of(celery.conf.beat_schedule)

    assert "name=" in refusal.value.hint
    assert "hunter2" not in str(refusal.value)

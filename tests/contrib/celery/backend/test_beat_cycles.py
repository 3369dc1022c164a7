"""Beat entries whose crontab differs between processes."""

import random
import threading
from datetime import datetime
from zoneinfo import ZoneInfo

import pytest
from celery.schedules import crontab
from tests.support.celery_bridge_tasks import do_nothing

from redrive.domain.cron_cycle import continues_in_cycle
from redrive.domain.timing import Cron
from redrive.domain.units import DAY, HOUR, MINUTE, SECOND
from redrive.runtime.deployment import describe_deployment
from redrive.runtime.periodic import create_scheduler

pytestmark = pytest.mark.promise("celery-beat")
BERLIN = ZoneInfo("Europe/Berlin")


def load_entry(rig, when):
    """Define the entry again, as a new process does."""
    rig.celery.conf.beat_schedule = {"x": {"task": "report", "schedule": when}}
    rig.app._import_lazy_modules()
    return rig.app._internals


@pytest.mark.slow
def test_daily_entry_runs_once_a_day_while_each_new_worker_has_another_time(rig):
    rig.task(do_nothing, name="report")
    rig.harness.pass_time(DAY - rig.harness.clock() % DAY + MINUTE)
    counts, number = [], 0

    for hours in ([3, 15, 20, 23], [23, 2, 22, 1], [9, 22, 4, 17]):  # workers start at 0, 6, 12 and 18 o'clock
        for hour in hours:
            number += 1
            scheduler = create_scheduler(load_entry(rig, crontab(30, hour)), lambda number=number: number)
            scheduler.tick_now()
            scheduler.tick_now()
            rig.harness.pass_time(6 * HOUR - 2 * MINUTE)
            scheduler.tick(threading.Event())
            count = rig.job_count("report")
            rig.harness.pass_time(2 * MINUTE)
        counts.append(count)

    assert counts == [1, 2, 3]


@pytest.mark.slow
def test_workers_that_differ_only_in_the_moment_are_one_deployment(rig):
    daily, moved, weekly = (
        describe_deployment(load_entry(rig, when)) for when in (crontab(5, 3), crontab(40, 17), crontab(5, 3, "mon"))
    )

    assert daily == moved != weekly


@pytest.mark.parametrize(
    ("pattern", "label", "step_us"),
    [
        ("{minute} * * * *", "%j %H", 20 * MINUTE),
        ("{minute} {hour} * * *", "%j", 7 * HOUR),
        ("{minute} {hour} * * {weekday}", "%G %V", 2 * DAY),
        ("{minute} {hour} {day} * *", "%Y %m", 9 * DAY),
    ],
    ids=["hour", "day", "week", "month"],
)
def test_each_cycle_has_one_run_however_often_it_moves(pattern, label, step_us):
    pick = random.Random(1).randint

    def any_timing():
        return Cron(pattern.format(minute=pick(0, 59), hour=pick(0, 23), weekday=pick(0, 6), day=pick(1, 28)), BERLIN)

    now = int(datetime(2027, 3, 1, tzinfo=BERLIN).timestamp()) * SECOND
    timing, processed_until, runs, cycles = any_timing(), now - 1, [], {}
    for _ in range(100):
        cycles[timing.local(now).strftime(label)] = None
        now += step_us
        while (due_at := next(timing.after(processed_until))) <= now:
            runs.append(timing.local(due_at).strftime(label))
            processed_until = due_at
        old, timing = timing, any_timing()
        processed_until = continues_in_cycle(old, timing, max(now, processed_until))

    assert runs[: len(cycles) - 1] == list(cycles)[:-1]


def test_another_frequency_or_zone_is_another_cycle():
    daily = Cron("5 3 * * *")

    for other in (Cron("5 3 * * 1"), Cron("5 3,15 * * *"), Cron("*/5 3 * * *"), Cron("5 4 * * *", BERLIN)):
        assert continues_in_cycle(daily, other, DAY) is None

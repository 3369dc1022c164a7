"""A Celery application on ``redrive worker``, against ``celery worker`` on RabbitMQ. Both have 16 processes."""

import sys
from collections.abc import Sequence
from functools import partial
from typing import Any

from celery import Celery

from benchmarks.saas.application import application
from benchmarks.saas.conditions import LONGER_JOBS, SYNC_SLOTS
from benchmarks.saas.jobs import short_jobs
from benchmarks.saas.queues import HISTORY, WORKERS, CeleryRabbitQueue, RedriveQueue
from benchmarks.saas.rig import Rig
from benchmarks.scenario import Row, Scenario
from redrive import Redrive
from redrive.contrib.celery import run_on


class CeleryOnRedriveQueue(RedriveQueue):
    template = "celery_on_redrive"
    concurrency = SYNC_SLOTS

    def enqueue_history(self, app: Redrive) -> None:
        self._send(app.url, range(HISTORY))

    def worker_command(self) -> Sequence[str]:
        return sys.executable, "-m", "redrive", "worker", "--app", f"{WORKERS}.celery_on_redrive:ledger_app"

    def enqueue(self, numbers: range, connection: Any = None, **options: Any) -> None:
        self._send(self.local_url, numbers)

    def _send(self, url: str, numbers: range) -> None:
        with application(url) as app, Celery(set_as_current=False) as celery_app:
            run_on(celery_app, app)
            for number in numbers:
                celery_app.send_task(self.handler(number), (number,))


_row = partial(Row, baseline_title="Celery on RabbitMQ")
SCENARIO = Scenario(
    rows=[
        _row("short", "Tasks of 5 to 50 ms", "short_redrive", baseline="short_celery", target=0.7),
        _row("long", "Tasks of 50 to 500 ms", "long_redrive", baseline="long_celery", target=0.9),
        _row(
            "memory",
            "Memory of all the worker's processes (PSS)",
            "short_redrive",
            baseline="short_celery",
            figure="memory_mb",
            format="{:,.0f} MB",
            at_most=1.5,
        ),
    ],
    workloads={
        f"{length}_{name}": partial(short_jobs, system=system, duration_factor=factor)
        for length, factor in (("short", 1), ("long", LONGER_JOBS))
        for name, system in (("redrive", CeleryOnRedriveQueue), ("celery", CeleryRabbitQueue))
    },
    setup=partial(Rig, needs_node=False),
    runs=1,
)

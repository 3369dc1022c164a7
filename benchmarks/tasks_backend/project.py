"""A Django project with 200 tasks, each of which stores the time at which it starts.

With the argument ``worker``, this module runs a worker. With ``producer``, it enqueues the jobs of each input line
``steady|burst FIRST LAST``, and prints the times of the calls.
"""

from __future__ import annotations

import json
import os
import sys
import time
from pathlib import Path
from typing import Any

import django
from django.conf import settings
from django.core.management import call_command
from django.db import transaction
from django.tasks import task
from psycopg.conninfo import conninfo_to_dict

from benchmarks.support.worker_command import start_times

TASKS = 200
INTERVAL_S = 0.04


def declare_tasks() -> list[Any]:
    started_at, tasks = start_times(Path()), []
    for index in range(TASKS):

        def run(number: int) -> None:
            started_at[number] = time.monotonic()

        run.__name__ = run.__qualname__ = f"task_{index}"
        tasks.append(task(run))
    return tasks


def enqueue_steadily(tasks: list[Any], numbers: range) -> list[float]:
    """Enqueue one job at a time, and return when each call began."""
    times = []
    for number in numbers:
        times.append(time.monotonic())
        tasks[number % TASKS].enqueue(number)
        time.sleep(INTERVAL_S)
    return times


@transaction.atomic
def enqueue_at_once(tasks: list[Any], numbers: range) -> list[float]:
    for number in numbers:
        tasks[number % TASKS].enqueue(number)
    return [time.monotonic()] * len(numbers)


def main(role: str) -> None:
    options = conninfo_to_dict(os.environ["BENCH_URL"])
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": options.pop("dbname"), "OPTIONS": options}
    settings.configure(
        INSTALLED_APPS=["redrive.contrib.django"],
        DATABASES={"default": database},
        TASKS={"default": {"BACKEND": "redrive.contrib.django.backend.RedriveBackend"}},
    )
    django.setup()
    from redrive.contrib.django import app

    tasks = declare_tasks()
    app.init()
    if role == "worker":
        call_command("redrive", "worker")
        return
    for line in sys.stdin:
        manner, first, last = line.split()
        enqueue = enqueue_steadily if manner == "steady" else enqueue_at_once
        print(json.dumps(enqueue(tasks, range(int(first), int(last)))), flush=True)


if __name__ == "__main__":
    main(sys.argv[1])

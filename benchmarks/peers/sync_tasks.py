"""``*_sync_celery`` and ``*_sync_dramatiq``: a sync task with one ``int`` argument, at each queue's default settings.

Each queue is filled, drained by its own worker command without options, and timed from its first task to its last.
Celery and Dramatiq start one process per core and use Redis without an append-only file, which is Redis's default.
redrive starts one process and syncs every commit to disk. CPU time covers the worker's processes only.
"""

from __future__ import annotations

import argparse
import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.support.common import Figures, child
from benchmarks.support.worker_command import check_ledger, new_ledger, running, start_times, wait_until


def task_function(folder: Path) -> Callable[[int], None]:
    started = start_times(folder)

    def record(n: int) -> None:
        started[n] = time.monotonic()

    return record


def redrive_app(url: str, folder: Path) -> tuple[Any, Any]:
    from redrive import Redrive

    app = Redrive(url)
    return app, app.task(name="record")(task_function(folder))


def celery_app(url: str, folder: Path) -> tuple[Any, Any]:
    from celery import Celery

    app = Celery(broker=url)
    return app, app.task(name="record")(task_function(folder)).delay


def dramatiq_app(url: str, folder: Path) -> tuple[Any, Any]:
    import dramatiq
    from dramatiq.brokers.redis import RedisBroker

    broker = RedisBroker(url=url)
    dramatiq.set_broker(broker)
    return broker, dramatiq.actor(task_function(folder)).send


QUEUES = {
    "redrive": (redrive_app, "redrive worker --app sync_tasks:redrive"),
    "celery": (celery_app, "celery --app sync_tasks:celery worker"),
    "dramatiq": (dramatiq_app, "dramatiq sync_tasks:dramatiq"),
}


def __getattr__(name: str) -> Any:
    """Build the application that a worker command names, so that each worker imports only its own queue."""
    if name not in QUEUES:
        raise AttributeError(name)
    app = globals()[name] = QUEUES[name][0](os.environ["BENCH_URL"], Path.cwd())[0]
    return app


def drain(queue: str, url: str, folder: Path) -> Figures:
    from benchmarks.support.measure import family_cpu_s

    started = start_times(folder)
    with running(QUEUES[queue][1], folder, url) as worker:
        wait_until(lambda: any(started), worker)
        cpu, remaining = family_cpu_s(worker.pid), started.tolist().count(0)
        wait_until(lambda: all(reversed(started)), worker)
        cpu = family_cpu_s(worker.pid) - cpu
    return {"value": len(started) / (max(started) - min(started)), "cpu_us": cpu / max(remaining, 1) * 1e6}


def ours(database: str, arguments: argparse.Namespace) -> Figures:
    folder = arguments.file.parent
    start_times(folder, arguments.count)
    with new_ledger(database, arguments) as url:
        app, task = redrive_app(url, folder)
        with app:
            app.init()
            for first in range(0, arguments.count, 1000):
                app.enqueue_many([task.spec(n) for n in range(first, min(first + 1000, arguments.count))])
            figures = drain("redrive", url, folder)
            check_ledger(app, delivered=arguments.count, verify=arguments.check)
    return figures


@contextmanager
def default_redis() -> Iterator[str]:
    import postgres_server  # noqa: F401 - makes tests.support.services importable
    from redis import Redis
    from tests.support.services.brokers import RedisServer

    with RedisServer() as server, Redis.from_url(server.url) as client:
        client.config_set("appendonly", "no")
        yield server.url


def peer(queue: str, arguments: argparse.Namespace) -> Figures:
    folder = arguments.file.parent
    start_times(folder, arguments.count)
    with default_redis() as url:
        _, enqueue = QUEUES[queue][0](url, folder)
        for n in range(arguments.count):
            enqueue(n)
        return drain(queue, url, folder)


if __name__ == "__main__":
    child(
        {database: partial(ours, database) for database in ("sqlite", "postgres")}
        | {queue: partial(peer, queue) for queue in ("celery", "dramatiq")}
    )

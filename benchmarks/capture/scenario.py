"""The cost of ``capture`` in a prefork Celery worker, on private Redis servers.

``success`` compares the rate of tasks that do nothing, the worst case, with and without capture on a SQLite ledger. Two
workers take turns to drain a short queue, because a machine's speed drifts by more than the effect within seconds.

``outage`` fails tasks while a PostgreSQL ledger is stopped, and measures the memory of the worker's main process. It
then starts PostgreSQL, and waits for the same worker to store the failures.
"""

import contextlib
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import psutil
import redis
from celery import Celery
from tests.support.services.postgres import PostgresServer

from benchmarks.scenario import Context, Figures, Row, RunFailed, Scenario
from benchmarks.support.redis_server import VolatileRedis
from redrive import Redrive

TASKS_PER_TURN, TURNS = 300, 80
FAILURES = 20_000
"""Twice as many as a worker's buffer can hold."""
WARM_UP_TASKS = 20
OUTAGE_BATCHES = 20
REPORT_QUEUES = "redrive.celery.*unsaved"
TIMEOUT_S = 600
APPLICATION = """\
import logging, os, pathlib, time
from celery import Celery

celery_app = Celery("shop", broker=os.environ["BROKER"])
logging.getLogger("celery.app.trace").setLevel(logging.CRITICAL)
if os.environ["CAPTURE"] == "1":
    from redrive import Redrive
    from redrive.contrib.celery import capture

    capture(celery_app, Redrive(os.environ["LEDGER"]))


@celery_app.task
def succeed(number):
    pass


@celery_app.task
def fail(number):
    raise ValueError(number)


@celery_app.task
def mark(name):
    pathlib.Path(name + ".tmp").write_text(str(time.time()))
    os.rename(name + ".tmp", name)
"""


def build_backlog(url: str, tasks: int) -> list[bytes]:
    """Return the messages of one run, in the order in which the worker receives them."""
    with Celery(broker=url, set_as_current=False) as producer, redis.Redis.from_url(url) as client:
        for mark, count in (("started", WARM_UP_TASKS), ("finished", tasks)):
            for number in range(count):
                producer.send_task("shop.succeed", (number,))
            producer.send_task("shop.mark", (mark,))
        return list(reversed(client.lrange("celery", 0, -1)))


@dataclass
class CeleryWorker:
    """A running worker and its broker."""

    process: subprocess.Popen[bytes]
    folder: Path
    broker_url: str
    client: redis.Redis

    def wait_until(self, condition: Callable[[], bool], interval_s: float = 0.05) -> None:
        """Wait for a condition. Raises ``RunFailed`` if the worker stops or takes too long."""
        deadline = time.monotonic() + TIMEOUT_S
        while not condition():
            if self.process.poll() is not None or time.monotonic() > deadline:
                raise RunFailed(f"the worker did not finish:\n{(self.folder / 'celery.log').read_text()[-5000:]}")
            time.sleep(interval_s)

    def drain(self, backlog: list[bytes]) -> float:
        """Run a backlog, and return the seconds between its two marks."""
        finished = self.folder / "finished"
        finished.unlink(missing_ok=True)
        self.client.lpush("celery", *backlog)
        self.wait_until(finished.exists)
        return float(finished.read_text()) - float((self.folder / "started").read_text())

    def resident_mib(self) -> float:
        """Return the resident memory of the main process."""
        return psutil.Process(self.process.pid).memory_info().rss / 2**20


@contextlib.contextmanager
def start_worker(*, with_capture: bool, ledger: str | None = None) -> Iterator[CeleryWorker]:
    """Start a worker with its own Redis and, by default, its own SQLite ledger. Wait until it has run a task."""
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        url = stack.enter_context(VolatileRedis()).url
        client = stack.enter_context(redis.Redis.from_url(url))
        (folder / "shop.py").write_text(APPLICATION)
        ledger = ledger or f"sqlite:///{folder}/redrive.db"
        with Redrive(ledger) as app:
            app.init()
        quiet = ("--without-gossip", "--without-mingle", "--without-heartbeat")
        command = (sys.executable, "-m", "celery", "-A", "shop", "--quiet", "worker", "--concurrency", "2", *quiet)
        environment = {**os.environ, "BROKER": url, "LEDGER": ledger, "CAPTURE": str(int(with_capture))}
        output = stack.enter_context((folder / "celery.log").open("wb"))
        process = subprocess.Popen(command, cwd=folder, env=environment, stdout=output, stderr=output)
        stack.enter_context(process)
        stack.callback(process.terminate)
        worker = CeleryWorker(process=process, folder=folder, broker_url=url, client=client)
        with Celery(broker=url, set_as_current=False) as producer:
            producer.send_task("shop.mark", ("ready",))
        worker.wait_until((folder / "ready").exists)
        yield worker


def measure_success(context: Context) -> Figures:
    """Return the median slowdown of successful tasks."""
    turns = context.scaled(TURNS, minimum=2)
    with VolatileRedis() as server:
        backlog = build_backlog(server.url, TASKS_PER_TURN)
    with start_worker(with_capture=False) as plain, start_worker(with_capture=True) as capturing:
        _warm_up, *pairs = [(plain.drain(backlog), capturing.drain(backlog)) for _ in range(turns + 1)]
    return {"slowdown": statistics.median(1 - plain_s / capturing_s for plain_s, capturing_s in pairs)}


def fail_tasks(worker: CeleryWorker, failures: int) -> list[float]:
    """Fail tasks in batches, and return the worker's memory in MiB after each batch has reached the report queue."""
    with Celery(broker=worker.broker_url, set_as_current=False) as producer:
        task_id = producer.send_task("shop.fail", (0,), queue="template").id
    template = worker.client.rpop("template").decode().replace('"template"', '"celery"')
    delivery_tag = json.loads(template)["properties"]["delivery_tag"]
    samples, sent = [], 0
    for batch in range(min(failures, OUTAGE_BATCHES)):
        # Copies of one message leave the CPU to the worker.
        new_ids = [str(uuid.uuid4()) for _ in range(batch, failures, OUTAGE_BATCHES)]
        messages = [template.replace(task_id, new_id).replace(delivery_tag, new_id) for new_id in new_ids]
        worker.client.lpush("celery", *messages)
        sent += len(messages)
        worker.wait_until(lambda sent=sent: sum(map(worker.client.llen, worker.client.keys(REPORT_QUEUES))) >= sent)
        samples.append(worker.resident_mib())
    return samples


def measure_outage(context: Context) -> Figures:
    """Return the memory used during a ledger outage, and check that every failure is stored afterwards."""
    failures = context.scaled(FAILURES)
    with PostgresServer.start() as postgres, start_worker(with_capture=True, ledger=postgres.url()) as worker:
        postgres.stop()
        samples = fail_tasks(worker, failures)
        redis_bytes = sum(worker.client.memory_usage(key, samples=0) for key in worker.client.keys(REPORT_QUEUES))

        def count_letters() -> int:
            return int(postgres.value("SELECT count(*) FROM redrive.dead_letter"))

        postgres.start_again()
        worker.wait_until(lambda: count_letters() >= failures and not worker.client.keys(REPORT_QUEUES), interval_s=1)
        letters, tasks = count_letters(), postgres.value("SELECT count(DISTINCT key) FROM redrive.delivery")
    if not letters == tasks == failures:
        raise RunFailed(f"{failures} failures were stored as {letters} dead letters of {tasks} tasks")
    return {"growth_mib": max(samples) - samples[0], "redis_kb": redis_bytes / failures / 1000}


SCENARIO = Scenario(
    rows=[
        Row("slowdown", "Slowdown of successful no-op tasks", "success", "slowdown", "{:.1%}", at_most=0.05),
        Row(
            "worker_memory",
            f"Worker's memory growth over {FAILURES:,} failures during a ledger outage",
            "outage",
            "growth_mib",
            "{:.1f} MiB",
            at_most=1,
        ),
        Row("redis_memory", "Redis memory per failure in that outage", "outage", "redis_kb", "{:.1f} kB"),
    ],
    workloads={"success": measure_success, "outage": measure_outage},
    runs=1,
)

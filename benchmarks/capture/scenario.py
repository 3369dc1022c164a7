"""The cost of ``capture`` in a prefork Celery worker, on private Redis servers.

``success`` compares the rate of tasks that do nothing, the worst case, with and without capture on a SQLite ledger. Two
workers take turns to drain a short queue, because a machine's speed drifts by more than the effect within seconds.

``outage`` fails tasks while a PostgreSQL ledger is stopped, and measures the memory of the worker's main process. It
then starts PostgreSQL, and waits for the same worker to store the failures.

Exit status 1: a target was missed.

    python benchmarks/celery_capture.py [--only success|outage] [--tasks 300] [--runs 80] [--failures 100000]
"""

from __future__ import annotations

import argparse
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

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from tests.support.services.brokers import RedisServer
from tests.support.services.postgres import PostgresServer

from redrive import Redrive

MAX_SLOWDOWN = 0.05
MAX_GROWTH_MIB = 5
WARM_UP_TASKS = 20
OUTAGE_BATCHES = 20
REPORT_QUEUE = "redrive.celery.unsaved"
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


class VolatileRedis(RedisServer):
    """Redis without an append-only file, which is its default."""

    extra_options = ("--appendonly", "no")


@dataclass
class CeleryWorker:
    """A running worker and its broker."""

    process: subprocess.Popen[bytes]
    folder: Path
    broker_url: str
    client: redis.Redis

    def wait_until(self, condition: Callable[[], bool], interval_s: float = 0.05) -> None:
        """Wait for a condition. Exit if the worker stops or takes too long."""
        deadline = time.monotonic() + TIMEOUT_S
        while not condition():
            if self.process.poll() is not None or time.monotonic() > deadline:
                raise SystemExit(f"the worker did not finish:\n{(self.folder / 'celery.log').read_text()[-5000:]}")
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


def measure_success(tasks: int, runs: int) -> bool:
    """Print the slowdown of successful tasks, and return whether it meets the target."""
    with VolatileRedis() as server:
        backlog = build_backlog(server.url, tasks)
    with start_worker(with_capture=False) as plain, start_worker(with_capture=True) as capturing:
        _warm_up, *pairs = [(plain.drain(backlog), capturing.drain(backlog)) for _ in range(runs + 1)]
    for label, durations in zip(("without capture", "with capture"), zip(*pairs, strict=True), strict=True):
        print(f"{label:<16} {tasks / statistics.median(durations):>7,.0f}/s")
    slowdown = statistics.median(1 - plain_s / capturing_s for plain_s, capturing_s in pairs)
    print(f"capture slows successful tasks by {slowdown:.1%} (target: under {MAX_SLOWDOWN:.0%})")
    return slowdown < MAX_SLOWDOWN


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
        worker.wait_until(lambda sent=sent: worker.client.llen(REPORT_QUEUE) >= sent)
        samples.append(worker.resident_mib())
    return samples


def measure_outage(failures: int) -> bool:
    """Print the worker's memory during a ledger outage, and return whether it was flat and every failure was stored."""
    with PostgresServer.start() as postgres, start_worker(with_capture=True, ledger=postgres.url()) as worker:
        postgres.stop()
        started = time.monotonic()
        samples = fail_tasks(worker, failures)
        print(f"{failures:,} tasks failed during the outage, at {failures / (time.monotonic() - started):,.0f}/s")
        print(f"worker memory: {samples[0]:.1f} MiB after the first batch, and at most {max(samples):.1f} MiB")
        growth = max(samples) - samples[0]
        print(f"growth: {growth:.1f} MiB (target: under {MAX_GROWTH_MIB} MiB)")
        print(f"Redis memory: {worker.client.memory_usage(REPORT_QUEUE, samples=0) / failures:,.0f} bytes per failure")

        def count_letters() -> int:
            return int(postgres.value("SELECT count(*) FROM redrive.dead_letter"))

        postgres.start_again()
        started = time.monotonic()
        worker.wait_until(lambda: count_letters() >= failures and not worker.client.llen(REPORT_QUEUE), interval_s=1)
        letters, tasks = count_letters(), postgres.value("SELECT count(DISTINCT key) FROM redrive.delivery")
        print(f"{letters:,} dead letters of {tasks:,} tasks stored {time.monotonic() - started:.0f} s after the outage")
        print(f"worker memory after storing them: {worker.resident_mib():.1f} MiB")
    return growth < MAX_GROWTH_MIB and letters == tasks == failures


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=("success", "outage"), help="run one workload")
    parser.add_argument("--tasks", type=int, default=300, help="successful tasks per run")
    parser.add_argument("--runs", type=int, default=80, help="runs with and without capture")
    parser.add_argument("--failures", type=int, default=100_000, help="tasks that fail during the outage")
    arguments = parser.parse_args()
    is_fast = arguments.only == "outage" or measure_success(arguments.tasks, arguments.runs)
    survives_outage = arguments.only == "success" or measure_outage(arguments.failures)
    return 0 if is_fast and survives_outage else 1


if __name__ == "__main__":
    sys.exit(main())

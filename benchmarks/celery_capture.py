"""The rate of successful Celery tasks with and without ``capture``, in a prefork worker on Redis.

The tasks do nothing, which is the worst case for capture. Runs alternate, and each drains a full queue. Uses a private
Redis and a SQLite ledger. Exit status 1: capture slowed the median run by 5% or more.

    python benchmarks/celery_capture.py [--tasks 10000] [--runs 7]
"""

from __future__ import annotations

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import redis
from celery import Celery

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from tests.services.brokers import RedisServer

from redrive import Redrive

MAX_SLOWDOWN = 0.05
WARM_UP_TASKS = 200
TIMEOUT_S = 600
APPLICATION = """\
import os, pathlib, time
from celery import Celery

celery_app = Celery("shop", broker=os.environ["BROKER"])
if os.environ["CAPTURE"] == "1":
    from redrive import Redrive
    from redrive.contrib.celery import capture

    capture(celery_app, Redrive())


@celery_app.task
def succeed(number):
    pass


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


def measure(url: str, backlog: list[bytes], tasks: int, *, with_capture: bool) -> float:
    """Drain the backlog with a new worker, and return the tasks per second."""
    with tempfile.TemporaryDirectory() as name, redis.Redis.from_url(url) as client:
        folder = Path(name)
        client.flushdb()
        client.lpush("celery", *backlog)
        (folder / "shop.py").write_text(APPLICATION)
        with Redrive(f"sqlite:///{folder}/redrive.db") as app:
            app.init()
        quiet = ("--without-gossip", "--without-mingle", "--without-heartbeat")
        command = (sys.executable, "-m", "celery", "-A", "shop", "--quiet", "worker", "--concurrency", "2", *quiet)
        environment = {**os.environ, "BROKER": url, "CAPTURE": str(int(with_capture))}
        log = folder / "celery.log"
        with (
            log.open("wb") as output,
            subprocess.Popen(command, cwd=folder, env=environment, stdout=output, stderr=output) as worker,
        ):
            deadline = time.monotonic() + TIMEOUT_S
            try:
                while not (folder / "finished").exists():
                    if worker.poll() is not None or time.monotonic() > deadline:
                        raise SystemExit(f"the worker did not finish:\n{log.read_text()}")
                    time.sleep(0.1)
            finally:
                worker.terminate()
        return tasks / (float((folder / "finished").read_text()) - float((folder / "started").read_text()))


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tasks", type=int, default=10_000, help="tasks per run")
    parser.add_argument("--runs", type=int, default=7, help="runs of each variant")
    arguments = parser.parse_args()
    rates: dict[bool, list[float]] = {False: [], True: []}
    with RedisServer() as server:
        backlog = build_backlog(server.url, arguments.tasks)
        for run in range(arguments.runs):
            for with_capture in (False, True) if run % 2 == 0 else (True, False):
                rates[with_capture].append(measure(server.url, backlog, arguments.tasks, with_capture=with_capture))
    for with_capture, samples in rates.items():
        label = "with capture" if with_capture else "without capture"
        print(f"{label:<16} {statistics.median(samples):>7,.0f}/s  runs: {json.dumps(list(map(round, samples)))}")
    slowdown = 1 - statistics.median(rates[True]) / statistics.median(rates[False])
    print(f"capture slows successful tasks by {slowdown:.1%} (target: under {MAX_SLOWDOWN:.0%})")
    return 0 if slowdown < MAX_SLOWDOWN else 1


if __name__ == "__main__":
    sys.exit(main())

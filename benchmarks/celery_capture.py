"""The rate of successful Celery tasks with and without ``capture``, in a prefork worker on Redis.

The tasks do nothing, which is the worst case for capture. Two workers take turns to drain a short queue, because a
machine's speed drifts by more than the effect within seconds. Uses private Redis servers and a SQLite ledger. Exit
status 1: capture slowed the median pair of runs by 5% or more.

    python benchmarks/celery_capture.py [--tasks 300] [--runs 80]
"""

from __future__ import annotations

import argparse
import contextlib
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import redis
from celery import Celery

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from tests.support.services.brokers import RedisServer

from redrive import Redrive

MAX_SLOWDOWN = 0.05
WARM_UP_TASKS = 20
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


@contextlib.contextmanager
def start_worker(backlog: list[bytes], *, with_capture: bool) -> Iterator[Callable[[], float]]:
    """Start a worker with its own Redis. Yield a function that has it drain the backlog, and returns the seconds."""
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        url = stack.enter_context(RedisServer()).url
        client = stack.enter_context(redis.Redis.from_url(url))
        (folder / "shop.py").write_text(APPLICATION)
        with Redrive(f"sqlite:///{folder}/redrive.db") as app:
            app.init()
        quiet = ("--without-gossip", "--without-mingle", "--without-heartbeat")
        command = (sys.executable, "-m", "celery", "-A", "shop", "--quiet", "worker", "--concurrency", "2", *quiet)
        environment = {**os.environ, "BROKER": url, "CAPTURE": str(int(with_capture))}
        log, finished = folder / "celery.log", folder / "finished"
        output = stack.enter_context(log.open("wb"))
        worker = subprocess.Popen(command, cwd=folder, env=environment, stdout=output, stderr=output)
        stack.enter_context(worker)
        stack.callback(worker.terminate)

        def drain() -> float:
            finished.unlink(missing_ok=True)
            client.lpush("celery", *backlog)
            deadline = time.monotonic() + TIMEOUT_S
            while not finished.exists():
                if worker.poll() is not None or time.monotonic() > deadline:
                    raise SystemExit(f"the worker did not finish:\n{log.read_text()}")
                time.sleep(0.05)
            return float(finished.read_text()) - float((folder / "started").read_text())

        drain()  # waits for the worker to start
        yield drain


def main() -> int:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tasks", type=int, default=300, help="tasks per run")
    parser.add_argument("--runs", type=int, default=80, help="runs of each variant")
    arguments = parser.parse_args()
    with RedisServer() as server:
        backlog = build_backlog(server.url, arguments.tasks)
    with start_worker(backlog, with_capture=False) as plain, start_worker(backlog, with_capture=True) as capturing:
        pairs = [(plain(), capturing()) for _ in range(arguments.runs)]
    for label, durations in zip(("without capture", "with capture"), zip(*pairs, strict=True), strict=True):
        print(f"{label:<16} {arguments.tasks / statistics.median(durations):>7,.0f}/s")
    slowdown = statistics.median(1 - plain_s / capturing_s for plain_s, capturing_s in pairs)
    print(f"capture slows successful tasks by {slowdown:.1%} (target: under {MAX_SLOWDOWN:.0%})")
    return 0 if slowdown < MAX_SLOWDOWN else 1


if __name__ == "__main__":
    sys.exit(main())

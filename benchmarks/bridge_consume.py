"""Consumes a RabbitMQ queue into a no-op handler, with redrive and with Celery. The target is twice Celery's rate.

Each worker is one process, drains a queue of persistent messages, and is timed from its first job to its last. redrive
uses its defaults and a SQLite ledger on disk. Celery uses the solo pool, no result backend, late acknowledgements and
the same prefetch as redrive.
"""

from __future__ import annotations

import argparse
import json
import multiprocessing
import secrets
import sys
import tempfile
import time
from collections.abc import Callable
from multiprocessing.connection import Connection
from pathlib import Path

import kombu
from celery import Celery
from common import assert_all_delivered, ledger_url

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from tests.support.services.brokers import RabbitServer

from redrive import Redrive

BUILD = Path(__file__).resolve().parent.parent / "build"
TIMEOUT_S = 300


class Stopwatch:
    """Counts jobs, and sends the rate and CPU time to the parent process after the last one."""

    def __init__(self, count: int, parent: Connection) -> None:
        self.count, self._parent, self._seen = count, parent, 0

    def tick(self) -> None:
        """Count one job."""
        self._seen += 1
        if self._seen == 1:
            self._wall, self._cpu = time.perf_counter(), time.process_time()
        if self._seen == self.count:
            wall, cpu = time.perf_counter() - self._wall, time.process_time() - self._cpu
            self._parent.send({"per_second": round(self.count / wall), "cpu_us": round(cpu / self.count * 1e6)})


def wait_until_stored(url: str, queue: str, count: int) -> None:
    """Wait until the broker has every message, so that publishing does not overlap the measurement."""
    with kombu.Connection(url) as connection:
        while connection.default_channel.queue_declare(queue, passive=True).message_count < count:
            time.sleep(0.1)


def run_redrive(url: str, queue: str, watch: Stopwatch) -> None:
    """Fill the queue and run a redrive worker until SIGTERM."""
    with kombu.Connection(url) as connection:
        producer = connection.Producer()
        for number in range(watch.count):
            producer.publish({"order": number}, queue, message_id=secrets.token_hex(16))
        wait_until_stored(url, queue, watch.count)
    source = {"kind": "rabbitmq", "url": url, "dead": f"{queue}.dead", "consume": "noop"}
    BUILD.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=BUILD) as folder:
        path = Path(folder) / "ledger.db"
        with Redrive(ledger_url(path), queues={queue: source}) as app:
            app.init()

            @app.handler("noop")
            async def noop(ctx: object, payload: object) -> None:
                watch.tick()

            app.run()
        assert_all_delivered(path, watch.count)


def run_celery(url: str, queue: str, watch: Stopwatch) -> None:
    """Fill the queue and run a Celery worker until SIGTERM."""
    app = Celery(broker=url)
    app.conf.update(
        task_default_queue=queue,
        task_acks_late=True,
        task_ignore_result=True,
        worker_prefetch_multiplier=500,
        worker_enable_remote_control=False,
    )

    @app.task(name="noop")
    def noop(payload: object) -> None:
        watch.tick()

    for number in range(watch.count):
        noop.delay({"order": number})
    wait_until_stored(url, queue, watch.count)
    options = "--pool solo --concurrency 1 --without-gossip --without-mingle --without-heartbeat"
    app.worker_main(["--quiet", "worker", *options.split()])


def measure(run: Callable[[str, str, Stopwatch], None], url: str, count: int) -> dict[str, int]:
    """Run one worker in its own process, on a new queue."""
    queue, context = f"bench-{secrets.token_hex(6)}", multiprocessing.get_context("spawn")
    results, sender = context.Pipe(duplex=False)
    worker = context.Process(target=run, args=(url, queue, Stopwatch(count, sender)))
    with kombu.Connection(url) as connection:
        connection.default_channel.queue_declare(queue, durable=True, auto_delete=False)
        worker.start()
        sender.close()
        try:
            figures = results.recv() if results.poll(TIMEOUT_S) else None
        finally:
            worker.terminate()
            worker.join(60)
            worker.kill()
            connection.default_channel.queue_delete(queue)
    if figures is None or worker.exitcode != 0:
        raise SystemExit(f"{run.__name__} did not finish (exit code {worker.exitcode})")
    return figures


def compare(url: str, count: int) -> None:
    """Measure both workers and print one line of JSON."""
    ours, peer = measure(run_redrive, url, count), measure(run_celery, url, count)
    ratio = round(ours["per_second"] / peer["per_second"], 2)
    print(json.dumps({"messages": count, "redrive": ours, "celery": peer, "ratio": ratio, "target": 2}))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=10_000, help="messages per worker")
    parser.add_argument("--url", help="a running RabbitMQ server (default: start a private one)")
    arguments = parser.parse_args()
    if arguments.url:
        compare(arguments.url, arguments.count)
    else:
        with RabbitServer() as server:
            compare(server.url, arguments.count)

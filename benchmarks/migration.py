"""The longest stall that ``redrive ledger migrate`` causes in an application that shares the ledger's database.

    .venv/bin/python benchmarks/migration.py [--deliveries 400000] [--runs 10] [--rate 20] [--migrator COMMIT]

Two workers and an application run an earlier release, 2 ms from a durable PostgreSQL server. Each of the application's
transactions inserts an order, publishes an event and enqueues a job. A quarter of the ledger's deliveries are due
tomorrow, and the others are finished. ``--migrator`` migrates with another commit's code, for comparison.

Exit status 1: a migration or a transaction failed, an order's job or webhook is missing, or a transaction took 500 ms.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from typing import NamedTuple

import growth_fill
from common import Sink
from delay_proxy import delayed
from postgres_server import benchmark_server
from tests.compatibility.record import extract
from tests.support.services.postgres import PostgresServer
from tests.support.services.process import wait_until

HERE = Path(__file__).resolve().parent
MAX_STALL_S = 0.5
ROUND_TRIP_S = 0.002
WORKERS = 2
WARM_UP_ORDERS = 60
APPLICATION = str(HERE / "migration_app.py")


class RunResult(NamedTuple):
    is_migrated: bool
    migration_s: float
    transactions: int
    failed: int
    missing: int
    """Orders whose job did not take effect exactly once, plus webhooks that did not arrive."""
    usual_s: float
    """The median duration of a transaction before the migration."""
    longest_s: float
    """The longest duration of a transaction that overlapped the migration."""

    @property
    def has_passed(self) -> bool:
        return self.is_migrated and not self.failed and not self.missing and self.longest_s < MAX_STALL_S


@contextmanager
def running(folder: Path, source: Path, url: str, *arguments: str) -> Iterator[subprocess.Popen[str]]:
    """Run Python with the redrive in ``source``, and stop it when the block ends."""
    environment = {**os.environ, "PYTHONPATH": f"{source}{os.pathsep}{HERE}", "REDRIVE_LEDGER": url}
    with subprocess.Popen(
        [sys.executable, *arguments],
        cwd=folder,
        env=environment,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        try:
            yield process
        finally:
            process.terminate()


def run_once(
    server: PostgresServer, template: str, sink: Sink, folder: Path, old: Path, migrator: Path, rate: int
) -> RunResult:
    database = server.create_database(template=template)
    earlier_posts = sink.posts()
    with ExitStack() as stack:
        conn = stack.enter_context(server.connect(database))
        conn.execute("CHECKPOINT")

        def count(condition: str) -> int:
            return int(conn.execute(f"SELECT count(*) FROM orders WHERE {condition}".encode()).fetchall()[0][0])

        def missing() -> int:
            return count("points <> 1") + max(0, count("true") - (sink.posts() - earlier_posts))

        port = stack.enter_context(delayed(server.port, ROUND_TRIP_S))
        url = server.url(database).replace(f":{server.port}/", f":{port}/")
        for _ in range(WORKERS):
            stack.enter_context(
                running(folder, old, url, "-m", "redrive", "worker", "-q", "--app", "migration_app:app")
            )
        application = stack.enter_context(running(folder, old, url, APPLICATION, "traffic", str(rate)))
        wait_until(
            "the workers keep up", lambda: count("points = 1") >= WARM_UP_ORDERS and missing() < rate, timeout_s=120
        )
        started_at = time.time()
        with running(folder, migrator, url, "-m", "redrive", "migrate", "-q") as migration:
            migration.communicate(timeout=900)
        ended_at = time.time()
        orders = count("true")
        wait_until("more orders are placed", lambda: count("true") >= orders + rate, timeout_s=60)
        transactions = json.loads(application.communicate(timeout=60)[0])
        deadline = time.monotonic() + 120
        while missing() and time.monotonic() < deadline:
            time.sleep(0.2)
        result = RunResult(
            is_migrated=migration.returncode == 0,
            migration_s=ended_at - started_at,
            transactions=len(transactions),
            failed=sum(error is not None for _, _, error in transactions),
            missing=missing(),
            usual_s=median(end - start for start, end, _ in transactions if end < started_at),
            longest_s=max(end - start for start, end, _ in transactions if end >= started_at),
        )
    server.drop_database(database)
    return result


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--deliveries", type=int, default=400_000)
    parser.add_argument("--runs", type=int, default=10)
    parser.add_argument("--rate", type=int, default=20, help="transactions per second")
    parser.add_argument("--release", default="1167db8", help="the commit to upgrade from")
    parser.add_argument("--migrator", help="the commit to upgrade to (default: the working tree)")
    options = parser.parse_args()
    results = []
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        for commit in filter(None, (options.release, options.migrator)):
            extract(commit, folder / commit)
        old = folder / options.release / "src"
        migrator = folder / options.migrator / "src" if options.migrator else HERE.parent / "src"
        server = stack.enter_context(benchmark_server(folder))
        sink = Sink(folder)
        stack.callback(sink.stop)
        os.environ["SINK_PORT"] = str(sink.port)
        template = server.create_database()
        url = server.url(template)
        with running(folder, old, url, APPLICATION, "prepare") as preparation:
            if preparation.wait(60):
                return 1
        growth_fill.fill(url, options.deliveries * 3 // 4, "history", finished=True)
        growth_fill.fill(url, options.deliveries // 4, "award-points", delay_us=growth_fill.DAY_US)
        growth_fill.settle(url)
        for number in range(1, options.runs + 1):
            result = run_once(server, template, sink, folder, old, migrator, options.rate)
            results.append(result)
            print(
                f"run {number}: {'migrated' if result.is_migrated else 'FAILED'} in {result.migration_s:.1f} s; "
                f"{result.failed} of {result.transactions} transactions failed; {result.missing} effects missing; "
                f"usual {result.usual_s * 1000:.0f} ms, longest {result.longest_s * 1000:.0f} ms",
                flush=True,
            )
    stalls = [result.longest_s * 1000 for result in results]
    print(
        f"{sum(result.is_migrated for result in results)} of {len(results)} migrations succeeded; longest transaction: "
        f"median {median(stalls):.0f} ms, worst {max(stalls):.0f} ms (required: under {MAX_STALL_S * 1000:.0f} ms)"
    )
    return 0 if all(result.has_passed for result in results) else 1


if __name__ == "__main__":
    sys.exit(main())

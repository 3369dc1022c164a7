"""Drain rates of sequences, and of other work beside a blocked sequence, relative to unordered work in the same run.

python benchmarks/ordering.py --ledger sqlite --ledger postgres --scale 0.1 --runs 3
"""

from __future__ import annotations

import argparse
import itertools
import json
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from postgres_server import benchmark_server

from redrive import JobSpec, Redrive, WorkerSettings

JOBS = 100_000
JOBS_PER_SEQUENCE = 10
ENQUEUE_BATCH = 5_000
REQUIRED = {"sequences": 0.4, "beside_blocked": 0.9}
"""The lowest acceptable ratio to the unordered rate. The target for ``sequences`` is 0.7."""


@contextmanager
def new_ledgers(kind: str, folder: Path) -> Iterator[Callable[[], str]]:
    """Yield a function that returns the URL of a new, durable ledger."""
    if kind == "sqlite":
        numbers = itertools.count()
        yield lambda: f"sqlite:///{folder}/{next(numbers)}.db"
    else:
        with benchmark_server(folder) as server:
            yield lambda: server.url(server.create_database())


def enqueue(app: Redrive, specs: list[JobSpec]) -> None:
    for start in range(0, len(specs), ENQUEUE_BATCH):
        app.enqueue_many(specs[start : start + ENQUEUE_BATCH])


def drain_rate(url: str, workload: str, count: int, slots: int) -> float:
    """Fill a ledger, and return the jobs per second at which one worker drains it."""
    sequence_count = max(1, count // JOBS_PER_SEQUENCE)
    numbers: list[int] = []
    with Redrive(url, worker=WorkerSettings(slots=slots)) as app:

        @app.handler("noop")
        async def noop(context: object, number: int) -> None:
            numbers.append(number)

        app.init()
        if workload == "beside_blocked":
            head = app.enqueue("noop", -1, key="head", sequence="blocked")
            app.operations.pausing.hold(head.delivery_id, reason="block the sequence")
            enqueue(app, [JobSpec("noop", -1, f"blocked-{n}", sequence="blocked") for n in range(count)])
        is_ordered = workload == "sequences"
        enqueue(app, [JobSpec("noop", n, n, sequence=n % sequence_count if is_ordered else None) for n in range(count)])
        started_at = time.perf_counter()
        app.run(until_idle=True)
        elapsed_s = time.perf_counter() - started_at
    assert sorted(numbers) == list(range(count)), "a job was lost, repeated or run while blocked"
    if is_ordered:
        by_sequence = sorted(numbers, key=lambda n: n % sequence_count)
        assert by_sequence == sorted(range(count), key=lambda n: n % sequence_count), "a sequence ran out of order"
    return count / elapsed_s


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--ledger", action="append", choices=["sqlite", "postgres"], help="default: both")
    parser.add_argument("--scale", type=float, default=1.0, help="fraction of 100,000 jobs (default: 1)")
    parser.add_argument("--runs", type=int, default=3, help="runs of each workload (default: 3)")
    parser.add_argument("--slots", type=int, default=500, help="the worker's slots (default: 500)")
    arguments = parser.parse_args()
    count, has_passed = int(JOBS * arguments.scale), True
    for kind in arguments.ledger or ["sqlite", "postgres"]:
        with tempfile.TemporaryDirectory() as folder, new_ledgers(kind, Path(folder)) as new_url:
            runs = [
                {name: drain_rate(new_url(), name, count, arguments.slots) for name in ("unordered", *REQUIRED)}
                for _ in range(arguments.runs)
            ]
        for name, required in REQUIRED.items():
            ratio = statistics.median(run[name] / run["unordered"] for run in runs)
            has_passed &= ratio >= required
            rates = {key: round(statistics.median(run[key] for run in runs)) for key in (name, "unordered")}
            row = {"ledger": kind, "workload": name, "jobs": count, "ratio": round(ratio, 2), "required": required}
            print(json.dumps({**row, "jobs_per_s": rates}), flush=True)
    return 0 if has_passed else 1


if __name__ == "__main__":
    raise SystemExit(main())

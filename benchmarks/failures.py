"""Compare the rates at which one worker records retries, dead letters and successes.

    python benchmarks/failures.py [--jobs 20000] [--runs 3] [--only sqlite|postgres|postgres+2ms]

Each run drains a new ledger in a new process, with an async handler, default slots and logging off. A failing handler
raises an ordinary exception. The rate is taken from the ledger, from the first lease to the last outcome.
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import json
import logging
import multiprocessing
import sys
import tempfile
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from statistics import median
from urllib.parse import urlsplit

from common import HERE, cpu_seconds, ledger_url
from delay_proxy import delayed

LEDGERS = ("sqlite", "postgres", "postgres+2ms")
FINAL_STATES = {"successes": "delivered", "retries": "waiting", "dead letters": "dead"}
REQUIRED = 0.6


def drain(url: str, work: str, jobs: int) -> tuple[float, float]:
    """Attempt each job once. Return attempts per second and the worker's CPU microseconds per attempt."""
    from redrive import JobSpec, Policy, Redrive

    logging.disable()
    policy = Policy(max_attempts=1 if work == "dead letters" else 2, base="1h", cap="1h", jitter="equal")
    with Redrive(url) as app:

        @app.handler("job", policy=policy)
        async def job(context: object, payload: object) -> None:
            if work != "successes":
                raise ConnectionError("the service is down")

        app.init()
        for first in range(0, jobs, 1000):
            app.enqueue_many([JobSpec("job", {"n": n}, key=n) for n in range(first, min(first + 1000, jobs))])
        cpu = cpu_seconds()
        app.run(burst=True)
        cpu = cpu_seconds() - cpu
        table = "attempt" if url.startswith("sqlite") else "redrive.attempt"
        query = f"SELECT count(*), max(ended_at) - min(started_at) FROM {table}"
        ((attempts, took_us),) = app.ledger.read_sync(lambda tx: tx.rows(query))
        if attempts != jobs or app.operations.status().dispositions[FINAL_STATES[work]].count != jobs:
            raise RuntimeError(f"{work}: expected {jobs} jobs {FINAL_STATES[work]} after one attempt each")
    return jobs / took_us * 1e6, cpu / jobs * 1e6


@contextlib.contextmanager
def new_ledgers(kind: str, folder: Path) -> Iterator[Callable[[], str]]:
    """Yield a function that returns the URL of an unused database."""
    from postgres_server import benchmark_server

    if kind == "sqlite":
        numbers = itertools.count()
        yield lambda: ledger_url(folder / f"{next(numbers)}.db")
        return
    with benchmark_server(folder) as server:
        direct = urlsplit(server.url()).port
        with delayed(direct, 0.002) if kind == "postgres+2ms" else contextlib.nullcontext(direct) as port:
            yield lambda: server.url(server.create_database()).replace(f":{direct}/", f":{port}/")


def main() -> int:
    """Print one JSON line per ledger and workload. Exit with status 1 if a required ratio is missed."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--jobs", type=int, default=20_000)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--only", choices=LEDGERS, action="append")
    options = parser.parse_args()
    build = HERE.parent / "build"
    build.mkdir(exist_ok=True)
    missed = False
    for kind in options.only or LEDGERS:
        runs: dict[str, list[tuple[float, float]]] = {work: [] for work in FINAL_STATES}
        with tempfile.TemporaryDirectory(dir=build) as folder, new_ledgers(kind, Path(folder)) as new_url:
            for _, work in itertools.product(range(options.runs), runs):
                with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
                    runs[work].append(process.submit(drain, new_url(), work, options.jobs).result(600))
        medians = {work: [median(column) for column in zip(*samples, strict=True)] for work, samples in runs.items()}
        for work, (rate, cpu) in medians.items():
            ratio = rate / medians["successes"][0]
            missed |= ratio < REQUIRED
            figures = {"per_second": round(rate), "ratio": round(ratio, 2), "worker_cpu_us": round(cpu)}
            print(json.dumps({"ledger": kind, "work": work, **figures}), flush=True)
    return int(missed)


if __name__ == "__main__":
    sys.exit(main())

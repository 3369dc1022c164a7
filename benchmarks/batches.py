"""A batch of 100,000 no-op jobs against the same jobs without a batch, on SQLite and PostgreSQL.

Each measurement has a new ledger, a producer process and a worker process. The batch's drain ends when its callback
has run, so it includes the polling delay. Rates are medians of alternating runs. Memory counts as flat if the peak of
the producer and of the worker is at most 1.25 times their peak for a batch of a fifth of the size. These two runs
limit SQLite's page cache to 2 MB, because the default of 64 MB would not yet be full in the smaller one.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import re
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from common import ledger_url, run_on_uvloop

from redrive import Context, JobSpec, Redrive, WorkerSettings
from redrive.ledger.sqlite import connect

COUNT = 100_000
MIN_RATIO = 0.7
MAX_GROWTH = 1.25
SMALL_CACHE_KIB = 2048


def peak_mb() -> float:
    """Return this process's peak memory. Unlike ``ru_maxrss``, it does not include the parent's before ``exec``."""
    match = re.search(r"VmHWM:\s+(\d+)", Path("/proc/self/status").read_text())
    assert match is not None
    return int(match[1]) / 1024


def run_role(role: str, kind: str, url: str, count: int) -> dict[str, float]:
    if kind == "memory":
        vars(connect)["CACHE_KIB"] = SMALL_CACHE_KIB
    app, stop, times = Redrive(url, worker=WorkerSettings(slots=500)), asyncio.Event(), [0.0, 0.0]
    run_count = 0

    @app.handler("noop")
    async def noop(context: Context, payload: dict[str, int]) -> None:
        nonlocal run_count
        run_count += 1
        if run_count == 1:
            times[0] = time.monotonic()
        if run_count == count and kind == "plain":
            times[1] = time.monotonic()
            stop.set()

    @app.handler("done")
    async def done(context: Context, payload: None) -> None:
        times[1] = time.monotonic()
        stop.set()

    with app:
        if role == "work":
            run_on_uvloop(asyncio.wait_for(app.work(stop=stop), 300))
            if run_count != count:
                raise SystemExit(f"{run_count} of {count} jobs ran")
        else:
            app.init()
            specs, times[0] = (JobSpec("noop", {"n": n}, key=n) for n in range(count)), time.monotonic()
            if kind == "plain":
                app.enqueue_many(specs)
            else:
                app.batch(specs, on_success=JobSpec("done", key=1))
            times[1] = time.monotonic()
    return {f"{role}_rate": count / (times[1] - times[0]), f"{role}_mb": peak_mb()}


def measure(kind: str, url: str, count: int) -> dict[str, float]:
    figures: dict[str, float] = {}
    for role in ("enqueue", "work"):
        command = [sys.executable, __file__, "--child", role, kind, url, str(count)]
        figures |= json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout.splitlines()[-1])
    return figures


def compare(database: str, count: int, runs: int, folder: Path) -> bool:
    """Print one database's figures, and return whether they meet the thresholds."""
    from postgres_server import benchmark_server

    with ExitStack() as stack:
        server = stack.enter_context(benchmark_server(folder)) if database == "postgres" else None

        def new_url(name: str) -> str:
            return ledger_url(folder / f"{name}.db") if server is None else server.url(server.create_database())

        samples: dict[str, list[dict[str, float]]] = {"plain": [], "batch": []}
        for run in range(runs):
            for kind in sorted(samples, reverse=bool(run % 2)):
                samples[kind].append(measure(kind, new_url(f"{kind}-{run}"), count))
        large, small = (measure("memory", new_url(f"memory-{size}"), size) for size in (count, max(1, count // 5)))
    plain, batch = (
        {name: statistics.median(sample[name] for sample in samples[kind]) for name in small} for kind in samples
    )
    ratio = batch["work_rate"] / plain["work_rate"]
    growth = max(large[name] / small[name] for name in ("enqueue_mb", "work_mb"))
    for name, figures in (("plain", plain), ("batch", batch), ("memory", large), ("a fifth", small)):
        print(f"{database:9}{name:8}" + "".join(f"  {key} {value:9,.0f}" for key, value in figures.items()))
    print(f"{database:9}drain {ratio:.2f}x (at least {MIN_RATIO}), memory {growth:.2f}x (at most {MAX_GROWTH})")
    return ratio >= MIN_RATIO and growth <= MAX_GROWTH


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--scale", type=float, default=1.0, help="fraction of 100,000 jobs (default: 1)")
    parser.add_argument("--runs", type=int, default=3, help="runs of each kind (default: 3)")
    parser.add_argument("--database", choices=("sqlite", "postgres"), help="measure only this database")
    parser.add_argument("--child", nargs=4, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.child:
        role, kind, url, count = arguments.child
        print(json.dumps(run_role(role, kind, url, int(count))))
        return 0
    passed = True
    for database in [arguments.database] if arguments.database else ["sqlite", "postgres"]:
        with tempfile.TemporaryDirectory(prefix="redrive-batches-") as folder:
            passed &= compare(database, max(1, int(COUNT * arguments.scale)), arguments.runs, Path(folder))
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())

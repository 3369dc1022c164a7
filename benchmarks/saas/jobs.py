"""The job and command-line workloads of the production traffic benchmark. Jobs are counted by their handlers."""

from __future__ import annotations

import asyncio
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path
from statistics import median

import psycopg

from benchmarks import peers
from benchmarks.growth.drive import pinned
from benchmarks.peers import ours as postgres_ours
from benchmarks.peers.child import BATCH
from benchmarks.saas.rig import (
    RATE,
    REDRIVE_WORKER,
    Rig,
    RunFailed,
    Workers,
    application,
    arrivals,
    bytes_per_delivery,
    purge,
    table_sizes,
    wait_for_outcomes,
)
from benchmarks.support.common import Figures, percentile, run_child
from benchmarks.support.measure import Meter
from benchmarks.support.worker_command import environment
from redrive import UNIQUE, JobSpec, Redrive
from redrive.domain.policy import JOBS

STEADY_S = 20
STEADY_AFTER_HISTORY_S = 5
WARM_UP = 100
"""Arrivals before the measurement, which open connections and fill the plan caches."""
HISTORY = 100_000
STORED = 50_000
FAILURES = 100_000
PICKUPS = 200
COMMAND_RUNS = 5


def _measure_arrivals(
    rig: Rig, url: str, workers: Workers, enqueue: Callable[[int], object], numbers: range
) -> Figures:
    """Enqueue jobs one at a time, and return the cost of each. The first ``WARM_UP`` are not measured."""
    warm_up, measured = numbers[:WARM_UP], numbers[WARM_UP:]
    for index in arrivals(len(warm_up)):
        enqueue(warm_up[index])
    workers.wait_for_jobs(warm_up, rig.limit_s)
    enqueued_at = []
    with Meter(url, workers.pids) as meter:
        meter.start()
        for index in arrivals(len(measured)):
            enqueued_at.append(time.monotonic())
            enqueue(measured[index])
            if enqueued_at[-1] - enqueued_at[0] > len(measured) / RATE + rig.limit_s:
                raise RunFailed(f"cut off: only {index + 1:,} of {len(measured):,} jobs were enqueued in time")
        workers.wait_for_jobs(measured, rig.limit_s)
        cost = meter.stop()
    pickups = [(workers.job_starts[n] - at) * 1000 for n, at in zip(measured, enqueued_at, strict=True)]
    elapsed_s = enqueued_at[-1] - enqueued_at[0]
    figures = {
        **cost.per_item(len(measured)),
        "rate": len(measured) / elapsed_s,
        "pickup_p50_ms": percentile(pickups, 0.5),
        "pickup_p99_ms": percentile(pickups, 0.99),
    }
    if elapsed_s > 1.1 * len(measured) / RATE + 1:
        figures |= {"incomplete": f"the producer reached {figures['rate']:.0f} of {RATE} jobs per second", "exact": []}
    return figures


def _enqueuer(rig: Rig, app: Redrive, handlers: int) -> Callable[[int], object]:
    return lambda n: app.enqueue(
        f"job_{n % handlers}", {"n": n}, key=UNIQUE, tenant=rig.scattered_tenant(n), policy=JOBS, allow_unknown=True
    )


def _run_batches(rig: Rig, url: str, app: Redrive, workers: Workers, numbers: range) -> None:
    """Enqueue keyless jobs in batches, and wait until the ledger has recorded their outcomes."""
    for first in range(0, len(numbers), BATCH):
        batch = numbers[first : first + BATCH]
        jobs = [JobSpec("job_0", {"n": n}, key=UNIQUE, tenant=rig.scattered_tenant(n), policy=JOBS) for n in batch]
        app.enqueue_many(jobs, allow_unknown=True)
    workers.wait_for_jobs(numbers, 2 * rig.limit_s)
    wait_for_outcomes(url, workers, rig.limit_s)


def steady(rig: Rig, *, processes: int, handlers: int) -> Figures:
    """Measure single arrivals, spread over all tenants and handlers."""
    count = WARM_UP + rig.scaled(STEADY_S * RATE)
    with (
        rig.database(rig.ledger()) as url,
        application(url) as app,
        rig.workers(REDRIVE_WORKER, url, processes=processes, jobs=count, BENCH_HANDLERS=str(handlers)) as workers,
    ):
        figures = _measure_arrivals(rig, url, workers, _enqueuer(rig, app, handlers), range(count))
        wait_for_outcomes(url, workers, rig.limit_s)
    return figures


def pgqueuer_steady(rig: Rig, *, processes: int, handlers: int) -> Figures:
    """Measure the same arrivals as :func:`steady` on PgQueuer."""
    import asyncpg
    from pgqueuer.db import AsyncpgDriver
    from pgqueuer.queries import Queries

    count = WARM_UP + rig.scaled(STEADY_S * RATE)
    command = (sys.executable, str(peers.HERE / "pgqueuer_saas.py"))
    with rig.database() as url, asyncio.Runner() as runner:
        conn = runner.run(asyncpg.connect(url))

        async def connect() -> Queries:
            return Queries(AsyncpgDriver(conn))

        def enqueue(n: int) -> None:
            runner.run(queries.enqueue(f"job_{n % handlers}", b"%d" % n))

        try:
            queries = runner.run(connect())
            runner.run(queries.install())
            with rig.workers(command, url, processes=processes, jobs=count, BENCH_HANDLERS=str(handlers)) as workers:
                return _measure_arrivals(rig, url, workers, enqueue, range(count))
        finally:
            runner.run(conn.close())


def after_history(rig: Rig, *, snapshot: bool) -> Figures:
    """Run 100,000 jobs, vacuum, and measure single arrivals. With ``snapshot``, a transaction is open throughout."""
    history = rig.scaled(HISTORY)
    count = history + WARM_UP + rig.scaled(STEADY_AFTER_HISTORY_S * RATE)
    with (
        rig.database(rig.ledger()) as url,
        pinned(url) if snapshot else nullcontext(),
        application(url) as app,
        rig.workers(REDRIVE_WORKER, url, jobs=count, BENCH_HANDLERS="1") as workers,
    ):
        _run_batches(rig, url, app, workers, range(history))
        with psycopg.connect(url, autocommit=True) as conn:
            conn.execute("VACUUM")  # otherwise the result depends on when autovacuum last ran
        return _measure_arrivals(rig, url, workers, _enqueuer(rig, app, 1), range(history, count))


def storage(rig: Rig) -> Figures:
    """Measure the cost of keyless jobs in batches, their size when finished, and their size after retention.

    One job per tenant is run and purged first, so that rows that exist once per tenant are not counted per job.
    The state table is vacuumed after each batch, so that its space is reused as it is under steady traffic.
    """
    count = rig.scaled(STORED)
    with rig.database(rig.ledger()) as url:
        with application(url) as app, rig.workers(REDRIVE_WORKER, url, jobs=rig.tenants, BENCH_HANDLERS="1") as workers:
            _run_batches(rig, url, app, workers, range(rig.tenants))
        purge(url, days_ahead=3)
        empty = table_sizes(url, "VACUUM FULL")
        with (
            application(url) as app,
            rig.workers(REDRIVE_WORKER, url, jobs=1 + count, BENCH_HANDLERS="1") as workers,
            Meter(url, workers.pids) as meter,
            psycopg.connect(url, autocommit=True) as conn,
        ):
            _run_batches(rig, url, app, workers, range(1))
            meter.start()
            for first in range(1, 1 + count, BATCH):
                _run_batches(rig, url, app, workers, range(first, min(first + BATCH, 1 + count)))
                conn.execute("VACUUM redrive.delivery_state")
            cost = meter.stop().per_item(count)
        disk_bytes = bytes_per_delivery(empty, table_sizes(url), count)
        purge(url, days_ahead=6)
        leftover_bytes = bytes_per_delivery(empty, table_sizes(url, "VACUUM FULL"), count)
    return {**cost, "disk_bytes": disk_bytes, "leftover_bytes": leftover_bytes}


def isolation(rig: Rig, *, failures: bool) -> Figures:
    """Run ``isolation.py``, which starts its own server and gives up after four minutes."""
    folder = rig.folder / f"isolation-{time.monotonic_ns()}"
    folder.mkdir()
    count = rig.scaled(FAILURES) if failures else 0
    try:
        figures = run_child("isolation.py", "postgres", timeout_s=600, file=folder / "unused", count=count)
    except SystemExit as error:
        raise RunFailed(str(error)) from None
    return {"p99_ms": figures["value"], "p50_ms": figures["p50"], "samples": figures["samples"]}


def pickup(rig: Rig, peer: str | None = None) -> Figures:
    """Run the pickup workload of ``make bench``, for redrive or a peer."""
    url, count = rig.server.url(), rig.scaled(PICKUPS)
    figures = postgres_ours.run("pickup", url, count) if peer is None else peers.run(peer, "pickup", url, count)
    return {"p50_ms": figures["value"], "p99_ms": figures["p99"]}


def commands(rig: Rig) -> Figures:
    """Time three commands in turn, ``status`` on a new ledger. The first round only compiles the bytecode."""
    command_lines = {"help_s": "redrive --help", "status_s": "redrive status", "celery_s": "celery --version"}
    samples: dict[str, list[float]] = {name: [] for name in command_lines}
    with rig.database(rig.ledger()) as url:
        for _ in range(1 + COMMAND_RUNS):
            for name, command_line in command_lines.items():
                program, argument = command_line.split()
                started_at = time.monotonic()
                subprocess.run(
                    [Path(sys.executable).with_name(program), argument],
                    cwd=rig.folder,
                    env=environment(REDRIVE_LEDGER=url),
                    capture_output=True,
                    check=True,
                    timeout=rig.limit_s,
                )
                samples[name].append(time.monotonic() - started_at)
    return {name: median(durations[1:]) for name, durations in samples.items()}

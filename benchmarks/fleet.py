"""Measure a fleet on PostgreSQL: its connections, its memory, and the rate at which the server is the limit.

    python benchmarks/fleet.py

Needs Linux and two cores. Exits with status 1 if a threshold is missed.
"""

from __future__ import annotations

import os
import statistics
import sys
import tempfile
import time
from pathlib import Path

import growth_fill
from measure import family_cpu_s, sampled_memory
from mechanisms import FORKS, Deployment, ticks
from postgres_server import benchmark_server
from tests.support.services.postgres import PostgresServer

from redrive.ledger.postgres.connections import BUSY_S

WORKERS = 8
MAX_IDLE_CONNECTIONS = 16
MAX_MEMORY_GROWTH = 1.1
BACKLOG = 50_000
CONNECTIONS = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'worker'"
SECONDS = "SELECT (max(ended_at) - min(started_at)) / 1e6::float FROM redrive.attempt"


def fill(fleet: Deployment, count: int) -> None:
    """Add ``count`` waiting no-op jobs."""
    fleet.producer.enqueue(
        growth_fill.TEMPLATE, 0, key=0, policy=fleet.producer.job_handlers["job"].policy, allow_unknown=True
    )
    growth_fill.fill(fleet.producer.url, count, "job")
    fleet.admin.execute("UPDATE redrive.delivery_state SET disposition = 5 WHERE seq = 1")  # cancel the template
    growth_fill.settle(fleet.producer.url)


def connections(server: PostgresServer) -> bool:
    """Sample the connections of workers that drain a backlog, and again once they are idle."""
    with Deployment(server, "database", None) as fleet:
        fill(fleet, 3 * BACKLOG)
        fleet.start(WORKERS)
        busy = [fleet.value(CONNECTIONS) for _ in ticks(150, 0.1)]
        fleet.finish()
        time.sleep(BUSY_S + 5)
        idle = [fleet.value(CONNECTIONS) for _ in ticks(600, 0.1)]
    print(f"{WORKERS} busy workers: {statistics.median(busy):.0f} connections (median), {max(busy)} at the peak")
    print(f"{WORKERS} idle workers: {statistics.mean(idle):.1f} connections (mean of 60 s), {max(idle)} at the peak")
    return max(idle) <= MAX_IDLE_CONNECTIONS


def memory(server: PostgresServer) -> bool:
    """Compare one worker's peak memory for a backlog and for ten times that backlog."""
    peaks = []
    for count in (BACKLOG, 10 * BACKLOG):
        with Deployment(server, "database", None) as fleet:
            fill(fleet, count)
            fleet.start(1)
            with sampled_memory(fleet.workers[0].pid) as samples:
                fleet.finish()
        peaks.append(max(samples))
        print(f"backlog of {count:,}: {peaks[-1]:.0f} MiB at the peak")
    return peaks[1] <= MAX_MEMORY_GROWTH * peaks[0]


def server_limit(server: PostgresServer) -> None:
    """Give the server one core and the workers the others, and add workers until the rate stops rising."""
    server_core, *worker_cores = sorted(os.sched_getaffinity(0))
    postmaster = int((server.data / "postmaster.pid").read_text().split()[0])
    children = Path(f"/proc/{postmaster}/task/{postmaster}/children").read_text().split()
    for pid in (postmaster, *map(int, children)):
        os.sched_setaffinity(pid, {server_core})
    for slots, workers in ((16, 1), (16, 4), (16, 8), (100, 1), (100, 4), (100, 8), (1000, 1), (1000, 4)):
        rates, shares = [], []
        for _ in range(3):
            with Deployment(server, "database", None) as fleet:
                fill(fleet, BACKLOG)
                cpu_s = family_cpu_s(postmaster)
                fleet.start(workers, slots, cores=worker_cores)
                fleet.finish()
                seconds = fleet.value(SECONDS)
                rates.append(BACKLOG / seconds)
                shares.append((family_cpu_s(postmaster) - cpu_s) / seconds)
        rate, share = statistics.median(rates), statistics.median(shares)
        print(f"{workers} workers with {slots} slots: {rate:,.0f} jobs/s, server core {share:.0%} busy", flush=True)


def main() -> int:
    FORKS.set_forkserver_preload(["mechanisms", "redrive.ledger.postgres.ledger", "uvloop"])
    build = Path(__file__).resolve().parents[1] / "build"
    build.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=build) as folder, benchmark_server(Path(folder)) as server:
        met = [connections(server), memory(server)]
        server_limit(server)
    return int(not all(met))


if __name__ == "__main__":
    sys.exit(main())

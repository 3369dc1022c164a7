"""Measure the time and memory needed to schedule an early retry of a backlog, on SQLite and PostgreSQL.

Exits with 1 if 100,000 deliveries take over 10 s, or if the whole backlog needs 25% more memory than half of it.

    python benchmarks/retry.py [--deliveries 100000]
"""

from __future__ import annotations

import argparse
import asyncio
import sys
import tempfile
import time
import tracemalloc
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

import growth_fill
from postgres_server import benchmark_server

from redrive import JobSpec, Policy, Redrive
from redrive.domain.delivery import AttemptCompletion
from redrive.domain.outcome import Category, Outcome, OutcomeKind
from redrive.domain.ports import LaneDemand
from redrive.domain.units import DAY, HOUR, MINUTE
from redrive.ledger.queries.filters import DeliveryFilter

TARGET_S = 10.0
POLICY = Policy(max_attempts=5, max_age=7 * DAY, base=8 * HOUR, cap=8 * HOUR)
FAILURE = Outcome(OutcomeKind.RETRYABLE, Category.HTTP_5XX, status=500)
BACKLOG = DeliveryFilter(handler="bill")


async def fail_once(app: Redrive) -> None:
    """Record one failed attempt for every delivery."""
    routes = [("bill", 1)]
    worker = await app.ledger.register_worker("benchmark", routes)
    while leases := (await app.ledger.claim(worker, routes, LaneDemand(1000), MINUTE)).leases:
        closings = [
            AttemptCompletion(lease.seq, lease.fence, 0, 1, lease.started_at, 0, FAILURE, 0.99, 1000)
            for lease in leases
        ]
        await app.ledger.close_attempts(worker, closings)


def fill(app: Redrive, count: int) -> None:
    """Create deliveries in backoff, half for each of two destinations."""
    if app.url.startswith("postgres"):
        growth_fill.prepare(app.url)
        for name in ("crm-0", "crm-1"):
            growth_fill.doubt(app.url, growth_fill.fill(app.url, count // 2, "bill", delay_us=DAY, destination=name))
        growth_fill.settle(app.url)
        return
    app.init()
    for first in range(0, count, 1000):
        keys = range(first, min(first + 1000, count))
        jobs = [JobSpec("bill", {}, n, destination=f"crm-{n % 2}", policy=POLICY) for n in keys]
        app.enqueue_many(jobs, allow_unknown=True)
    asyncio.run(fail_once(app))


def peak_mib(app: Redrive, selection: DeliveryFilter, rate: str) -> float:
    """Return the peak of Python's allocations during a retry. Tracing is slow, so this run is not timed."""
    tracemalloc.start()
    result = app.bulk.retry(selection, rate=rate, reason="benchmark")
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert result.count > sum(result.skipped.values()), result
    return peak / 2**20


def measure(url: str, count: int) -> bool:
    """Print the results for one ledger, and return whether they meet the targets."""
    with Redrive(url) as app:
        fill(app, count)
        started = time.monotonic()
        preview = app.bulk.preview_retry(BACKLOG)
        previewed, cpu = time.monotonic(), time.process_time()
        assert app.bulk.retry(BACKLOG, reason="benchmark", seen=preview).count == count
        elapsed, cpu = time.monotonic() - previewed, time.process_time() - cpu
        half_mib, full_mib = peak_mib(app, DeliveryFilter(destination="crm-1"), "10/s"), peak_mib(app, BACKLOG, "100/s")
    print(
        f"{url.partition(':')[0]}: {count:,} previewed in {previewed - started:.1f} s and scheduled in {elapsed:.1f} s "
        f"({cpu:.1f} s of client CPU); peak memory {full_mib:.1f} MiB, and {half_mib:.1f} MiB for half as many",
        flush=True,
    )
    return elapsed <= TARGET_S * count / 100_000 and full_mib <= 1.25 * half_mib


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--deliveries", type=int, default=100_000)
    count = parser.parse_args().deliveries
    with tempfile.TemporaryDirectory() as folder, benchmark_server(Path(folder)) as server:
        met = [measure(url, count) for url in (f"sqlite:///{folder}/redrive.db", server.url(server.create_database()))]
    return 0 if all(met) else 1


if __name__ == "__main__":
    sys.exit(main())

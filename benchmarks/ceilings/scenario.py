"""What a limit on every tenant costs, on PostgreSQL 2 ms away. No tenant reaches its limit."""

import statistics
import time
from functools import partial
from typing import Any

from benchmarks.fleet.scenario import drain
from benchmarks.saas.conditions import TENANT_CONCURRENCY
from benchmarks.saas.queues import DbosQueue, RedriveQueue, RedriveSyncQueue
from benchmarks.saas.rig import Rig
from benchmarks.scenario import Figures, Row, Scenario
from redrive.domain.limits import Gate
from redrive.health.status_report import read_status

EACH_TENANT = Gate.for_tenant("*")
LIMITS: dict[str, dict[str, Any]] = {"concurrency": {"concurrency": TENANT_CONCURRENCY}, "bucket": {"rate": "10/s"}}
JOBS, SHORT_JOBS, DBOS_JOBS = 10_000, 4000, 400


def with_limits(
    rig: Rig, kind: type[RedriveQueue], jobs: int, *, processes: int = 1, duration_factor: int = 0, limits: int = 1
) -> Figures:
    """Give the same workers a warm-up, a backlog without a limit, and one with each of the first ``limits``."""
    count = rig.context.scaled(jobs)
    with kind.open(rig) as queue:
        queue.duration_factor = duration_factor
        with queue.workers(processes=processes, jobs=(2 + limits) * count) as workers:
            running = "SELECT FROM redrive.worker WHERE stopped_at IS NULL"
            workers.wait_for("the workers to register", lambda: queue.admin.execute(running).rowcount == processes)
            queue.app.limits.set(EACH_TENANT, **LIMITS["concurrency"])
            drain(queue, workers, range(count // 5))
            queue.app.limits.clear(EACH_TENANT)
            workers.wait_for("the gates to be deleted", lambda: not _has_gates(queue))
            figures = drain(queue, workers, range(count, 2 * count))
            for phase, name in enumerate(list(LIMITS)[:limits], start=2):
                queue.app.limits.set(EACH_TENANT, **LIMITS[name])
                limited = drain(queue, workers, range(phase * count, (phase + 1) * count))
                figures |= {f"{name}_{figure}": value for figure, value in limited.items()}
                queue.app.limits.clear(EACH_TENANT)
    return figures


def _has_gates(queue: RedriveQueue) -> bool:
    return bool(queue.admin.execute("SELECT FROM redrive.gate LIMIT 1").rowcount)


def dbos(rig: Rig) -> Figures:
    """Run the first jobs of the backlog that one redrive worker gets."""
    numbers, count = range(rig.context.scaled(SHORT_JOBS)), rig.context.scaled(DBOS_JOBS)
    with DbosQueue.open(rig) as queue:
        queue.duration_factor = 1
        queue.fill(numbers)
        with queue.workers(jobs=len(numbers)) as workers:
            workers.wait_for(f"{count:,} jobs", lambda: workers.started() >= count, poll_s=0.2)
            starts = sorted(filter(None, workers.job_starts))[count // 5 : count]
    return {"rate": (len(starts) - 1) / (starts[-1] - starts[0])}


def status(rig: Rig) -> Figures:
    """Read the status of a backlog of one job per tenant, without the limit and with it."""

    def read_s() -> float:
        started_at = time.perf_counter()
        read_status(queue.app.ledger, 20)
        return time.perf_counter() - started_at

    with RedriveSyncQueue.open(rig) as queue:
        queue.fill(range(rig.tenants))
        unlimited_s = statistics.median(read_s() for _ in range(5))
        queue.app.limits.set(EACH_TENANT, **LIMITS["concurrency"])
        return {"seconds": unlimited_s, "concurrency_seconds": statistics.median(read_s() for _ in range(5))}


def row(name: str, title: str, workload: str, figure: str = "rate", limit: str = "concurrency", **options: Any) -> Row:
    """Compare a figure with the same run's figure without a limit."""
    baseline = {"baseline": workload, "baseline_title": "no limit", "baseline_figure": figure}
    return Row(name, title, workload, f"{limit}_{figure}", **baseline, **options)


# fmt: off
ROWS = (
    row("short", "Jobs of 5 to 50 ms, one worker", "short", at_least=0.8, target=0.95),
    row("short_rate", "The same with a rate limit instead", "short", limit="bucket", at_least=0.8, target=0.95),
    Row("dbos", "The same with the concurrency limit", "short", "concurrency_rate",
        baseline="dbos", baseline_title="DBOS", baseline_figure="rate", at_least=1, target=5),
    row("four_workers", "Jobs of 5 to 50 ms, four workers", "four_workers", at_least=0.7, target=0.9, runs=3),
    row("sync", "No-op sync jobs", "sync", at_least=0.7, target=0.9, runs=3),
    row("async", "No-op async jobs", "async", at_least=0.4, target=0.7, runs=3),
    row("server_cpu", "Server CPU per no-op sync job", "sync", "server_cpu_us", format="{:,.0f} µs",
        at_most=2, target=1.25, runs=3),
    row("status", "Reading `status` with 10,000 due jobs", "status", "seconds", format="{:.2f} s",
        at_most=1.5, target=1.1),
)
# fmt: on

SCENARIO = Scenario(
    rows=ROWS,
    workloads={
        "short": partial(with_limits, kind=RedriveSyncQueue, jobs=SHORT_JOBS, duration_factor=1, limits=2),
        "four_workers": partial(with_limits, kind=RedriveSyncQueue, jobs=JOBS, processes=4, duration_factor=1),
        "sync": partial(with_limits, kind=RedriveSyncQueue, jobs=JOBS),
        "async": partial(with_limits, kind=RedriveQueue, jobs=JOBS),
        "dbos": dbos,
        "status": status,
    },
    setup=Rig,
    runs=1,
)

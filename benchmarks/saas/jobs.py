"""The throughput and latency of jobs. Each handler records when it started."""

import random
import time
from statistics import median, quantiles
from typing import Any

from tests.support.services.pgbouncer import PgBouncer

from benchmarks.saas.conditions import LONGEST_JOB_S, SYNC_SLOTS, job_duration_s
from benchmarks.saas.processes import Workers
from benchmarks.saas.queues import PostgresQueue, Queue, RedriveQueue
from benchmarks.saas.rig import Rig, arrivals, batches
from benchmarks.scenario import Figures, RunFailed
from benchmarks.support.measure import Meter

PICKUPS = 25
WARM_UP_PICKUPS = 5
OVERLAP_S = 0.03
POOLED_RATE = 10
BACKLOG, WARM_UP_JOBS, MEASURED_JOBS = 10_000, 500, 3_000


def short_jobs(rig: Rig, system: type[Queue], *, has_limit: bool = True, duration_factor: int = 1) -> Figures:
    """Run jobs of 5 to 50 ms from a backlog, ``SYNC_SLOTS`` at a time, and measure them after a warm-up.

    ``duration_factor`` makes jobs longer and fewer. ``occupancy`` is the share of the slots' time that the jobs use.
    """
    first = rig.context.scaled(WARM_UP_JOBS // duration_factor)
    last = first + rig.context.scaled(MEASURED_JOBS // duration_factor)
    backlog = rig.context.scaled(BACKLOG // duration_factor, minimum=2 * last)
    with system.open(rig) as queue:
        queue.concurrency, queue.duration_factor = SYNC_SLOTS, duration_factor
        if has_limit:
            queue.set_limit()
        queue.fill(range(backlog))
        with queue.workers(jobs=backlog) as workers:
            costs = {**_measure_starts(queue, workers, first, last), "memory_mb": workers.tree_memory_mb()}
            starts = sorted((start, number) for number, start in enumerate(workers.job_starts) if start)
    elapsed_s = starts[last][0] - starts[first][0]
    work_s = duration_factor * sum(job_duration_s(number) for _, number in starts[first:last])
    # The last jobs finish after the measured interval.
    if work_s > SYNC_SLOTS * (elapsed_s + duration_factor * LONGEST_JOB_S) and rig.context.scale >= 1:
        raise RunFailed(f"more than {SYNC_SLOTS} jobs ran at a time")
    return {**costs, "rate": (last - first) / elapsed_s, "occupancy": work_s / elapsed_s / SYNC_SLOTS}


def _measure_starts(queue: Queue, workers: Workers, first: int, last: int) -> Figures:
    """Wait until more than ``last`` jobs have started. Return PostgreSQL's costs per job after the ``first``."""

    def wait_for_starts(count: int) -> int:
        workers.wait_for(f"{count:,} jobs", lambda: workers.started() > count, poll_s=0.25)
        return workers.started()

    if not isinstance(queue, PostgresQueue):
        wait_for_starts(last)
        return {}
    with Meter(queue.local_url, workers.pids, settle=False) as meter:
        started = wait_for_starts(first)
        meter.start()
        count = wait_for_starts(max(last, started)) - started
        return meter.stop().per_item(count)


def drain(rig: Rig, system: type[Queue], count: int, **options: Any) -> Figures:
    """Start one worker on a backlog of no-op jobs, and measure from the first job's start to the last one's."""
    numbers = range(rig.context.scaled(count))
    with system.open(rig) as queue:
        queue.set_limit()
        queue.fill(numbers, **options)
        with queue.workers(jobs=len(numbers)) as workers:
            starts = queue.wait_for_jobs(workers, numbers)
    if "sequence" in options and starts != sorted(starts):
        raise RunFailed("the sequence ran out of order")
    return {"rate": (len(starts) - 1) / (max(starts) - min(starts))}


def _pickup_figures(commits: list[float], starts: list[float]) -> Figures:
    """Summarise the times from sending COMMIT until the handler starts in another process."""
    pickups_ms = [(start - commit) * 1000 for commit, start in zip(commits, starts, strict=True)][WARM_UP_PICKUPS:]
    return {"p50_ms": median(pickups_ms), "p90_ms": quantiles(pickups_ms, n=10, method="inclusive")[-1]}


def overlapping_pickup(rig: Rig, system: type[PostgresQueue]) -> Figures:
    """Enqueue in two open transactions, commit them ``OVERLAP_S`` apart, and time the second one's job."""
    numbers = range(2 * (WARM_UP_PICKUPS + rig.context.scaled(PICKUPS, minimum=10)))
    generator, commits = random.Random(1), []
    with system.open(rig) as queue, queue.workers(jobs=len(numbers)) as workers:
        first, second = queue.connect(), queue.connect()
        for pair in batches(numbers, 2):
            time.sleep(generator.uniform(0, 0.05))
            with second.transaction():
                with first.transaction():
                    queue.enqueue(pair[:1], connection=first)
                    queue.enqueue(pair[1:], connection=second)
                time.sleep(OVERLAP_S)
                commits.append(time.monotonic())
            workers.wait_for_jobs(pair)  # otherwise the next pair's notification could hide a lost one
        return _pickup_figures(commits, queue.wait_for_jobs(workers, numbers)[1::2])


def pooled_pickup(rig: Rig, *, listen: bool) -> Figures:
    """Time jobs that arrive at random through pgbouncer. With ``listen``, the worker also has a direct connection."""
    server, commits = rig.context.server, []
    numbers = range(1, 1 + WARM_UP_PICKUPS + rig.context.scaled(PICKUPS, minimum=10))
    with PgBouncer.start(server) as pooler, RedriveQueue.open(rig) as queue:
        queue.url = rig.distant(pooler.url(queue.admin.info.dbname))
        connection = queue.connect()
        connection.prepare_threshold = None
        queue.url += "?pooled=on" + (f"&listen=127.0.0.1:{rig.distant_port(server.port)}" if listen else "")
        queue.enqueue(range(1))
        with queue.workers(jobs=numbers.stop) as workers:
            workers.wait_for_jobs(range(1))
            for number in arrivals(numbers, POOLED_RATE):
                with connection.transaction():
                    queue.enqueue(range(number, number + 1), connection=connection)
                    commits.append(time.monotonic())
            return _pickup_figures(commits, queue.wait_for_jobs(workers, numbers))

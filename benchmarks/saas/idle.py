"""The cost of workers that have nothing to run."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from threading import Lock

from benchmarks.results import medians
from benchmarks.saas.application import application
from benchmarks.saas.queues import PostgresQueue, ProcrastinateQueue, RedriveQueue
from benchmarks.saas.rig import Rig, tenant_name
from benchmarks.scenario import Figures
from benchmarks.support.measure import Meter

SETTLE_S = 20
"""Long enough for the one survey of the backlog that follows the last job."""
IDLE_S = 30
MEASUREMENTS = 3
OPEN_BATCHES = (30, 300)


def _open_batches(queue: RedriveQueue, count: int) -> None:
    """Create batches of three jobs that are due tomorrow."""
    with application(queue.local_url) as app:
        for tenant in map(tenant_name, range(count)):
            members = [queue.spec(0, tenant=tenant, delay="1d") for _ in range(3)]
            app.batch(members, on_success=queue.spec(0, tenant=tenant), tenant=tenant, allow_unknown=True)


def _table_reads(queue: PostgresQueue) -> int:
    """Count page reads except those of system catalogs, which a connection reads in bursts to plan its statements."""
    ((count,),) = queue.admin.execute(
        "SELECT sum(heap_blks_hit + heap_blks_read) + sum(idx_blks_hit + idx_blks_read) FROM pg_statio_user_tables"
    )
    return int(count)


def _open_queues(rig: Rig, stack: ExitStack) -> dict[str, PostgresQueue]:
    queues: dict[str, PostgresQueue] = {
        "redrive": stack.enter_context(RedriveQueue.open(rig)),
        "procrastinate": stack.enter_context(ProcrastinateQueue.open(rig)),
    }
    for count in OPEN_BATCHES:
        queues[f"batches_{count}"] = ledger = stack.enter_context(RedriveQueue.open(rig))
        _open_batches(ledger, count)
    return queues


def idle(rig: Rig) -> Figures:
    """Return the medians of several measurements. They overlap, because each leaves the processor almost unused."""
    measure = partial(_measure, duration_s=rig.context.scaled(IDLE_S, minimum=5), startup_lock=Lock())
    with ExitStack() as stack, ThreadPoolExecutor(MEASUREMENTS) as pool:
        queue_sets = [_open_queues(rig, stack) for _ in range(MEASUREMENTS)]
        return medians(list(pool.map(measure, queue_sets)))


def _measure(queues: dict[str, PostgresQueue], duration_s: int, startup_lock: Lock) -> Figures:
    """Measure idle workers side by side, each on its own database. Each runs one job before and one afterwards."""
    with ExitStack() as stack:
        meters = {name: stack.enter_context(Meter(queue.local_url, settle=False)) for name, queue in queues.items()}
        # A slow startup would move the workers' first maintenance, after a minute, into the measured interval.
        with startup_lock:
            workers = {name: stack.enter_context(queue.workers(jobs=2)) for name, queue in queues.items()}
            for name, queue in queues.items():
                queue.admin.execute("VACUUM (ANALYZE)")
                queue.enqueue(range(1))
                workers[name].wait_for_jobs(range(1))
        time.sleep(SETTLE_S)

        for meter in meters.values():
            meter.start()
        reads_before = {name: _table_reads(queue) for name, queue in queues.items()}
        cpu_before_s = {name: worker.cpu_s() for name, worker in workers.items()}
        time.sleep(duration_s)
        figures: Figures = {}
        for name, worker in workers.items():
            cpu_ms, cost = (worker.cpu_s() - cpu_before_s[name]) * 1000, meters[name].stop()
            totals = {"cpu_ms": cpu_ms, "page_reads": cost.page_reads, "statements": cost.statements}
            totals["table_reads"] = _table_reads(queues[name]) - reads_before[name]
            figures |= {f"{name}_{key}": total * 60 / duration_s for key, total in totals.items()}

        for name, queue in queues.items():
            queue.enqueue(range(1, 2))
            workers[name].wait_for_jobs(range(2))
        return figures

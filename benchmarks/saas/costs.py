"""The CPU, WAL and disk that each delivery costs."""

from benchmarks.saas.disk import bytes_per_delivery, purge, table_sizes
from benchmarks.saas.queues import PostgresQueue, RedriveQueue
from benchmarks.saas.rig import Rig, arrivals, batches
from benchmarks.saas.senders import RedriveSender
from benchmarks.scenario import Figures
from benchmarks.support.measure import Meter

RATE = 100
"""Single arrivals per second."""
SINGLES = 500
WARM_UP = 100
"""Jobs before the measurement, which open connections and fill the plan caches."""
STORED_JOBS = 20_000


def single_jobs(rig: Rig, system: type[PostgresQueue], *, processes: int, handlers: int) -> Figures:
    """Measure jobs that arrive one at a time, spread over all tenants and handlers."""
    measured = range(WARM_UP, WARM_UP + rig.context.scaled(SINGLES))
    with (
        system.open(rig, handlers) as queue,
        queue.workers(processes=processes, jobs=measured.stop) as workers,
        Meter(queue.local_url, workers.pids, settle=False) as meter,
    ):

        def run_jobs(numbers: range) -> None:
            for number in arrivals(numbers, RATE):
                queue.enqueue(range(number, number + 1))
            queue.wait_for_jobs(workers, numbers)

        run_jobs(range(1))
        run_jobs(range(1, WARM_UP))
        meter.start()
        run_jobs(measured)
        return meter.stop().per_item(len(measured))


def batched_jobs(rig: Rig) -> Figures:
    """Measure the cost of keyless jobs in batches, their size when finished, and their size after retention.

    One job per tenant is run and purged first, so that rows that exist once per tenant are not counted per job.
    The state table is vacuumed after each batch, so that its space is reused as it is under steady traffic.
    """
    count = rig.context.scaled(STORED_JOBS)
    with RedriveQueue.open(rig) as queue:
        url = queue.local_url
        queue.fill(range(rig.tenants))
        with queue.workers(jobs=rig.tenants) as workers:
            queue.wait_for_jobs(workers, range(rig.tenants))
        purge(url, days_ahead=3)
        empty = table_sizes(url, "VACUUM FULL")
        with queue.workers(jobs=1 + count) as workers, Meter(url, workers.pids) as meter:
            queue.enqueue(range(1))
            queue.wait_for_jobs(workers, range(1))
            meter.start()
            for batch in batches(range(1, 1 + count)):
                queue.enqueue(batch)
                queue.wait_for_jobs(workers, batch)
                queue.admin.execute("VACUUM redrive.delivery_state")
            cost = meter.stop().per_item(count)
        disk_bytes = bytes_per_delivery(empty, table_sizes(url), count)
        purge(url, days_ahead=6)
        leftover_bytes = bytes_per_delivery(empty, table_sizes(url, "VACUUM FULL"), count)
    return {**cost, "disk_bytes": disk_bytes, "leftover_bytes": leftover_bytes}


def webhooks(rig: Rig) -> Figures:
    """Measure one event per endpoint in batches, then single events. Every webhook needs a new connection."""
    singles = range(rig.endpoints, rig.endpoints + rig.context.scaled(SINGLES))
    with RedriveSender.open(rig) as queue:
        url = queue.local_url
        empty = table_sizes(url, "VACUUM FULL")
        with queue.running_worker() as workers, Meter(url, workers.pids, settle=False) as meter:
            meter.start()
            queue.publish(range(rig.endpoints))
            queue.wait_for_webhooks(workers, rig.endpoints)
            queue.wait_for_outcomes(workers)
            batch_cost = meter.stop().per_item(rig.endpoints)
            disk_bytes = bytes_per_delivery(empty, table_sizes(url), rig.endpoints)
            rig.receiver.reset()
            meter.start()
            for number in arrivals(singles, RATE):
                queue.app.publish_many(queue.events(range(number, number + 1)))
            queue.wait_for_webhooks(workers, len(singles))
            queue.wait_for_outcomes(workers)
            single_cost = meter.stop().per_item(len(singles))
        purge(url, days_ahead=3)
        leftover_bytes = bytes_per_delivery(empty, table_sizes(url, "VACUUM FULL"), singles.stop)
    return {
        "disk_bytes": disk_bytes,
        "leftover_bytes": leftover_bytes,
        **single_cost,
        **{f"batch_{key}": value for key, value in batch_cost.items()},
    }

"""What limits and many handlers add to the cost of a backlog, on PostgreSQL 2 ms away."""

from collections.abc import Sequence
from functools import partial

from benchmarks.saas.processes import Workers
from benchmarks.saas.queues import RedriveQueue, RedriveSyncQueue
from benchmarks.saas.rig import Rig
from benchmarks.scenario import Figures, Row, Scenario
from benchmarks.support.measure import Meter
from redrive.domain.limits import Gate, GateKind

JOBS = 4000
UNREACHED_RATE = "100000/s"
PAGES = "{:,.0f}"


class FourSlotQueue(RedriveSyncQueue):
    def worker_command(self) -> Sequence[str]:
        return *super().worker_command(), "--slots", "4"


def drain(queue: RedriveQueue, workers: Workers, numbers: range) -> Figures:
    """Commit one job per tenant at once. Return the costs per job, and the rate without the first and last tenth."""
    with queue.connect() as connection, Meter(queue.local_url, workers.pids, settle=False) as meter:
        queue.fill(numbers, connection=connection)
        meter.start()
        connection.commit()
        starts = sorted(workers.wait_for_jobs(numbers))
        costs = meter.stop().per_item(len(numbers))
    queue.wait_for_outcomes(workers)
    queue.admin.execute("VACUUM (ANALYZE) redrive.delivery_state")
    margin = len(starts) // 10
    return {**costs, "rate": (len(starts) - 2 * margin) / (starts[-margin] - starts[margin])}


def with_limit(rig: Rig, processes: int, gate: Gate) -> Figures:
    """Give the same workers three backlogs of short jobs: a warm-up, one without a limit, and one with it."""
    count = rig.context.scaled(JOBS)
    with RedriveSyncQueue.open(rig) as queue:
        queue.duration_factor = 1
        with queue.workers(processes=processes, jobs=3 * count) as workers:
            running = "SELECT FROM redrive.worker WHERE stopped_at IS NULL"
            workers.wait_for("the workers to register", lambda: queue.admin.execute(running).rowcount == processes)
            queue.app.limits.set(gate, rate=UNREACHED_RATE)
            drain(queue, workers, range(count // 2))
            queue.app.limits.clear(gate)
            unlimited = drain(queue, workers, range(count, 2 * count))
            queue.app.limits.set(gate, rate=UNREACHED_RATE)
            limited = drain(queue, workers, range(2 * count, 3 * count))
    return limited | {f"unlimited_{name}": value for name, value in unlimited.items()}


def with_handlers(rig: Rig, handlers: int) -> Figures:
    """Give one worker with four slots a backlog of no-op jobs for each handler, after a warm-up."""
    count = rig.context.scaled(JOBS // 2)
    with FourSlotQueue.open(rig, handlers) as queue, queue.workers(jobs=2 * count) as workers:
        drain(queue, workers, range(count // 2))
        return drain(queue, workers, range(count, 2 * count))


pages_row = partial(Row, figure="page_reads", format=PAGES, at_most=2, target=1.1)

SCENARIO = Scenario(
    rows=[
        pages_row(
            "idle_limit",
            "Pages read per job by four workers, with a limit on an idle tenant",
            "idle_limit",
            baseline="idle_limit",
            baseline_title="no limit",
            baseline_figure="unlimited_page_reads",
        ),
        pages_row(
            "handlers",
            "Pages read per job with 50 backlogged handlers",
            "50_handlers",
            baseline="2_handlers",
            baseline_title="two handlers",
        ),
        Row(
            "shared_limit",
            "16 workers under one rate limit that they do not reach",
            "shared_limit",
            baseline="shared_limit",
            baseline_title="no limit",
            baseline_figure="unlimited_rate",
            at_least=0.6,
            target=0.9,
        ),
    ],
    workloads={
        "idle_limit": partial(with_limit, processes=4, gate=Gate(GateKind.TENANT, "idle")),
        "shared_limit": partial(with_limit, processes=16, gate=Gate(GateKind.HANDLER, "job_0")),
        "50_handlers": partial(with_handlers, handlers=50),
        "2_handlers": partial(with_handlers, handlers=2),
    },
    setup=Rig,
    runs=1,
)

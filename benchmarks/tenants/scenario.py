"""How the time of ``status`` grows with the number of throttled tenants, among 10,000 tenants on PostgreSQL."""

import subprocess
import sys
import timeit
from functools import partial
from statistics import median

from benchmarks.saas.conditions import TENANTS
from benchmarks.scenario import Context, Figures, Row, RunFailed, Scenario
from benchmarks.support.noop_jobs import application, enqueue_rate
from redrive import UNIQUE, JobSpec, Permanent, Redrive
from redrive.domain.limits import Gate, GateKind
from redrive.health.status_report import read_status

FEW, MANY = 300, 3_000
WORKER = """
import sys
from benchmarks.support.noop_jobs import application
app = application(sys.argv[1])
app.handler("ready")(lambda context, payload: print(flush=True))
app.run()
"""


def enqueue(app: Redrive, handler: str, tenants: list[str]) -> None:
    enqueue_rate(app, (JobSpec(handler, {}, key=UNIQUE, tenant=tenant) for tenant in tenants))


def fill(url: str, tenants: list[str]) -> None:
    """Give each tenant a finished job, and one in 100 a dead letter."""
    with application(url) as app:

        @app.handler("rejected")
        async def rejected(context: object, payload: object) -> None:
            raise Permanent("the order does not exist")

        app.init()
        enqueue(app, "noop", tenants)
        enqueue(app, "rejected", tenants[::100])
        app.run(burst=True)


def throttle(app: Redrive, tenants: list[str]) -> None:
    """Give each tenant a rate limit, and more jobs than it allows."""
    for tenant in tenants:
        app.limits.set(Gate(GateKind.TENANT, tenant), rate="1/h", burst=1)
    enqueue(app, "noop", tenants * 3)
    app.run(burst=True)


def status_ms(app: Redrive) -> float:
    return median(timeit.repeat(lambda: read_status(app.ledger, 20), number=1, repeat=5)) * 1000


def measure(context: Context, count: int) -> Figures:
    """Time ``status`` while ``count`` tenants are overloaded, which it reports only if a worker is running."""
    tenants = [f"tenant-{number}" for number in range(context.scaled(TENANTS))]
    throttled = [f"throttled-{number}" for number in range(context.scaled(count))]
    with context.database(context.template("tenants", partial(fill, tenants=tenants))) as url, application(url) as app:
        for handler in ("ready", "unserved"):
            app.handler(handler)(lambda context, payload: None)
        throttle(app, throttled)
        command = [sys.executable, "-c", WORKER, url]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as worker:
            try:
                enqueue(app, "ready", ["default"])
                assert worker.stdout is not None
                worker.stdout.readline()
                enqueue(app, "noop", throttled * 3)  # an overload lasts for a minute after its last jobs
                figures = {"status": status_ms(app)}
                if not any(total.code == "overload" for total in app.insight.health().totals):
                    raise RunFailed("no tenant is overloaded")
                enqueue(app, "unserved", tenants)
                return {**figures, "backlog_status": status_ms(app)}
            finally:
                worker.terminate()


# `status` measures every limited tenant, so its time may grow in proportion to their number, but no faster.
growth_row = partial(
    Row, workload="many", format="{:,.0f} ms", baseline="few", baseline_title=f"{FEW} tenants", at_most=MANY / FEW
)
SCENARIO = Scenario(
    rows=[
        growth_row("status_growth", f"`status` with {MANY:,} throttled tenants, beside a worker", figure="status"),
        growth_row("backlog_status_growth", "The same, with a job per tenant", figure="backlog_status"),
    ],
    workloads={"few": partial(measure, count=FEW), "many": partial(measure, count=MANY)},
    runs=1,
)

"""How much of a large tenant's backlog delays 1,000 small tenants, and the throughput that sharing costs."""

from collections.abc import Iterator
from functools import partial

from benchmarks.scenario import DATABASES, Context, Figures, Row, Scenario
from benchmarks.support.noop_jobs import application, drain_rate, enqueue_rate, query
from redrive import JobSpec

BACKLOG, SMALL_TENANTS, JOBS_PER_TENANT = 10_000, 1_000, 10
JOBS_AHEAD = """
    WITH started AS (SELECT tenant, started_at FROM redrive.attempt JOIN redrive.delivery USING (seq))
    SELECT count(*) FROM started
    WHERE tenant = 'large' AND started_at < (SELECT max(started_at) FROM started WHERE tenant <> 'large')
"""


def drain(database: str, variant: str, context: Context) -> Figures:
    small_tenants = [f"small-{n}" if variant == "shared" else "large" for n in range(context.scaled(SMALL_TENANTS))]
    tenants = ["large"] * context.scaled(BACKLOG) + sorted(small_tenants * JOBS_PER_TENANT)
    with context.ledger_url(database) as url, application(url) as app:
        app.init()
        enqueue_rate(app, (JobSpec("noop", {"n": n}, key=n, tenant=tenant) for n, tenant in enumerate(tenants)))
        rate = drain_rate(app, len(tenants))
        ((jobs_ahead,),) = query(app, JOBS_AHEAD)
    return {"rate": rate, "jobs_ahead": jobs_ahead}


def rows() -> Iterator[Row]:
    for database, label in DATABASES.items():
        shared, alone = f"{database}_shared", f"{database}_alone"
        title = f"{label}: large tenant's jobs that start before the small tenants' last"
        yield Row(f"{database}_ahead", title, shared, "jobs_ahead", "{:,.0f}", at_most=BACKLOG * 0.05)
        yield Row(f"{database}_rate", f"{label}: throughput", shared, baseline=alone, baseline_title="One tenant")


SCENARIO = Scenario(
    rows=list(rows()),
    workloads={
        f"{database}_{variant}": partial(drain, database, variant)
        for database in DATABASES
        for variant in ("shared", "alone")
    },
    runs=1,
)

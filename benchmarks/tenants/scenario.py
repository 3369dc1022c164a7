"""The cost of watching and limiting 10,000 tenants on PostgreSQL, against the last release."""

from functools import partial

from benchmarks.release.scenario import RELEASE, Versions
from benchmarks.saas.conditions import TENANTS
from benchmarks.scenario import Row, Scenario

MILLISECONDS = "{:,.0f} ms"
busy_row = partial(Row, workload="busy_current", baseline="busy_release", baseline_title=RELEASE)
status_row = partial(
    Row, workload="300_current", format=MILLISECONDS, baseline="300_release", baseline_title=RELEASE, at_most=1.1
)
# `status` measures every limited tenant, so its time may grow in proportion to their number, but no faster.
growth_row = partial(
    Row, workload="3000_current", format=MILLISECONDS, baseline="300_current", baseline_title="300 tenants", at_most=10
)
cpu_row = partial(
    Row,
    figure="current_cpu_ms",
    format=MILLISECONDS,
    baseline_title=RELEASE,
    baseline_figure="release_cpu_ms",
    at_most=1.1,
)

SCENARIO = Scenario(
    rows=[
        status_row("status", "`status` with 300 throttled tenants, beside a worker", figure="status"),
        status_row("backlog_status", "The same, with a job per tenant", figure="backlog_status"),
        growth_row("status_growth", "`status` with 3,000 throttled tenants, beside a worker", figure="status"),
        growth_row("backlog_status_growth", "The same, with a job per tenant", figure="backlog_status"),
        busy_row("drain", "No-op jobs beside 300 throttled tenants", figure="drain", at_least=0.9),
        busy_row("limited_drain", "The same, under a full concurrency limit", figure="limited_drain", at_least=0.9),
        cpu_row("idle", "An idle worker's CPU time per minute", "idle", baseline="idle"),
        cpu_row(
            "alerting",
            "A worker's CPU time per minute with alerts, at 200 jobs a second and 2% rejections",
            "alerting",
            baseline="alerting",
        ),
    ],
    workloads={
        f"{mode}_{version}": partial(Versions.measure, database="postgres", version=version, mode=mode)
        for mode in ("300", "3000", "busy")
        for version in ("current", "release")
    }
    | {mode: partial(Versions.measure_together, database="postgres", mode=mode) for mode in ("idle", "alerting")},
    setup=partial(Versions, child="benchmarks.tenants.child", count=TENANTS),
    runs=5,
)

"""Production traffic at default settings: many tenants, HTTPS, and a database 2 ms away."""

from functools import partial

from benchmarks.saas import costs, idle, jobs, producers, webhooks
from benchmarks.saas.conditions import LONGER_JOBS
from benchmarks.saas.queues import (
    CeleryRabbitQueue,
    DramatiqQueue,
    GraphileQueue,
    PgQueuerQueue,
    PollingProcrastinateQueue,
    ProcrastinateQueue,
    RedrivePrefetchQueue,
    RedriveQueue,
    RedriveSensitiveQueue,
    RedriveSyncQueue,
    SerialGraphileQueue,
    SerialProcrastinateQueue,
)
from benchmarks.saas.rig import Rig
from benchmarks.saas.senders import GraphileSender, RedriveSender
from benchmarks.scenario import Row, Scenario

JOB_PEERS = {
    "dramatiq": ("Dramatiq", DramatiqQueue),
    "celery": ("Celery on RabbitMQ", CeleryRabbitQueue),
    "pgqueuer": ("PgQueuer", PgQueuerQueue),
    "procrastinate": ("Procrastinate", ProcrastinateQueue),
}

WORKLOADS = {
    "network": producers.network,
    "jobs": partial(jobs.short_jobs, system=RedriveSyncQueue),
    "jobs_prefetch": partial(jobs.short_jobs, system=RedrivePrefetchQueue),
    "jobs_sensitive": partial(jobs.short_jobs, system=RedriveSensitiveQueue),
    "jobs_without_limit": partial(jobs.short_jobs, system=RedriveSyncQueue, has_limit=False),
    **{f"jobs_{peer}": partial(jobs.short_jobs, system=system) for peer, (_, system) in JOB_PEERS.items()},
    "longer_jobs": partial(jobs.short_jobs, system=RedriveSyncQueue, duration_factor=LONGER_JOBS),
    "longer_jobs_celery": partial(jobs.short_jobs, system=CeleryRabbitQueue, duration_factor=LONGER_JOBS),
    "https_burst": partial(webhooks.burst, sender=RedriveSender),
    "https_burst_graphile": partial(webhooks.burst, sender=GraphileSender),
    "https_steady": partial(webhooks.steady, sender=RedriveSender),
    "https_steady_graphile": partial(webhooks.steady, sender=GraphileSender),
    "throttled": partial(webhooks.beside_blocked, cause="throttled"),
    "paused": partial(webhooks.beside_blocked, cause="paused"),
    "limited": partial(webhooks.beside_blocked, cause="limited"),
    "unblocked": partial(webhooks.beside_blocked, cause=None),
    "drain": partial(jobs.drain, system=RedriveQueue, count=10_000),
    "drain_sync": partial(jobs.drain, system=RedriveSyncQueue, count=10_000),
    "drain_prefetch": partial(jobs.drain, system=RedrivePrefetchQueue, count=10_000),
    "drain_dramatiq": partial(jobs.drain, system=DramatiqQueue, count=10_000),
    "drain_graphile": partial(jobs.drain, system=GraphileQueue, count=10_000),
    "drain_pgqueuer": partial(jobs.drain, system=PgQueuerQueue, count=10_000),
    "sequence": partial(jobs.drain, system=RedriveQueue, count=150, tenant="acme", sequence="account"),
    "lock": partial(jobs.drain, system=RedriveQueue, count=150, tenant="acme", lock="account"),
    "lock_procrastinate": partial(jobs.drain, system=SerialProcrastinateQueue, count=150, lock="account"),
    "lock_graphile": partial(jobs.drain, system=SerialGraphileQueue, count=150, queue_name="account"),
    "overlap": partial(jobs.overlapping_pickup, system=RedriveQueue),
    "overlap_procrastinate": partial(jobs.overlapping_pickup, system=PollingProcrastinateQueue),
    "pooler_listen": partial(jobs.pooled_pickup, listen=True),
    "pooler": partial(jobs.pooled_pickup, listen=False),
    "round_trips": producers.round_trips,
    "cold_start": partial(producers.cold_start, annotation="int", argument="1"),
    "cold_start_list": partial(producers.cold_start, annotation="list[int]", argument="[1]"),
    "idle": idle.idle,
    "steady": partial(costs.single_jobs, system=RedriveQueue, processes=4, handlers=50),
    "steady_pgqueuer": partial(costs.single_jobs, system=PgQueuerQueue, processes=4, handlers=50),
    "steady_one_worker": partial(costs.single_jobs, system=RedriveQueue, processes=1, handlers=1),
    "steady_one_worker_pgqueuer": partial(costs.single_jobs, system=PgQueuerQueue, processes=1, handlers=1),
    "storage": costs.batched_jobs,
    "webhook_cost": costs.webhooks,
}

COUNT, MILLISECONDS, MICROSECONDS, BYTES = "{:,.0f}", "{:,.1f} ms", "{:,.0f} µs", "{:,.0f} bytes"
PERCENT = "{:.0%}"
BLOCKED_TENANTS = {
    "throttled": "tenants that responded with 429",
    "paused": "paused tenants",
    "limited": "tenants over a rate limit",
}

# fmt: off
ROWS = (
    Row("network", "Measured round trip to the database", "network", "p50_ms", MILLISECONDS, at_most=3.19, target=2.5),
    *(Row(f"jobs_{peer}", "Jobs of 5 to 50 ms, 16 at a time", "jobs", baseline=f"jobs_{peer}", baseline_title=title)
      for peer, (title, _) in JOB_PEERS.items()),
    Row("jobs_prefetch", "Jobs of 5 to 50 ms, 16 at a time, with `prefetch` (not a default)", "jobs_prefetch",
        baseline="jobs_dramatiq", baseline_title="Dramatiq"),
    Row("jobs_sensitive", "Jobs of 5 to 50 ms with `sensitive=True`", "jobs_sensitive",
        baseline="jobs", baseline_title="Plain jobs", target=0.9),
    Row("occupancy", "Share of the slots' time that those jobs use", "jobs", "occupancy", PERCENT, target=0.8, runs=3),
    Row("occupancy_prefetch", "The same, with `prefetch`", "jobs_prefetch", "occupancy", PERCENT,
        at_least=0.88, target=0.97, runs=3),
    Row("longer_jobs_celery", "Jobs of 50 to 500 ms, 16 at a time", "longer_jobs",
        baseline="longer_jobs_celery", baseline_title="Celery on RabbitMQ"),
    Row("limit_pages", "Page reads per job with a limit on an idle tenant", "jobs", "page_reads", COUNT,
        baseline="jobs_without_limit", baseline_title="No limit", at_most=1.5, target=1.1),
    Row("https_burst", "First HTTPS webhook to each of 2,000 endpoints", "https_burst",
        baseline="https_burst_graphile", baseline_title="graphile-worker", at_least=0.8, target=1.5, runs=3),
    Row("https_memory", "Peak worker memory in that burst", "https_burst", "memory_mb", "{:,.0f} MB",
        baseline="https_burst_graphile", baseline_title="graphile-worker"),
    Row("https_cpu", "Worker CPU per HTTPS webhook, one every 5 s to each of 2,000 endpoints", "https_steady", "cpu_us",
        MICROSECONDS, baseline="https_steady_graphile", baseline_title="graphile-worker", at_most=1, target=0.5,
        runs=3),
    Row("https_handshakes", "TLS handshakes per webhook in that traffic, after each endpoint's first three",
        "https_steady", "handshakes", "{:.3f}", at_most=0.1, target=0.02),
    *(Row(f"beside_{cause}", f"Page reads per healthy webhook beside 300 {tenants}", cause, "page_reads", COUNT,
          baseline="unblocked", baseline_title="No blocked tenants", at_most=1.5, target=1.1,
          runs=3 if cause == "paused" else 1)
      for cause, tenants in BLOCKED_TENANTS.items()),
    Row("drain_sync", "No-op sync jobs, 16 at a time", "drain_sync",
        baseline="drain_dramatiq", baseline_title="Dramatiq"),
    Row("drain_prefetch", "The same, with `prefetch`", "drain_prefetch",
        baseline="drain_dramatiq", baseline_title="Dramatiq"),
    Row("drain_pgqueuer", "No-op async jobs, 100 at a time", "drain",
        baseline="drain_pgqueuer", baseline_title="PgQueuer", target=2, runs=3),
    Row("drain_graphile", "No-op async jobs, 100 at a time", "drain",
        baseline="drain_graphile", baseline_title="graphile-worker", runs=3),
    *(Row(option, f"Jobs that share one {option}", option,
          baseline="lock_procrastinate", baseline_title="Procrastinate", at_least=1.5, target=3)
      for option in ("sequence", "lock")),
    Row("sequence_graphile", "Jobs that share one sequence", "sequence",
        baseline="lock_graphile", baseline_title="graphile-worker", target=1, runs=3),
    Row("pickup_overlap", "Median pickup after overlapping transactions", "overlap", "p50_ms", MILLISECONDS,
        baseline="overlap_procrastinate", baseline_title="Procrastinate", at_most=1.5, target=0.9),
    Row("pickup_pooler", "Median pickup behind pgbouncer, with a direct connection for LISTEN", "pooler_listen",
        "p50_ms", MILLISECONDS, baseline="pooler", baseline_title="No direct connection"),
    Row("round_trips", "Most round trips per enqueue, publish or batch in your transaction, with options",
        "round_trips", "most", COUNT, at_most=2, target=1),
    *(Row(name, f"Start Python, import and enqueue one job with {argument} argument", name, "redrive_s", "{:.2f} s",
          baseline=name, baseline_title="Celery", baseline_figure="celery_s", at_most=limit, target=0.8, runs=3)
      for name, argument, limit in (("cold_start", "an integer", 1.2), ("cold_start_list", "a list", 1.33))),
    Row("idle_cpu", "An idle worker's CPU time per minute", "idle", "redrive_cpu_ms", "{:,.0f} ms",
        baseline="idle", baseline_title="Procrastinate", baseline_figure="procrastinate_cpu_ms", at_most=1.5, target=1),
    Row("idle_batches", "An idle worker's reads of ledger pages per minute with 300 open batches", "idle",
        "batches_300_table_reads", COUNT, baseline="idle", baseline_title="30 open batches",
        baseline_figure="batches_30_table_reads", at_most=1.2, target=1),
    Row("server_cpu_one_worker", "Server CPU per job at 100 single enqueues per second, 1 worker, 1 handler",
        "steady_one_worker", "server_cpu_us", MICROSECONDS,
        baseline="steady_one_worker_pgqueuer", baseline_title="PgQueuer", target=1.2, runs=3),
    Row("server_cpu", "Server CPU per job at 100 single enqueues per second, 4 workers, 50 handlers", "steady",
        "server_cpu_us", MICROSECONDS, baseline="steady_pgqueuer", baseline_title="PgQueuer", at_most=1.25, target=0.4),
    Row("job_bytes", "Disk per finished job", "storage", "disk_bytes", BYTES, at_most=1050, target=700),
    Row("leftover", "Disk per keyless job after retention", "storage", "leftover_bytes", BYTES, at_most=0),
    Row("webhook_bytes", "Disk per delivered 1 KiB webhook", "webhook_cost", "disk_bytes", BYTES),
)
# fmt: on

SCENARIO = Scenario(rows=ROWS, workloads=WORKLOADS, setup=Rig, runs=1)

"""Derives the manual's cost and sizing tables from the results of the production traffic scenario."""

from collections.abc import Mapping

Costs = Mapping[str, Mapping[str, float]]
"""The cost of one delivery, by workload and figure."""
SOURCE_ROWS = {
    "server_cpu_one_worker": "single jobs on 1 worker",
    "server_cpu": "single jobs on 4 workers",
    "job_bytes": "jobs in batches",
    "webhook_bytes": "webhooks",
}
"""The rows that the tables are derived from, and the traffic that each measures."""

DAILY = 5_000_000
"""Jobs per day in the worked example, and as many webhooks."""
PEAK_FACTOR, RETENTION_DAYS, TOMBSTONE_DAYS = 3, 7, 365


def cost_rows(costs: Costs) -> list[list[str]]:
    def row(title: str, workload: str, prefix: str = "") -> list[str]:
        server_us, worker_us, wal = (costs[workload][prefix + key] for key in ("server_cpu_us", "cpu_us", "wal_bytes"))
        return [title, f"{server_us:,.0f} s", f"{worker_us:,.0f} s", f"{wal / 1000:.1f} GB"]

    return [
        ["Per million", "Server CPU", "Worker CPU", "WAL"],
        row("Jobs, one at a time, 1 worker with 1 handler", "steady_one_worker"),
        row("Jobs, one at a time, 4 workers with 50 handlers", "steady"),
        row("Jobs, in batches of 1,000", "storage"),
        row("Webhooks, one at a time", "webhook_cost"),
        row("Webhooks, in batches", "webhook_cost", "batch_"),
    ]


def disk_rows(costs: Costs) -> list[list[str]]:
    def row(title: str, workload: str) -> list[str]:
        return [title, *(f"{costs[workload][key] / 1000:.2f} GB" for key in ("disk_bytes", "leftover_bytes"))]

    return [
        ["Per million", "Disk until retention", "Disk after retention"],
        row("Jobs", "storage"),
        row("Webhooks", "webhook_cost"),
    ]


def example_rows(costs: Costs) -> list[list[str]]:
    def row(title: str, job_workload: str, figure: str, factor: float, unit: str = "{:,.0f} GB") -> list[str]:
        amounts = [costs[workload][figure] * factor for workload in (job_workload, "webhook_cost")]
        return [title, *map(unit.format, (*amounts, sum(amounts)))]

    peak_rate, daily_gb = DAILY / 86_400 * PEAK_FACTOR, DAILY / 1e9
    return [
        ["Resource", "Jobs", "Webhooks", "Total"],
        row("Server CPU at the peak", "steady", "server_cpu_us", peak_rate / 1e6, "{:.1f} cores"),
        row("Worker CPU at the peak", "steady", "cpu_us", peak_rate / 1e6, "{:.1f} cores"),
        row("WAL per day", "steady", "wal_bytes", daily_gb),
        row(f"Disk for {RETENTION_DAYS} days of history", "storage", "disk_bytes", daily_gb * RETENTION_DAYS),
        row(f"Disk for {TOMBSTONE_DAYS} days of tombstones", "storage", "leftover_bytes", daily_gb * TOMBSTONE_DAYS),
    ]

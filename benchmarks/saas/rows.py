"""The rows of the production traffic benchmark: what each compares, and its threshold and target."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from statistics import median
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from benchmarks.support.common import Figures

FORMATS = {
    "rate": "{:,.0f}/s",
    "memory_mb": "{:,.0f} MB",
    "median_wait_s": "{:.1f} s",
    "server_cpu_us": "{:,.0f} µs",
    "page_reads": "{:,.0f}",
    "p50_ms": "{:.1f} ms",
    "p99_ms": "{:.0f} ms",
    "disk_bytes": "{:,.0f} bytes",
    "leftover_bytes": "{:,.0f} bytes",
    "help_s": "{:.2f} s",
    "status_s": "{:.2f} s",
    "celery_s": "{:.2f} s",
}


@dataclass(frozen=True, slots=True)
class Row:
    """One figure of a workload. With ``baselines``, the limits apply to its ratio to the lowest of theirs."""

    name: str
    title: str
    workload: str
    figure: str
    required: float | None = None
    target: float | None = None
    baselines: tuple[str, ...] = ()
    baseline_title: str = ""
    baseline_figure: str = ""
    """Set if it differs from ``figure``."""

    @property
    def workloads(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys((self.workload, *self.baselines)))

    @property
    def higher_is_better(self) -> bool:
        return self.figure == "rate"

    def meets(self, result: float, limit: float) -> bool:
        return result >= limit if self.higher_is_better else result <= limit

    def limit_text(self, limit: float | None) -> str:
        if limit is None:
            return ""
        amount = f"{limit:g}x" if self.baselines else FORMATS[self.figure].format(limit)
        return f"{'≥' if self.higher_is_better else '≤'} {amount}"


_BURST = "One event to each of 10,000 destinations"
_HANGING = "Healthy tenants' median wait while a tenth of the endpoints hang"
# fmt: off
ROWS = (
    Row("destinations", _BURST, "burst", "rate", 0.25, 0.7, ("burst_one_destination",), "One destination"),
    Row("graphile", _BURST, "burst", "rate", 0.7, 2, ("burst_graphile",), "graphile-worker"),
    Row("memory", "Peak worker memory in that run", "burst", "memory_mb", 200, 120),
    Row("stored_secrets", "One event to each of 10,000 endpoints with stored secrets", "burst_stored_secrets", "rate",
        0.9, None, ("burst",), "Secrets in environment variables"),
    Row("hanging", _HANGING, "hanging", "median_wait_s", 2, 1.2, ("burst",), "None hanging"),
    Row("hanging_sync", "The same, with a sync job handler registered", "hanging_sync", "median_wait_s", 2, 1.2,
        ("burst_sync",), "None hanging"),
    Row("server_cpu", "Server CPU per job at 100 single enqueues per second, 4 workers, 50 handlers", "steady",
        "server_cpu_us", 1, 0.4, ("steady_pgqueuer",), "PgQueuer"),
    Row("page_reads", "Page reads per job in that run", "steady", "page_reads", 4, 2, ("steady_one_worker",),
        "1 worker, 1 handler"),
    Row("snapshot", "Page reads per job after 100,000 jobs under an open snapshot", "history_snapshot", "page_reads",
        5, 2, ("history",), "No snapshot"),
    Row("failures", "A healthy tenant's p99 pickup during another's 100,000 failures", "failures", "p99_ms", 3, 1.5,
        ("no_failures",), "No failures"),
    Row("pickup", "Median pickup", "pickup", "p50_ms", 1.7, 0.9, ("pickup_graphile", "pickup_pgqueuer"),
        "Faster of graphile-worker and PgQueuer"),
    Row("leftover", "Disk per keyless job after retention", "storage", "leftover_bytes", 0),
    Row("job_bytes", "Disk per finished job", "storage", "disk_bytes", 1050, 700),
    Row("webhook_bytes", "Disk per delivered 1 KiB webhook", "webhook_cost", "disk_bytes"),
    Row("help", "`redrive --help`", "commands", "help_s", 1.3, 0.5, ("commands",), "`celery --version`", "celery_s"),
    Row("status", "`redrive status`", "commands", "status_s", 1.3, None, ("commands",), "`celery --version`",
        "celery_s"),
)
# fmt: on


def medians(runs: list[Figures]) -> Figures:
    """Return the median of each numeric figure of the runs that did not fail."""
    finished = [run for run in runs if "failed" not in run]
    keys = [key for key, value in finished[0].items() if isinstance(value, int | float)] if finished else []
    return {key: median(run[key] for run in finished) for key in keys}


def evaluate(row: Row, runs: Mapping[str, list[Figures]]) -> dict[str, Any]:
    """Return a row's record. It meets no limit if a run failed, or was cut off before its figure was known."""
    row_runs = [(name, run) for name in row.workloads for run in runs[name]]
    notes = [f"{name}: {run[key]}" for name, run in row_runs for key in ("failed", "incomplete") if key in run]
    is_exact = not any(
        "failed" in run or ("incomplete" in run and row.figure not in run["exact"]) for _, run in row_runs
    )
    workloads = {name: {"median": medians(runs[name]), "runs": runs[name]} for name in row.workloads}
    value = baseline = result = None
    if all(workload["median"] for workload in workloads.values()):
        value = result = workloads[row.workload]["median"][row.figure]
        if row.baselines:
            baseline = min(workloads[name]["median"][row.baseline_figure or row.figure] for name in row.baselines)
            result = value / baseline if baseline else None

    def meets(limit: float | None) -> bool | None:
        return None if limit is None else is_exact and result is not None and row.meets(result, limit)

    return {
        "value": value,
        "baseline": baseline,
        "result": result,
        "exact": is_exact,
        "required": row.required,
        "met": meets(row.required),
        "target": row.target,
        "target_met": meets(row.target),
        "notes": notes,
        "workloads": workloads,
    }


def cells(row: Row, record: Mapping[str, Any]) -> list[str]:
    """Return the texts of a row's figure, baseline, ratio, threshold and target."""
    verdicts = {True: ": met", False: ": missed", None: ""}
    limits = [
        row.limit_text(record["required"]) + verdicts[record["met"]],
        row.limit_text(record["target"]) + verdicts[record["target_met"]],
    ]
    if record["result"] is None:
        return ["No result", "", "", *limits]
    value = FORMATS[row.figure].format(record["value"]) + ("" if record["exact"] else " (incomplete)")
    if not row.baselines:
        return [value, "", "", *limits]
    baseline = FORMATS[row.baseline_figure or row.figure].format(record["baseline"])
    return [value, f"{row.baseline_title}: {baseline}", f"{record['result']:.2f}x", *limits]

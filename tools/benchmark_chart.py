"""Draw the chart in docs/benchmarks.md from build/bench.json, which ``make bench`` writes."""

from __future__ import annotations

import json
from pathlib import Path

import matplotlib as mpl
from matplotlib.figure import Figure

ROOT = Path(__file__).parents[1]
ROWS = {
    "sqlite_drain": "No-op jobs on SQLite, against Huey",
    "postgres_sync_celery": "Sync tasks at default settings, against Celery",
    "postgres_drain_pgqueuer": "No-op jobs, against PgQueuer",
    "webhook_graphile": "Signed webhooks, against graphile-worker",
    "postgres_sync_dramatiq": "Sync tasks at default settings, against Dramatiq",
    "postgres_drain_graphile": "No-op jobs, against graphile-worker",
    "postgres_enqueue_pgqueuer": "Batch enqueue, against PgQueuer",
    "postgres_pickup": "Pickup speed, against the best of four queues",
}

if __name__ == "__main__":
    results = json.loads((ROOT / "build" / "bench.json").read_text(encoding="utf-8"))
    ratios = [results[name]["ratio"] for name in ROWS]
    mpl.rcParams.update({"svg.fonttype": "none", "svg.hashsalt": "redrive"})
    figure = Figure(figsize=(8.5, 3.6), layout="constrained")
    axes = figure.subplots()
    colours = ["#2166ac" if ratio >= 1 else "#b35806" for ratio in ratios]
    bars = axes.barh(list(ROWS.values()), [ratio - 1 for ratio in ratios], left=1, color=colours)
    axes.bar_label(bars, [f"{ratio:.2f}x" if ratio < 2 else f"{ratio:.1f}x" for ratio in ratios], padding=3)
    axes.axvline(1, color="black", linewidth=0.8)
    axes.set_xscale("log", base=2)
    axes.set_xticks([0.5, 1, 2, 4, 8], ["0.5x", "1x", "2x", "4x", "8x"])
    axes.set(xlim=(0.4, 12), xlabel="redrive's speed relative to the peer (on PostgreSQL unless stated)")
    axes.invert_yaxis()
    axes.spines[["top", "right"]].set_visible(False)
    figure.savefig(ROOT / "docs" / "pictures" / "benchmarks.svg", metadata={"Date": None, "Creator": None})

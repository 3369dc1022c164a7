"""Benchmark production traffic on PostgreSQL at default settings: ``make bench-saas``.

Prints each row when it finishes, and updates that row in the output file. Exits with status 1 if a row misses its
threshold or has no result. docs/benchmarks.md describes the workloads, and ``report.py`` publishes the results.
"""

from __future__ import annotations

import argparse
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

import postgres_suite
from run import machine

import redrive
from benchmarks.peers import PeerFailed
from benchmarks.peers.setup import PeersMissing
from benchmarks.saas import jobs as saas_jobs
from benchmarks.saas import webhooks as saas_webhooks
from benchmarks.saas.rig import Rig, RunFailed
from benchmarks.saas.rows import ROWS, Row, cells, evaluate
from benchmarks.support.common import HERE, Figures
from benchmarks.support.postgres_server import benchmark_server, has_statements
from redrive.errors import RedriveError

SOURCE = Path(redrive.__file__).resolve().parents[2]
WORKLOADS: dict[str, Callable[[Rig], Figures]] = {
    "burst": saas_webhooks.burst,
    "burst_one_destination": partial(saas_webhooks.burst, one_destination=True),
    "burst_stored_secrets": partial(saas_webhooks.burst, stored_secrets=True),
    "burst_graphile": saas_webhooks.graphile_burst,
    "burst_sync": partial(saas_webhooks.burst, sync_handler=True),
    "hanging": partial(saas_webhooks.burst, hanging=True),
    "hanging_sync": partial(saas_webhooks.burst, hanging=True, sync_handler=True),
    "webhook_cost": saas_webhooks.cost,
    "steady": partial(saas_jobs.steady, processes=4, handlers=50),
    "steady_pgqueuer": partial(saas_jobs.pgqueuer_steady, processes=4, handlers=50),
    "steady_one_worker": partial(saas_jobs.steady, processes=1, handlers=1),
    "history": partial(saas_jobs.after_history, snapshot=False),
    "history_snapshot": partial(saas_jobs.after_history, snapshot=True),
    "failures": partial(saas_jobs.isolation, failures=True),
    "no_failures": partial(saas_jobs.isolation, failures=False),
    "pickup": saas_jobs.pickup,
    "pickup_graphile": partial(saas_jobs.pickup, peer="graphile"),
    "pickup_pgqueuer": partial(saas_jobs.pickup, peer="pgqueuer"),
    "storage": saas_jobs.storage,
    "commands": saas_jobs.commands,
}


def parse_arguments() -> argparse.Namespace:
    names = [row.name for row in ROWS]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--only", nargs="+", action="extend", choices=names, metavar="ROW", help=f"Rows to run: {', '.join(names)}"
    )
    parser.add_argument("--runs", type=int, default=3, help="Runs of each workload. Rows use medians (default: 3)")
    parser.add_argument("--scale", type=float, default=1.0, help="Multiply every count, for a smoke test (default: 1)")
    parser.add_argument(
        "--limit", type=float, default=60, help="Seconds to wait for a run's deliveries, twice that for job backlogs"
    )
    parser.add_argument("--source", type=Path, help="Another checkout of redrive to measure")
    parser.add_argument("--output", type=Path, help="Default: build/bench-saas.json, or -smoke.json or -before.json")
    arguments = parser.parse_args()
    if arguments.runs < 1 or not 0 < arguments.scale <= 1 or arguments.limit <= 0:
        parser.error("--runs must be at least 1, --scale above 0 and at most 1, and --limit above 0")
    if arguments.source and not (arguments.source / "src" / "redrive" / "__init__.py").exists():
        parser.error(f"--source must be a checkout of redrive, but {arguments.source} has no src/redrive")
    if arguments.output is None:
        suffix = "-smoke" if arguments.scale < 1 else "-before" if arguments.source else ""
        arguments.output = HERE.parent / "build" / f"bench-saas{suffix}.json"
    return arguments


def use_source(checkout: Path) -> None:
    """Restart this process, unless it already imports redrive from ``checkout``. Its children inherit the path."""
    path = str(checkout.resolve() / "src")
    if os.environ.get("PYTHONPATH") != path:
        os.execve(sys.executable, [sys.executable, *sys.argv], {**os.environ, "PYTHONPATH": path})
    if checkout.resolve() != SOURCE:
        raise SystemExit(f"redrive was imported from {SOURCE} instead of {checkout}")


def describe_run(arguments: argparse.Namespace) -> dict[str, Any]:
    git = subprocess.run(["git", "-C", SOURCE, "describe", "--always", "--dirty"], capture_output=True, check=False)
    return {
        "scale": arguments.scale,
        "runs": arguments.runs,
        "commit": git.stdout.decode().strip() or SOURCE.name,
        "machine": {**machine(), **postgres_suite.about()},
    }


def run_workload(rig: Rig, name: str) -> Figures:
    """Run a workload once. A failure is recorded, so that the remaining rows still run."""
    started_at = time.monotonic()
    try:
        figures = WORKLOADS[name](rig)
    except (RunFailed, PeerFailed, RedriveError, subprocess.SubprocessError) as error:
        figures = {"failed": str(error)}
    summary = ", ".join(f"{key} {value:,.5g}" for key, value in figures.items() if isinstance(value, int | float))
    print(f"    {name} ({time.monotonic() - started_at:.0f} s): {summary or 'failed'}", file=sys.stderr, flush=True)
    return figures


def print_row(row: Row, record: dict[str, Any]) -> None:
    labels = ("", "against ", "ratio ", "required ", "target ")
    parts = [label + text for label, text in zip(labels, cells(row, record), strict=True) if text]
    print(f"{row.name:<14} {' | '.join(parts)}", *(f"    {note}" for note in record["notes"]), sep="\n", flush=True)


def main() -> int:
    arguments = parse_arguments()
    if arguments.source:
        use_source(arguments.source)
    for name in [name for name in os.environ if name.startswith("REDRIVE_")]:
        del os.environ[name]  # these would override the default settings
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # stop the workers on the way out
    if not has_statements():
        raise SystemExit("page reads need pg_stat_statements: install PostgreSQL's contrib modules")
    try:
        about = describe_run(arguments)
    except PeersMissing as error:
        raise SystemExit(str(error)) from None
    print(f"redrive {about['commit']}, scale {arguments.scale:g}, medians of {arguments.runs}", flush=True)

    output: Path = arguments.output.absolute()
    output.parent.mkdir(parents=True, exist_ok=True)
    records = json.loads(output.read_text()) if output.exists() else {}
    rows = [row for row in ROWS if arguments.only is None or row.name in arguments.only]
    runs: dict[str, list[Figures]] = {}
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="saas-", dir=output.parent)))
        rig = Rig(stack.enter_context(benchmark_server(folder)), folder, stack, arguments.scale, arguments.limit)
        for row in rows:
            # Rows share the runs of a workload. Those that a row adds alternate: A B A B A B.
            for name in [name for name in row.workloads if name not in runs] * arguments.runs:
                runs.setdefault(name, []).append(run_workload(rig, name))
            records[row.name] = {**evaluate(row, runs), **about}
            print_row(row, records[row.name])
            output.write_text(json.dumps(records, indent=2) + "\n")
    return int(any(records[row.name]["met"] is False or records[row.name]["result"] is None for row in rows))


if __name__ == "__main__":
    sys.exit(main())

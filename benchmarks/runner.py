"""Runs a scenario's workloads in turn, and prints and saves each row as it finishes."""

import time
import traceback
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from benchmarks.results import Result, medians, save
from benchmarks.scenario import Context, Figures, Row, Scenario


def run_once(name: str, workload: Callable[[], Figures]) -> dict[str, float] | None:
    """Return a run's numeric figures, or None if it failed."""
    started_at = time.monotonic()
    try:
        figures = {key: value for key, value in workload().items() if isinstance(value, int | float)}
    except Exception:  # the remaining rows still run
        traceback.print_exc()
        return None
    summary = ", ".join(f"{key} {value:,.5g}" for key, value in figures.items())
    print(f"    {name} ({time.monotonic() - started_at:.0f} s): {summary}", flush=True)
    return figures


def print_row(row: Row, result: Result) -> None:
    limits = {"at least": row.at_least, "at most": row.at_most, "target": row.target}
    cells = [*result.cells(), *(f"{label} {limit:g}" for label, limit in limits.items() if limit is not None)]
    print(f"{row.name}: {' | '.join(filter(None, cells))}{'' if result.meets(row) else ' | MISSED'}", flush=True)


def run_rows(
    scenario: Scenario,
    rows: Sequence[Row],
    context: Context,
    output: Path,
    *,
    runs: int | None,
    version: str,
    machine: str,
) -> bool:
    """Measure ``rows``. Return whether every run finished and, at full scale, every row met its limit.

    ``runs`` overrides the number of runs of every workload.
    """
    counts = {name: runs or count for name, count in scenario.run_counts().items()}
    rig = scenario.setup(context)
    samples: dict[str, list[dict[str, float]]] = {}
    failed: set[str] = set()
    missed = False
    for row in rows:
        # Rows share the runs of a workload. Workloads that are compared alternate: A B C A B C.
        related = dict.fromkeys(
            name for other in rows if set(other.workloads) & set(row.workloads) for name in other.workloads
        )
        pending = [name for name in related if name not in samples]
        for name in [name for turn in range(max(counts.values())) for name in pending if turn < counts[name]]:
            if name not in failed and (sample := run_once(name, partial(scenario.workloads[name], rig))):
                samples.setdefault(name, []).append(sample)
            else:
                failed.add(name)
        if failed.intersection(row.workloads):
            print(f"{row.name}: FAILED, so its saved result is unchanged", flush=True)
            continue
        figures = {name: medians(samples[name]) for name in row.workloads}
        own_runs, baseline_runs = counts[row.workload], counts[row.baseline or row.workload]
        result = Result(
            title=row.title,
            format=row.format,
            value=figures[row.workload][row.figure],
            baseline=figures[row.baseline][row.baseline_figure or row.figure] if row.baseline else None,
            baseline_title=row.baseline_title,
            runs=own_runs,
            baseline_runs=None if baseline_runs == own_runs else baseline_runs,
            scale=context.scale,
            version=version,
            machine=machine,
            figures=figures,
        )
        print_row(row, result)
        save(output, scenario.rows, row.name, result)
        missed |= context.scale == 1 and not result.meets(row)
    return not (failed or missed)

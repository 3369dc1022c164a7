"""Run benchmark scenarios. Exits with status 1 if a run fails or a row misses its limit."""

import argparse
import os
import signal
import sys
import tempfile
import time
from contextlib import ExitStack
from fnmatch import fnmatch
from pathlib import Path

from benchmarks.report import write_report
from benchmarks.results import PUBLISHED
from benchmarks.runner import run_rows
from benchmarks.scenario import ROOT, Context, Row, load_scenario, scenario_names
from benchmarks.support.provenance import machine, measured_version

BUILD = ROOT / "build" / "bench"
"""Holds the databases, because the system's temporary directory may be in memory."""


def build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m benchmarks", description=__doc__)
    add = parser.add_argument
    add("scenarios", nargs="*", metavar="SCENARIO", help=f"Any of {', '.join(scenario_names())} (default: all)")
    add("--runs", type=int, help="Runs of each workload; results are medians (default: set by each row)")
    add("--scale", type=float, default=1.0, help="Multiply every count; only results at 1 are published (default: 1)")
    add("--only", nargs="+", action="extend", metavar="ROW", help="Rows to measure, by name or wildcard pattern")
    add("--list", action="store_true", help="List the rows without measuring them")
    add("--report", action="store_true", help="Write the saved results into the manual without measuring")
    return parser


def select_rows(parser: argparse.ArgumentParser, names: list[str], patterns: list[str]) -> dict[str, list[Row]]:
    selection: dict[str, list[Row]] = {}
    for name in names:
        if name not in scenario_names():
            parser.error(f"unknown scenario {name!r}; choose from {', '.join(scenario_names())}")
        if rows := [row for row in load_scenario(name).rows if any(fnmatch(row.name, glob) for glob in patterns)]:
            selection[name] = rows
    for pattern in patterns:
        if not any(fnmatch(row.name, pattern) for rows in selection.values() for row in rows):
            parser.error(f"--only {pattern!r} matches no row; use --list to see their names")
    return selection


def prepare_process() -> None:
    """Give child processes default settings, cached bytecode and this package, and stop them on SIGTERM."""
    for name in [name for name in os.environ if name.startswith(("REDRIVE_", "PYTHONDONTWRITEBYTECODE"))]:
        del os.environ[name]
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [os.environ.get("PYTHONPATH"), str(ROOT)]))
    signal.signal(signal.SIGTERM, signal.default_int_handler)


def elapsed(started_at: float) -> str:
    minutes, seconds = divmod(round(time.monotonic() - started_at), 60)
    return f"{minutes} min {seconds} s"


def measure(name: str, rows: list[Row], runs: int | None, scale: float) -> bool:
    scenario = load_scenario(name)
    output = (PUBLISHED if scale == 1 else BUILD) / f"{name}.json"
    print(f"== {name}: saving to {output.relative_to(ROOT)}", flush=True)
    BUILD.mkdir(parents=True, exist_ok=True)
    started_at = time.monotonic()
    with tempfile.TemporaryDirectory(prefix=f"{name}-", dir=BUILD) as folder, ExitStack() as stack:
        context = Context(folder=Path(folder), scale=scale, stack=stack)
        passed = run_rows(scenario, rows, context, output, runs=runs, version=measured_version(), machine=machine())
    print(f"== {name}: {'passed' if passed else 'FAILED'} in {elapsed(started_at)}", flush=True)
    return passed


def main(argv: list[str] | None = None) -> int:
    parser = build_parser()
    arguments = parser.parse_args(argv)
    if (arguments.runs is not None and arguments.runs < 1) or not 0 < arguments.scale <= 100:
        parser.error("--runs must be at least 1, and --scale above 0 and at most 100")
    if arguments.report:
        write_report(PUBLISHED, ROOT)
        return 0
    selection = select_rows(parser, arguments.scenarios or scenario_names(), arguments.only or ["*"])
    if arguments.list:
        for name, rows in selection.items():
            print(name, *(f"  {row.name:<28} {row.title}" for row in rows), sep="\n")
        return 0
    prepare_process()
    started_at = time.monotonic()
    failed = [name for name, rows in selection.items() if not measure(name, rows, arguments.runs, arguments.scale)]
    print(f"Finished in {elapsed(started_at)}. Failed scenarios: {', '.join(failed) or 'none'}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())

"""The time that a sandbox adds to each test on PostgreSQL, against 0.8.0, which needed ``ledger=``."""

import json
import os
import subprocess
import sys
from functools import partial

from benchmarks.scenario import Context, Figures, Row, Scenario
from benchmarks.support.versions import prepare_sources

BASELINE_COMMIT = "fa439534"
TESTS = 7


def measure(version: str, context: Context, *, in_database: bool) -> Figures:
    source = prepare_sources(BASELINE_COMMIT, context.folder)[version]
    with context.database() as url:
        arguments = (url, url if in_database else "", str(context.scaled(TESTS, minimum=2)))
        command = (sys.executable, "-m", "benchmarks.sandbox.suite", *arguments)
        figures = json.loads(subprocess.check_output(command, env={**os.environ, "PYTHONPATH": source.python_path}))
    source.check_imported(figures.pop("module"))
    return figures


row = partial(Row, format="{:,.0f} ms", baseline="baseline", baseline_title="0.8.0")
SCENARIO = Scenario(
    rows=[
        row("added", "Starting and ending a sandbox", "default", "added_ms", at_most=0.1),
        row(
            "added_in_database", "Starting and ending a sandbox with `ledger=`", "in_database", "added_ms", at_most=0.1
        ),
        row("whole", "A whole test that runs one job", "default", "whole_ms"),
        row("whole_in_database", "A whole test with `ledger=`", "in_database", "whole_ms"),
    ],
    workloads={
        "default": partial(measure, "current", in_database=False),
        "in_database": partial(measure, "current", in_database=True),
        "baseline": partial(measure, "baseline", in_database=True),
    },
    runs=1,
)

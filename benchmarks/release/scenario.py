"""Drain and enqueue rates of the working tree against the last release, at default settings."""

from __future__ import annotations

import compileall
import io
import json
import os
import subprocess
import sys
from functools import partial
from pathlib import Path
from zipfile import ZipFile

from benchmarks.scenario import DATABASES, ROOT, Context, Figures, Row, RunFailed, Scenario
from benchmarks.support.worker_command import TIMEOUT_S, environment

RELEASE, RELEASE_COMMIT = "0.6.0", "4315c5d64f24b36932e43e307f62411a5eb89cd7"
JOBS = 12_000
TITLES = {
    "drain": "no-op jobs",
    "failures": "failing jobs",
    "batch": "batch enqueue",
    "enqueue": "single enqueues",
    "transaction": "transactional enqueues",
}


def extract_release(context: Context) -> Context:
    archive = subprocess.check_output(["git", "archive", "--format=zip", "-0", RELEASE_COMMIT, "src"], cwd=ROOT)
    ZipFile(io.BytesIO(archive)).extractall(context.folder)
    for checkout in (ROOT, context.folder):
        compileall.compile_dir(checkout / "src", quiet=1)
    return context


def measure(database: str, version: str, context: Context) -> Figures:
    source = (context.folder if version == "release" else ROOT) / "src"
    with context.ledger_url(database) as url:
        command = [sys.executable, "-m", "benchmarks.release.child", url, str(context.scaled(JOBS))]
        env = environment(PYTHONPATH=f"{source}{os.pathsep}{ROOT}")
        figures = json.loads(subprocess.check_output(command, env=env, cwd=context.folder, timeout=TIMEOUT_S))
    if not Path(figures["module"]).is_relative_to(source):
        raise RunFailed(f"redrive was imported from {figures['module']} instead of {source}")
    return figures


SCENARIO = Scenario(
    rows=[
        Row(
            f"{database}_{figure}",
            f"{label}: {title}",
            f"{database}_current",
            figure,
            baseline=f"{database}_release",
            baseline_title=RELEASE,
            at_least=0.9,
        )
        for database, label in DATABASES.items()
        for figure, title in TITLES.items()
    ],
    workloads={
        f"{database}_{version}": partial(measure, database, version)
        for database in DATABASES
        for version in ("current", "release")
    },
    setup=extract_release,
    runs=7,
)

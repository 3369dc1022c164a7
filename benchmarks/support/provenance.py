"""Describes the version and the machine that a result was measured on."""

import os
import platform
import re
import sqlite3
import subprocess
from pathlib import Path

from tests.support.services.needs import required

from benchmarks.scenario import ROOT


def measured_version() -> str:
    commit = subprocess.check_output(["git", "-C", ROOT, "rev-parse", "--short=8", "HEAD"], text=True).strip()
    changes = subprocess.check_output(["git", "-C", ROOT, "status", "--porcelain", "src"])
    return f"commit {commit}" + (" with uncommitted changes" if changes else "")


def machine() -> str:
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    postgres = subprocess.check_output([required("PostgreSQL") / "postgres", "--version"], text=True).split()[2]
    return (
        f"{len(os.sched_getaffinity(0))} cores ({model[1] if model else platform.machine()}), "
        f"Python {platform.python_version()}, PostgreSQL {postgres} and SQLite {sqlite3.sqlite_version}"
    )

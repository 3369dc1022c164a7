"""Runs sweeps with the source of an earlier release."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

from tests.cleanup.archive_support import ARCHIVED
from tests.compatibility.record import commits, extract
from tests.support.cli_rig import environment
from tests.support.swept_support import Swept

FIRST, SECOND = "notes:2026-08-01T00:00Z", "notes:2026-08-02T00:00Z"
PROGRAM = """
import datetime, json, sys, redrive

def install():
    app.init()
    app.sweeps.install()

def sweep(day, policy="notes"):
    app.sweeps.run(policy, datetime.datetime(2026, 8, day, tzinfo=datetime.UTC))
    app.run(burst=True)

def fails(call):
    try:
        call()
    except (TypeError, redrive.errors.Conflict, redrive.errors.ConfigError):
        return True

with redrive.Redrive(sys.argv[1], cleanup=json.loads(sys.argv[2])) as app:
    exec(sys.argv[3])
"""


class Released:
    """Runs statements with the source of a release, and returns their output."""

    def __init__(self, version: str, folder: Path) -> None:
        extract(commits()[version], folder)
        self._env = environment(PYTHONPATH=str(folder / "src"))

    def __call__(self, swept: Swept, statements: str, notes: dict[str, Any] = ARCHIVED, **others: Any) -> str:
        policies = {name: {"database": swept.url, **policy} for name, policy in {"notes": notes, **others}.items()}
        command = [sys.executable, "-c", PROGRAM, swept.ledger, json.dumps(policies), statements]
        return subprocess.check_output(command, env=self._env, text=True, timeout=300)

"""The application of the tests that start worker processes."""

from __future__ import annotations

import os
import signal
import time
from pathlib import Path

from redrive import Context, Redrive, WorkerSettings

app = Redrive("sqlite:///shop.db", worker=WorkerSettings(lease_s=3))
leaked: list[bytes] = []


@app.task(name="report")
def report(seconds: float = 0, leak_mib: int = 0, processes: int = 1) -> tuple[int, float, float]:
    """Return the process ID, and the start and end times. First wait until ``processes`` processes have a job."""
    started_at = time.time()
    Path(f"{os.getpid()}.pid").touch()
    while len(list(Path().glob("*.pid"))) < processes and time.time() < started_at + 30:
        time.sleep(0.02)
    leaked.append(b"x" * leak_mib * 2**20)
    time.sleep(seconds)
    return os.getpid(), started_at, time.time()


@app.task(name="export", pool="reports")
def export() -> None:
    pass


@app.task(name="crash")
def crash_once(ctx: Context) -> int:
    if ctx.attempt == 1:
        os.kill(os.getpid(), signal.SIGKILL)
    return ctx.attempt

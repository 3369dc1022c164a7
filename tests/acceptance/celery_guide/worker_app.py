"""The application of the tests that start worker processes."""

from __future__ import annotations

import os
import signal
import time

from redrive import Context, Redrive, WorkerSettings

app = Redrive("sqlite:///shop.db", worker=WorkerSettings(lease_s=3))
leaked: list[bytes] = []


@app.task(name="report")
def report(seconds: float = 0, leak_mib: int = 0) -> tuple[int, float, float]:
    """Return the process ID, and the start and end times."""
    started_at = time.time()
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

"""The application of the tests that start worker processes."""

import os
import signal
import time
from pathlib import Path

from redrive import Context, Redrive

app = Redrive("sqlite:///shop.db")
leaked: list[bytes] = []


@app.task(name="report")
def report(ctx: Context, leak_mib: int = 0, together: int = 1) -> tuple[int, float, float]:
    """Wait until ``together`` jobs have started. Return the process ID, and the start and end times."""
    started_at = time.time()
    Path(f"{ctx.delivery_id}.started").touch()
    while len(list(Path().glob("*.started"))) < together and time.time() < started_at + 40:
        time.sleep(0.02)
    leaked.append(b"x" * leak_mib * 2**20)
    return os.getpid(), started_at, time.time()


@app.task(name="export", pool="reports")
def export() -> None:
    pass


@app.task(name="crash")
def crash_once(ctx: Context) -> int:
    if ctx.attempt == 1:
        os.kill(os.getpid(), signal.SIGKILL)
    return ctx.attempt

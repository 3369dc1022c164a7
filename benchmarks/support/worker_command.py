"""Runs a queue's own worker command, and observes its jobs through shared memory."""

from __future__ import annotations

import argparse
import mmap
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from benchmarks.support.common import ledger_url

TIMEOUT_S = 120


def start_times(folder: Path, count: int | None = None) -> memoryview[float]:
    """Map the array in which job ``n`` stores ``time.monotonic()``. Pass ``count`` to create it, filled with zeros."""
    path = folder / "start-times"
    if count is not None:
        path.write_bytes(bytes(8 * count))
    with path.open("rb+") as file:
        return memoryview(mmap.mmap(file.fileno(), 0)).cast("d")


@contextmanager
def new_ledger(database: str, arguments: argparse.Namespace) -> Iterator[str]:
    """Yield the URL for a durable ledger on ``sqlite`` or ``postgres``."""
    from benchmarks.support.postgres_server import benchmark_server

    if database == "sqlite":
        yield ledger_url(arguments.file)
        return
    with benchmark_server(arguments.file.parent) as server:
        yield server.url()


def environment(**variables: str) -> dict[str, str]:
    """Return the environment for a child process that imports the benchmarks."""
    return {**os.environ, **variables}


@contextmanager
def running(command: str, folder: Path, url: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run ``python -m COMMAND`` in ``folder``, and stop it gracefully when the block ends."""
    log = folder / "worker.log"
    with log.open("wb") as output:
        worker = subprocess.Popen(
            [sys.executable, "-m", *command.split()],
            cwd=folder,
            env=environment(BENCH_URL=url),
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
    try:
        yield worker
        worker.terminate()
        worker.wait(TIMEOUT_S)
    except BaseException:
        with suppress(ProcessLookupError):
            os.killpg(worker.pid, signal.SIGKILL)
        worker.wait()
        print(log.read_text()[-2000:], file=sys.stderr)
        raise


def check_ledger(app: Any, *, delivered: int, dead: int = 0, verify: bool) -> None:
    """Exit unless the ledger has recorded exactly these outcomes."""

    def count(tx: Any) -> dict[int, int]:
        schema = "redrive" if tx.dialect == "postgres" else "main"
        return dict(tx.rows(f"SELECT disposition, count(*) FROM {schema}.delivery_state GROUP BY 1"))

    states = app.ledger.read_sync(count)
    if {4: 0, **states} != {2: delivered, 4: dead}:
        raise SystemExit(f"expected {delivered} successes and {dead} dead letters, but the states are {states}")
    if verify and not app.operations.verify().ok:
        raise SystemExit("the ledger failed verification")


def wait_until(condition: Callable[[], object], worker: subprocess.Popen[bytes]) -> None:
    """Poll ``condition``. Exit if the worker ends or time runs out."""
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        if worker.poll() is not None or time.monotonic() > deadline:
            raise SystemExit(f"the worker did not run every job (exit status {worker.returncode})")
        time.sleep(0.01)

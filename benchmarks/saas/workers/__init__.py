"""The applications that the measured workers run. Each records its jobs in files in its working directory."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from benchmarks.support.worker_command import start_times

OPTIONS_VARIABLE = "BENCH_WORKER"
READY_FILE = "ready"
"""Gains one byte for each worker process that has loaded its application."""
ENCRYPTION_KEY_VARIABLE = "BENCH_ENCRYPTION_KEY"


@dataclass(frozen=True, slots=True)
class WorkerOptions:
    url: str
    concurrency: int
    """For the peers. redrive uses its defaults."""
    handlers: int
    receiver_port: int
    """0 if the worker sends no webhooks."""
    lookup_s: float


def load_options() -> tuple[WorkerOptions, Callable[[int], None]]:
    """Report this process as ready. Return its options, and a function that records the start of job ``n``."""
    starts = start_times(Path.cwd())

    def record_start(n: int) -> None:
        starts[n] = time.monotonic()

    with Path(READY_FILE).open("a") as file:
        file.write(".")
    return WorkerOptions(**json.loads(os.environ[OPTIONS_VARIABLE])), record_start
